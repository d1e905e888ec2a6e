//! The settings of `flower serve`. One table defines the flags, the environment variables and the
//! reference page, and their values are validated into [`Config`]. The caller passes in the
//! environment.

use std::{net::IpAddr, path::PathBuf};

use flower_api::{
    GroupId,
    limits::{self, GIB, KIB, MIB},
    sizing::{self, CachePolicy, Profile, Workload},
};
use flower_engine::limits::BuildLimits;

mod backup;
mod cors;
mod environment;
mod given;
mod options;
mod serve;
mod table;
mod users;
mod value;

pub use backup::{BackupSettings, Schedule};
pub use cors::CorsOrigins;
pub use environment::{CLI_VARIABLES, unknown_variables};
pub use given::Given;
use given::Source;
pub use options::WriteOptions;
pub use serve::ServeSettings;
pub use table::{SETTINGS, Setting};
pub use users::{JwtSettings, KeySource, ProviderOptions, UserSettings};

/// Validation errors, one human-readable line each.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct BadSettings(pub Vec<String>);

/// The three ports of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ports {
    /// Client API.
    pub client: u16,
    /// Peers.
    pub peer: u16,
    /// Admin API, health, metrics.
    pub admin: u16,
}

/// Limits on calls and bundles, in bytes unless the name says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct CallLimits {
    pub heap: u64,
    pub wall_ms: u64,
    pub gas: u64,
    pub args: u64,
    pub result: u64,
    pub record: u64,
    pub bundle: u64,
    pub rows_read: u64,
    pub bytes_read: u64,
    pub rows_written: u64,
    pub bytes_written: u64,
    pub ranges: u64,
    pub cells: u64,
    /// Mutations that may wait at the sequencer.
    pub queue: u64,
    /// Concurrent connections per port.
    pub connections: u64,
    /// Memory for responses that clients have not read yet.
    pub unread: u64,
    /// Limits on one backfill batch.
    pub build: BuildLimits,
}

impl CallLimits {
    /// Converts to the engine's limits.
    pub fn engine(&self) -> flower_engine::js::Limits {
        flower_engine::js::Limits {
            heap_bytes: self.heap,
            stack_bytes: limits::STACK_BYTES,
            gas: self.gas,
            wall_ms: self.wall_ms,
            args_bytes: self.args,
            result_bytes: self.result,
            record_bytes: self.record,
            rows_read: self.rows_read,
            bytes_read: self.bytes_read,
            rows_written: self.rows_written,
            patch_bytes: self.bytes_written,
            ranges: self.ranges,
            cells: self.cells,
            build: self.build,
            call_gas: None,
        }
    }
}

impl Default for CallLimits {
    fn default() -> Self {
        Self {
            heap: limits::HEAP_BYTES,
            wall_ms: limits::WALL_MS,
            gas: limits::GAS,
            args: limits::ARGS_BYTES,
            result: limits::RESULT_BYTES,
            record: limits::RECORD_BYTES,
            bundle: limits::BUNDLE_BYTES,
            rows_read: limits::ROWS_READ,
            bytes_read: limits::BYTES_READ,
            rows_written: limits::ROWS_WRITTEN,
            bytes_written: limits::PATCH_BYTES,
            ranges: limits::RANGES,
            cells: limits::CELLS,
            queue: limits::QUEUE as u64,
            connections: limits::CONNECTIONS as u64,
            unread: limits::UNREAD_BYTES,
            build: BuildLimits::default(),
        }
    }
}

/// Limits on watches, in bytes unless the name says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct WatchLimits {
    pub watches: u64,
    pub queries: u64,
    pub step: u64,
    /// New watches per second.
    pub opens: u64,
    pub heartbeat_ms: u64,
    /// A client that reads nothing for this long is disconnected.
    pub stall_ms: u64,
}

