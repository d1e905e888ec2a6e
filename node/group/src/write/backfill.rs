//! Drives the backfill of a deployment while this node leads, by submitting batches to
//! the sequencer until the bundle is active or has failed.
//!
//! The engine decides what a batch does. Progress is stored in the state, so the next leader
//! resumes it.

use std::{sync::Arc, time::Duration};

use flower_api::{
    Revision,
    wire::{Problem, code},
};
use flower_engine::{
    ViewError,
    deploy::{self, BackfillAbort, BatchEnd},
    derived::PAGE_ROWS,
    partition::{Partition, catalog::List},
    sequencer::{Command, Reply},
};
use flower_raft::Consensus;
use flower_runtime::env::{Env, Fatal};
use tokio::sync::Notify;

use super::route::Router;

/// How long a batch may queue and run.
const PAGE_LIMIT: Duration = Duration::from_secs(120);
/// The retry delay for a batch that failed for a reason other than its size.
const RETRY: Duration = Duration::from_millis(250);
/// How often the leader polls for a backfill that it was not woken for. The deploying caller may
/// have disconnected, or never learned that its deployment committed.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The factor by which a batch shrinks after exceeding a budget.
const SHRINK_FACTOR: u64 = 8;
/// Rows in the first batch.
const FIRST_ROWS: u64 = 250;
/// The target duration of a batch, during which mutations wait. Batches shrink when they take
/// longer, and grow when they take less than half of it.
const TARGET_DURATION: Duration = Duration::from_millis(100);
/// The minimum size to which slowness shrinks a batch. On a busy machine even an empty one is slow.
const LEAST_ROWS: u64 = 32;
/// Single-row batches that may exceed a budget before the backfill fails. More than one, because a
/// busy machine can exceed the time budget by chance.
const MAX_FAILURES: u32 = 3;

/// Backfills considered at a time. Those of partitions that are being moved are skipped.
const CANDIDATES: usize = 128;
/// Batches per round for a staged deployment. Under constant writes, its backlog is never empty.
const REFRESH_BATCHES: usize = 16;

/// Drives backfills. Cheap to clone.
#[derive(Clone)]
pub struct Builder {
    work: Arc<Notify>,
}

impl Builder {
    /// Starts the backfill task, which runs until the node stops.
    pub(crate) fn start(env: &Env, consensus: &Consensus, router: &Router) -> Self {
        let work = Arc::new(Notify::new());
        let task = Task {
            env: env.clone(),
            consensus: consensus.clone(),
            router: router.clone(),
            work: work.clone(),
            partition: Partition::ROOT,
            pace: Pace::of(Revision::default()),
            staged_after: String::new(),
        };
        env.tasks.spawn("builder", task.run());
        Self { work }
    }

    /// Starts a new backfill without waiting for the next poll.
    pub fn wake(&self) {
        self.work.notify_one();
    }
}

struct Task {
    env: Env,
    consensus: Consensus,
    router: Router,
    work: Arc<Notify>,
    /// The partition that `pace` applies to.
    partition: Partition,
    pace: Pace,
    /// The last partition whose staged deployment was checked.
    staged_after: String,
}

impl Task {
    async fn run(mut self) -> Result<(), Fatal> {
        while !self.env.tasks.is_stopping()
            && let Err(error) = self.work().await
        {
            self.env.clone().pause_after(error).await?;
        }
        Ok(())
    }

    async fn work(&mut self) -> Result<(), ViewError> {
        let mut leadership = self.consensus.leadership();
        let env = self.env.clone();
        loop {
            let leads = leadership.borrow_and_update().is_some();
            if leads && let Some(progress) = self.pending()? {
                tokio::select! {
                    biased;
                    () = env.tasks.stopping() => return Ok(()),
                    () = self.run_batch(progress) => {}
                }
                continue;
            }
            tokio::select! {
                biased;
                () = env.tasks.stopping() => return Ok(()),
                changed = leadership.changed() => if changed.is_err() {
                    env.tasks.stopping().await;
                    return Ok(());
                },
                () = self.work.notified() => {}
                () = env.tick(POLL_INTERVAL), if leads => tokio::select! {
                    biased;
                    () = env.tasks.stopping() => return Ok(()),
                    result = self.refresh_staged() => result?,
                },
            }
        }
    }

