//! An order-preserving encoding of values: null < false < true < numbers < strings, with strings in
//! code point order. Also generates row ids, which sort in commit order.

use flower_api::Revision;
use serde_json::Value;

const NULL: u8 = 0x10;
const FALSE: u8 = 0x20;
const TRUE: u8 = 0x21;
const NUMBER: u8 = 0x30;
const TEXT: u8 = 0x40;
/// Encodes a NUL inside a string. Two NULs terminate the string.
const ESCAPED_NUL: [u8; 2] = [0, 0xff];

/// Appends a value. Returns false for lists and objects, which cannot be indexed.
#[must_use]
pub fn push(out: &mut Vec<u8>, value: &Value) -> bool {
    match value {
        Value::Null => out.push(NULL),
        Value::Bool(false) => out.push(FALSE),
        Value::Bool(true) => out.push(TRUE),
        Value::Number(n) => push_number(out, n.as_f64().unwrap_or(f64::NAN)),
        Value::String(text) => push_text(out, text),
        Value::Array(_) | Value::Object(_) => return false,
    }
    true
}

/// Appends a number.
pub(crate) fn push_number(out: &mut Vec<u8>, number: f64) {
    out.push(NUMBER);
    // -0 and 0 are equal in JavaScript, so they have the same encoding.
    let bits = if number == 0.0 { 0 } else { number.to_bits() };
    let negative = bits >> 63 == 1;
    let ordered = if negative { !bits } else { bits | 1 << 63 };
    out.extend_from_slice(&ordered.to_be_bytes());
}

/// Appends a string.
pub(crate) fn push_text(out: &mut Vec<u8>, text: &str) {
    out.push(TEXT);
    push_bytes(out, text.as_bytes());
}

/// Appends escaped and terminated bytes, whose order does not depend on the bytes that follow.
pub(crate) fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    // Reserve enough for a row id too.
    out.reserve(bytes.len() + 2 + ID_CHARS);
    for (at, run) in bytes.split(|byte| *byte == 0).enumerate() {
        if at > 0 {
            out.extend_from_slice(&ESCAPED_NUL);
        }
        out.extend_from_slice(run);
    }
    out.extend_from_slice(&[0, 0]);
}

/// The inverse of [`push`]. Returns the leading value and the remaining bytes, or `None` if the
/// input is malformed.
pub fn pop(bytes: &[u8]) -> Option<(Value, &[u8])> {
    let (&tag, rest) = bytes.split_first()?;
    match tag {
        NULL => Some((Value::Null, rest)),
        FALSE => Some((Value::Bool(false), rest)),
        TRUE => Some((Value::Bool(true), rest)),
        NUMBER => {
            let (bits, rest) = rest.split_first_chunk::<8>()?;
            Some((number(u64::from_be_bytes(*bits))?, rest))
        }
        TEXT => {
            let (text, rest) = pop_bytes(rest)?;
            Some((Value::String(String::from_utf8(text).ok()?), rest))
        }
        _ => None,
    }
}

/// The bytes that follow the leading value, like [`pop`] but without decoding it.
pub fn skip(bytes: &[u8]) -> Option<&[u8]> {
    let (&tag, rest) = bytes.split_first()?;
    match tag {
        NULL | FALSE | TRUE => Some(rest),
        NUMBER => rest.get(8..),
        TEXT => skip_bytes(rest),
        _ => None,
    }
}

/// The same for [`pop_bytes`].
pub(crate) fn skip_bytes(bytes: &[u8]) -> Option<&[u8]> {
    let end = bytes.windows(2).position(|pair| pair == [0, 0])?;
    Some(&bytes[end + 2..])
}

fn number(ordered: u64) -> Option<Value> {
    let negative = ordered >> 63 == 0;
    let bits = if negative {
        !ordered
    } else {
        ordered & !(1 << 63)
    };
    let number = f64::from_bits(bits);
    if number.fract() == 0.0 && number.abs() <= super::types::MAX_SAFE {
        return Some(Value::from(number as i64));
    }
    serde_json::Number::from_f64(number).map(Value::Number)
}

/// The inverse of [`push_bytes`]. Also returns the remaining bytes; `None` if the input is
/// malformed.
pub(crate) fn pop_bytes(mut bytes: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut text = Vec::new();
    loop {
        let nul = bytes.iter().position(|b| *b == 0)?;
        text.extend_from_slice(&bytes[..nul]);
        let end = *bytes.get(nul + 1)?;
        bytes = &bytes[nul + 2..];
        match end {
            0 => return Some((text, bytes)),
            0xff => text.push(0),
            _ => return None,
        }
    }
}

/// The smallest key above all keys with `prefix`, if there is one.
pub(crate) fn after_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let cut = prefix.iter().rposition(|&b| b != 0xff)?;
    let mut out = prefix[..=cut].to_vec();
    out[cut] += 1;
    Some(out)
}

/// Characters of a row id.
pub const ID_CHARS: usize = 16;
const REVISION_CHARS: usize = 12;
const ALPHABET: &[u8; 32] = b"0123456789abcdefghijklmnopqrstuv";
/// Ids that one revision can mint.
pub const IDS_PER_REVISION: u32 = 1 << 20;

