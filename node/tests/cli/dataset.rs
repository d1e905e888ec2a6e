//! The decoder of `flower export --tables`, without a node.

use std::collections::BTreeSet;

use flower_cli::table::dataset::Decoder;
use proptest::{prelude::*, sample::Index};
use serde_json::{Value, json};

const AWKWARD: &str = r#"(\\|\x00|u0000|"|\n|\r|\x01|é){0,8}"#;

fn response(text: &str) -> Vec<u8> {
    let snapshot = json!({ "snapshot": {
        "group": 0, "revision": 1, "missingTables": [], "unfinishedMigrations": [], "importing": false,
    } });
    let row = json!({ "row": { "table": "notes", "id": "1", "value": { text: text } } });
    let end = json!({ "end": { "rows": 1 } });
    format!("{snapshot}\n{row}\n{end}\n").into()
}

fn decode(bytes: &[u8], chunk: usize) -> Result<Value, String> {
    let tables = BTreeSet::from(["notes".to_owned()]);
    let mut decoder = Decoder::new("acme", &tables);
    let pieces = bytes.chunks(chunk).map(|bytes| decoder.take(bytes));
    let line = pieces.collect::<Result<String, _>>()?;
    decoder.finish()?;
    serde_json::from_str(&line).map_err(|why| why.to_string())
}

proptest! {
    #[test]
    fn only_nul_changes(text in AWKWARD, chunk in 1..300_usize) {
        let kept = &*text.replace('\0', "\u{fffd}");
        let expected = json!({ "partition": "acme", "id": "1", "row": { kept: kept } });
        prop_assert_eq!(decode(&response(&text), chunk), Ok(expected));
    }

    #[test]
    fn fuzz_truncated_and_changed_responses(text in AWKWARD, at: Index, byte: u8) {
        let mut bytes = response(&text);
        let at = at.index(bytes.len());
        prop_assert!(decode(&bytes[..at], 7).is_err());
        prop_assert!(decode(&[&bytes[..], &bytes[at..]].concat(), 7).is_err());
        bytes[at] = byte;
        if let Ok(line) = decode(&bytes, 7) {
            prop_assert_eq!(&line["partition"], "acme");
        }
    }
}
