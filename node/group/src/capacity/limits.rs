//! Sizing from the container's CPU and memory limits, at startup and whenever they change.

use std::time::Duration;

use flower_api::{
    errors,
    limits::{KIB, MIB},
    sizing::{self, CachePolicy, MemoryPlan, Workload},
    wire::Problem,
};
use flower_runtime::{
    config::{Config, RawSettings, WatchLimits},
    env::ThreadId,
    host::{
        Host,
        cgroup::{Cgroup, cpu_limit, memory_limit, sizing_limit},
        release_free_memory,
    },
};

use super::{Monitor, budget, pressure};

const POLL_EVERY: Duration = Duration::from_secs(1);
/// The interval while the node waits for its usage to fall.
const URGENT_POLL_EVERY: Duration = Duration::from_millis(200);
/// An announced limit that is not applied within this time lapses.
const ANNOUNCEMENT: Duration = Duration::from_secs(360);
/// The memory of a watch with its connection, a few queries and their read sets.
const WATCH_BYTES: u64 = 30 * KIB;
const MAX_WATCHES: u64 = 100_000;
/// Between full scans of the cgroup hierarchy, a poll reads only the tightest memory limit.
const POLLS_PER_SCAN: u32 = 5;
/// Workers are added only while all heaps fit in this fraction of the memory limit.
const HEAPS_PART: u64 = 4;

/// The settings from which sizes are derived.
#[derive(Debug, Clone, Copy)]
pub struct Policy {
    profile: sizing::Profile,
    pub(super) cache: CachePolicy,
    load: Workload,
    auto_workers: bool,
    memory_limit_bytes: Option<u64>,
    watches: Option<WatchPolicy>,
    files: bool,
}

/// The bounds of a watch limit that follows the memory plan.
#[derive(Debug, Clone, Copy)]
struct WatchPolicy {
    least: WatchLimits,
    most: u64,
    auto_opens: bool,
    /// Whether watches are exempt from the connection limit.
    own_connections: bool,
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
            watches: None,
            files: config.files.is_some(),
        }
    }

    fn split(&self, limit: u64, load: Workload) -> Result<MemoryPlan, sizing::CannotFit> {
        self.profile.split(limit, self.cache, load, self.files)
    }

    /// Lets the watch limit follow the memory plan, unless it is set. `spare_files` is the number
    /// of descriptors that the connection limit leaves unused.
    #[must_use]
    pub fn with_watches(self, config: &Config, given: &RawSettings, spare_files: u64) -> Self {
        let own = spare_files.min(MAX_WATCHES);
        let own_connections = !given.has("limit-connections") && own > config.watches.watches;
        let watches = WatchPolicy {
            least: config.watches,
            most: match own_connections {
                true => own,
                false => config.limits.connections / 2,
            },
            auto_opens: !given.has("limit-watch-opens"),
            own_connections,
        };
        let automatic = self.profile == sizing::Profile::Standard && !given.has("limit-watches");
        Self {
            watches: automatic.then_some(watches),
            ..self
        }
    }

    /// Whether the connections of watches count toward the watch limit alone.
    pub fn exempts_watch_connections(&self) -> bool {
        self.watches.is_some_and(|watches| watches.own_connections)
    }

    /// The watches that fit in the account of a node that does nothing else.
    pub(super) fn watch_limits(&self, plan: &MemoryPlan) -> Option<WatchLimits> {
        let WatchPolicy {
            least,
            most,
            auto_opens,
            ..
        } = self.watches?;
        let taken = plan.fixed_bytes + plan.heaps_bytes + plan.log_bytes + plan.page_cache_bytes;
        let kernel = budget::kernel_bytes(plan.limit_bytes, self.cache);
        let free = (plan.limit_bytes - kernel).saturating_sub(taken);
        let watches = (free / WATCH_BYTES).min(most).max(least.watches);
        let opens = least.opens.max(watches / 10 * u64::from(auto_opens));
        Some(WatchLimits {
            watches,
            opens,
            ..least
        })
    }

    /// The plan with the same workers under another limit, if they fit.
    pub(super) fn plan_for(&self, limit: u64) -> Option<MemoryPlan> {
        self.split(limit, self.load).ok()
    }

    pub(super) fn min_limit(&self, running: &MemoryPlan) -> u64 {
        sizing::min_limit(running, self.cache, self.load)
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
            .find(|load| self.split(limit, *load).is_ok())
            .unwrap_or(with(least))
    }

    fn resize(&self, running: &MemoryPlan, limit: u64, cpus: Option<u32>) -> Resize {
        if let Some(plan) = self.profile.resplit(running, limit, self.cache, self.load) {
            return Resize::InPlace(plan);
        }
        match self.split(limit, self.workload(limit, cpus)) {
            Ok(_) => Resize::Restart,
            Err(why) => Resize::TooSmall(why.to_string()),
        }
    }
}

