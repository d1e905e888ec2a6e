//! Values that are read at scrape time and are not part of the report.

/// Statistics of one cache.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CacheUse {
    /// Bytes in use.
    pub bytes: u64,
    /// Hits since startup. This and the next fields are `None` if the cache does not count them.
    pub hits: Option<u64>,
    /// Misses.
    pub misses: Option<u64>,
    /// Evictions.
    pub evictions: Option<u64>,
}

/// Space usage of one file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FileUse {
    /// Its size.
    pub bytes: u64,
    /// Bytes of pages in use.
    pub allocated: Option<u64>,
    /// Bytes lost inside pages in use.
    pub fragmented: Option<u64>,
}

/// Watch statistics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WatchStats {
    /// Open watches.
    pub open: u64,
    /// Distinct queries that are watched.
    pub queries: u64,
    /// Updates sent since startup.
    pub steps: u64,
    /// Bytes of names, arguments and frames.
    pub bytes: u64,
}

/// Values read at scrape time. `None` means currently unknown.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Observed {
    /// Page caches by file: `state`, `raft`.
    pub page_caches: Vec<(&'static str, CacheUse)>,
    /// Parsed values.
    pub value_cache: Option<CacheUse>,
    /// Memory used for recently written keys, in bytes.
    pub recent_bytes: Option<u64>,
    /// The query cache.
    pub query_cache: Option<CacheUse>,
    /// Evaluations of queries.
    pub query_evaluations: Option<u64>,
    /// Watches.
    pub watches: Option<WatchStats>,
    /// Files: `state`, `raft`.
    pub files: Vec<(&'static str, FileUse)>,
    /// Records by class of key.
    pub records: Vec<(&'static str, u64)>,
    /// Bytes of receipts.
    pub receipt_bytes: Option<u64>,
    /// Workers that did not stop at their deadline.
    pub workers_stuck: Option<u64>,
    /// Age of the oldest entry that is committed and not applied, seconds.
    pub apply_lag_seconds: Option<f64>,
    /// Age of the oldest view held, seconds.
    pub view_oldest_age_seconds: Option<f64>,
    /// OOM kills in the container.
    pub oom_kills: Option<u64>,
    /// Requests that another group answered.
    pub proxied_requests: Option<u64>,
    /// The feature level of the data directory.
    pub feature_level: Option<u64>,
    /// Timers, cron schedules and queues.
    pub jobs: Vec<flower_api::jobs::Summary>,
}

/// The state of the node's clock, in milliseconds.
#[derive(Debug, Clone, Copy, Default)]
pub struct Clocks {
    /// The distance from this node's clock to those of a majority.
    pub skew_ms: Option<u64>,
    /// How far the latest commit timestamp is ahead of this node's clock.
    pub commit_lead_ms: Option<u64>,
}
