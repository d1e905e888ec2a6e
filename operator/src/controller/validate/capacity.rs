//! Validation of the catch-up, growth and compaction settings.

use flower_api::capacity::{SNAPSHOT_BANDWIDTH, SNAPSHOT_BANDWIDTH_BYTES, StorageFormat};

use super::{MAX_VOLUME_BYTES, MIN_VOLUME_BYTES, Refusal, bytes_within};
use crate::crd::{FlowerClusterSpec, capacity::CatchUp};

/// Capacity settings as numbers. A disabled feature is `None`.
#[derive(Debug, Clone, PartialEq)]
pub struct Policy {
    pub(crate) volume_bytes: u64,
    /// `None` if `spec.pod.env` sets the limit instead.
    pub(crate) bandwidth: Option<u64>,
    pub(crate) catch_up: Option<Lag>,
    pub(crate) auto_grow: Option<Growth>,
    pub(crate) compaction: Option<CompactionThreshold>,
    pub(crate) format: Option<StorageFormat>,
    pub(crate) checksums: Option<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Lag {
    pub entries: u64,
    pub bytes: u64,
    /// Whether neither threshold was changed.
    pub is_default: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Growth {
    pub max_bytes: u64,
    pub within_seconds: u64,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct CompactionThreshold {
    pub ratio: f64,
    pub min_file_bytes: u64,
}

/// The API server fills in the defaults, so only the values can tell.
fn has_default_thresholds(settings: &CatchUp) -> bool {
    let default = CatchUp::default();
    settings.lag_entries == default.lag_entries
        && settings.lag_bytes.bytes() == default.lag_bytes.bytes()
}

pub(super) fn policy(spec: &FlowerClusterSpec) -> Result<Policy, Refusal> {
    let (any, volume) = (0..=MAX_VOLUME_BYTES, MIN_VOLUME_BYTES..=MAX_VOLUME_BYTES);
    let (catch_up, compaction) = (&spec.snapshot.catch_up, &spec.storage.compaction);
    let in_env = spec
        .pod
        .env
        .iter()
        .any(|one| one.name == "FLOWER_SNAPSHOT_BANDWIDTH");
    Ok(Policy {
        volume_bytes: bytes_within("storage.size", &spec.storage.size, &volume)?,
        bandwidth: match &spec.snapshot.bandwidth {
            Some(limit) => Some(bytes_within(
                "snapshot.bandwidth",
                limit,
                &SNAPSHOT_BANDWIDTH,
            )?),
            None => (!in_env).then_some(SNAPSHOT_BANDWIDTH_BYTES),
        },
        format: spec.storage.format,
        checksums: spec.storage.checksums,
        catch_up: catch_up.enabled.then_some(Lag {
            entries: catch_up.lag_entries,
            bytes: bytes_within("snapshot.catchUp.lagBytes", &catch_up.lag_bytes, &any)?,
            is_default: has_default_thresholds(catch_up),
        }),
        auto_grow: match &spec.storage.auto_grow {
            Some(grow) => Some(Growth {
                max_bytes: bytes_within("storage.autoGrow.maxSize", &grow.max_size, &volume)?,
                within_seconds: u64::from(grow.within_days) * 86_400,
            }),
            None => None,
        },
        compaction: compaction.enabled.then_some(CompactionThreshold {
            ratio: compaction.ratio,
            min_file_bytes: bytes_within(
                "storage.compaction.minFileSize",
                &compaction.min_file_size,
                &any,
            )?,
        }),
    })
}
