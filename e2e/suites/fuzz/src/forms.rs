//! The target for the forms that endpoints receive.

use flower_engine::js::multipart;

use crate::Target;

/// A multipart body is refused, or has no more bytes in its parts than it has itself.
pub const FORM: Target = Target {
    name: "form",
    seeds: || {
        let field = "--b\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\né\r\n";
        let file = "--b\r\nContent-Disposition: form-data; name=f; filename=\"%22\"\r\nContent-Type: a/b\r\n\r\n\0\r\n";
        vec![format!("{field}{file}--b--\r\n").into()]
    },
    run: |input| {
        let parts = multipart::parse(input.to_vec().into(), "multipart/form-data; boundary=b");
        let bytes = parts.iter().flatten().map(|part| part.bytes.len());
        assert!(bytes.sum::<usize>() <= input.len());
        parts.is_ok()
    },
};
