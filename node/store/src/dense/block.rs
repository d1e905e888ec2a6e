//! A block: adjacent records, stored under the first one's key.
//!
//! It has the number of its bases, each base with its length, and then the records. A record is the
//! length and the delta of its key against the previous key, then its value's header and bytes. The
//! header is the length times eight, plus the number of the value's base, or 0 if it has none. Every
//! 16th key is a restart point, a delta against the block's key, so that a search decodes few keys.
//!
//! Bases are copies of values that no record owns, so changing one record re-encodes no other value.

mod splice;

use std::ops::Range;

use smallvec::SmallVec;

use super::delta::{self, Base, put_varint, take_varint};

pub(super) use splice::splice;

/// Two entries of this size fill a leaf page of redb, which then splits without leaving a gap.
const ENTRY_BYTES: usize = 2_046;
/// redb's offsets for one entry.
const ENTRY_OVERHEAD: usize = 8;
const MAX_BASES: usize = 7;
const RESTART_EVERY: usize = 16;
/// Longer values share their block with too few others to gain from a base.
const MAX_BASE_BYTES: usize = 1_024;
/// Shorter values are empty or not records of the engine, which begin with a revision.
const REVISION_BYTES: usize = 8;

/// A value as a block stores it.
#[derive(Clone, Copy)]
pub(super) struct Encoded<'a> {
    base: Option<&'a [u8]>,
    bytes: &'a [u8],
}

impl<'a> Encoded<'a> {
    /// The value; `buffer` holds it if it is a delta.
    pub fn decode<'b>(self, buffer: &'b mut Vec<u8>) -> Option<&'b [u8]>
    where
        'a: 'b,
    {
        let Some(base) = self.base else {
            return Some(self.bytes);
        };
        buffer.clear();
        delta::apply(base, self.bytes, buffer)?;
        Some(buffer)
    }
}

/// A record's key, its delta against the previous key if that is stored, and its value.
pub(super) type Entry<'k, 'a> = (&'k [u8], Option<&'a [u8]>, Encoded<'a>);

/// Reads a block's records in order. Methods return `None` if the block is malformed.
#[derive(Clone)]
pub(super) struct Reader<'a> {
    pub bases: SmallVec<&'a [u8], MAX_BASES>,
    rest: &'a [u8],
    /// The number of records before `rest`, modulo [`RESTART_EVERY`].
    phase: usize,
}

impl<'a> Reader<'a> {
    pub fn new(mut block: &'a [u8]) -> Option<Self> {
        let mut bases = SmallVec::new();
        for _ in 0..*block.split_off_first()? {
            let length = take_varint(&mut block)?;
            bases.push(block.split_off(..length)?);
        }
        Some(Self {
            bases,
            rest: block,
            phase: 0,
        })
    }

    pub fn is_done(&self) -> bool {
        self.rest.is_empty()
    }

    /// Moves a new reader to the last restart point that is not above `wanted`.
    pub(crate) fn seek(&mut self, first: &[u8], wanted: &[u8], key: &mut Key) -> Option<()> {
        let mut rest = self.rest;
        loop {
            for _ in 0..RESTART_EVERY {
                for shift in [0, 3] {
                    let length = take_varint(&mut rest)? >> shift;
                    rest.split_off(..length)?;
                }
                if rest.is_empty() {
                    return Some(());
                }
            }
            let mut record = rest;
            let length = take_varint(&mut record)?;
            if key.advance(Some(first), record.get(..length)?)? > wanted {
                return Some(());
            }
            self.rest = rest;
        }
    }

    /// The next record of the block whose key is `first`.
    #[inline]
    pub fn next<'k>(&mut self, first: &[u8], key: &'k mut Key) -> Option<Entry<'k, 'a>> {
        let restarts = self.phase == 0;
        self.phase = (self.phase + 1) % RESTART_EVERY;
        let (delta, value) = self.record()?;
        let key = key.advance(restarts.then_some(first), delta)?;
        Some((key, (!restarts).then_some(delta), value))
    }

    /// The next record's key delta and value.
    #[inline]
    fn record(&mut self) -> Option<(&'a [u8], Encoded<'a>)> {
        let length = take_varint(&mut self.rest)?;
        let key = self.rest.split_off(..length)?;
        let header = take_varint(&mut self.rest)?;
        let base = match header & MAX_BASES {
            0 => None,
            number => Some(*self.bases.get(number - 1)?),
        };
        let bytes = self.rest.split_off(..header >> 3)?;
        Some((key, Encoded { base, bytes }))
    }
}

