//! Continuous log archiving. Each round uploads the newly applied entries and then the head.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use anyhow::Result;
use flower_api::limits::MIB;
use flower_engine::data::key::meta;
use flower_engine::txn::memory::ORDINARY_WRITE_BYTES;
use flower_group::write::prepare;
use flower_raft::upkeep::unarchived::ArchiveAttempt;
use flower_runtime::{
    env::{Mono, ThreadId},
    memory::{Owner, Reservation},
};
use flower_store::{
    LogReader, Payload,
    sabotage::{Bug, Fix, has_bug, is_reverted},
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    catalog::{self, Catalog, Document},
    clock::{ClockRecord, Setback, TOLERANCE_MS},
    format::{self, CLOCK, ChunkWriter, HEAD, Head, LOG, Pair, Point, Run},
    health::Health,
    inventory::Inventory,
    key_history,
    keys::Keys,
    origin::{Ownership, Refusal},
    segments::Log,
    store::{Folder, SHORT_RETRY, retrying},
    term::Term,
};
use crate::archive::Archive;

/// An entry is in memory as a page of the log, decoded, encoded and compressed.
const ENTRY_COPIES: u64 = 4;
/// How long a refusal stands before the archive is examined again.
const REFUSAL_TTL: Duration = Duration::from_secs(60);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a stopping leader waits for a quorum to confirm that the window extends until now.
const LAST_QUORUM_TIMEOUT: Duration = Duration::from_millis(500);
/// How often the leader checks whether its clock has gone back.
const CLOCK_CHECK: Duration = Duration::from_millis(500);
/// Uploaded segments that are remembered, so that a copy which keeps up needs no listing.
const RECENT_SEGMENTS: usize = 256;

pub(crate) struct Archiver {
    archive: Arc<Archive>,
    term: Arc<Term>,
    ownership: Arc<Ownership>,
    inventory: Arc<Inventory>,
    keys: Arc<Keys>,
    /// Held for a round.
    cursor: tokio::sync::Mutex<Cursor>,
    state: Mutex<State>,
    pub health: Health,
    pub round_ended: Notify,
}

#[derive(Default)]
struct State {
    caught_up_ms: u64,
    /// How far the clock has gone back, if the archive does not know it yet.
    setback: Option<Setback>,
    recent: VecDeque<(Pair, u64)>,
}

/// How far uploads have come. It is ahead of the head after an interrupted round.
#[derive(Default)]
struct Cursor {
    /// The last uploaded entry; `None` in a new archive.
    uploaded: Option<u64>,
    /// Whether the head in memory is known to be the store's. Any failure clears this.
    verified: bool,
    /// The store's clock record, once this term has read it. A failed upload can arrive after a
    /// later one, so from then on the record in memory is the authority.
    stored_clock: Option<ClockRecord>,
    /// A setback that uploaded entries show, until the store's record has it. The leader that wrote
    /// them may have stopped before it could record it.
    setback: Option<Setback>,
    refusal: Option<(Refusal, Mono)>,
    /// When an idle group next writes its head.
    heartbeat_at: Mono,
}

impl Archiver {
    pub fn new(
        archive: &Arc<Archive>,
        term: &Arc<Term>,
        ownership: &Arc<Ownership>,
        inventory: &Arc<Inventory>,
        keys: &Arc<Keys>,
    ) -> Self {
        Self {
            archive: archive.clone(),
            term: term.clone(),
            ownership: ownership.clone(),
            inventory: inventory.clone(),
            keys: keys.clone(),
            cursor: tokio::sync::Mutex::default(),
            state: Mutex::new(State {
                caught_up_ms: archive.now_ms(),
                ..State::default()
            }),
            health: Health::new("log archiving"),
            round_ended: Notify::new(),
        }
    }

    /// When everything was last known to be recoverable, or else the start of the term.
    pub fn caught_up_ms(&self) -> u64 {
        self.state.lock().caught_up_ms
    }

    /// The last segments that this term has uploaded, with their sizes.
    pub fn recent_segments(&self) -> Vec<(Pair, u64)> {
        self.state.lock().recent.clone().into()
    }

    fn remember(&self, range: Pair, bytes: u64) {
        let recent = &mut self.state.lock().recent;
        if recent.len() == RECENT_SEGMENTS {
            recent.pop_front();
        }
        recent.push_back((range, bytes));
    }

    /// Makes the next round start from what the store holds.
    pub async fn distrust_head(&self) {
        self.cursor.lock().await.verified = false;
    }

