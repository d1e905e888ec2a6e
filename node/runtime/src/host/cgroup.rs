//! Reads the container's memory limit, usage and OOM kills, and its CPU quota, from cgroup v1 or
//! v2. All reads go through [`Host`], and unavailable values are `None`.

use std::path::{Path, PathBuf};

use crate::host::Host;

/// A larger cgroup v1 limit means unlimited, which the kernel shows as the largest page multiple.
const UNLIMITED: u64 = 1 << 60;

/// The cgroup interface version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    V1,
    V2,
}

impl Version {
    fn limit_file(self) -> &'static str {
        match self {
            Self::V1 => "memory.limit_in_bytes",
            Self::V2 => "memory.max",
        }
    }
    fn usage_file(self) -> &'static str {
        match self {
            Self::V1 => "memory.usage_in_bytes",
            Self::V2 => "memory.current",
        }
    }
    fn events_file(self) -> &'static str {
        match self {
            Self::V1 => "memory.oom_control",
            Self::V2 => "memory.events",
        }
    }
}

/// Where the memory limit of this process comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LimitSource {
    /// The enclosing cgroup with the lowest limit.
    Cgroup(PathBuf),
    /// The host's memory, because no cgroup has a limit.
    Host,
    /// The setting FLOWER_MEMORY_LIMIT_BYTES.
    Setting,
}

impl std::fmt::Display for LimitSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Cgroup(dir) => write!(f, "cgroup {}", dir.display()),
            Self::Host => f.write_str("host memory"),
            Self::Setting => f.write_str("FLOWER_MEMORY_LIMIT_BYTES"),
        }
    }
}

/// The enclosing cgroup with the lowest memory limit, or the process's own if none has a limit.
#[derive(Debug, Clone)]
pub struct Cgroup {
    version: Version,
    dir: PathBuf,
    limit: Option<u64>,
    /// The lowest limit at which the kernel kills. `limit` may be a `memory.high` below it.
    hard_limit: Option<u64>,
}

/// The limit to plan for, given the cgroup's lowest one and the `least` that the node needs.
/// The kernel only throttles a process above `memory.high`, so that shrinks the caches as far as
/// they go, but never keeps a node from running.
pub fn sizing_limit(cgroup: &Cgroup, lowest: u64, least: u64) -> u64 {
    match cgroup.limit == Some(lowest) {
        true => lowest.max(least).min(cgroup.hard_limit.unwrap_or(u64::MAX)),
        false => lowest,
    }
}

impl Cgroup {
    /// Locates the cgroup from `/proc/self/cgroup` and `/proc/self/mountinfo`. `None` if no memory
    /// controller is visible to the process.
    pub fn find(host: &Host) -> Option<Self> {
        let groups = host.read("/proc/self/cgroup").ok()?;
        let mounts = host.read("/proc/self/mountinfo").ok()?;
        [Version::V2, Version::V1].into_iter().find_map(|version| {
            let path = own_path(&groups, version, "memory")?;
            let (root, mount) = controller_mount(&mounts, version, "memory")?;
            Self::walk(
                host,
                version,
                &mount,
                &below_mount(host, &path, &root, &mount),
            )
        })
    }

    /// Walks from the process's directory up to the mount point. `None` if no directory has the
    /// controller's files.
    fn walk(host: &Host, version: Version, mount: &Path, own: &Path) -> Option<Self> {
        let mut best: Option<Self> = None;
        let mut any = false;
        let dirs = || own.ancestors().take_while(|dir| dir.starts_with(mount));
        let hard_limit = dirs()
            .filter_map(|dir| hard_limit(host, version, dir))
            .min();
        for dir in dirs() {
            any |= host.read(dir.join(version.usage_file())).is_ok();
            let limit = directory_limit(host, version, dir);
            let tighter = match (&best, limit) {
                (_, None) => false,
                (None, Some(_)) => true,
                (Some(best), Some(limit)) => best.limit.is_none_or(|known| limit < known),
            };
            if tighter {
                best = Some(Self {
                    version,
                    dir: dir.to_owned(),
                    limit,
                    hard_limit,
                });
            }
        }
        best.or_else(|| {
            any.then(|| Self {
                version,
                dir: own.to_owned(),
                limit: None,
                hard_limit,
            })
        })
    }

