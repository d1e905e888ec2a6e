//! The query cache. A result stays valid until a key in its read set is written. The cache is bounded
//! in bytes and evicts unwatched results first, least recently used first. Watches keep their read
//! sets elsewhere, so an eviction never makes them run again.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use flower_raft::storage::recent::{Ring, Touched};

use super::{
    doorkeeper::Doorkeeper,
    key::{Key, QueryOutcome},
};

/// Estimated overhead of an entry beyond its key, result and read set.
const ENTRY_BYTES: u64 = 256;
/// Results and read sets larger than `1 / LARGEST_PART` of the cache are not stored.
const LARGEST_PART: u64 = 4;

/// Beyond this many entries, an unwatched result is cached only when its query is repeated.
const OPEN_ENTRIES: usize = 4_096;

/// An unwatched result expires once it has not been used for a whole period.
const EXPIRY_PERIOD_MS: u64 = 240_000;
/// The results that expire at a time, which bounds how long calls wait for the cache.
const EXPIRY_BATCH: usize = 1_024;

/// Cache statistics since startup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CacheStats {
    /// Bytes in use.
    pub bytes: u64,
    /// Lookups that found a result.
    pub hits: u64,
    /// Lookups that required an evaluation.
    pub misses: u64,
    /// Results evicted to free memory.
    pub evictions: u64,
}

/// The result of a cache lookup.
#[derive(Debug)]
pub enum CacheLookup {
    /// The result, and a log index at which it is known to be valid.
    Valid(Arc<QueryOutcome>, u64),
    /// The cached result is from a later state.
    Newer,
    /// No valid result is cached.
    Nothing,
}

/// The query cache. Positions are log indexes.
#[derive(Debug)]
pub struct Cache {
    limit: u64,
    /// Boxed, so that spare capacity costs little.
    entries: HashMap<Key, Box<Entry>>,
    /// The eviction order.
    order: BTreeMap<Rank, Key>,
    doorkeeper: Doorkeeper,
    ticks: u64,
    period: Period,
    stats: CacheStats,
}

/// The current expiry period.
#[derive(Debug, Default)]
struct Period {
    start_ms: u64,
    /// The last tick before it.
    start_tick: u64,
    /// The last tick before the previous period.
    expired_tick: u64,
}

/// An entry's eviction class and last use.
type Rank = (EvictionClass, u64);

/// Eviction classes, in eviction order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum EvictionClass {
    /// An unwatched result.
    Result,
    /// A watched result.
    Watched,
}

impl EvictionClass {
    fn of(watched: bool) -> Self {
        match watched {
            true => Self::Watched,
            false => Self::Result,
        }
    }
}

#[derive(Debug)]
struct Entry {
    outcome: Arc<QueryOutcome>,
    deployment: Arc<str>,
    /// The log index of the evaluation.
    at: u64,
    /// The log index through which the outcome is known to be valid.
    holds: u64,
    bytes: u64,
    rank: Rank,
}

impl Cache {
    /// Creates a cache of at most `limit` bytes.
    pub fn new(limit: u64) -> Self {
        Self {
            limit,
            entries: HashMap::new(),
            order: BTreeMap::new(),
            doorkeeper: Doorkeeper::default(),
            ticks: 0,
            period: Period::default(),
            stats: CacheStats::default(),
        }
    }

    /// Cache statistics.
    pub fn stats(&self) -> CacheStats {
        self.stats
    }

    /// The result of `key` under `deployment` for the state that has applied `at`.
    pub fn find(&mut self, key: &Key, deployment: &str, at: u64, ring: &Ring) -> CacheLookup {
        let Some(entry) = self.entries.get_mut(key) else {
            return CacheLookup::Nothing;
        };
        if at < entry.at {
            return CacheLookup::Newer;
        }
        if &*entry.deployment != deployment || !entry.holds_at(at, ring) {
            self.remove(key);
            return CacheLookup::Nothing;
        }
        let found = CacheLookup::Valid(entry.outcome.clone(), entry.holds);
        let (kept, used) = entry.rank;
        // An entry that is far from eviction and expiry need not move to the back of the order.
        let bytes_each = (self.stats.bytes / self.entries.len() as u64).max(1);
        if used <= self.period.start_tick || self.ticks - used >= self.limit / bytes_each / 8 {
            self.rank(key, kept);
        }
        found
    }