/// The current key of a [`Reader`].
#[derive(Default)]
pub(super) struct Key {
    bytes: Vec<u8>,
    next: Vec<u8>,
}

impl Key {
    /// Applies a delta to `base`, or else to the current key.
    #[inline]
    fn advance(&mut self, base: Option<&[u8]>, delta: &[u8]) -> Option<&[u8]> {
        self.next.clear();
        delta::apply(base.unwrap_or(&self.bytes), delta, &mut self.next)?;
        std::mem::swap(&mut self.bytes, &mut self.next);
        Some(&self.bytes)
    }
}

/// An [`Entry`] with the place of its key.
type Placed<'a> = (Range<usize>, Option<&'a [u8]>, Encoded<'a>);

/// A block with all of its keys decoded.
#[derive(Default)]
pub(super) struct Decoded<'a> {
    pub bases: SmallVec<&'a [u8], MAX_BASES>,
    keys: Vec<u8>,
    records: Vec<Placed<'a>>,
}

impl<'a> Decoded<'a> {
    /// `None` if the block is malformed or empty.
    pub fn new(first: &[u8], block: &'a [u8]) -> Option<Self> {
        let (mut reader, mut key) = (Reader::new(block)?, Key::default());
        let mut keys = Vec::with_capacity(4 * ENTRY_BYTES);
        let mut records = Vec::with_capacity(64);
        while !reader.is_done() {
            let ((key, delta, value), start) = (reader.next(first, &mut key)?, keys.len());
            keys.extend_from_slice(key);
            records.push((start..keys.len(), delta, value));
        }
        (!records.is_empty()).then_some(Self {
            bases: reader.bases,
            keys,
            records,
        })
    }

    pub fn records(&self) -> impl DoubleEndedIterator<Item = Entry<'_, 'a>> + ExactSizeIterator {
        let records = self.records.iter();
        records.map(|(key, delta, value)| (&self.keys[key.clone()], *delta, *value))
    }

    pub(crate) fn last_key(&self) -> Option<&[u8]> {
        self.records().next_back().map(|(key, ..)| key)
    }
}

/// Whether a block under an empty key decodes, for fuzzers.
pub fn is_block(block: &[u8]) -> bool {
    let buffer = &mut Vec::new();
    Decoded::new(&[], block)
        .is_some_and(|block| (block.records()).all(|(.., value)| value.decode(buffer).is_some()))
}

