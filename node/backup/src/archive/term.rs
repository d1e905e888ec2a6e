//! One term as leader, and the states for which a quorum has confirmed it.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use flower_store::StateView;
use tokio_util::sync::CancellationToken;

use super::format::Point;
use crate::archive::Archive;

const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Term {
    archive: Arc<Archive>,
    number: u64,
    stopping: CancellationToken,
}

impl Term {
    pub fn new(archive: &Arc<Archive>, number: u64) -> Self {
        Self {
            archive: archive.clone(),
            number,
            stopping: CancellationToken::new(),
        }
    }

    /// Says that the node is stopping.
    pub fn stop(&self) {
        self.stopping.cancel();
    }

    /// The latest state, after a quorum has confirmed that this node still leads. An isolated
    /// leader therefore cannot claim that nothing has changed.
    pub async fn current(&self) -> Result<(Point, Arc<StateView>)> {
        let Archive { env, consensus, .. } = &*self.archive;
        let now_ms = self.archive.now_ms();
        ensure!(
            consensus
                .still_leads(self.number, env.clock.mono() + QUORUM_TIMEOUT)
                .await,
            "backups are paused because the leader cannot reach a quorum"
        );
        self.archive.applied(now_ms).await
    }

    /// The state to archive. A stopping leader waits for no quorum, as its followers may have
    /// stopped first. What it has applied is committed, but may not be the latest state.
    pub async fn archivable(&self) -> Result<Point> {
        if let Some(current) = self.stopping.run_until_cancelled(self.current()).await {
            return Ok(current?.0);
        }
        let head = self.archive.read_head().await?;
        let (term, at_ms) = head.end().map_or((0, 0), |end| (end.term, end.time_ms()));
        ensure!(term <= self.number, "another leader continues the archive");
        Ok(self.archive.applied(at_ms).await?.0)
    }
}