    /// Counts a hit or a miss.
    pub fn count(&mut self, hit: bool) {
        match hit {
            true => self.stats.hits += 1,
            false => self.stats.misses += 1,
        }
    }

    /// Stores a result evaluated at `at`, unless it is too large or transient.
    pub fn put(
        &mut self,
        key: &Key,
        deployment: &Arc<str>,
        at: u64,
        outcome: &Arc<QueryOutcome>,
        watched: bool,
    ) {
        let selective = !watched && self.entries.len() >= OPEN_ENTRIES;
        match self.entries.get(key) {
            Some(entry) if entry.at > at => return,
            Some(_) => self.remove(key),
            None if selective && !self.doorkeeper.admits(key) => return,
            None => {}
        }
        let own = key.bytes() * 2 + key.caller.claims().map_or(0, str::len) as u64 + ENTRY_BYTES;
        let bytes = own + outcome.bytes();
        if outcome.reads.is_none() || outcome.is_shaky() || bytes > self.limit / LARGEST_PART {
            return;
        }
        self.ticks += 1;
        let entry = Entry {
            outcome: outcome.clone(),
            deployment: deployment.clone(),
            at,
            holds: at,
            bytes,
            rank: (EvictionClass::of(watched), self.ticks),
        };
        self.stats.bytes += bytes;
        self.order.insert(entry.rank, key.clone());
        self.entries.insert(key.clone(), Box::new(entry));
        self.evict();
    }

    /// Drops all results.
    pub fn clear(&mut self) {
        self.entries.clear();
        self.order.clear();
        self.stats.bytes = 0;
    }

    /// Changes the size limit.
    pub fn resize(&mut self, limit: u64) {
        self.limit = limit;
        self.evict();
    }

    /// Drops unwatched results that are no longer used.
    pub(super) fn expire(&mut self, now_ms: u64) {
        if now_ms >= self.period.start_ms + EXPIRY_PERIOD_MS {
            self.period = Period {
                start_ms: now_ms,
                start_tick: self.ticks,
                expired_tick: self.period.start_tick,
            };
        }
        let last = (EvictionClass::Result, self.period.expired_tick);
        let expired = self.order.range(..=last).take(EXPIRY_BATCH);
        let expired = Vec::from_iter(expired.map(|(_, key)| key.clone()));
        for key in &expired {
            self.remove(key);
        }
        if !expired.is_empty() && self.entries.len() < EXPIRY_BATCH {
            self.entries.shrink_to(EXPIRY_BATCH);
        }
    }

    fn evict(&mut self) {
        while self.stats.bytes > self.limit
            && let Some((_, first)) = self.order.pop_first()
        {
            self.remove(&first);
            self.stats.evictions += 1;
        }
    }

    /// Sets whether `key` is watched.
    pub fn watch(&mut self, key: &Key, watched: bool) {
        self.rank(key, EvictionClass::of(watched));
    }

    fn rank(&mut self, key: &Key, kept: EvictionClass) {
        if let Some(entry) = self.entries.get_mut(key) {
            self.ticks += 1;
            let stored = self.order.remove(&entry.rank);
            entry.rank = (kept, self.ticks);
            self.order.extend(stored.map(|key| (entry.rank, key)));
        }
    }

    fn remove(&mut self, key: &Key) {
        if let Some(entry) = self.entries.remove(key) {
            self.order.remove(&entry.rank);
            self.stats.bytes -= entry.bytes;
        }
    }
}

impl Entry {
    fn holds_at(&mut self, at: u64, ring: &Ring) -> bool {
        if at <= self.holds {
            return true;
        }
        let Some(reads) = &self.outcome.reads else {
            return false;
        };
        let untouched = ring.touched(reads, self.holds, at) == Touched::No;
        if untouched {
            self.holds = at;
        }
        untouched
    }
}

#[cfg(test)]
mod tests;
