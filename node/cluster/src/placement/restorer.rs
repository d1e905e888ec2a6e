//! Restores a partition that this node's group holds, and undoes that. Leader only.
//!
//! A background task stages the archived copy. Only a later request pauses the partition, so a
//! restore that nobody waits for any more changes nothing. The engine does the exchange.

mod review;

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use flower_api::{
    PartitionId, admin,
    backup::{Job, Phase},
    errors,
    migrations::Gaps,
    partitions::{
        ArchiveSearch, CopySize, PartitionRestore, RestorePartition, RestorePhase, RestoreReport,
    },
    wire::{self, Problem, ReadClass},
};
use flower_backup::{Archived, Backups, Tracker, archive::catalog::format_time};
use flower_engine::{
    View, ViewError, deploy,
    partition::{
        Command, Partition,
        catalog::State,
        catch_up,
        restore::{self, Batch, Change, Record},
    },
};
use flower_group::group::Group;
use flower_runtime::{
    env::{Mono, ThreadId},
    net::problem::malformed,
};
use parking_lot::Mutex;

use crate::{
    coordinator::{Coordinator, admission, rpc::run},
    protocol::{
        Result, conflict,
        messages::{Action, Claim},
    },
};
use review::Review;

const STEP_LIMIT: Duration = Duration::from_secs(30);
/// Restores that one leader prepares or has failed.
const MAX_JOBS: usize = 64;

pub(crate) struct Restorer {
    group: Arc<Group>,
    backups: Arc<Backups>,
    cluster: Weak<Coordinator>,
    /// The copies in preparation, by partition, id and source.
    jobs: Mutex<BTreeMap<Key, Tracker>>,
}

type Key = (Partition, String, String);
/// Reads the batch after a key from an archived group. The number is the present time.
type BatchReader = fn(&dyn View, &Partition, &[u8], u64) -> std::result::Result<Batch, ViewError>;

impl Restorer {
    pub fn new(group: Arc<Group>, backups: Arc<Backups>, cluster: Weak<Coordinator>) -> Self {
        Self {
            group,
            backups,
            cluster,
            jobs: Mutex::default(),
        }
    }

    pub async fn act(
        self: &Arc<Self>,
        partition: &Partition,
        action: &Action,
        deadline: Mono,
    ) -> Result<RestoreReport> {
        let restore = self.change(partition, action, deadline).await?;
        let mut report = RestoreReport {
            restore,
            switching: false,
        };
        let has_ended =
            [RestorePhase::Completed, RestorePhase::Undone].contains(&report.restore.phase);
        if has_ended
            && matches!(
                action,
                Action::Run(_) | Action::RunFrom(..) | Action::Undo(_)
            )
        {
            let reader = &self.group.reader;
            let view = reader
                .view_of(partition, ReadClass::Fresh, deadline)
                .await?;
            self.group
                .stored(describe_application(&*view, partition, &mut report))?;
        }
        Ok(report)
    }

