//! `flower dev --test-clock`: a wall clock that only commands on standard input move. No port
//! exposes it. Timeouts and elections still follow the real monotonic clock.

use std::{sync::Arc, time::Duration};

use flower_api::jobs::{Filter, Kind, Selection};
use flower_engine::{
    Deployment, View, ViewError,
    jobs::{self, Declarations},
    partition::{
        Partition,
        catalog::{List, Tenancy},
    },
};
use flower_raft::Consensus;
use flower_runtime::env::{Clock, Env, Fut, Mono};
use flower_server::http::Frontend;
use tokio::sync::{mpsc, watch};

use super::reporter::Reporter;

/// The end of the year 9999.
pub(super) const MAX_WALL_MS: u64 = 253_402_300_799_999;
/// How long the timers of one instant may take.
const SETTLE_LIMIT: Duration = Duration::from_secs(60);

pub(super) struct TestClock {
    real: Arc<dyn Clock>,
    wall_ms: watch::Sender<u64>,
}

impl Clock for TestClock {
    fn wall_ms(&self) -> u64 {
        *self.wall_ms.borrow()
    }
    fn mono(&self) -> Mono {
        self.real.mono()
    }
    fn sleep_until(&self, at: Mono) -> Fut<'static, ()> {
        self.real.sleep_until(at)
    }
    fn stepped(&self, from_ms: u64) -> Fut<'static, ()> {
        let mut wall_ms = self.wall_ms.subscribe();
        Box::pin(async move { drop(wall_ms.wait_for(|now| *now != from_ms).await) })
    }
}

impl TestClock {
    /// Stops the wall clock of `env` at `start_ms`, or at the current time.
    pub fn install(env: &mut Env, start_ms: Option<u64>) -> Arc<Self> {
        let clock = Arc::new(Self {
            real: env.clock.clone(),
            wall_ms: watch::Sender::new(start_ms.unwrap_or_else(|| env.clock.wall_ms())),
        });
        env.clock = clock.clone();
        clock
    }

    /// Answers each line of standard input with one event, until the input ends.
    pub async fn serve(&self, consensus: &Consensus, frontend: &Frontend, reporter: &Reporter) {
        let (send, mut lines) = mpsc::channel(1);
        // A read through Tokio would keep the runtime from shutting down.
        std::thread::spawn(move || {
            std::io::stdin()
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| send.blocking_send(line))
        });
        while let Some(line) = lines.recv().await {
            let result = self.advance(&line, consensus).await;
            let revoked = tokio::time::timeout(SETTLE_LIMIT, frontend.await_revocations()).await;
            let result = result.and(revoked.map_err(|_| "cannot read the revocations".to_owned()));
            reporter.clock(self.wall_ms(), result.err().as_deref());
        }
    }

    /// Stops at every due time on the way, so that each handler sees its own.
    async fn advance(&self, ms: &str, consensus: &Consensus) -> Result<(), String> {
        let target = ms
            .trim()
            .parse()
            .ok()
            .and_then(|ms| self.wall_ms().checked_add(ms));
        let target = target.filter(|target| *target <= MAX_WALL_MS).ok_or_else(|| {
            format!("cannot advance the clock by '{ms:.40}': expected whole, non-negative milliseconds, up to the year 9999")
        })?;
        let mut declarations = Declarations::default();
        loop {
            let settled =
                tokio::time::timeout(SETTLE_LIMIT, self.settle(consensus, &mut declarations));
            let next = settled.await.map_err(|_| {
                format!("timers or actions are still due after {SETTLE_LIMIT:?}; check for one that schedules itself without a delay")
            })??;
            self.wall_ms.send_replace(next.min(target));
            if next > target {
                return Ok(());
            }
        }
    }

    /// Waits until no timer is due, and returns the next due time.
    async fn settle(
        &self,
        consensus: &Consensus,
        declarations: &mut Declarations,
    ) -> Result<u64, String> {
        let mut applied = consensus.applied();
        loop {
            applied.mark_unchanged();
            let view: Arc<dyn View> = consensus.view();
            let next = next_due(&view, declarations).map_err(|e| e.to_string())?;
            if next > self.wall_ms() {
                return Ok(next);
            }
            applied
                .changed()
                .await
                .map_err(|_| "the node has stopped")?;
        }
    }
}

/// The earliest due time of any timer, schedule, expiry or scheduled action in any partition;
/// `u64::MAX` if nothing is pending. A running action counts as due.
fn next_due(view: &Arc<dyn View>, declarations: &mut Declarations) -> Result<u64, ViewError> {
    let mut named = List::Tenancies.page::<Tenancy>(&**view, "", usize::MAX)?;
    named.retain(|(_, tenancy)| tenancy.state.serves());
    let mut next = u64::MAX;
    for partition in named
        .into_iter()
        .map(|(name, _)| name)
        .chain([Partition::ROOT])
    {
        let view = partition.view(view.clone());
        let Some(deployment) = declarations.get(&*view)? else {
            continue;
        };
        for table in jobs::expiry::tables(&deployment.manifest) {
            let due = jobs::expiry::next(&*view, deployment, table)?;
            next = due.map_or(next, |due| next.min(due.at));
        }
        for (name, job) in &deployment.manifest.jobs {
            let is_action = deployment.manifest.actions.contains_key(name);
            if is_action && is_running(&view, deployment, name)? {
                return Ok(0);
            }
            if is_action || job.kind != Kind::Queue {
                jobs::upcoming(&*view, deployment, name, |due| {
                    next = next.min(due.at);
                    false
                })?;
            }
        }
    }
    Ok(next)
}

/// Whether a job of this action holds a lease.
fn is_running(
    view: &Arc<dyn View>,
    deployment: &Deployment,
    name: &str,
) -> Result<bool, ViewError> {
    let deployment = Arc::new(deployment.clone());
    let mut selection = Selection {
        name: name.to_owned(),
        filter: Filter::All,
        after: None,
        limit: None,
    };
    loop {
        let page = jobs::list(view.clone(), deployment.clone(), &selection)
            .map_err(|why| ViewError(format!("cannot list the jobs of {name}: {why:?}")))?;
        let leased = page
            .jobs
            .iter()
            .any(|job| job.token.is_some() && job.due_at.is_some());
        if leased || page.next.is_none() {
            return Ok(leased);
        }
        selection.after = page.next;
    }
}
