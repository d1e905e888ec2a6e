//! An on-disk interval tree for the readers of spanning windows, which cover several values of an
//! index's first field. A write finds the windows that contain its entry without scanning the
//! others.
//!
//! This is the relational interval tree (Kriegel, Pötke, Seidl, "Managing Intervals Efficiently in
//! Object-Relational Databases", VLDB 2000), over byte strings instead of numbers. A window with
//! two bounds is stored at its fork: the lowest common ancestor of its bounds in the binary tree of
//! all keys. Every window that contains a key has its fork on the path to that key. Below the fork
//! only one bound matters: the lower one for keys on the left, the upper one for keys on the right.
//! Each window therefore has two records at its fork, one sorted by each bound, and a write scans
//! one range per fork on its path. Windows without an upper bound are sorted by their lower bound
//! and need no fork.

use std::{collections::BTreeSet, ops::Bound};

use super::CellId;
use crate::data::{codec, range::KeyRange};

/// Tags a window without an upper bound. The tag follows the shared values in a reader record's
/// key; [`super::target`] uses 0 and 1 in the same position.
pub(crate) const OPEN: u8 = 2;
/// Tags a window with two bounds.
pub(crate) const FORK: u8 = 3;
/// Tags a fork's records that are sorted by lower bound.
const LOW: u8 = 0;
/// Tags a fork's records that are sorted by upper bound.
const HIGH: u8 = 1;
/// Path bits per key byte: a continuation bit and eight data bits.
const STEP: usize = 9;
/// Path bits packed into each byte of a record's key.
const PACK: usize = 7;

/// The reader record keys for the window `from..to`. `begin` is the common prefix of the index's
/// spanning windows.
pub(crate) fn keys(begin: &[u8], from: &[u8], to: Option<&[u8]>, reader: &CellId) -> Vec<Vec<u8>> {
    let Some(to) = to else {
        let mut key = [begin, &[OPEN]].concat();
        codec::push_bytes(&mut key, from);
        key.extend_from_slice(reader.as_bytes());
        return vec![key];
    };
    let fork = TreePath::of(from).until(shared(from, to));
    let by = |side: u8, first: &[u8], second: &[u8]| {
        let mut key = fork.key(begin);
        key.push(side);
        codec::push_bytes(&mut key, first);
        codec::push_bytes(&mut key, second);
        key.extend_from_slice(reader.as_bytes());
        key
    };
    vec![by(LOW, from, to), by(HIGH, to, from)]
}

/// Parses the reader from one of [`keys`] without its `begin` prefix.
pub(crate) fn reader(tail: &[u8]) -> Option<CellId> {
    CellId::from_bytes(reader_bytes(tail)?)
}

pub(super) fn reader_bytes(tail: &[u8]) -> Option<&[u8]> {
    match tail.split_first()? {
        (&OPEN, rest) => codec::skip_bytes(rest),
        (&FORK, rest) => {
            let (_, rest) = TreePath::pop(rest)?;
            codec::skip_bytes(codec::skip_bytes(rest.get(1..)?)?)
        }
        _ => None,
    }
}

/// The range of records for the windows without an upper bound that contain `key`.
pub(crate) fn open(begin: &[u8], key: &[u8]) -> KeyRange {
    let first = [begin, &[OPEN]].concat();
    let mut last = first.clone();
    codec::push_bytes(&mut last, key);
    KeyRange {
        from: KeyRange::of_prefix(&first).from,
        to: KeyRange::of_prefix(&last).to,
    }
}

/// Finds the forks on the paths to a set of keys by repeatedly seeking the last record in a
/// shrinking range. It visits each fork once, however many paths cross it, and skips subtrees that
/// are on no path.
pub(crate) struct Search<'a> {
    begin: &'a [u8],
    /// Sorted.
    keys: Vec<&'a [u8]>,
    within: KeyRange,
}

impl<'a> Search<'a> {
    pub fn new(begin: &'a [u8], keys: &'a BTreeSet<Vec<u8>>) -> Self {
        let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
        // A fork is never a complete path, because the path encoding is prefix-free.
        let last = keys.last().map(|key| TreePath::of(key).key(begin));
        Self {
            begin,
            within: KeyRange {
                from: KeyRange::of_prefix(&[begin, &[FORK]].concat()).from,
                to: before(&last.unwrap_or_default()),
            },
            keys,
        }
    }

    /// The range whose last record the caller must look up next.
    pub fn next(&self) -> &KeyRange {
        &self.within
    }