impl Default for WatchLimits {
    fn default() -> Self {
        Self {
            watches: limits::WATCHES,
            queries: limits::WATCH_QUERIES,
            step: limits::WATCH_STEP_BYTES,
            opens: limits::WATCH_OPENS,
            heartbeat_ms: limits::WATCH_HEARTBEAT_MS,
            stall_ms: limits::CLIENT_STALL_MS,
        }
    }
}

/// The log format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// One JSON object per line.
    Json,
    /// Human-readable text.
    Text,
}

/// A node's validated settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The data directory.
    pub data: PathBuf,
    /// The node's name in reports and logs.
    pub name: String,
    /// Raft group.
    pub group: GroupId,
    /// `host:port` under which peers reach this node.
    pub advertise: String,
    /// Address to listen on.
    pub listen: IpAddr,
    /// Ports to listen on.
    pub ports: Ports,
    /// Directory of the tokens; without one the node listens on loopback only.
    pub auth_dir: Option<PathBuf>,
    /// Directory of the TLS files; `None` turns TLS off.
    pub tls_dir: Option<PathBuf>,
    /// Backups; `None` turns them off.
    pub backup: Option<BackupSettings>,
    /// How caches are sized.
    pub cache: CachePolicy,
    /// The memory profile.
    pub profile: Profile,
    /// Memory limit that replaces the one of the cgroup, bytes.
    pub memory_limit_bytes: Option<u64>,
    /// Log size at which a compaction point is set and the log is purged.
    pub snapshot_after_log_bytes: u64,
    /// How long receipts are kept, in milliseconds.
    pub receipt_retention_ms: u64,
    /// JavaScript workers.
    pub workers: u32,
    /// `workers` was not set, and follows the CPU limit.
    pub auto_workers: bool,
    /// Limit on outgoing snapshot transfers, in bytes per second.
    pub snapshot_bandwidth_bytes: u64,
    /// The log format.
    pub log_format: LogFormat,
    /// The log filter, in the syntax of `tracing_subscriber::EnvFilter`.
    pub log_filter: String,
    /// Whether error responses include the exception.
    pub error_details: bool,
    /// Whether `flower dev` runs this node. Not a setting.
    pub dev: bool,
    /// Whether this group belongs to a cluster of several.
    pub join_cluster: bool,
    /// How long a stopping node keeps serving, in milliseconds.
    pub stop_grace_ms: u64,
    /// How long an idle HTTP/1.1 connection stays open, in milliseconds.
    pub http_idle_timeout_ms: u64,
    /// Memory for recently written keys; `None` uses a share of the memory limit.
    pub recent_bytes: Option<u64>,
    /// The query cache size; `None` uses a share of the memory limit.
    pub query_cache_bytes: Option<u64>,
    /// Limits on watches.
    pub watches: WatchLimits,
    /// Origins allowed by CORS.
    pub cors: CorsOrigins,
    /// End users and anonymous callers.
    pub users: UserSettings,
    /// Limits on calls.
    pub limits: CallLimits,
}

impl Config {
    /// The inputs to the memory plan other than the limit.
    pub fn workload(&self) -> Workload {
        Workload {
            workers: self.workers,
            heap_bytes: self.limits.heap,
            recent_bytes: self.recent_bytes,
            query_cache_bytes: self.query_cache_bytes,
        }
    }

