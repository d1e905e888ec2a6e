//! The settings of `flower serve`. One table defines the flags, the environment variables and the
//! reference page, and their values are validated into [`Config`]. The caller passes in the
//! environment.

use std::{net::IpAddr, path::PathBuf, time::Duration};

use flower_api::{
    GroupId,
    limits::{self, GIB, MIB},
    sizing::{self, CachePolicy, Profile, Workload},
};

mod actions;
mod archive;
mod backup;
mod budgets;
mod cors;
mod environment;
mod files;
mod given;
mod serve;
mod table;
pub(crate) mod traces;
mod users;
mod value;

pub use actions::ActionSettings;
pub use archive::ArchiveOptions;
pub use backup::BackupSettings;
pub use budgets::{CallLimits, WatchLimits};
use budgets::{call_limits, watch_limits};
pub use cors::CorsOrigins;
pub use environment::{CLI_VARIABLES, unknown_variables};
pub use files::FileSettings;
pub use given::RawSettings;
use given::Source;
pub use serve::ServeSettings;
pub use table::{SETTINGS, Setting};
pub use traces::TraceOptions;
pub use users::{JwtSettings, KeySource, UserSettings};

use value::Reader;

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
    /// Whether a plain state file is converted to the dense format.
    pub wants_dense: bool,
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
    pub fn from_given(given: &RawSettings, host: &str) -> Result<Self, BadSettings> {
        let profile = Profile::named(given.0.get("profile").map(|(name, _)| name.as_str()));
        let defaults = profile.defaults().iter();
        let defaults = defaults.map(|(flag, value)| (*flag, (*value).to_owned()));
        let given = given.clone().or(defaults);
        let mut read = Reader::new(&given);
        let config = Self::read(&mut read, profile, host);
        match read.wrong.is_empty() {
            true => Ok(config),
            false => Err(BadSettings(read.wrong)),
        }
    }

    fn read(read: &mut Reader<'_>, profile: Profile, host: &str) -> Self {
        read.one_of("profile", &["standard", "small"]);
        // Pod templates may hold it.
        read.one_of("storage-checksums", &["auto", "on", "off"]);
        let name = read.text("name").unwrap_or_else(|| host.to_owned());
        let ports = ports(read);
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
        Self {
            data: read.text("data").unwrap_or_default().into(),
            name,
            group: GroupId(read.number("group", 0..=63) as u32),
            advertise,
            listen,
            ports,
            auth_dir,
            tls_dir: read.text("tls-dir").map(PathBuf::from),
            backup: backup::read(read),
            profile,
            cache: cache(read),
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
            error_details: read.switch("error-details"),
            dev: false,
            join_cluster: read.switch("join-cluster"),
            stop_grace_ms: read.number("stop-grace-ms", 0..=600_000),
            http_idle_timeout_ms: read.number("http-idle-timeout-ms", 1_000..=86_400_000),
            recent_bytes: read.bytes_if_given("recent-writes-bytes", sizing::RECENT),
            query_cache_bytes: read.bytes_if_given("query-cache-bytes", sizing::QUERY_CACHE),
            watches: watch_limits(read),
            cors: cors(read),
            users: users::read(read),
            limits: call_limits(read),
            actions: ActionSettings::read(read),
            traces: TraceOptions::read(read),
            files: files::read(read),
            archive: archive::read(read),
            hold_jobs: read.switch("hold-jobs"),
            log_retention_bytes: read.bytes_if_given("log-retention-bytes", 0..=1024 * GIB),
            connection_age: connection_age(read),
            rebalances_http2: read.switch("rebalance-http2"),
            wants_dense: read.one_of("storage-format", &["auto", "plain", "dense"]) == "dense",
        }
    }
}

impl Default for Config {
    fn default() -> Self {
        let given = RawSettings::default();
        Self::read(&mut Reader::new(&given), Profile::default(), "flower")
    }
}

fn connection_age(read: &mut Reader<'_>) -> Option<Duration> {
    let ms = read.number("connection-age-ms", 0..=86_400_000);
    if (1..1_000).contains(&ms) {
        read.wrong(format!(
            "FLOWER_CONNECTION_AGE_MS is {ms} milliseconds; use at least 1000, or 0 for no limit"
        ));
    }
    (ms > 0).then(|| Duration::from_millis(ms))
}

fn ports(read: &mut Reader<'_>) -> Ports {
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

fn cache(read: &mut Reader<'_>) -> CachePolicy {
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

fn cors(read: &mut Reader<'_>) -> CorsOrigins {
    let text = read.text("cors-origins").unwrap_or_default();
    text.parse().unwrap_or_else(|why: String| {
        read.wrong(format!("FLOWER_CORS_ORIGINS: {why}"));
        CorsOrigins::default()
    })
}

#[cfg(test)]
mod tests;
