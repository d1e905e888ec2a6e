//! openraft's log storage, backed by the store's log.
//!
//! Appended entries are readable immediately. Each flush on the log thread covers all votes and
//! entries that arrived during the previous one, in order, and only then notifies their waiters.
//! `upkeep` decides what to purge.

use std::{
    collections::VecDeque,
    io,
    ops::{Bound, Range, RangeBounds},
    sync::Arc,
    time::Duration,
};

use flower_api::ids::MemberId;
use flower_runtime::env::{Env, Fatal, Mono, ThreadId};
use flower_store::{
    Bounds, Flushed, Log, LogPosition, LogReader, LogRecord,
    sabotage::{self, Bug, Fix, has_bug, is_reverted},
};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use openraft::{
    LogState, OptionalSend, RaftLogReader, storage::IOFlushed, storage::RaftLogStorage,
};
use parking_lot::Mutex;
use rand::Rng;
use tokio::sync::{oneshot, watch};

use super::{backlog::Backlog, state::StateStore};

use crate::storage::votes::Elections;
use crate::types::{
    LogId, Proposed, RaftEntry, Stages, Types, Vote, WireVote, decode, encode, entry, log_id,
    position, record,
};

/// Size limit for the entries that are read at once, to send or to apply. A read has at least one entry.
const READ_BYTES: u64 = 4 << 20;

/// Handle on the log; cheap to clone.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
    behind: PurgeGate,
}

/// The precondition for purging.
#[derive(Clone)]
enum PurgeGate {
    /// A checkpoint of the state.
    State(StateStore),
    /// No precondition: openraft's test suite purges a log that has no state.
    #[cfg(test)]
    Nothing,
}

struct Shared {
    env: Env,
    member: MemberId,
    log: Arc<Log>,
    reader: LogReader,
    backlog: Backlog,
    queue: Mutex<Queue>,
    flushed: watch::Sender<Option<Flushed>>,
    elections: Elections,
}

/// Waiters for the next flush.
#[derive(Default)]
struct Queue {
    waiters: Vec<Waiter>,
    scheduled: bool,
    /// The numbers of flushes scheduled and completed.
    requested: u64,
    ended: u64,
    /// Since when the pending flush has been due, and how long the last one took.
    since: Mono,
    took: Duration,
    /// The end and the duration of the last [`RECENT_FLUSHES`].
    recent: VecDeque<(Mono, Duration)>,
}

const RECENT_FLUSHES: usize = 16;
/// An older flush says nothing about the disk.
const RECENT_TIME: Duration = Duration::from_secs(30);

enum Waiter {
    Append(IOFlushed<Types>, Vec<Arc<Stages>>),
    Done(oneshot::Sender<()>),
}

/// The log's durability interface, which the state store also uses.
#[derive(Clone)]
pub(crate) struct FlushedLog(Arc<Shared>);

impl FlushedLog {
    /// Wraps the newly opened log of `member`.
    pub(crate) fn new(env: &Env, member: MemberId, log: Log) -> Self {
        let reader = log.reader();
        let vote = reader
            .vote()
            .and_then(|bytes| decode::<WireVote>(&bytes).ok());
        sabotage::vote_found(member.0, vote.map(|vote| vote.parts()));
        Self(Arc::new(Shared {
            env: env.clone(),
            member,
            backlog: Backlog::new(log.max_tail_bytes()),
            log: Arc::new(log),
            reader,
            queue: Mutex::default(),
            flushed: watch::Sender::new(None),
            elections: Elections::default(),
        }))
    }

    /// Flushes any pending writes, and returns the durable position.
    pub(crate) async fn flush(&self) -> io::Result<Flushed> {
        let known = *self.0.flushed.borrow();
        if let Some(known) = known.filter(|_| has_bug(Bug::CheckpointAheadOfLog)) {
            return Ok(known);
        }
        let done = self.0.wait_for_flush();
        done.await.map_err(|_| gone(&self.0.env))?;
        self.0
            .flushed
            .borrow()
            .ok_or_else(|| io::Error::other("the log flush returned no position"))
    }

