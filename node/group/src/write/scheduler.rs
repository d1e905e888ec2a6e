//! Submits due timers, cron runs, and batches of migrations and expired rows to the sequencer while
//! this node leads.
//!
//! Timers live in the state; memory holds the runs in progress and one due time per partition. If
//! the application declares no timers, this task sleeps until the next deployment or election.

pub mod agenda;

use std::{sync::Arc, time::Duration};

use flower_api::{backup::hold::JobHold, wire::code};
use flower_engine::{
    ViewError,
    jobs::{Command, expiry, migration},
    partition::{self, catalog::List},
    sequencer::{self, Reply},
};
use flower_raft::Consensus;
use flower_runtime::env::{Env, Fatal};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};

use self::agenda::{Agenda, Run};
use super::route::Router;
use crate::metrics::Metrics;

/// Concurrent runs after an election or a run that exceeded a limit. Each success allows one
/// more, so handlers that time out cannot fill the sequencer's queue.
const MIN_RUNS: usize = 2;
const MAX_RUNS: usize = 256;
/// How long a run may wait and take.
const RUN_LIMIT: Duration = Duration::from_secs(120);
/// The pause after a run that could not start, for example for lack of disk space.
const RETRY: Duration = Duration::from_millis(250);
/// The longest sleep while a timer is pending, which bounds lateness after a clock step.
const MAX_SLEEP_MS: u64 = 60_000;

pub(crate) struct Scheduler {
    pub env: Env,
    pub consensus: Consensus,
    pub router: Router,
    pub metrics: Arc<Metrics>,
    /// Capacity of the sequencer's queue; timers use at most a quarter of it.
    pub queue: usize,
}

enum RunResult {
    Committed,
    OverBudget,
    Other,
}

impl Scheduler {
    /// If jobs are `held`, no timer runs and no message is delivered.
    pub fn start(self, held: bool) {
        if held {
            warn!("{}", JobHold::Setting);
            return self.router.writer().hold_queues();
        }
        self.env.tasks.clone().spawn("scheduler", self.run());
    }

    async fn run(self) -> Result<(), Fatal> {
        let mut leadership = self.consensus.leadership();
        loop {
            let leads = leadership.borrow_and_update().is_some();
            tokio::select! {
                biased;
                () = self.env.tasks.stopping() => return Ok(()),
                Ok(()) = leadership.changed() => {}
                Err(error) = self.lead(), if leads => self.env.pause_after(error).await?,
            }
        }
    }

    async fn lead(&self) -> Result<(), ViewError> {
        let (mut applied, mut deployments) =
            (self.consensus.applied(), self.consensus.deployments());
        let (mut agenda, mut runs) = (Agenda::default(), FuturesUnordered::new());
        let mut width = MIN_RUNS;
        if let Some(hold) = partition::restored::job_hold(&*self.consensus.view())? {
            warn!("{hold}");
        }
        loop {
            let index = applied
                .borrow_and_update()
                .position
                .map_or(0, |at| at.index);
            let deploying = index < *deployments.borrow_and_update();
            let now = self.env.clock.wall_ms();
            let view = self.consensus.view();
            agenda.follow(&*view, index, self.consensus.recent(), now)?;
            for run in agenda.take_due(&*view, now, width.saturating_sub(runs.len()))? {
                runs.push(async move {
                    let ran = self.fire(&run).await;
                    self.continue_catch_up(&run).await;
                    (ran, run)
                });
            }
            drop(view);
            let next = agenda.next().filter(|_| runs.len() < width);
            let sleep_ms = next.unwrap_or(0).saturating_sub(now).clamp(1, MAX_SLEEP_MS);
            let sleep = Duration::from_millis(sleep_ms);
            let mut finished = tokio::select! {
                biased;
                Some(run) = runs.next() => Some(run),
                Ok(()) = deployments.changed() => None,
                Ok(()) = applied.changed(), if deploying || agenda.has_timers => None,
                () = self.env.sleep(sleep), if next.is_some() => None,
                () = self.env.clock.stepped(now), if next.is_some() => None,
                else => return Ok(()),
            };
            while let Some((ran, run)) = finished {
                agenda.finish(&run);
                width = match ran {
                    RunResult::Committed => (width + 1).min((self.queue / 4).clamp(1, MAX_RUNS)),
                    RunResult::OverBudget => MIN_RUNS,
                    RunResult::Other => width,
                };
                finished = runs.next().now_or_never().flatten();
            }
        }
    }

    async fn fire(&self, (partition, due): &Run) -> RunResult {
        let submit = |command: sequencer::Command| {
            self.router
                .lead(command.within(partition), self.env.clock.mono() + RUN_LIMIT)
        };
        let is_expiry = expiry::table_of(&due.name).is_some();
        if !self.has_space(is_expiry) {
            return self.pause().await;
        }
        if migration::name_of(due).is_some() {
            self.consensus.retention().wait_for_archiver().await;
        }
        let problem = match submit(sequencer::Command::Fire(due.clone())).await {
            Ok(Reply::Jobs(changed)) if changed.count > 0 => {
                if migration::name_of(due).is_none() && !is_expiry {
                    let late_ms = self.env.clock.wall_ms().saturating_sub(due.at);
                    self.metrics.timers.committed(late_ms);
                }
                return RunResult::Committed;
            }
            Ok(_) => return RunResult::Other,
            // Not the handler's fault, so it does not count as an attempt.
            Err(problem) if problem.retryable => return self.pause().await,
            Err(problem) => problem,
        };
        tracing::warn!(target: "app", %partition, function = due.name, timer = due.id, "{}", problem.detail);
        self.metrics.timers.failed();
        match submit(sequencer::Command::Jobs(Command::Fail(
            due.clone(),
            problem.detail,
        )))
        .await
        {
            Ok(_) if problem.code == code::BUDGET => RunResult::OverBudget,
            Ok(Reply::Jobs(changed)) if changed.count > 0 => RunResult::Other,
            _ => self.pause().await,
        }
    }

    /// Whether the disks have room for a run. Expiry frees pages, so it may use a quarter of the
    /// leader's reserve. Only that limits what it sends to the others, so they alone must not be full.
    fn has_space(&self, is_expiry: bool) -> bool {
        let full = self.consensus.volume().members_out_of_space();
        full.is_empty()
            || is_expiry && full.contains(&self.consensus.me().member) && {
                let disk = self.consensus.disk();
                disk.free_bytes >= disk.reserve_bytes / 4 * 3
            }
    }

    /// The end of a migration can leave a restored partition ready for its next bundle. Only
    /// deployments wake the task that maintains partitions, so this runs its first step.
    async fn continue_catch_up(&self, (tenant, due): &Run) {
        let is_outdated = || {
            let listed = List::Outdated.get::<()>(&*self.consensus.view(), tenant);
            matches!(listed, Ok(Some(())))
        };
        while migration::name_of(due).is_some() && is_outdated() {
            let step = sequencer::Command::Partitions(Arc::new(partition::Command::Maintain(1)));
            let deadline = self.env.clock.mono() + RUN_LIMIT;
            if self.router.lead(step, deadline).await.is_ok() {
                return;
            }
            self.pause().await;
        }
    }

    async fn pause(&self) -> RunResult {
        self.env.sleep(RETRY).await;
        RunResult::Other
    }
}
