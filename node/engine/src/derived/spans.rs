//! Readers of windows that span values of an index's first field, laid out so that a write
//! finds exactly those that hold its entry, on disk and without looking at the others. Pure.
//!
//! A window with two bounds is kept at its fork: the last node that its bounds share in the
//! binary tree of all keys, as in the relational interval tree (Kriegel, Pötke, Seidl,
//! "Managing Intervals Efficiently in Object-Relational Databases", VLDB 2000), which has
//! numbers where these are bytes. Every window that holds a key has its fork on the way to
//! the key; below the fork, one of its bounds decides: the lower one for keys that turn left
//! there, the upper one for the others. So each window has two records at its fork, one by
//! each bound, and a write reads one stretch at each fork on its way. Windows without an
//! upper bound are sorted by their lower one, and need no fork.

use std::{collections::BTreeSet, ops::Bound};

use super::cell::CellId;
use crate::data::{codec, range::KeyRange};

/// What follows the values that a window shares, in the key of its reader record; also in
/// [`super::target`], which has 0 and 1 in the same place.
pub(super) const OPEN: u8 = 2;
/// A window with two bounds.
pub(super) const FORK: u8 = 3;
/// Records by the lower bound, at a fork …
const LOW: u8 = 0;
/// … and by the upper one.
const HIGH: u8 = 1;
/// Bits of a byte in the code of a key: that there is one, and its own.
const STEP: usize = 9;
/// Bits of a fork in a byte of its record's key.
const PACK: usize = 7;

/// Keys of the records of a reader of the window from `from` to `to`. `begin` is what all
/// records of windows that share no value begin with.
pub(super) fn keys(begin: &[u8], from: &[u8], to: Option<&[u8]>, reader: &CellId) -> Vec<Vec<u8>> {
    let Some(to) = to else {
        let mut key = [begin, &[OPEN]].concat();
        codec::push_bytes(&mut key, from);
        key.extend_from_slice(reader.as_bytes());
        return vec![key];
    };
    let fork = Way::of(from).until(shared(from, to));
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

/// The reader in what follows `begin` in one of [`keys`]; absent for other bytes.
pub(super) fn reader(tail: &[u8]) -> Option<CellId> {
    let rest = match tail.split_first()? {
        (&OPEN, rest) => codec::pop_bytes(rest)?.1,
        (&FORK, rest) => {
            let (_, rest) = Way::pop(rest)?;
            let (_, rest) = codec::pop_bytes(rest.get(1..)?)?;
            codec::pop_bytes(rest)?.1
        }
        _ => return None,
    };
    CellId::from_bytes(rest)
}

/// Where the records of windows without an upper bound lie that hold `key`.
pub(super) fn open(begin: &[u8], key: &[u8]) -> KeyRange {
    let first = [begin, &[OPEN]].concat();
    let mut last = first.clone();
    codec::push_bytes(&mut last, key);
    KeyRange {
        from: KeyRange::of_prefix(&first).from,
        to: KeyRange::of_prefix(&last).to,
    }
}

/// The search for the forks on the ways to some keys. It asks for the last record within
/// bounds, again and again, and goes up with each answer: it meets each fork once, however many
/// ways lead over it, and steps over what lies beside all of them.
pub(super) struct Search<'a> {
    begin: &'a [u8],
    /// In order.
    keys: Vec<&'a [u8]>,
    within: KeyRange,
}

impl<'a> Search<'a> {
    pub fn new(begin: &'a [u8], keys: &'a BTreeSet<Vec<u8>>) -> Self {
        let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
        // A fork is never the whole of a way: no key's code begins another's.
        let last = keys.last().map(|key| Way::of(key).key(begin));
        Self {
            begin,
            within: KeyRange {
                from: KeyRange::of_prefix(&[begin, &[FORK]].concat()).from,
                to: before(&last.unwrap_or_default()),
            },
            keys,
        }
    }

    /// Where the last record is to be looked for next.
    pub fn next(&self) -> &KeyRange {
        &self.within
    }

