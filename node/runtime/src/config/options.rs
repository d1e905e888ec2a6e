//! Settings that [`super::Config`] lacks. That type is public, so it cannot gain fields.

use std::{path::PathBuf, time::Duration};

use flower_api::{
    capacity::StorageFormat,
    egress,
    limits::{GIB, KIB, MIB},
};
use reqwest::Url;

use super::{
    ArchiveOptions, FileSettings, RawSettings, Settings, archive, files, traces::TraceOptions,
    value::Reader,
};

/// The options of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// Those of the write path.
    pub write: WriteOptions,
    /// Those of actions and traces.
    pub app: AppOptions,
    pub files: Option<FileSettings>,
    pub archive: ArchiveOptions,
    /// The most log to retain for lagging voters; `None` follows the size of the data.
    pub log_retention_bytes: Option<u64>,
    /// The age by which clients are asked to reconnect, if any.
    pub connection_age: Option<Duration>,
    pub rebalances_http2: bool,
}

impl Options {
    /// The values in settings that [`super::Config::from_given`] has accepted.
    pub fn of(given: &RawSettings) -> Self {
        Settings::of(given).options
    }

    pub(super) fn read(read: &mut Reader<'_>) -> Self {
        Self {
            write: WriteOptions {
                batch_wait_ms: read.number("batch-wait-ms", 0..=1_000),
                hold_jobs: read.one_of("hold-jobs", &["false", "true"]) == "true",
            },
            app: AppOptions::read(read),
            files: files::read(read),
            archive: archive::read(read),
            log_retention_bytes: read.bytes_if_given("log-retention-bytes", 0..=1024 * GIB),
            connection_age: read_connection_age(read),
            rebalances_http2: read.one_of("rebalance-http2", &["off", "on"]) == "on",
        }
    }

    /// Whether the node has a file store.
    pub fn has_files(&self) -> bool {
        self.files.is_some()
    }
}

impl Default for Options {
    fn default() -> Self {
        Self::of(&RawSettings::default())
    }
}

/// The options of actions and traces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppOptions {
    /// For tests of an application: the server that receives every `fetch` in place of its target.
    pub fetch_mock: Option<Url>,
    /// The origin at which clients reach the cluster.
    pub public_url: Option<Url>,
    pub variables: Option<PathBuf>,
    pub dev_secrets: bool,
    pub(crate) egress: egress::Policy,
    pub(crate) egress_ca: Option<PathBuf>,
    pub actions: usize,
    pub body_bytes: usize,
    pub(crate) traces: TraceOptions,
}

impl AppOptions {
    fn read(read: &mut Reader<'_>) -> Self {
        let egress = read.text("egress-allow").unwrap_or_default().parse();
        let egress: egress::Policy = egress
            .map_err(|why| read.wrong(format!("FLOWER_EGRESS_ALLOW: {why}")))
            .unwrap_or_default();
        let egress = egress.denying(&read.text("egress-deny").unwrap_or_default());
        let egress = egress.map_err(|why| read.wrong(format!("FLOWER_EGRESS_DENY: {why}")));
        Self {
            fetch_mock: None,
            public_url: read_public_url(read),
            variables: read.text("app-env").map(PathBuf::from),
            dev_secrets: read.one_of("dev-secrets", &["off", "on"]) == "on"
                && read.text("auth-dir").is_none(),
            egress: egress.unwrap_or_default(),
            egress_ca: read.text("egress-ca-file").map(PathBuf::from),
            actions: read.number("limit-actions", 2..=100_000) as usize,
            body_bytes: read.bytes("limit-action-body", KIB..=32 * MIB) as usize,
            traces: TraceOptions::read(read),
        }
    }
}

fn read_public_url(read: &mut Reader<'_>) -> Option<Url> {
    let text = read.text("public-url")?;
    let url = Url::parse(&text).ok().filter(|url| {
        matches!(url.scheme(), "http" | "https")
            && url.as_str() == format!("{}/", url.origin().ascii_serialization())
    });
    if url.is_none() {
        read.wrong(format!(
            "FLOWER_PUBLIC_URL: '{text}' is not an origin without a path, such as https://example.com"
        ));
    }
    url
}

/// The options of a group's write path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteOptions {
    /// The longest time that a batch of mutations stays open, in milliseconds.
    pub batch_wait_ms: u64,
    /// Whether timers and queues are held.
    pub hold_jobs: bool,
}

impl WriteOptions {
    /// The values in settings that [`super::Config::from_given`] has accepted.
    pub fn of(given: &RawSettings) -> Self {
        Options::of(given).write
    }
}

impl Default for WriteOptions {
    fn default() -> Self {
        Self::of(&RawSettings::default())
    }
}

fn read_connection_age(read: &mut Reader<'_>) -> Option<Duration> {
    let ms = read.number("connection-age-ms", 0..=86_400_000);
    if (1..1_000).contains(&ms) {
        read.wrong(format!(
            "FLOWER_CONNECTION_AGE_MS is {ms} milliseconds; use at least 1000, or 0 for no limit"
        ));
    }
    (ms > 0).then(|| Duration::from_millis(ms))
}

/// The format that `FLOWER_STORAGE_FORMAT` demands, if any.
pub fn storage_format(given: &RawSettings) -> Option<StorageFormat> {
    Settings::of(given).storage_format
}

/// Whether `FLOWER_STORAGE_CHECKSUMS` demands page checksums or their absence.
pub fn storage_checksums(given: &RawSettings) -> Option<bool> {
    Settings::of(given).storage_checksums
}
