//! The watch hub: a pure state machine that tracks each watch's queries and the results sent to it.
//!
//! Its inputs are writes and evaluation outcomes. Its outputs are the invalidated watches and the
//! contents of their updates. It evaluates and sends nothing itself. Positions are log indexes.

mod invalidation;
mod reruns;
mod sent;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use flower_api::Revision;
use flower_runtime::memory::Account;

use super::{
    key::{Etag, Key, QueryOutcome},
    read_sets::{Id, ReadSetStats, ReadSets},
};

/// Identifies a watch on this node.
pub type Number = u128;

/// Estimated overhead of a watched query beyond its key and id.
const SUBSCRIPTION_BYTES: u64 = 320;
/// The hub's limits.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Concurrent watches.
    pub watches: usize,
    /// Queries per watch.
    pub queries: usize,
    /// Total bytes of ids, keys and their overhead.
    pub bytes: u64,
}

/// A watch's subscription to one query.
#[derive(Debug, Clone)]
pub struct WatchedQuery {
    /// The client's id for the query.
    pub id: Arc<str>,
    /// The query.
    pub key: Key,
    /// The ETag of the result that the client already has.
    pub has: Option<Etag>,
}

/// Why a watch or a query was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refused {
    /// The limit on open watches is reached.
    Watches(usize),
    /// The watch would have too many queries.
    Queries(usize),
    /// All watches together would exceed this many bytes.
    Bytes(u64),
    /// Two queries have the same id.
    Twice(Arc<str>),
    /// There is no such query to remove.
    Unknown(Arc<str>),
    /// There is no such watch.
    Gone,
}

/// A changed outcome to send to a watch.
#[derive(Debug, Clone)]
pub struct ChangedResult {
    /// Id of the query.
    pub id: Arc<str>,
    /// Its outcome.
    pub outcome: Arc<QueryOutcome>,
}

/// The state of all watches on this node.
#[derive(Debug)]
pub struct Hub {
    bounds: Bounds,
    watches: BTreeMap<Number, Watch>,
    queries: BTreeMap<Id, Distinct>,
    ids: BTreeMap<Key, Id>,
    last_id: Id,
    read_sets: ReadSets,
    /// Queries with an unknown read set, which any write invalidates.
    untracked: BTreeSet<Id>,
    /// Failed queries and their retry times, in milliseconds.
    retries: BTreeMap<Id, u64>,
    reruns: reruns::Reruns,
    /// Writes through this index have been processed.
    marked: u64,
    revision: Revision,
    bytes: u64,
}

#[derive(Debug, Default)]
struct Watch {
    names: BTreeMap<Arc<str>, Id>,
    subscriptions: BTreeMap<Id, Subscription>,
    /// Queries whose result may differ from the one sent.
    due: BTreeSet<Id>,
    /// Those that time has outdated since the watch began its update, which thus does not settle them.
    outdated: BTreeSet<Id>,
    /// The revision that the watch has reached, through an update or because nothing changed.
    at: Revision,
    /// The index through which the client has seen everything. No update may show an earlier state.
    stepped: u64,
    begun: bool,
}

/// One watch's state for one query.
#[derive(Debug, Default)]
struct Subscription {
    /// The index at which the outcome sent is valid; `None` until one is sent.
    as_of: Option<u64>,
    /// The ETag last sent under each id.
    sent: BTreeMap<Arc<str>, Option<Etag>>,
}

#[derive(Debug)]
struct Distinct {
    key: Key,
    watchers: BTreeSet<Number>,
    /// Whether there has never been memory for its exact read set.
    is_refused: bool,
    /// The index of the latest evaluation.
    at: u64,
    /// The index from which the outcome may differ.
    touched: u64,
    /// Whether it is known to be due in all its watches, so that a further write need not visit them.
    is_due_for_all: bool,
    /// The earliest retry time.
    retry_at: u64,
    /// Consecutive transient failures.
    failures: u32,
}

impl Hub {
    /// Creates a hub for a state that has applied `at`.
    pub fn new(bounds: Bounds, at: u64, revision: Revision) -> Self {
        Self {
            bounds,
            watches: BTreeMap::new(),
            queries: BTreeMap::new(),
            ids: BTreeMap::new(),
            last_id: 0,
            read_sets: ReadSets::default(),
            untracked: BTreeSet::new(),
            retries: BTreeMap::new(),
            reruns: reruns::Reruns::default(),
            marked: at,
            revision,
            bytes: 0,
        }
    }

    /// Makes a new hub reserve its read sets from an account.
    pub(crate) fn with_account(self, account: Account) -> Self {
        let read_sets = ReadSets::new(account);
        Self { read_sets, ..self }
    }

    pub(crate) fn read_set_stats(&self) -> ReadSetStats {
        self.read_sets.stats()
    }

