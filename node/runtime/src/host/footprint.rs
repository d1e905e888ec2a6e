//! The process's memory use as the host reports it. Unavailable values are `None`, never 0.

mod mappings;

use flower_api::{limits::GIB, report::Footprint};
use flower_engine::js::heap::shared_heap_bytes;

use super::{
    cgroup::Cgroup,
    stalls::{StallFiles, Stalls},
};

use crate::host::Host;

/// The kernel walks every page to list a process's mappings, which takes too long above this size.
const MAX_LISTED_BYTES: u64 = GIB;

/// The resident memory that the kernel cannot reclaim, and its parts.
#[derive(Debug, Clone, Copy)]
pub struct OwnMemory {
    /// All of it.
    pub total_bytes: u64,
    /// The allocator's pages.
    pub arena_bytes: u64,
    /// The live allocations in them, if the allocator counts those.
    pub allocated_bytes: Option<u64>,
    /// The part that is the stacks of threads.
    pub stack_bytes: u64,
}

/// Measures the process and its container.
#[derive(Debug, Clone)]
pub struct Meter {
    host: Host,
    cgroup: Option<Cgroup>,
    stall_files: StallFiles,
    is_simulated: bool,
}

impl Meter {
    /// Creates a meter for `host`. `cgroup` is the one that limits this process.
    pub fn new(host: Host, cgroup: Option<Cgroup>) -> Self {
        Self {
            stall_files: StallFiles::find(&host),
            host,
            cgroup,
            is_simulated: false,
        }
    }

    /// A meter that leaves out the JavaScript heaps. Their size depends on which pages the real
    /// kernel has copied, and so differs between two runs of one seed.
    pub fn simulated(host: Host) -> Self {
        Self {
            is_simulated: true,
            ..Self::new(host, None)
        }
    }

    /// The process's resident set size, in bytes.
    pub fn resident_bytes(&self) -> Option<u64> {
        let kib = self.host.field("/proc/self/status", "VmRSS:")?;
        let repeated = self
            .mapped_shared_bytes()
            .saturating_sub(shared_heap_bytes());
        Some((kib * 1024).saturating_sub(repeated))
    }

    /// The saved JavaScript heaps, with a page counted for each of its two mappings.
    fn mapped_shared_bytes(&self) -> u64 {
        self.host
            .field("/proc/self/status", "RssShmem:")
            .unwrap_or(0)
            * 1024
    }

    /// The part of the resident set that maps files, which the kernel can reclaim.
    pub fn mapped_bytes(&self) -> Option<u64> {
        Some(self.host.field("/proc/self/status", "RssFile:")? * 1024)
    }

    fn anonymous_bytes(&self) -> Option<u64> {
        Some(self.host.field("/proc/self/status", "RssAnon:")? * 1024)
    }

    fn saved_heap_bytes(&self) -> u64 {
        self.mapped_shared_bytes().min(shared_heap_bytes())
    }

    /// The memory that the kernel cannot reclaim.
    pub fn own_memory(&self) -> Option<OwnMemory> {
        let anonymous = self.anonymous_bytes()?;
        let (arena_bytes, stack_bytes) = match anonymous <= MAX_LISTED_BYTES {
            true => mappings::arenas_and_stacks(&self.host.read("/proc/self/smaps").ok()?),
            false => (anonymous, 0),
        };
        Some(OwnMemory {
            total_bytes: anonymous + self.saved_heap_bytes(),
            arena_bytes,
            allocated_bytes: super::allocated_bytes(),
            stack_bytes,
        })
    }

    /// The memory that counts towards `limit` and cannot be reclaimed. If `limit` is the cgroup's,
    /// that includes its other processes.
    pub fn unreclaimable_bytes(&self, limit: u64) -> Option<u64> {
        let own = self.anonymous_bytes()? + self.saved_heap_bytes();
        let cgroup = self
            .cgroup
            .as_ref()
            .filter(|_| self.limit_bytes() == Some(limit));
        let all = cgroup.and_then(|cgroup| cgroup.unreclaimable_bytes(&self.host));
        Some(own.max(all.unwrap_or(0)))
    }

    /// Bytes that the process has read from disk, rather than from the kernel's cache.
    pub fn disk_read_bytes(&self) -> Option<u64> {
        self.host.field("/proc/self/io", "read_bytes:")
    }

    /// How long the kernel has kept the container waiting.
    pub fn stalls(&self) -> Stalls {
        self.stall_files.read(&self.host)
    }

    /// Current limit of the cgroup, in bytes.
    pub fn limit_bytes(&self) -> Option<u64> {
        self.cgroup.as_ref()?.current_limit_bytes(&self.host)
    }

    /// The cgroup's usage in bytes, including the page cache.
    pub fn usage_bytes(&self) -> Option<u64> {
        self.cgroup.as_ref()?.usage_bytes(&self.host)
    }

    /// The container's memory without its inactive file cache.
    pub fn working_set_bytes(&self) -> Option<u64> {
        self.cgroup.as_ref()?.working_set_bytes(&self.host)
    }

    /// OOM kills in the cgroup.
    pub fn oom_kills(&self) -> Option<u64> {
        self.cgroup.as_ref()?.oom_kills(&self.host)
    }

    /// Fills in the host's measurements, and keeps the other fields of `footprint`.
    pub fn measure(&self, footprint: Footprint) -> Footprint {
        Footprint {
            resident_bytes: self.resident_bytes(),
            limit_bytes: self.limit_bytes(),
            cgroup_usage_bytes: self.usage_bytes(),
            javascript_bytes: if self.is_simulated {
                0
            } else {
                footprint.javascript_bytes
            },
            ..footprint
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omits_values_that_the_host_does_not_report() {
        let dir = tempfile::tempdir().unwrap();
        let bare = Meter::new(Host::below(dir.path()), None).measure(Footprint::default());
        assert_eq!(bare.resident_bytes, None);
        assert_eq!(bare.limit_bytes, None);
        assert_eq!(bare.cgroup_usage_bytes, None);

        let status = dir.path().join("proc/self/status");
        std::fs::create_dir_all(status.parent().unwrap()).unwrap();
        std::fs::write(
            status,
            "Name:\tflower\nVmHWM:\t   9 kB\nVmRSS:\t  2048 kB\n",
        )
        .unwrap();
        let meter = Meter::new(Host::below(dir.path()), None);
        assert_eq!(meter.resident_bytes(), Some(2 << 20));
    }

    #[test]
    fn shared_memory_counts_only_as_far_as_saved_heaps_exist() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(dir.path().join("proc/self")).unwrap();
        let status = "VmRSS: 9001024 kB\nRssAnon: 1024 kB\nRssShmem: 9000000 kB\n";
        std::fs::write(dir.path().join("proc/self/status"), status).unwrap();
        let meter = Meter::new(Host::below(dir.path()), None);
        // Other tests of this process may have saved heaps.
        for bytes in [meter.resident_bytes(), meter.unreclaimable_bytes(0)] {
            assert!((1 << 20..1 << 30).contains(&bytes.unwrap()), "{bytes:?}");
        }
    }
}
