//! Sends the blocks of a dense file as they are. They take a fraction of their records' size, and the
//! receiver need not encode them again.

use std::{ops::Bound, sync::Arc};

use bytes::Bytes;
use flower_engine::{Space, View, Write};

use super::{SnapshotReader, Stage, fits_frame, put_entry, unreadable};
use crate::{
    dense,
    error::Fatal,
    record::last_writes,
    snapshot::{BLOCKS, CHANGES, DELETED, PRESENT},
    view::StateView,
};

impl SnapshotReader {
    /// Like [`Self::new`], for a receiver that accepts blocks. It sends records all the same if the
    /// file is not dense, or if its blocks and one frame per buffered write cannot describe the view.
    pub fn with_blocks(view: Arc<StateView>) -> Self {
        let writes = last_writes(view.buffered()).into_iter();
        let changes: Vec<&Write> = writes.filter(|w| dense::is_packed(w.space)).collect();
        let fits = |write: &&Write| {
            fits_frame(2 + write.key.len() + write.value.as_ref().map_or(0, Bytes::len))
        };
        let stored = view.committed();
        let usable =
            stored.has_blocks(Space::Data) && !stored.has_overflow() && changes.iter().all(fits);
        let changes = usable.then(|| changes.into_iter().cloned().collect());
        Self {
            changes,
            ..Self::new(view)
        }
    }

    /// The next frame of one space's blocks; `None` if there is none before the next stage.
    pub(super) fn blocks(
        &mut self,
        space: Space,
        from: Bound<&[u8]>,
    ) -> Result<Option<Bytes>, Fatal> {
        let mut body = vec![space as u8];
        let mut next = Self::enter(space as u8 + 1);
        let totals = &mut self.totals;
        let visit = &mut |first: &[u8], block: &[u8]| {
            let fits = put_entry(&mut body, first, &[block]);
            if !fits && body.len() > 1 {
                let from = Bound::Included(first.to_vec());
                next = Stage::Space { space, from };
                return Ok(false);
            }
            dense::visit_block(first, block, &mut |key, value| {
                totals.add(space, key, value);
                if !fits {
                    // A block that exceeds a frame has a single record.
                    let (key, rest) = (key.to_vec(), Bytes::copy_from_slice(value));
                    next = Stage::Piece { space, key, rest };
                }
                true
            })?;
            Ok(fits)
        };
        let scanned = self.view.committed().scan_blocks(space, from, visit);
        scanned.map_err(|e| unreadable(&e))?;
        self.stage = next;
        Ok((body.len() > 1).then(|| self.seal(BLOCKS, &body)))
    }

    /// The next frame of buffered writes, if any remain.
    pub(super) fn next_changes(&mut self) -> Result<Option<Bytes>, Fatal> {
        let Some(changes) = self.changes.as_mut().filter(|changes| !changes.is_empty()) else {
            return Ok(None);
        };
        let space = changes[0].space;
        let mut body = vec![space as u8];
        while let Some(Write { key, value, .. }) = changes.pop_front_if(|write| {
            let value: &[&[u8]] = match &write.value {
                Some(value) => &[&[PRESENT], value],
                None => &[&[DELETED]],
            };
            write.space == space && put_entry(&mut body, &write.key, value)
        }) {
            let before = self.view.committed().get(space, &key);
            if let Some(before) = before.map_err(|e| unreadable(&e))? {
                self.totals.subtract(space, &key, &before);
            }
            if let Some(value) = value {
                self.totals.add(space, &key, &value);
            }
        }
        self.stage = Stage::Trailer;
        Ok(Some(self.seal(CHANGES, &body)))
    }
}
