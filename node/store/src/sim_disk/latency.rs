//! The file cache of a simulated disk, whose reads take virtual time. That time passes only while a
//! read waits, so tests can count the waits of any code without a clock.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    ops::Range,
    time::{Duration, Instant},
};

use redb::StorageBackend;

use super::{BLOCK, Device, SimDisk, SimFile};
use crate::disk::{
    cache::{Cached, FileCache, QUICK_READ},
    pending::Access,
};

/// A request reads at most this many adjacent blocks.
const REQUEST_BLOCKS: usize = 64;

/// The speed of a simulated disk.
#[derive(Debug, Clone, Copy)]
pub struct Latency {
    /// The duration of one request.
    pub read: Duration,
    /// The number of requests that it serves at once.
    pub queue_depth: usize,
    /// The size of its cache, from which the oldest blocks leave first.
    pub cache_bytes: u64,
}

/// What a simulated disk has read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadStats {
    /// The virtual time that reads have waited.
    pub waited: Duration,
    /// The number of requests.
    pub requests: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The most requests that were unfinished at once.
    pub most_in_flight: usize,
}

/// A file and the number of one of its blocks.
type Block = (usize, u64);

#[derive(Clone)]
pub(super) struct Cache {
    latency: Latency,
    /// When each block has arrived or will.
    arrivals: BTreeMap<Block, Duration>,
    oldest_first: VecDeque<Block>,
    /// When each unfinished request ends, in order.
    in_flight: VecDeque<Duration>,
    stats: ReadStats,
}

fn blocks(file: usize, bytes: &Range<u64>) -> impl Iterator<Item = Block> + use<> {
    (bytes.start / BLOCK..bytes.end.div_ceil(BLOCK)).map(move |number| (file, number))
}

impl Cache {
    fn now(&self) -> Duration {
        self.stats.waited
    }

    fn add(&mut self, block: Block, arrival: Duration) {
        if self.arrivals.insert(block, arrival).is_none() {
            self.oldest_first.push_back(block);
        }
        if self.oldest_first.len() as u64 * BLOCK > self.latency.cache_bytes
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.arrivals.remove(&oldest);
        }
    }

    /// Starts reading the missing blocks, and returns when the last of all will have arrived.
    fn request(&mut self, file: usize, bytes: &Range<u64>) -> Duration {
        let now = self.now();
        self.in_flight.retain(|end| *end > now);
        let (mut missing, mut last) = (Vec::new(), now);
        for block in blocks(file, bytes) {
            match self.arrivals.get(&block) {
                Some(arrival) => last = last.max(*arrival),
                None => missing.push(block),
            }
        }
        let runs = missing.chunk_by(|a, b| a.1 + 1 == b.1);
        for request in runs.flat_map(|run| run.chunks(REQUEST_BLOCKS)) {
            let ahead = self.in_flight.iter().nth_back(self.latency.queue_depth - 1);
            let end = *ahead.unwrap_or(&now) + self.latency.read;
            self.in_flight.push_back(end);
            request.iter().for_each(|block| self.add(*block, end));
            self.stats.requests += 1;
            self.stats.bytes += request.len() as u64 * BLOCK;
            last = last.max(end);
        }
        self.stats.most_in_flight = self.stats.most_in_flight.max(self.in_flight.len());
        last
    }

    /// Returns whether the read has waited.
    fn read(&mut self, file: usize, bytes: &Range<u64>) -> bool {
        let arrival = self.request(file, bytes);
        std::mem::replace(&mut self.stats.waited, arrival) < arrival
    }

    pub fn write(&mut self, file: usize, bytes: &Range<u64>) {
        blocks(file, bytes).for_each(|block| self.add(block, Duration::ZERO));
    }

    pub fn clear(&mut self) {
        self.arrivals.clear();
        self.oldest_first.clear();
    }
}

impl SimDisk {
    /// Gives reads a latency, with an empty cache. Files that are already open do not prefetch.
    pub fn set_latency(&self, latency: Latency) {
        self.device.lock().cache = Some(Cache {
            latency,
            arrivals: BTreeMap::new(),
            oldest_first: VecDeque::new(),
            in_flight: VecDeque::new(),
            stats: ReadStats::default(),
        });
    }

    /// Runs reads that are not the program's own. They neither wait nor change the cache.
    pub fn without_latency<T>(&self, read: impl FnOnce() -> T) -> T {
        let cache = self.device.lock().cache.take();
        let result = read();
        self.device.lock().cache = cache;
        result
    }

    /// What it has read since [`Self::set_latency`].
    pub fn read_stats(&self) -> ReadStats {
        let device = self.device.lock();
        (device.cache.as_ref()).map_or_else(ReadStats::default, |cache| cache.stats)
    }
}

impl SimFile {
    /// Waits for these bytes, unless they are cached.
    pub(super) fn fetch(&self, device: &mut Device, bytes: &Range<u64>) {
        if (device.cache.as_mut()).is_none_or(|cache| cache.read(self.id, bytes)) {
            device.count_if_slow(self.name, Access::Read);
        }
    }
}

impl FileCache for SimFile {
    fn try_read(&self, offset: u64, out: &mut [u8]) -> Cached {
        if self.device.lock().slow.is_some_and(|slow| slow.is_opaque) {
            return Cached::Unknown;
        }
        let bytes = offset..offset + out.len() as u64;
        let has_all = |cache: &Cache| {
            let has = |block| {
                cache
                    .arrivals
                    .get(&block)
                    .is_some_and(|at| *at <= cache.now())
            };
            blocks(self.id, &bytes).all(has)
        };
        if !self.device.lock().cache.as_ref().is_none_or(has_all) {
            return Cached::Miss;
        }
        StorageBackend::read(self, offset, out).map_or(Cached::Unknown, |()| Cached::Hit)
    }

    fn request(&self, bytes: Range<u64>) {
        if let Some(cache) = &mut self.device.lock().cache {
            cache.request(self.id, &bytes);
        }
    }

    fn is_quick(&self) -> bool {
        (self.device.lock().cache.as_ref()).is_some_and(|cache| cache.latency.read < QUICK_READ)
    }

    fn wait(&self, bytes: Range<u64>, _: Instant) {
        self.fetch(&mut self.device.lock(), &bytes);
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        Ok(StorageBackend::read(self, offset, out)?)
    }
}
