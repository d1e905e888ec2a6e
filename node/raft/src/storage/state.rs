//! openraft's state machine: applies entries, installs snapshots and writes checkpoints.
//! `checkpoints` decides when to checkpoint.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use flower_api::{Revision, integrity::ChecksumSample};
use flower_runtime::env::{Env, Fatal, ThreadId, ThreadLocal};
use flower_store::{
    Applied, Checkpointed, LogPosition, Payload, ScrubProgress, State, StateStats, StateView,
    Verified, Views,
    sabotage::{Bug, has_bug},
};
use futures::{Stream, StreamExt};
use openraft::{
    OptionalSend, RaftSnapshotBuilder, Snapshot,
    alias::SmSnapshotOf,
    storage::{ApplyResponder, EntryResponder, RaftStateMachine},
};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedMutexGuard, watch};

use super::{
    backlog,
    log::FlushedLog,
    recent::{Recent, Written},
};

use crate::types::{
    LogId, SnapshotMeta, StoredMembership, Types, log_id, position, stored_membership,
};

/// Entries applied before their callers are notified.
const APPLY_AT_ONCE: usize = 128;
/// Fewer are, once they fill a write buffer. A slow member then reports its progress after each
/// commit, and its leader can follow its pace.
const APPLY_BYTES: u64 = 256 << 10;
/// Larger batches are applied on the state thread, so that they do not stall the async runtime.
const INLINE_BYTES: u64 = 64 << 10;
/// How long a status request waits for the state thread.
const COUNT_LIMIT: Duration = Duration::from_millis(500);
/// Bytes that may be applied during a checkpoint; further entries wait for it.
const CHECKPOINT_BUFFER_BYTES: u64 = 2 << 20;
/// Fewer unwritten bytes are left to the checkpoint itself.
const MIN_WRITE_OUT_BYTES: u64 = 1 << 20;
/// How long a checkpoint waits for its log before it asks again.
const LOG_WAIT: Duration = Duration::from_millis(5);

/// The state checksum is sampled at the multiples of this index.
const SAMPLE_EVERY: u64 = 4_096;

/// The applied position of the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AppliedAt {
    /// Last applied entry.
    pub position: Option<LogPosition>,
    /// Last applied revision.
    pub revision: Revision,
}

/// An incoming or outgoing snapshot.
pub(crate) enum SnapshotBody {
    /// A view of this node's state.
    Outgoing(Arc<StateView>),
    /// Received and verified, but not yet installed. The guard blocks other transfers, which would
    /// overwrite the same file.
    Incoming(Box<Verified>, OwnedMutexGuard<()>),
}

/// Handle on the state; cheap to clone.
#[derive(Clone)]
pub(crate) struct StateStore(Arc<Shared>);

struct Shared {
    env: Env,
    /// Held for long only by the owner of `turn`.
    state: Mutex<State>,
    views: Views,
    log: FlushedLog,
    /// Held for a checkpoint and the writes before it. A second one would otherwise begin, and
    /// stop commits, while its job waits behind those writes. Taken before `file`.
    preparing: tokio::sync::Mutex<()>,
    /// Held for a whole checkpoint or snapshot installation. Taken before `turn`.
    file: Arc<tokio::sync::Mutex<()>>,
    /// Serializes applying, installing and the start of a checkpoint.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Held while the write buffer is committed in the background. Taken after `turn`.
    committing: Arc<tokio::sync::Mutex<()>>,
    /// Held while a count of the totals is queued, so that late ones do not pile up.
    counting: Arc<tokio::sync::Mutex<()>>,
    applied: watch::Sender<AppliedAt>,
    deployments: watch::Sender<u64>,
    checkpointed: watch::Sender<Option<Checkpointed>>,
    /// Bytes applied since the last checkpoint.
    dirty_bytes: AtomicU64,
    /// Bytes applied since startup.
    applied_bytes: AtomicU64,
    /// Records written or removed since startup.
    applied_writes: AtomicU64,
    dirty: Notify,
    /// Notified when a snapshot has been installed.
    replaced: Notify,
    /// The last log index at startup. Entries up to it are replayed.
    replay_until: Option<u64>,
    replayed: AtomicU64,
    stats: Mutex<StateStats>,
    /// The state whose checksum is to be sampled.
    sampled: Mutex<Option<Arc<StateView>>>,
    /// Recently written keys, recorded before any view shows the writes.
    recent: Recent,
    /// Set for openraft's test suite, which applies entries that are in no log.
    #[cfg(test)]
    without_log: std::sync::atomic::AtomicBool,
}

