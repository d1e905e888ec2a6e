//! Sizing from the container's CPU and memory limits, at startup and whenever they change.

use std::time::Duration;

use flower_api::{
    limits::MIB,
    sizing::{self, CachePolicy, MemoryPlan, Workload},
};

use super::Monitor;
use crate::{
    config::Config,
    host::{
        Host,
        cgroup::{Cgroup, cpu_limit, memory_limit},
    },
};

const POLL_EVERY: Duration = Duration::from_secs(1);
/// Between full scans of the cgroup hierarchy, a poll reads only the tightest memory limit.
const POLLS_PER_SCAN: u32 = 5;
/// Workers are added only while all heaps fit in this fraction of the memory limit.
const HEAPS_PART: u64 = 4;

/// The settings from which sizes are derived.
#[derive(Debug, Clone, Copy)]
pub struct Policy {
    profile: sizing::Profile,
    cache: CachePolicy,
    load: Workload,
    auto_workers: bool,
    memory_limit_bytes: Option<u64>,
}

/// The response to a new memory limit.
#[derive(Debug, PartialEq, Eq)]
enum Resize {
    InPlace(MemoryPlan),
    /// The page cache or the workers must shrink, and both are fixed while the node runs.
    Restart,
    /// Even a restarted node would not fit.
    TooSmall(String),
}

impl Policy {
    /// The policy that `config` sets.
    pub fn of(config: &Config) -> Self {
        Self {
            profile: config.profile,
            cache: config.cache,
            load: config.workload(),
            auto_workers: config.auto_workers,
            memory_limit_bytes: config.memory_limit_bytes,
        }
    }

    /// The workload at startup: one worker per CPU and one more, but at least the default.
    pub fn workload(&self, limit: u64, cpus: Option<u32>) -> Workload {
        if !self.auto_workers {
            return self.load;
        }
        let with = |workers| Workload {
            workers,
            ..self.load
        };
        let least = Workload::default().workers;
        let affordable = (limit / HEAPS_PART / self.load.heap_bytes).min(*sizing::WORKERS.end());
        let most = cpus
            .map_or(least, |cpus| cpus.saturating_add(1))
            .min(affordable as u32);
        let mut loads = (least..=most).rev().map(with);
        loads
            .find(|load| self.profile.split(limit, self.cache, *load).is_ok())
            .unwrap_or(with(least))
    }

    fn resize(&self, running: &MemoryPlan, limit: u64, cpus: Option<u32>) -> Resize {
        if let Some(plan) = sizing::resplit(running, limit, self.cache, self.load) {
            return Resize::InPlace(plan);
        }
        match self
            .profile
            .split(limit, self.cache, self.workload(limit, cpus))
        {
            Ok(_) => Resize::Restart,
            Err(why) => Resize::TooSmall(why.to_string()),
        }
    }
}

/// Keeps the caches within the memory limit. Returns when that takes a restart.
pub(crate) async fn follow(monitor: &Monitor, host: &Host, policy: Policy) {
    let mut rejected = None;
    let mut cgroup: Option<Cgroup> = None;
    for poll in (0..POLLS_PER_SCAN).cycle() {
        monitor.group.env.tick(POLL_EVERY).await;
        let unchanged = |known: &Cgroup| known.current_limit_bytes(host) == known.limit_bytes();
        if poll > 0 && cgroup.as_ref().is_none_or(unchanged) {
            continue;
        }
        cgroup = Cgroup::find(host);
        // Without a readable cgroup, keep the plan rather than assume the host's memory.
        let measured = || Some(memory_limit(host, Some(cgroup.as_ref()?))?.0);
        let running = monitor.plan();
        let Some((limit, running)) = policy.memory_limit_bytes.or_else(measured).zip(running)
        else {
            continue;
        };
        let cpus = cpu_limit(host);
        monitor.sizing.lock().target_workers = policy.workload(limit, cpus).workers;
        if limit == running.limit_bytes || rejected == Some(limit) {
            continue;
        }
        let limit_mib = limit / MIB;
        match policy.resize(&running, limit, cpus) {
            Resize::InPlace(plan) => {
                monitor.resize(plan).await;
                info!(limit_mib, "resized the caches for a new memory limit");
            }
            Resize::Restart => {
                warn!(limit_mib, "restarting to fit a lower memory limit");
                return;
            }
            Resize::TooSmall(why) => {
                error!(
                    why,
                    "the new memory limit is too low; the node risks an OOM kill"
                );
                rejected = Some(limit);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy() -> Policy {
        Policy {
            profile: sizing::Profile::Standard,
            cache: CachePolicy::default(),
            load: Workload::default(),
            auto_workers: true,
            memory_limit_bytes: None,
        }
    }

    #[test]
    fn workers_follow_the_cpu_limit_as_far_as_memory_allows() {
        for (mib, cpus, expected) in [
            (4_096, None, 3),
            (4_096, Some(1), 3),
            (4_096, Some(8), 9),
            (512, Some(8), 4),
            (270, Some(8), 3),
            (65_536, Some(128), 64),
        ] {
            assert_eq!(policy().workload(mib * MIB, cpus).workers, expected);
            let fixed = Policy {
                auto_workers: false,
                ..policy()
            };
            assert_eq!(fixed.workload(mib * MIB, cpus).workers, 3);
        }
    }

    #[test]
    fn a_new_limit_is_met_in_place_unless_the_page_cache_must_shrink() {
        let policy = policy();
        let running = sizing::split(1_024 * MIB, policy.cache, policy.load).unwrap();
        let resize = |mib| policy.resize(&running, mib * MIB, None);
        for mib in [700, 2_048, 16_384] {
            let Resize::InPlace(plan) = resize(mib) else {
                panic!("{mib} MiB needs no restart")
            };
            assert_eq!(plan.page_cache_bytes, running.page_cache_bytes);
            assert_eq!(plan.planned_bytes() + plan.headroom_bytes, mib * MIB);
        }
        assert_eq!(resize(1_024), Resize::InPlace(running));
        assert_eq!(resize(320), Resize::Restart);
        assert!(matches!(resize(128), Resize::TooSmall(_)));
    }
}
