//! The requests between groups, each with its number, body, response and handler.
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
            Page, Unused,
            inventory::{FileInventory, FilePosition},
            page,
        },
    },
    jobs::migration::MigrationSurvey,
    partition::{
        Change, Command, Partition,
        catalog::{List, Tenancy},
        restore::History,
    },
};
use flower_group::{
    group::variables::Declarations,
    users::revocations::{self, Revocation},
    workers::Outcomes,
};
use flower_runtime::env::Mono;
use futures::FutureExt;

use super::{
    Coordinator, RestoreAction, Result, admission, canaries, expiry, files, growth,
    locate::Inspection,
    migrations::{HistoryStatus, examine},
    removal::RemovalState,
    request::{
        GroupRequest, Serve,
        Served::{Always, Registered, RegisteredIf},
        on_any, on_leader, read,
    },
    roster, status, usage,
    validation::{Report, Validate},
    variables,
};

/// Histories of restores in one response. Each can take 100 KB.
const HISTORY_PAGE: usize = 8;

/// The group's records of a partition.
pub(super) static INSPECT: GroupRequest<Partition, Inspection> =
    read(0, Registered, |cluster, view, partition| {
        cluster.inspect_fully(view, partition)
    });

/// The same, but without a quorum round trip if the node serves the partition.
pub(super) static LOCATE: GroupRequest<Partition, Inspection> =
    on_any(1, Registered, |cluster, origin, partition| {
        Box::pin(cluster.inspect_quickly(partition, origin.deadline))
    });

pub(super) static STATUS: GroupRequest<(), status::GroupStatus> =
    read(2, Always, |cluster, view, ()| {
        status::of_group(cluster, view)
    });

/// A page of the partitions after this name.
pub(super) static LIST: GroupRequest<String, status::Page> =
    read(3, Registered, |cluster, view, after| {
        status::list_page(cluster, view, after)
    });

/// A command for the leader.
pub(super) static RUN: GroupRequest<Arc<Command>, ()> = on_leader(
    4,
    RegisteredIf(|command| is_arrival(command)),
    |cluster, origin, command| Box::pin(run(cluster, command, origin.deadline)),
);

/// Like `LIST`, but the raw records, including tombstones.
pub(super) static TENANCIES: GroupRequest<String, Vec<(Partition, Tenancy)>> =
    read(5, Always, |cluster, view, after| {
        cluster
            .group
            .stored(List::Tenancies.page(view, after, 1_000))
    });

/// A dry run of a deployment in the group's partitions.
pub(super) static VALIDATE: GroupRequest<Validate, Report> =
    on_any(6, Registered, |cluster, origin, call| {
        Box::pin(cluster.validator.validate(call, origin.deadline))
    });

/// The load of the partitions on all members of the group.
pub(super) static GROUP_LOADS: GroupRequest<(), usage::Loads> =
    on_any(7, Always, |cluster, origin, ()| {
        Box::pin(usage::group_loads(cluster, origin).map(Ok))
    });

/// The same for the receiving node.
pub(super) static OWN_LOADS: GroupRequest<(), usage::Loads> =
    on_any(8, Always, |cluster, _, ()| {
        Box::pin(async { Ok(usage::own_loads(cluster)) })
    });

/// A request about the restores of a partition.
pub(super) static RESTORE: GroupRequest<(Partition, RestoreAction), RestoreReport> =
    on_leader(9, Always, |cluster, origin, (partition, action)| {
        Box::pin(cluster.restorer.act(partition, action, origin.deadline))
    });

/// The state that decides whether the group can be removed.
pub(super) static TIES: GroupRequest<(), RemovalState> =
    read(10, Registered, |cluster, view, ()| {
        cluster.group.stored(RemovalState::read(view))
    });

/// A partition's bundle and error rate.
pub(super) static CANARY: GroupRequest<Partition, CanaryInfo> =
    on_any(11, Always, |cluster, origin, partition| {
        Box::pin(canaries::describe(cluster, partition, origin))
    });

/// Its calls and errors on the receiving node.
pub(super) static OWN_OUTCOMES: GroupRequest<Partition, Outcomes> =
    on_any(12, Always, |cluster, _, partition| {
        Box::pin(async { Ok(cluster.group.workers.meters().outcomes(partition.name())) })
    });

/// The partitions in which this queue has a due message.
pub(super) static DUE: GroupRequest<String, Option<Vec<(u64, String)>>> =
    on_any(13, Always, |cluster, _, queue| {
        Box::pin(roster::own_due(cluster, queue))
    });

/// The members of the group that lack values for these variables.
pub(super) static GROUP_VARIABLES: GroupRequest<Declarations, variables::Shortages> =
    on_any(14, Always, |cluster, origin, declared| {
        Box::pin(variables::group_shortages(cluster, declared, origin).map(Ok))
    });

/// The same for the receiving node.
pub(super) static OWN_VARIABLES: GroupRequest<Declarations, variables::Shortages> =
    on_any(15, Always, |cluster, _, declared| {
        Box::pin(variables::own_shortage(cluster, declared).map(Ok))
    });