impl StateStore {
    /// Wraps a newly opened state and log.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) async fn new(
        env: &Env,
        mut state: State,
        log: FlushedLog,
        recent_bytes: u64,
    ) -> io::Result<Self> {
        let views = state.views();
        // Nothing has been applied yet, so this checkpoint only reports the durable position.
        let flushed = log.flush().await?;
        let durable = state.checkpoint(flushed).map_err(io::Error::other)?;
        let stats = state.committed_stats();
        let replay_until = log.reader().bounds().last.map(|last| last.index);
        let applied = applied_at(&views.newest());
        let at = applied.position.map_or(0, |position| position.index);
        Ok(Self(Arc::new(Shared {
            env: env.clone(),
            state: Mutex::new(state),
            views,
            log,
            preparing: tokio::sync::Mutex::default(),
            file: Arc::default(),
            turn: Arc::default(),
            committing: Arc::default(),
            counting: Arc::default(),
            applied: watch::Sender::new(applied),
            deployments: watch::Sender::new(0),
            checkpointed: watch::Sender::new(Some(durable)),
            dirty_bytes: AtomicU64::new(0),
            applied_writes: AtomicU64::new(0),
            applied_bytes: AtomicU64::new(0),
            dirty: Notify::new(),
            replaced: Notify::new(),
            replay_until,
            replayed: AtomicU64::new(0),
            stats: Mutex::new(stats),
            sampled: Mutex::default(),
            recent: Recent::new(recent_bytes, at),
            #[cfg(test)]
            without_log: std::sync::atomic::AtomicBool::new(false),
        })))
    }

    /// Stops waiting for the log, for openraft's test suite. Checkpoints need a log, so none is
    /// made.
    #[cfg(test)]
    pub(crate) fn forget_log(&self) {
        self.0.without_log.store(true, Ordering::Relaxed);
    }

    /// The newest view.
    pub(crate) fn view(&self) -> Arc<StateView> {
        self.0.views.newest()
    }

    /// See [`crate::consensus::Consensus::counted_view`].
    pub(crate) async fn counted_view(&self) -> Arc<StateView> {
        let view = self.view();
        if view.known_totals().is_some() {
            return view;
        }
        drop(view);
        let count = async {
            let counting = self.0.counting.clone().lock_owned().await;
            let job = move |shared: &Shared| {
                let _counting = counting;
                let view = shared.views.newest();
                view.totals();
                Ok(view)
            };
            self.on_thread(job).await
        };
        match self.0.env.within(COUNT_LIMIT, count).await {
            Some(Ok(view)) => view,
            _ => self.view(),
        }
    }

    /// Subscribes to the applied position.
    pub(crate) fn applied(&self) -> watch::Receiver<AppliedAt> {
        self.0.applied.subscribe()
    }

    /// See [`crate::consensus::Consensus::deployments`].
    pub(crate) fn deployments(&self) -> watch::Receiver<u64> {
        self.0.deployments.subscribe()
    }

    /// The keys written by recent entries.
    pub(crate) fn recent(&self) -> &Recent {
        &self.0.recent
    }

    /// Position up to which the state is durable.
    pub(crate) fn checkpoint_position(&self) -> Option<LogPosition> {
        self.0.checkpointed.borrow().and_then(|c| c.position())
    }

    /// Bytes applied since the last checkpoint.
    pub(crate) fn dirty_bytes(&self) -> u64 {
        self.0.dirty_bytes.load(Ordering::Relaxed)
    }

    /// Bytes applied since startup.
    pub(crate) fn applied_bytes(&self) -> u64 {
        self.0.applied_bytes.load(Ordering::Relaxed)
    }

    /// Records written or removed since startup.
    pub(crate) fn applied_writes(&self) -> u64 {
        self.0.applied_writes.load(Ordering::Relaxed)
    }

    /// Whether something was applied since the last checkpoint.
    pub(crate) fn is_dirty(&self) -> bool {
        self.view().applied() != self.checkpoint_position()
    }

    /// Resolves some time after something was applied.
    pub(crate) async fn dirtied(&self) {
        self.0.dirty.notified().await;
    }

    /// Resolves some time after a snapshot was installed.
    pub(crate) async fn replaced(&self) {
        self.0.replaced.notified().await;
    }

    /// Measures a further part of the partitions' data between two commits, while entries go into
    /// the write buffer. Returns the time that it took.
    pub(crate) async fn measure(&self) -> io::Result<Duration> {
        let committing = self.0.committing.clone().lock_owned().await;
        let step = move |shared: &Shared| {
            let (_committing, begun) = (committing, shared.env.clock.mono());
            let measured = shared.views.newest().measure();
            let finished = measured.map(|step| shared.state.lock().finish_measurement(step));
            Ok(finished.map(|()| shared.env.clock.mono() - begun))
        };
        self.on_thread(step).await?.map_err(io::Error::other)
    }

    /// Runs a step of a scrub between two commits. Returns also the time that it took.
    pub(crate) async fn scrub(&self, restart: bool) -> io::Result<(ScrubProgress, Duration)> {
        let step = move |shared: &Shared| {
            let (begun, step) = (shared.env.clock.mono(), shared.state.lock().scrub_step());
            Ok((step.run(restart)?, shared.env.clock.mono() - begun))
        };
        self.on_thread(step).await
    }

    /// The checksum at the last sampled entry, if one was applied since the previous call.
    pub(crate) async fn take_sample(&self) -> Option<ChecksumSample> {
        let view = self.0.sampled.lock().take()?;
        let index = view.applied()?.index;
        let compute = move |_: &Shared| Ok(view.try_totals().map(|totals| totals.checksum));
        let checksum = format!("{:032x}", self.on_thread(compute).await.ok()?.ok()?);
        Some(ChecksumSample { index, checksum })
    }

    /// Log entries replayed since startup.
    pub(crate) fn replayed(&self) -> u64 {
        self.0.replayed.load(Ordering::Relaxed)
    }

    /// Last index in the log when it was opened.
    pub(crate) fn replay_until(&self) -> Option<u64> {
        self.0.replay_until
    }

    /// Sizes and counters, as of the last checkpoint or install.
    pub(crate) fn stats(&self) -> StateStats {
        match self.0.state.try_lock() {
            Some(state) => {
                let fresh = state.committed_stats();
                *self.0.stats.lock() = fresh.clone();
                fresh
            }
            None => self.0.stats.lock().clone(),
        }
    }

    /// Resizes the value cache on the state thread.
    pub(crate) async fn resize_value_cache(&self, bytes: u64) {
        let resize = move |shared: &Shared| {
            shared.state.lock().resize_value_cache(bytes);
            Ok(())
        };
        // A failure has already stopped the node.
        let _ = self.on_thread(resize).await;
    }

    /// Age of the oldest view still in use, in milliseconds.
    pub(crate) fn oldest_view_ms(&self) -> u64 {
        self.0.views.oldest_age_ms(self.0.env.clock.mono().ms())
    }

    /// Makes everything applied so far durable, after the log. Entries are applied meanwhile.
    pub(crate) async fn checkpoint(&self) -> io::Result<Checkpointed> {
        let wanted = self.view().applied();
        let _preparing = self.0.preparing.lock().await;
        if self.checkpoint_position() < wanted {
            self.write_out().await?;
        }
        // The jobs own these guards, because they go on if this future is dropped.
        let file = self.0.file.clone().lock_owned().await;
        let turn = self.0.turn.clone().lock_owned().await;
        let applied = self.view().applied();
        let current = *self.0.checkpointed.borrow();
        let is_damaged = self.view().damage().is_some();
        if let Some(current) = current.filter(|c| c.position() >= wanted && !is_damaged) {
            return Ok(current);
        }
        #[cfg(test)]
        if let Some(current) = current.filter(|_| self.0.without_log.load(Ordering::Relaxed)) {
            return Ok(current);
        }
        let log = loop {
            let flushed = self.0.log.flush().await?;
            if flushed.position() >= applied || has_bug(Bug::CheckpointAheadOfLog) {
                break flushed;
            }
            self.0.env.sleep(LOG_WAIT).await;
        };
        let begin = move |shared: &Shared| {
            let _turn = turn;
            shared.dirty_bytes.store(0, Ordering::Relaxed);
            Ok((shared.state.lock().begin_checkpoint(log)?, file))
        };
        let (checkpoint, file) = self.on_thread(begin).await?;
        let write = move |shared: &Shared| {
            if let Some(checkpoint) = checkpoint {
                let begun = shared.env.clock.mono();
                let written = checkpoint.write();
                shared.state.lock().finish_checkpoint(written)?;
                shared
                    .env
                    .probe
                    .checkpointed(shared.env.clock.mono() - begun);
            }
            let made = shared.state.lock().checkpointed();
            shared.checkpointed.send_replace(Some(made));
            drop(file);
            Ok(made)
        };
        self.run_on(ThreadId::Image, write).await
    }

    /// Writes the pages of earlier commits to the disk while commits go on. A checkpoint stops
    /// them, and would take seconds for those pages on a network volume.
    async fn write_out(&self) -> io::Result<()> {
        let Some(cache) = self.view().file_cache() else {
            return Ok(());
        };
        let mut before = u64::MAX;
        // Commits slow down so that each pass halves the rest, until that is only a few commits.
        while (MIN_WRITE_OUT_BYTES..before / 4 * 3).contains(&cache.unwritten_bytes()) {
            before = cache.unwritten_bytes();
            let cache = cache.clone();
            let written = self.run_on(ThreadId::Image, move |_| Ok(cache.write_out()));
            let failed = |error| self.fail(format!("cannot write state.redb: {error}"));
            written.await?.map_err(failed)?;
        }
        Ok(())
    }

    /// Returns proof that the state is durable through `index`, checkpointing if necessary. Waits
    /// if `index` is not applied yet, since a snapshot may be about to be installed.
    pub(crate) async fn checkpointed_upto(&self, index: u64) -> io::Result<Checkpointed> {
        let mut applied = self.applied();
        loop {
            let current = *self.0.checkpointed.borrow();
            let past = has_bug(Bug::PurgePastCheckpoint);
            if let Some(current) =
                current.filter(|c| past || c.position().map(|p| p.index) >= Some(index))
            {
                return Ok(current);
            }
            if applied.borrow_and_update().position.map(|p| p.index) >= Some(index) {
                self.checkpoint().await?;
            } else if applied.changed().await.is_err() {
                return Err(io::Error::other("the state is closed"));
            }
        }
    }

    /// Commits the write buffer in the background, after the previous commit. The caller holds
    /// `turn`, and all other writes to the file queue behind the commit on the state thread.
    async fn start_commit(&self) -> io::Result<()> {
        let committing = self.0.committing.clone().lock_owned().await;
        let Some(commit) = self.0.state.lock().begin_commit() else {
            return Ok(());
        };
        let store = self.clone();
        let write = move |_: &mut ThreadLocal| {
            let written = commit.write();
            let finished = store.0.state.lock().finish_commit(written);
            if let Err(fatal) = finished {
                store.fail(fatal);
            }
            drop(committing);
        };
        let queued = self.0.env.lanes.submit(ThreadId::State, Box::new(write));
        queued.map_err(|gone| self.fail(gone))
    }

    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Shared) -> Result<T, flower_store::Fatal> + Send + 'static,
    ) -> io::Result<T> {
        self.run_on(ThreadId::State, work).await
    }

    async fn run_on<T: Send + 'static>(
        &self,
        thread: ThreadId,
        work: impl FnOnce(&Shared) -> Result<T, flower_store::Fatal> + Send + 'static,
    ) -> io::Result<T> {
        let shared = self.0.clone();
        let done = self.0.env.run_on(thread, move || work(&shared)).await;
        done.map_err(|gone| self.fail(gone))?
            .map_err(|fatal| self.fail(fatal))
    }

    /// Stops the node.
    fn fail(&self, why: impl ToString) -> io::Error {
        self.0.env.tasks.fail(Fatal::new(why.to_string()));
        io::Error::other(why.to_string())
    }

    /// The latest state as a snapshot. Nothing is pinned until a snapshot is requested.
    fn snapshot(&self) -> io::Result<SmSnapshotOf<Types, Self>> {
        let view = self.view();
        let meta = SnapshotMeta {
            last_log_id: view.applied().map(log_id),
            last_membership: stored_membership(view.membership())?,
        };
        Ok(Snapshot {
            meta,
            snapshot: SnapshotBody::Outgoing(view),
        })
    }
}

