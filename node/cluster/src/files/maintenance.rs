//! Runs checks and sweeps of the file store, on request and on a schedule. Both visit every
//! partition, and first give it its own copy of each object that it shares with another.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use flower_api::{
    files::{Maintain, Outcome, Task},
    partitions::code,
    wire::Problem,
};
use flower_engine::{deploy, partition::Partition};
use flower_runtime::{
    env::{Fatal, Mono},
    net::problem::malformed,
};
use futures::FutureExt;
use parking_lot::Mutex;

use super::{
    Files,
    check::{Checker, Depth},
    overloaded,
    owner::Refusal,
    store::{Store, StoreError},
};
use crate::files::locate::{RowLocation, list_places, place_of};

/// Requests to the store that one run has in flight.
pub(super) const CONCURRENCY: usize = 8;
/// Requested runs that the leader remembers.
const MAX_JOBS: usize = 16;
/// Entries of each list in an outcome.
const MAX_LISTED: usize = 20;
/// How often the leader looks whether a sweep is due, and the first pause after a failed one.
pub(super) const POLL: Duration = Duration::from_secs(60);

pub(super) type Result<T> = std::result::Result<T, Failure>;

/// Why the work on a partition has stopped.
pub(super) enum Failure {
    /// Its state does not allow the work at present.
    Busy(String),
    Error(String),
}

impl Failure {
    pub fn into_text(self) -> String {
        let (Self::Busy(why) | Self::Error(why)) = self;
        why
    }
}

impl From<Box<Problem>> for Failure {
    fn from(problem: Box<Problem>) -> Self {
        match [code::CONFLICT, code::MOVING].contains(&&*problem.code) {
            true => Self::Busy(problem.detail),
            false => Self::Error(problem.detail),
        }
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Error(error.to_string())
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::Error(format!("{error:#}"))
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Taken(why) => Self::Error(why),
            Refusal::Store(error) => error.into(),
            Refusal::Cluster(problem) => problem.into(),
        }
    }
}

/// The recent requests by id, oldest first.
#[derive(Default)]
pub(super) struct Jobs(Mutex<VecDeque<(String, Arc<Mutex<Outcome>>)>>);

/// One check or sweep.
pub(super) struct Run<'a> {
    pub files: &'a Files,
    pub store: Store,
    pub outcome: &'a Mutex<Outcome>,
    task: Task,
    depth: Depth,
}

pub(super) fn list(entries: &mut Vec<String>, entry: String) {
    if entries.len() < MAX_LISTED {
        entries.push(entry);
    }
}

fn record(outcome: &Mutex<Outcome>, subject: &str, failure: Failure) {
    let mut outcome = outcome.lock();
    match failure {
        Failure::Busy(why) => list(&mut outcome.skipped, format!("{subject}: {why}")),
        Failure::Error(why) => list(&mut outcome.errors, format!("{subject}: {why}")),
    }
}

impl Files {
    /// Starts or polls a run, on the leader of the group that serves `_`. `depth` applies to a check.
    pub fn maintain(self: &Arc<Self>, call: Maintain, depth: Depth) -> super::Result<Outcome> {
        if !(1..=128).contains(&call.id.len()) {
            return Err(malformed("'id' must have 1 to 128 bytes"));
        }
        let only = call.partition.as_deref().map(Partition::new);
        let only = only.transpose().map_err(malformed)?;
        let depth = match call.task {
            Task::Check => depth,
            Task::Sweep => Depth::Shared,
        };
        let mut jobs = self.jobs.0.lock();
        if let Some((_, outcome)) = jobs.iter().find(|(id, _)| *id == call.id) {
            return Ok(outcome.lock().clone());
        }
        if jobs.len() == MAX_JOBS {
            let done = jobs.iter().position(|(_, outcome)| outcome.lock().done);
            jobs.remove(done.ok_or_else(|| overloaded("too many checks and sweeps at once"))?);
        }
        let (files, outcome) = (self.clone(), Arc::<Mutex<Outcome>>::default());
        jobs.push_back((call.id, outcome.clone()));
        self.group.env.tasks.spawn_brief("files", async move {
            tokio::select! {
                () = files.group.env.tasks.stopping() => {}
                () = files.run(call.task, depth, only, &outcome) => {}
            }
        });
        Ok(Outcome::default())
    }

    pub(super) async fn run(
        &self,
        task: Task,
        depth: Depth,
        only: Option<Partition>,
        outcome: &Mutex<Outcome>,
    ) {
        let work = async {
            self.ownership.verify(self).await?;
            let run = Run {
                files: self,
                store: self.store().await?,
                outcome,
                task,
                depth,
            };
            run.visit(only).await
        };
        if let Err(Failure::Busy(why) | Failure::Error(why)) = work.await {
            list(&mut outcome.lock().errors, why);
        }
        outcome.lock().done = true;
    }

    /// The time between sweeps. An object is in about eight marks before it is deleted.
    pub(super) fn sweep_interval(&self) -> Duration {
        let backup = self.group.settings.backup.as_ref();
        let retention = Duration::from_millis(backup.map_or(0, |backup| backup.retention_ms));
        (retention.max(self.settings.grace) / 8).max(Duration::from_secs(1))
    }