    /// Applies recent writes to the derived values of staged deployments, so that activating them
    /// is quick. Each call covers `_` and the next named partitions.
    async fn refresh_staged(&mut self) -> Result<(), ViewError> {
        let named =
            List::Staged.page::<()>(&*self.consensus.view(), &self.staged_after, CANDIDATES)?;
        self.staged_after = named
            .get(CANDIDATES - 1)
            .map(|(last, ())| last.name().into())
            .unwrap_or_default();
        for (partition, ()) in std::iter::once((Partition::ROOT, ())).chain(named) {
            for _ in 0..REFRESH_BATCHES {
                let Some(progress) = self.backlog(&partition)? else {
                    break;
                };
                self.run_batch(progress).await;
            }
        }
        Ok(())
    }

    fn backlog(&self, partition: &Partition) -> Result<Option<Progress>, ViewError> {
        let group = &*self.consensus.view();
        let view = partition.within(group);
        Ok(match deploy::pending(&view)? {
            Some(backfill)
                if backfill.is_ready()
                    && self.router.leads()
                    && partition.refusal(group)?.is_none()
                    && backfill.has_backlog(&view)? =>
            {
                Some(Progress {
                    partition: partition.clone(),
                    since: backfill.since,
                    done: backfill.done,
                })
            }
            _ => None,
        })
    }

    /// The next backfill to work on: that of `_`, then those of the named partitions in order.
    fn pending(&self) -> Result<Option<Progress>, ViewError> {
        let view = &*self.consensus.view();
        let named = List::Backfilling.first(view, CANDIDATES)?;
        for partition in std::iter::once(Partition::ROOT).chain(named) {
            if partition.refusal(view)?.is_none()
                && let Some(backfill) = deploy::pending(&partition.within(view))?
                && !backfill.is_ready()
            {
                return Ok(Some(Progress {
                    partition,
                    since: backfill.since,
                    done: backfill.done,
                }));
            }
        }
        Ok(None)
    }

    /// Runs one batch and adapts the batch size.
    async fn run_batch(&mut self, progress: Progress) {
        if self.pace.since != progress.since || self.partition != progress.partition {
            self.partition = progress.partition.clone();
            self.pace = Pace::of(progress.since);
        }
        self.consensus.retention().wait_for_archiver().await;
        let work = self
            .pace
            .work(self.consensus.volume().backfill_shortage().await);
        let begun = self.env.clock.mono();
        let deadline = begun + PAGE_LIMIT;
        match self
            .router
            .lead(work.within(&progress.partition), deadline)
            .await
        {
            Ok(Reply::Built(end)) => {
                let moved = !matches!(self.pending(), Ok(Some(now)) if now == progress);
                self.pace.record_batch(self.env.clock.mono() - begun, moved);
                match end {
                    Some(BatchEnd::Active) => {
                        info!(partition = %progress.partition, "build finished; the deployment is active")
                    }
                    Some(BatchEnd::Failed(why)) => {
                        warn!(partition = %progress.partition, why, "the build failed")
                    }
                    Some(BatchEnd::Going) | None => {}
                }
            }
            Ok(other) => error!(?other, "unexpected sequencer reply to a build batch"),
            Err(problem) if is_budget(&problem) => {
                debug!(%problem, "build batch was too large");
                self.pace.too_large(&problem);
            }
            Err(problem) => {
                debug!(%problem, "retrying a build batch");
                self.env.sleep(RETRY).await;
            }
        }
    }
}

