//! The memory recommendation. `load` averages what the node observes, `model` finds the limit that
//! such a load needs, and the [`Adviser`] remembers the highest need of a week. Pure.

mod load;
mod model;

use std::{collections::VecDeque, time::Duration};

use flower_api::report::memory::{Estimate, MemoryAdvice};
use flower_runtime::env::Mono;

use super::value_cache::Displacement;
use load::Load;
pub(super) use load::{Demand, Observation, Totals};
pub(super) use model::Model;

/// The first estimate takes this long.
const MIN_UPTIME: Duration = Duration::from_secs(30);
/// How long a need is remembered, and how precisely it is dated.
const REMEMBERED: Duration = Duration::from_secs(7 * 86_400);
const PERIOD: Duration = Duration::from_secs(6 * 3_600);
/// A new node confirms its present limit only after this many lookups.
const MIN_LOOKUPS: u64 = 10_000;

/// The highest need of one period.
struct Peak {
    period_start: Mono,
    at: Mono,
    estimate: Estimate,
}

#[derive(Default)]
pub(super) struct Adviser {
    load: Load,
    peaks: VecDeque<Peak>,
    conclusive_since: Option<Mono>,
    advice: Option<MemoryAdvice>,
}

impl Adviser {
    /// Takes a measurement of the work, which may peak between two observations.
    pub fn record_demand(&mut self, demand: Demand) {
        self.load.record_demand(demand);
    }

    pub fn observe(&mut self, observation: &Observation, model: &Model) {
        self.load.observe(observation);
        if self.load.age < MIN_UPTIME {
            return;
        }
        let now = observation.totals.at;
        let recent = model.estimate(&self.load);
        if !recent.basis.is_conclusive() {
            self.conclusive_since = None;
        }
        let observed = now - *self.conclusive_since.get_or_insert(now);
        self.remember(recent, now);
        let highest = (self.peaks.iter()).max_by_key(|peak| peak.estimate.needed_bytes);
        self.advice = highest.map(|peak| MemoryAdvice {
            recent,
            peak: peak.estimate,
            peak_age_seconds: (now - peak.at).as_secs(),
            observed_seconds: observed.as_secs(),
            waits: self.load.waits(),
        });
    }

    fn remember(&mut self, estimate: Estimate, now: Mono) {
        self.peaks.retain(|peak| now - peak.at <= REMEMBERED);
        match self.peaks.back_mut() {
            Some(peak) if now - peak.period_start < PERIOD => {
                if estimate.needed_bytes >= peak.estimate.needed_bytes {
                    peak.at = now;
                    peak.estimate = estimate;
                }
            }
            _ => self.peaks.push_back(Peak {
                period_start: now,
                at: now,
                estimate,
            }),
        }
    }

    /// What a value cache of `bytes` would cost the present load, beside one of `least`.
    pub fn displacement(&self, model: &Model, least: u64, bytes: u64) -> Displacement {
        model.displacement(&self.load, least, bytes)
    }

    /// Gives no advice until the next observation, because the limit has changed.
    pub fn withdraw(&mut self) {
        self.advice = None;
    }

    pub fn advice(&self) -> Option<MemoryAdvice> {
        self.advice
    }

    /// The limit that autoscaling applies. It is never below the present one, because the estimate
    /// misses its target for one load of the `sizing` benchmark.
    ///
    /// A restarted node says nothing until it has seen some load, so the status keeps its value.
    pub fn autoscaling_bytes(&self, lookups: u64) -> Option<u64> {
        let advice = self.advice?;
        let bytes = advice.recommended_bytes().max(advice.recent.limit_bytes);
        let has_seen_load = lookups >= MIN_LOOKUPS && advice.recent.basis.is_conclusive();
        (has_seen_load || advice.is_settled() || bytes > advice.recent.limit_bytes).then_some(bytes)
    }
}

#[cfg(test)]
mod tests;
