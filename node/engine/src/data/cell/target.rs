//! Encodes a cell's dependencies (targets): rows, other cells and index windows.
//!
//! A window is keyed by the leading values that all its entries share, so a write finds its readers
//! with one prefix scan per number of leading fields. Spanning windows cover several values of the
//! first field and share none; [`super::spans`] stores those that have bounds.

use std::{collections::BTreeSet, ops::Bound};

use serde_json::Value;

use super::{CellId, Generation, spans};
use crate::data::{codec, reads::Window, record};

const ROW: u8 = b'r';
const CELL: u8 = b'c';
const INDEX: u8 = b'i';
/// The kind of the record of a versioned value's input, which lies among the reader records.
pub(crate) const INPUT: u8 = b'e';
/// Follows the shared values if the window covers all entries that have them.
const WHOLE: u8 = 0;
/// Follows the shared values if the window has further bounds.
const PART: u8 = 1;

/// The target for a row, which need not exist.
pub(crate) fn row(table: &str, id: &str) -> Vec<u8> {
    [&[ROW], table.as_bytes(), b"\0", id.as_bytes()].concat()
}

pub(crate) fn cell(id: &CellId) -> Vec<u8> {
    [&[CELL], id.as_bytes()].concat()
}

/// The prefix of the targets for a derived value's cells.
pub(crate) fn cells(name: &str) -> Vec<u8> {
    [&[CELL], name.as_bytes(), b"\0"].concat()
}

/// The cell that a target refers to; `None` for rows and windows.
pub(crate) fn as_cell(target: &[u8]) -> Option<CellId> {
    CellId::from_bytes(target.strip_prefix(&[CELL])?)
}

/// The name of the table, derived value or index (`table.index`) that a target belongs to.
pub(crate) fn input(target: &[u8]) -> Vec<u8> {
    let mut names = target.get(1..).unwrap_or_default().split(|byte| *byte == 0);
    let name = names.next().unwrap_or_default();
    match names.next().filter(|_| target.first() == Some(&INDEX)) {
        None => name.to_vec(),
        Some(physical) => {
            let index = physical.split(|byte| *byte == b'.').next();
            [name, b".", index.unwrap_or_default()].concat()
        }
    }
}

/// A decoded target.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Row {
        table: String,
        id: String,
    },
    Cell(CellId),
    /// Index entries with shared leading values, and bounds on the rest of the key.
    Window {
        table: String,
        physical: String,
        shared: Vec<Value>,
        from: Vec<u8>,
        to: Option<Vec<u8>>,
    },
}

/// Decodes a target; `None` if the bytes are malformed.
pub(crate) fn as_target(target: &[u8]) -> Option<Target> {
    let (&kind, body) = target.split_first()?;
    match kind {
        CELL => CellId::from_bytes(body).map(Target::Cell),
        ROW => {
            let (table, id) = pop_name(body)?;
            let id = String::from_utf8(id.to_vec()).ok()?;
            Some(Target::Row { table, id })
        }
        INDEX => {
            let (table, body) = pop_name(body)?;
            let (physical, body) = pop_name(body)?;
            let (&count, mut body) = body.split_first()?;
            let mut shared = Vec::new();
            for _ in 0..count {
                let (value, rest) = codec::pop(body)?;
                shared.push(value);
                body = rest;
            }
            let (from, to) = match body.split_first()? {
                (&PART, body) => {
                    let (from, body) = pop_bytes(body)?;
                    let (&bounded, body) = body.split_first()?;
                    let (to, _) = pop_bytes(body)?;
                    (from.to_vec(), (bounded != 0).then(|| to.to_vec()))
                }
                _ => (Vec::new(), None),
            };
            Some(Target::Window {
                table,
                physical,
                shared,
                from,
                to,
            })
        }
        _ => None,
    }
}

/// Splits off a NUL-terminated name.
fn pop_name(bytes: &[u8]) -> Option<(String, &[u8])> {
    let nul = bytes.iter().position(|b| *b == 0)?;
    let name = String::from_utf8(bytes[..nul].to_vec()).ok()?;
    Some((name, &bytes[nul + 1..]))
}

/// Identifies an index in targets.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct IndexName {
    pub table: String,
    /// Its stored name.
    pub physical: String,
    /// Number of its fields.
    pub fields: usize,
}

