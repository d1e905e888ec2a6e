//! An inverted index from written keys to the read sets that they may touch.
//!
//! A key is filed under its fingerprint, and a range under that of the longest prefix that all its
//! keys share. A written key is looked up once whole. For each prefix length in use, the keys of a
//! write that share a prefix are looked up together, so the cost is not that of keys times read sets.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flower_engine::{Space, Window};

use super::dependencies::{Dependencies, Fingerprint, common_length, fingerprint};

/// Identifies a read set.
pub(super) type SetId = u32;

type Entries = BTreeSet<(Fingerprint, SetId)>;

/// How a write relates to a read set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Match<'a> {
    /// It has the fingerprint of one of its keys.
    Key,
    /// These of its keys have the prefix of one of its ranges, but may lie outside that.
    Prefix(&'a [(Space, Bytes)]),
}

#[derive(Debug, Default)]
pub(super) struct Index {
    keys: Entries,
    prefixes: Entries,
    /// The number of ranges with a prefix of each length.
    lengths: BTreeMap<(Space, usize), usize>,
}

impl Index {
    /// Changes the contents of a read set. Only the keys that differ cost a lookup.
    pub fn replace(&mut self, id: SetId, old: &Dependencies, new: &Dependencies) {
        replace(&mut self.keys, id, old.keys(), new.keys());
        if old.ranges() == new.ranges() {
            return;
        }
        replace(&mut self.prefixes, id, &prefixes(old), &prefixes(new));
        let length = |range: &Window| (range.space, shared_prefix(range).len());
        for length in new.ranges().iter().map(length) {
            *self.lengths.entry(length).or_default() += 1;
        }
        for length in old.ranges().iter().map(length) {
            if let Some(count @ 2..) = self.lengths.remove(&length) {
                self.lengths.insert(length, count - 1);
            }
        }
    }

    /// Calls `visit` for each read set that a write of these sorted keys may touch, possibly more
    /// than once.
    pub fn find<'k>(&self, keys: &'k [(Space, Bytes)], mut visit: impl FnMut(SetId, Match<'k>)) {
        let mut visit_all = |entries: &Entries, print: Fingerprint, found: Match<'k>| {
            for (_, id) in entries.range((print, 0)..=(print, SetId::MAX)) {
                visit(*id, found);
            }
        };
        for (space, key) in keys {
            visit_all(&self.keys, fingerprint(*space, key), Match::Key);
        }
        for keys in keys.chunk_by(|left, right| left.0 == right.0) {
            let space = keys[0].0;
            for (&(_, length), _) in self.lengths.range((space, 0)..=(space, usize::MAX)) {
                for run in
                    keys.chunk_by(|left, right| left.1.get(..length) == right.1.get(..length))
                {
                    if let Some(prefix) = run[0].1.get(..length) {
                        let print = fingerprint(space, prefix);
                        visit_all(&self.prefixes, print, Match::Prefix(run));
                    }
                }
            }
        }
    }

    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.prefixes.is_empty() && self.lengths.is_empty()
    }
}

/// Both lists are sorted.
fn replace(entries: &mut Entries, id: SetId, old: &[Fingerprint], new: &[Fingerprint]) {
    for print in old.iter().filter(|print| new.binary_search(print).is_err()) {
        entries.remove(&(*print, id));
    }
    for print in new.iter().filter(|print| old.binary_search(print).is_err()) {
        entries.insert((*print, id));
    }
}

fn prefixes(dependencies: &Dependencies) -> Vec<Fingerprint> {
    let print = |range: &Window| fingerprint(range.space, shared_prefix(range));
    let mut prints = Vec::from_iter(dependencies.ranges().iter().map(print));
    prints.sort_unstable();
    prints
}

/// The longest prefix that all keys of a window share.
fn shared_prefix(window: &Window) -> &[u8] {
    let Some(to) = &window.to else {
        return &[];
    };
    let from = &window.from;
    let same = common_length(from, to);
    // The range from "ab" to "ac" holds exactly the keys that start with "ab".
    let next = to.len() == same + 1
        && from
            .get(same)
            .is_some_and(|byte| byte.checked_add(1) == Some(to[same]));
    &from[..if next { same + 1 } else { same }]
}

