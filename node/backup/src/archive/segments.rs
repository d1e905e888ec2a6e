//! Finds and downloads the log segments of a timeline, for restores, standbys and the second store.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Result, ensure};
use flower_api::limits::MIB;
use flower_runtime::env::Env;
use flower_store::LogRecord;
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{
    chunk::{Chunk, Damaged},
    format::{LOG, Pair},
    store::Folder,
};

/// Most segments start within this many entries of an index that they span.
const LOOK_BACK: u64 = 4_096;
/// Segments that are downloaded ahead of their reader, and their total size.
const SEGMENTS_AHEAD: usize = 32;
const BYTES_AHEAD: u64 = 8 * MIB;
/// The most segments in one page.
const PAGE: usize = 20_000;

/// The ranges and sizes of segments that continue each other.
pub(crate) type Chain = Vec<(Pair, u64)>;

/// The log of a timeline. Its methods look for the entries after `after`, up to `end`, and stop at
/// the first that is missing.
pub(crate) struct Log(Folder);

/// A downloaded segment, which counts against the read-ahead until it is dropped.
pub(crate) struct Segment {
    pub range: Pair,
    pub chunk: Chunk,
    _memory: OwnedSemaphorePermit,
}

impl Log {
    pub fn of(timeline: &Folder) -> Self {
        Self(timeline.child(LOG))
    }

    pub async fn all(&self, after: u64, end: u64) -> Result<Chain> {
        let near = after.saturating_sub(LOOK_BACK);
        let found = self.list(near, after, end, usize::MAX).await?;
        if near == 0 || found.last().map_or(after, |(range, _)| range.1) >= end {
            return Ok(found);
        }
        self.list(0, after, end, usize::MAX).await
    }

    /// The index that one listing finds the log to reach.
    pub async fn reach(&self, after: u64) -> Result<u64> {
        let near = after.saturating_sub(LOOK_BACK);
        let found = self.page_from(near, after, u64::MAX).await?;
        Ok(found.last().map_or(after, |(range, _)| range.1))
    }

    /// The next segments.
    pub async fn page(&self, after: u64, end: u64) -> Result<Chain> {
        let near = after.saturating_sub(LOOK_BACK);
        let found = self.page_from(near, after, end).await?;
        if near == 0 || !found.is_empty() {
            return Ok(found);
        }
        self.page_from(0, after, end).await
    }

    /// Like [`Log::page`], with one listing of the segments that begin at `start` or later.
    pub async fn page_from(&self, start: u64, after: u64, end: u64) -> Result<Chain> {
        self.list(start, after, end, PAGE).await
    }

    async fn list(&self, start: u64, after: u64, end: u64, limit: usize) -> Result<Chain> {
        // A directory is listed in no order.
        let first = Mutex::new(BTreeMap::new());
        let select = |name: &str, size: u64| {
            let range = Pair::parse(name).filter(|range| range.1 > after && range.0 <= end)?;
            let first = &mut *first.lock();
            first.insert(range, size);
            if first.len() > limit {
                first.pop_last();
            }
            None::<()>
        };
        let offset = (start > 0).then(|| Pair(start, 0).segment());
        self.0.list(offset.as_deref(), select).await?;
        Ok(chain(Vec::from_iter(first.into_inner()), after))
    }

    /// Downloads segments in order.
    pub fn read(&self, segments: Vec<(Pair, u64)>) -> BoxStream<'static, Result<Segment>> {
        let log = self.0.clone();
        let budget = Arc::new(Semaphore::new(BYTES_AHEAD as usize));
        // Memory is reserved in order, so that no segment waits for one behind it.
        let reserve = move |(range, size): (Pair, u64)| {
            let reserved = budget
                .clone()
                .acquire_many_owned(size.min(BYTES_AHEAD) as u32);
            async move { (range, reserved.await) }
        };
        let downloads = stream::iter(segments)
            .then(reserve)
            .map(move |(range, memory)| {
                let log = log.clone();
                async move {
                    Ok(Segment {
                        range,
                        chunk: Chunk::fetch(&log, range.segment()).await?,
                        _memory: memory?,
                    })
                }
            });
        downloads.buffered(SEGMENTS_AHEAD).boxed()
    }

    /// The records of a segment, which must be those that its name promises.
    pub async fn decode(&self, env: &Env, segment: Segment) -> Result<Vec<LogRecord>> {
        let decode = |records: &mut Vec<LogRecord>, frame: &[u8]| {
            records.push(LogRecord::decode(frame)?);
            Ok(())
        };
        let range = segment.range;
        let records = segment.chunk.feed(env, Vec::new(), decode).await?;
        let indexes = records.iter().map(|record| record.position.index);
        let path = self.0.path(&range.segment());
        ensure!(
            indexes.eq(range.0..=range.1),
            Damaged(format!("{path} is corrupt: it holds other entries"))
        );
        Ok(records)
    }
}

/// Picks the segments, with their sizes, that continue the log after `after` as far as it is
/// unbroken. Those of successive leaders may overlap.
pub(crate) fn chain(mut segments: Vec<(Pair, u64)>, mut after: u64) -> Chain {
    segments.sort_unstable();
    segments.retain(|(Pair(first, last), _)| {
        let continues = first.saturating_sub(1) <= after && after < *last;
        if continues {
            after = *last;
        }
        continues
    });
    segments
}
