//! The query registry: the cache, the watch hub and the evaluations in progress. They sit behind
//! one lock, so that they stay consistent with each other. Does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use flower_api::{Revision, wire::Problem};
use flower_raft::storage::recent::Ring;
use tokio::sync::{oneshot, watch};

use super::{
    hub::{Hub, Number, Refused, WatchedQuery},
    key::{Key, QueryOutcome},
    results::{Cache, CacheLookup},
};

/// The maximum number of functions remembered as volatile. The set is cleared when it is full.
const VOLATILE: usize = 10_000;

/// Receives the result of a watch evaluation.
pub(crate) type ResultReceiver = watch::Receiver<Option<Result<FinishedEvaluation, Box<Problem>>>>;

/// One caller's result of a shared evaluation.
pub(crate) type SharedResult = oneshot::Receiver<Result<FinishedEvaluation, Box<Problem>>>;

/// An outcome with its revision and deployment.
#[derive(Debug, Clone)]
pub struct VersionedOutcome {
    /// The outcome.
    pub outcome: Arc<QueryOutcome>,
    /// A revision at which the outcome is valid.
    pub revision: Revision,
    /// Hash of the deployment that produced it.
    pub deployment: Arc<str>,
}

/// The waker of each watch.
pub(crate) type Wakers = BTreeMap<Number, Arc<tokio::sync::Notify>>;
pub(crate) type Invalidated = BTreeSet<Number>;
pub(crate) type ResultSender = watch::Sender<Option<Result<FinishedEvaluation, Box<Problem>>>>;

/// A finished evaluation.
#[derive(Debug, Clone)]
pub struct FinishedEvaluation {
    /// The log index of its view.
    pub at: u64,
    /// Its outcome.
    pub answered: VersionedOutcome,
}

impl FinishedEvaluation {
    /// Whether a call that joined later, and needs index `at` or newer, can use the outcome.
    pub(crate) fn serves(&self, at: u64) -> bool {
        self.at >= at && !self.answered.outcome.is_volatile()
    }
}

/// Cached, watched and in-flight queries.
pub struct QueryRegistry {
    cache: Cache,
    /// The watches and their queries.
    pub hub: Hub,
    /// Evaluations that calls may share.
    running: HashMap<Key, SharedEvaluation>,
    /// Evaluations for watches, by the position of their view.
    queue: BTreeMap<(Key, u64), ResultReceiver>,
    /// Functions that have used the time or a random number.
    volatile: BTreeSet<Arc<str>>,
    last_number: u64,
    wakers: Wakers,
}

struct SharedEvaluation {
    number: u64,
    at: u64,
    callers: Vec<oneshot::Sender<Result<FinishedEvaluation, Box<Problem>>>>,
}

impl SharedEvaluation {
    fn join(&mut self) -> SharedResult {
        let (send, arrival) = oneshot::channel();
        self.callers.push(send);
        arrival
    }
}

/// The next action of a call.
pub(crate) enum Next {
    /// The outcome is cached.
    Known(Arc<QueryOutcome>),
    /// The cache holds a newer outcome, so take a newer view.
    Renew,
    /// Evaluate for this call alone.
    Alone,
    /// Wait for an evaluation in progress.
    Join(SharedResult),
    /// Start the shared evaluation with this number, and wait for it.
    Start(u64, SharedResult),
}

impl QueryRegistry {
    pub(crate) fn new(cache_bytes: u64, hub: Hub) -> Self {
        Self {
            cache: Cache::new(cache_bytes),
            hub,
            running: HashMap::new(),
            queue: BTreeMap::new(),
            volatile: BTreeSet::new(),
            last_number: 0,
            wakers: Wakers::new(),
        }
    }

    /// Cache statistics.
    pub fn cache_stats(&self) -> super::results::CacheStats {
        self.cache.stats()
    }

    /// A successful cached result that is valid at `at`.
    pub(crate) fn cached(
        &mut self,
        key: &Key,
        deployment: &str,
        at: u64,
        ring: &Ring,
    ) -> Option<Arc<QueryOutcome>> {
        if self.volatile.contains(&key.name) {
            return None;
        }
        match self.cache.find(key, deployment, at, ring) {
            CacheLookup::Valid(outcome, _) if outcome.result.is_ok() => {
                self.cache.count(true);
                Some(outcome)
            }
            _ => None,
        }
    }