/// The partitions in which a deployment would leave rows unmigrated.
pub(super) static SURVEY_MIGRATIONS: GroupRequest<MigrationSurvey, MigrationSurvey> =
    read(16, Registered, |cluster, view, survey| {
        cluster.group.stored(examine(view, survey.clone()))
    });

/// The status of the group's copy of the migration history.
pub(super) static MIGRATION_HISTORY: GroupRequest<(), HistoryStatus> =
    read(17, Always, |cluster, view, ()| {
        cluster.group.stored(HistoryStatus::read(view))
    });

/// Admits the next batch of a move into the group.
pub(super) static ADMIT: GroupRequest<admission::Claim, ()> =
    on_leader(18, Registered, |cluster, _, claim| {
        Box::pin(admission::admit(cluster, claim))
    });

/// The receiving node's volume.
pub(super) static OWN_VOLUME: GroupRequest<(), (MemberId, Volume)> =
    on_any(19, Always, |cluster, _, ()| {
        Box::pin(admission::own_volume(cluster).map(Ok))
    });

/// A page of the restores of deleted partitions, after this name.
pub(super) static HISTORIES: GroupRequest<String, Vec<(Partition, History)>> =
    read(20, Always, |cluster, view, after| {
        cluster
            .group
            .stored(History::page(view, after, HISTORY_PAGE))
    });

/// A page of a partition's files, after this position.
pub(super) static FILES: GroupRequest<(Partition, Vec<u8>), Page> =
    read(21, Registered, |cluster, view, (partition, after)| {
        files::check_served(cluster, view, partition)?;
        cluster.group.stored(page(&partition.within(view), after))
    });

/// Those of these objects that no row of the partition refers to.
pub(super) static UNUSED_FILES: GroupRequest<(Partition, Vec<String>), Unused> =
    read(22, Registered, |cluster, view, (partition, objects)| {
        files::own_unused_files(cluster, view, partition, objects)
    });

/// A page of the revocations in `_`, from the row with this id.
pub(super) static REVOCATIONS: GroupRequest<String, Vec<Revocation>> =
    read(23, Registered, |cluster, view, first| {
        cluster.group.stored(revocations::page(view, first))
    });

/// A page of the count of the rows that these rules would let expire.
pub(super) static COUNT_EXPIRED: GroupRequest<(ExpiryRules, ExpiryPosition), ExpiryPage> =
    on_any(24, Registered, |cluster, origin, (rules, from)| {
        Box::pin(expiry::own_page(
            &cluster.group,
            rules,
            from,
            origin.deadline,
        ))
    });

/// What tells the cluster from others with the same id, if the group has an id yet.
pub(super) static FOLDER_OWNER: GroupRequest<(), Option<String>> =
    read(25, Registered, |cluster, view, ()| {
        cluster.group.stored(files::owner_of(view))
    });

/// Like `FILES`, with hashes and the data for an undo.
pub(super) static FILE_INVENTORY: GroupRequest<(Partition, FilePosition), FileInventory> =
    read(26, Registered, |cluster, view, (partition, from)| {
        files::check_served(cluster, view, partition)?;
        cluster
            .group
            .stored(FileInventory::read(view, partition, from))
    });

/// What a bundle, given as its source and the JSON of its manifest, would add to the group.
pub(super) static PREDICT_GROWTH: GroupRequest<(String, String), growth::Response> =
    on_any(27, Registered, |cluster, origin, bundle| {
        Box::pin(growth::own_growth(&cluster.group, bundle, origin.deadline))
    });

#[rustfmt::skip]
pub(super) static ALL: &[&dyn Serve] = &[
    &INSPECT, &LOCATE, &STATUS, &LIST, &RUN, &TENANCIES, &VALIDATE, &GROUP_LOADS, &OWN_LOADS,
    &RESTORE, &TIES, &CANARY, &OWN_OUTCOMES, &DUE, &GROUP_VARIABLES, &OWN_VARIABLES,
    &SURVEY_MIGRATIONS, &MIGRATION_HISTORY, &ADMIT, &OWN_VOLUME, &HISTORIES, &FILES, &UNUSED_FILES,
    &REVOCATIONS, &COUNT_EXPIRED, &FOLDER_OWNER, &FILE_INVENTORY, &PREDICT_GROWTH,
];

fn is_arrival(command: &Command) -> bool {
    use Change::{Activate, Offer, Receive};
    matches!(
        command,
        Command::Change(.., Offer | Receive(..) | Activate(_))
    )
}

async fn run(cluster: &Coordinator, command: &Arc<Command>, deadline: Mono) -> Result<()> {
    if let Command::Change(partition, _, Change::Receive(..)) = &**command {
        admission::admit_unclaimed(cluster, partition).await?;
    }
    cluster.run_here(command.clone(), deadline).await
}

#[cfg(test)]
mod tests {
    #[test]
    fn requests_are_numbered_in_order() {
        for (request, number) in super::ALL.iter().zip(0..) {
            assert_eq!(request.number(), number);
        }
    }
}
