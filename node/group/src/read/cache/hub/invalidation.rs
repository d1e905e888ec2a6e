//! Invalidation: matches writes against the read sets that evaluations report.

use std::collections::BTreeSet;

use flower_api::Revision;
use flower_raft::storage::recent::{Ring, Touched, Written};
use flower_store::sabotage::{Bug, has_bug};

use super::{Hub, Number};
use crate::read::cache::{
    key::{Key, QueryOutcome},
    read_sets::Id,
};

/// The initial retry delay after a transient failure, in milliseconds. It doubles with each further
/// failure, which bounds the load that a failing query causes.
const BACKOFF_MS: u64 = 5_000;
/// The maximum number of doublings.
const MAX_DOUBLINGS: u32 = 5;

impl Hub {
    /// Processes the writes through index `last`, which has `revision`. The writes are `None` if
    /// they are unknown. Returns the invalidated watches.
    pub fn mark(
        &mut self,
        written: Option<&[Written]>,
        last: u64,
        revision: Revision,
        now_ms: u64,
    ) -> BTreeSet<Number> {
        let mut invalidated = BTreeSet::new();
        match written {
            None if last > self.marked => {
                let all: Vec<Id> = self.queries.keys().copied().collect();
                for query in all {
                    self.touch(query, last, now_ms, &mut invalidated);
                }
            }
            None => {}
            Some(written) => {
                let marked = self.marked;
                let skips = |w: &Written| has_bug(Bug::WatchSkips) && w.index.is_multiple_of(8);
                let mut latest = None;
                for one in written.iter().filter(|w| w.index > marked && !skips(w)) {
                    latest = Some(one.index);
                    for query in self.read_sets.touched(&one.keys) {
                        self.touch(query, one.index, now_ms, &mut invalidated);
                    }
                }
                if let Some(index) = latest {
                    for query in self.untracked.clone() {
                        self.touch(query, index, now_ms, &mut invalidated);
                    }
                }
            }
        }
        self.marked = self.marked.max(last);
        self.revision = self.revision.max(revision);
        invalidated
    }

    /// Returns the watches whose failed queries are due for a retry.
    pub fn tick(&mut self, now_ms: u64) -> BTreeSet<Number> {
        let mut invalidated = BTreeSet::new();
        let ready: Vec<Id> = self
            .retries
            .iter()
            .filter(|(_, at)| **at <= now_ms)
            .map(|(query, _)| *query)
            .collect();
        for query in ready {
            self.retries.remove(&query);
            let Some(distinct) = self.queries.get(&query) else {
                continue;
            };
            // Retry even without writes: the same state may succeed this time.
            for number in &distinct.watchers {
                if let Some(watch) = self.watches.get_mut(number) {
                    watch.due.insert(query);
                    invalidated.insert(*number);
                }
            }
        }
        invalidated
    }

    /// Returns the watches whose results the passage of time may have changed.
    pub fn outdate(&mut self, wall_ms: u64) -> BTreeSet<Number> {
        let mut invalidated = BTreeSet::new();
        for query in self.reruns.take_due(wall_ms) {
            let distinct = self.queries.get(&query).into_iter();
            for number in distinct.flat_map(|distinct| &distinct.watchers) {
                if let Some(watch) = self.watches.get_mut(number) {
                    watch.due.insert(query);
                    watch.outdated.insert(query);
                    invalidated.insert(*number);
                }
            }
        }
        invalidated
    }

    /// The time at which [`Self::outdate`] next has work, in ms since 1970.
    pub fn next_rerun_ms(&self) -> Option<u64> {
        self.reruns.next_ms()
    }

    fn touch(&mut self, query: Id, index: u64, now_ms: u64, invalidated: &mut BTreeSet<Number>) {
        let Some(distinct) = self.queries.get_mut(&query) else {
            return;
        };
        distinct.touched = distinct.touched.max(index);
        if distinct.retry_at > now_ms || distinct.is_due_for_all {
            return;
        }
        distinct.is_due_for_all = true;
        for number in &distinct.watchers {
            let Some(watch) = self.watches.get_mut(number) else {
                continue;
            };
            let subscription = watch.subscriptions.get(&query);
            if subscription.is_some_and(|subscription| subscription.as_of < Some(distinct.touched))
            {
                watch.due.insert(query);
                invalidated.insert(*number);
            } else {
                distinct.is_due_for_all = false;
            }
        }
    }

    /// Records the read set of an evaluation at `at`, if its query is watched.
    pub fn learn(&mut self, key: &Key, at: u64, outcome: &QueryOutcome, ring: &Ring, now_ms: u64) {
        let Some(query) = self.ids.get(key).copied() else {
            return;
        };
        if let Some(validity) = outcome.validity {
            self.reruns.schedule(query, validity);
        }
        let marked = self.marked;
        let Some(distinct) = self.queries.get_mut(&query) else {
            return;
        };
        if at < distinct.at {
            return;
        }
        distinct.at = at;
        let is_new = distinct.is_refused || !self.read_sets.has(query);
        let is_same = match &outcome.reads {
            Some(reads) => {
                self.untracked.remove(&query);
                self.read_sets.keep(query, key, reads)
            }
            None => {
                self.read_sets.remove(query);
                !self.untracked.insert(query)
            }
        };
        distinct.is_refused = is_new && self.read_sets.denied_bytes(query) > 0;
        // Earlier writes were matched against the old read set. If the read set has changed, any of
        // them may have touched its new parts.
        let before = match is_same {
            true => at.min(distinct.touched),
            false => at,
        };
        distinct.touched = match &outcome.reads {
            _ if at >= marked => before,
            None => marked,
            Some(reads) => match ring.touched(reads, at, marked) {
                Touched::No => before,
                Touched::By(index) => index,
                Touched::Unknown => marked,
            },
        };
        if distinct.is_refused && distinct.retry_at > now_ms {
            // Another watch has already met this refusal.
        } else if outcome.is_shaky() || distinct.is_refused {
            let wait = BACKOFF_MS << distinct.failures.min(MAX_DOUBLINGS);
            distinct.failures += 1;
            distinct.retry_at = now_ms.saturating_add(wait);
            self.retries.insert(query, distinct.retry_at);
        } else {
            (distinct.failures, distinct.retry_at) = (0, 0);
            // The watches have the failure and were not notified of later writes, so they
            // re-evaluate at the next tick.
            if let Some(at) = self.retries.get_mut(&query) {
                *at = now_ms;
            }
        }
    }

    /// Drops a query's read set, so that any write invalidates it.
    pub fn forget(&mut self, key: &Key) {
        let Some(query) = self.ids.get(key).copied() else {
            return;
        };
        self.read_sets.remove(query);
        self.untracked.insert(query);
    }
}