    /// Goes on from the last record there: where the records of windows at that fork lie that
    /// hold one of the keys, if the fork is on the way to any.
    pub fn found(&mut self, stored: &[u8]) -> Vec<KeyRange> {
        let at = stored.get(self.begin.len() + 1..).unwrap_or_default();
        let Some((fork, _)) = Way::pop(at) else {
            // Nothing of this form: nothing before it is passed over.
            self.within.to = before(stored);
            return Vec::new();
        };
        let bits = fork.0.len();
        let first = self.keys.partition_point(|key| Way::of(key).0 < fork.0);
        let (earlier, later) = self.keys.split_at(first);
        let count = later.partition_point(|key| fork.same(&Way::of(key)) == bits);
        if count == 0 {
            // The last fork before this one that may be on a way: one that the next key's way
            // shares with it, or one on the way of the key before.
            let shared = later.first().map_or(0, |key| fork.same(&Way::of(key)));
            self.within.to = match earlier.last().map(|key| Way::of(key)) {
                Some(way) if way.same(&fork) >= shared => before(&way.key(self.begin)),
                _ => KeyRange::of_prefix(&fork.until(shared).key(self.begin)).to,
            };
            return Vec::new();
        }
        let node = fork.key(self.begin);
        self.within.to = before(&node);
        let turns_right = |key: &&[u8]| Way::of(key).0.get(bits) == Some(&true);
        let turn = later[..count].partition_point(|key| !turns_right(key));
        let (left, right) = later[..count].split_at(turn);
        // Whatever holds any key on one side of the fork holds the one next to it.
        let left = left.last().map(|key| holding(&node, LOW, key));
        let right = right.first().map(|key| holding(&node, HIGH, key));
        left.into_iter().chain(right).collect()
    }
}

/// Where the records of a fork by one of the bounds lie whose windows hold a key on that side.
fn holding(node: &[u8], side: u8, key: &[u8]) -> KeyRange {
    let side_begin = [node, &[side]].concat();
    let mut bound = side_begin.clone();
    codec::push_bytes(&mut bound, key);
    let (whole, bound) = (
        KeyRange::of_prefix(&side_begin),
        KeyRange::of_prefix(&bound),
    );
    match (side, bound.to) {
        // Those with an upper bound after the key.
        (HIGH, Bound::Excluded(after)) => KeyRange {
            from: Bound::Included(after),
            to: whole.to,
        },
        // Those with a lower bound that is not after it.
        (_, to) => KeyRange {
            from: whole.from,
            to,
        },
    }
}

fn before(key: &[u8]) -> Bound<Vec<u8>> {
    Bound::Excluded(key.to_vec())
}

/// Number of bits in which the codes of two keys are the same; `from` is before `to`.
fn shared(from: &[u8], to: &[u8]) -> usize {
    let same = from.iter().zip(to).take_while(|(a, b)| a == b).count();
    match (from.get(same), to.get(same)) {
        (Some(a), Some(b)) => same * STEP + 1 + (a ^ b).leading_zeros() as usize,
        _ => same * STEP,
    }
}

/// A way down the binary tree of keys, true to the right. The code of a key is, for each
/// byte, a one and its bits, and then a zero: it sorts as keys do, and none begins another.
struct Way(Vec<bool>);

impl Way {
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

    /// Number of bits in which two begin.
    fn same(&self, other: &Self) -> usize {
        let both = self.0.iter().zip(&other.0);
        both.take_while(|(a, b)| a == b).count()
    }

    /// What the keys of records at this fork begin with. Forks sort as their bits do, one
    /// that begins another before it: whole groups of bits end in a one, the last group in a
    /// zero, with its number of bits after it.
    fn key(&self, begin: &[u8]) -> Vec<u8> {
        let mut out = [begin, &[FORK]].concat();
        let groups = self.0.chunks_exact(PACK);
        let last = groups.remainder();
        let bits = |group: &[bool]| {
            let high = group.iter().enumerate();
            high.fold(0, |byte, (n, bit)| byte | u8::from(*bit) << (PACK - n))
        };
        out.extend(groups.map(|group| bits(group) | 1));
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
    use crate::{
        data::key::Space,
        txn::reads::{Window, window_of},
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

    /// The readers that a search meets, and the number of records that it looked at: for
    /// something, and for nothing.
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
        /// A search finds the windows that hold a key, and no other; those that hold one key
        /// once.
        #[test]
        fn a_search_finds_what_holds_a_key(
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
            // However many keys there are, each fork is met at most once.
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
            let (x, y) = (Way(a.clone()), Way(b.clone()));
            prop_assert_eq!(x.key(BEGIN).cmp(&y.key(BEGIN)), a.cmp(&b));
            let stored = [&x.key(BEGIN)[BEGIN.len() + 1..], b"rest"].concat();
            let (back, rest) = Way::pop(&stored).unwrap();
            prop_assert_eq!(back.0, a);
            prop_assert_eq!(rest, b"rest");
        }

        #[test]
        fn any_bytes_are_no_reader_or_one(bytes in prop::collection::vec(any::<u8>(), 0..24)) {
            reader(&bytes);
            let keys = BTreeSet::from([b"key".to_vec(), bytes.clone()]);
            let mut search = Search::new(BEGIN, &keys);
            search.found(&[BEGIN, &[FORK], &bytes[..]].concat());
        }
    }

    /// What a write looks at does not grow with the number of windows that do not hold it.
    #[test]
    fn windows_elsewhere_are_not_looked_at() {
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
