//! Looks for a promoted standby before a restarted node takes writes or runs jobs and actions.
//!
//! Every node does that once, as soon as it knows a leader. A failover therefore does not wait for it.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use flower_engine::partition::Successor;

use crate::archive::{Archive, promotion::Promotions};

/// How long a store that is down delays the node.
const STORE_LIMIT: Duration = Duration::from_secs(3);
/// How long the leader may take to record a promotion. It ignores that of another cluster with the
/// same id.
const RECORD_LIMIT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(100);

/// Opens the node's startup gate, if that is closed.
pub(crate) fn start(archive: Arc<Archive>) {
    if !archive.router.writer().startup().is_closed() {
        return;
    }
    let tasks = archive.env.tasks.clone();
    tasks.spawn_brief("promotion check", async move {
        tokio::select! {
            biased;
            () = archive.env.tasks.stopping() => {}
            () = check_for_promotion(&archive) => archive.router.writer().startup().open(),
        }
    });
}

async fn check_for_promotion(archive: &Archive) {
    let Archive { env, consensus, .. } = archive;
    // A standby may be promoted for as long as the group lacks a quorum.
    let mut leadership = consensus.leadership();
    let mut contacts = consensus.contacts();
    tokio::select! {
        biased;
        () = async { drop(leadership.wait_for(Option::is_some).await) } => {}
        () = async { drop(contacts.wait_for(Option::is_some).await) } => {}
    }
    let is_recorded = || matches!(Successor::of(&*consensus.view()), Ok(Some(_)));
    let mut deadline = env.clock.mono() + STORE_LIMIT;
    let record_deadline = env.clock.mono() + RECORD_LIMIT;
    while !is_recorded() {
        if env.clock.mono() >= deadline {
            return warn!("cannot tell whether a standby was promoted; accepting writes");
        }
        match env.until(deadline, is_promoted(archive)).await {
            Some(Ok(false)) => return,
            Some(Ok(true)) => deadline = record_deadline,
            Some(Err(_)) | None => {}
        }
        env.sleep(PAUSE).await;
    }
}

async fn is_promoted(archive: &Archive) -> Result<bool> {
    let promotions = Promotions::of(&archive.root().await?, &archive.cluster()?);
    let latest = promotions.latest().await?;
    Ok(latest.is_some_and(|promotion| !promotion.cancelled))
}
