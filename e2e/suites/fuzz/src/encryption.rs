//! Targets for the key file and the header of encrypted backups.

use flower_api::backup::encryption::{Header, Key};

use crate::Target;

const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// A key file.
pub const KEYS: Target = Target {
    name: "keys",
    seeds: || vec![format!("# new\r\n{KEY}\n\n{} # old", "5a".repeat(32)).into()],
    run: |input| {
        let Ok(keys) = Key::parse_all(&String::from_utf8_lossy(input)) else {
            return false;
        };
        let in_hex = |key: &Key| key.bytes().map(|byte| format!("{byte:02x}")).concat();
        let text = Vec::from_iter(keys.iter().map(in_hex)).join("\n");
        assert_eq!(Key::parse_all(&text), Ok(keys));
        true
    },
};

/// The start of an encrypted object.
pub const HEADER: Target = Target {
    name: "header",
    seeds: || {
        let key = Key::parse_all(KEY).unwrap()[0].id();
        vec![Header { key, salt: [7; 32] }.encode()]
    },
    run: |input| match Header::parse(input) {
        Ok(Some(header)) => {
            assert_eq!(header.encode(), input[..Header::BYTES]);
            true
        }
        Ok(None) | Err(_) => false,
    },
};
