//! The requests between groups, each with its number, body and response.
//!
//! Nodes of different releases exchange them. Never change a number or a body; append a request.

use std::sync::Arc;

use flower_api::{
    MemberId,
    partitions::{CanaryInfo, RestoreReport, Volume},
};
use flower_engine::{
    admin::{
        expired::{ExpiryPage, ExpiryPosition, ExpiryRules},
        files::{
            Unused,
            inventory::{FileInventory, FilePosition},
        },
    },
    jobs::migration::MigrationSurvey,
    partition::{Command, Partition, catalog::Tenancy, restore::History},
};
use flower_group::{
    group::variables::Declarations, users::revocations::Revocation, workers::Outcomes,
};

use super::{
    GroupRequest,
    messages::{
        self, Action as RestoreAction, Claim, GroupStatus, HistoryStatus, Inspection, Loads,
        RemovalState, Report, Shortages, Validate,
    },
};

/// The group's records of a partition.
pub(crate) static INSPECT: GroupRequest<Partition, Inspection> = GroupRequest::new(0);

/// The same, but without a quorum round trip if the node serves the partition.
pub(crate) static LOCATE: GroupRequest<Partition, Inspection> = GroupRequest::new(1);

pub(crate) static STATUS: GroupRequest<(), GroupStatus> = GroupRequest::new(2);

/// A page of the partitions after this name.
pub(crate) static LIST: GroupRequest<String, messages::Page> = GroupRequest::new(3);

/// A command for the leader.
pub(crate) static RUN: GroupRequest<Arc<Command>, ()> = GroupRequest::new(4);

/// Like `LIST`, but the raw records, including tombstones.
pub(crate) static TENANCIES: GroupRequest<String, Vec<(Partition, Tenancy)>> = GroupRequest::new(5);

/// A dry run of a deployment in the group's partitions.
pub(crate) static VALIDATE: GroupRequest<Validate, Report> = GroupRequest::new(6);

/// The load of the partitions on all members of the group.
pub(crate) static GROUP_LOADS: GroupRequest<(), Loads> = GroupRequest::new(7);

/// The same for the receiving node.
pub(crate) static OWN_LOADS: GroupRequest<(), Loads> = GroupRequest::new(8);

/// A request about the restores of a partition.
pub(crate) static RESTORE: GroupRequest<(Partition, RestoreAction), RestoreReport> =
    GroupRequest::new(9);

/// The state that decides whether the group can be removed.
pub(crate) static TIES: GroupRequest<(), RemovalState> = GroupRequest::new(10);

/// A partition's bundle and error rate.
pub(crate) static CANARY: GroupRequest<Partition, CanaryInfo> = GroupRequest::new(11);

/// Its calls and errors on the receiving node.
pub(crate) static OWN_OUTCOMES: GroupRequest<Partition, Outcomes> = GroupRequest::new(12);

/// The partitions in which this queue has a due message.
pub(crate) static DUE: GroupRequest<String, Option<Vec<(u64, String)>>> = GroupRequest::new(13);

/// The members of the group that lack values for these variables.
pub(crate) static GROUP_VARIABLES: GroupRequest<Declarations, Shortages> = GroupRequest::new(14);

/// The same for the receiving node.
pub(crate) static OWN_VARIABLES: GroupRequest<Declarations, Shortages> = GroupRequest::new(15);

/// The partitions in which a deployment would leave rows unmigrated.
pub(crate) static SURVEY_MIGRATIONS: GroupRequest<MigrationSurvey, MigrationSurvey> =
    GroupRequest::new(16);

/// The status of the group's copy of the migration history.
pub(crate) static MIGRATION_HISTORY: GroupRequest<(), HistoryStatus> = GroupRequest::new(17);

/// Admits the next batch of a move into the group.
pub(crate) static ADMIT: GroupRequest<Claim, ()> = GroupRequest::new(18);

/// The receiving node's volume.
pub(crate) static OWN_VOLUME: GroupRequest<(), (MemberId, Volume)> = GroupRequest::new(19);

/// A page of the restores of deleted partitions, after this name.
pub(crate) static HISTORIES: GroupRequest<String, Vec<(Partition, History)>> =
    GroupRequest::new(20);

// The number 21 is not to be used again.

/// Those of these objects that no row of the partition refers to.
pub(crate) static UNUSED_FILES: GroupRequest<(Partition, Vec<String>), Unused> =
    GroupRequest::new(22);

/// A page of the revocations in `_`, from the row with this id.
pub(crate) static REVOCATIONS: GroupRequest<String, Vec<Revocation>> = GroupRequest::new(23);

/// A page of the count of the rows that these rules would let expire.
pub(crate) static COUNT_EXPIRED: GroupRequest<(ExpiryRules, ExpiryPosition), ExpiryPage> =
    GroupRequest::new(24);

/// What tells the cluster from others with the same id, if the group has an id yet.
pub(crate) static FOLDER_OWNER: GroupRequest<(), Option<String>> = GroupRequest::new(25);

/// A page of a partition's files, with their hashes and the data for an undo.
pub(crate) static FILE_INVENTORY: GroupRequest<(Partition, FilePosition), FileInventory> =
    GroupRequest::new(26);

/// What a bundle, given as its source and the JSON of its manifest, would add to the group.
pub(crate) static PREDICT_GROWTH: GroupRequest<(String, String), messages::Response> =
    GroupRequest::new(27);

/// The highest feature level that all members support, unless one of them is silent.
pub(crate) static SUPPORTED_LEVEL: GroupRequest<(), Option<u16>> = GroupRequest::new(28);