    /// Advances past the record found. If its fork is on the path to any key, returns the ranges of
    /// that fork's windows that contain one of the keys.
    pub fn found(&mut self, stored: &[u8]) -> Vec<KeyRange> {
        let at = stored.get(self.begin.len() + 1..).unwrap_or_default();
        let Some((fork, _)) = TreePath::pop(at) else {
            // Skip only the malformed record.
            self.within.to = before(stored);
            return Vec::new();
        };
        let bits = fork.0.len();
        let first = self
            .keys
            .partition_point(|key| TreePath::of(key).0 < fork.0);
        let (earlier, later) = self.keys.split_at(first);
        let count = later.partition_point(|key| fork.same(&TreePath::of(key)) == bits);
        if count == 0 {
            // Seek to the previous fork that can be on a path: either the common ancestor with the
            // next key, or a fork on the previous key's path.
            let shared = later.first().map_or(0, |key| fork.same(&TreePath::of(key)));
            self.within.to = match earlier.last().map(|key| TreePath::of(key)) {
                Some(way) if way.same(&fork) >= shared => before(&way.key(self.begin)),
                _ => KeyRange::of_prefix(&fork.until(shared).key(self.begin)).to,
            };
            return Vec::new();
        }
        let node = fork.key(self.begin);
        self.within.to = before(&node);
        let turns_right = |key: &&[u8]| TreePath::of(key).0.get(bits) == Some(&true);
        let turn = later[..count].partition_point(|key| !turns_right(key));
        let (left, right) = later[..count].split_at(turn);
        // On each side, a window that contains any of the keys contains the one nearest to the
        // fork.
        let left = left.last().map(|key| holding(&node, LOW, key));
        let right = right.first().map(|key| holding(&node, HIGH, key));
        left.into_iter().chain(right).collect()
    }
}

/// The range of a fork's records whose windows contain `key`, which is on the given side.
fn holding(node: &[u8], side: u8, key: &[u8]) -> KeyRange {
    let side_begin = [node, &[side]].concat();
    let mut bound = side_begin.clone();
    codec::push_bytes(&mut bound, key);
    let (whole, bound) = (
        KeyRange::of_prefix(&side_begin),
        KeyRange::of_prefix(&bound),
    );
    match (side, bound.to) {
        // Windows whose upper bound is above the key.
        (HIGH, Bound::Excluded(after)) => KeyRange {
            from: Bound::Included(after),
            to: whole.to,
        },
        // Windows whose lower bound is at most the key.
        (_, to) => KeyRange {
            from: whole.from,
            to,
        },
    }
}

fn before(key: &[u8]) -> Bound<Vec<u8>> {
    Bound::Excluded(key.to_vec())
}

/// The length in bits of the common prefix of two keys' paths. Requires `from < to`.
fn shared(from: &[u8], to: &[u8]) -> usize {
    let same = from.iter().zip(to).take_while(|(a, b)| a == b).count();
    match (from.get(same), to.get(same)) {
        (Some(a), Some(b)) => same * STEP + 1 + (a ^ b).leading_zeros() as usize,
        _ => same * STEP,
    }
}

/// A path in the binary tree of keys, where true means right. Each key byte is encoded as a one
/// followed by its bits, and a zero ends the key. The encoding preserves order and is prefix-free.
struct TreePath(Vec<bool>);

impl TreePath {
    fn of(key: &[u8]) -> Self {
        let mut bits = Vec::with_capacity(key.len() * STEP + 1);
        for byte in key {
            bits.push(true);
            bits.extend((0..8).rev().map(|n| byte >> n & 1 == 1));
        }
        bits.push(false);
        Self(bits)
    }

    fn until(&self, bits: usize) -> Self {
        Self(self.0[..bits.min(self.0.len())].to_vec())
    }

    /// The length of the common prefix, in bits.
    fn same(&self, other: &Self) -> usize {
        let both = self.0.iter().zip(&other.0);
        both.take_while(|(a, b)| a == b).count()
    }

    /// The key prefix of this fork's records. Forks sort by their bits, ancestors first: full
    /// groups of bits end in a one, and the last group ends in a zero followed by its length.
    fn key(&self, begin: &[u8]) -> Vec<u8> {
        let mut out = [begin, &[FORK]].concat();
        let (groups, last) = self.0.as_chunks::<PACK>();
        let bits = |group: &[bool]| {
            let high = group.iter().enumerate();
            high.fold(0, |byte, (n, bit)| byte | u8::from(*bit) << (PACK - n))
        };
        out.extend(groups.iter().map(|group| bits(group) | 1));
        out.push(bits(last));
        // Less than PACK.
        out.push(last.len() as u8);
        out
    }

    fn pop(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let last = bytes.iter().position(|byte| byte & 1 == 0)?;
        let left = usize::from(*bytes.get(last + 1)?);
        if left >= PACK {
            return None;
        }
        let groups = bytes[..=last].iter();
        let mut way: Vec<bool> = groups
            .flat_map(|byte| (0..PACK).map(move |n| byte >> (PACK - n) & 1 == 1))
            .collect();
        way.truncate(last * PACK + left);
        Some((Self(way), &bytes[last + 2..]))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::data::{
        key::Space,
        reads::{Window, window_of},
    };

    const BEGIN: &[u8] = b"begin";

    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        let byte = prop_oneof![
            Just(0u8),
            Just(1u8),
            Just(0x7f),
            Just(0x80),
            Just(0xff),
            any::<u8>()
        ];
        prop::collection::vec(byte, 0..4)
    }