    /// Extends the window to the present, which also shows that the archive is this group's.
    pub async fn confirm(&self) -> Result<()> {
        retrying(SHORT_RETRY, || self.archive_log(true)).await
    }

    pub async fn run(&self) {
        loop {
            let next = self.archive.env.tick(self.archive.settings.interval);
            let result = self.archive_log(false).await;
            self.health.record(&self.archive, &result);
            self.inventory.changed.notify_one();
            tokio::select! {
                biased;
                () = next => {}
                () = self.archive.consensus.retention().archive_wanted(), if result.is_ok() => {}
            }
        }
    }

    /// Archives everything applied. Without `force`, an idle group sends no request between
    /// heartbeats.
    pub async fn archive_log(&self, force: bool) -> Result<()> {
        let cursor = &mut *self.cursor.lock().await;
        let attempt = self.archive.consensus.retention().begin_archive_attempt();
        let result = self.run_round(cursor, force, &attempt).await;
        attempt.finish(result.is_ok());
        self.round_ended.notify_one();
        self.keys.record(&result);
        result
    }

    /// The archive's points alone would miss a clock that is wrong only between two of them, as
    /// during an outage of the store.
    pub async fn keep_watching_clock(&self) {
        let mut previous_ms = 0;
        loop {
            let stamp_ms = prepare::number(&*self.archive.consensus.view(), meta::STAMP);
            let (high_ms, now_ms) = (
                stamp_ms.unwrap_or(0).max(previous_ms),
                self.archive.now_ms(),
            );
            if let Some(new) = Setback::of(now_ms, high_ms) {
                let known = &mut self.state.lock().setback;
                *known = Setback::span([*known, Some(new)]);
            }
            previous_ms = now_ms;
            self.archive.env.tick(CLOCK_CHECK).await;
        }
    }

    pub async fn flush(&self) {
        let env = &self.archive.env;
        if !self.archive.is_formed() {
            return;
        }
        let give_up_on_quorum = async {
            env.sleep(LAST_QUORUM_TIMEOUT).await;
            self.term.stop();
            env.sleep(FLUSH_TIMEOUT - LAST_QUORUM_TIMEOUT).await;
        };
        tokio::select! {
            _ = self.archive_log(true) => {}
            () = give_up_on_quorum => {}
        }
    }

    async fn run_round(
        &self,
        cursor: &mut Cursor,
        force: bool,
        attempt: &ArchiveAttempt<'_>,
    ) -> Result<()> {
        let resumed = !std::mem::take(&mut cursor.verified);
        if resumed {
            self.resume(cursor).await?;
        } else {
            let in_use = self.inventory.catalog().head.keys.last().cloned();
            self.keys.load(in_use.as_ref().map(|key| &*key.id)).await?;
        }
        let (began, began_ms) = (self.archive.env.clock.mono(), self.archive.now_ms());
        let applied = self.archive.consensus.view().applied().map(|at| at.index);
        let (behind, drilled) = {
            let catalog = self.inventory.catalog();
            let head = &catalog.head;
            (
                head.end().map(|end| end.index) != applied,
                head.drill != self.inventory.drill(),
            )
        };
        if !behind {
            self.caught_up(began_ms);
        }
        if behind || drilled || force || resumed || began >= cursor.heartbeat_at {
            self.advance(cursor, attempt).await?;
            self.caught_up(began_ms);
            cursor.heartbeat_at = began + self.archive.settings.heartbeat();
        }
        cursor.verified = true;
        attempt.catch_up();
        Ok(())
    }

    fn caught_up(&self, at_ms: u64) {
        if !self.inventory.catalog().needs_snapshot() {
            self.state.lock().caught_up_ms = at_ms;
        }
    }

    /// Continues from the head in the store, if the archive is this group's.
    async fn resume(&self, cursor: &mut Cursor) -> Result<()> {
        let now = self.archive.env.clock.mono();
        if self.ownership.succeed().await? {
            cursor.refusal = None;
        }
        if let Some((refusal, _)) = cursor.refusal.filter(|(_, until)| now < *until) {
            return Err(refusal.into());
        }
        let timeline = self.archive.timeline().await?;
        let (head, uploaded) = read_or_rebuild_head(&timeline).await?;
        let clock = catalog::read_clock(&timeline).await?;
        let in_use = head.keys.last().map(|key| &*key.id);
        self.keys.load(in_use).await?;
        if let Err(error) = self.ownership.claim(head.end()).await {
            cursor.refusal = error
                .downcast_ref::<Refusal>()
                .map(|refusal| (*refusal, now + REFUSAL_TTL));
            return Err(error);
        }
        if head.runs != self.inventory.catalog().head.runs || head.runs.is_empty() {
            let mut state = self.state.lock();
            cursor.uploaded = uploaded;
            state.caught_up_ms = head.end().map_or(state.caught_up_ms, Point::time_ms);
        }
        self.inventory.set_head(head);
        if cursor.stored_clock.replace(clock.clone()).is_none() {
            self.inventory.set_clock(clock);
        }
        Ok(())
    }