fn applied_at(view: &StateView) -> AppliedAt {
    AppliedAt {
        position: view.applied(),
        revision: view.revision(),
    }
}

impl Shared {
    /// Records the entries' keys before they are applied, so that no view shows an unrecorded
    /// write.
    fn note(&self, entries: &[ToApply]) {
        let index = |entry: &ToApply| entry.position.index;
        let deploys =
            |entry: &&ToApply| matches!(&entry.payload, Payload::Entry(e) if e.kind.may_deploy());
        if let Some(entry) = entries.iter().rfind(deploys) {
            self.deployments.send_replace(index(entry));
        }
        self.recent.with(|ring| {
            for entry in entries {
                match &entry.payload {
                    Payload::Entry(payload) => ring.note(Written::of(index(entry), payload)),
                    Payload::Blank | Payload::Membership(_) => ring.pass(index(entry)),
                }
            }
        });
    }

    /// Applies entries with `step`, and returns whether the write buffer is full.
    fn apply(&self, entries: Vec<ToApply>, step: ApplyFn) -> Result<bool, flower_store::Fatal> {
        self.note(&entries);
        let mut state = self.state.lock();
        let mut bytes = 0;
        let mut responders = Vec::with_capacity(entries.len());
        for entry in entries {
            if Some(entry.position.index) <= self.replay_until {
                self.replayed.fetch_add(1, Ordering::Relaxed);
            }
            let applied = step(&mut state, entry.position, &entry.payload)?;
            bytes += applied.bytes;
            self.applied_writes
                .fetch_add(applied.writes as u64, Ordering::Relaxed);
            if entry.position.index.is_multiple_of(SAMPLE_EVERY) && state.view().damage().is_none()
            {
                *self.sampled.lock() = Some(state.view());
            }
            responders.extend(entry.responder);
        }
        let full = state.is_full();
        drop(state);
        self.dirty_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.applied_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.applied.send_replace(applied_at(&self.views.newest()));
        self.dirty.notify_one();
        for responder in responders {
            responder.send(());
        }
        Ok(full)
    }
}

