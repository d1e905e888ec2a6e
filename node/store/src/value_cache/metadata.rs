//! A partition's cached metadata, packed into one buffer.
//!
//! Every call looks up the same few keys of its partition. With thousands of partitions, separate
//! cache entries would each cost several CPU cache misses and their own overhead.

use std::ops::Range;

use bytes::{Buf, Bytes};
use flower_engine::Space;

/// The size limit of a buffer. Larger values are not cached.
const MAX_BYTES: usize = 2 << 10;
/// A record starts with its space, the key's length (u16) and the value's length (u16).
const HEAD_BYTES: usize = 5;
/// The value length of a key that does not exist.
const ABSENT: u16 = u16::MAX;

/// The cached lookup of `key`, if `packed` has one.
pub(super) fn get(mut packed: Bytes, space: Space, key: &[u8]) -> Option<Option<Bytes>> {
    let value = find(&packed, space, key)?;
    Some(value.map(|range| {
        packed.truncate(range.end);
        packed.advance(range.start);
        packed
    }))
}

/// `packed` with another lookup. A full buffer starts over; `None` if the record alone is too large.
pub(super) fn with(packed: &[u8], space: Space, key: &[u8], value: Option<&[u8]>) -> Option<Bytes> {
    if find(packed, space, key).is_some() {
        return Some(Bytes::copy_from_slice(packed));
    }
    let body = value.unwrap_or_default();
    let capacity = MAX_BYTES.checked_sub(HEAD_BYTES + key.len() + body.len())?;
    let kept = if packed.len() <= capacity {
        packed
    } else {
        &[]
    };
    let [key_length, value_length] =
        [key.len() as u16, value.map_or(ABSENT, |v| v.len() as u16)].map(u16::to_le_bytes);
    let parts = [kept, &[space as u8], &key_length, &value_length, key, body];
    Some(parts.concat().into())
}

fn find(packed: &[u8], space: Space, key: &[u8]) -> Option<Option<Range<usize>>> {
    let mut at = 0;
    loop {
        let [found, a, b, c, d] = *packed[at..].first_chunk::<HEAD_BYTES>()?;
        let start = at + HEAD_BYTES + usize::from(u16::from_le_bytes([a, b]));
        let length = Some(u16::from_le_bytes([c, d])).filter(|length| *length != ABSENT);
        let end = start + length.map_or(0, usize::from);
        if found == space as u8 && packed[at + HEAD_BYTES..start] == *key {
            return Some(length.map(|_| start..end));
        }
        at = end;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_empty_and_unknown_keys_stay_distinct() {
        let lookups = [
            (Space::Meta, &b"a"[..], None::<&[u8]>),
            (Space::Meta, &b"ab"[..], Some(&b""[..])),
            (Space::Deploy, &b"a"[..], Some(&b"layout"[..])),
            (Space::Meta, &b""[..], Some(&b"x"[..])),
        ];
        let mut packed = Bytes::new();
        for (space, key, value) in lookups.into_iter().chain(lookups) {
            packed = with(&packed, space, key, value).unwrap();
        }
        assert_eq!(packed.len(), 4 * HEAD_BYTES + 11, "no duplicates");
        for (space, key, value) in lookups {
            assert_eq!(get(packed.clone(), space, key).unwrap().as_deref(), value);
        }
        assert_eq!(get(packed, Space::Deploy, b"ab"), None);
    }

    #[test]
    fn a_buffer_stays_within_its_limit() {
        let large = [7; MAX_BYTES];
        assert_eq!(with(&[], Space::Meta, b"a", Some(&large)), None);
        let half = Some(&large[..MAX_BYTES / 2]);
        let first = with(&[], Space::Meta, b"a", half).unwrap();
        let second = with(&first, Space::Meta, b"b", half).unwrap();
        assert_eq!(get(second.clone(), Space::Meta, b"a"), None);
        assert_eq!(get(second, Space::Meta, b"b").unwrap().as_deref(), half);
    }
}
