//! Counts and latency histograms of customer calls.

use std::time::{Duration, Instant};

use anyhow::Result;
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use super::workload::{Choice, Window};

/// Durations in microseconds, with three significant digits.
#[derive(Clone)]
pub struct Durations(Histogram<u64>);

impl Default for Durations {
    fn default() -> Self {
        Self(Histogram::new_with_max(7_200_000_000, 3).expect("valid bounds"))
    }
}

/// A summary of a distribution, in milliseconds.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Percentiles {
    /// Its size. If zero, the other fields are absent.
    pub samples: u64,
    /// The median.
    pub p50: Option<f64>,
    /// The 95th percentile.
    pub p95: Option<f64>,
    /// The 99th percentile.
    pub p99: Option<f64>,
    /// The maximum.
    pub max: Option<f64>,
}

impl Durations {
    /// Adds a duration.
    pub fn record(&mut self, duration: Duration) {
        self.0.saturating_record(duration.as_micros() as u64);
    }

    /// Adds the bucket counts of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.0 += &other.0;
    }

    /// Summarizes the distribution.
    pub fn percentiles(&self) -> Percentiles {
        let samples = self.0.len();
        let at = |quantile| (samples > 0).then(|| self.0.value_at_quantile(quantile) as f64 / 1e3);
        Percentiles {
            samples,
            p50: at(0.5),
            p95: at(0.95),
            p99: at(0.99),
            max: at(1.0),
        }
    }

    /// Buckets that double in width, as upper bounds in milliseconds and counts.
    pub fn buckets(&self) -> Vec<(f64, u64)> {
        let buckets = self.0.iter_log(250, 2.0);
        buckets
            .map(|bucket| {
                (
                    (bucket.value_iterated_to() + 1) as f64 / 1e3,
                    bucket.count_since_last_iteration(),
                )
            })
            .collect()
    }
}

/// The customer calls of a group, or of several.
#[derive(Default)]
pub struct Tally {
    /// Latency of reads, failed ones included.
    pub reads: Durations,
    /// Latency of mutations, failed ones included.
    pub mutations: Durations,
    /// Latency of the mutations outside failovers.
    pub steady_mutations: Durations,
    /// Successful calls in each second of the window.
    pub timeline: Vec<u64>,
    /// Failed calls, the warm-up included.
    pub failed: u64,
    /// The error of the first one.
    pub error: Option<String>,
    /// The first call's start and the last call's end, in seconds into the window.
    pub interval: Option<(f64, f64)>,
}

impl Tally {
    /// Records a call that ended at `end`.
    pub fn record<T>(
        &mut self,
        window: Window,
        call: &Choice,
        end: Instant,
        result: &Result<T>,
        failover: bool,
    ) {
        if let Err(error) = result {
            self.failed += 1;
            self.error.get_or_insert_with(|| format!("{error:#}"));
        }
        if call.start < window.start {
            return;
        }
        let latency = end - call.start;
        if call.read {
            self.reads.record(latency);
        } else {
            self.mutations.record(latency);
            if !failover {
                self.steady_mutations.record(latency);
            }
        }
        let [from, to] = [call.start, end].map(|time| (time - window.start).as_secs_f64());
        self.cover((from, to));
        self.count(to as usize, result.is_ok().into());
    }

    /// Adds another group's calls. The interval becomes the union of both.
    pub fn merge(&mut self, other: &Self) {
        self.reads.merge(&other.reads);
        self.mutations.merge(&other.mutations);
        self.steady_mutations.merge(&other.steady_mutations);
        self.failed += other.failed;
        self.error = self.error.take().or_else(|| other.error.clone());
        if let Some(interval) = other.interval {
            self.cover(interval);
        }
        for (second, calls) in other.timeline.iter().enumerate() {
            self.count(second, *calls);
        }
    }

    fn cover(&mut self, (from, to): (f64, f64)) {
        let (first, last) = self.interval.unwrap_or((from, to));
        self.interval = Some((first.min(from), last.max(to)));
    }

    fn count(&mut self, second: usize, calls: u64) {
        self.timeline.resize(self.timeline.len().max(second + 1), 0);
        self.timeline[second] += calls;
    }

    /// Latency of all calls.
    pub fn all(&self) -> Durations {
        let mut all = self.reads.clone();
        all.merge(&self.mutations);
        all
    }

    /// Summarizes the calls.
    pub fn calls(&self) -> Calls {
        let completed = self.timeline.iter().sum();
        Calls {
            goodput: self
                .interval
                .map_or(0.0, |(from, to)| completed as f64 / (to - from)),
            completed,
            failed: self.failed,
            error: self.error.clone(),
            interval: self.interval.unwrap_or_default(),
            all: self.all().percentiles(),
            reads: self.reads.percentiles(),
            mutations: self.mutations.percentiles(),
            steady_mutations: self.steady_mutations.percentiles(),
        }
    }
}

/// The summary of a [`Tally`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Calls {
    /// Successful calls per second of the interval.
    pub goodput: f64,
    /// Successful calls.
    pub completed: u64,
    /// Failed calls.
    pub failed: u64,
    /// The error of the first one.
    pub error: Option<String>,
    /// The first call's start and the last call's end, in seconds into the window.
    pub interval: (f64, f64),
    /// Latency of all calls.
    pub all: Percentiles,
    /// Latency of reads.
    pub reads: Percentiles,
    /// Latency of mutations.
    pub mutations: Percentiles,
    /// Latency of mutations outside failovers.
    pub steady_mutations: Percentiles,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_use_the_union_window_and_merged_buckets() {
        let origin = Instant::now();
        let at = |ms| origin + Duration::from_millis(ms);
        let window = Window {
            start: at(1000),
            end: at(4000),
        };
        let record = |tally: &mut Tally, from, to, result: Result<()>| {
            let call = Choice {
                start: at(from),
                tenant: 0,
                shop: 0,
                read: true,
            };
            tally.record(window, &call, at(to), &result, false);
        };
        let (mut fast, mut slow) = (Tally::default(), Tally::default());
        record(&mut fast, 0, 1500, Ok(()));
        for call in 1000..1399 {
            record(&mut fast, call, call + 1, Ok(()));
        }
        record(&mut slow, 3000, 5000, Ok(()));
        record(&mut slow, 3000, 4000, Err(anyhow::anyhow!("refused")));
        fast.merge(&slow);
        let calls = fast.calls();
        assert_eq!(
            (calls.completed, calls.failed, calls.goodput),
            (400, 1, 100.0)
        );
        assert_eq!((calls.all.samples, calls.all.p99), (401, Some(1.0)));
        assert_eq!(calls.mutations.p99, None);
        assert_eq!(
            fast.all()
                .buckets()
                .iter()
                .map(|bucket| bucket.1)
                .sum::<u64>(),
            401
        );
    }
}
