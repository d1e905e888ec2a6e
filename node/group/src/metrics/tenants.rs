//! The metrics of individual partitions. Each names only the few with the highest values.

use flower_api::{PartitionId, partitions::Quota};

use super::scrape::Scrape;

/// Named partitions per metric and quota.
pub const TOP_TENANTS: usize = 10;

/// The limits of a [`Quota`].
#[derive(Debug, Clone, Copy)]
pub enum QuotaKind {
    /// Stored bytes.
    Storage,
    /// Calls per second.
    Calls,
    /// Open watches.
    Watches,
}

/// A partition's load on this node. Rates are averages over the last minute.
#[derive(Debug, Clone, Copy, Default)]
pub struct Activity {
    /// Queries, mutations and actions.
    pub calls_per_second: f64,
    /// The time of workers, per second.
    pub cpu_cores: f64,
    /// Those that are open now.
    pub watches: u64,
    /// By [`QuotaKind`].
    pub refusals_per_second: [f64; 3],
}

/// A partition that this node serves.
#[derive(Debug, Clone, Default)]
pub struct TenantSample {
    /// The partition's name.
    pub name: String,
    /// Its limits.
    pub quota: Quota,
    /// `None` while it is being measured.
    pub stored_bytes: Option<u64>,
    /// Its load.
    pub activity: Activity,
}

/// The values of one scrape.
#[derive(Debug, Clone, Default)]
pub struct Tenants {
    /// One for each partition.
    pub samples: Vec<TenantSample>,
    /// Refusals since startup, by [`QuotaKind`].
    pub refusals: [u64; 3],
}

impl Activity {
    /// The values by which partitions are ranked.
    pub fn values(&self) -> [f64; 6] {
        let [storage, calls, watches] = self.refusals_per_second;
        [
            self.calls_per_second,
            self.cpu_cores,
            self.watches as f64,
            storage,
            calls,
            watches,
        ]
    }
}

impl TenantSample {
    /// The used share of each quota.
    pub fn used_ratios(&self) -> [f64; 3] {
        let kinds = [QuotaKind::Storage, QuotaKind::Calls, QuotaKind::Watches];
        kinds.map(|kind| self.used_ratio(kind).unwrap_or(0.0))
    }

    fn used(&self, kind: QuotaKind) -> Option<f64> {
        match kind {
            QuotaKind::Storage => self.stored_bytes.map(|bytes| bytes as f64),
            QuotaKind::Calls => Some(self.activity.calls_per_second),
            QuotaKind::Watches => Some(self.activity.watches as f64),
        }
    }

    fn used_ratio(&self, kind: QuotaKind) -> Option<f64> {
        let limit = match kind {
            QuotaKind::Storage => self.quota.stored_bytes,
            QuotaKind::Calls => self.quota.calls_per_second,
            QuotaKind::Watches => self.quota.watches,
        };
        let used = self.used(kind)?;
        Some(limit.map_or(0.0, |limit| used / limit.max(1) as f64))
    }
}

impl Tenants {
    pub(super) fn gather(&self, scrape: &mut Scrape) {
        self.top(scrape, "flower_partition_cpu_cores", &[], |sample| {
            Some(sample.activity.cpu_cores)
        });
        for (kind, label, usage) in [
            (
                QuotaKind::Storage,
                "storage",
                "flower_partition_stored_bytes",
            ),
            (
                QuotaKind::Calls,
                "calls",
                "flower_partition_calls_per_second",
            ),
            (QuotaKind::Watches, "watches", "flower_partition_watches"),
        ] {
            let (quota, index) = (&[label], kind as usize);
            self.top(scrape, usage, &[], |sample| sample.used(kind));
            let ratio = |sample: &TenantSample| sample.used_ratio(kind);
            self.top(scrape, "flower_partition_quota_used_ratio", quota, ratio);
            let refusals = |sample: &TenantSample| Some(sample.activity.refusals_per_second[index]);
            self.top(
                scrape,
                "flower_partition_refusals_per_second",
                quota,
                refusals,
            );
            scrape.set(
                "flower_quota_refusals_total",
                quota,
                self.refusals[index] as f64,
            );
        }
    }

    /// Sets a metric for `_`, and for the named partitions with the highest values above 0.
    fn top(
        &self,
        scrape: &mut Scrape,
        metric: &'static str,
        labels: &[&str],
        value: impl Fn(&TenantSample) -> Option<f64>,
    ) {
        let known =
            (self.samples.iter()).filter_map(|sample| Some((&*sample.name, value(sample)?)));
        let (root, mut named): (Vec<_>, Vec<_>) = known
            .filter(|(name, value)| *value > 0.0 || *name == PartitionId::ROOT)
            .partition(|(name, _)| *name == PartitionId::ROOT);
        named.sort_by(|a, b| b.1.total_cmp(&a.1));
        for (name, value) in root.into_iter().chain(named.into_iter().take(TOP_TENANTS)) {
            scrape.set(metric, &[&[name][..], labels].concat(), value);
        }
    }
}
