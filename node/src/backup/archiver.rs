//! Continuous log archiving. Each round uploads the newly applied entries and then the head.

use anyhow::{Result, ensure};
use flower_api::limits::MIB;
use flower_store::{LogReader, LogRecord, Payload};

use super::{
    format::{self, ChunkWriter, HEAD, LOG, Pair, Point, Run},
    leader::Leader,
};
use crate::env::LaneId;

/// An idle group rewrites its head once in this many rounds, to extend the window.
const IDLE_ROUNDS: u64 = 5;

/// How far uploads have come. It is ahead of the head after an interrupted round.
pub(super) struct Cursor {
    /// The last uploaded entry; `None` in a new archive.
    uploaded: Option<u64>,
}

impl Leader {
    pub(super) async fn keep_archiving(&self) {
        for round in 0.. {
            let next = self.archive.env.tick(self.archive.settings.interval);
            let failing = self.state.lock().log_error.is_some();
            let result = self.archive_log(failing || round % IDLE_ROUNDS == 0).await;
            self.record("log archiving", &mut self.state.lock().log_error, &result);
            self.wake.notify_one();
            next.await;
        }
    }

    /// Archives everything applied. Without `force`, an idle group sends no request.
    pub(super) async fn archive_log(&self, force: bool) -> Result<()> {
        let mut cursor = self.cursor.lock().await;
        let cursor = match &mut *cursor {
            Some(cursor) => cursor,
            unread => unread.insert(self.resume().await?),
        };
        let began_ms = self.now_ms();
        let applied = self.archive.consensus.view().applied().map(|at| at.index);
        let behind = self.state.lock().catalog.head.end().map(|end| end.index) != applied;
        if !behind {
            self.caught_up(began_ms);
        }
        if behind || force {
            self.advance(cursor).await?;
            self.caught_up(began_ms);
        }
        Ok(())
    }

    fn caught_up(&self, at_ms: u64) {
        let mut state = self.state.lock();
        if !state.catalog.needs_snapshot() {
            state.caught_up_ms = at_ms;
        }
    }

    /// Continues from the head that the previous leader wrote.
    async fn resume(&self) -> Result<Cursor> {
        let head = self.archive.read_head().await?;
        if let Some(end) = head.end() {
            let now = self.current().await?.0;
            let (log, index) = (self.archive.consensus.log(), end.index);
            let read = move || log.get(index..index.saturating_add(1), 0);
            let ours = self.archive.env.run_on(LaneId::Archive, read).await??;
            ensure!(
                end.index <= now.index
                    && end.term <= now.term
                    && ours.iter().all(|record| could_end_at(record, end)),
                "the archive has writes that this group lacks, as happens when its volumes are \
                 rolled back; set FLOWER_BACKUP_URL to a new prefix"
            );
        }
        let mut state = self.state.lock();
        let uploaded = head.end().map(|end| end.index);
        state.caught_up_ms = head.end().map_or(state.caught_up_ms, |end| end.at_ms);
        state.drill.clone_from(&head.drill);
        state.catalog.head = head;
        Ok(Cursor { uploaded })
    }

    async fn advance(&self, cursor: &mut Cursor) -> Result<()> {
        let archive = &self.archive;
        let timeline = archive.timeline().await?;
        let end = self.archivable().await?;
        let index = end.index;
        while let Some(after) = cursor.uploaded.filter(|uploaded| *uploaded < index) {
            let log = archive.consensus.log();
            let read = move || segment(&log, after + 1, index);
            let Some((range, chunk)) = archive.env.run_on(LaneId::Archive, read).await?? else {
                tracing::warn!(
                    after,
                    "log entries were purged before they could be archived; the recoverable \
                     window has a gap until the next snapshot"
                );
                cursor.uploaded = None;
                break;
            };
            archive
                .upload(&timeline.child(LOG), &range.segment(), chunk)
                .await?;
            cursor.uploaded = Some(range.1);
        }
        let head = {
            let state = self.state.lock();
            let mut head = state.catalog.head.clone();
            match head.runs.last_mut().filter(|_| cursor.uploaded.is_some()) {
                Some(run) => run.end = end,
                None => head.runs.push(Run { after: index, end }),
            }
            if let Some(oldest) = state.catalog.manifests.first() {
                head.runs
                    .retain(|run| run.end.index >= oldest.point.index.min(index));
            }
            head.drill.clone_from(&state.drill);
            head
        };
        archive
            .upload(&timeline, HEAD, format::encode(&head)?)
            .await?;
        archive.release_log(&head);
        cursor.uploaded = Some(index);
        self.state.lock().catalog.head = head;
        Ok(())
    }
}

/// Whether `record` can be the entry that produced `point`. A rolled-back group reuses terms and
/// revisions, but its entries are more recent.
fn could_end_at(record: &LogRecord, point: &Point) -> bool {
    let later = matches!(&record.payload, Payload::Entry(entry) if entry.stamp_ms > point.at_ms);
    record.position.term == point.term && !later
}

/// Compresses one chunk of the entries from `first` to `last`; `None` if `first` was purged.
fn segment(log: &LogReader, first: u64, last: u64) -> Result<Option<(Pair, Vec<u8>)>> {
    let (mut chunk, mut next) = (ChunkWriter::new()?, first);
    while !chunk.is_full() {
        let records = log.get(next..last + 1, MIB)?;
        if records.first().map(|record| record.position.index) != Some(next) {
            break;
        }
        for record in records {
            chunk.push(&record.encode())?;
            next += 1;
        }
    }
    Ok(chunk.finish()?.map(|bytes| (Pair(first, next - 1), bytes)))
}
