//! The compact form in which a watched query keeps its read set. It may match a write that the read
//! set does not, which costs a needless update, but it never misses one.

use bytes::Bytes;
use flower_engine::{ReadSet, Space, Window};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The memory of a key's fingerprint, with its entry in the index.
const KEY_BYTES: u64 = 20;
/// The same for a range, without the bytes of its bounds.
const RANGE_BYTES: u64 = 160;
/// A coarse form has this many ranges, or one for each space if that is more.
const COARSE_RANGES: usize = 16;

/// A short hash of a key. Among four million keys, one write in a thousand meets another's.
pub(super) type Fingerprint = u32;

pub(super) fn fingerprint(space: Space, key: &[u8]) -> Fingerprint {
    xxh3_64_with_seed(key, space as u64) as Fingerprint
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Dependencies {
    /// Sorted and distinct.
    keys: Box<[Fingerprint]>,
    /// Sorted, and disjoint unless they are coarse.
    ranges: Box<[Window]>,
    is_coarse: bool,
}

impl Dependencies {
    /// The ranges of `reads`, and the fingerprints of its keys.
    pub fn exact(reads: &ReadSet) -> Self {
        let mut keys = Vec::from_iter(reads.records().map(|(space, key)| fingerprint(space, key)));
        keys.sort_unstable();
        keys.dedup();
        Self {
            keys: keys.into(),
            ranges: reads.windows().cloned().collect(),
            is_coarse: false,
        }
    }

    /// A few ranges around all of `reads`. They part where neighbouring keys have the least in
    /// common, so between tables first, and then between rows of different ages.
    pub fn coarse(reads: &ReadSet) -> Self {
        let keys = reads
            .records()
            .map(|(space, key)| (space, key, End::After(key)));
        let ranges = reads.windows().map(|window| {
            let end = window.to.as_ref().map_or(End::OfSpace, End::Before);
            (window.space, &window.from, end)
        });
        let mut reads = Vec::from_iter(keys.chain(ranges));
        reads.sort_by_key(|(space, from, _)| (*space, *from));
        let mut gaps = Vec::from_iter((1..reads.len()).map(|at| {
            let (_, earlier, _) = reads[at - 1];
            (common_length(earlier, reads[at].1), at)
        }));
        gaps.retain(|(_, at)| reads[at - 1].0 == reads[*at].0);
        let spaces = reads.len() - gaps.len();
        gaps.sort_unstable();
        gaps.truncate(COARSE_RANGES.saturating_sub(spaces));
        let mut ranges: Vec<(Space, &Bytes, End)> = Vec::new();
        for (at, (space, from, end)) in reads.into_iter().enumerate() {
            let is_gap = gaps.iter().any(|(_, gap)| *gap == at);
            match ranges.last_mut() {
                Some(last) if last.0 == space && !is_gap => last.2 = last.2.later(end),
                _ => ranges.push((space, from, end)),
            }
        }
        let window = |(space, from, end): (Space, &Bytes, End)| Window {
            space,
            from: from.clone(),
            to: end.exclusive(),
        };
        Self {
            keys: Box::default(),
            ranges: ranges.into_iter().map(window).collect(),
            is_coarse: true,
        }
    }

    pub fn keys(&self) -> &[Fingerprint] {
        &self.keys
    }

    pub fn ranges(&self) -> &[Window] {
        &self.ranges
    }

    pub fn is_coarse(&self) -> bool {
        self.is_coarse
    }

    /// Its memory, with that of its entries in the index.
    pub fn bytes(&self) -> u64 {
        let bounds = |range: &Window| range.from.len() + range.to.as_ref().map_or(0, Bytes::len);
        let ranges = (self.ranges.iter()).map(|range| RANGE_BYTES + bounds(range) as u64);
        KEY_BYTES * self.keys.len() as u64 + ranges.sum::<u64>()
    }

    /// Whether one of its ranges holds one of these sorted keys.
    pub fn has_in_range(&self, keys: &[(Space, Bytes)]) -> bool {
        let Some((first, last)) = keys.first().zip(keys.last()) else {
            return false;
        };
        let begun = |(space, key): &(Space, Bytes)| {
            (self.ranges).partition_point(|w| (w.space, &w.from) <= (*space, key))
        };
        let ranges = &self.ranges[..begun(last)];
        match self.is_coarse {
            // Unlike a scan, these also stand for the cells between rows.
            true => ranges.iter().any(|w| !w.span(keys).is_empty()),
            false => ranges[begun(first).saturating_sub(1)..]
                .iter()
                .any(|w| (w.span(keys).iter()).any(|(space, key)| w.covers(*space, key))),
        }
    }
}

/// The end of a range.
#[derive(Clone, Copy)]
enum End<'a> {
    Before(&'a Bytes),
    After(&'a Bytes),
    OfSpace,
}

impl End<'_> {
    fn later(self, other: Self) -> Self {
        std::cmp::max_by_key(self, other, |end| match *end {
            End::Before(key) => (false, Some(key), false),
            End::After(key) => (false, Some(key), true),
            End::OfSpace => (true, None, false),
        })
    }

    fn exclusive(self) -> Option<Bytes> {
        match self {
            Self::Before(key) => Some(key.clone()),
            Self::After(key) => Some([key, &b"\0"[..]].concat().into()),
            Self::OfSpace => None,
        }
    }
}

pub(super) fn common_length(left: &[u8], right: &[u8]) -> usize {
    left.iter().zip(right).take_while(|(a, b)| a == b).count()
}

#[cfg(test)]
mod tests {
    use flower_engine::ReadSetBuilder;

    use super::*;

    fn row(table: &str, id: u32) -> Vec<u8> {
        format!("_\0{table}\0{id:016}\0r").into_bytes()
    }

    #[test]
    fn a_coarse_form_is_small_and_keeps_tables_apart() {
        let mut reads = ReadSetBuilder::default();
        for id in (5_000..9_000).step_by(2) {
            reads.record(Space::Data, &row("a", id));
            reads.record(Space::Data, &row("c", id));
        }
        let cell = b"_\0c\x000000000000009000\0ctotal";
        reads.record(Space::Data, cell);
        reads.record(Space::Meta, b"active");
        let reads = reads.finish();
        assert_eq!(Dependencies::exact(&reads).bytes(), 4_002 * KEY_BYTES);
        let coarse = Dependencies::coarse(&reads);
        assert_eq!(coarse.ranges.len(), COARSE_RANGES);
        let has = |space, key: &[u8]| coarse.has_in_range(&[(space, Bytes::copy_from_slice(key))]);
        assert!(reads.records().all(|(s, key)| has(s, key)));
        assert!(has(Space::Data, &row("a", 8_001)));
        for key in [row("b", 6_000), row("a", 4_999), row("a", 9_000)] {
            assert!(!has(Space::Data, &key));
        }
        assert!(!has(Space::Meta, b"revision"));
    }
}