    pub(crate) fn start_journal(&self) {
        let salt = self.0.env.seeds.child("journal").rng().next_u64();
        if let Err(error) = self.0.log.start_journal(&*self.0.env.disk, salt) {
            warn!(%error, "cannot create raft.journal; writes are slower until a restart");
        }
    }

    /// Leaves the whole log in `raft.redb`, where every version can read it.
    pub(crate) async fn close_journal(&self) -> Result<(), Fatal> {
        let log = self.0.log.clone();
        let closed = self
            .0
            .env
            .run_on(ThreadId::Log, move || log.close_journal());
        let closed = closed.await.map_err(|e| Fatal::new(e.to_string()))?;
        closed.map_err(|e| Fatal::new(e.to_string()))
    }

    /// See [`Log::shrink`].
    pub(crate) async fn shrink(&self) -> Result<(), Fatal> {
        let log = self.0.log.clone();
        let shrunk = self.0.env.run_on(ThreadId::Log, move || log.shrink());
        let shrunk = shrunk.await.map_err(|e| Fatal::new(e.to_string()))?;
        shrunk.map_err(|e| Fatal::new(e.to_string()))
    }

    /// The sequence number of the pending flush, if any.
    pub(crate) fn awaited(&self) -> Option<u64> {
        let queue = self.0.queue.lock();
        (queue.ended < queue.requested).then_some(queue.ended)
    }

    /// How long the last flush took, or the pending one has taken if that is more.
    pub(crate) fn flush_time(&self) -> Duration {
        let queue = self.0.queue.lock();
        match queue.ended < queue.requested {
            true => queue.took.max(self.0.env.clock.mono() - queue.since),
            false => queue.took,
        }
    }

    /// The same for the slowest recent flush, since one can take no sync or several.
    pub(crate) fn slowest_flush(&self) -> Duration {
        let (last, now) = (self.flush_time(), self.0.env.clock.mono());
        let queue = self.0.queue.lock();
        let recent = (queue.recent.iter()).filter(|(at, _)| now < *at + RECENT_TIME);
        recent.map(|(_, took)| *took).fold(last, Duration::max)
    }

    /// The elections that this member has saved votes in.
    pub(crate) fn elections(&self) -> &Elections {
        &self.0.elections
    }

    /// See [`Log::release`].
    pub(crate) fn release(&self, index: u64) {
        self.0.log.release(index);
    }

    /// Sizes and bounds.
    pub(crate) fn reader(&self) -> &LogReader {
        &self.0.reader
    }

    pub(super) fn entries(&self) -> Reader {
        self.0.entries()
    }
}

impl Shared {
    fn entries(&self) -> Reader {
        Reader {
            env: self.env.clone(),
            log: self.reader.clone(),
            backlog: self.backlog.clone(),
        }
    }

    fn wait_for_flush(self: &Arc<Self>) -> oneshot::Receiver<()> {
        let (sender, done) = oneshot::channel();
        self.enqueue(Waiter::Done(sender));
        done
    }

    fn enqueue(self: &Arc<Self>, waiter: Waiter) {
        let mut queue = self.queue.lock();
        queue.waiters.push(waiter);
        if queue.scheduled {
            return;
        }
        queue.scheduled = true;
        if queue.ended == queue.requested {
            queue.since = self.env.clock.mono();
        }
        queue.requested += 1;
        drop(queue);
        let shared = self.clone();
        let job = Box::new(move |_: &mut flower_runtime::env::ThreadLocal| shared.flush());
        if let Err(error) = self.env.lanes.submit(ThreadId::Log, job) {
            self.env.tasks.fail(Fatal::new(error.to_string()));
        }
    }