type ApplyFn = fn(&mut State, LogPosition, &Payload) -> Result<Applied, flower_store::Fatal>;

/// Commits a full write buffer before adding the entry, so that no caller waits for the commit of
/// the last entry. It must run on the state thread.
fn commit_and_buffer(
    state: &mut State,
    position: LogPosition,
    payload: &Payload,
) -> Result<Applied, flower_store::Fatal> {
    if let Some(written) = state.begin_commit().map(|commit| commit.write()) {
        state.finish_commit(written)?;
    }
    state.buffer(position, payload)
}

struct ToApply {
    position: LogPosition,
    payload: Payload,
    responder: Option<ApplyResponder<Types>>,
}

/// The entries to apply together, and the size of their patches.
async fn next_batch(
    log: &FlushedLog,
    entries: &mut (impl Stream<Item = io::Result<EntryResponder<Types>>> + Unpin),
) -> io::Result<(Vec<ToApply>, u64)> {
    let (mut batch, mut responders, mut bytes) = (Vec::new(), Vec::new(), 0);
    while batch.len() < APPLY_AT_ONCE
        && bytes < APPLY_BYTES
        && let Some(item) = entries.next().await
    {
        let (entry, responder) = item?;
        bytes += backlog::size(&entry);
        batch.push(entry);
        responders.push(responder);
    }
    let records = backlog::load(log, batch).await?.into_iter().zip(responders);
    let batch = records.map(|(record, responder)| ToApply {
        position: record.position,
        payload: record.payload,
        responder,
    });
    Ok((batch.collect(), bytes))
}

