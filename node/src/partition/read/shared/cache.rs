//! The query cache. A result stays valid until a key in its read set is written. The cache is bounded
//! in bytes and evicts unwatched results first, least recently used first. A watched query keeps its
//! read set after its result is evicted, so that it need not be evaluated after every write.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use super::{
    doorkeeper::Doorkeeper,
    key::{Key, Outcome},
};
use crate::consensus::storage::recent::{Ring, Touched};

/// Estimated bytes of an entry besides key, result and reads.
const ENTRY_BYTES: u64 = 256;
/// A result that takes a larger part of the cache than this is not kept, nor such reads.
const LARGEST_PART: u64 = 4;

/// Beyond this many entries, an unwatched result is cached only when its query is repeated.
const OPEN_ENTRIES: usize = 4_096;

/// Counts since the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CacheStats {
    /// Bytes in use.
    pub bytes: u64,
    /// Results found.
    pub hits: u64,
    /// Results that had to be evaluated.
    pub misses: u64,
    /// Results that made room for others.
    pub evictions: u64,
}

/// What the cache knows for a state.
#[derive(Debug)]
pub enum Found {
    /// The result, and a position at which it is known to hold.
    Valid(Arc<Outcome>, u64),
    /// A result of a later state.
    Newer,
    /// Nothing.
    Nothing,
}

/// The cache. Positions are indexes of the log.
#[derive(Debug)]
pub struct Cache {
    limit: u64,
    /// Boxed, so that spare capacity costs little.
    entries: HashMap<Key, Box<Entry>>,
    /// Who goes first.
    order: BTreeMap<Rank, Key>,
    doorkeeper: Doorkeeper,
    ticks: u64,
    stats: CacheStats,
}

/// What is kept, and when it was last used.
type Rank = (Kept, u64);

/// In the order in which it goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kept {
    /// A result that nobody watches.
    Result,
    /// One that somebody does.
    Watched,
    /// The bytes that a watched query's reads take up in the hub; its result is gone.
    Reads,
}

impl Kept {
    fn of(watched: bool) -> Self {
        match watched {
            true => Self::Watched,
            false => Self::Result,
        }
    }
}

#[derive(Debug)]
struct Entry {
    /// Absent once only the reads are kept.
    outcome: Option<Arc<Outcome>>,
    deployment: Arc<str>,
    /// Evaluated at.
    at: u64,
    /// Known to hold up to.
    holds: u64,
    bytes: u64,
    /// The same without the result.
    bare: u64,
    rank: Rank,
}

impl Cache {
    /// Of at most so many bytes.
    pub fn new(limit: u64) -> Self {
        Self {
            limit,
            entries: HashMap::new(),
            order: BTreeMap::new(),
            doorkeeper: Doorkeeper::default(),
            ticks: 0,
            stats: CacheStats::default(),
        }
    }

    /// Counts.
    pub fn stats(&self) -> CacheStats {
        self.stats
    }

    /// The result of `key` under `deployment` for the state that has applied `at`.
    pub fn find(&mut self, key: &Key, deployment: &str, at: u64, ring: &Ring) -> Found {
        let Some(entry) = self.entries.get_mut(key) else {
            return Found::Nothing;
        };
        let Some(outcome) = entry.outcome.clone() else {
            return Found::Nothing;
        };
        if at < entry.at {
            return Found::Newer;
        }
        if &*entry.deployment != deployment || !entry.holds_at(&outcome, at, ring) {
            self.release(key);
            return Found::Nothing;
        }
        let ((kept, used), holds) = (entry.rank, entry.holds);
        // An entry that is far from eviction need not move to the back of the order.
        let bytes_each = (self.stats.bytes / self.entries.len() as u64).max(1);
        if self.ticks - used >= self.limit / bytes_each / 8 {
            self.rank(key, kept);
        }
        Found::Valid(outcome, holds)
    }

    /// A result was found, or had to be evaluated.
    pub fn count(&mut self, hit: bool) {
        match hit {
            true => self.stats.hits += 1,
            false => self.stats.misses += 1,
        }
    }

    /// Keeps a result evaluated at `at`, if it can, or what it read; of one that may end otherwise
    /// next time, only what it read. Returns the queries of which nothing is kept any more: others
    /// that had to go, or this one.
    pub fn put(
        &mut self,
        key: &Key,
        deployment: &Arc<str>,
        at: u64,
        outcome: &Arc<Outcome>,
        watched: bool,
    ) -> Vec<Key> {
        self.store(key, deployment, at, outcome, Kept::of(watched))
    }

    /// Accounts for the read set of a watched query whose result is cached under another key.
    pub(super) fn put_reads(
        &mut self,
        key: &Key,
        deployment: &Arc<str>,
        at: u64,
        outcome: &Arc<Outcome>,
    ) -> Vec<Key> {
        self.store(key, deployment, at, outcome, Kept::Reads)
    }

    fn store(
        &mut self,
        key: &Key,
        deployment: &Arc<str>,
        at: u64,
        outcome: &Arc<Outcome>,
        kept: Kept,
    ) -> Vec<Key> {
        let watched = kept != Kept::Result;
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
            rank: (Kept::of(watched), self.ticks),
        };
        self.insert(key, Box::new(entry));
        if bytes > largest || outcome.is_shaky() || kept == Kept::Reads {
            self.release(key);
        }
        self.make_room()
    }

    /// Changes the size limit. Returns the queries that were evicted entirely.
    pub fn resize(&mut self, limit: u64) -> Vec<Key> {
        self.limit = limit;
        self.make_room()
    }

    fn make_room(&mut self) -> Vec<Key> {
        let mut gone = Vec::new();
        while self.stats.bytes > self.limit
            && let Some((rank, first)) = self.order.first_key_value()
        {
            let (kept, first) = (rank.0, first.clone());
            if kept == Kept::Reads {
                self.remove(&first);
            } else {
                self.release(&first);
                self.stats.evictions += 1;
            }
            if kept != Kept::Watched {
                gone.push(first);
            }
        }
        gone
    }

    /// Whether somebody watches `key`.
    pub fn watch(&mut self, key: &Key, watched: bool) {
        match self.entries.get(key).map(|entry| entry.rank.0) {
            Some(Kept::Reads) if !watched => drop(self.remove(key)),
            Some(Kept::Reads) | None => {}
            Some(_) => self.rank(key, Kept::of(watched)),
        }
    }

    /// Lets a result go; of one that is watched, what it read stays.
    fn release(&mut self, key: &Key) {
        let entry = self.remove(key);
        if let Some(mut entry) = entry.filter(|entry| entry.rank.0 != Kept::Result) {
            entry.outcome = None;
            entry.bytes = entry.bare;
            entry.rank.0 = Kept::Reads;
            self.insert(key, entry);
        }
    }

    fn rank(&mut self, key: &Key, kept: Kept) {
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
    fn holds_at(&mut self, outcome: &Outcome, at: u64, ring: &Ring) -> bool {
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