    /// Uploads the entries up to `index` that are not in the store yet.
    async fn upload_segments(
        &self,
        cursor: &mut Cursor,
        timeline: &Folder,
        index: u64,
        attempt: &ArchiveAttempt<'_>,
    ) -> Result<()> {
        let archive = &self.archive;
        while let Some(after) = cursor.uploaded.filter(|uploaded| *uploaded < index) {
            let Some((segment, _memory)) = self.read_segment(after + 1, index).await? else {
                warn!(
                    after,
                    "log entries were purged before they could be archived; the recoverable \
                     window has a gap until the next snapshot"
                );
                cursor.uploaded = None;
                break;
            };
            if !is_reverted(Fix::SetbackLogged) {
                cursor.setback = Setback::span([cursor.setback, segment.setback]);
            }
            let range = segment.range;
            let (folder, name) = (timeline.child(LOG), range.segment());
            let chunk = self
                .keys
                .seal(&folder, &name, segment.chunk, &mut Vec::new())
                .await?;
            let bytes = chunk.len() as u64;
            let uploaded = archive.upload(&folder, &name, chunk).await;
            if !has_bug(Bug::UploadErrorIgnored) {
                uploaded?;
            }
            self.remember(range, bytes);
            cursor.uploaded = Some(range.1);
            attempt.advance();
        }
        Ok(())
    }

    /// Adds the first key to the head, and stores that before any segment needs the key.
    async fn announce_key(&self, cursor: &Cursor, timeline: &Folder, end: &Point) -> Result<()> {
        let Some(id) = self.keys.first_id() else {
            return Ok(());
        };
        let mut head = self.inventory.catalog().head.clone();
        if head.use_key(&id, Pair(end.index, end.time_ms())) {
            if cursor.uploaded.is_some_and(|uploaded| uploaded < end.index) {
                let encoded = format::encode(&head)?;
                self.archive.upload(timeline, HEAD, encoded).await?;
            }
            self.inventory.set_head(head);
        }
        Ok(())
    }

    /// The next segment, with the memory for a large entry in it; `None` if `first` was purged.
    async fn read_segment(
        &self,
        first: u64,
        last: u64,
    ) -> Result<Option<(Segment, Option<Reservation>)>> {
        let env = &self.archive.env;
        let mut max_bytes = ORDINARY_WRITE_BYTES;
        let mut memory = None;
        loop {
            let log = self.archive.consensus.retention().log();
            let read = move || segment(&log, first, last, max_bytes);
            match env.run_on(ThreadId::Archive, read).await?? {
                Next::Segment(segment) => return Ok(Some((segment, memory))),
                Next::Purged => return Ok(None),
                Next::Large(bytes) => {
                    max_bytes = bytes;
                    memory = Some(env.claim_memory(Owner::Backups, ENTRY_COPIES * bytes).await);
                }
            }
        }
    }

