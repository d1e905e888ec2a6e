//! Deletes the index entries and cells that earlier deployments and backfills left behind. They may
//! not fit in one log entry, so this is incremental. Their names are never reused, so nothing has
//! to wait for it.

use std::{collections::BTreeSet, ops::Bound, sync::Arc};

use super::{Deployment, backfill, record as stored, unlink, walk};
use crate::{
    data::{
        cell::{CellId, Generation},
        codec,
        index::totals_prefix,
        key::{Space, meta},
        range::ROW_TAIL,
        record,
        view::{Direction, Patch, PatchBuilder, View},
    },
    error::ViewError,
};

/// The names used by the active and the backfilling deployment.
struct Used {
    indexes: BTreeSet<Vec<u8>>,
    generations: BTreeSet<Generation>,
    /// Prefixes of cells that belong to no row.
    cells: BTreeSet<Vec<u8>>,
    /// Derived values with the generation of their cells.
    values: BTreeSet<(String, Generation)>,
}

impl Used {
    fn of(deployments: &[Arc<Deployment>]) -> Self {
        let mut used = Self {
            indexes: BTreeSet::new(),
            generations: BTreeSet::new(),
            cells: BTreeSet::new(),
            values: BTreeSet::new(),
        };
        for deployment in deployments {
            used.generations
                .extend([deployment.generation, deployment.reader_generation()]);
            for (table, declared) in &deployment.manifest.tables {
                for index in declared.indexes.keys() {
                    let stored = deployment.stored_index(table, index);
                    used.indexes.insert(record::index_prefix(table, stored));
                    used.indexes.insert(totals_prefix(table, stored));
                }
            }
            for (name, derived) in &deployment.manifest.derived {
                let of = deployment.generation_of(name);
                if let Some(index) = &derived.index {
                    let stored = record::index_prefix(name, &of.named(index));
                    used.indexes.insert(stored);
                }
                used.cells.insert(of.cells(name));
                used.values.insert((name.clone(), of));
            }
        }
        used
    }

    /// Whether the keys with `prefix` are still in use.
    fn keeps(&self, space: Space, prefix: &[u8]) -> bool {
        match space {
            Space::Index => self.indexes.contains(prefix),
            Space::Cells => self.cells.contains(prefix),
            _ => Generation::of_reader(prefix).is_some_and(|of| self.generations.contains(&of)),
        }
    }
}

/// The prefix of the index, cells or reader records that `key` belongs to: a fixed number of
/// NUL-terminated components. Reader records of the first generation have a dependency kind byte in
/// place of the generation, but an import's log entries for that generation do name it.
fn prefix_of(space: Space, key: &[u8]) -> &[u8] {
    let first = space == Space::Readers
        && Generation::of_reader(key) == Some(Generation(0))
        && !key.starts_with(&Generation(0).log());
    let (parts, more) = match space {
        Space::Index => (3, 0),
        _ if first => (1, 1),
        _ => (2, 0),
    };
    let nuls = key.iter().enumerate().filter(|(_, b)| **b == 0);
    let end = nuls.map(|(at, _)| at + 1).nth(parts - 1);
    key.get(..end.unwrap_or(key.len()) + more).unwrap_or(key)
}

/// The first key at or after `from`.
fn first(view: &dyn View, space: Space, from: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
    let mut found = None;
    view.scan(
        space,
        Bound::Included(from),
        Bound::Unbounded,
        Direction::Forward,
        &mut |key, _| {
            found = Some(key.to_vec());
            false
        },
    )?;
    Ok(found)
}

/// Visits one key of each prefix, then skips to the next.
fn by_prefix(
    view: &dyn View,
    space: Space,
    used: &Used,
    patch: &mut PatchBuilder,
    most: usize,
) -> Result<(), ViewError> {
    let mut from = Vec::new();
    while patch.len() < most
        && let Some(key) = first(view, space, &from)?
    {
        let prefix = prefix_of(space, &key).to_vec();
        let Some(end) = codec::after_prefix(&prefix) else {
            break;
        };
        if !used.keeps(space, &prefix) {
            take(view, space, &prefix, Some(&end), patch, most)?;
        }
        from = end;
    }
    Ok(())
}

fn take(
    view: &dyn View,
    space: Space,
    from: &[u8],
    to: Option<&[u8]>,
    patch: &mut PatchBuilder,
    most: usize,
) -> Result<(), ViewError> {
    view.scan(
        space,
        Bound::Included(from),
        to.map_or(Bound::Unbounded, Bound::Excluded),
        Direction::Forward,
        &mut |key, _| {
            if patch.len() < most {
                patch.delete(space, key.to_vec());
            }
            patch.len() < most
        },
    )
}

/// Continues the scan of rows for obsolete cells stored next to them.
fn beside_rows(
    view: &dyn View,
    used: &Used,
    patch: &mut PatchBuilder,
    most: usize,
) -> Result<(), ViewError> {
    let Some(after) = view.get(Space::Meta, meta::SWEEP)? else {
        return Ok(());
    };
    let remaining = most.saturating_sub(patch.len());
    if remaining == 0 {
        return Ok(());
    }
    let needless = |key: &[u8]| {
        !key.ends_with(ROW_TAIL)
            && CellId::at(Space::Data, key)
                .is_some_and(|(id, of)| !used.values.contains(&(id.name().to_owned(), of)))
    };
    let most = (remaining, walk::AT_ONCE);
    let found = walk::scan_chunk(view, Space::Data, &[], &after, most, &needless)?;
    for (key, _) in found.found {
        patch.delete(Space::Data, key);
    }
    match found.last {
        Some(last) if !found.end => patch.put(Space::Meta, meta::SWEEP, last),
        _ => patch.delete(Space::Meta, meta::SWEEP),
    }
    Ok(())
}

/// See [`super::sweep`].
pub(super) fn sweep(
    view: &dyn View,
    most: usize,
    loaded: Option<Arc<Deployment>>,
) -> Result<Option<Patch>, ViewError> {
    let Some((hash, _, _)) = stored::read_active(view)? else {
        return Ok(None);
    };
    let pending = backfill::pending(view)?.map(|backfill| backfill.hash);
    let unloaded = loaded.is_none().then_some(hash);
    let mut deployments = Vec::from_iter(loaded);
    for hash in [unloaded, pending].into_iter().flatten() {
        deployments.extend(stored::read_bundle(view, &hash)?);
    }
    let used = Used::of(&deployments);
    let mut patch = PatchBuilder::new();
    for space in [Space::Index, Space::Cells, Space::Readers] {
        by_prefix(view, space, &used, &mut patch, most)?;
    }
    beside_rows(view, &used, &mut patch, most)?;
    if let Some(active) = deployments.first().filter(|active| active.has_versions()) {
        unlink::complete(view, active, &mut patch)?;
    }
    Ok((!patch.is_empty()).then(|| patch.seal()))
}
