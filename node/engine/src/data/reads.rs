//! Read sets: the stored keys and ranges that an evaluation read. Query caches, watches and the
//! sequencer check them against later writes. They contain no values, so a check rereads nothing.

use std::ops::Bound;

use bytes::Bytes;

use super::{
    key::Space,
    range::{KeyRange, ROW_TAIL},
    view::Patch,
};

/// Estimated bytes of one read besides its keys.
const READ_BYTES: u64 = 64;

/// A half-open key range that was read. The read depends on both the presence and the absence of
/// keys in it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Window {
    /// Table.
    pub space: Space,
    /// First key of the range.
    pub from: Bytes,
    /// The exclusive end; `None` if the range extends to the end of the space.
    pub to: Option<Bytes>,
}

impl Window {
    /// Whether a write of `key` may change the window's contents. A window over [`Space::Data`]
    /// covers only rows, not the cells between them.
    pub fn covers(&self, space: Space, key: &[u8]) -> bool {
        self.space == space
            && self.from <= key
            && self.to.as_ref().is_none_or(|to| key < to)
            && (space != Space::Data || key.ends_with(ROW_TAIL))
    }

    /// Those of these sorted keys that lie between its ends.
    pub fn span<'k>(&self, keys: &'k [(Space, Bytes)]) -> &'k [(Space, Bytes)] {
        let start = (self.space, &self.from);
        let rest = &keys[keys.partition_point(|(space, key)| (*space, key) < start)..];
        &rest[..rest.partition_point(|(space, key)| {
            *space == self.space && self.to.as_ref().is_none_or(|to| key < to)
        })]
    }

    /// Whether it can hold no key. Merging with such a window would shorten another.
    pub(crate) fn is_empty(&self) -> bool {
        self.to.as_ref().is_some_and(|to| *to <= self.from)
    }

    fn ends_before(&self, key: &[u8]) -> bool {
        self.to.as_ref().is_some_and(|to| to < key)
    }
}

/// The keys and ranges that an evaluation read, sorted, merged and distinct. A patch that touches
/// none of them cannot change its result.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadSet {
    records: Vec<(Space, Bytes)>,
    /// Disjoint and non-adjacent within each space.
    windows: Vec<Window>,
    bytes: u64,
    /// Whether the clock or a random number was read. Such a result goes stale without any write.
    pub clock: bool,
    /// The time from which the clock may give another result.
    pub changes_at_ms: Option<u64>,
}

impl ReadSet {
    /// Keys that were looked up, found or not.
    pub fn records(&self) -> impl Iterator<Item = (Space, &Bytes)> {
        self.records.iter().map(|(space, key)| (*space, key))
    }

    /// Ranges that were scanned.
    pub fn windows(&self) -> impl Iterator<Item = &Window> {
        self.windows.iter()
    }

    /// Translates the keys and the range bounds. `bound` must preserve their order.
    pub(crate) fn map(
        mut self,
        key: impl Fn(Space, &Bytes) -> Bytes,
        bound: impl Fn(Space, Option<&[u8]>) -> Bytes,
    ) -> Self {
        let mut replace = |new: Bytes, old: &mut Bytes| {
            self.bytes += new.len().saturating_sub(old.len()) as u64;
            *old = new;
        };
        for (space, old) in &mut self.records {
            replace(key(*space, old), old);
        }
        for Window { space, from, to } in &mut self.windows {
            replace(bound(*space, Some(from)), from);
            replace(bound(*space, to.as_deref()), to.get_or_insert_default());
        }
        self.records.sort_unstable();
        self
    }

    /// The estimated memory size.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether a write of this key may change the result.
    pub fn touched_by_key(&self, space: Space, key: &[u8]) -> bool {
        let found = self
            .records
            .binary_search_by(|(s, k)| (*s, &k[..]).cmp(&(space, key)));
        found.is_ok() || covered(&self.windows, space, key)
    }