    async fn change(
        self: &Arc<Self>,
        partition: &Partition,
        action: &Action,
        deadline: Mono,
    ) -> Result<PartitionRestore> {
        let (record, _) = self.read(partition, deadline).await?;
        let (id, change) = match action {
            Action::Run(call) | Action::RunFrom(call, _) => {
                let from = action.search()?;
                let source = source(call, &from);
                let staged = record.staged.as_ref();
                match record.past(&call.id) {
                    Some(past) if past.source != source => {
                        return Err(conflict(format!(
                            "restore '{}' has already run, to {}; give this one another id, as with --id",
                            call.id, past.source
                        )));
                    }
                    Some(_) => (call.id.clone(), None),
                    None if record.is_cancelled(&call.id) => (call.id.clone(), None),
                    None if staged
                        .is_some_and(|s| s.sealed && s.id == call.id && s.source == source) =>
                    {
                        (call.id.clone(), Some(Change::Swap))
                    }
                    None => return self.prepare(partition, call, from),
                }
            }
            Action::Undo(id) => {
                let id = id.as_ref().or(record.history.last().map(|past| &past.id));
                let past = id.and_then(|id| record.past(id));
                let past =
                    past.ok_or_else(|| restore::unknown(partition, id.map(String::as_str)))?;
                (past.id.clone(), (!past.undone).then_some(Change::Undo))
            }
            Action::Discard(id) => {
                let spares = || {
                    record
                        .staged
                        .iter()
                        .chain(&record.kept)
                        .map(|spare| &spare.id)
                };
                let last = record.history.last().map(|past| &past.id);
                let id = id.as_ref().or(spares().next()).or(last);
                let is_stored = spares().any(|stored| Some(stored) == id);
                let known = id.filter(|id| is_stored || record.past(id).is_some());
                let id =
                    known.ok_or_else(|| restore::unknown(partition, id.map(String::as_str)))?;
                (id.clone(), is_stored.then_some(Change::Discard))
            }
            Action::Cancel(id) => {
                let is_open = record.past(id).is_none() && !record.is_cancelled(id);
                (id.clone(), is_open.then_some(Change::Cancel))
            }
        };
        let changed = change.is_some();
        if let Some(change) = change {
            info!(%partition, id, ?change, "changing a partition's restore");
            self.step(partition, &id, change).await?;
        }
        let (record, state) = self.read(partition, deadline).await?;
        let state = describe(partition, &id, &record, &state);
        // A cancellation may have lost the race with the exchange.
        let is_cancel = matches!(action, Action::Cancel(_));
        let changed = changed && (!is_cancel || state.phase == RestorePhase::Cancelled);
        Ok(PartitionRestore { changed, ..state })
    }

    async fn read(&self, partition: &Partition, deadline: Mono) -> Result<(Record, State)> {
        let view = self.group.reader.view(ReadClass::Fresh, deadline).await?;
        let tenancy = self.group.stored(partition.tenancy(&*view))?;
        match tenancy.map(|tenancy| tenancy.state) {
            Some(state @ (State::Active(_) | State::Swapping)) => {
                Ok((self.group.stored(Record::of(&*view, partition))?, state))
            }
            None | Some(State::Deleted) => Err(partition.unknown()),
            Some(_) => Err(partition.moving()),
        }
    }

    /// Starts or polls the staging of a copy.
    fn prepare(
        self: &Arc<Self>,
        partition: &Partition,
        call: &RestorePartition,
        from: ArchiveSearch,
    ) -> Result<PartitionRestore> {
        self.backups.check_enabled()?;
        let (key, now) = (
            (partition.clone(), call.id.clone(), source(call, &from)),
            self.group.now(),
        );
        let mut jobs = self.jobs.lock();
        let job = match jobs.get(&key).and_then(|job| job.poll(now)) {
            Some(job) => job,
            None => {
                if jobs.len() >= MAX_JOBS {
                    jobs.retain(|_, job| job.is_running());
                }
                if jobs.len() >= MAX_JOBS {
                    let detail = format!("the group is preparing {MAX_JOBS} restores; retry later");
                    let problem = errors::OVERLOADED.problem(detail);
                    return Err(Box::new(problem.retryable()));
                }
                let job = Tracker::default();
                jobs.insert(key.clone(), job.clone());
                let task = self.clone().keep_staging(key, call.clone(), from, job);
                self.group.env.tasks.spawn_brief("partition restore", task);
                Job::default()
            }
        };
        Ok(PartitionRestore {
            name: PartitionId(partition.to_string()),
            id: call.id.clone(),
            phase: match job.phase {
                Phase::Failed => RestorePhase::Failed,
                _ => RestorePhase::Preparing,
            },
            changed: false,
            undoable: false,
            done_bytes: job.done_bytes,
            total_bytes: job.total_bytes,
            error: job.error,
            warnings: Vec::new(),
        })
    }