    /// The limit in bytes, if there is one.
    pub fn limit_bytes(&self) -> Option<u64> {
        self.limit
    }

    /// The hard limit, if there is a lower `memory.high`.
    pub fn hard_limit_above_high(&self) -> Option<u64> {
        self.hard_limit.filter(|_| self.hard_limit > self.limit)
    }

    /// Rereads the limit, which changes when the container is resized.
    pub fn current_limit_bytes(&self, host: &Host) -> Option<u64> {
        directory_limit(host, self.version, &self.dir)
    }

    /// Current usage in bytes, including the page cache.
    pub fn usage_bytes(&self, host: &Host) -> Option<u64> {
        host.number(self.dir.join(self.version.usage_file()))
    }

    /// The usage without the inactive file cache, which is what the kubelet reports.
    pub(crate) fn working_set_bytes(&self, host: &Host) -> Option<u64> {
        let name = match self.version {
            Version::V1 => "total_inactive_file",
            Version::V2 => "inactive_file",
        };
        let inactive = host.field(self.dir.join("memory.stat"), name)?;
        Some(self.usage_bytes(host)?.saturating_sub(inactive))
    }

    /// The usage that the kernel cannot reclaim without killing a process.
    pub(crate) fn unreclaimable_bytes(&self, host: &Host) -> Option<u64> {
        let names: &[&str] = match self.version {
            Version::V1 => &["total_rss", "total_shmem"],
            Version::V2 => &["anon", "shmem", "sock", "slab_unreclaimable"],
        };
        let stat = host.read(self.dir.join("memory.stat")).ok()?;
        let fields = stat.lines().filter_map(|line| line.split_once(' '));
        let counted = fields.filter(|(name, _)| names.contains(name));
        counted.map(|(_, bytes)| bytes.parse::<u64>().ok()).sum()
    }

    /// OOM kills since the cgroup was created.
    pub fn oom_kills(&self, host: &Host) -> Option<u64> {
        host.field(self.dir.join(self.version.events_file()), "oom_kill")
    }
}

/// The process's memory limit and its source. `None` if even the host's memory is unknown.
pub fn memory_limit(host: &Host, cgroup: Option<&Cgroup>) -> Option<(u64, LimitSource)> {
    let total = host
        .field("/proc/meminfo", "MemTotal:")
        .map(|kib| kib * 1024);
    let limited = cgroup.and_then(|c| Some((c.limit_bytes()?, c.dir.clone())));
    match (limited, total) {
        (Some((limit, dir)), total) if total.is_none_or(|total| limit <= total) => {
            Some((limit, LimitSource::Cgroup(dir)))
        }
        (_, total) => Some((total?, LimitSource::Host)),
    }
}

/// The process's directory for a controller, followed by those around it.
fn enclosing_dirs(host: &Host, version: Version, controller: &str) -> Option<Vec<PathBuf>> {
    let path = own_path(&host.read("/proc/self/cgroup").ok()?, version, controller)?;
    let mounts = host.read("/proc/self/mountinfo").ok()?;
    let (root, mount) = controller_mount(&mounts, version, controller)?;
    let own = below_mount(host, &path, &root, &mount);
    let dirs = own.ancestors().take_while(|dir| dir.starts_with(&mount));
    Some(dirs.map(Path::to_owned).collect())
}

/// The tightest CPU quota around this process, rounded up to whole CPUs.
pub fn cpu_limit(host: &Host) -> Option<u32> {
    [Version::V2, Version::V1].into_iter().find_map(|version| {
        let dirs = enclosing_dirs(host, version, "cpu")?.into_iter();
        dirs.filter_map(|dir| cpu_quota(host, version, &dir)).min()
    })
}

