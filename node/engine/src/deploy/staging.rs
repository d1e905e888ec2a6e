//! Staged deployments: backfills that stop short of activation.

use std::ops::Bound;

use flower_api::{Revision, manifest::Manifest, staging::StageState};

use super::{Backfill, DeployError, PlannedDeployment, plan};
use crate::{Direction, Space, View, ViewError};

/// Like [`plan_deployment`](super::plan_deployment), but the bundle stays inactive until it is
/// deployed again with that function.
///
/// # Errors
/// `Refused` if the rows do not allow it or nothing is active, `Storage` if the state cannot be read.
pub fn plan_staging(
    view: &dyn View,
    source: &str,
    manifest: Manifest,
    revision: Revision,
) -> Result<PlannedDeployment, DeployError> {
    if super::active(view)?.is_none() {
        return Err(DeployError::Refused(vec![
            "the first deployment has nothing to backfill; deploy it without --stage".into(),
        ]));
    }
    plan::plan(
        view,
        source,
        manifest,
        None,
        revision,
        Some(StageState::Backfilling),
    )
}

impl Backfill {
    /// Whether it is staged and only waits for its activation.
    pub fn is_ready(&self) -> bool {
        self.stage == Some(StageState::Ready) && self.failed.is_none()
    }

    /// Whether mutations have logged writes that its derived values do not reflect yet.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn has_backlog(&self, view: &dyn View) -> Result<bool, ViewError> {
        let (prefix, mut found) = (self.generation.log(), false);
        view.scan(
            Space::Readers,
            Bound::Included(&prefix),
            Bound::Unbounded,
            Direction::Forward,
            &mut |key, _| {
                found = key.starts_with(&prefix);
                false
            },
        )?;
        Ok(self.logging && found)
    }
}