    /// Only a lasting failure is remembered. After any other end, the next request continues.
    async fn keep_staging(
        self: Arc<Self>,
        key: Key,
        call: RestorePartition,
        from: ArchiveSearch,
        job: Tracker,
    ) {
        let mut leadership = self.group.consensus.leadership();
        let leads = leadership.borrow_and_update().is_some();
        let result = tokio::select! {
            biased;
            () = self.group.env.tasks.stopping() => return,
            _ = leadership.changed(), if leads => Ok(()),
            result = self.stage(&key.0, &call, &from, &job), if leads => result,
            () = async {}, if !leads => Ok(()),
        };
        match &result {
            Err(error)
                if !error
                    .downcast_ref::<Refused>()
                    .is_some_and(Refused::is_transient) =>
            {
                warn!(partition = %key.0, id = key.1, error = format!("{error:#}"), "a restore failed");
                job.finish(&result);
            }
            _ => drop(self.jobs.lock().remove(&key)),
        }
    }

    async fn stage(
        &self,
        partition: &Partition,
        call: &RestorePartition,
        from: &ArchiveSearch,
        job: &Tracker,
    ) -> anyhow::Result<()> {
        let env = &self.group.env;
        let archived = self
            .backups
            .partition_at(partition, call.time_ms, from, job);
        let archived = Arc::new(archived.await?);
        let result = self
            .copy(partition, call, source(call, from), &archived)
            .await;
        env.run_on(ThreadId::Backup, move || drop(archived)).await?;
        result
    }

    async fn copy(
        &self,
        partition: &Partition,
        call: &RestorePartition,
        source: String,
        archived: &Arc<Archived>,
    ) -> anyhow::Result<()> {
        let env = &self.group.env;
        let step = async |change| {
            self.step(partition, &call.id, change)
                .await
                .map_err(Refused)
        };
        let from = archived.clone();
        let name = partition.clone();
        let omitted = call.without_timers.clone();
        let now_ms = env.clock.wall_ms();
        let live = self.group.consensus.view();
        let review = move || Review::of(&*live, &name.within(from.state.view()), &omitted, now_ms);
        let Review {
            mut warnings,
            holds,
        } = env.run_on(ThreadId::Backup, review).await??;
        warnings.extend_from_slice(&archived.restored.warnings);
        // The copy is staged among the metadata, which no format encodes.
        let mut claim = Claim::new(partition, CopySize::plain(archived.bytes));
        self.admit(&claim).await?;
        step(Change::Begin(source)).await?;
        let mut batches = 0;
        let readers: [BatchReader; 2] = [
            |group, partition, after, _| Batch::read(group, partition, after),
            Batch::job_receipts,
        ];
        for reader in readers {
            let mut after = Bytes::new();
            loop {
                let (from, name) = (archived.clone(), partition.clone());
                let read = move || reader(from.state.view(), &name, &after, now_ms);
                let mut batch = env.run_on(ThreadId::Backup, read).await??;
                let Some(last) = batch.last() else { break };
                after = last;
                for timer in &call.without_timers {
                    batch.omit_timer(timer);
                }
                claim.copied_bytes += batch.size();
                let stage = async {
                    self.admit(&claim).await?;
                    step(Change::Stage(batches, batch)).await
                };
                if let Err(problem) = stage.await {
                    // A full volume is the likeliest cause, so the partial copy must not stay.
                    let _ = step(Change::Discard).await;
                    return Err(problem.into());
                }
                batches += 1;
            }
        }
        if holds.size() > 0 {
            step(Change::Stage(batches, holds)).await?;
            batches += 1;
        }
        let seal = Change::Seal {
            batches,
            revision: archived.restored.revision,
            warnings,
        };
        Ok(step(seal).await?)
    }

    async fn admit(&self, claim: &Claim) -> std::result::Result<(), Refused> {
        match self.cluster.upgrade() {
            Some(cluster) => admission::admit(&cluster, claim).await.map_err(Refused),
            None => Ok(()),
        }
    }

