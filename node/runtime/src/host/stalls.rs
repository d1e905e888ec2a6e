//! The time that the kernel has kept the container waiting: CPU throttling, and pressure stall
//! information. All figures are running totals.

use std::{path::PathBuf, time::Duration};

use super::{Host, cgroup};

/// The resources that the kernel reports pressure for.
pub const RESOURCES: [&str; 3] = ["cpu", "memory", "io"];

/// The waits since the container's start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stalls {
    /// `None` without a CPU limit.
    pub throttling: Option<Throttling>,
    /// `None` if the kernel does not report it.
    pub pressure: Option<Pressure>,
}

/// What the CPU limit has cost.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Throttling {
    /// The scheduler's periods in which the container ran.
    pub periods: u64,
    /// Those in which it reached its limit.
    pub throttled_periods: u64,
    /// The time for which it was stopped.
    pub throttled: Duration,
}

/// The time in which threads waited for CPU, memory or I/O.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Pressure {
    /// The time in which some thread waited for each of [`RESOURCES`].
    pub waited: [Duration; 3],
    /// Whether the figures are the host's, because the container has none.
    pub is_host_wide: bool,
}

/// The files that hold those figures.
#[derive(Debug, Clone)]
pub(super) struct StallFiles {
    cpu_stat: Option<PathBuf>,
    pressure: [PathBuf; 3],
    is_host_wide: bool,
}

impl StallFiles {
    /// cgroup v1 has no pressure files, so the host's are used there.
    pub fn find(host: &Host) -> Self {
        let own = cgroup::unified_dir(host);
        Self {
            cpu_stat: cgroup::throttled_dir(host).map(|dir| dir.join("cpu.stat")),
            pressure: RESOURCES.map(|resource| match &own {
                Some(dir) => dir.join(format!("{resource}.pressure")),
                None => format!("/proc/pressure/{resource}").into(),
            }),
            is_host_wide: own.is_none(),
        }
    }

    pub fn read(&self, host: &Host) -> Stalls {
        Stalls {
            throttling: self.throttling(host),
            pressure: self.pressure(host),
        }
    }

    fn throttling(&self, host: &Host) -> Option<Throttling> {
        let text = host.read(self.cpu_stat.as_ref()?).ok()?;
        let field = |name: &str| {
            let mut fields = text.lines().filter_map(|line| line.split_once(' '));
            fields.find(|(key, _)| *key == name)?.1.parse::<u64>().ok()
        };
        let v2 = field("throttled_usec").map(Duration::from_micros);
        Some(Throttling {
            periods: field("nr_periods")?,
            throttled_periods: field("nr_throttled")?,
            throttled: v2.or_else(|| field("throttled_time").map(Duration::from_nanos))?,
        })
    }

    fn pressure(&self, host: &Host) -> Option<Pressure> {
        let [cpu, memory, io] = self.pressure.each_ref().map(|path| {
            let text = host.read(path).ok()?;
            let line = text.lines().find(|line| line.starts_with("some "))?;
            let micros = line.split_once("total=")?.1.parse().ok()?;
            Some(Duration::from_micros(micros))
        });
        Some(Pressure {
            waited: [cpu?, memory?, io?],
            is_host_wide: self.is_host_wide,
        })
    }
}
