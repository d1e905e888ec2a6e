//! Parses `multipart/form-data` for `formData()`.

use std::convert::Infallible;

use bytes::Bytes;
use futures::{FutureExt, stream};

/// The most parts of one form.
const MAX_PARTS: usize = 1_000;

/// A field or a file of a form.
#[derive(Debug, PartialEq, Eq)]
pub struct Part {
    /// The name of the field.
    pub name: String,
    /// Present for a file.
    pub file_name: Option<String>,
    /// The `Content-Type`, if it has one.
    pub content_type: Option<String>,
    /// The value.
    pub bytes: Bytes,
}

/// The parts of a body with this `Content-Type`.
///
/// # Errors
/// Why the body is not a complete form.
pub fn parse(body: Bytes, content_type: &str) -> Result<Vec<Part>, String> {
    let boundary = multer::parse_boundary(content_type).map_err(|why| why.to_string())?;
    let mut form = multer::Multipart::new(stream::iter([Ok::<_, Infallible>(body)]), boundary);
    let read = async {
        let mut parts = Vec::new();
        while let Some(field) = form.next_field().await.map_err(|why| why.to_string())? {
            if parts.len() == MAX_PARTS {
                return Err(format!("it has more than {MAX_PARTS} parts"));
            }
            if (field.headers().get("content-transfer-encoding")).is_some_and(|name| {
                !["binary", "8bit", "7bit"]
                    .iter()
                    .any(|plain| name.as_bytes().eq_ignore_ascii_case(plain.as_bytes()))
            }) {
                return Err("Content-Transfer-Encoding is not supported".to_owned());
            }
            let content_type = field.headers().get("content-type");
            parts.push(Part {
                name: unescape(field.name().ok_or("a part has no name in UTF-8")?),
                file_name: field.file_name().map(unescape),
                content_type: content_type
                    .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()),
                bytes: field.bytes().await.map_err(|why| why.to_string())?,
            });
        }
        Ok(parts)
    };
    // The parser waits only for input that will never come.
    (read.now_or_never()).unwrap_or_else(|| Err("it is incomplete".to_owned()))
}

/// Undoes the escapes that browsers use in names.
fn unescape(name: &str) -> String {
    name.replace("%0A", "\n")
        .replace("%0D", "\r")
        .replace("%22", "\"")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TYPE: &str = "multipart/form-data; boundary=limit";

    fn form(values: &[Vec<u8>]) -> Vec<u8> {
        let head =
            "--limit\r\nContent-Disposition: form-data; filename=\"é%22\"; name=\"f\"\r\n\r\n";
        let parts = values
            .iter()
            .map(|value| [head.as_bytes(), value, b"\r\n"].concat());
        parts.flatten().chain(*b"--limit--").collect()
    }

    proptest! {
        #[test]
        fn a_whole_form_keeps_its_bytes_and_a_truncated_one_is_refused(
            values in prop::collection::vec(prop::collection::vec(prop::sample::select(b"\r\n-l\0\xff".to_vec()), 0..20), 1..4),
            cut in any::<prop::sample::Index>(),
        ) {
            let body = Bytes::from(form(&values));
            let parts = parse(body.clone(), TYPE).unwrap();
            prop_assert_eq!(Vec::from_iter(parts.iter().map(|part| part.bytes.to_vec())), values);
            prop_assert_eq!((&*parts[0].name, parts[0].file_name.as_deref()), ("f", Some("é\"")));
            prop_assert!(parse(body.slice(..cut.index(body.len())), TYPE).is_err());
        }
    }

    #[test]
    fn the_number_of_parts_is_limited() {
        let parsed = |count| parse(form(&vec![vec![]; count]).into(), TYPE).map(|all| all.len());
        assert_eq!(parsed(MAX_PARTS), Ok(MAX_PARTS));
        assert!(parsed(MAX_PARTS + 1).unwrap_err().contains("1000 parts"));
    }
}