    /// The readers that a search finds, and the numbers of its useful and useless lookups.
    fn met(stored: &BTreeSet<Vec<u8>>, keys: &BTreeSet<Vec<u8>>) -> (Vec<CellId>, [usize; 2]) {
        let within = |range: &KeyRange| -> Vec<&Vec<u8>> {
            let Window { from, to, .. } = window_of(Space::Readers, range);
            let all = stored.iter();
            all.filter(|k| from <= k[..] && to.as_ref().is_none_or(|to| k[..] < to[..]))
                .collect()
        };
        let mut met: Vec<CellId> = within(&open(BEGIN, keys.last().unwrap()))
            .into_iter()
            .map(|key| reader(&key[BEGIN.len()..]).unwrap())
            .collect();
        let (mut search, mut looks) = (Search::new(BEGIN, keys), [0, 0]);
        while let Some(last) = within(search.next()).pop() {
            let ranges = search.found(last);
            looks[usize::from(ranges.is_empty())] += 1;
            for range in ranges {
                let found = within(&range).into_iter();
                met.extend(found.map(|key| reader(&key[BEGIN.len()..]).unwrap()));
            }
        }
        (met, looks)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(3_000))]
        /// A search finds exactly the windows that contain a key, and for a single key finds each
        /// once.
        #[test]
        fn a_search_finds_the_windows_that_contain_a_key(
            windows in prop::collection::vec((bytes(), prop::option::of(bytes())), 0..12),
            keys in prop::collection::btree_set(bytes(), 1..6),
        ) {
            let (mut stored, mut expected) = (BTreeSet::new(), Vec::new());
            for (n, (from, to)) in windows.iter().enumerate() {
                if to.as_ref().is_some_and(|to| to <= from) {
                    continue;
                }
                let cell = CellId::of_row("cell", &n.to_string());
                let made = super::keys(BEGIN, from, to.as_deref(), &cell);
                for key in &made {
                    prop_assert_eq!(reader(&key[BEGIN.len()..]), Some(cell.clone()));
                }
                stored.extend(made);
                let holds = |key: &Vec<u8>| from <= key && to.as_ref().is_none_or(|to| key < to);
                if keys.iter().any(holds) {
                    expected.push(cell);
                }
            }
            let (mut found, looks) = met(&stored, &keys);
            // Each fork is visited at most once, regardless of the number of keys.
            prop_assert!(looks[0] + looks[1] <= windows.len());
            found.sort();
            if keys.len() > 1 {
                found.dedup();
            }
            expected.sort();
            prop_assert_eq!(found, expected);
        }

        #[test]
        fn forks_sort_as_their_bits_do(
            a in prop::collection::vec(any::<bool>(), 0..20),
            b in prop::collection::vec(any::<bool>(), 0..20),
            cut in 0..20usize,
        ) {
            let b = if cut < a.len() { [&a[..cut], &b[..]].concat() } else { b };
            let (x, y) = (TreePath(a.clone()), TreePath(b.clone()));
            prop_assert_eq!(x.key(BEGIN).cmp(&y.key(BEGIN)), a.cmp(&b));
            let stored = [&x.key(BEGIN)[BEGIN.len() + 1..], b"rest"].concat();
            let (back, rest) = TreePath::pop(&stored).unwrap();
            prop_assert_eq!(back.0, a);
            prop_assert_eq!(rest, b"rest");
        }

        #[test]
        fn parsing_a_reader_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..24)) {
            reader(&bytes);
            let keys = BTreeSet::from([b"key".to_vec(), bytes.clone()]);
            let mut search = Search::new(BEGIN, &keys);
            search.found(&[BEGIN, &[FORK], &bytes[..]].concat());
        }
    }

    /// The cost of a write is independent of the number of windows that do not contain it.
    #[test]
    fn unrelated_windows_are_not_examined() {
        let key = |n: u32| [&[0x30][..], &n.to_be_bytes()].concat();
        let mut stored = BTreeSet::new();
        for n in 0..20_000u32 {
            let cell = CellId::of_row("cell", &n.to_string());
            stored.extend(keys(BEGIN, &key(n * 10), Some(&key(n * 10 + 25)), &cell));
        }
        for at in [0, 7, 4_095, 65_536, 99_999, 131_071, 199_000] {
            let (found, [_, beside]) = met(&stored, &BTreeSet::from([key(at)]));
            assert!(found.len() <= 3 && !found.is_empty(), "{at}: {found:?}");
            assert!(beside < 40, "{at}: {beside}");
        }
    }
}
