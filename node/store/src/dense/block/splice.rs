//! Changes one record of a block without rebuilding it.
//!
//! The bytes before the record are copied. So are those after it, unless an insertion or a deletion
//! moves their restart points.

use super::{
    Builder, ENTRY_BYTES, Encoded, Key, RESTART_EVERY, Reader, entry_bytes, kind, put_encoded,
};
use crate::dense::{Change, delta::Base};

/// The result of [`splice`].
pub(in crate::dense) struct Spliced<'a> {
    pub block: Vec<u8>,
    /// The key's previous value.
    pub old: Option<Encoded<'a>>,
}

/// Applies the first of the sorted changes to the block whose key is `first`.
///
/// `None` means that the block must be rebuilt: it is malformed, another change falls within it, it
/// would overflow or need other bases or another key, or the change follows its last record.
pub(in crate::dense) fn splice<'a>(
    first: &[u8],
    block: &'a [u8],
    changes: &[Change<'_>],
) -> Option<Spliced<'a>> {
    let (&(key, value), later) = changes.split_first()?;
    let start = Reader::new(block)?;
    let mut current = Key::default();
    let mut find = |wanted: &[u8]| Found::search(start.clone(), first, wanted, &mut current);
    if later.first().is_some_and(|(next, _)| find(next).is_some()) {
        return None;
    }
    let mut found = find(key)?;
    if key == first && (value.is_none() || found.after.is_done()) {
        return None;
    }
    let old = (current.bytes == key).then_some(found.value);
    let mut delta = Vec::new();
    let new = match value {
        Some(value) => Some(encode(&start.bases, value, &mut delta)?),
        None => None,
    };
    if let Some(base) = old.and_then(|old| old.base)
        && !new.is_some_and(|new| uses(new, base))
        && !is_shared(start.clone(), base)
    {
        return None;
    }
    let mut body = Vec::with_capacity(ENTRY_BYTES);
    body.extend_from_slice(&block[..block.len() - found.remaining]);
    let mut writer = Writer {
        builder: Builder {
            body,
            ..Builder::default()
        },
        first,
        bases: &start.bases,
        phase: found.phase,
        // After a step, the spare buffer holds the key before the current one.
        previous: current.next.clone(),
    };
    if let Some(new) = new {
        writer.put(key, None, new);
    }
    if old.is_none() {
        writer.put(&current.bytes, None, found.value);
    }
    // A stored delta is valid only while its record keeps its predecessor.
    let mut is_adjacent = old.is_none();
    while old.is_some() != new.is_some() && !found.after.is_done() {
        let (key, delta, value) = found.after.next(first, &mut current)?;
        writer.put(key, delta.filter(|_| is_adjacent), value);
        is_adjacent = true;
    }
    let mut block = writer.builder.body;
    block.extend_from_slice(found.after.rest);
    (entry_bytes(first, &block) <= ENTRY_BYTES).then_some(Spliced { block, old })
}

/// The first record whose key is not below a wanted one.
struct Found<'a> {
    /// The number of bytes from its start to the end of the block.
    remaining: usize,
    /// The number of records before it, modulo [`RESTART_EVERY`].
    phase: usize,
    value: Encoded<'a>,
    after: Reader<'a>,
}

impl<'a> Found<'a> {
    /// Leaves the record's key in `key`.
    fn search(mut reader: Reader<'a>, first: &[u8], wanted: &[u8], key: &mut Key) -> Option<Self> {
        reader.seek(first, wanted, key)?;
        loop {
            let remaining = reader.rest.len();
            let phase = reader.phase;
            let (key, _, value) = reader.next(first, key)?;
            if key >= wanted {
                return Some(Self {
                    remaining,
                    phase,
                    value,
                    after: reader,
                });
            }
        }
    }
}

/// Encodes a value against the base of its kind; `None` if that is missing.
fn encode<'a>(bases: &[&'a [u8]], value: &'a [u8], delta: &'a mut Vec<u8>) -> Option<Encoded<'a>> {
    if let Some(wanted) = kind(value) {
        let base = *bases.iter().find(|base| kind(base) == Some(wanted))?;
        Base::new(base).encode(value, delta);
        if delta.len() < value.len() {
            return Some(Encoded {
                base: Some(base),
                bytes: delta,
            });
        }
    }
    Some(Encoded {
        base: None,
        bytes: value,
    })
}

fn uses(value: Encoded<'_>, base: &[u8]) -> bool {
    value.base.is_some_and(|own| std::ptr::eq(own, base))
}

/// Whether several of the reader's records use `base`.
fn is_shared(mut reader: Reader<'_>, base: &[u8]) -> bool {
    let records = std::iter::from_fn(|| reader.record());
    let mut users = records.filter(|(_, value)| uses(*value, base));
    users.nth(1).is_some()
}

/// Appends records to the copied start of a block.
struct Writer<'a> {
    builder: Builder<'a>,
    first: &'a [u8],
    bases: &'a [&'a [u8]],
    phase: usize,
    previous: Vec<u8>,
}

impl Writer<'_> {
    fn put(&mut self, key: &[u8], delta: Option<&[u8]>, value: Encoded<'_>) {
        match self.phase {
            0 => self.builder.put_key(self.first, key, None),
            _ => self.builder.put_key(&self.previous, key, delta),
        }
        let base = self.bases.iter().position(|base| uses(value, base));
        let number = base.map_or(0, |at| at + 1);
        put_encoded(&mut self.builder.body, number, value.bytes);
        self.phase = (self.phase + 1) % RESTART_EVERY;
        key.clone_into(&mut self.previous);
    }
}
