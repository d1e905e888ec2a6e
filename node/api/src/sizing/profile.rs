//! Memory profiles: sets of defaults, and the memory reserved outside the caches.

use super::{CachePolicy, CannotFit, MemoryPlan, Workload};
use crate::limits::MIB;

/// Enough for a commit's pages. Log pages are rarely read again, and then from the kernel's cache.
const LOG_PAGE_CACHE_BYTES: u64 = MIB;

/// In the small profile, the page cache takes at most the limit divided by this.
const SMALL_PAGE_CACHE_PART: u64 = 16;

/// The value of `FLOWER_PROFILE`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Profile {
    /// For memory limits of 250 MiB and more.
    #[default]
    Standard,
    /// For memory limits down to 128 MiB, at the price of smaller calls.
    Small,
}

/// Bytes reserved outside the caches and JavaScript heaps.
pub(super) struct Reserved {
    /// The program, Raft, HTTP and requests in progress.
    pub fixed: u64,
    /// The log tail and peer messages.
    pub log: u64,
    /// The page cache of the log file.
    pub log_pages: u64,
}

impl Profile {
    /// The profile with this name; `Standard` for any other.
    pub fn named(name: Option<&str>) -> Self {
        match name.map(str::trim) {
            Some("small") => Self::Small,
            _ => Self::Standard,
        }
    }

    /// The settings whose defaults differ in this profile, by flag name.
    pub fn defaults(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Standard => &[],
            Self::Small => &[
                ("workers", "2"),
                ("limit-heap", "8Mi"),
                ("limit-args", "128Ki"),
                ("limit-result", "1Mi"),
                ("limit-bundle", "1Mi"),
                ("limit-bytes-read", "4Mi"),
                ("limit-bytes-written", "2Mi"),
                ("limit-unread", "4Mi"),
                ("limit-watch-step", "2Mi"),
                ("limit-watches", "128"),
                ("limit-connections", "256"),
                ("limit-queue", "256"),
            ],
        }
    }

    /// This profile's default for an environment variable, if it differs from the standard.
    pub(super) fn default_of(self, variable: &str) -> Option<&'static str> {
        let flag = variable
            .strip_prefix("FLOWER_")?
            .to_lowercase()
            .replace('_', "-");
        let mut defaults = self.defaults().iter();
        defaults
            .find(|(name, _)| *name == flag)
            .map(|(_, value)| *value)
    }

    pub(super) fn reserved(self) -> Reserved {
        let (fixed, log) = match self {
            Self::Standard => (56 * MIB, 24 * MIB),
            Self::Small => (52 * MIB, 4 * MIB),
        };
        Reserved {
            fixed,
            log,
            log_pages: LOG_PAGE_CACHE_BYTES,
        }
    }

    /// Splits `limit` bytes. With `files`, the fixed part includes [`super::files_bytes`].
    ///
    /// # Errors
    /// `CannotFit`, with the breakdown and the smallest sufficient limit.
    pub fn split(
        self,
        limit: u64,
        policy: CachePolicy,
        load: Workload,
        files: bool,
    ) -> Result<MemoryPlan, CannotFit> {
        let split = |limit| {
            let mut reserved = self.reserved();
            reserved.fixed += u64::from(files) * super::files_bytes(limit);
            super::split_around(&reserved, limit, policy, load)
        };
        let plan = split(limit).map_err(|mut refusal| {
            // The share of files grows with the limit.
            while let Err(higher) = split(refusal.needed)
                && higher.needed > refusal.needed
            {
                refusal.needed = higher.needed;
            }
            refusal
        })?;
        let pages = (limit / SMALL_PAGE_CACHE_PART).max(super::PAGE_CACHE_MIN_BYTES);
        Ok(self.trimmed(plan, policy, pages))
    }

    /// Splits a new limit for a running node; `None` if too little is left for its caches.
    pub fn resplit(
        self,
        running: &MemoryPlan,
        limit: u64,
        policy: CachePolicy,
        load: Workload,
    ) -> Option<MemoryPlan> {
        let plan = super::resplit(running, limit, policy, load)?;
        Some(self.trimmed(plan, policy, running.page_cache_bytes))
    }

    /// A small node leaves its memory to the kernel's file cache, which holds each page only once
    /// and in its dense form.
    fn trimmed(self, plan: MemoryPlan, policy: CachePolicy, pages: u64) -> MemoryPlan {
        let values = 2 * MIB + plan.limit_bytes.saturating_sub(128 * MIB) / 4;
        match self {
            Self::Standard => plan,
            Self::Small => plan.with_caches_within(policy, pages, values, u64::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_settings_fit_250_mib() {
        let load = Workload::of_variables(|_| None::<&str>);
        let split = |mib| Profile::Standard.split(mib * MIB, CachePolicy::default(), load, false);
        let plan = split(250).unwrap();
        assert_eq!(plan.planned_bytes() + plan.headroom_bytes, 250 * MIB);
        assert_eq!(split(256).unwrap().page_cache_bytes, 16 * MIB);
        assert!(split(200).is_err());
    }

    #[test]
    fn files_fit_the_smallest_limits_and_a_refusal_names_a_sufficient_one() {
        let (policy, load) = (CachePolicy::default(), Workload::default());
        let split = |limit, load| Profile::Standard.split(limit, policy, load, true);
        let without = Profile::Standard
            .split(250 * MIB, policy, load, false)
            .unwrap();
        let fixed_bytes = split(250 * MIB, load).unwrap().fixed_bytes;
        assert_eq!(fixed_bytes, without.fixed_bytes + 6 * MIB);
        let small = Workload::of_variables(|name| (name == "FLOWER_PROFILE").then_some("small"));
        let plan = Profile::Small.split(128 * MIB, policy, small, true);
        assert!(plan.is_ok());
        let many = Workload {
            workers: 30,
            ..load
        };
        let needed = split(256 * MIB, many).unwrap_err().needed;
        assert!(split(needed, many).is_ok());
    }

    #[test]
    fn only_the_small_profile_fits_128_mib() {
        let load = Workload::of_variables(|name| (name == "FLOWER_PROFILE").then_some("small"));
        assert_eq!((load.workers, load.heap_bytes), (2, 8 * MIB));
        let (limit, policy) = (128 * MIB, CachePolicy::default());
        assert!(Profile::Standard.split(limit, policy, load, false).is_err());
        let plan = Profile::Small.split(limit, policy, load, false).unwrap();
        assert_eq!(plan.planned_bytes() + plan.headroom_bytes, limit);

        assert_eq!(plan.page_cache_bytes + plan.value_cache_bytes, 10 * MIB);

        let grown = (Profile::Small.resplit(&plan, 160 * MIB, policy, load)).unwrap();
        assert_eq!(grown.page_cache_bytes, plan.page_cache_bytes);
        assert_eq!(grown.planned_bytes() + grown.headroom_bytes, 160 * MIB);
        assert_eq!(grown.log_bytes, plan.log_bytes);
        assert!(grown.value_cache_bytes > plan.value_cache_bytes);
    }
}