impl RaftStateMachine<Types> for StateStore {
    type SnapshotData = SnapshotBody;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let view = self.view();
        Ok((
            view.applied().map(log_id),
            stored_membership(view.membership())?,
        ))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let mut entries = entries.fuse();
        loop {
            let (batch, bytes) = next_batch(&self.0.log, &mut entries).await?;
            if batch.is_empty() {
                return Ok(());
            }
            let _file = match self.dirty_bytes() + bytes > CHECKPOINT_BUFFER_BYTES {
                true => Some(self.0.file.lock().await),
                false => None,
            };
            let _turn = self.0.turn.lock().await;
            let full = if bytes > INLINE_BYTES {
                self.on_thread(move |shared| shared.apply(batch, commit_and_buffer))
                    .await?
            } else {
                let full = self.0.apply(batch, State::buffer);
                full.map_err(|fatal| self.fail(fatal))?
            };
            if full {
                self.start_commit().await?;
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotBody,
    ) -> io::Result<()> {
        let _file = self.0.file.lock().await;
        let _turn = self.0.turn.lock().await;
        let expected = meta.last_log_id.as_ref().map(position);
        // A snapshot bypasses the entries, so the keys written up to its position are unknown.
        let at = expected.map_or(0, |position| position.index);
        self.0.recent.with(|ring| ring.reset(at));
        let disk = self.0.env.disk.clone();
        let made = self
            .on_thread(move |shared| {
                let (verified, _one) = match snapshot {
                    SnapshotBody::Incoming(verified, one) => (verified, Some(one)),
                    SnapshotBody::Outgoing(view) => {
                        (Verified::copy_of(view, disk, SNAPSHOT_CACHE_BYTES)?, None)
                    }
                };
                let mut state = shared.state.lock();
                let made = verified.install(&mut state)?;
                *shared.stats.lock() = state.committed_stats();
                drop(state);
                shared.dirty_bytes.store(0, Ordering::Relaxed);
                Ok(made)
            })
            .await?;
        if made.position() != expected {
            return Err(io::Error::other(format!(
                "installed a snapshot at {:?}, but expected one at {expected:?}",
                made.position()
            )));
        }
        self.0.replaced.notify_one();
        self.0.checkpointed.send_replace(Some(made));
        self.0.applied.send_replace(applied_at(&self.view()));
        Ok(())
    }

    /// `None` until an entry has been applied.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<SmSnapshotOf<Types, Self>>> {
        let snapshot = self.snapshot()?;
        Ok(snapshot.meta.last_log_id.is_some().then_some(snapshot))
    }
}

/// Page cache size while a snapshot is written.
pub(crate) const SNAPSHOT_CACHE_BYTES: u64 = 16 << 20;

impl RaftSnapshotBuilder<Types> for StateStore {
    type SnapshotData = SnapshotBody;

    /// Writes only a checkpoint and metadata. The snapshot's contents are produced when it is sent.
    async fn build_snapshot(&mut self) -> io::Result<SmSnapshotOf<Types, Self>> {
        if !has_bug(Bug::PurgePastCheckpoint) {
            self.checkpoint().await?;
        }
        self.snapshot()
    }
}

pub(crate) type Raft = openraft::Raft<Types, StateStore>;
