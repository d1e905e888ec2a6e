//! The bodies and responses of the requests between groups.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::{
    GroupId,
    growth::GroupGrowth,
    partitions::{CopySize, Partitioning, Quota, RestorePartition, TenantInfo, Usage},
};
use flower_engine::{
    View, ViewError,
    deploy::MigrationHistory,
    partition::{
        Deletion, Partition,
        catalog::{self, List, Reservation, Tenancy},
        removal,
        restore::History,
    },
};
use serde::{Deserialize, Serialize};

/// One group's records of a partition.
#[derive(Serialize, Deserialize)]
pub(crate) struct Inspection {
    pub tenancy: Option<Tenancy>,
    pub reservation: Option<Reservation>,
    /// The number of partitions in the group.
    pub partitions: u64,
    pub quota: Quota,
    /// Whether the group is being removed.
    #[serde(default)]
    pub closed: bool,
    /// From the group of `_`, for an inspection: the migrations that the application no longer has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retired: Vec<String>,
    /// For an inspection: the restores of deleted partitions with this name.
    #[serde(default, skip_serializing_if = "History::is_empty")]
    pub restores: History,
    /// For an inspection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<NameRecords>,
}

/// One group's records of a partition's name.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct NameRecords {
    pub deletion: Option<Deletion>,
    pub is_declared: bool,
}

/// Partitions, and the name to continue after.
pub(crate) type Page = (Vec<TenantInfo>, Option<String>);

#[derive(Serialize, Deserialize)]
pub(crate) struct GroupStatus {
    /// The version of the settings that the group has; 0 for those of another cluster.
    pub version: u64,
    pub counts: Partitioning,
    /// One of the failed partitions, and its reason.
    pub failure: Option<(Partition, String)>,
    /// Whether the group has an application in its own `_`.
    pub standalone: bool,
    /// For a restored group that is not registered yet, how many groups its source had.
    pub source_groups: usize,
    /// The id of its history; empty if it has none yet.
    #[serde(default)]
    pub history: Option<String>,
    /// Whether it replaces a lost group and has yet to be registered again.
    #[serde(default)]
    pub rejoining: bool,
}

/// The load of each partition that has been active lately, by name.
pub(crate) type Loads = BTreeMap<String, Load>;

/// Calls per second, CPU cores and watches. An array in JSON, to keep 20,000 of them small.
#[derive(Clone, Copy, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Load(pub f32, pub f32, pub u64);

impl Load {
    pub(crate) fn add_to(self, usage: &mut Usage) {
        let round = |value: f32, scale: f64| (f64::from(value) * scale).round() / scale;
        usage.calls_per_second = round(self.0, 1e3);
        usage.cpu_cores = round(self.1, 1e6);
        usage.watches = self.2;
    }
}

/// A request to start a group's part of a validation, or to report on it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Validate {
    pub(crate) attempt: u64,
    pub(crate) source: String,
    /// JSON.
    pub(crate) manifest: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) done: usize,
    pub(crate) total: usize,
    pub(crate) rejected: usize,
    /// The first rejections, with their reasons.
    pub(crate) reasons: Vec<(Partition, String)>,
}

/// A request about one partition's restores. Only append variants.
#[derive(Debug, Serialize, Deserialize)]
pub enum Action {
    /// Starts or polls a restore from the cluster's archive.
    Run(RestorePartition),
    /// The id defaults to the last restore's.
    Undo(Option<String>),
    /// Deletes the data that is kept for an undo.
    Discard(Option<String>),
    /// Stops the restore with this id.
    Cancel(String),
    /// With an [`ArchiveSearch`] as JSON, because postcard cannot omit fields.
    RunFrom(RestorePartition, String),
}

/// The state that decides whether a group can be removed.
#[derive(Serialize, Deserialize)]
pub(crate) struct RemovalState {
    pub(crate) closed: bool,
    pub(crate) partitions: u64,
    /// Whether it still stores data of partitions that have left.
    pub(crate) purging: bool,
    /// The groups that it is moving partitions to, or must tell to discard a partial copy.
    pub(crate) destinations: BTreeSet<GroupId>,
}

impl RemovalState {
    pub fn read(view: &dyn View) -> std::result::Result<Self, ViewError> {
        let mut destinations = BTreeSet::new();
        for partition in List::Leaving.first(view, usize::MAX)? {
            destinations.extend(
                partition
                    .tenancy(view)?
                    .and_then(|tenancy| tenancy.state.destination()),
            );
        }
        let groups = catalog::config(view)?.unwrap_or_default().groups;
        for group in groups.iter().map(|addresses| addresses.group) {
            if List::Abandoned(group).count(view)? > 0 {
                destinations.insert(group);
            }
        }
        Ok(Self {
            closed: removal::is_closed(view)?,
            partitions: catalog::count(view)?,
            purging: !List::Unpurged.first(view, 1)?.is_empty(),
            destinations,
        })
    }
}

/// What each node lacks, by its name.
pub(crate) type Shortages = BTreeMap<String, String>;

/// The status of a group's copy of the migration history.
#[derive(Serialize, Deserialize)]
pub(crate) struct HistoryStatus {
    pub(crate) version: u64,
    pub(crate) bundles: Vec<String>,
}

impl HistoryStatus {
    pub fn read(group: &dyn View) -> std::result::Result<Self, ViewError> {
        let history = MigrationHistory::of_group(group)?;
        Ok(Self {
            version: history.version(),
            bundles: history.bundles(group)?.into_keys().collect(),
        })
    }
}

/// A copy's request for its next batch.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub partition: Partition,
    /// The estimated size of the whole copy; zero if unknown.
    pub size: CopySize,
    /// The keys and values that it has written.
    pub copied_bytes: u64,
}

/// A group's prediction, and what it leaves out.
pub(crate) type Response = (Option<GroupGrowth>, Vec<String>);