    /// The next step of a call that needs the outcome at `at` or later. Unless it `leads`, it may
    /// join a shared evaluation but not start one.
    pub(crate) fn next(
        &mut self,
        key: &Key,
        deployment: &str,
        at: u64,
        ring: &Ring,
        leads: bool,
    ) -> Next {
        if self.volatile.contains(&key.name) {
            return Next::Alone;
        }
        match self.cache.find(key, deployment, at, ring) {
            CacheLookup::Valid(outcome, _) if !outcome.is_logged() => {
                self.cache.count(true);
                return Next::Known(outcome);
            }
            CacheLookup::Newer => return Next::Renew,
            CacheLookup::Valid(..) | CacheLookup::Nothing => {}
        }
        if !leads && !self.running.contains_key(key) {
            self.cache.count(false);
            return Next::Alone;
        }
        let (shared, new) = self.evaluation(key, at);
        let (number, arrival) = (shared.number, shared.join());
        if !new {
            return Next::Join(arrival);
        }
        self.cache.count(false);
        Next::Start(number, arrival)
    }

    /// Starts a shared evaluation at `at` and returns its number, unless one is in progress.
    pub(crate) fn start_evaluation(&mut self, key: &Key, at: u64) -> Option<u64> {
        let (shared, new) = self.evaluation(key, at);
        new.then_some(shared.number)
    }

    /// The shared evaluation of `key`, and whether it is new.
    fn evaluation(&mut self, key: &Key, at: u64) -> (&mut SharedEvaluation, bool) {
        self.last_number += 1;
        let number = self.last_number;
        let shared = self.running.entry(key.clone()).or_insert(SharedEvaluation {
            number,
            at,
            callers: Vec::new(),
        });
        let new = shared.number == number;
        (shared, new)
    }

    /// Ends a shared evaluation and wakes its callers.
    pub(crate) fn finish_evaluation(
        &mut self,
        key: &Key,
        number: u64,
        evaluated: Result<FinishedEvaluation, Box<Problem>>,
    ) {
        match self.running.remove_entry(key) {
            Some((_, shared)) if shared.number == number => {
                debug_assert!(evaluated.as_ref().map_or(true, |l| l.at == shared.at));
                let results = std::iter::repeat_n(evaluated, shared.callers.len());
                for (caller, result) in shared.callers.into_iter().zip(results) {
                    let _ = caller.send(result);
                }
            }
            other => self.running.extend(other),
        }
    }

    /// Joins the watch evaluation at `at`. If there is none, registers one that the caller must
    /// start, and returns its channel as the error.
    pub(crate) fn queued(
        &mut self,
        key: &Key,
        at: u64,
    ) -> Result<ResultReceiver, (ResultSender, ResultReceiver)> {
        let place = (key.clone(), at);
        if let Some(receiver) = self.queue.get(&place) {
            return Ok(receiver.clone());
        }
        let (sender, receiver) = watch::channel(None);
        self.queue.insert(place, receiver.clone());
        Err((sender, receiver))
    }

    /// Removes a finished watch evaluation.
    pub(crate) fn dequeue(&mut self, key: &Key, at: u64) {
        self.queue.remove(&(key.clone(), at));
    }

    /// The number of queued or running watch evaluations.
    pub(crate) fn waiting(&self) -> usize {
        self.queue.len()
    }

    /// The outcome at exactly `at`, for a watch.
    pub(crate) fn known(
        &mut self,
        key: &Key,
        deployment: &str,
        at: u64,
        ring: &Ring,
        (now_ms, wall_ms): (u64, u64),
    ) -> Option<Arc<QueryOutcome>> {
        let CacheLookup::Valid(outcome, holds) = self.cache.find(key, deployment, at, ring) else {
            return None;
        };
        if (outcome.validity).is_some_and(|validity| !validity.includes(wall_ms)) {
            return None;
        }
        self.hub.learn(key, holds, &outcome, ring, now_ms);
        Some(outcome)
    }

