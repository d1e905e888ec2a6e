//! Runs checks and sweeps of the file store, on request and on a schedule. Both visit every
//! partition, and first give it its own copy of each object that it shares with another.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use flower_api::{
    GroupId,
    files::{Maintain, Outcome, Task},
    partitions::code,
    wire::Problem,
};
use flower_engine::{
    admin::files::{self, FileRow},
    deploy,
    partition::Partition,
};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{
    Files, Gateway, Rows, overloaded,
    store::{Store, StoreError},
};
use crate::{
    cluster::files::RowLocation,
    env::{Fatal, Mono},
    net::problem::malformed,
};

/// Requests to the store that one run has in flight.
pub(super) const CONCURRENCY: usize = 8;
/// Requested runs that the leader remembers.
const MAX_JOBS: usize = 16;
/// Entries of each list in an outcome.
const MAX_LISTED: usize = 20;
/// How often the leader looks whether a sweep is due, and the first pause after a failed one.
const POLL: Duration = Duration::from_secs(60);

pub(super) type Result<T> = std::result::Result<T, Failure>;

/// Why the work on a partition has stopped.
pub(super) enum Failure {
    /// Its state does not allow the work at present.
    Busy(String),
    Error(String),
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

/// The recent requests by id, oldest first.
#[derive(Default)]
pub(super) struct Jobs(Mutex<VecDeque<(String, Arc<Mutex<Outcome>>)>>);

/// One check or sweep.
pub(super) struct Run<'a> {
    pub files: &'a Files,
    pub store: Store,
    pub outcome: &'a Mutex<Outcome>,
    gateway: &'a Gateway,
    task: Task,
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
    /// Starts or polls a run, on the leader of the group that serves `_`.
    pub fn maintain(self: &Arc<Self>, gateway: Gateway, call: Maintain) -> super::Result<Outcome> {
        if !(1..=128).contains(&call.id.len()) {
            return Err(malformed("'id' must have 1 to 128 bytes"));
        }
        let only = call.partition.as_deref().map(Partition::new);
        let only = only.transpose().map_err(malformed)?;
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
                () = files.run(&gateway, call.task, only, &outcome) => {}
            }
        });
        Ok(Outcome::default())
    }

    async fn run(
        &self,
        gateway: &Gateway,
        task: Task,
        only: Option<Partition>,
        outcome: &Mutex<Outcome>,
    ) {
        let work = async {
            let run = Run {
                files: self,
                store: self.store().await?,
                outcome,
                gateway,
                task,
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

    /// Sweeps while this node leads the group that serves `_`.
    pub async fn keep_sweeping(
        self: Arc<Self>,
        gateway: Gateway,
    ) -> std::result::Result<(), Fatal> {
        let (env, interval) = (&self.group.env, self.sweep_interval());
        let first_pause = POLL.min(interval);
        let schedule = async {
            let (mut due, mut pause) = (Mono::default(), first_pause);
            loop {
                env.tick(first_pause).await;
                if self.group.now() < due || !self.may_sweep() {
                    continue;
                }
                let wait = match self.sweep_if_due(&gateway).await {
                    Ok(wait) => {
                        pause = first_pause;
                        wait
                    }
                    Err(Failure::Busy(why) | Failure::Error(why)) => {
                        warn!(why, "the sweep of the file store failed");
                        self.group.file_metrics.sweep_failures.inc();
                        let next = interval.min(2 * pause);
                        std::mem::replace(&mut pause, next)
                    }
                };
                due = self.group.now() + wait;
            }
        };
        tokio::select! {
            () = env.tasks.stopping() => {}
            () = schedule => {}
        }
        Ok(())
    }

    fn may_sweep(&self) -> bool {
        self.group.router.leads()
            && self.cluster.serves(&Partition::ROOT).unwrap_or(false)
            && files::are_enabled(&*self.group.consensus.view()).unwrap_or(false)
            // A promoted standby reads this cluster's files.
            && matches!(flower_engine::partition::Successor::of(&*self.group.consensus.view()), Ok(None))
    }

    /// Returns how long to wait.
    async fn sweep_if_due(&self, gateway: &Gateway) -> Result<Duration> {
        let (store, interval) = (self.store().await?, self.sweep_interval());
        let deployment = self
            .group
            .stored(deploy::current(&*self.group.consensus.view()))?;
        let is_declared = deployment.is_some_and(|one| !one.manifest.files.is_empty());
        let objects = format!("{}/files", self.own_folder()?);
        if !is_declared && store.folders(&objects).await?.is_empty() {
            return Ok(interval.min(5 * POLL));
        }
        // The backup store can change again before the next sweep.
        self.note_archives(&store).await?;
        let since = self.since_last_sweep(&store).await?;
        if let Some(left) = since.and_then(|since| interval.checked_sub(since)) {
            return Ok(left);
        }
        let outcome = Mutex::<Outcome>::default();
        self.run(gateway, Task::Sweep, None, &outcome).await;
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
            places.insert(partition.clone(), cluster.place_of(partition).await?);
        } else {
            for group in cluster.live_groups()? {
                if let Err(problem) = cluster.list_places(group, &mut places).await {
                    let failure = Failure::Error(problem.detail);
                    record(self.outcome, &format!("group {group}"), failure);
                }
            }
        }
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
                    self.visit_rows(group, &partition).await?;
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
        if sweep.is_some() && only.is_none() && self.outcome.lock().errors.is_empty() {
            self.finish_sweep().await?;
        }
        Ok(())
    }

    async fn visit_rows(&self, group: GroupId, partition: &Partition) -> Result<()> {
        let rows = Rows {
            gateway: self.gateway.clone(),
            env: self.files.group.env.clone(),
            partition: partition.clone(),
            request_id: None,
        };
        let mut next = Some(Vec::new());
        while let Some(after) = next {
            let page = self
                .files
                .cluster
                .file_page(group, partition, after)
                .await?;
            self.outcome.lock().files += page.rows.len() as u64;
            let visits = page.rows.into_iter();
            let visits = Vec::from_iter(visits.map(|row| self.visit_row(partition, row)));
            let visits = stream::iter(visits).buffer_unordered(CONCURRENCY);
            let moves: Vec<Option<Value>> = visits.try_collect().await?;
            let moves = Vec::from_iter(moves.into_iter().flatten());
            if !moves.is_empty() {
                let key = format!("file.{}", self.files.new_name());
                let args = json!({ "moves": moves });
                rows.mutate("__files.relocate", &key, &args).await?;
                self.outcome.lock().copied += moves.len() as u64;
            }
            next = page.next;
        }
        Ok(())
    }

    /// Copies the object of a row if it is another's, and returns the change to the row.
    async fn visit_row(&self, partition: &Partition, row: FileRow) -> Result<Option<Value>> {
        let own = self.files.own_key(partition, &row.object)?;
        let is_own = own.as_ref() == Some(&row.object);
        if is_own && self.task == Task::Sweep {
            return Ok(None);
        }
        if let Some(own) = own {
            let mut is_there = self.has(&own, row.size).await?;
            if !is_there && !is_own && self.has(&row.object, row.size).await? {
                self.store.copy(&row.object, &own).await?;
                is_there = self.has(&own, row.size).await?;
            }
            if is_there {
                let change =
                    json!({ "table": row.table, "id": row.id, "from": row.object, "to": own });
                return Ok((!is_own).then_some(change));
            }
        }
        self.files.group.file_metrics.missing.inc();
        let mut outcome = self.outcome.lock();
        outcome.missing += 1;
        let file = format!("{partition}/{}/{}", row.table, row.id);
        list(&mut outcome.missing_files, file);
        Ok(None)
    }

    async fn has(&self, key: &str, size: u64) -> Result<bool> {
        let found = self.store.head(key).await?;
        Ok(found.is_some_and(|entry| entry.size == size))
    }
}