    /// Whether a write of one of these keys may change the result.
    pub(crate) fn touched_by_keys<'k>(
        &self,
        keys: impl IntoIterator<Item = (Space, &'k [u8])>,
    ) -> bool {
        keys.into_iter()
            .any(|(space, key)| self.touched_by_key(space, key))
    }

    /// Like [`Self::touched_by_keys`] for sorted keys, and faster when there are many.
    pub fn touched_by_sorted(&self, keys: &[(Space, Bytes)]) -> bool {
        if keys.len() <= self.records.len() + self.windows.len() {
            return self.touched_by_keys(keys.iter().map(|(space, key)| (*space, &key[..])));
        }
        let written = |record| keys.binary_search(record).is_ok();
        let written_in = |window: &Window| {
            (window.span(keys).iter()).any(|(space, key)| window.covers(*space, key))
        };
        self.records.iter().any(written) || self.windows.iter().any(written_in)
    }

    /// Whether this patch may change the result.
    pub fn touched_by(&self, patch: &Patch) -> bool {
        self.touched_by_keys(patch.writes().iter().map(|w| (w.space, &w.key[..])))
    }
}

fn covered(windows: &[Window], space: Space, key: &[u8]) -> bool {
    let after = windows.partition_point(|w| (w.space, &w.from[..]) <= (space, key));
    after > 0 && windows[after - 1].covers(space, key)
}

/// Collects reads in any order.
#[derive(Debug, Clone, Default)]
pub struct ReadSetBuilder {
    records: Vec<(Space, Bytes)>,
    windows: Vec<Window>,
    clock: bool,
    changes_at_ms: Option<u64>,
}

impl ReadSetBuilder {
    /// Records a key lookup.
    pub fn record(&mut self, space: Space, key: &[u8]) {
        // A row is often read again before it is written.
        let mut recent = self.records.iter().rev().take(4);
        if !recent.any(|(s, k)| *s == space && k == key) {
            self.records.push((space, Bytes::copy_from_slice(key)));
        }
    }

    pub(crate) fn record_static(&mut self, space: Space, key: &'static [u8]) {
        self.records.push((space, Bytes::from_static(key)));
    }

    /// Records a scan of a half-open range.
    pub fn window(&mut self, window: Window) {
        if window.is_empty() {
            return;
        }
        // Extend the last window if this is its next chunk.
        if let Some(last) = self.windows.last_mut()
            && last.space == window.space
            && last.from <= window.from
            && last.to.as_ref() == Some(&window.from)
        {
            last.to = window.to;
        } else {
            self.windows.push(window);
        }
    }

    /// Records that the clock or a random number was read, and when the result may change.
    pub fn clock(&mut self, changes_at_ms: Option<u64>) {
        self.clock = true;
        self.changes_at_ms = self.changes_at_ms.into_iter().chain(changes_at_ms).min();
    }

    /// Sorts and merges.
    pub fn finish(mut self) -> ReadSet {
        self.windows.sort_unstable();
        let mut windows: Vec<Window> = Vec::with_capacity(self.windows.len());
        for window in self.windows {
            match windows.last_mut() {
                Some(last) if last.space == window.space && !last.ends_before(&window.from) => {
                    let longer = match (&last.to, &window.to) {
                        (Some(old), Some(new)) => new > old,
                        (Some(_), None) => true,
                        (None, _) => false,
                    };
                    if longer {
                        last.to = window.to;
                    }
                }
                _ => windows.push(window),
            }
        }
        let mut records = self.records;
        records.sort_unstable();
        records.dedup();
        records.retain(|(space, key)| !covered(&windows, *space, key));
        records.shrink_to_fit();
        windows.shrink_to_fit();
        let keys: usize = records.iter().map(|(_, key)| key.len()).sum();
        let bounds: usize = windows
            .iter()
            .map(|w| w.from.len() + w.to.as_ref().map_or(0, Bytes::len))
            .sum();
        ReadSet {
            bytes: (keys + bounds) as u64 + READ_BYTES * (records.len() + windows.len()) as u64,
            records,
            windows,
            clock: self.clock,
            changes_at_ms: self.changes_at_ms,
        }
    }
}

