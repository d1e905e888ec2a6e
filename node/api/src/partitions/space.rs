//! The disk space that a copy of a partition takes. Nodes and the operator use the same estimate.

use serde::{Deserialize, Serialize};

use crate::{
    capacity::StorageFormat,
    limits::{MIB, SNAPSHOT_AFTER_LOG_BYTES},
    report::{Disk, Report},
};

/// The `setting` of a `move-failed` error whose cause is the destination's disk space.
pub const SPACE_SETTING: &str = "storage.size";

/// The size of the log's file during a copy, as a multiple of the size at which it is purged.
const LOG_FACTOR: u64 = 4;
/// However often the log is purged, it keeps about this much of a copy.
const MIN_LOG_BYTES: u64 = 4 * MIB;

/// The size of some records in each format of the state file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopySize {
    /// Their keys and values, which the log holds too.
    pub plain_bytes: u64,
    /// An estimate of those after the dense encoding.
    pub dense_bytes: u64,
}

impl CopySize {
    /// The size of records that no format encodes.
    pub fn plain(bytes: u64) -> Self {
        Self {
            plain_bytes: bytes,
            dense_bytes: bytes,
        }
    }
}

impl std::ops::Add for CopySize {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            plain_bytes: self.plain_bytes.saturating_add(other.plain_bytes),
            dense_bytes: self.dense_bytes.saturating_add(other.dense_bytes),
        }
    }
}

/// A member's volume and files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Volume {
    /// Its size, free space and reserve.
    pub disk: Disk,
    /// The space that the state file and the log's file take on it.
    pub file_bytes: u64,
    /// An estimate of the free pages within the state file, which new records use first.
    pub reusable_bytes: u64,
    /// By how much a long copy enlarges the log's file.
    pub log_growth_bytes: u64,
    /// The group's keys and values.
    pub stored_bytes: u64,
    /// Their size in the state file; absent if that is plain.
    pub encoded_bytes: Option<u64>,
}

impl Volume {
    /// The volume in a report. If the node has not measured it, no page counts as reusable.
    pub fn of(report: &Report) -> Self {
        let resources = report.resources.unwrap_or_default();
        let is_dense = resources.storage_format == Some(StorageFormat::Dense);
        resources.volume.unwrap_or(Self {
            disk: report.disk,
            file_bytes: 0,
            reusable_bytes: 0,
            log_growth_bytes: Self::max_log_file_bytes(SNAPSHOT_AFTER_LOG_BYTES),
            stored_bytes: report.footprint.stored_bytes,
            encoded_bytes: resources.encoded_bytes.filter(|_| is_dense),
        })
    }

    /// The size that the log's file reaches in a long copy, if the log is purged at `purge_bytes`.
    pub fn max_log_file_bytes(purge_bytes: u64) -> u64 {
        purge_bytes.max(MIN_LOG_BYTES).saturating_mul(LOG_FACTOR)
    }

    /// The size of `bytes` of this member's records, if they encode like the others.
    pub fn size_of(&self, bytes: u64) -> CopySize {
        let encoded = self.encoded_bytes.unwrap_or(self.stored_bytes);
        match encoded < self.stored_bytes {
            true => CopySize {
                plain_bytes: bytes,
                dense_bytes: (bytes as f64 * encoded as f64 / self.stored_bytes as f64) as u64,
            },
            false => CopySize::plain(bytes),
        }
    }

    /// The free space that no copy may use: twice the reserve, so that mutations continue.
    pub fn min_free_bytes(&self) -> u64 {
        self.disk.reserve_bytes.saturating_mul(2)
    }

    /// The free space that a copy probably uses. Pages of the state file are two thirds full, and
    /// those of the log half.
    pub fn expected_use(&self, size: CopySize) -> u64 {
        let state = (self.record_bytes(size) / 2).saturating_mul(3);
        let log = size.plain_bytes.saturating_mul(2);
        (state.saturating_sub(self.reusable_bytes)).saturating_add(log.min(self.log_growth_bytes))
    }

    /// The free space that a copy uses at best.
    pub fn min_use(&self, size: CopySize) -> u64 {
        self.record_bytes(size).saturating_sub(self.reusable_bytes)
    }

    /// The space that a snapshot takes once a copy has been added, even if the records are small.
    pub fn snapshot_use(&self, size: CopySize) -> u64 {
        let present = self.encoded_bytes.unwrap_or(self.stored_bytes);
        let records = present.saturating_add(self.record_bytes(size));
        (records / 4).saturating_mul(7).saturating_add(8 * MIB)
    }

    fn record_bytes(&self, size: CopySize) -> u64 {
        match self.encoded_bytes {
            Some(_) => size.dense_bytes,
            None => size.plain_bytes,
        }
    }

    /// Why a copy cannot use this much free space, as a phrase that follows the member's name.
    /// `None` if it can, or if the free space is unknown.
    pub fn shortage(&self, use_bytes: u64) -> Option<String> {
        let needed = self.min_free_bytes().saturating_add(use_bytes);
        if self.disk.capacity_bytes == 0 || self.disk.free_bytes >= needed {
            return None;
        }
        let copy = match use_bytes.div_ceil(MIB) {
            0 => String::new(),
            mib => format!("the copy needs about {mib} MiB, and "),
        };
        Some(format!(
            "has {} MiB free, but {copy}{} MiB must stay free for mutations",
            self.disk.free_bytes / MIB,
            self.min_free_bytes() / MIB
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(free_mib: u64, reusable_mib: u64) -> Volume {
        Volume {
            disk: Disk {
                capacity_bytes: 400 * MIB,
                free_bytes: free_mib * MIB,
                reserve_bytes: 64 * MIB,
            },
            reusable_bytes: reusable_mib * MIB,
            log_growth_bytes: 64 * MIB,
            ..Volume::default()
        }
    }

    #[test]
    fn a_copy_needs_room_for_its_pages_and_its_log_above_twice_the_reserve() {
        for (free_mib, reusable_mib, copy_mib, fits) in [
            (310, 0, 60, true),
            (310, 0, 114, false),
            (310, 60, 114, true),
            (132, 0, 1, true),
            (131, 0, 1, false),
            // Free pages of the state file hold neither the log nor the reserve.
            (129, 100, 1, false),
            (127, 100, 0, false),
        ] {
            let volume = volume(free_mib, reusable_mib);
            let shortage = volume.shortage(volume.expected_use(CopySize::plain(copy_mib * MIB)));
            assert_eq!(shortage.is_none(), fits, "{copy_mib} MiB: {shortage:?}");
        }
        assert_eq!(Volume::default().shortage(u64::MAX), None);
    }

    #[test]
    fn the_dense_encoding_counts_only_between_dense_files() {
        let plain = Volume {
            stored_bytes: 1_000,
            ..Volume::default()
        };
        let dense = Volume {
            encoded_bytes: Some(250),
            ..plain
        };
        let uses = [(dense, dense), (dense, plain), (plain, dense)]
            .map(|(source, destination)| destination.min_use(source.size_of(400)));
        assert_eq!(uses, [100, 400, 400]);
    }
}
