//! Decides when a node returns its free memory to the system. That pauses every thread briefly, and
//! a busy node would take the memory back at once, so it waits for light load. Pure.

/// The samples between two decisions.
const PERIOD_SAMPLES: u32 = 5;
/// A release is repeated at this many samples, because it can miss a thread that waits for a CPU.
/// After a further call, that is left to the next period.
const REPEATS: u32 = 2;
/// A period with fewer calls than this has a light load.
const LIGHT_CALLS: u64 = 1_000;

/// Figures that change whenever a node serves a call, or frees a cached result, a heap or connections.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Activity {
    pub calls: u64,
    pub result_bytes: u64,
    pub heaps: u64,
    pub connections_mib: u64,
}

#[derive(Default)]
pub(super) struct ReleaseSchedule {
    samples: u32,
    is_releasing: bool,
    calls_at_period_start: u64,
    at_last_release: Activity,
}

impl ReleaseSchedule {
    /// Records a sample. Returns whether to release memory now.
    pub fn observe(&mut self, activity: Activity) -> bool {
        self.samples = (self.samples + 1) % PERIOD_SAMPLES;
        if self.samples > 0 {
            let is_idle = activity.calls == self.calls_at_period_start;
            return self.is_releasing && self.samples <= REPEATS && is_idle;
        }
        let before = std::mem::replace(&mut self.calls_at_period_start, activity.calls);
        self.is_releasing = activity.calls.abs_diff(before) < LIGHT_CALLS
            && std::mem::replace(&mut self.at_last_release, activity) != activity;
        self.is_releasing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_released_under_light_load_but_not_throughout_an_idle_period() {
        let mut schedule = ReleaseSchedule::default();
        let mut activity = Activity::default();
        for (calls, expected) in [
            (5_000, 0),
            (1, 1),
            (1, 1),
            (0, 2),
            (5_000, 0),
            (0, 1),
            (0, 2),
            (0, 0),
        ] {
            activity.calls += calls;
            let releases = (0..PERIOD_SAMPLES).filter(|_| schedule.observe(activity));
            assert_eq!(releases.count(), expected, "{activity:?}");
        }
    }
}