/// A range of keys as a half-open window.
pub(crate) fn window_of(space: Space, range: &KeyRange) -> Window {
    let [from, to] = [&range.from, &range.to].map(|bound| bound.as_ref().map(Vec::as_slice));
    window_between(space, from, to)
}

pub(crate) fn window_between(space: Space, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Window {
    let after = |key: &[u8]| Bytes::from([key, b"\0"].concat());
    Window {
        space,
        from: match from {
            Bound::Included(key) => Bytes::copy_from_slice(key),
            Bound::Excluded(key) => after(key),
            Bound::Unbounded => Bytes::new(),
        },
        to: match to {
            Bound::Included(key) => Some(after(key)),
            Bound::Excluded(key) => Some(Bytes::copy_from_slice(key)),
            Bound::Unbounded => None,
        },
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::data::view::PatchBuilder;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(0u8..4, 0..3)
    }

    fn space() -> impl Strategy<Value = Space> {
        prop_oneof![Just(Space::Meta), Just(Space::Index), Just(Space::Receipts)]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]
        /// Merging does not change which keys are covered.
        #[test]
        fn merging_preserves_the_covered_keys(
            records in prop::collection::vec((space(), key()), 0..6),
            windows in prop::collection::vec((space(), key(), prop::option::of(key())), 0..8),
            writes in prop::collection::vec((space(), key()), 1..20),
        ) {
            let mut builder = ReadSetBuilder::default();
            for (space, key) in &records {
                builder.record(*space, key);
            }
            let windows: Vec<Window> = windows
                .into_iter()
                .map(|(space, from, to)| Window { space, from: from.into(), to: to.map(Bytes::from) })
                .collect();
            for window in &windows {
                builder.window(window.clone());
            }
            let set = builder.finish();
            for (space, key) in &writes {
                let expected = records.contains(&(*space, key.clone()))
                    || windows.iter().any(|w| w.covers(*space, key));
                prop_assert_eq!(set.touched_by_key(*space, key), expected);
                let mut patch = PatchBuilder::new();
                patch.delete(*space, key.clone());
                prop_assert_eq!(set.touched_by(&patch.seal()), expected);
            }
            let sorted: BTreeSet<_> = writes.into_iter().map(|(s, key)| (s, Bytes::from(key))).collect();
            let sorted = Vec::from_iter(sorted);
            let expected = sorted.iter().any(|(space, key)| set.touched_by_key(*space, key));
            prop_assert_eq!(set.touched_by_sorted(&sorted), expected);
            let merged: Vec<&Window> = set.windows().collect();
            for pair in merged.windows(2) {
                let apart = pair[0].space < pair[1].space || pair[0].ends_before(&pair[1].from);
                prop_assert!(apart, "{:?}", pair);
            }
            let distinct: BTreeSet<_> = set.records().collect();
            prop_assert_eq!(distinct.len(), set.records().count());
            prop_assert_eq!(set.bytes() == 0, records.is_empty() && windows.iter().all(Window::is_empty));
        }
    }

    #[test]
    fn a_window_of_rows_does_not_hold_the_cells_between_them() {
        let mut builder = ReadSetBuilder::default();
        builder.window(Window {
            space: Space::Data,
            from: Bytes::from_static(b"t\0"),
            to: Some(Bytes::from_static(b"t\x01")),
        });
        let set = builder.finish();
        assert!(set.touched_by_key(Space::Data, b"t\0id\0r"));
        assert!(!set.touched_by_key(Space::Data, b"t\0id\0ctotal"));
        assert!(!set.touched_by_key(Space::Index, b"t\0id\0r"));
    }
}