/// The cgroup with that quota, or else the nearest one that can get a quota.
pub(super) fn throttled_dir(host: &Host) -> Option<PathBuf> {
    [Version::V2, Version::V1].into_iter().find_map(|version| {
        let dirs = enclosing_dirs(host, version, "cpu")?.into_iter();
        dirs.filter(|dir| host.field(dir.join("cpu.stat"), "nr_periods").is_some())
            .min_by_key(|dir| cpu_quota(host, version, dir).unwrap_or(u32::MAX))
    })
}

/// The process's cgroup, if cgroup v2 controls its memory.
pub(super) fn unified_dir(host: &Host) -> Option<PathBuf> {
    let mut dirs = enclosing_dirs(host, Version::V2, "memory")?.into_iter();
    dirs.find(|dir| host.read(dir.join(Version::V2.usage_file())).is_ok())
}

/// One cgroup's quota. An unlimited one (`max` or -1) does not parse.
fn cpu_quota(host: &Host, version: Version, dir: &Path) -> Option<u32> {
    let (quota, period): (u64, u64) = match version {
        Version::V1 => (
            host.number(dir.join("cpu.cfs_quota_us"))?,
            host.number(dir.join("cpu.cfs_period_us"))?,
        ),
        Version::V2 => {
            let text = host.read(dir.join("cpu.max")).ok()?;
            let (quota, period) = text.trim().split_once(' ')?;
            (quota.parse().ok()?, period.parse().ok()?)
        }
    };
    u32::try_from(quota.div_ceil(period.max(1))).ok()
}

/// The process's path in the hierarchy: `0::/path` (v2) or `5:cpu,memory:/path` (v1).
fn own_path(groups: &str, version: Version, controller: &str) -> Option<PathBuf> {
    groups.lines().find_map(|line| {
        let mut parts = line.splitn(3, ':');
        let (id, controllers, path) = (parts.next()?, parts.next()?, parts.next()?);
        let fits = match version {
            Version::V2 => id == "0" && controllers.is_empty(),
            Version::V1 => controllers.split(',').any(|c| c == controller),
        };
        fits.then(|| PathBuf::from(path))
    })
}

/// Root within the hierarchy and mount point of a controller.
fn controller_mount(
    mounts: &str,
    version: Version,
    controller: &str,
) -> Option<(PathBuf, PathBuf)> {
    mounts.lines().find_map(|line| {
        let (left, right) = line.split_once(" - ")?;
        let mut words = left.split(' ').skip(3);
        let (root, mount) = (words.next()?, words.next()?);
        let mut words = right.split(' ');
        let (kind, options) = (words.next()?, words.nth(1).unwrap_or_default());
        let fits = match version {
            Version::V2 => kind == "cgroup2",
            Version::V1 => kind == "cgroup" && options.split(',').any(|o| o == controller),
        };
        fits.then(|| (root.into(), mount.into()))
    })
}

/// The process's directory as seen below the mount. Without a cgroup namespace of its own, a
/// container's path is the host's while its mount shows only its own part of the tree.
fn below_mount(host: &Host, path: &Path, root: &Path, mount: &Path) -> PathBuf {
    let within = path.strip_prefix(root).or_else(|_| path.strip_prefix("/"));
    let dir = mount.join(within.unwrap_or(Path::new("")));
    if host.is_dir(&dir) {
        dir
    } else {
        mount.to_owned()
    }
}

fn hard_limit(host: &Host, version: Version, dir: &Path) -> Option<u64> {
    match version {
        Version::V1 => directory_limit(host, version, dir),
        Version::V2 => host.number(dir.join(version.limit_file())),
    }
}

fn directory_limit(host: &Host, version: Version, dir: &Path) -> Option<u64> {
    let own = host.number(dir.join(version.limit_file()));
    let other = match version {
        // Ancestors that the mount does not show.
        Version::V1 => host.field(dir.join("memory.stat"), "hierarchical_memory_limit"),
        // The kernel throttles a process that exceeds this, as under systemd's `MemoryHigh=`.
        Version::V2 => host.number(dir.join("memory.high")),
    };
    let tightest = own.into_iter().chain(other).min();
    tightest.filter(|&limit| limit < UNLIMITED)
}

#[cfg(test)]
mod tests;