impl IndexName {
    fn begin(&self, shared: usize, values: &[u8]) -> Vec<u8> {
        let mut out = vec![INDEX];
        out.extend_from_slice(self.table.as_bytes());
        out.push(0);
        out.extend_from_slice(self.physical.as_bytes());
        out.push(0);
        // At most 16 fields.
        out.push(shared as u8);
        out.extend_from_slice(values);
        out
    }

    /// The end offsets of the leading values in an entry's key after the index prefix, starting
    /// with 0.
    fn ends(&self, rest: &[u8]) -> Vec<usize> {
        let mut ends = vec![0];
        let mut left = rest;
        while ends.len() <= self.fields
            && let Some((_, after)) = codec::pop(left)
        {
            ends.push(rest.len() - after.len());
            left = after;
        }
        ends
    }

    /// The target prefixes of the windows that may contain the entry `key`, spanning windows first.
    /// Each comes with the number of leading bytes of `key` that the windows' bounds omit.
    pub fn around(&self, key: &[u8]) -> Vec<(Vec<u8>, usize)> {
        let prefix = record::index_prefix(&self.table, &self.physical).len();
        let rest = key.get(prefix..).unwrap_or_default();
        let ends = self.ends(rest).into_iter().enumerate();
        ends.map(|(n, end)| (self.begin(n, &rest[..end]), prefix + end))
            .collect()
    }

    /// The target for a window of the index's entries.
    pub fn window(&self, window: &Window) -> Vec<u8> {
        let prefix = record::index_prefix(&self.table, &self.physical);
        let (from, to) = (cut(&window.from), window.to.as_deref().map(cut));
        let rest = from.strip_prefix(&prefix[..]).unwrap_or_default();
        // A bound may look like a value without being one. That is harmless: if all keys between
        // the bounds begin with these bytes, then they are values.
        for (n, end) in self.ends(rest).into_iter().enumerate().rev() {
            let shared = [&prefix[..], &rest[..end]].concat();
            let after = codec::after_prefix(&shared);
            let within = match (to, &after) {
                (Some(to), Some(after)) => to <= &after[..],
                (_, None) => true,
                (None, Some(_)) => false,
            };
            if !within && n > 0 {
                continue;
            }
            let mut out = self.begin(n, &rest[..end]);
            let to = to.filter(|to| Some(*to) != after.as_deref());
            let to = to.and_then(|to| to.strip_prefix(&shared[..]));
            if to.is_none() && rest.len() == end {
                out.push(WHOLE);
            } else {
                out.push(PART);
                push_bytes(&mut out, &rest[end..]);
                out.push(u8::from(to.is_some()));
                push_bytes(&mut out, to.unwrap_or_default());
            }
            return out;
        }
        self.begin(0, &[])
    }
}

/// Truncates a bound to just over the longest entry key, which does not change how any entry
/// compares with it.
fn cut(bound: &[u8]) -> &[u8] {
    &bound[..bound.len().min(record::ENTRY_KEY_BYTES + 1)]
}

/// Bounds are truncated by [`cut`], so their length fits in 16 bits.
fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u16).to_be_bytes());
    out.extend_from_slice(bytes);
}

fn pop_bytes(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (size, rest) = bytes.split_first_chunk::<2>()?;
    rest.split_at_checked(usize::from(u16::from_be_bytes(*size)))
}

/// Parses a window's reader record key after the shared values. Returns whether the window contains
/// any of `rests` (entry keys without those values), and the reader. `None` if the key has another
/// format.
pub(crate) fn window_reader<'a>(
    tail: &'a [u8],
    rests: &BTreeSet<Vec<u8>>,
) -> Option<(bool, &'a [u8])> {
    match tail.split_first()? {
        (&WHOLE, reader) => Some((true, reader)),
        (&PART, body) => {
            let (from, body) = pop_bytes(body)?;
            let (&bounded, body) = body.split_first()?;
            let (to, reader) = pop_bytes(body)?;
            let mut after = rests.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
            let first = after.next();
            let within = first.is_some_and(|rest| bounded == 0 || &rest[..] < to);
            Some((within, reader))
        }
        _ => None,
    }
}