    /// Sweeps and backs up while this node leads the group that serves `_`, and watches the folder's
    /// owner.
    pub fn keep_up(self: Arc<Self>) -> impl Future<Output = std::result::Result<(), Fatal>> {
        // At once, so that no drill passes without the files.
        let requests = self.backups.attach_files();
        async move {
            let work = futures::future::join_all([
                self.keep_sweeping().boxed(),
                self.ownership.keep_verifying(&self).boxed(),
                self.keep_restoring().boxed(),
                self.keep_serving(requests).boxed(),
                self.keep_working_off(0).boxed(),
                self.keep_working_off(1).boxed(),
                self.keep_surveying(0).boxed(),
                self.keep_surveying(1).boxed(),
            ]);
            tokio::select! {
                () = self.group.env.tasks.stopping() => Ok(()),
                _ = work => Ok(()),
            }
        }
    }

    async fn keep_sweeping(&self) {
        let (env, interval) = (&self.group.env, self.sweep_interval());
        let first_pause = POLL.min(interval);
        let (mut due, mut pause) = (Mono::default(), first_pause);
        loop {
            env.tick(first_pause).await;
            let failing = &self.group.metrics.files.sweep_failing;
            if !self.leads_files() || self.is_superseded() {
                failing.set(0);
                continue;
            }
            if self.group.now() < due {
                continue;
            }
            let result = self.sweep_if_due().await;
            failing.set(result.is_err().into());
            let wait = match result {
                Ok(wait) => {
                    pause = first_pause;
                    wait
                }
                Err(Failure::Busy(why) | Failure::Error(why)) => {
                    warn!(why, "the sweep of the file store failed");
                    self.group.metrics.files.sweep_failures.inc();
                    let next = interval.min(2 * pause);
                    std::mem::replace(&mut pause, next)
                }
            };
            due = self.group.now() + wait;
        }
    }

    /// Whether this node looks after the files of the whole cluster.
    pub(super) fn leads_files(&self) -> bool {
        self.group.router.leads()
            && self.cluster.serves(&Partition::ROOT).unwrap_or(false)
            && self.group.is_formed()
    }

    /// Whether the application has a kind of file.
    pub(super) fn are_declared(&self) -> Result<bool> {
        let deployment = deploy::current(&*self.group.consensus.view());
        let deployment = self.group.stored(deployment)?;
        Ok(deployment.is_some_and(|deployment| !deployment.manifest.files.is_empty()))
    }

    /// Whether there can be anything to check or sweep.
    pub(super) async fn has_objects(&self, store: &Store) -> Result<bool> {
        let objects = format!("{}/files", self.own_folder()?);
        Ok(self.are_declared()? || !store.folders(&objects).await?.is_empty())
    }

    /// Returns how long to wait.
    async fn sweep_if_due(&self) -> Result<Duration> {
        let (store, interval) = (self.store().await?, self.sweep_interval());
        if !self.has_objects(&store).await? {
            return Ok(interval.min(5 * POLL));
        }
        self.ownership.verify(self).await?;
        // The backup store can change again before the next sweep.
        self.note_archives(&store).await?;
        let since = self.since_last_sweep(&store).await?;
        if let Some(left) = since.and_then(|since| interval.checked_sub(since)) {
            return Ok(left);
        }
        let outcome = Mutex::<Outcome>::default();
        self.run(Task::Sweep, Depth::Shared, None, &outcome).await;
        let outcome = outcome.into_inner();
        info!(
            files = outcome.files,
            copied = outcome.copied,
            missing = outcome.missing,
            unused = outcome.unused,
            deleted = outcome.deleted,
            skipped = outcome.skipped.join("; "),
            "swept the file store"
        );
        match outcome.errors.is_empty() {
            true => Ok(interval),
            false => Err(Failure::Error(outcome.errors.join("; "))),
        }
    }
}

impl Run<'_> {
    async fn visit(&self, only: Option<Partition>) -> Result<()> {
        let cluster = &self.files.cluster;
        let mut places = BTreeMap::new();
        if let Some(partition) = &only {
            places.insert(partition.clone(), place_of(cluster, partition).await?);
        } else {
            for group in cluster.all_groups()? {
                if let Err(problem) = list_places(cluster, group, &mut places).await {
                    let failure = Failure::Error(problem.detail);
                    record(self.outcome, &format!("group {group}"), failure);
                }
            }
        }
        let checker = Checker::new(self.files, &self.store, self.outcome, self.depth);
        let mut is_complete = self.outcome.lock().errors.is_empty();
        let mut sweep = None;
        if self.task == Task::Sweep {
            match self.begin_sweep().await {
                Ok(begun) => sweep = Some(begun),
                Err(Failure::Busy(why) | Failure::Error(why)) => {
                    record(self.outcome, "nothing is deleted", Failure::Error(why));
                }
            }
        }
        if sweep.is_some() && only.is_none() {
            for partition in self.stored_partitions().await? {
                places.entry(partition).or_insert(RowLocation::Unlisted);
            }
        }
        for (partition, place) in places {
            let work = async {
                if let RowLocation::Group(group) = place {
                    let visited = checker.visit_partition(group, &partition).await;
                    is_complete &= visited.is_ok();
                    visited?;
                }
                // Only now does every row name the copy that it depends on.
                match &sweep {
                    Some(sweep) => self.sweep(sweep, place, &partition).await,
                    None => Ok(()),
                }
            };
            if let Err(failure) = work.await {
                record(self.outcome, &format!("partition {partition}"), failure);
            }
        }
        if only.is_none() {
            checker.visit_backups(is_complete).await?;
        }
        if sweep.is_some() && only.is_none() && self.outcome.lock().errors.is_empty() {
            self.finish_sweep().await?;
            self.files.group.metrics.files.sweep_failing.set(0);
        }
        Ok(())
    }
}