impl Monitor {
    /// Shrinks the caches for a lower limit that is about to be applied.
    pub async fn lower_memory(&self, limit: u64) -> Result<(), Box<Problem>> {
        let refusal = |why: String| errors::UNSAFE.titled("Resize refused").problem(why);
        let resizing = self.resizing.lock().await;
        let policy = self.sizing.lock().policy;
        let (policy, running) = (policy.zip(self.plan()))
            .ok_or_else(|| refusal("this node does not follow a memory limit".into()))?;
        if limit > running.limit_bytes {
            // Corrects an earlier announcement; the next poll resizes.
            if let Some((lower, _)) = &mut self.sizing.lock().announced {
                *lower = limit;
            }
            return Ok(());
        }
        let Some(plan) = (policy.profile).resplit(&running, limit, policy.cache, policy.load)
        else {
            let least = policy.min_limit(&running).div_ceil(MIB);
            let why = format!(
                "the node needs {least} MiB until it restarts; restart it with the new limit"
            );
            return Err(refusal(why).into());
        };
        self.group.workers.set_extra(0);
        self.sizing.lock().announced = Some((limit, self.group.now() + ANNOUNCEMENT));
        self.resize(plan).await;
        drop(resizing);
        let mut used = 0;
        for _ in 0..10 {
            used = self.meter.unreclaimable_bytes(limit).ok_or_else(|| {
                refusal("the node cannot measure its memory; restart it with the new limit".into())
            })?;
            // Work that was admitted under the old limit may not have filled its reservation yet.
            let is_overcommitted = self.group.env.memory().balance().excess() > 0;
            if used <= pressure::threshold(&plan) && !is_overcommitted {
                self.evict_file_cache(limit).await;
                return Ok(());
            }
            self.group.env.sleep(URGENT_POLL_EVERY).await;
            release_free_memory();
        }
        let why = format!("the node still uses {} MiB; retry shortly", used / MIB);
        Err(errors::NOT_READY
            .titled("Memory in use")
            .problem(why)
            .retryable()
            .into())
    }

    /// The kubelet refuses a limit below the usage, in which it counts the kernel's file cache.
    async fn evict_file_cache(&self, limit: u64) {
        if self.meter.usage_bytes() > Some(limit / 10 * 9) {
            let (env, disk) = (&self.group.env, self.group.env.disk.clone());
            let _ = env
                .run_on(ThreadId::State, move || disk.evict_cache())
                .await;
        }
    }

    /// The announced limit, until it is applied or lapses.
    fn announced(&self, limit: u64) -> Option<u64> {
        let announced = &mut self.sizing.lock().announced;
        announced.take_if(|(lower, until)| limit <= *lower || self.group.now() >= *until);
        announced.map(|(lower, _)| lower)
    }
}

/// Keeps the node within the memory limit. Returns when that takes a restart.
pub async fn follow(monitor: &Monitor, host: &Host, policy: Policy) {
    monitor.sizing.lock().policy = Some(policy);
    monitor.reapply_plan().await;
    tokio::select! {
        biased;
        () = poll_limits(monitor, host, policy) => {}
        never = monitor.watch_memory() => match never {},
        never = monitor.scale_workers(host), if policy.auto_workers => match never {},
    }
}

