//! The predicted growth of the stored data during a deployment.

use serde::{Deserialize, Serialize};

use super::human::size_text;
use crate::{
    GroupId,
    limits::{self, MIB},
    partitions::{CopySize, Volume},
    report::parts::{Part, Parts},
};

/// POST [`PredictGrowth`]: [`Growth`].
pub const PATH: &str = "/v1/admin/deployments/growth";

/// Asks how much a bundle would add to all partitions. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PredictGrowth {
    /// One ES module.
    pub source: String,
}

/// The prediction for a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Growth {
    /// The groups that have responded.
    pub groups: Vec<GroupGrowth>,
    /// The omitted parts, each with its reason.
    pub unpredicted: Vec<String>,
}

/// The prediction for one group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupGrowth {
    /// The group that was sampled.
    pub group: GroupId,
    /// The new indexes and derived values.
    pub added: Parts,
    /// The derived values that are computed again, beside their present cells.
    pub rebuilt: Parts,
    /// The sum of both.
    pub size: CopySize,
    /// The number of rows that the prediction rests on.
    pub sampled_rows: u64,
    /// That of the member that has responded.
    pub volume: Volume,
}

/// Whether a backfill fits on a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fit {
    /// It has room.
    Fits,
    /// It fits only if the pages end up fuller than usual.
    Tight,
    /// Its records alone would leave less free space than a backfill needs.
    TooSmall,
}

impl Fit {
    /// Compares the size of a backfill with a volume's free space.
    pub fn of(volume: &Volume, size: CopySize) -> Self {
        let (disk, least) = (volume.disk, volume.min_use(size));
        let kept_free = disk.reserve_bytes + limits::RESERVE_BYTES.start();
        if disk.capacity_bytes == 0 || size.plain_bytes == 0 {
            Self::Fits
        } else if least > disk.free_bytes.saturating_sub(kept_free) {
            Self::TooSmall
        } else if volume.shortage(volume.expected_use(size)).is_some() {
            Self::Tight
        } else {
            Self::Fits
        }
    }
}

/// The size of a file system on which a backfill [fits](Fit::Fits), and then a snapshot beside the state.
pub fn capacity_for(volume: &Volume, size: CopySize) -> u64 {
    let used = (volume.disk.capacity_bytes).saturating_sub(volume.disk.free_bytes);
    let needed =
        (used.saturating_add(volume.expected_use(size))).saturating_add(volume.snapshot_use(size));
    let reserves = 2 * limits::reserve(needed.saturating_mul(2));
    needed.saturating_add(reserves).next_multiple_of(MIB)
}

impl Growth {
    /// One line for each part of all groups, and for each group's volumes. Empty if nothing grows.
    pub fn lines(&self) -> Vec<String> {
        let merged = |parts: fn(&GroupGrowth) -> &Parts| {
            Parts::from_iter(self.groups.iter().flat_map(|one| parts(one).0.clone())).0
        };
        let line = |part: Part, how: &str| {
            let (kind, size) = (part.kind.name(), size_text(part.bytes));
            let kind = kind.replace("derived", "derived value");
            format!("{kind} {} adds about {size}{how}", part.name)
        };
        let added = merged(|one| &one.added).into_iter();
        let rebuilt = merged(|one| &one.rebuilt).into_iter();
        let mut lines = Vec::from_iter(added.map(|part| line(part, "")));
        lines.extend(rebuilt.map(|part| line(part, " until its previous version is removed")));
        let growing = self.groups.iter().filter(|one| one.size.plain_bytes > 0);
        lines.extend(growing.map(|one| one.summary(self.groups.len() > 1)));
        let unpredicted = self.unpredicted.iter();
        lines.extend(unpredicted.map(|why| format!("not predicted: {why}")));
        lines
    }
}

impl GroupGrowth {
    fn summary(&self, names_group: bool) -> String {
        let (volume, size) = (&self.volume, self.size);
        let of = match names_group {
            true => format!(" of group {}", self.group),
            false => String::new(),
        };
        let growth = format!(
            "the stored data{of} grows from {} to about {}, which takes about {} more on each volume",
            size_text(volume.stored_bytes),
            size_text(volume.stored_bytes + size.plain_bytes),
            size_text(volume.expected_use(size)),
        );
        let free = size_text(volume.disk.free_bytes);
        let enlarge = |verdict| {
            let missing = capacity_for(volume, size).saturating_sub(volume.disk.capacity_bytes);
            let missing = size_text(missing);
            format!(
                "{growth}. That {verdict} the {free} that are free, beside the reserve; enlarge each volume by {missing}, which also leaves room for a snapshot"
            )
        };
        match Fit::of(volume, size) {
            Fit::Fits if volume.disk.capacity_bytes == 0 => growth,
            Fit::Fits => format!("{growth}; {free} are free"),
            Fit::Tight => enlarge("may not fit in"),
            Fit::TooSmall => enlarge("does not fit in"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Disk;

    fn volume(capacity_bytes: u64, used_bytes: u64) -> Volume {
        Volume {
            disk: Disk {
                capacity_bytes,
                free_bytes: capacity_bytes - used_bytes,
                reserve_bytes: limits::reserve(capacity_bytes),
            },
            ..Volume::default()
        }
    }

    #[test]
    fn a_volume_of_the_advised_size_fits() {
        let small = volume(1_000 * MIB, 400 * MIB);
        let fit = |mib| Fit::of(&small, CopySize::plain(mib * MIB));
        let expected = [Fit::Fits, Fit::Fits, Fit::Tight, Fit::TooSmall];
        assert_eq!([0, 200, 450, 500].map(fit), expected);
        for mib in [1, 450, 600, 90_000] {
            let size = CopySize::plain(mib * MIB);
            let enlarged = volume(capacity_for(&small, size), 400 * MIB);
            assert_eq!(Fit::of(&enlarged, size), Fit::Fits, "{mib}");
            let left = enlarged.disk.free_bytes - enlarged.expected_use(size);
            assert!(left >= mib * MIB / 2 * 3 + enlarged.disk.reserve_bytes);
        }
        assert_eq!(Fit::of(&volume(0, 0), CopySize::plain(MIB)), Fit::Fits);
    }
}
