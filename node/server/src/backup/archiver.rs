//! Continuous log archiving. Each round uploads the newly applied entries and then the head.

use std::time::Duration;

use anyhow::Result;
use flower_api::limits::MIB;
use flower_store::{
    LogReader, Payload,
    sabotage::{FeatureBug, Fix, is_injected, is_reverted},
};

use super::{
    catalog::{self, Catalog, Document},
    clock::{ClockRecord, Setback, TOLERANCE_MS},
    format::{self, CLOCK, ChunkWriter, HEAD, Head, LOG, Pair, Point, Run},
    key_history,
    leader::Leader,
    origin::Refusal,
    store::Folder,
};
use crate::{
    consensus::storage::unarchived::ArchiveAttempt,
    env::{Mono, ThreadId},
};

/// How long a refusal stands before the archive is examined again.
const REFUSAL_TTL: Duration = Duration::from_secs(60);

/// How far uploads have come. It is ahead of the head after an interrupted round.
#[derive(Default)]
pub(super) struct Cursor {
    /// The last uploaded entry; `None` in a new archive.
    uploaded: Option<u64>,
    /// Whether the head in memory is known to be the store's. Any failure clears this.
    pub verified: bool,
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

impl Leader {
    pub(super) async fn keep_archiving(&self) {
        loop {
            let next = self.archive.env.tick(self.archive.settings.interval);
            let result = self.archive_log(false).await;
            self.record("log archiving", &mut self.state.lock().log_error, &result);
            self.wake.notify_one();
            tokio::select! {
                biased;
                () = next => {}
                () = self.archive.consensus.retention().archive_wanted(), if result.is_ok() => {}
            }
        }
    }

    /// Archives everything applied. Without `force`, an idle group sends no request between
    /// heartbeats.
    pub(super) async fn archive_log(&self, force: bool) -> Result<()> {
        let cursor = &mut *self.cursor.lock().await;
        let attempt = self.archive.consensus.retention().begin_archive_attempt();
        let result = self.run_round(cursor, force, &attempt).await;
        attempt.finish(result.is_ok());
        self.copier.wake.notify_one();
        self.state.lock().keys.record(&result);
        result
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
            let in_use = self.state.lock().catalog.head.keys.last().cloned();
            self.load_keys(in_use.as_ref().map(|key| &*key.id)).await?;
        }
        let (began, began_ms) = (self.archive.env.clock.mono(), self.now_ms());
        let applied = self.archive.consensus.view().applied().map(|at| at.index);
        let (behind, drilled) = {
            let state = self.state.lock();
            let head = &state.catalog.head;
            (
                head.end().map(|end| end.index) != applied,
                head.drill != state.drill,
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
        let mut state = self.state.lock();
        if !state.catalog.needs_snapshot() {
            state.caught_up_ms = at_ms;
        }
    }

    /// Continues from the head in the store, if the archive is this group's.
    async fn resume(&self, cursor: &mut Cursor) -> Result<()> {
        let now = self.archive.env.clock.mono();
        if self.succeed().await? {
            cursor.refusal = None;
        }
        if let Some((refusal, _)) = cursor.refusal.filter(|(_, until)| now < *until) {
            return Err(refusal.into());
        }
        let timeline = self.archive.timeline().await?;
        let (head, uploaded) = read_or_rebuild_head(&timeline).await?;
        let clock = catalog::read_clock(&timeline).await?;
        let in_use = head.keys.last().map(|key| &*key.id);
        self.load_keys(in_use).await?;
        if let Err(error) = self.claim(head.end()).await {
            cursor.refusal = error
                .downcast_ref::<Refusal>()
                .map(|refusal| (*refusal, now + REFUSAL_TTL));
            return Err(error);
        }
        let mut state = self.state.lock();
        if head.runs != state.catalog.head.runs || head.runs.is_empty() {
            cursor.uploaded = uploaded;
            state.caught_up_ms = head.end().map_or(state.caught_up_ms, Point::time_ms);
        }
        state.drill = state.drill.take().or(head.drill.clone());
        state.catalog.head = head;
        if cursor.stored_clock.replace(clock.clone()).is_none() {
            state.catalog.clock = clock;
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
            let log = archive.consensus.retention().log();
            let read = move || segment(&log, after + 1, index);
            let Some(segment) = archive.env.run_on(ThreadId::Archive, read).await?? else {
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
                .seal(&folder, &name, segment.chunk, &mut Vec::new())
                .await?;
            let bytes = chunk.len() as u64;
            let uploaded = archive.upload(&folder, &name, chunk).await;
            if !is_injected(FeatureBug::UploadErrorIgnored) {
                uploaded?;
            }
            self.copier.uploaded(range, bytes);
            cursor.uploaded = Some(range.1);
            attempt.advance();
        }
        Ok(())
    }

    /// Adds the first key to the head, and stores that before any segment needs the key.
    async fn announce_key(&self, cursor: &Cursor, timeline: &Folder, end: &Point) -> Result<()> {
        let Some(id) = self.state.lock().keys.first_id() else {
            return Ok(());
        };
        let mut head = self.state.lock().catalog.head.clone();
        if head.use_key(&id, Pair(end.index, end.time_ms())) {
            if cursor.uploaded.is_some_and(|uploaded| uploaded < end.index) {
                let encoded = format::encode(&head)?;
                self.archive.upload(timeline, HEAD, encoded).await?;
            }
            self.state.lock().catalog.head.keys = head.keys;
        }
        Ok(())
    }

    async fn advance(&self, cursor: &mut Cursor, attempt: &ArchiveAttempt<'_>) -> Result<()> {
        let archive = &self.archive;
        let timeline = archive.timeline().await?;
        // Read first, so that only a later point can end its period.
        let setback = self.state.lock().setback;
        let now_ms = self.now_ms();
        let end = self.archivable().await?;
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
            let state = self.state.lock();
            let (mut head, mut clock) = (state.catalog.head.clone(), state.catalog.clock.clone());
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
            if let Some(oldest) = state.catalog.manifests.first() {
                let first = oldest.point.index.min(index);
                head.runs.retain(|run| run.end.index >= first);
                head.expire_keys(first);
                clock.expire(first);
            }
            head.drill.clone_from(&state.drill);
            head.heartbeat_ms = Some(heartbeat_ms);
            head.groups = self.remaining_groups()?;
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
        self.state.lock().catalog.head = head;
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
        self.state.lock().catalog.clock = clock.clone();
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
    let select = |name: &str, size| Some((Pair::parse(name)?, size));
    let segments = timeline.child(LOG).list(None, select).await?;
    let chain = catalog::chain(segments, run.end.index);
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

/// Compresses one chunk of the entries from `first` to `last`; `None` if `first` was purged.
fn segment(log: &LogReader, first: u64, last: u64) -> Result<Option<Segment>> {
    let (mut chunk, mut next, mut setback) = (ChunkWriter::new()?, first, None);
    while !chunk.is_full() {
        let records = log.get(next..last + 1, MIB)?;
        if records.first().map(|record| record.position.index) != Some(next) {
            break;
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
    Ok(chunk.finish()?.map(|chunk| Segment {
        range: Pair(first, next - 1),
        chunk,
        setback,
    }))
}
