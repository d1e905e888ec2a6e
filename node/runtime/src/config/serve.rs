//! The settings that a running node reads.

use std::time::Duration;

use flower_api::limits;
use flower_engine::Limits;

use super::{
    ActionSettings, ArchiveOptions, BackupSettings, Config, CorsOrigins, FileSettings,
    TraceOptions, UserSettings, WatchLimits,
};

/// Settings for serving clients.
#[derive(Debug, Clone)]
pub struct ServeSettings {
    /// The limits of one evaluation.
    pub limits: Limits,
    /// The bundle size limit, in bytes (`FLOWER_LIMIT_BUNDLE`).
    pub bundle_bytes: u64,
    /// The maximum number of queued calls (`FLOWER_LIMIT_QUEUE`).
    pub queue: usize,
    /// The connection limit of the client port, and of the admin port (`FLOWER_LIMIT_CONNECTIONS`).
    pub connections: usize,
    /// Memory for responses that clients have not read yet, in bytes (`FLOWER_LIMIT_UNREAD`).
    pub unread_bytes: u64,
    /// JavaScript workers.
    pub workers: u32,
    /// How long receipts are kept, in milliseconds.
    pub retention_ms: u64,
    /// The total time limit of a call, including any wait for a leader.
    pub deadline: Duration,
    /// The admin port minus the peer port, which is the same on every node of the group.
    pub admin_above_peer: i32,
    /// Whether error responses include the exception.
    pub error_details: bool,
    /// Whether `flower dev` runs this node.
    pub dev: bool,
    /// Whether this group belongs to a cluster of several (`FLOWER_JOIN_CLUSTER`).
    pub join_cluster: bool,
    /// How long a stopping node goes on serving after it turned unready.
    pub stop_grace: Duration,
    /// How long an idle HTTP/1.1 connection stays open (`FLOWER_HTTP_IDLE_TIMEOUT_MS`).
    pub http_idle_timeout: Duration,
    /// The query cache size, in bytes.
    pub query_cache_bytes: u64,
    /// Backups; `None` turns them off.
    pub backup: Option<BackupSettings>,
    /// Limits on watches.
    pub watches: WatchLimits,
    /// Origins allowed by CORS.
    pub cors: CorsOrigins,
    /// End users and anonymous callers.
    pub users: UserSettings,
    /// What actions can reach, and their limits.
    pub actions: ActionSettings,
    /// Where traces go, and which calls have one.
    pub traces: TraceOptions,
    /// The file store; `None` turns uploads off.
    pub files: Option<FileSettings>,
    /// Kept snapshots, and the second store for backups.
    pub archive: ArchiveOptions,
    /// Whether timers and queues are held.
    pub hold_jobs: bool,
    /// The most log to retain for lagging voters; `None` follows the size of the data.
    pub log_retention_bytes: Option<u64>,
    /// The age by which clients are asked to reconnect, if any.
    pub connection_age: Option<Duration>,
    /// Whether HTTP/2 clients are asked too.
    pub rebalances_http2: bool,
}

impl ServeSettings {
    /// The size limit of a response, which holds a result, or a problem with its data.
    pub fn response_bytes(&self) -> u64 {
        self.limits.result_bytes + limits::MIB
    }
}

impl Default for ServeSettings {
    fn default() -> Self {
        Self {
            workers: 2,
            ..Self::from(&Config::default())
        }
    }
}

impl From<&Config> for ServeSettings {
    fn from(config: &Config) -> Self {
        let calls = &config.limits;
        Self {
            limits: calls.engine(),
            bundle_bytes: calls.bundle,
            queue: calls.queue as usize,
            connections: calls.connections as usize,
            unread_bytes: calls.unread,
            workers: config.workers,
            retention_ms: config.receipt_retention_ms,
            admin_above_peer: i32::from(config.ports.admin) - i32::from(config.ports.peer),
            error_details: config.error_details,
            dev: config.dev,
            backup: config.backup.clone(),
            join_cluster: config.join_cluster,
            stop_grace: Duration::from_millis(config.stop_grace_ms),
            http_idle_timeout: Duration::from_millis(config.http_idle_timeout_ms),
            watches: config.watches,
            cors: config.cors.clone(),
            users: config.users.clone(),
            actions: config.actions.clone(),
            traces: config.traces.clone(),
            files: config.files.clone(),
            archive: config.archive.clone(),
            hold_jobs: config.hold_jobs,
            log_retention_bytes: config.log_retention_bytes,
            connection_age: config.connection_age,
            rebalances_http2: config.rebalances_http2,
            deadline: Duration::from_secs(10),
            query_cache_bytes: limits::QUERY_CACHE_BYTES,
        }
    }
}