/// An input that [`is_block`] accepts.
pub fn sample_block() -> Vec<u8> {
    let rows =
        ["", "row 1", "row 2"].map(|key| (key, format!(r#"{{"name":"{key}","done":false}}"#)));
    let records = rows.each_ref().map(|(key, value)| Record {
        key: key.as_bytes(),
        key_delta: None,
        value: Value::New(value.as_bytes()),
    });
    build(&records, &[]).unwrap_or_default().0
}

/// A record to put into a block.
#[derive(Clone, Copy)]
pub(super) struct Record<'a> {
    pub key: &'a [u8],
    /// The delta against the previous record's key, if it is known.
    pub key_delta: Option<&'a [u8]>,
    pub value: Value<'a>,
}

#[derive(Clone, Copy)]
pub(super) enum Value<'a> {
    New(&'a [u8]),
    Stored(Encoded<'a>),
}

/// Values that agree in the bytes after their revision are of one kind, such as one table's rows.
fn kind(value: &[u8]) -> Option<&[u8]> {
    let body = value.get(REVISION_BYTES..)?;
    (value.len() <= MAX_BASE_BYTES).then(|| &body[..body.len().min(4)])
}

/// The size of a block as an entry of redb.
pub(super) fn entry_bytes(key: &[u8], block: &[u8]) -> usize {
    ENTRY_OVERHEAD + key.len() + block.len()
}

#[derive(Default)]
struct Builder<'a> {
    bases: SmallVec<Base<'a>, MAX_BASES>,
    body: Vec<u8>,
    delta: Vec<u8>,
}

/// Encodes the leading records that fit in a block, and at least one. Returns the block and their
/// number. New values prefer the bases in `shared`, which stored values use.
pub(super) fn build<'a>(records: &[Record<'a>], shared: &[&'a [u8]]) -> Option<(Vec<u8>, usize)> {
    let mut builder = Builder {
        body: Vec::with_capacity(ENTRY_BYTES + 256),
        ..Builder::default()
    };
    let (first, mut count) = (records.first()?.key, 0_usize);
    for record in records {
        let before = (builder.bases.len(), builder.body.len());
        match count % RESTART_EVERY {
            0 => builder.put_key(first, record.key, (count == 0).then_some(&[])),
            _ => builder.put_key(records[count - 1].key, record.key, record.key_delta),
        }
        builder.put_value(record.value, shared)?;
        let bases: usize = builder.bases.iter().map(|base| base.bytes.len() + 2).sum();
        if count > 0 && entry_bytes(first, &builder.body) + 1 + bases > ENTRY_BYTES {
            builder.bases.truncate(before.0);
            builder.body.truncate(before.1);
            break;
        }
        count += 1;
    }
    let mut block = Vec::with_capacity(ENTRY_BYTES.max(builder.body.len() + 1));
    block.push(builder.bases.len() as u8);
    for base in &builder.bases {
        put_varint(&mut block, base.bytes.len());
        block.extend_from_slice(base.bytes);
    }
    block.extend_from_slice(&builder.body);
    Some((block, count))
}

impl<'a> Builder<'a> {
    fn put_key(&mut self, base: &[u8], key: &[u8], known: Option<&[u8]>) {
        let delta = known.unwrap_or_else(|| {
            self.delta.clear();
            delta::encode_key(base, key, &mut self.delta);
            &self.delta
        });
        put_varint(&mut self.body, delta.len());
        self.body.extend_from_slice(delta);
    }

    fn put_value(&mut self, value: Value<'a>, shared: &[&'a [u8]]) -> Option<()> {
        let stored = match value {
            Value::Stored(stored) => stored,
            Value::New(value) => {
                self.put_new(value, shared);
                return Some(());
            }
        };
        let Some(base) = stored.base else {
            put_encoded(&mut self.body, 0, stored.bytes);
            return Some(());
        };
        let known = (self.bases.iter()).position(|one| std::ptr::eq(one.bytes, base));
        match known.or_else(|| self.add_base(base)) {
            Some(at) => put_encoded(&mut self.body, at + 1, stored.bytes),
            None => put_encoded(&mut self.body, 0, stored.decode(&mut self.delta)?),
        }
        Some(())
    }

    fn put_new(&mut self, value: &'a [u8], shared: &[&'a [u8]]) {
        let bases = self.bases.len();
        let found = kind(value).and_then(|wanted| {
            let fits = |base: &[u8]| kind(base) == Some(wanted);
            let known = self.bases.iter().position(|base| fits(base.bytes));
            let base = || shared.iter().copied().find(|base| fits(base));
            known.or_else(|| self.add_base(base().unwrap_or(value)))
        });
        if let Some(at) = found {
            self.delta.clear();
            self.bases[at].encode(value, &mut self.delta);
            if self.delta.len() < value.len() {
                return put_encoded(&mut self.body, at + 1, &self.delta);
            }
        }
        self.bases.truncate(bases);
        put_encoded(&mut self.body, 0, value);
    }

    fn add_base(&mut self, base: &'a [u8]) -> Option<usize> {
        let at = self.bases.len();
        (at < MAX_BASES).then(|| self.bases.push(Base::new(base)))?;
        Some(at)
    }
}

fn put_encoded(body: &mut Vec<u8>, base: usize, bytes: &[u8]) {
    put_varint(body, bytes.len() << 3 | base);
    body.extend_from_slice(bytes);
}
