//! A view that includes validated patches which are not yet applied.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use bytes::Bytes;

use super::{Direction, Patch, View, Write, scan_merged};
use crate::{data::key::Space, error::ViewError};

/// A view with patches laid over it, oldest first.
#[derive(Clone)]
pub struct Overlay {
    base: Arc<dyn View>,
    patches: Vec<Arc<Patch>>,
}

impl Overlay {
    /// `patches` over `base`, oldest first.
    pub fn new(base: Arc<dyn View>, patches: Vec<Arc<Patch>>) -> Self {
        Self { base, patches }
    }
}

impl View for Overlay {
    fn is_named_partition(&self) -> bool {
        self.base.is_named_partition()
    }

    fn partition(&self) -> &crate::data::partition::Partition {
        self.base.partition()
    }

    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        for patch in self.patches.iter().rev() {
            if let Some(found) = patch.get(space, key) {
                return Ok(found.cloned());
            }
        }
        self.base.get(space, key)
    }

    fn row_bounds(
        &self,
        partition: &crate::data::partition::Partition,
        table: &str,
    ) -> Option<[u64; 2]> {
        self.base.row_bounds(partition, table)
    }

    fn prefetch(&self, space: Space, keys: &mut dyn Iterator<Item = Vec<u8>>) -> bool {
        self.base.prefetch(space, keys)
    }

    fn scan(
        &self,
        space: Space,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        direction: Direction,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ViewError> {
        scan(
            &*self.base,
            &self.patches,
            space,
            from,
            to,
            direction,
            visit,
        )
    }
}

pub(super) fn scan(
    base: &dyn View,
    patches: &[Arc<Patch>],
    space: Space,
    from: Bound<&[u8]>,
    to: Bound<&[u8]>,
    direction: Direction,
    visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
) -> Result<(), ViewError> {
    let mut written = Merged::new(direction);
    for (at, patch) in patches.iter().enumerate() {
        // Among equal keys, the newest patch sorts first.
        let turn = match direction {
            Direction::Forward => !at,
            Direction::Backward => at,
        };
        written.push(turn, patch.range(space, from, to));
    }
    if written.left.is_empty() {
        return base.scan(space, from, to, direction, visit);
    }
    scan_merged(base, written, space, from, to, direction, visit)
}

/// A lazy k-way merge of patches in scan order, yielding each key once. Its cost depends on the
/// number of writes consumed, not on the size of the patches.
struct Merged<'a> {
    direction: Direction,
    /// The remaining writes of each patch, by its next key.
    left: BTreeMap<(&'a [u8], usize), &'a [Write]>,
    last: Option<&'a [u8]>,
}

impl<'a> Merged<'a> {
    fn new(direction: Direction) -> Self {
        Self {
            direction,
            left: BTreeMap::new(),
            last: None,
        }
    }

    fn push(&mut self, turn: usize, writes: &'a [Write]) {
        let next = match self.direction {
            Direction::Forward => writes.first(),
            Direction::Backward => writes.last(),
        };
        if let Some(next) = next {
            self.left.insert((&next.key[..], turn), writes);
        }
    }
}

impl<'a> Iterator for Merged<'a> {
    type Item = (&'a [u8], Option<&'a Bytes>);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let ((key, turn), writes) = match self.direction {
                Direction::Forward => self.left.pop_first()?,
                Direction::Backward => self.left.pop_last()?,
            };
            let (write, rest) = match self.direction {
                Direction::Forward => writes.split_first()?,
                Direction::Backward => writes.split_last()?,
            };
            self.push(turn, rest);
            if self.last.replace(key) != Some(key) {
                return Some((key, write.value.as_ref()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::data::view::{MemoryView, PatchBuilder};

    /// Random writes and deletions of one-letter keys in two spaces.
    fn patches() -> impl Strategy<Value = Vec<Arc<Patch>>> {
        let write = (any::<bool>(), b'a'..b'p', any::<Option<u8>>());
        let patch = prop::collection::vec(write, 0..12).prop_map(|writes| {
            let mut patch = PatchBuilder::new();
            for (data, key, value) in writes {
                let space = if data { Space::Data } else { Space::Index };
                match value {
                    Some(value) => patch.put(space, vec![key], vec![value]),
                    None => patch.delete(space, vec![key]),
                }
            }
            Arc::new(patch.seal())
        });
        prop::collection::vec(patch, 0..6)
    }

    fn bound() -> impl Strategy<Value = Bound<u8>> {
        prop_oneof![
            Just(Bound::Unbounded),
            (b'a'..b'p').prop_map(Bound::Included),
            (b'a'..b'p').prop_map(Bound::Excluded),
        ]
    }

    fn found(
        view: &dyn View,
        space: Space,
        bounds: (Bound<u8>, Bound<u8>),
        direction: Direction,
        most: usize,
    ) -> Vec<(Vec<u8>, Vec<u8>)> {
        let (from, to) = (bounds.0.map(|b| [b]), bounds.1.map(|b| [b]));
        let (from, to) = (from.as_ref().map(|b| &b[..]), to.as_ref().map(|b| &b[..]));
        let mut found = Vec::new();
        view.scan(space, from, to, direction, &mut |key, value| {
            found.push((key.to_vec(), value.to_vec()));
            found.len() < most
        })
        .unwrap();
        found
    }

    proptest! {
        #[test]
        fn a_merged_patch_has_the_last_write_of_each_key(all in patches()) {
            let mut expected = PatchBuilder::new();
            all.iter().for_each(|patch| expected.add(PatchBuilder::from(&**patch)));
            let merged = all.iter().fold(Patch::default(), |merged, patch| merged.then(patch));
            prop_assert_eq!(&merged, &*Patch::merged(&all));
            prop_assert_eq!(merged, expected.seal());
        }

        #[test]
        fn patches_over_a_view_read_as_if_they_were_applied(
            all in patches(), below in 0_usize..6, from in bound(), to in bound(), most in 1_usize..20,
        ) {
            let mut applied = MemoryView::default();
            let (below, above) = all.split_at(below.min(all.len()));
            below.iter().for_each(|patch| applied.apply(patch));
            let over = Overlay::new(Arc::new(applied.clone()), above.to_vec());
            above.iter().for_each(|patch| applied.apply(patch));
            for space in [Space::Data, Space::Index] {
                for direction in [Direction::Forward, Direction::Backward] {
                    let expected = found(&applied, space, (from, to), direction, most);
                    prop_assert_eq!(found(&over, space, (from, to), direction, most), expected);
                }
            }
        }
    }

    #[test]
    fn a_scan_examines_only_the_writes_that_it_yields() {
        let mut patch = PatchBuilder::new();
        for key in 0..10_000_u16 {
            patch.put(Space::Index, key.to_be_bytes().to_vec(), "v");
        }
        let patch = patch.seal();
        let mut merged = Merged::new(Direction::Forward);
        let (from, to) = (5_000_u16.to_be_bytes(), 5_002_u16.to_be_bytes());
        let range = (Bound::Included(&from[..]), Bound::Excluded(&to[..]));
        merged.push(0, patch.range(Space::Index, range.0, range.1));
        let left = |merged: &Merged| merged.left.values().map(|left| left.len()).sum::<usize>();
        assert_eq!(left(&merged), 2, "none outside the range");
        assert!(merged.next().is_some());
        assert_eq!(left(&merged), 1, "none ahead");
    }
}
