//! Keeps a command from committing before the group has reached its feature level.

use flower_api::{errors, features::FeatureLevel, wire::Problem};
use flower_engine::{
    PatchBuilder, Space, View, ViewError,
    data::key::meta,
    partition::Command::{EnableTenantOperations, EnableWorkflows},
    sequencer::{Command, Prepared},
};

use super::{number, refuse};

fn is_enabled(view: &dyn View, level: FeatureLevel) -> Result<bool, ViewError> {
    Ok(level == FeatureLevel::BASE || number(view, meta::FEATURE_LEVEL)? >= level.0.into())
}

/// Runs after all other checks, so that an invalid command never raises the level.
pub(super) fn gate(
    view: &dyn View,
    command: &Command,
    prepared: Prepared,
) -> Result<Prepared, ViewError> {
    let level = command.feature_level_in(view)?;
    let only_enables = match command {
        Command::Partitions(inner) => {
            matches!(**inner, EnableTenantOperations | EnableWorkflows)
        }
        _ => false,
    };
    let needs_level = only_enables || matches!(prepared, Prepared::Commit { .. });
    if !needs_level || is_enabled(view, level)? {
        return Ok(prepared);
    }
    let detail = format!("{level} is not enabled yet; retry the request");
    Ok(refuse(Problem {
        data: Some(serde_json::json!({ "featureLevel": level.0 })),
        ..errors::UPGRADE_REQUIRED.problem(detail).retryable()
    }))
}

pub(super) fn enable(view: &dyn View, level: FeatureLevel) -> Result<PatchBuilder, ViewError> {
    let mut patch = PatchBuilder::new();
    if !is_enabled(view, level)? {
        patch.put(
            Space::Meta,
            meta::FEATURE_LEVEL,
            u64::from(level.0).to_be_bytes().to_vec(),
        );
    }
    Ok(patch)
}
