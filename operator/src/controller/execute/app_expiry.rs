//! Counts the rows that a bundle lets expire before any partition runs it. Canaries need that, and so do
//! nodes of release 0.6.0, which do not refuse such a bundle themselves.

use flower_api::{
    admin::AdminError,
    expiry::{Candidate, CountExpired},
    requests,
    staging::{ACCEPT_EXPIRY, not_accepted},
};

use super::{act::Stage, leader::Leader};
use crate::conditions::Reason;

/// A deployment has its own warning, so this only refuses.
pub(in crate::controller) async fn before_deployment(
    stage: &Stage<'_>,
    hash: &str,
) -> Result<(), AdminError> {
    let report = (stage.view).and_then(|view| stage.observed.report(view.leader_ordinal));
    let active = report.and_then(|report| report.deployment.as_ref());
    let backfill = active.and_then(|active| active.build.as_ref());
    let has_begun = active.is_some_and(|active| active.hash == hash)
        || backfill.is_some_and(|backfill| backfill.hash == hash && backfill.stage.is_none());
    if has_begun || active.is_none() || !refuses(stage) {
        return Ok(());
    }
    check(stage).await
}

/// Publishes the warning, or fails with it. Fails with `building` until the count is complete.
pub(in crate::controller) async fn check(stage: &Stage<'_>) -> Result<(), AdminError> {
    let call = CountExpired {
        id: format!("{}/{}", stage.cluster.uid, stage.cluster.generation),
        bundle: Candidate::Source(stage.observed.bundle.clone().unwrap_or_default()),
    };
    let counted = Leader::at(stage).post(requests::CountExpired, call).await?;
    let Some(warning) = counted.deployment_warning() else {
        return Ok(());
    };
    if refuses(stage) {
        let problem = not_accepted(&warning, ACCEPT_EXPIRY);
        return Err(AdminError::Refused(Box::new(problem)));
    }
    let events = &stage.ctx.events;
    events
        .warning(stage.object, Reason::CheckingApp, &warning)
        .await;
    Ok(())
}

fn refuses(stage: &Stage<'_>) -> bool {
    let app = stage.cluster.app.as_ref();
    app.is_some_and(|app| !app.accept_expiry)
}
