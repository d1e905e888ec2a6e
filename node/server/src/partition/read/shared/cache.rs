//! The query cache. A result stays valid until a key in its read set is written. The cache is bounded
//! in bytes and evicts unwatched results first, least recently used first. A watched query keeps its
//! read set after its result is evicted, so that it need not be evaluated after every write.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use super::{
    doorkeeper::Doorkeeper,
    key::{Key, QueryOutcome},
};
use crate::consensus::storage::recent::{Ring, Touched};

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
    /// A watched query whose result was evicted. Accounts for its read set in the hub.
    Reads,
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
    /// `None` once only the read set is kept.
    outcome: Option<Arc<QueryOutcome>>,
    deployment: Arc<str>,
    /// The log index of the evaluation.
    at: u64,
    /// The log index through which the outcome is known to be valid.
    holds: u64,
    bytes: u64,
    /// The size without the result.
    bare: u64,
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
        let Some(outcome) = entry.outcome.clone() else {
            return CacheLookup::Nothing;
        };
        if at < entry.at {
            return CacheLookup::Newer;
        }
        if &*entry.deployment != deployment || !entry.holds_at(&outcome, at, ring) {
            self.release(key);
            return CacheLookup::Nothing;
        }
        let ((kept, used), holds) = (entry.rank, entry.holds);
        // An entry that is far from eviction and expiry need not move to the back of the order.
        let bytes_each = (self.stats.bytes / self.entries.len() as u64).max(1);
        if used <= self.period.start_tick || self.ticks - used >= self.limit / bytes_each / 8 {
            self.rank(key, kept);
        }
        CacheLookup::Valid(outcome, holds)
    }

    /// Counts a hit or a miss.
    pub fn count(&mut self, hit: bool) {
        match hit {
            true => self.stats.hits += 1,
            false => self.stats.misses += 1,
        }
    }

    /// Stores a result evaluated at `at`, or only its read set if the result is too large or
    /// transient. Returns the queries that were dropped entirely, which may include this one.
    pub fn put(
        &mut self,
        key: &Key,
        deployment: &Arc<str>,
        at: u64,
        outcome: &Arc<QueryOutcome>,
        watched: bool,
    ) -> Vec<Key> {
        self.store(key, deployment, at, outcome, EvictionClass::of(watched))
    }

    /// Accounts for the read set of a watched query whose result is cached under another key.
    pub(super) fn put_reads(
        &mut self,
        key: &Key,
        deployment: &Arc<str>,
        at: u64,
        outcome: &Arc<QueryOutcome>,
    ) -> Vec<Key> {
        self.store(key, deployment, at, outcome, EvictionClass::Reads)
    }

    fn store(
        &mut self,
        key: &Key,
        deployment: &Arc<str>,
        at: u64,
        outcome: &Arc<QueryOutcome>,
        kept: EvictionClass,
    ) -> Vec<Key> {
        let watched = kept != EvictionClass::Result;
        let selective = !watched && self.entries.len() >= OPEN_ENTRIES;
        match self.entries.get(key) {
            Some(entry) if entry.at > at => return Vec::new(),
            Some(_) => drop(self.remove(key)),
            None if selective && !self.doorkeeper.admits(key) => return Vec::new(),
            None => {}
        }
        let Some(reads) = &outcome.reads else {
            return vec![key.clone()];
        };
        let own = key.bytes() * 2 + key.caller.claims().map_or(0, str::len) as u64 + ENTRY_BYTES;
        let (bytes, bare) = (own + outcome.bytes(), own + reads.bytes());
        let largest = self.limit / LARGEST_PART;
        let least = if watched { bare } else { bytes };
        if least > largest {
            return vec![key.clone()];
        }
        self.ticks += 1;
        let entry = Entry {
            outcome: Some(outcome.clone()),
            deployment: deployment.clone(),
            at,
            holds: at,
            bytes,
            bare,
            rank: (EvictionClass::of(watched), self.ticks),
        };
        self.insert(key, Box::new(entry));
        if bytes > largest || outcome.is_shaky() || kept == EvictionClass::Reads {
            self.release(key);
        }
        self.evict()
    }

    /// Changes the size limit. Returns the queries that were evicted entirely.
    pub fn resize(&mut self, limit: u64) -> Vec<Key> {
        self.limit = limit;
        self.evict()
    }

    /// Drops unwatched results that are no longer used, and returns their queries.
    pub(super) fn expire(&mut self, now_ms: u64) -> Vec<Key> {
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
        expired
    }

    fn evict(&mut self) -> Vec<Key> {
        let mut gone = Vec::new();
        while self.stats.bytes > self.limit
            && let Some((rank, first)) = self.order.first_key_value()
        {
            let (kept, first) = (rank.0, first.clone());
            if kept == EvictionClass::Reads {
                self.remove(&first);
            } else {
                self.release(&first);
                self.stats.evictions += 1;
            }
            if kept != EvictionClass::Watched {
                gone.push(first);
            }
        }
        gone
    }

    /// Sets whether `key` is watched.
    pub fn watch(&mut self, key: &Key, watched: bool) {
        match self.entries.get(key).map(|entry| entry.rank.0) {
            Some(EvictionClass::Reads) if !watched => drop(self.remove(key)),
            Some(EvictionClass::Reads) | None => {}
            Some(_) => self.rank(key, EvictionClass::of(watched)),
        }
    }

    /// Evicts a result, but keeps the read set of a watched query.
    fn release(&mut self, key: &Key) {
        let entry = self.remove(key);
        if let Some(mut entry) = entry.filter(|entry| entry.rank.0 != EvictionClass::Result) {
            entry.outcome = None;
            entry.bytes = entry.bare;
            entry.rank.0 = EvictionClass::Reads;
            self.insert(key, entry);
        }
    }

    fn rank(&mut self, key: &Key, kept: EvictionClass) {
        self.ticks += 1;
        if let Some(entry) = self.entries.get_mut(key) {
            let stored = self.order.remove(&entry.rank);
            entry.rank = (kept, self.ticks);
            self.order.extend(stored.map(|key| (entry.rank, key)));
        }
    }

    fn insert(&mut self, key: &Key, entry: Box<Entry>) {
        self.stats.bytes += entry.bytes;
        self.order.insert(entry.rank, key.clone());
        self.entries.insert(key.clone(), entry);
    }

    fn remove(&mut self, key: &Key) -> Option<Box<Entry>> {
        let entry = self.entries.remove(key)?;
        self.order.remove(&entry.rank);
        self.stats.bytes -= entry.bytes;
        Some(entry)
    }
}

impl Entry {
    fn holds_at(&mut self, outcome: &QueryOutcome, at: u64, ring: &Ring) -> bool {
        if at <= self.holds {
            return true;
        }
        let Some(reads) = &outcome.reads else {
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