    /// Stores the outcome of an evaluation for a watch or a call.
    pub(crate) fn keep(
        &mut self,
        key: &Key,
        evaluated: &FinishedEvaluation,
        for_watches: bool,
        ring: &Ring,
        now_ms: u64,
    ) {
        let VersionedOutcome {
            outcome,
            deployment,
            ..
        } = &evaluated.answered;
        if outcome.is_volatile() {
            if self.volatile.len() >= VOLATILE {
                self.volatile.clear();
            }
            self.volatile.insert(key.name.clone());
        }
        // A call's timeout must not affect the result that watches have.
        if outcome.is_shaky() && !for_watches {
            return;
        }
        let watched = self.hub.watched(key);
        self.hub.learn(key, evaluated.at, outcome, ring, now_ms);
        // Volatile outcomes are useful only to watches.
        if watched || !outcome.is_volatile() {
            (self.cache).put(key, deployment, evaluated.at, outcome, watched);
        }
    }

    /// Drops all cached results.
    pub(crate) fn clear_cache(&mut self) {
        self.cache.clear();
    }

    /// Resizes the query cache.
    pub(crate) fn resize_cache(&mut self, bytes: u64) {
        self.cache.resize(bytes);
    }

    /// Registers the waker for a watch's invalidations.
    pub(crate) fn wakes(&mut self, number: Number, waker: Arc<tokio::sync::Notify>) {
        self.wakers.insert(number, waker);
    }

    /// Marks queries as watched, which lowers their eviction priority.
    pub fn watch(&mut self, keys: impl IntoIterator<Item = Key>) {
        for key in keys {
            self.cache.watch(&key, true);
        }
    }

    /// Removes queries from a watch, then adds others. Returns its new number of queries.
    ///
    /// # Errors
    /// See [`Refused`].
    pub fn change(
        &mut self,
        number: Number,
        remove: &[Arc<str>],
        add: &[WatchedQuery],
    ) -> Result<usize, Refused> {
        let left = self.hub.change(number, remove, add)?;
        self.unwatch(left);
        self.watch(add.iter().map(|ask| ask.key.clone()));
        self.wake(&Invalidated::from([number]));
        Ok(self.hub.size(number).unwrap_or(0))
    }

    /// Ends a watch.
    pub fn close(&mut self, number: Number) {
        self.wakers.remove(&number);
        let left = self.hub.close(number);
        self.unwatch(left);
    }

    fn unwatch(&mut self, left: Vec<Key>) {
        for key in left {
            self.cache.watch(&key, false);
        }
    }

    /// Processes the new writes in `ring`, and wakes the watches that they invalidate.
    pub(crate) fn catch_up(&mut self, ring: &mut Ring, applied: Revision, now_ms: u64) {
        let last = ring.last();
        let revision = ring.revision().max(applied);
        let invalidated = match self.hub.queries() {
            // Without watches, the writes do not matter.
            0 => self.hub.mark(Some(&[]), last, revision, now_ms),
            _ => {
                let written = ring.since(self.hub.marked());
                self.hub.mark(written.as_deref(), last, revision, now_ms)
            }
        };
        ring.keep_after((self.hub.queries() > 0).then_some(last));
        self.wake(&invalidated);
    }

    pub(crate) fn tick(&mut self, (now_ms, wall_ms): (u64, u64)) {
        self.cache.expire(now_ms);
        let mut invalidated = self.hub.tick(now_ms);
        invalidated.extend(self.hub.outdate(wall_ms));
        self.wake(&invalidated);
    }

