//! The pause of a watched query between two evaluations, which bounds their share of the workers.
//!
//! An evaluation leaves a debt of its cost. The share is divided equally among the queries that have
//! a debt, and each rests until its own is paid. So a costly query runs less often, and a cheap one
//! hardly waits. Pure: time is an argument.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Weak},
    time::Duration,
};

use flower_runtime::env::Mono;
use flower_store::StateView;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::{Key, index};

/// Watched queries take at most this part of the reading workers' time.
const SHARE: u32 = 4;
/// A shorter rest is put off, and its debt remains.
const SHORTEST: Duration = Duration::from_millis(5);

/// The rest of one query, which its watches wait for.
#[derive(Default)]
pub(crate) struct Rest {
    ended: CancellationToken,
    /// The view in which the first of them has gone on.
    view: Mutex<Weak<StateView>>,
}

impl Rest {
    pub async fn end(&self) {
        self.ended.cancelled().await;
    }

    /// A view with at least `from` applied, which the watches share so that they evaluate once.
    pub fn view(&self, newest: Arc<StateView>, from: u64) -> Option<Arc<StateView>> {
        let mut shared = self.view.lock();
        let view = shared.upgrade().unwrap_or(newest);
        *shared = Arc::downgrade(&view);
        (index(&view) >= from).then_some(view)
    }
}

/// The value of [`Rests::paid`] at which a debt ends, and a number that tells equal ones apart.
type Place = (Duration, u64);

#[derive(Default)]
pub(super) struct Rests {
    /// What a query that always had a debt would have paid by `now`.
    paid: Duration,
    now: Mono,
    readers: u32,
    debts: BTreeMap<Place, Key>,
    of_key: HashMap<Key, (Place, Option<Arc<Rest>>)>,
    last_number: u64,
    /// The number of rests that watches have asked for.
    awaited: usize,
}

impl Rests {
    /// The time in which each debt shrinks by `amount`.
    fn time_to_pay(&self, amount: Duration) -> Duration {
        amount * SHARE * self.debts.len() as u32 / self.readers.max(1)
    }

    /// Pays the debts until `now`. It precedes the other methods.
    pub fn advance(&mut self, now: Mono, readers: u32) {
        self.readers = readers.max(1);
        while let Some((&(end, _), _)) = self.debts.first_key_value() {
            let at = self.now + self.time_to_pay(end.saturating_sub(self.paid));
            if at > now {
                self.paid += (now - self.now) * self.readers / SHARE / self.debts.len() as u32;
                break;
            }
            (self.now, self.paid) = (at, end.max(self.paid));
            let paid = (self.debts.pop_first()).and_then(|(_, key)| self.of_key.remove(&key));
            if let Some((_, Some(rest))) = paid {
                self.awaited -= 1;
                rest.ended.cancel();
            }
        }
        self.now = self.now.max(now);
    }

    /// Records an evaluation.
    pub fn charge(&mut self, key: &Key, cost: Duration) {
        let none = ((self.paid, 0), None);
        let (place, _) = self.of_key.entry(key.clone()).or_insert(none);
        self.debts.remove(place);
        self.last_number += 1;
        *place = (place.0 + cost, self.last_number);
        self.debts.insert(*place, key.clone());
    }

    /// The rest that a query must take before it runs again.
    pub fn rest(&mut self, key: &Key) -> Option<Arc<Rest>> {
        let ((end, _), _) = self.of_key.get(key)?;
        if self.time_to_pay(end.saturating_sub(self.paid)) < SHORTEST {
            return None;
        }
        let (_, rest) = self.of_key.get_mut(key)?;
        self.awaited += usize::from(rest.is_none());
        Some(rest.get_or_insert_default().clone())
    }

    /// When to advance next, if any watch waits.
    pub fn next(&self) -> Option<Mono> {
        let (&(end, _), _) = (self.debts.first_key_value()).filter(|_| self.awaited > 0)?;
        Some(
            self.now
                + self
                    .time_to_pay(end.saturating_sub(self.paid))
                    .max(SHORTEST),
        )
    }
}

#[cfg(test)]
mod tests {
    use flower_api::access::Caller;

    use super::*;

    /// How often each query runs in a minute on two workers, if it changes every 10 ms.
    fn runs(costs_us: &[u64]) -> Vec<u64> {
        let key = |number: usize| Key {
            name: format!("q{number}").into(),
            args: "{}".into(),
            caller: Caller::Anonymous,
        };
        let keys = Vec::from_iter((0..costs_us.len()).map(key));
        let (mut rests, mut runs) = (Rests::default(), vec![0; keys.len()]);
        let mut waits: Vec<Option<Arc<Rest>>> = vec![None; keys.len()];
        for ms in (0..60_000).step_by(10) {
            rests.advance(Mono(Duration::from_millis(ms)), 2);
            for (at, key) in keys.iter().enumerate() {
                waits[at] = waits[at].take().or_else(|| rests.rest(key));
                if (waits[at].as_ref()).is_none_or(|rest| rest.ended.is_cancelled()) {
                    rests.charge(key, Duration::from_micros(costs_us[at]));
                    (waits[at], runs[at]) = (None, runs[at] + 1);
                }
            }
            let is_waiting = waits.iter().any(Option::is_some);
            assert!(!is_waiting || rests.next().is_some());
        }
        runs
    }

    #[test]
    fn queries_take_a_quarter_of_the_workers_in_equal_parts() {
        for (count, cost_us) in [(1, 50_000), (3, 900_000), (20, 50_000), (300, 1_000)] {
            let runs = runs(&vec![cost_us; count]);
            let spent_ms = runs.iter().map(|one| one - 1).sum::<u64>() * cost_us / 1_000;
            assert!((26_000..=30_100).contains(&spent_ms), "{count}: {spent_ms}");
            assert!(runs.iter().all(|one| one.abs_diff(runs[0]) <= 1));
        }
    }

    #[test]
    fn a_cheap_query_does_not_wait_for_costly_ones() {
        let runs = runs(&[vec![100], vec![50_000; 20]].concat());
        assert_eq!(runs[0], 6_000);
        assert!((25..=31).contains(&runs[1]), "{runs:?}");
    }
}