    /// Validates `given`. `host` is the host name, which is the default for FLOWER_NAME.
    ///
    /// # Errors
    /// All invalid settings, each with its name, its value and the allowed values.
    pub fn from_given(given: &Given, host: &str) -> Result<Self, BadSettings> {
        let profile = Profile::named(given.0.get("profile").map(|(name, _)| name.as_str()));
        let defaults = profile.defaults().iter();
        let given = given
            .clone()
            .or(defaults.map(|(flag, value)| (*flag, (*value).to_owned())));
        let mut read = value::Reader::new(&given);
        read.one_of("profile", &["standard", "small"]);
        let name = read.text("name").unwrap_or_else(|| host.to_owned());
        let ports = ports(&mut read);
        let advertise = read
            .address("advertise")
            .unwrap_or_else(|| value::bracketed(format!("{name}:{}", ports.peer)));
        let listen = read.ip("listen");
        let auth_dir = read.text("auth-dir").map(PathBuf::from);
        if auth_dir.is_none() && !listen.is_loopback() {
            read.wrong(format!(
                "FLOWER_AUTH_DIR is not set and FLOWER_LISTEN is {listen}: a node without tokens \
                 may listen on loopback only; set FLOWER_AUTH_DIR to a directory with the files \
                 client, admin and peer, or FLOWER_LISTEN to 127.0.0.1 or ::1"
            ));
        }
        let workers = read
            .text("workers")
            .map(|_| read.number("workers", sizing::WORKERS) as u32);
        let config = Self {
            data: read.text("data").unwrap_or_default().into(),
            name,
            group: GroupId(read.number("group", 0..=63) as u32),
            advertise,
            listen,
            ports,
            auth_dir,
            tls_dir: read.text("tls-dir").map(PathBuf::from),
            backup: backup::read(&mut read),
            profile,
            cache: cache(&mut read),
            memory_limit_bytes: read.bytes_if_given("memory-limit-bytes", 16 * MIB..=1024 * GIB),
            snapshot_after_log_bytes: read
                .bytes("snapshot-after-log-bytes", limits::SNAPSHOT_AFTER_LOG),
            receipt_retention_ms: read.number("receipt-retention-ms", limits::RECEIPT_RETENTION),
            workers: workers.unwrap_or(Workload::default().workers),
            auto_workers: workers.is_none(),
            snapshot_bandwidth_bytes: read.bytes(
                "snapshot-bandwidth",
                flower_api::capacity::SNAPSHOT_BANDWIDTH,
            ),
            log_format: read.log_format(),
            log_filter: read.text("log").unwrap_or_default(),
            error_details: read.one_of("error-details", &["off", "on"]) == "on",
            dev: false,
            join_cluster: read.one_of("join-cluster", &["false", "true"]) == "true",
            stop_grace_ms: read.number("stop-grace-ms", 0..=600_000),
            http_idle_timeout_ms: read.number("http-idle-timeout-ms", 1_000..=86_400_000),
            recent_bytes: read.bytes_if_given("recent-writes-bytes", sizing::RECENT),
            query_cache_bytes: read.bytes_if_given("query-cache-bytes", sizing::QUERY_CACHE),
            watches: watch_limits(&mut read),
            cors: cors(&mut read),
            users: users::read(&mut read),
            limits: call_limits(&mut read),
        };
        WriteOptions::read(&mut read);
        read.finish(config)
    }
}

fn ports(read: &mut value::Reader<'_>) -> Ports {
    let mut port = |name| read.number(name, 1..=65_535) as u16;
    let ports = Ports {
        client: port("client-port"),
        peer: port("peer-port"),
        admin: port("admin-port"),
    };
    if ports.client == ports.peer || ports.peer == ports.admin || ports.client == ports.admin {
        read.wrong(format!(
            "FLOWER_CLIENT_PORT {}, FLOWER_PEER_PORT {} and FLOWER_ADMIN_PORT {} must differ",
            ports.client, ports.peer, ports.admin
        ));
    }
    ports
}