    fn wake(&self, invalidated: &Invalidated) {
        for number in invalidated {
            if let Some(waker) = self.wakers.get(number) {
                waker.notify_one();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use flower_api::wire::code;
    use flower_engine::{ReadSetBuilder, Space};

    use super::*;
    use crate::read::cache::hub::{
        Bounds,
        tests::{ask, bounds, key, outcome, written},
    };

    fn finished(outcome: Arc<QueryOutcome>) -> FinishedEvaluation {
        let versioned = VersionedOutcome {
            outcome,
            revision: Revision(1),
            deployment: "d".into(),
        };
        FinishedEvaluation {
            at: 1,
            answered: versioned,
        }
    }

    /// Sets up a watch with a result that depends on one key, lets an evaluation time out, then
    /// writes the key. Returns whether the watch is invalidated immediately.
    fn is_invalidated(used_up_by_watches: bool) -> bool {
        let mut registry = QueryRegistry::new(1 << 20, Hub::new(bounds(), 1, Revision(1)));
        let (mut ring, key) = (Ring::new(1 << 20, 1), key("q"));
        registry.hub.open(1, &[ask("a", "q")], Revision(0)).unwrap();
        let good = outcome(&key, "1", &[7]);
        registry.keep(&key, &finished(good.clone()), true, &ring, 0);
        let outcomes = BTreeMap::from([(key.clone(), good)]);
        registry.hub.settle(1, 1, Revision(1), &outcomes);
        assert!(!registry.hub.has_update(1));

        let problem = Problem::new(500, code::BUDGET, "Budget", "too long");
        let late = finished(Arc::new(QueryOutcome::new(&key, Err(problem), None)));
        registry.keep(&key, &late, used_up_by_watches, &ring, 0);

        ring.note(written(2, &[7]));
        registry.catch_up(&mut ring, Revision(2), 1);
        registry.hub.has_update(1)
    }

    #[test]
    fn read_sets_do_not_depend_on_the_size_of_the_cache() {
        let bounds = Bounds {
            watches: 9,
            ..bounds()
        };
        let mut registry = QueryRegistry::new(10_000, Hub::new(bounds, 1, Revision(1)));
        let mut ring = Ring::new(1 << 20, 1);
        let keys = ["a", "b", "c", "d", "e", "f", "g", "h"].map(key);
        for (number, key) in (0..).zip(&keys) {
            let ask = ask("q", &key.name);
            registry.hub.open(number, &[ask], Revision(0)).unwrap();
            let mut reads = ReadSetBuilder::default();
            reads.record(Space::Index, &[number as u8]);
            let problem = Problem::new(500, code::BUDGET, "Budget", "too many rows");
            let result = (number < 4).then(String::new).ok_or(problem);
            let outcome = Arc::new(QueryOutcome::new(key, result, Some(reads.finish())));
            registry.keep(key, &finished(outcome.clone()), true, &ring, 0);
            let outcomes = BTreeMap::from([(key.clone(), outcome)]);
            registry.hub.settle(number, 1, Revision(1), &outcomes);
        }
        registry.resize_cache(0);
        ring.note(written(2, &[2, 6]));
        registry.catch_up(&mut ring, Revision(2), 60_000);
        let due = (0..8).filter(|number| registry.hub.has_update(*number));
        assert_eq!(Vec::from_iter(due), [2, 6]);
        // Their memory is released once they are no longer watched.
        for number in 0..8 {
            registry.close(number);
        }
        assert_eq!(registry.hub.read_set_stats().bytes, 0);
    }

    #[test]
    fn a_write_larger_than_the_ring_invalidates_only_its_readers() {
        let mut registry = QueryRegistry::new(1 << 20, Hub::new(bounds(), 1, Revision(1)));
        let mut ring = Ring::new(1_000, 1);
        for (number, name, cell) in [(1, "a", 7), (2, "b", 200)] {
            let (asks, key) = ([ask("q", name)], key(name));
            registry.hub.open(number, &asks, Revision(0)).unwrap();
            let outcome = outcome(&key, "1", &[cell]);
            registry.keep(&key, &finished(outcome.clone()), true, &ring, 0);
            let outcomes = BTreeMap::from([(key, outcome)]);
            registry.hub.settle(number, 1, Revision(1), &outcomes);
        }
        registry.catch_up(&mut ring, Revision(1), 0);
        ring.note(written(2, &Vec::from_iter(0..100)));
        ring.note(written(3, &[101]));
        registry.catch_up(&mut ring, Revision(3), 0);
        assert!(registry.hub.has_update(1) && !registry.hub.has_update(2));
        assert!(ring.bytes() <= 1_000);
    }

    #[test]
    fn a_calls_timeout_does_not_delay_watches() {
        assert!(is_invalidated(false));
        assert!(!is_invalidated(true), "a watch's own timeout backs off");
    }
}