/// The id of the `counter`th row inserted at `revision`: 12 base-32 digits of the revision and 4 of
/// the counter, so that ids sort in commit order. `None` beyond [`IDS_PER_REVISION`] rows or 2^60
/// revisions.
pub fn mint_id(revision: Revision, counter: u32) -> Option<String> {
    if counter >= IDS_PER_REVISION || revision.0 >> 60 != 0 {
        return None;
    }
    let mut id = String::with_capacity(ID_CHARS);
    let digits = |number: u64, count: usize, id: &mut String| {
        for at in (0..count).rev() {
            id.push(ALPHABET[(number >> (5 * at) & 31) as usize] as char);
        }
    };
    digits(revision.0, REVISION_CHARS, &mut id);
    digits(u64::from(counter), ID_CHARS - REVISION_CHARS, &mut id);
    Some(id)
}

/// A valid id as a number of 80 bits.
pub(crate) fn id_number(id: &str) -> u128 {
    u128::from_str_radix(id, 32).unwrap_or(0)
}

/// The inverse of [`id_number`].
pub(crate) fn number_id(number: u128) -> String {
    let digit = |at: usize| ALPHABET[(number >> (5 * at) & 31) as usize] as char;
    (0..ID_CHARS).rev().map(digit).collect()
}

/// Whether a string has the form of a row id.
pub fn is_id(text: &str) -> bool {
    text.len() == ID_CHARS && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'v'))
}

#[cfg(test)]
mod tests {
    use std::cmp::Ordering;

    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn scalar() -> impl Strategy<Value = Value> {
        prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<f64>().prop_map(|n| json!(if n.is_finite() { n } else { 0.0 })),
            any::<i64>().prop_map(|n| json!(n >> 11)),
            (-3..3i64).prop_map(Value::from),
            any::<String>().prop_map(Value::from),
            "[\u{0}\u{1}a\u{ff}]{0,4}".prop_map(Value::from),
        ]
    }

    fn rank(value: &Value) -> u8 {
        match value {
            Value::Null => 0,
            Value::Bool(_) => 1,
            Value::Number(_) => 2,
            _ => 3,
        }
    }

    fn order(a: &Value, b: &Value) -> Ordering {
        match (a, b) {
            (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
            (Value::Number(a), Value::Number(b)) => a
                .as_f64()
                .unwrap()
                .partial_cmp(&b.as_f64().unwrap())
                .unwrap(),
            (Value::String(a), Value::String(b)) => a.cmp(b),
            _ => rank(a).cmp(&rank(b)),
        }
    }

    fn encode(values: &[Value]) -> Vec<u8> {
        let mut out = Vec::new();
        assert!(values.iter().all(|v| push(&mut out, v)));
        out
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]
        #[test]
        fn tuples_sort_as_their_encodings(
            a in prop::collection::vec(scalar(), 2),
            b in prop::collection::vec(scalar(), 2),
        ) {
            let expected = order(&a[0], &b[0]).then_with(|| order(&a[1], &b[1]));
            prop_assert_eq!(encode(&a).cmp(&encode(&b)), expected);
        }

        #[test]
        fn values_round_trip(a in scalar(), rest in prop::collection::vec(any::<u8>(), 0..4)) {
            let mut bytes = encode(std::slice::from_ref(&a));
            bytes.extend(&rest);
            let (value, left) = pop(&bytes).unwrap();
            prop_assert_eq!(left, &rest[..]);
            prop_assert_eq!(order(&value, &a), Ordering::Equal);
            prop_assert_eq!(value.is_number(), a.is_number());
        }

        #[test]
        fn malformed_bytes_are_rejected_without_a_panic(
            bytes in prop::collection::vec(any::<u8>(), 0..12),
        ) {
            if let Some((value, rest)) = pop(&bytes) {
                let mut again = Vec::new();
                prop_assert!(push(&mut again, &value));
                again.extend(rest);
                prop_assert_eq!(again.len(), bytes.len());
            }
        }

        #[test]
        fn a_prefix_range_covers_all_its_keys(
            prefix in prop::collection::vec(any::<u8>(), 0..4),
            key in prop::collection::vec(any::<u8>(), 0..6),
        ) {
            let within = key >= prefix && after_prefix(&prefix).is_none_or(|end| key < end);
            prop_assert_eq!(within, key.starts_with(&prefix));
        }

        #[test]
        fn ids_sort_in_commit_order(
            a in 0u64..1 << 60, b in 0u64..1 << 60, m in 0u32..1 << 20, n in 0u32..1 << 20,
        ) {
            let (x, y) = (mint_id(Revision(a), m).unwrap(), mint_id(Revision(b), n).unwrap());
            prop_assert!(is_id(&x) && is_id(&y));
            prop_assert_eq!(x.cmp(&y), (a, m).cmp(&(b, n)));
        }
    }

    #[test]
    fn rejects_out_of_range_ids_and_unindexable_values() {
        assert_eq!(mint_id(Revision(1 << 60), 0), None);
        assert_eq!(mint_id(Revision(1), IDS_PER_REVISION), None);
        assert!(!push(&mut Vec::new(), &json!([])));
        assert!(!is_id("0000000000000w00") && !is_id("") && !is_id("ü00000000000000"));
    }
}