    /// Runs on the log thread. Takes the waiters before flushing, so that the flush covers them
    /// all.
    fn flush(&self) {
        let waiters = {
            let mut queue = self.queue.lock();
            queue.scheduled = false;
            std::mem::take(&mut queue.waiters)
        };
        let begun = self.env.clock.mono();
        let flushed = self.log.flush();
        let (now, mut queue) = (self.env.clock.mono(), self.queue.lock());
        let took = now - queue.since;
        (queue.ended, queue.took, queue.since) = (queue.ended + 1, took, now);
        queue.recent.truncate(RECENT_FLUSHES - 1);
        queue.recent.push_front((now, took));
        drop(queue);
        match flushed {
            Ok(flushed) => {
                self.env.probe.log_flushed(now - begun);
                self.flushed.send_replace(Some(flushed));
                for waiter in waiters {
                    match waiter {
                        Waiter::Append(callback, stages) => {
                            stages.iter().for_each(|s| s.set_flushed());
                            callback.io_completed(Ok(()));
                        }
                        Waiter::Done(sender) => {
                            let _ = sender.send(());
                        }
                    }
                }
            }
            Err(fatal) => {
                for waiter in waiters {
                    if let Waiter::Append(callback, _) = waiter {
                        callback.io_completed(Err(io::Error::other(fatal.to_string())));
                    }
                }
                self.env.tasks.fail(Fatal::new(fatal.to_string()));
            }
        }
    }
}

fn gone(env: &Env) -> io::Error {
    match env.tasks.failure() {
        Some(fatal) => io::Error::other(fatal.to_string()),
        None => io::Error::other("the log thread has stopped"),
    }
}

fn failed(fatal: flower_store::Fatal) -> io::Error {
    io::Error::other(fatal.to_string())
}

impl LogStore {
    pub(crate) fn new(log: FlushedLog, state: StateStore) -> Self {
        Self {
            shared: log.0,
            behind: PurgeGate::State(state),
        }
    }

    /// A log that can be purged without a state, for openraft's test suite.
    #[cfg(test)]
    pub(crate) fn without_state(log: FlushedLog) -> Self {
        Self {
            shared: log.0,
            behind: PurgeGate::Nothing,
        }
    }