    /// Makes the large read sets coarse, and returns their number.
    pub(crate) fn coarsen_large(&mut self) -> usize {
        self.read_sets.coarsen_large()
    }

    /// The memory that a new query lacks for its read set. It then fails, and is retried,
    /// because many coarse read sets would make every write expensive.
    pub(crate) fn lacking_bytes(&self, key: &Key) -> Option<u64> {
        let query = *self.ids.get(key)?;
        let is_refused = self.queries.get(&query)?.is_refused;
        is_refused.then(|| self.read_sets.denied_bytes(query))
    }

    /// Changes the limits for later watches and queries.
    pub(crate) fn set_bounds(&mut self, bounds: Bounds) {
        self.bounds = bounds;
    }

    /// The index through which writes have been processed.
    pub fn marked(&self) -> u64 {
        self.marked
    }
    /// The number of open watches.
    pub fn watches(&self) -> usize {
        self.watches.len()
    }
    /// The number of distinct watched queries.
    pub fn queries(&self) -> usize {
        self.queries.len()
    }
    /// Total bytes of ids, keys and their overhead.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
    /// The number of queries in a watch; `None` if it is closed.
    pub fn size(&self, number: Number) -> Option<usize> {
        self.watches.get(&number).map(|watch| watch.names.len())
    }
    /// Whether `key` is watched.
    pub fn watched(&self, key: &Key) -> bool {
        self.ids.contains_key(key)
    }
    /// All watches.
    pub fn numbers(&self) -> impl Iterator<Item = Number> + '_ {
        self.watches.keys().copied()
    }

    /// Opens a watch whose client is up to date through revision `at`.
    ///
    /// # Errors
    /// See [`Refused`]. The hub is then unchanged.
    pub fn open(
        &mut self,
        number: Number,
        subscriptions: &[WatchedQuery],
        at: Revision,
    ) -> Result<(), Refused> {
        if self.watches.len() >= self.bounds.watches {
            return Err(Refused::Watches(self.bounds.watches));
        }
        self.check(&BTreeSet::new(), 0, subscriptions)?;
        let watch = Watch {
            at,
            // The client may have seen that state on another node, but it is applied here by now.
            stepped: if at > Revision(0) { self.marked } else { 0 },
            ..Watch::default()
        };
        self.watches.insert(number, watch);
        for ask in subscriptions {
            self.add(number, ask);
        }
        Ok(())
    }

    /// Removes queries from a watch, then adds others. Returns the queries that are no longer
    /// watched.
    ///
    /// # Errors
    /// See [`Refused`]. The hub is then unchanged.
    pub fn change(
        &mut self,
        number: Number,
        remove: &[Arc<str>],
        add: &[WatchedQuery],
    ) -> Result<Vec<Key>, Refused> {
        let watch = self.watches.get(&number).ok_or(Refused::Gone)?;
        let mut names: BTreeSet<Arc<str>> = watch.names.keys().cloned().collect();
        let mut freed = 0;
        for id in remove {
            if !names.remove(id) {
                return Err(Refused::Unknown(id.clone()));
            }
            freed += watch
                .names
                .get(id)
                .and_then(|query| self.queries.get(query))
                .map_or(0, |query| cost(id, &query.key));
        }
        self.check(&names, freed, add)?;
        let mut left: Vec<Key> = remove
            .iter()
            .filter_map(|id| self.remove(number, id))
            .collect();
        for ask in add {
            self.add(number, ask);
        }
        left.retain(|key| !self.watched(key));
        Ok(left)
    }

    /// Closes a watch. Returns the queries that are no longer watched.
    pub fn close(&mut self, number: Number) -> Vec<Key> {
        let names = self
            .watches
            .get(&number)
            .map(|w| w.names.keys().cloned().collect());
        let names: Vec<Arc<str>> = names.unwrap_or_default();
        let mut left = Vec::new();
        for id in names {
            left.extend(self.remove(number, &id));
        }
        self.watches.remove(&number);
        left
    }

    fn check(
        &self,
        names: &BTreeSet<Arc<str>>,
        freed: u64,
        add: &[WatchedQuery],
    ) -> Result<(), Refused> {
        let most = self.bounds.queries;
        if names.len() + add.len() > most {
            return Err(Refused::Queries(most));
        }
        let mut names = names.clone();
        let mut bytes = self.bytes.saturating_sub(freed);
        for ask in add {
            if !names.insert(ask.id.clone()) {
                return Err(Refused::Twice(ask.id.clone()));
            }
            bytes += cost(&ask.id, &ask.key);
        }
        match bytes > self.bounds.bytes {
            true => Err(Refused::Bytes(self.bounds.bytes)),
            false => Ok(()),
        }
    }

    fn add(&mut self, number: Number, ask: &WatchedQuery) {
        let query = match self.ids.get(&ask.key) {
            Some(query) => *query,
            None => self.distinct(&ask.key),
        };
        let Some(watch) = self.watches.get_mut(&number) else {
            return;
        };
        if let Some(distinct) = self.queries.get_mut(&query) {
            distinct.watchers.insert(number);
        }
        watch.names.insert(ask.id.clone(), query);
        let subscription = watch.subscriptions.entry(query).or_default();
        subscription.as_of = None;
        subscription.sent.insert(ask.id.clone(), ask.has);
        watch.due.insert(query);
        self.bytes += cost(&ask.id, &ask.key);
    }

    fn distinct(&mut self, key: &Key) -> Id {
        self.last_id += 1;
        let query = self.last_id;
        self.ids.insert(key.clone(), query);
        let distinct = Distinct {
            key: key.clone(),
            watchers: BTreeSet::new(),
            is_refused: false,
            at: 0,
            touched: self.marked,
            is_due_for_all: false,
            retry_at: 0,
            failures: 0,
        };
        self.queries.insert(query, distinct);
        self.untracked.insert(query);
        query
    }

    /// Returns the query's key if it is no longer watched.
    fn remove(&mut self, number: Number, id: &Arc<str>) -> Option<Key> {
        let watch = self.watches.get_mut(&number)?;
        let query = watch.names.remove(id)?;
        let distinct = self.queries.get_mut(&query)?;
        self.bytes = self.bytes.saturating_sub(cost(id, &distinct.key));
        let subscription = watch.subscriptions.get_mut(&query)?;
        subscription.sent.remove(id);
        if !subscription.sent.is_empty() {
            return None;
        }
        watch.subscriptions.remove(&query);
        watch.due.remove(&query);
        distinct.watchers.remove(&number);
        if !distinct.watchers.is_empty() {
            return None;
        }
        let distinct = self.queries.remove(&query)?;
        self.read_sets.remove(query);
        self.untracked.remove(&query);
        self.retries.remove(&query);
        self.reruns.remove(query);
        self.ids.remove(&distinct.key);
        Some(distinct.key)
    }

    /// Whether a watch has invalidated queries or still needs its first update.
    pub(crate) fn has_update(&self, number: Number) -> bool {
        let watch = self.watches.get(&number);
        watch.is_some_and(|watch| !watch.begun || !watch.due.is_empty())
    }

    /// The queries to evaluate for a watch's next update, and the minimum index of their view. That
    /// index covers both the invalidating writes and everything that the client has seen.
    pub fn due(&mut self, number: Number) -> (Vec<Key>, u64) {
        let Some(watch) = self.watches.get_mut(&number) else {
            return (Vec::new(), 0);
        };
        watch.outdated.clear();
        let queries = watch.due.iter().filter_map(|id| self.queries.get(id));
        let mut from = watch.stepped;
        let keys = queries.map(|query| {
            from = from.max(query.touched);
            query.key.clone()
        });
        (keys.collect(), from)
    }

    /// Whether a watch's client waits for the first result of some query.
    pub(crate) fn lacks_result(&self, number: Number) -> bool {
        self.watches.get(&number).is_some_and(|watch| {
            let mut due = watch
                .due
                .iter()
                .filter_map(|id| watch.subscriptions.get(id));
            due.any(|subscription| subscription.as_of.is_none())
        })
    }

    /// The revision that a watch has reached; `None` before its first update.
    pub fn reached(&self, number: Number) -> Option<Revision> {
        let watch = self.watches.get(&number)?;
        watch.begun.then_some(watch.at)
    }

    /// The revision through which nothing has changed for a watch, which is the latest one unless a
    /// query is invalidated. `None` before the first update. Do not call this while an update is
    /// being built, since that may be of an earlier state.
    pub fn same(&mut self, number: Number) -> Option<Revision> {
        let (revision, marked) = (self.revision, self.marked);
        let watch = self.watches.get_mut(&number)?;
        if !watch.begun {
            return None;
        }
        // A failed query that awaits its retry may have changed even though it is not due yet.
        let waits = watch.subscriptions.iter().any(|(query, subscription)| {
            let retries = self.retries.contains_key(query);
            let distinct = self.queries.get(query).filter(|_| retries);
            distinct.is_some_and(|distinct| subscription.as_of < Some(distinct.touched))
        });
        if watch.due.is_empty() && !waits {
            watch.at = watch.at.max(revision);
            watch.stepped = watch.stepped.max(marked);
        }
        Some(watch.at)
    }
}

/// The memory charged for a watched query.
pub(crate) fn cost(id: &Arc<str>, key: &Key) -> u64 {
    id.len() as u64 + key.bytes() + SUBSCRIPTION_BYTES
}

#[cfg(test)]
pub(crate) mod tests;
