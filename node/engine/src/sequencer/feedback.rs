//! Detection of a closed loop, in which callers wait for a response before their next mutation.
//!
//! Independent callers arrive at the same rate however many mutations are in progress. In a closed
//! loop, the rate falls as that number grows, so arrivals find fewer than the average over time.

/// The sums are halved whenever they cover this much time.
const WINDOW_MS: f64 = 2_000.0;
/// Time with fewer mutations in progress is ignored, so that idle periods do not dilute the sums.
const MIN_CALLS: usize = 4;
/// Fewer arrivals than this are too noisy to judge.
const MIN_ARRIVALS: f64 = 64.0;
/// The elasticities at which the extension begins and reaches its limit. Independent callers
/// have about 0, and a closed loop whose callers all share a batch has 3 to 5.
const ELASTICITY: (f64, f64) = (0.5, 3.5);

/// The number of mutations in progress, summed over time and over arrivals.
#[derive(Debug, Default)]
pub(super) struct Feedback {
    noted_ms: u64,
    elapsed_ms: f64,
    /// The integral of that number over `elapsed_ms`.
    calls: f64,
    /// The integral of its square.
    squares: f64,
    arrivals: f64,
    /// The sum of that number at each arrival.
    found: f64,
}

impl Feedback {
    /// Notes that `calls` mutations have been in progress since the previous note.
    pub(super) fn advance(&mut self, calls: usize, mono_ms: u64) {
        let passed_ms = mono_ms.saturating_sub(self.noted_ms) as f64;
        self.noted_ms = mono_ms;
        if calls < MIN_CALLS {
            return;
        }
        self.elapsed_ms += passed_ms;
        self.calls += passed_ms * calls as f64;
        self.squares += passed_ms * (calls * calls) as f64;
        while self.elapsed_ms >= WINDOW_MS {
            self.elapsed_ms /= 2.0;
            self.calls /= 2.0;
            self.squares /= 2.0;
            self.arrivals /= 2.0;
            self.found /= 2.0;
        }
    }

    /// Notes a new mutation that found `calls` others in progress.
    pub(super) fn arrived(&mut self, calls: usize) {
        if calls >= MIN_CALLS {
            self.arrivals += 1.0;
            self.found += calls as f64;
        }
    }

    /// How much longer a batch may wait, up to `limit_ms`. Nothing if mutations are already quick:
    /// their batches fill in time, and waiting for the last callers would leave the CPU idle.
    pub(super) fn extension_ms(&self, limit_ms: u64) -> u64 {
        let (limit_ms, latency_ms) = (limit_ms as f64, self.calls / self.arrivals);
        if self.arrivals < MIN_ARRIVALS || latency_ms < 0.75 * limit_ms {
            return 0;
        }
        let (low, high) = ELASTICITY;
        let share = (self.elasticity() - low) / (high - low);
        (share.clamp(0.0, 1.0) * limit_ms) as u64
    }

    /// The percentage by which the arrival rate falls when 1% more mutations are in progress.
    fn elasticity(&self) -> f64 {
        let mean = self.calls / self.elapsed_ms;
        let variance = self.squares / self.elapsed_ms - mean * mean;
        // Evenly spaced arrivals find half a mutation fewer than the average.
        let shortfall = mean - self.found / self.arrivals - 0.5;
        shortfall * mean / variance.max(1.0)
    }
}
