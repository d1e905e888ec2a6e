//! Keeps a command from committing before the group has reached its feature level.

use flower_api::{errors, features::FeatureLevel};
use flower_engine::{
    PatchBuilder, Space, View, ViewError,
    data::{key::meta, view::feature_level},
    sequencer::{Command, Prepared},
};

use super::refuse;

/// Runs after all other checks, so that an invalid command never raises the level.
pub(super) fn gate(
    view: &dyn View,
    command: &Command,
    prepared: Prepared,
) -> Result<Prepared, ViewError> {
    let level = command.feature_level();
    let needs_level = matches!(prepared, Prepared::Commit { .. })
        || matches!(command, Command::Partitions(inner) if inner.only_raises());
    if !needs_level || level == FeatureLevel::BASE || feature_level(view)? >= level {
        return Ok(prepared);
    }
    let detail = format!("{level} is not enabled yet; retry the request");
    Ok(refuse(errors::UPGRADE_REQUIRED.problem(detail).retryable()))
}

pub(super) fn enable(view: &dyn View, level: FeatureLevel) -> Result<PatchBuilder, ViewError> {
    let mut patch = PatchBuilder::new();
    if feature_level(view)? < level {
        let record = u64::from(level.0).to_be_bytes().to_vec();
        patch.put(Space::Meta, meta::FEATURE_LEVEL, record);
    }
    Ok(patch)
}
