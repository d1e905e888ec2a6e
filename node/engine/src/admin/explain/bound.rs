//! Decodes a bound of an index range into the values that the query specified.
//!
//! A bound just after all entries with some value is that value's encoding with the last byte
//! incremented ([`codec::after_prefix`]). Decoded naively, it would be a different value or
//! invalid.

use serde_json::Value;

use crate::data::codec;

/// The size of an encoded number, including its tag.
const NUMBER_BYTES: usize = 9;

/// Decodes up to `fields` values and a trailing id. Also returns whether the bound lies after the
/// entries with those values.
pub(super) fn bound(mut bytes: &[u8], fields: usize) -> (Vec<Value>, bool) {
    let mut found = Vec::new();
    for _ in 0..fields {
        match (codec::pop(bytes), counted_down(bytes)) {
            // Of two adjacent doubles, assume that the query used the one with fewer digits.
            (Some((value, _)), Some(before)) if digits(&before) < digits(&value) => {
                found.push(before);
                return (found, true);
            }
            (Some((value, rest)), _) => {
                found.push(value);
                bytes = rest;
            }
            (None, Some(before)) => {
                found.push(before);
                return (found, true);
            }
            (None, None) => return (found, false),
        }
    }
    let Some((id, rest)) = bytes.split_at_checked(codec::ID_CHARS) else {
        return (found, false);
    };
    let id = std::str::from_utf8(id).ok().filter(|id| codec::is_id(id));
    found.extend(id.map(Value::from));
    (found, id.is_some() && !rest.is_empty())
}

fn digits(value: &Value) -> usize {
    value.to_string().len()
}

/// The value whose `after_prefix` is these bytes, if there is one.
fn counted_down(bytes: &[u8]) -> Option<Value> {
    let (last, before) = bytes.split_last()?;
    let mut bytes = [before, &[last.checked_sub(1)?]].concat();
    if let Some((value, [])) = codec::pop(&bytes) {
        return Some(value);
    }
    // `after_prefix` drops trailing 0xff bytes, which cannot be incremented.
    bytes.resize(NUMBER_BYTES.max(bytes.len()), 0xff);
    let (value, rest) = codec::pop(&bytes)?;
    (value.is_number() && rest.is_empty()).then_some(value)
}

#[cfg(test)]
mod tests {
    use flower_api::manifest::FieldType;
    use serde_json::json;

    use super::*;
    use crate::data::{
        cell::target::{IndexName, Target, as_target},
        key::Space,
        range::{self, IdTail},
        reads::window_of,
        record,
    };

    /// The decoded bounds of a range of an index over a string, a number and a string.
    fn read_back(wanted: &Value) -> [(Vec<Value>, bool); 2] {
        let (text, number) = (FieldType::Text { max: None }, FieldType::Number);
        let fields = [("a", &text), ("n", &number), ("z", &text)];
        let prefix = record::index_prefix("t", "i");
        let wanted = wanted.as_object().unwrap();
        let range = range::bounds(&prefix, &fields, IdTail::Bare, wanted).unwrap();
        let name = IndexName {
            table: "t".into(),
            physical: "i".into(),
            fields: fields.len(),
        };
        let target = as_target(&name.window(&window_of(Space::Index, &range)));
        let Some(Target::Window {
            shared, from, to, ..
        }) = target
        else {
            panic!("{target:?}")
        };
        let left = fields.len() - shared.len();
        [from, to.unwrap_or_default()].map(|bytes| bound(&bytes, left))
    }

    #[test]
    fn bounds_decode_as_they_were_written() {
        let numbers = [
            json!(0),
            json!(1),
            json!(-1),
            json!(255),
            json!(-4096),
            json!(0.1),
            json!(-2.5),
            json!(1e21),
            json!(1_797_492_286_592_i64),
        ];
        for n in numbers {
            for (low, high, after, through) in
                [("gte", "lt", false, false), ("gt", "lte", true, true)]
            {
                let [from, _] = read_back(&json!({ "a": "x", "n": { low: n } }));
                assert_eq!(from, (vec![n.clone()], after), "{low}");
                let [from, to] = read_back(&json!({ "a": "x", "n": { high: n } }));
                assert_eq!(from, (vec![], false));
                assert_eq!(to, (vec![n.clone()], through), "{high}");
            }
        }
        let [from, to] = read_back(&json!({ "a": { "gt": "x", "lte": "y\u{0}" } }));
        assert_eq!(from, (vec![json!("x")], true));
        assert_eq!(to, (vec![json!("y\u{0}")], true));
        // An id starts with the same byte as a number.
        let id = "0000000000030001";
        let whole =
            json!({ "a": "x", "n": 1, "z": "", "id": { "gt": id, "lt": "0000000000030002" } });
        let [from, to] = read_back(&whole);
        assert_eq!(from, (vec![json!(id)], true));
        assert_eq!(to, (vec![json!("0000000000030002")], false));
        assert_eq!(read_back(&json!({})), [(vec![], false), (vec![], false)]);
    }
}
