//! Detects a hung disk on the leader: a log flush that neither completes nor fails.
//!
//! Heartbeats need no disk, so followers would keep following a leader that can no longer apply
//! entries or respond to clients. The leader therefore transfers leadership, which needs no disk
//! either. The detector counts checks instead of time, so a paused process is not mistaken for a
//! hung disk.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use crate::{
    consensus::{local::LocalRaft, members::membership::Members, report::is_alone},
    env::Fatal,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Consecutive checks that must find the same flush pending before the disk counts as hung. The
/// leadership transfer is retried at the same interval.
const HUNG_AFTER_CHECKS: u32 = 5;
/// Checks after which the node exits. Without its disk, it cannot even learn of a new leader.
const EXIT_AFTER_CHECKS: u32 = 60;
/// Timeout for one leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

/// Watches the log's flushes.
pub(crate) struct HangDetector {
    local: Arc<LocalRaft>,
    members: Arc<Members>,
    hangs: AtomicBool,
}

impl HangDetector {
    pub(crate) fn new(local: &Arc<LocalRaft>, members: &Arc<Members>) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            members: members.clone(),
            hangs: AtomicBool::new(false),
        })
    }

    /// Whether the disk hung while this node led other members, and is still hung. The node then
    /// cannot know who leads.
    pub(crate) fn hangs(&self) -> bool {
        self.hangs.load(Ordering::Relaxed)
    }

    fn leads_others(&self) -> bool {
        self.local.elected().is_some() && !is_alone(&self.local.metrics())
    }

    /// Monitors log flushes until the node stops.
    pub(crate) async fn run(self: Arc<Self>) -> Result<(), Fatal> {
        let env = &self.local.env;
        let mut last = None;
        let mut looks: u32 = 0;
        loop {
            tokio::select! {
                biased;
                () = env.tasks.stopping() => return Ok(()),
                () = env.tick(CHECK_INTERVAL) => {}
            }
            let flush = self.local.log.awaited();
            looks = match flush.is_some() && flush == last {
                true => looks + 1,
                false => 0,
            };
            last = flush;
            let hangs = looks >= HUNG_AFTER_CHECKS && self.leads_others();
            self.hangs.store(hangs, Ordering::Relaxed);
            if !hangs || !looks.is_multiple_of(HUNG_AFTER_CHECKS) {
                continue;
            }
            if looks >= EXIT_AFTER_CHECKS {
                return Err(Fatal::new(
                    "the log has not been flushed for more than a minute because the volume is \
                     unresponsive; check the disk",
                ));
            }
            warn!("the volume is unresponsive; giving up leadership");
            tokio::select! {
                biased;
                () = env.tasks.stopping() => return Ok(()),
                _ = self.members.hand_over() => {}
                () = env.sleep(TRANSFER_TIMEOUT) => {}
            }
        }
    }
}