#[cfg(test)]
mod tests {
    use flower_engine::{ReadSet, ReadSetBuilder};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn indexes_a_range_by_its_common_prefix() {
        for (from, to, expected) in [
            (&b"ab"[..], Some(&b"ac"[..]), &b"ab"[..]),
            (b"abc", Some(b"ac"), b"ab"),
            (b"abc", Some(b"abx"), b"ab"),
            (b"ab", Some(b"ad"), b"a"),
            (b"ab\xff", Some(b"ac"), b"ab"),
            (b"", None, b""),
            (b"a", None, b""),
            (b"ab", Some(b"ab\0"), b"ab"),
        ] {
            let window = Window {
                space: Space::Index,
                from: Bytes::copy_from_slice(from),
                to: to.map(Bytes::copy_from_slice),
            };
            assert_eq!(shared_prefix(&window), expected, "{window:?}");
        }
    }

    #[test]
    fn a_bulk_write_visits_each_read_set_once() {
        let mut reads = ReadSetBuilder::default();
        reads.window(Window {
            space: Space::Index,
            from: Bytes::from_static(b"news"),
            to: Some(Bytes::from_static(b"newt")),
        });
        let (reads, mut index) = (Dependencies::exact(&reads.finish()), Index::default());
        (0..2_000).for_each(|id| index.replace(id, &Dependencies::default(), &reads));
        let keys = (0..4_000).map(|row| (Space::Index, format!("news{row:04}").into()));
        let mut visits = 0;
        index.find(&Vec::from_iter(keys), |_, _| visits += 1);
        assert_eq!(visits, 2_000);
    }

    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(prop_oneof![0u8..3, Just(254u8), Just(255u8)], 0..4)
    }

    fn reads() -> impl Strategy<Value = ReadSet> {
        let space = prop_oneof![Just(Space::Meta), Just(Space::Index)];
        let record = (space.clone(), bytes());
        let window = (space, bytes(), prop::option::of(bytes()));
        let records = prop::collection::vec(record, 0..40);
        (records, prop::collection::vec(window, 0..4)).prop_map(|(records, windows)| {
            let mut builder = ReadSetBuilder::default();
            for (space, key) in records {
                builder.record(space, &key);
            }
            for (space, from, to) in windows {
                if to.as_ref().is_none_or(|to| from < *to) {
                    builder.window(Window {
                        space,
                        from: from.into(),
                        to: to.map(Bytes::from),
                    });
                }
            }
            builder.finish()
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1_000))]
        /// The index agrees with checking every read set. A coarse one may match more.
        #[test]
        fn finds_the_read_sets_that_a_write_touches(
            sets in prop::collection::vec((reads(), reads(), any::<bool>()), 1..6),
            written in prop::collection::vec(bytes(), 1..8),
        ) {
            let mut index = Index::default();
            let mut kept = Vec::new();
            for (id, (earlier, reads, is_coarse)) in (0..).zip(&sets) {
                let earlier = Dependencies::exact(earlier);
                let form = if *is_coarse { Dependencies::coarse } else { Dependencies::exact };
                kept.push(form(reads));
                index.replace(id, &Dependencies::default(), &earlier);
                index.replace(id, &earlier, &kept[id as usize]);
            }
            let mut all = Vec::from_iter(written.iter().flat_map(|key| {
                [Space::Meta, Space::Index].map(|space| (space, Bytes::from(key.clone())))
            }));
            all.sort();
            for keys in all.chunks(1).chain(all.chunks(3)).chain([&all[..]]) {
                let mut found = BTreeSet::new();
                index.find(keys, |id, how| match how {
                    Match::Prefix(run) if !kept[id as usize].has_in_range(run) => {}
                    _ => drop(found.insert(id)),
                });
                for (id, (_, reads, is_coarse)) in (0..).zip(&sets) {
                    let is_touched = keys.iter().any(|(space, key)| reads.touched_by_key(*space, key));
                    prop_assert!(found.contains(&id) == is_touched || *is_coarse && !is_touched);
                }
            }
            for (id, dependencies) in (0..).zip(&kept) {
                index.replace(id, dependencies, &Dependencies::default());
            }
            prop_assert!(index.is_empty());
        }
    }
}
