//! The process's memory use as the host reports it. Unavailable values are `None`, never 0.

use flower_api::report::Footprint;

use super::cgroup::Cgroup;

use crate::host::Host;

/// Measures the process and its container.
#[derive(Debug, Clone)]
pub struct Meter {
    host: Host,
    cgroup: Option<Cgroup>,
    is_simulated: bool,
}

impl Meter {
    /// Creates a meter for `host`. `cgroup` is the one that limits this process.
    pub fn new(host: Host, cgroup: Option<Cgroup>) -> Self {
        Self {
            host,
            cgroup,
            is_simulated: false,
        }
    }

    /// A meter that leaves out the JavaScript heaps. Their size depends on which pages the real
    /// kernel has copied, and so differs between two runs of one seed.
    #[doc(hidden)]
    pub fn simulated(host: Host) -> Self {
        Self {
            is_simulated: true,
            ..Self::new(host, None)
        }
    }

    /// The process's resident set size, in bytes.
    pub fn resident_bytes(&self) -> Option<u64> {
        let kib = self.host.field("/proc/self/status", "VmRSS:")?;
        Some(kib * 1024)
    }

    /// The part of the resident set that maps files, which the kernel can reclaim.
    pub(crate) fn mapped_bytes(&self) -> Option<u64> {
        Some(self.host.field("/proc/self/status", "RssFile:")? * 1024)
    }

    /// The memory that counts towards `limit` and cannot be reclaimed. If `limit` is the cgroup's,
    /// that includes its other processes.
    pub(crate) fn unreclaimable_bytes(&self, limit: u64) -> Option<u64> {
        let kib = |name| self.host.field("/proc/self/status", name);
        // Saved JavaScript heaps are shared memory.
        let own = (kib("RssAnon:")? + kib("RssShmem:").unwrap_or(0)) * 1024;
        let cgroup = self
            .cgroup
            .as_ref()
            .filter(|_| self.limit_bytes() == Some(limit));
        let all = cgroup.and_then(|cgroup| cgroup.unreclaimable_bytes(&self.host));
        Some(own.max(all.unwrap_or(0)))
    }

    /// Bytes that the process has read from disk, rather than from the kernel's cache.
    pub(crate) fn disk_read_bytes(&self) -> Option<u64> {
        self.host.field("/proc/self/io", "read_bytes:")
    }

    /// Current limit of the cgroup, in bytes.
    pub fn limit_bytes(&self) -> Option<u64> {
        self.cgroup.as_ref()?.current_limit_bytes(&self.host)
    }

    /// The cgroup's usage in bytes, including the page cache.
    pub fn usage_bytes(&self) -> Option<u64> {
        self.cgroup.as_ref()?.usage_bytes(&self.host)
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
}
