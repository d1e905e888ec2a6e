//! Schedules the watched queries whose results depend on the time, within a share of the workers.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::read::cache::{key::Validity, read_sets::Id};

/// Reruns take at most this part of the workers' time.
const SHARE: u32 = 4;
/// Time that was not used for reruns is saved up for at most this long.
const MAX_SAVED: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Reruns {
    queries: BTreeMap<Id, Validity>,
    queue: BTreeSet<(Validity, Id)>,
    /// When [`Self::take_due`] last ran, in ms since 1970.
    last_ms: u64,
    /// The workers' time that reruns may still take, and that they have taken in advance.
    credit: Duration,
    debt: Duration,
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
    pub fn take_due(&mut self, wall_ms: u64, workers: u32) -> Vec<Id> {
        let last_ms = std::mem::replace(&mut self.last_ms, wall_ms);
        if wall_ms < last_ms {
            self.bring_forward(wall_ms);
        }
        let elapsed = Duration::from_millis(wall_ms.saturating_sub(last_ms));
        let earned = elapsed.min(MAX_SAVED) * workers / SHARE;
        self.credit =
            (self.credit + earned.saturating_sub(self.debt)).min(MAX_SAVED * workers / SHARE);
        self.debt = self.debt.saturating_sub(earned);
        let (mut due, mut previous) = (Vec::new(), None);
        while let Some(&(validity, query)) = self.queue.first()
            && validity.until_ms <= wall_ms
        {
            // Users who share an outcome also share its next evaluation.
            if previous.replace(validity) != Some(validity) {
                if self.credit.is_zero() {
                    break;
                }
                self.debt += validity.cost.saturating_sub(self.credit);
                self.credit = self.credit.saturating_sub(validity.cost);
            }
            self.remove(query);
            due.push(query);
        }
        due
    }

    /// After the clock has stepped back, outcomes from its future are due.
    fn bring_forward(&mut self, wall_ms: u64) {
        for (query, validity) in self.queries.clone() {
            if validity.from_ms > wall_ms {
                let until_ms = wall_ms;
                self.schedule(
                    query,
                    Validity {
                        until_ms,
                        ..validity
                    },
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn validity(from_ms: u64, until_ms: u64, cost_us: u64) -> Validity {
        let cost = Duration::from_micros(cost_us);
        Validity {
            until_ms,
            from_ms,
            cost,
        }
    }

    #[test]
    fn a_query_reruns_at_its_earliest_time() {
        let mut reruns = Reruns::default();
        reruns.schedule(1, validity(1_000, 5_000, 1));
        reruns.schedule(1, validity(2_000, 9_000, 1));
        reruns.schedule(2, validity(4_000, 9_000, 1));
        assert_eq!(reruns.take_due(4_999, 1), [0; 0]);
        assert_eq!(reruns.take_due(5_000, 1), [1]);
        assert_eq!(reruns.next_ms(), Some(9_000));
        assert_eq!(reruns.take_due(3_000, 1), [2], "the clock has stepped back");
    }

    #[test]
    fn reruns_take_a_quarter_of_the_workers_and_take_turns() {
        for (count, cost_us) in [(1_000, 10_000), (3, 900_000)] {
            let (mut reruns, mut runs) = (Reruns::default(), vec![0_u64; count]);
            for query in 0..count as u64 {
                reruns.schedule(query as Id, validity(0, 1_000, cost_us + query));
            }
            for now in (1_000..=101_000).step_by(50) {
                for query in reruns.take_due(now, 2) {
                    runs[query as usize] += 1;
                    reruns.schedule(query, validity(now, now + 1_000, cost_us + query));
                }
            }
            let spent_ms = runs.iter().sum::<u64>() * cost_us / 1_000;
            assert!((45_000..=51_500).contains(&spent_ms), "{spent_ms}");
            assert!(runs.iter().all(|one| one.abs_diff(runs[0]) <= 1));
        }
    }

    #[test]
    fn a_shared_outcome_is_charged_once() {
        let mut reruns = Reruns::default();
        (0..500).for_each(|query| reruns.schedule(query, validity(0, 1_000, 10_000)));
        assert_eq!(reruns.take_due(1_000, 1).len(), 500);
    }
}
