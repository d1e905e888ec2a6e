//! A sequence of patches, merged so that it stays quick to search and to clone.

use std::{ops::Bound, sync::Arc};

use bytes::Bytes;

use super::{Direction, Patch, View, overlay};
use crate::{Space, ViewError};

/// Layers with more writes than this are not merged further.
const LAYER_WRITES: usize = 512;

/// Immutable layers of writes, oldest first.
#[derive(Debug, Clone, Default)]
pub struct Layers(Vec<Arc<Patch>>);

impl Layers {
    /// Adds a patch. Merging layers of similar size keeps their number logarithmic.
    pub fn push(&mut self, mut patch: Arc<Patch>) {
        while let len @ ..=LAYER_WRITES = patch.writes().len()
            && let Some(below) = self.0.pop_if(|below| below.writes().len() < 2 * len)
        {
            patch = Arc::new(below.then(&patch));
        }
        self.0.push(patch);
    }

    /// The layers, oldest first.
    pub fn patches(&self) -> &[Arc<Patch>] {
        &self.0
    }

    /// The last write of `key`, if any: a value or a deletion.
    pub fn get(&self, space: Space, key: &[u8]) -> Option<Option<&Bytes>> {
        self.0.iter().rev().find_map(|patch| patch.get(space, key))
    }

    /// Scans `base` as if these writes had been applied to it.
    ///
    /// # Errors
    /// If `base` cannot be read.
    pub fn scan_over(
        &self,
        base: &dyn View,
        space: Space,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        direction: Direction,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ViewError> {
        overlay::scan(base, &self.0, space, from, to, direction, visit)
    }
}
