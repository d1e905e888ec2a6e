//! Adds workers while calls wait and CPUs are free, and removes them when they are idle or their
//! memory is needed. The account sets a whole heap aside for each, as for the initial ones.

use std::{convert::Infallible, time::Duration};

use flower_runtime::host::{Host, cpus::CpuTimes, cpus::allowed_cpus};

use super::Monitor;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The period over which free CPUs are measured.
const CPU_SAMPLE: Duration = Duration::from_millis(200);
/// Above this utilization, calls spend much of their time waiting for a worker.
const SATURATED: f64 = 0.7;
/// An extra worker stops after this time without a call.
const IDLE: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy)]
struct Observation {
    workers: usize,
    extra: usize,
    /// Extra workers that have been idle for long.
    idle: usize,
    /// The number of heaps that the memory budget has room for.
    free_heaps: usize,
    /// `None` unless calls wait.
    cpus: Option<Cpus>,
}

#[derive(Debug, Clone, Copy)]
struct Cpus {
    allowed: usize,
    free: usize,
}

/// The number of extra workers. They take at most half of the free memory, so that other work
/// rarely finds it gone, and give it back once they hold more than two thirds.
fn decide(observed: Observation) -> usize {
    let heaps = observed.extra + observed.free_heaps;
    let kept = (observed.extra - observed.idle).min(heaps * 2 / 3);
    let Some(cpus) = observed.cpus else {
        return kept;
    };
    // One worker runs only mutations and one only queries, so either kind can use every CPU.
    let useful = (cpus.allowed + 1).saturating_sub(observed.workers);
    let added = useful.min(cpus.free).min(observed.workers);
    (observed.extra + added).min(heaps / 2).max(kept)
}

impl Monitor {
    /// Follows the load for as long as the future is polled.
    pub(super) async fn scale_workers(&self, host: &Host) -> Infallible {
        let env = &self.group.env;
        let workers = &self.group.workers;
        loop {
            env.tick(CHECK_EVERY).await;
            let cpus = match workers.take_utilization() >= SATURATED {
                true => self.measure_cpus(host).await,
                false => None,
            };
            let _resizing = self.resizing.lock().await;
            // Without a measurement, the account has no limits.
            let measure = || self.plan().and_then(|plan| self.measure(&plan));
            let balance = env.memory().balance();
            let free_bytes = match balance.limits.budget {
                u64::MAX => 0,
                _ => balance.available_for(0),
            };
            let before = workers.extra();
            let extra = decide(Observation {
                workers: workers.count(),
                extra: before,
                idle: workers.idle_extra(IDLE),
                free_heaps: (free_bytes / workers.limits().heap_bytes) as usize,
                cpus,
            });
            workers.set_extra(extra);
            if workers.extra() != before {
                info!(workers = workers.count(), "changed the number of workers");
                measure();
            }
        }
    }

    /// `None` if the node may use no more CPUs than it does.
    async fn measure_cpus(&self, host: &Host) -> Option<Cpus> {
        let allowed = allowed_cpus(host).filter(|cpus| *cpus >= self.group.workers.count())?;
        let before = CpuTimes::read(host);
        self.group.env.sleep(CPU_SAMPLE).await;
        let times = before.zip(CpuTimes::read(host));
        let idle = times.and_then(|(before, after)| after.idle_cpus_since(before));
        // Some sandboxes report no CPU time.
        let free = idle.unwrap_or(allowed);
        Some(Cpus { allowed, free })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(extra: usize, idle: usize, free_heaps: usize, cpus: Option<(usize, usize)>) -> usize {
        decide(Observation {
            workers: 3 + extra,
            extra,
            idle,
            free_heaps,
            cpus: cpus.map(|(allowed, free)| Cpus { allowed, free }),
        })
    }

    #[test]
    fn workers_double_as_far_as_cpus_and_memory_allow() {
        assert_eq!(next(0, 0, 100, None), 0, "no call waits");
        assert_eq!(next(0, 0, 100, Some((32, 30))), 3);
        assert_eq!(next(21, 0, 100, Some((32, 30))), 30);
        assert_eq!(next(3, 0, 100, Some((32, 0))), 3, "others use the CPUs");
        assert_eq!(next(0, 0, 100, Some((2, 30))), 0, "a CPU limit");
        assert_eq!(next(3, 0, 5, Some((32, 30))), 4);
        assert_eq!(next(0, 0, 1, Some((32, 30))), 0);
    }

    #[test]
    fn workers_stop_when_idle_or_when_memory_runs_out() {
        assert_eq!(next(4, 3, 100, None), 1);
        assert_eq!(next(4, 0, 2, Some((32, 30))), 4);
        assert_eq!(next(4, 0, 1, Some((32, 30))), 3);
        assert_eq!(next(1, 0, 0, Some((32, 30))), 0);
    }
}
