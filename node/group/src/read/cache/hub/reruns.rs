//! Schedules the watched queries whose results depend on the time.

use std::collections::{BTreeMap, BTreeSet};

use crate::read::cache::{key::Validity, read_sets::Id};

#[derive(Debug, Default)]
pub(super) struct Reruns {
    queries: BTreeMap<Id, Validity>,
    queue: BTreeSet<(Validity, Id)>,
    /// When [`Self::take_due`] last ran, in ms since 1970.
    last_ms: u64,
}

impl Reruns {
    /// An earlier rerun stands, because some watches may still have that outcome.
    pub fn schedule(&mut self, query: Id, validity: Validity) {
        if self.queries.get(&query).is_none_or(|set| validity < *set) {
            self.remove(query);
            self.queries.insert(query, validity);
            self.queue.insert((validity, query));
        }
    }

    pub fn remove(&mut self, query: Id) {
        if let Some(validity) = self.queries.remove(&query) {
            self.queue.remove(&(validity, query));
        }
    }

    /// The time of the next rerun.
    pub fn next_ms(&self) -> Option<u64> {
        self.queue.first().map(|(validity, _)| validity.until_ms)
    }

    /// Takes the queries to rerun now, the most overdue first.
    pub fn take_due(&mut self, wall_ms: u64) -> Vec<Id> {
        if wall_ms < std::mem::replace(&mut self.last_ms, wall_ms) {
            self.bring_forward(wall_ms);
        }
        let mut due = Vec::new();
        while let Some(&(validity, query)) = self.queue.first()
            && validity.until_ms <= wall_ms
        {
            self.remove(query);
            due.push(query);
        }
        due
    }

    /// After the clock has stepped back, outcomes from its future are due.
    fn bring_forward(&mut self, until_ms: u64) {
        for (query, Validity { from_ms, .. }) in self.queries.clone() {
            if from_ms > until_ms {
                self.schedule(query, Validity { until_ms, from_ms });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_reruns_at_its_earliest_time() {
        let validity = |from_ms, until_ms| Validity { until_ms, from_ms };
        let mut reruns = Reruns::default();
        reruns.schedule(1, validity(1_000, 5_000));
        reruns.schedule(1, validity(2_000, 9_000));
        reruns.schedule(2, validity(4_000, 9_000));
        assert_eq!(reruns.take_due(4_999), [0; 0]);
        assert_eq!(reruns.take_due(5_000), [1]);
        assert_eq!(reruns.next_ms(), Some(9_000));
        assert_eq!(reruns.take_due(3_000), [2], "the clock has stepped back");
    }
}