async fn poll_limits(monitor: &Monitor, host: &Host, policy: Policy) {
    let mut rejected = None;
    let mut cgroup: Option<Cgroup> = None;
    for poll in (0..POLLS_PER_SCAN).cycle() {
        monitor.group.env.tick(POLL_EVERY).await;
        let _resizing = monitor.resizing.lock().await;
        let unchanged = |known: &Cgroup| known.current_limit_bytes(host) == known.limit_bytes();
        let settled = monitor.sizing.lock().announced.is_none();
        if poll > 0 && settled && cgroup.as_ref().is_none_or(unchanged) {
            continue;
        }
        cgroup = Cgroup::find(host);
        let Some(running) = monitor.plan() else {
            continue;
        };
        // Without a readable cgroup, keep the plan rather than assume the host's memory.
        let measured = || {
            let cgroup = cgroup.as_ref()?;
            let (lowest, _) = memory_limit(host, Some(cgroup))?;
            monitor.sizing.lock().hard_limit = cgroup.hard_limit_above_high();
            Some(sizing_limit(cgroup, lowest, policy.min_limit(&running)))
        };
        let Some(limit) = policy.memory_limit_bytes.or_else(measured) else {
            continue;
        };
        let cpus = cpu_limit(host);
        monitor.sizing.lock().target_workers = policy.workload(limit, cpus).workers;
        let announced = monitor.announced(limit);
        if let Some(lower) = announced {
            monitor.evict_file_cache(lower).await;
        }
        let limit = announced.unwrap_or(limit);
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
            watches: None,
            files: false,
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
        let running = sizing::Profile::Standard
            .split(1_024 * MIB, policy.cache, policy.load, false)
            .unwrap();
        let resize = |mib| policy.resize(&running, mib * MIB, None);
        for mib in [256, 700, 2_048, 16_384] {
            let Resize::InPlace(plan) = resize(mib) else {
                panic!("{mib} MiB needs no restart")
            };
            assert_eq!(plan.page_cache_bytes, running.page_cache_bytes);
            assert_eq!(plan.planned_bytes() + plan.headroom_bytes, mib * MIB);
        }
        assert_eq!(resize(1_024), Resize::InPlace(running));
        assert_eq!(resize(250), Resize::Restart);
        assert!(matches!(resize(128), Resize::TooSmall(_)));
        let least = policy.min_limit(&running) / MIB;
        assert!(matches!(resize(least), Resize::InPlace(_)));
        assert_eq!(resize(least - 1), Resize::Restart);
    }

    #[test]
    fn the_watch_limit_follows_the_memory_unless_it_is_set() {
        for (setting, mib, files, expected) in [
            (None, 256, 1 << 20, Some(1_747)),
            (None, 512, 1 << 20, Some(10_048)),
            (None, 65_536, 1 << 20, Some(100_000)),
            (None, 512, 5_000, Some(5_000)),
            (None, 512, 0, Some(1_024)),
            (
                Some(("limit-connections", "4000")),
                512,
                1 << 20,
                Some(2_000),
            ),
            (Some(("limit-watches", "1024")), 512, 1 << 20, None),
            (Some(("profile", "small")), 512, 1 << 20, None),
        ] {
            let flags = [("data", "/data"), ("listen", "127.0.0.1")]
                .into_iter()
                .chain(setting);
            let given = RawSettings::of(flags.map(|(flag, value)| (flag, value.to_owned())));
            let config = Config::from_given(&given, "node").unwrap();
            let policy = Policy::of(&config).with_watches(&config, &given, files);
            let plan = sizing::Profile::Standard
                .split(mib * MIB, policy.cache, policy.load, false)
                .unwrap();
            let limits = policy.watch_limits(&plan);
            assert_eq!(
                limits.map(|limits| limits.watches),
                expected,
                "{setting:?} {mib}"
            );
        }
    }
}
