//! Starts and polls the restore of a group's first member.

use flower_api::{
    admin::{AdminApi, AdminError, Bootstrap, Endpoint},
    backup::{Job, Phase, Restore, Target},
};

use super::{
    act::{Acted, Stage},
    plan::Hold,
};
use crate::conditions::Reason;

/// The node retries a failed restore when the call is repeated, and stays empty until one succeeds.
pub(super) async fn poll(
    stage: &Stage<'_>,
    admin: &dyn AdminApi,
    at: &Endpoint,
    bootstrap: Bootstrap,
) -> Result<Acted, AdminError> {
    let Some(spec) = stage.cluster.restore.clone() else {
        return Ok(Acted::Nothing);
    };
    let call = Restore {
        bootstrap,
        store: spec.location.store,
        source: spec.source,
        target: spec.target,
        kept_snapshot: spec.kept_snapshot,
        groups: stage.observed.status.restored_groups.unsigned_abs(),
    };
    admin.restore(at, &call).await.map(outcome)
}

/// Like [`poll`], for one lost group of a running cluster, which continues its own archive.
pub(super) async fn poll_rejoin(
    stage: &Stage<'_>,
    admin: &dyn AdminApi,
    at: &Endpoint,
    bootstrap: Bootstrap,
) -> Result<Acted, AdminError> {
    let Some(backup) = &stage.cluster.backup else {
        return Ok(Acted::Nothing);
    };
    let call = Restore {
        bootstrap,
        store: backup.location.store.clone(),
        source: None,
        target: Target::Latest,
        kept_snapshot: None,
        groups: stage.cluster.groups,
    };
    admin.rejoin(at, &call).await.map(outcome)
}

fn outcome(job: Job) -> Acted {
    let (reason, message) = match job.phase {
        Phase::Completed => return Acted::Done,
        Phase::Running => (
            Reason::Restoring,
            format!("the restore is {}% complete", percent(&job)),
        ),
        Phase::Failed => (
            Reason::RestoreFailed,
            format!(
                "the restore failed and will be retried: {}",
                job.error.unwrap_or_default()
            ),
        ),
    };
    Acted::Held(Hold::new(reason, message))
}

/// Progress in steps of 5, because every status change triggers a reconciliation.
pub(super) fn percent(job: &Job) -> u64 {
    (job.done_bytes * 20)
        .checked_div(job.total_bytes)
        .unwrap_or(0)
        .min(19)
        * 5
}