fn cache(read: &mut value::Reader<'_>) -> CachePolicy {
    let mode = read.one_of("cache-mode", &["auto", "fixed"]);
    let headroom_percent = read.number("headroom-percent", sizing::HEADROOM) as u8;
    let pages = read.bytes_if_given("page-cache-bytes", sizing::PAGE_CACHE);
    let values = read.bytes_if_given("value-cache-bytes", sizing::VALUE_CACHE);
    match (mode, pages, values) {
        ("fixed", Some(page_cache_bytes), Some(value_cache_bytes)) => CachePolicy::Fixed {
            page_cache_bytes,
            value_cache_bytes,
            headroom_percent,
        },
        ("fixed", _, _) => {
            read.wrong(
                "FLOWER_CACHE_MODE is 'fixed', which needs both FLOWER_PAGE_CACHE_BYTES and \
                 FLOWER_VALUE_CACHE_BYTES"
                    .to_owned(),
            );
            CachePolicy::default()
        }
        (_, None, None) => CachePolicy::Auto { headroom_percent },
        _ => {
            read.wrong(
                "FLOWER_PAGE_CACHE_BYTES and FLOWER_VALUE_CACHE_BYTES have no effect while \
                 FLOWER_CACHE_MODE is 'auto'; remove them or set FLOWER_CACHE_MODE to 'fixed'"
                    .to_owned(),
            );
            CachePolicy::default()
        }
    }
}

fn watch_limits(read: &mut value::Reader<'_>) -> WatchLimits {
    WatchLimits {
        watches: read.number("limit-watches", 1..=1_000_000),
        queries: read.number("limit-watch-queries", 1..=100_000),
        step: read.bytes("limit-watch-step", KIB..=256 * MIB),
        opens: read.number("limit-watch-opens", 1..=1_000_000),
        heartbeat_ms: read.number("watch-heartbeat-ms", 100..=15_000),
        stall_ms: read.number("client-stall-ms", 1_000..=600_000),
    }
}

fn cors(read: &mut value::Reader<'_>) -> CorsOrigins {
    let text = read.text("cors-origins").unwrap_or_default();
    text.parse().unwrap_or_else(|why: String| {
        read.wrong(format!("FLOWER_CORS_ORIGINS: {why}"));
        CorsOrigins::default()
    })
}

fn call_limits(read: &mut value::Reader<'_>) -> CallLimits {
    CallLimits {
        heap: read.bytes("limit-heap", sizing::HEAP),
        wall_ms: read.number("limit-wall-ms", 10..=60_000),
        gas: read.number("limit-gas", 100..=10_000_000),
        args: read.bytes("limit-args", KIB..=16 * MIB),
        result: read.bytes("limit-result", KIB..=64 * MIB),
        // A record and its key must fit in a snapshot frame.
        record: read.bytes("limit-record", KIB..=limits::FRAME_BYTES * 3 / 4),
        bundle: read.bytes("limit-bundle", KIB..=16 * MIB),
        rows_read: read.number("limit-rows-read", 1..=10_000_000),
        bytes_read: read.bytes("limit-bytes-read", KIB..=GIB),
        rows_written: read.number("limit-rows-written", 1..=1_000_000),
        // Any entry can be sent to a peer in one message.
        bytes_written: read.bytes("limit-bytes-written", KIB..=limits::PEER_MESSAGE_BYTES / 2),
        ranges: read.number("limit-ranges", 1..=1_000_000),
        cells: read.number("limit-cells", 1..=1_000_000),
        queue: read.number("limit-queue", 1..=1_000_000),
        connections: read.number("limit-connections", 1..=1_000_000),
        unread: read.bytes("limit-unread", MIB..=16 * GIB),
        build: build_limits(read),
    }
}

fn build_limits(read: &mut value::Reader<'_>) -> BuildLimits {
    BuildLimits {
        // A batch has two minutes, including its time in the queue.
        wall_ms: read.number("limit-build-wall-ms", 10..=60_000),
        gas: read.number("limit-build-gas", 100..=100_000_000),
        rows_read: read.number("limit-build-rows-read", 1..=100_000_000),
        bytes_read: read.bytes("limit-build-bytes-read", KIB..=16 * GIB),
        patch_bytes: read.bytes(
            "limit-build-bytes-written",
            KIB..=limits::PEER_MESSAGE_BYTES / 2,
        ),
        ranges: read.number("limit-build-ranges", 1..=10_000_000),
        cells: read.number("limit-build-cells", 1..=10_000_000),
    }
}

#[cfg(test)]
mod tests;