    fn committed(&self) -> io::Result<Option<LogPosition>> {
        self.shared
            .reader
            .committed()
            .map(|bytes| decode::<LogPosition>(&bytes))
            .transpose()
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Reader;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let Bounds { purged, last } = self.shared.reader.bounds();
        Ok(LogState {
            last_purged_log_id: purged.map(log_id),
            last_log_id: last.map(log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Reader {
        self.shared.entries()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = WireVote::from(vote);
        self.shared.log.save_vote(encode(&vote));
        if !has_bug(Bug::VoteAfterLog) {
            self.shared.elections.begin_saving(vote);
            let flushed = self.shared.wait_for_flush().await;
            flushed.map_err(|_| gone(&self.shared.env))?;
            (self.shared.elections).end_saving(self.shared.env.clock.mono());
        }
        sabotage::vote_sent(self.shared.member.0, vote.parts());
        Ok(())
    }

    /// Defers the write to the next flush, because openraft's core awaits this call.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.shared
            .log
            .note_committed(committed.map(|id| encode(&position(&id))));
        Ok(())
    }

    /// Ignores a commit index beyond the end of the log, since those entries are missing.
    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let last = self.shared.reader.bounds().last.map(|last| last.index);
        Ok(self
            .committed()?
            .filter(|committed| Some(committed.index) <= last)
            .map(log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut stages = Vec::new();
        let mut records = Vec::new();
        for entry in entries {
            let record = record(&entry);
            let at = record.position;
            records.push(record);
            if let openraft::EntryPayload::Normal(Proposed {
                stages: Some(of), ..
            }) = entry.payload
            {
                stages.push((at, of));
            }
        }
        self.shared.log.append(records);
        let stages = stages
            .into_iter()
            .inspect(|(at, of)| of.set_appended(*at))
            .map(|(_, of)| of)
            .collect();
        self.shared.enqueue(Waiter::Append(callback, stages));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let truncated = match last {
            Some(last) => self.shared.log.truncate_to(position(&last)),
            None => self.shared.log.truncate_after(None),
        };
        truncated.map_err(failed)?;
        // Nothing waits for this flush, but truncated entries must not reappear after a crash.
        drop(self.shared.wait_for_flush());
        Ok(())
    }

    /// Waits until the state is durable through `upto`, then purges the entries. The file shrinks
    /// at the next flush.
    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let upto = position(&upto);
        let behind = match &self.behind {
            PurgeGate::State(state) => state.checkpointed_upto(upto.index).await?,
            #[cfg(test)]
            PurgeGate::Nothing => flower_store::Checkpointed::pretend(upto),
        };
        self.shared.log.purge(upto, &behind).map_err(failed)?;
        drop(self.shared.wait_for_flush());
        Ok(())
    }
}

/// Reads the log for replication and apply.
#[derive(Clone)]
pub(crate) struct Reader {
    env: Env,
    log: LogReader,
    backlog: Backlog,
}

impl RaftLogReader<Types> for Reader {
    /// openraft uses this to replay the log at a start, and to find ids and configurations.
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<RaftEntry>>
    where
        RB: RangeBounds<u64> + Clone + std::fmt::Debug + OptionalSend,
    {
        self.entries_stream(range).await.try_collect().await
    }

    /// openraft collects the whole stream to apply it, so entries may come without their contents.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<RaftEntry>>
    where
        RB: RangeBounds<u64> + Clone + std::fmt::Debug + OptionalSend,
    {
        let Range { start, end } = indexes(&range);
        let end = end.min(self.log.bounds().last.map_or(0, |last| last.index + 1));
        let reader = &*self;
        let chunks = stream::try_unfold(start, move |next| async move {
            if next >= end {
                return Ok(None);
            }
            let read = reader.read(next, end, READ_BYTES).await?;
            // Only the start of the range may have been purged.
            if next != start
                && read
                    .first()
                    .is_none_or(|first| first.log_id.index() != next)
            {
                return Err(io::Error::other(format!("log entry {next} is missing")));
            }
            let next = read.last().map_or(end, |last| last.log_id.index() + 1);
            Ok(Some((stream::iter(read).map(io::Result::Ok), next)))
        });
        (chunks.try_flatten()).map_ok(|entry| reader.backlog.admit(entry))
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        self.log
            .vote()
            .map(|bytes| decode::<WireVote>(&bytes).map(Vote::from))
            .transpose()
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<RaftEntry>> {
        self.read(start, end, READ_BYTES).await
    }
}

fn indexes(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&start) => start,
        Bound::Excluded(&start) => start + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&end) => end.saturating_add(1),
        Bound::Excluded(&end) => end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl Reader {
    async fn read(&self, start: u64, end: u64, max_bytes: u64) -> io::Result<Vec<RaftEntry>> {
        let records = self.records(start..end, max_bytes).await?;
        records.into_iter().map(entry).collect()
    }

    /// Entries that have left memory are read on the thread that reads the log for backups. On the
    /// log thread, they would delay its flushes.
    pub(super) async fn records(
        &self,
        range: Range<u64>,
        max_bytes: u64,
    ) -> io::Result<Vec<LogRecord>> {
        if let Some(records) = self.log.get_in_memory(range.clone(), max_bytes) {
            return Ok(records);
        }
        if is_reverted(Fix::LogReadOffRaftThread) {
            return self.log.get(range, max_bytes).map_err(failed);
        }
        let log = self.log.clone();
        let read = move || log.get(range, max_bytes);
        let done = self.env.run_on(ThreadId::Archive, read).await;
        done.map_err(io::Error::other)?.map_err(failed)
    }
}