/// The end of a reader record's key, from the stored name of the reader on. `key` begins with the
/// target.
pub(crate) fn reader_of(key: &[u8]) -> Option<&[u8]> {
    fn after_name(bytes: &[u8]) -> Option<&[u8]> {
        Some(&bytes[bytes.iter().position(|byte| *byte == 0)? + 1..])
    }
    let (&kind, body) = key.split_first()?;
    match kind {
        INPUT => Some(body),
        ROW => after_name(body)?.get(codec::ID_CHARS..),
        // No name begins like a value.
        CELL => std::iter::successors(after_name(body), |rest| codec::skip(rest)).last(),
        INDEX => {
            let (&count, values) = after_name(after_name(body)?)?.split_first()?;
            let tail = (0..count).try_fold(values, |rest, _| codec::skip(rest))?;
            let flat = window_reader(tail, &BTreeSet::new()).map(|(_, reader)| reader);
            flat.or_else(|| spans::reader_bytes(tail))
        }
        _ => None,
    }
}

/// The keys of a reader's records: two for a spanning window with both bounds, otherwise one.
pub(crate) fn reader_keys(of: Generation, target: &[u8], reader: &CellId) -> Vec<Vec<u8>> {
    match spanning(target) {
        Some((shared, (from, to))) => spans::keys(&readers_of(of, shared), from, to, reader),
        None => vec![flat_key(of, target, reader)],
    }
}

/// The legacy key of a spanning window's reader record; `None` for other targets.
pub(crate) fn old_key(of: Generation, target: &[u8], reader: &CellId) -> Option<Vec<u8>> {
    spanning(target).map(|_| flat_key(of, target, reader))
}

fn flat_key(of: Generation, target: &[u8], reader: &CellId) -> Vec<u8> {
    let mut key = readers_of(of, target);
    key.extend_from_slice(reader.as_bytes());
    key
}

/// A window's inclusive start and exclusive end, without the shared prefix.
type Bounds<'a> = (&'a [u8], Option<&'a [u8]>);

/// Splits the target of a bounded spanning window into its index prefix and its bounds.
fn spanning(target: &[u8]) -> Option<(&[u8], Bounds<'_>)> {
    let (_, body) = pop_name(target.strip_prefix(&[INDEX])?)?;
    let (_, body) = pop_name(body)?;
    let body = body.strip_prefix(&[0])?;
    let shared = &target[..target.len() - body.len()];
    let (from, body) = pop_bytes(body.strip_prefix(&[PART])?)?;
    let (&bounded, body) = body.split_first()?;
    let (to, _) = pop_bytes(body)?;
    Some((shared, (from, (bounded != 0).then_some(to))))
}