/// Whether a smaller batch might avoid this error.
fn is_budget(problem: &Problem) -> bool {
    problem.code == code::BUDGET
}

/// The progress of a backfill.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Progress {
    partition: Partition,
    /// The revision that started the backfill, which identifies it.
    since: Revision,
    /// Rows processed.
    done: u64,
}

/// The adaptive batch size of a backfill.
#[derive(Debug, PartialEq, Eq)]
struct Pace {
    /// The revision that started the backfill.
    since: Revision,
    rows: u64,
    /// Consecutive single-row batches that exceeded a budget.
    stuck: u32,
    /// The reason to abort the backfill, if any.
    abort_reason: Option<String>,
}

impl Pace {
    /// The initial state for a backfill.
    fn of(since: Revision) -> Self {
        Self {
            since,
            rows: FIRST_ROWS,
            stuck: 0,
            abort_reason: None,
        }
    }

    /// The command for the next batch, or one that aborts the backfill if `low_space` is set.
    fn work(&self, low_space: Option<String>) -> Command {
        let why = low_space.or_else(|| self.abort_reason.clone());
        let since = self.since;
        Command::Build {
            rows: self.rows,
            hopeless: why.map(|why| BackfillAbort { since, why }),
        }
    }

    /// Adapts to a batch's duration. A batch that has not `moved` the backfill only caught up with
    /// concurrent mutations, which smaller batches would never manage.
    fn record_batch(&mut self, took: Duration, moved: bool) {
        self.stuck = 0;
        if moved && took > TARGET_DURATION {
            self.rows = (self.rows / 2).max(LEAST_ROWS.min(self.rows));
        } else if !moved || took < TARGET_DURATION / 2 {
            self.rows = (self.rows * 2).min(PAGE_ROWS);
        }
    }

    fn too_large(&mut self, problem: &Problem) {
        if self.rows > 1 {
            self.rows = (self.rows / SHRINK_FACTOR).max(1);
            return;
        }
        self.stuck += 1;
        if self.stuck >= MAX_FAILURES {
            let setting = problem.setting.as_ref();
            let setting = setting.map_or(String::new(), |name| format!("; raise {name}"));
            let why = format!(
                "a single row exceeds the build limits: {}{setting}",
                problem.detail
            );
            self.abort_reason = Some(why);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_adapt_to_the_largest_workable_size() {
        let over = Problem::new(422, code::BUDGET, "Too much", "it read too much")
            .setting("FLOWER_LIMIT_ROWS_READ");
        let mut pace = Pace::of(Revision(7));
        for rows in [FIRST_ROWS, 31, 3, 1] {
            assert_eq!((pace.rows, &pace.abort_reason), (rows, &None));
            pace.too_large(&over);
        }
        pace.record_batch(TARGET_DURATION / 4, true);
        assert_eq!((pace.rows, pace.stuck), (2, 0));
        (0..4).for_each(|_| pace.too_large(&over));
        let why = pace.abort_reason.clone().unwrap();
        let expected = "it read too much; raise FLOWER_LIMIT_ROWS_READ";
        assert!(why.ends_with(expected), "{why}");
        (0..40).for_each(|_| pace.record_batch(TARGET_DURATION / 4, true));
        assert_eq!(pace.rows, PAGE_ROWS);
        pace.record_batch(TARGET_DURATION, true);
        assert_eq!(pace.rows, PAGE_ROWS);
        pace.record_batch(TARGET_DURATION * 2, true);
        assert_eq!(pace.rows, PAGE_ROWS / 2);
        (0..40).for_each(|_| pace.record_batch(TARGET_DURATION * 2, true));
        assert_eq!(pace.rows, LEAST_ROWS);
        // Without progress, batches grow until they catch up, however slow they are.
        (0..2).for_each(|_| pace.record_batch(TARGET_DURATION * 2, false));
        assert_eq!(pace.rows, LEAST_ROWS * 4);
    }
}