    async fn advance(&self, cursor: &mut Cursor, attempt: &ArchiveAttempt<'_>) -> Result<()> {
        let archive = &self.archive;
        let timeline = archive.timeline().await?;
        // Read first, so that only a later point can end its period.
        let setback = self.state.lock().setback;
        let now_ms = self.archive.now_ms();
        let end = self.term.archivable().await?;
        // If the clock was corrected meanwhile, or the leader is stopping, the point may have only
        // the time of a timestamp that stood still. That must not end a period.
        let is_dated =
            now_ms.abs_diff(end.at_ms) <= TOLERANCE_MS || is_reverted(Fix::PeriodEndDated);
        let index = end.index;
        self.announce_key(cursor, &timeline, &end).await?;
        self.upload_segments(cursor, &timeline, index, attempt)
            .await?;
        let heartbeat_ms = archive.settings.heartbeat().as_millis() as u64;
        let (head, mut clock) = {
            let catalog = self.inventory.catalog();
            let (mut head, mut clock) = (catalog.head.clone(), catalog.clock.clone());
            let all = Setback::span([setback, cursor.setback]);
            if let Some(setback) = all.filter(|_| !is_reverted(Fix::SetbackRecorded)) {
                clock.open(setback);
            }
            clock.observe(head.end(), &end, 2 * heartbeat_ms);
            match head.runs.last_mut().filter(|_| cursor.uploaded.is_some()) {
                Some(run) => run.end = end.clone(),
                None => head.runs.push(Run {
                    after: index,
                    end: end.clone(),
                }),
            }
            if let Some(oldest) = catalog.manifests.first() {
                let first = oldest.point.index.min(index);
                head.runs.retain(|run| run.end.index >= first);
                head.expire_keys(first);
                clock.expire(first);
            }
            head.drill = self.inventory.drill();
            head.corrupt = self.inventory.corrupt();
            head.writer = archive.address();
            head.heartbeat_ms = Some(heartbeat_ms);
            head.groups = self.archive.remaining_groups()?;
            (head, clock)
        };
        // No head may cover a time before the archive knows that it is ambiguous.
        self.save_clock(cursor, &timeline, &clock).await?;
        cursor.setback = None;
        self.state
            .lock()
            .setback
            .take_if(|known| Some(*known) == setback);
        archive
            .upload(&timeline, HEAD, format::encode(&head)?)
            .await?;
        archive.release_log(&head);
        cursor.uploaded = Some(index);
        self.inventory.set_head(head);
        if is_dated
            && clock.may_settle(&end)
            && let Some(store_ms) = timeline.modified_ms(HEAD).await?
        {
            clock.settle(&end, store_ms);
            self.save_clock(cursor, &timeline, &clock).await?;
        }
        Ok(())
    }

    async fn save_clock(
        &self,
        cursor: &mut Cursor,
        timeline: &Folder,
        clock: &ClockRecord,
    ) -> Result<()> {
        if cursor.stored_clock.as_ref() != Some(clock) {
            let encoded = format::encode(clock)?;
            self.archive.upload(timeline, CLOCK, encoded).await?;
            cursor.stored_clock = Some(clock.clone());
        }
        self.inventory.set_clock(clock.clone());
        Ok(())
    }
}

/// The head, and the last entry that is archived. A missing or corrupt head is rebuilt from the
/// snapshots and segments, so that their window is kept.
async fn read_or_rebuild_head(timeline: &Folder) -> Result<(Head, Option<u64>)> {
    if let Some(head) = Document::<Head>::read(timeline, HEAD).await?.found() {
        let uploaded = head.end().map(|end| end.index);
        return Ok((head, uploaded));
    }
    let manifests = Catalog::read(timeline).await?.manifests;
    let Some((first, last)) = manifests.first().zip(manifests.last()) else {
        return Ok((Head::default(), None));
    };
    let run = Run {
        after: first.point.index,
        end: last.point.clone(),
    };
    let chain = Log::of(timeline).all(run.end.index, u64::MAX).await?;
    let uploaded = chain.last().map_or(run.end.index, |(range, _)| range.1);
    let head = Head {
        runs: vec![run],
        keys: key_history::rebuild(&manifests, uploaded),
        ..Head::default()
    };
    Ok((head, Some(uploaded)))
}

/// Consecutive entries, ready to be sealed and uploaded.
struct Segment {
    range: Pair,
    chunk: Vec<u8>,
    /// Present if an entry was written while the leader's clock was behind.
    setback: Option<Setback>,
}

enum Next {
    Segment(Segment),
    Purged,
    /// The first entry has this size, for which no memory is reserved yet.
    Large(u64),
}

/// Compresses one chunk of the entries from `first` to `last`. It ends before any above `max_bytes`.
fn segment(log: &LogReader, first: u64, last: u64, max_bytes: u64) -> Result<Next> {
    let (mut chunk, mut next, mut setback) = (ChunkWriter::new()?, first, None);
    while !chunk.is_full() {
        let records = log.get(next..last + 1, MIB)?;
        if records.first().map(|record| record.position.index) != Some(next) {
            break;
        }
        // An entry above the size of a read comes alone.
        match records[0].size() {
            bytes if bytes <= max_bytes => {}
            bytes if next == first => return Ok(Next::Large(bytes)),
            _ => break,
        }
        for record in records {
            if let Payload::Entry(entry) = &record.payload
                && entry.is_ahead_of_clock()
            {
                setback = Setback::span([setback, Some(Setback::behind(entry.stamp_ms))]);
            }
            chunk.push(&record.encode())?;
            next += 1;
        }
    }
    Ok(chunk.finish()?.map_or(Next::Purged, |chunk| {
        Next::Segment(Segment {
            range: Pair(first, next - 1),
            chunk,
            setback,
        })
    }))
}
