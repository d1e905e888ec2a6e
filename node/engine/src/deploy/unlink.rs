//! The sweep's work where generations share reader records; see [`super::kept`]. An obsolete cell's
//! records cannot be found by prefix there, and it may have been the last reader of a kept cell.

use std::ops::Bound;

use super::Deployment;
use crate::{
    data::{
        cell::{
            Cell, CellId, Generation,
            keys::{entry_key, suspended_cell},
            target,
        },
        codec,
        key::Space,
        view::{Direction, PatchBuilder, View},
    },
    error::ViewError,
};

/// Adds the deletions that follow from those in `patch`.
pub(super) fn complete(
    view: &dyn View,
    active: &Deployment,
    patch: &mut PatchBuilder,
) -> Result<(), ViewError> {
    let mut unread = Vec::new();
    for write in patch.clone().seal().writes() {
        if write.space == Space::Readers {
            unread.extend(suspended_cell(&write.key));
        }
        if let Some((id, of)) = CellId::at(write.space, &write.key)
            && of >= active.reader_generation()
            && let Some(cell) = read(view, write.space, &write.key)?
        {
            unread.extend(unlink(active, &id, of, &cell, patch));
        }
    }
    while let Some(id) = unread.pop() {
        let Some(declared) = active.manifest.derived.get(id.name()) else {
            continue;
        };
        let of = active.generation_of(id.name());
        let (space, key) = id.location(declared, of);
        let Some(cell) = read(view, space, &key)?.filter(|cell| !cell.root) else {
            continue;
        };
        if patch.get(space, &key).is_some() || has_reader(view, active, &id, patch)? {
            continue;
        }
        patch.delete(space, key);
        if let Some(index) = declared.index.as_ref().filter(|_| !cell.outcome.failed)
            && let Ok(entry) = entry_key(of, &id, index, &cell.outcome)
        {
            patch.delete(Space::Index, entry);
        }
        unread.extend(unlink(active, &id, of, &cell, patch));
    }
    Ok(())
}

fn read(view: &dyn View, space: Space, key: &[u8]) -> Result<Option<Cell>, ViewError> {
    Ok(view.get(space, key)?.and_then(|value| Cell::decode(&value)))
}

/// Deletes a cell's reader records, and returns the cells that it read.
fn unlink(
    active: &Deployment,
    id: &CellId,
    of: Generation,
    cell: &Cell,
    patch: &mut PatchBuilder,
) -> Vec<CellId> {
    let shared = active.reader_generation();
    let reader = id.as_reader(of, shared);
    for dependency in &cell.deps {
        for key in target::reader_keys(shared, dependency, &reader) {
            patch.delete(Space::Readers, key);
        }
    }
    cell.deps
        .iter()
        .filter_map(|dependency| target::as_cell(dependency))
        .collect()
}

/// Whether a reader record of any generation remains after `patch`.
fn has_reader(
    view: &dyn View,
    active: &Deployment,
    id: &CellId,
    patch: &PatchBuilder,
) -> Result<bool, ViewError> {
    let prefix = target::readers_of(active.reader_generation(), &target::cell(id));
    let (end, mut found) = (codec::after_prefix(&prefix), false);
    let from = Bound::Included(&prefix[..]);
    let to = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
    view.scan(
        Space::Readers,
        from,
        to,
        Direction::Forward,
        &mut |key, _| {
            found = patch.get(Space::Readers, key).is_none();
            !found
        },
    )?;
    Ok(found)
}
