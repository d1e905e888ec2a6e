//! Keeps the previous bundle of `_` for rollbacks. Named partitions follow `_` and keep none.

use serde::{Deserialize, Serialize};

use super::record;
use crate::{PatchBuilder, Space, View, ViewError, data::key::meta};

#[derive(Serialize, Deserialize)]
struct Previous {
    hash: String,
    /// Reveals a deployment by an older release, which does not update this record.
    successor: String,
}

fn read(view: &dyn View) -> Result<Option<Previous>, ViewError> {
    view.get(Space::Meta, meta::PREVIOUS)?
        .map(|bytes| serde_json::from_slice(&bytes))
        .transpose()
        .map_err(|why| record::damaged("the record of the previous deployment", why))
}

/// The hash of the bundle that the active one replaced.
///
/// # Errors
/// If the state cannot be read.
pub fn previous(view: &dyn View) -> Result<Option<String>, ViewError> {
    let found = read(view)?.zip(record::read_active(view)?);
    Ok(found.and_then(|(previous, (active, ..))| {
        (previous.successor == active).then_some(previous.hash)
    }))
}

/// Records that `new` replaces `old`, and deletes the bundle that is no longer needed.
pub(super) fn retire(
    view: &dyn View,
    patch: &mut PatchBuilder,
    old: &str,
    new: &str,
) -> Result<(), ViewError> {
    if view.is_named_partition() {
        patch.delete(Space::Deploy, old.to_owned());
        return Ok(());
    }
    if let Some(older) = read(view)?.filter(|older| older.hash != new && older.hash != old) {
        patch.delete(Space::Deploy, older.hash);
    }
    let previous = Previous {
        hash: old.into(),
        successor: new.into(),
    };
    patch.put(
        Space::Meta,
        meta::PREVIOUS,
        serde_json::to_vec(&previous).unwrap_or_default(),
    );
    Ok(())
}