/// The key prefix of a target's reader records.
pub(crate) fn readers_of(of: Generation, target: &[u8]) -> Vec<u8> {
    let mut key = of.readers();
    key.extend_from_slice(target);
    key
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::data::{
        key::Space,
        range::{self, IdTail},
        reads::window_of,
    };

    fn name() -> IndexName {
        IndexName {
            table: "t".into(),
            physical: "i".into(),
            fields: 2,
        }
    }

    fn value() -> impl Strategy<Value = Value> {
        prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            (-2i64..3).prop_map(Value::from),
            "[ab\u{0}]{0,2}".prop_map(Value::from),
        ]
    }

    fn entry(a: &Value, b: &Value, id: &str) -> Vec<u8> {
        let on = ["a".to_owned(), "b".to_owned()];
        let row = json!({"a": a, "b": b});
        record::index_key("t", "i", &on, row.as_object().unwrap(), id).unwrap()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]
        /// A write finds exactly the windows that contain it.
        #[test]
        fn a_window_is_found_by_the_entries_in_it(
            from in (value(), value(), prop::option::of("[0-3]{16}")),
            to in (value(), value(), prop::option::of("[0-3]{16}")),
            cut in (0..4usize, 0..4usize),
            key in (value(), value(), "[0-3]{16}"),
            after in any::<bool>(),
            generation in 0..2u64,
        ) {
            let prefix = record::index_prefix("t", "i");
            let bound = |(a, b, id): &(Value, Value, Option<String>), cut: usize| {
                let whole = entry(a, b, id.as_deref().unwrap_or("0000000000000000"));
                let ends = name().ends(&whole[prefix.len()..]);
                let end = ends.get(cut).map_or(whole.len(), |end| prefix.len() + end);
                whole[..end].to_vec()
            };
            let low = bound(&from, cut.0);
            let high = bound(&to, cut.1);
            let high = if after { codec::after_prefix(&high).unwrap() } else { high };
            prop_assume!(low != high);
            let (low, high) = if low < high { (low, high) } else { (high, low) };
            let window = Window { space: Space::Index, from: low.into(), to: Some(high.into()) };
            let target = name().window(&window);
            let reader = CellId::of_row("cell", "0000000000000000");
            let of = Generation(generation);
            let stored = reader_keys(of, &target, &reader);
            let key = entry(&key.0, &key.1, &key.2);
            let mut found = 0;
            for (begin, left_out) in name().around(&key) {
                let begin = readers_of(of, &begin);
                let rest = &key[left_out..];
                for stored in &stored {
                    let Some(tail) = stored.strip_prefix(&begin[..]) else { continue };
                    let Some((within, of)) = window_reader(tail, &[rest.to_vec()].into()) else {
                        // The tests in `spans` cover the search itself.
                        prop_assert_eq!(spans::reader(tail), Some(reader.clone()));
                        let window = window_of(Space::Readers, &spans::open(&begin, rest));
                        found += usize::from(window.covers(Space::Readers, stored));
                        let keys = BTreeSet::from([rest.to_vec()]);
                        let mut search = spans::Search::new(&begin, &keys);
                        let last = window_of(Space::Readers, search.next());
                        if last.covers(Space::Readers, stored) {
                            for held in search.found(stored) {
                                let held = window_of(Space::Readers, &held);
                                found += usize::from(held.covers(Space::Readers, stored));
                            }
                        }
                        continue;
                    };
                    prop_assert_eq!(of, reader.as_bytes());
                    found += usize::from(within);
                }
            }
            prop_assert_eq!(found, usize::from(window.covers(Space::Index, &key)));
        }
    }

    /// A string in a row can serve as a bound even if it is far longer than any entry key.
    #[test]
    fn bounds_longer_than_any_key_hold_the_same_entries() {
        let prefix = record::index_prefix("t", "i");
        let bound = |letter: &str| {
            let mut key = prefix.clone();
            assert!(codec::push(&mut key, &json!(letter.repeat(100_000))));
            key
        };
        let window = Window {
            space: Space::Index,
            from: bound("b").into(),
            to: Some(bound("d").into()),
        };
        let target = name().window(&window);
        let Some(Target::Window { from, to, .. }) = as_target(&target) else {
            panic!("not a window");
        };
        for (text, holds) in [
            ("a", false),
            ("b", false),
            ("bc", true),
            ("d", true),
            ("dd", true),
            ("de", false),
        ] {
            let key = entry(&json!(text), &json!(1), "0000000000000000");
            let rest = &key[prefix.len()..];
            let within = from[..] <= *rest && to.as_ref().is_none_or(|to| *rest < to[..]);
            assert_eq!(
                (within, window.covers(Space::Index, &key)),
                (holds, holds),
                "{text}"
            );
        }
    }

    /// Equality on leading fields is found by prefix alone, and so is a range within them.
    #[test]
    fn ranges_are_keyed_by_their_shared_values() {
        let number = flower_api::manifest::FieldType::Number;
        let fields = [("a", &number), ("b", &number)];
        let target = |wanted: Value| {
            let prefix = record::index_prefix("t", "i");
            let range = range::bounds(&prefix, &fields, IdTail::Bare, wanted.as_object().unwrap());
            name().window(&window_of(Space::Index, &range.unwrap()))
        };
        let kept = |wanted: Value| {
            let target = target(wanted);
            let shared = usize::from(target[5]);
            (shared, target[6 + 9 * shared])
        };
        assert_eq!(kept(json!({})), (0, WHOLE));
        assert_eq!(kept(json!({"a": 1})), (1, WHOLE));
        assert_eq!(kept(json!({"a": 1, "b": 2})), (2, WHOLE));
        assert_eq!(kept(json!({"a": 1, "b": {"gt": 2}})), (1, PART));
        assert_eq!(kept(json!({"a": 1, "b": 2, "id": {"gt": "3"}})), (2, PART));
        assert_eq!(kept(json!({"a": {"gte": 1, "lte": 1}})), (1, WHOLE));
        assert_eq!(kept(json!({"a": {"gt": 1}})), (0, PART));
        assert_eq!(kept(json!({"a": {"gt": 1, "lt": 2}})), (0, PART));
    }
}