    async fn step(&self, partition: &Partition, id: &str, change: Change) -> Result<()> {
        let command = Command::Restore(partition.clone(), id.to_owned(), change);
        run(
            &self.group,
            Arc::new(command),
            self.group.now() + STEP_LIMIT,
        )
        .await
    }
}

/// The group's refusal of a step.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.detail)]
struct Refused(Box<Problem>);

impl Refused {
    /// Whether the same restore may succeed without anybody's help.
    fn is_transient(&self) -> bool {
        let Problem {
            code,
            retryable,
            outcome,
            ..
        } = &*self.0;
        let is_unsure = *retryable || *outcome == wire::Outcome::Unknown;
        (is_unsure && code != wire::code::STORAGE_FULL) || code == admin::code::NOT_LEADER
    }
}

/// Describes the data that a request asks for. That does not depend on the store that has it.
fn source(call: &RestorePartition, from: &ArchiveSearch) -> String {
    let mut time = format_time(call.time_ms);
    if let Some(cluster) = &from.source {
        time = format!("{time} of cluster {cluster}");
    }
    match call.without_timers.is_empty() {
        true => time,
        false => format!("{time} without {:.200}", call.without_timers.join(", ")),
    }
}

fn describe(partition: &Partition, id: &str, record: &Record, state: &State) -> PartitionRestore {
    let kept = record.kept.as_ref().filter(|spare| spare.id == id);
    let swapping = kept.is_some() && *state == State::Swapping;
    let undone = record.past(id).map(|past| past.undone);
    let is_cancelled = record.is_cancelled(id);
    PartitionRestore {
        name: PartitionId(partition.to_string()),
        id: id.to_owned(),
        phase: match (undone, swapping) {
            (None, _) if is_cancelled => RestorePhase::Cancelled,
            (None, _) => RestorePhase::Failed,
            (Some(false), true) => RestorePhase::Swapping,
            (Some(false), false) => RestorePhase::Completed,
            (Some(true), true) => RestorePhase::Undoing,
            (Some(true), false) => RestorePhase::Undone,
        },
        changed: false,
        undoable: kept.is_some() && undone == Some(false),
        done_bytes: 0,
        total_bytes: 0,
        error: (undone.is_none() && !is_cancelled)
            .then(|| "its staged copy was discarded".to_owned()),
        warnings: kept
            .filter(|_| undone == Some(false))
            .map(|spare| spare.warnings.clone())
            .unwrap_or_default(),
    }
}

/// Adds whether the partition runs the cluster's application, if the report is of its last restore.
fn describe_application(
    group: &dyn View,
    partition: &Partition,
    report: &mut RestoreReport,
) -> std::result::Result<(), ViewError> {
    let history = Record::of(group, partition)?.history;
    if history
        .last()
        .is_none_or(|last| last.id != report.restore.id)
    {
        return Ok(());
    }
    let view = partition.within(group);
    let warning = match (deploy::is_catching_up(&view)?, deploy::failed(&view)?) {
        (true, None) => {
            report.switching = true;
            None
        }
        (true, Some(failed)) => Some(format!(
            "partition '{partition}' stays on an earlier application, and its jobs wait, because it \
             cannot switch to the cluster's: {}",
            failed.why
        )),
        (false, _) => {
            let missing = catch_up::missing_migrations(group, partition)?;
            let why = Gaps::explain_missing(&missing);
            (!missing.is_empty()).then(|| {
                format!("partition '{partition}' runs the cluster's application, but {why}")
            })
        }
    };
    report.restore.warnings.extend(warning);
    Ok(())
}

impl Action {
    fn search(&self) -> Result<ArchiveSearch> {
        match self {
            Self::RunFrom(_, json) => serde_json::from_str(json).map_err(|why| {
                malformed(format!(
                    "cannot decode the stores of a restore ({why}); run the same release in all groups"
                ))
            }),
            _ => Ok(ArchiveSearch::default()),
        }
    }
}
