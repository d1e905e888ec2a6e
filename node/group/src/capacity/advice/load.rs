//! Moving averages of a node's load. Pure.

use std::time::Duration;

use flower_api::report::memory::Waits;
use flower_runtime::{env::Mono, host::stalls::Stalls};
use flower_store::Distances;

/// The time constant of the averages. A new node uses a quarter of its age, and so soon forgets that
/// its caches were cold.
const AVERAGE_OVER: Duration = Duration::from_secs(600);

/// The work outside the caches.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Demand {
    pub bytes: f64,
    /// Two parts of it, whose ceilings follow the limit.
    pub action_data_bytes: f64,
    pub watches: f64,
}

impl Demand {
    fn merge(&mut self, other: Self, update: impl Fn(&mut f64, f64)) {
        update(&mut self.bytes, other.bytes);
        update(&mut self.action_data_bytes, other.action_data_bytes);
        update(&mut self.watches, other.watches);
    }
}

/// Running totals.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Totals {
    pub at: Mono,
    pub calls: u64,
    pub disk_pages: u64,
    pub disk_wait: Duration,
    pub stalls: Stalls,
}

/// What has happened since the last observation.
#[derive(Default)]
pub(crate) struct Observation {
    pub totals: Totals,
    pub distances: Distances,
    pub has_reached_horizon: bool,
    pub refused_bytes: u64,
    /// The node was catching up, which is not its usual load.
    pub is_catching_up: bool,
}

/// Rates are per second.
#[derive(Default)]
pub(super) struct Load {
    pub age: Duration,
    pub calls: f64,
    pub disk_pages: f64,
    pub distances: Distances,
    pub has_reached_horizon: bool,
    /// Rises at once, and falls like the averages.
    pub demand: Demand,
    /// The highest since the last observation.
    new_demand: Demand,
    disk_wait: f64,
    periods: f64,
    throttled_periods: f64,
    pressure: [f64; 3],
    last: Option<Totals>,
}

impl Load {
    pub fn record_demand(&mut self, demand: Demand) {
        (self.new_demand).merge(demand, |peak, value| *peak = peak.max(value));
    }

    pub fn observe(&mut self, observation: &Observation) {
        let new = observation.totals;
        let mut demand = std::mem::take(&mut self.new_demand);
        let old = self.last.replace(new);
        let Some(old) = old.filter(|old| new.at > old.at && !observation.is_catching_up) else {
            return;
        };
        self.age += new.at - old.at;
        let seconds = (new.at - old.at).as_secs_f64();
        let weight = (seconds / (self.age / 4).min(AVERAGE_OVER).as_secs_f64()).min(1.0);
        let average = |rate: &mut f64, count: f64| *rate += weight * (count / seconds - *rate);
        let added = |old: u64, new: u64| new.saturating_sub(old) as f64;
        let elapsed = |old: Duration, new: Duration| new.saturating_sub(old).as_secs_f64();

        average(&mut self.calls, added(old.calls, new.calls));
        average(&mut self.disk_pages, added(old.disk_pages, new.disk_pages));
        average(&mut self.disk_wait, elapsed(old.disk_wait, new.disk_wait));
        self.distances.merge(&observation.distances, average);
        self.has_reached_horizon = observation.has_reached_horizon;
        if let Some((old, new)) = old.stalls.throttling.zip(new.stalls.throttling) {
            average(&mut self.periods, added(old.periods, new.periods));
            let throttled = added(old.throttled_periods, new.throttled_periods);
            average(&mut self.throttled_periods, throttled);
        }
        if let Some((old, new)) = old.stalls.pressure.zip(new.stalls.pressure) {
            for (resource, rate) in self.pressure.iter_mut().enumerate() {
                average(rate, elapsed(old.waited[resource], new.waited[resource]));
            }
        }
        // Retries repeat a refusal, so refusals add at most half.
        demand.bytes += (observation.refused_bytes as f64).min(demand.bytes / 2.0);
        self.demand.merge(demand, |peak, value| {
            *peak = value.max(*peak + weight * (value - *peak));
        });
    }

    pub fn waits(&self) -> Waits {
        let permille = |share: f64| (share * 1_000.0).round() as u64;
        let stalls = self.last.unwrap_or_default().stalls;
        let [cpu, memory, io] = (self.pressure).map(|rate| stalls.pressure.map(|_| permille(rate)));
        let throttled = self.throttled_periods / self.periods.max(1.0);
        Waits {
            disk_read_permille: permille(self.disk_wait),
            throttled_permille: stalls.throttling.map(|_| permille(throttled)),
            cpu_pressure_permille: cpu,
            memory_pressure_permille: memory,
            io_pressure_permille: io,
            host_wide: (stalls.pressure).is_some_and(|pressure| pressure.is_host_wide),
        }
    }
}
