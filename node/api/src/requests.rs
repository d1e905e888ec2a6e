//! The requests of the admin API.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    admin::{self, Done, path},
    backup::{self, kept, moved, standby},
    capacity, clock,
    ending::{self, Ending},
    expiry, explain, export,
    files::{self, VERIFY_PATH},
    growth, integrity, jobs, logs, migrations,
    partitions::{self, PlacementReport, RestoreReport},
    report::{self, health, parts},
    request::{Allowed::*, Logged::*, Payload::*, Request, Route, Scope::*, post, status},
    staging,
    transport::TimeoutClass::{Change, Read},
};

// A node and its group.

/// The node's identity.
pub struct GetIdentity;
impl Request for GetIdentity {
    type Body = ();
    type Response = report::Identity;
    const ROUTE: Route = status(path::IDENTITY).timeout(Read);
}

/// The node's full status.
pub struct GetReport;
impl Request for GetReport {
    type Body = ();
    type Response = report::Report;
    const ROUTE: Route = status(path::REPORT).timeout(Read);
}

/// The sizes of tables, indexes and other parts.
pub struct GetParts;
impl Request for GetParts {
    type Body = ();
    type Response = Option<parts::Parts>;
    const ROUTE: Route = status(parts::PATH).timeout(Read);
}

/// Measures the parts of one partition, a page at a time.
pub struct MeasurePartition;
impl Request for MeasurePartition {
    type Body = parts::MeasurePartition;
    type Response = parts::PartitionPage;
    const ROUTE: Route = post(parts::PARTITION_PATH, Readers).scope(Partition).logged(IfDenied);
}

/// The recent calls of functions, on all nodes.
pub struct GetLogs;
impl Request for GetLogs {
    type Body = ();
    type Response = logs::Page;
    const ROUTE: Route = status(logs::PATH).timeout(Change);
}

/// Creates a group with its first member.
pub struct Bootstrap;
impl Request for Bootstrap {
    type Body = admin::Bootstrap;
    type Response = Done;
    const ROUTE: Route = post(path::BOOTSTRAP, Admins).timeout(Change)
        .audit("cluster group member size", "");
}

/// Adds a learner. It returns when that is committed, before the learner has caught up.
pub struct AddLearner;
impl Request for AddLearner {
    type Body = admin::AddLearner;
    type Response = Done;
    const ROUTE: Route = post(path::ADD_LEARNER, Admins).timeout(Change)
        .audit("member address", "");
}

/// Makes a caught-up learner a voter.
pub struct Promote;
impl Request for Promote {
    type Body = admin::OfMember;
    type Response = Done;
    const ROUTE: Route = post(path::PROMOTE, Admins).timeout(Change).audit("member", "");
}

/// Removes a voter or a learner.
pub struct Remove;
impl Request for Remove {
    type Body = admin::OfMember;
    type Response = Done;
    const ROUTE: Route = post(path::REMOVE, Admins).timeout(Change).audit("member", "");
}

/// Hands leadership to a member.
pub struct Transfer;
impl Request for Transfer {
    type Body = admin::OfMember;
    type Response = Done;
    const ROUTE: Route = post(path::TRANSFER, Admins).timeout(Change).audit("member", "");
}

/// Marks the group as having reached its size.
pub struct MarkFormed;
impl Request for MarkFormed {
    type Body = admin::Preconditions;
    type Response = Done;
    const ROUTE: Route = post(path::FORMED, Admins).timeout(Change);
}

/// Reports what a recovery on this node would keep and lose.
pub struct SurveyRecovery;
impl Request for SurveyRecovery {
    type Body = ();
    type Response = admin::Survey;
    const ROUTE: Route = Route::new("GET", path::RECOVERY, Admins).logged(IfDenied).timeout(Change);
}

/// Makes this node the whole group. The node restarts to do so.
pub struct Recover;
impl Request for Recover {
    type Body = admin::Recover;
    type Response = Done;
    const ROUTE: Route = post(path::RECOVER, Admins).timeout(Change)
        .audit("member acceptLossAfter", "");
}

/// Turns a copied data directory into a new cluster.
pub struct Fork;
impl Request for Fork {
    type Body = admin::Fork;
    type Response = Done;
    const ROUTE: Route = post(path::FORK, Admins).timeout(Change).audit("member cluster", "");
}

/// Shows or resets the commit timestamps that are ahead of the clock.
pub struct Clock;
impl Request for Clock {
    type Body = clock::ClockRequest;
    type Response = clock::ClockStatus;
    const ROUTE: Route = post(clock::PATH, Admins).on_leader().audit("reset", "movedBackMs");
}

/// Makes the state durable now.
pub struct Checkpoint;
impl Request for Checkpoint {
    type Body = ();
    type Response = Done;
    const ROUTE: Route = post(path::CHECKPOINT, Admins).timeout(Change);
}

/// Makes a lagging member catch up from a snapshot.
pub struct CatchUp;
impl Request for CatchUp {
    type Body = admin::OfMember;
    type Response = Done;
    const ROUTE: Route = post(path::CATCH_UP, Admins).on_leader().timeout(Change)
        .audit("member", "");
}

/// Schedules a compaction for the node's next start.
pub struct Compact;
impl Request for Compact {
    type Body = capacity::Compact;
    type Response = Done;
    const ROUTE: Route = post(path::COMPACT, Admins).timeout(Change).audit("member", "");
}

/// Starts a scrub of the node's state file. Its report shows the result.
pub struct Scrub;
impl Request for Scrub {
    type Body = integrity::Scrub;
    type Response = Done;
    const ROUTE: Route = post(path::SCRUB, Admins).timeout(Change).audit("member", "");
}

/// Changes the node's snapshot bandwidth limit until it restarts.
pub struct Tune;
impl Request for Tune {
    type Body = capacity::Tune;
    type Response = Done;
    const ROUTE: Route = post(path::TUNE, Admins).timeout(Change)
        .audit("member snapshotBandwidthBytes", "");
}

/// Makes the node fit a lower memory limit before that is applied.
pub struct LowerMemory;
impl Request for LowerMemory {
    type Body = capacity::LowerMemory;
    type Response = Done;
    const ROUTE: Route = post(path::LOWER_MEMORY, Admins).timeout(Change)
        .audit("member limitBytes", "");
}

/// The operator renews it every few seconds.
pub struct Withdraw;
impl Request for Withdraw {
    type Body = health::Withdraw;
    type Response = Done;
    const ROUTE: Route = post(health::WITHDRAW_PATH, Admins).logged(IfNamed).timeout(Read)
        .audit("member reason seconds", "");
}

/// Hands over leadership and turns unready. It returns when the node may be stopped.
pub struct PrepareStop;
impl Request for PrepareStop {
    type Body = ();
    type Response = Done;
    const ROUTE: Route = post(path::PREPARE_STOP, Admins);
}

// Deployments.

/// Makes a bundle active.
pub struct Deploy;
impl Request for Deploy {
    type Body = admin::Deploy;
    type Response = admin::Deployed;
    const ROUTE: Route = post(path::DEPLOY, Admins).scope(Root).on_leader().payload(Bundle)
        .audit("#source managedBy ?partial ?acceptExpiry ?acceptUnmigrated", "hash changed");
}

/// [`Deploy`] or [`Activate`], with the consequences that the user accepts.
pub struct Accepting<R>(pub R, pub staging::Accepted);
impl<R: Request> Request for Accepting<R> {
    type Body = R::Body;
    type Response = R::Response;
    const ROUTE: Route = R::ROUTE;
    fn query(&self) -> String {
        serde_urlencoded::to_string(self.1).unwrap_or_default()
    }
}

/// Releases the application from its ConfigMap, which allows manual deployments again.
pub struct ReleaseApp;
impl Request for ReleaseApp {
    type Body = admin::Preconditions;
    type Response = Done;
    const ROUTE: Route = post(path::RELEASE_APP, Admins).timeout(Change);
}

/// The active, staged and earlier bundles.
pub struct ListDeployments;
impl Request for ListDeployments {
    type Body = ();
    type Response = staging::Deployments;
    const ROUTE: Route = status(staging::path::DEPLOYMENTS).scope(Root).timeout(Read);
}

/// Backfills for a bundle without activating it.
pub struct Stage;
impl Request for Stage {
    type Body = staging::Stage;
    type Response = admin::Deployed;
    const ROUTE: Route = post(staging::path::STAGE, Admins).scope(Root).on_leader().payload(Bundle)
        .audit("#source", "hash changed");
}

/// Makes a stored bundle active.
pub struct Activate;
impl Request for Activate {
    type Body = staging::Activate;
    type Response = admin::Deployed;
    const ROUTE: Route = post(staging::path::ACTIVATE, Admins).scope(Root).on_leader()
        .audit("hash ?partial ?acceptExpiry ?acceptUnmigrated", "changed");
}

/// Counts the rows that a bundle would let expire at once.
pub struct CountExpired;
impl Request for CountExpired {
    type Body = expiry::CountExpired;
    type Response = expiry::ExpiredRows;
    const ROUTE: Route = post(expiry::PATH, Admins).scope(Root).on_leader().payload(Bundle)
        .audit("#bundle.source bundle.hash", "");
}

/// Estimates the disk space that a bundle's backfills need.
pub struct PredictGrowth;
impl Request for PredictGrowth {
    type Body = growth::PredictGrowth;
    type Response = growth::Growth;
    const ROUTE: Route = post(growth::PATH, Admins).scope(Root).on_leader().payload(Bundle)
        .audit("#source", "");
}

/// Runs a bundle in chosen partitions.
pub struct StartCanaries;
impl Request for StartCanaries {
    type Body = partitions::StartCanaries;
    type Response = partitions::CanaryList;
    const ROUTE: Route = post(partitions::path::START_CANARIES, Admins).scope(Root).on_leader()
        .payload(Bundle).audit("#source partitions partial", "");
}

/// The recent calls and errors of canaries.
pub struct InspectCanaries;
impl Request for InspectCanaries {
    type Body = partitions::InspectCanaries;
    type Response = partitions::CanaryList;
    const ROUTE: Route = post(partitions::path::INSPECT_CANARIES, Readers).logged(IfDenied);
}

/// Returns all canaries to the cluster's bundle.
pub struct StopCanaries;
impl Request for StopCanaries {
    type Body = ();
    type Response = Done;
    const ROUTE: Route = post(partitions::path::STOP_CANARIES, Admins);
}

// The contents of one partition.

/// The active deployment, if any.
pub struct GetDeployment;
impl Request for GetDeployment {
    type Body = ();
    type Response = Option<admin::ActiveDeployment>;
    const ROUTE: Route = status(path::DEPLOYMENT).scope(Partition).timeout(Read);
}

/// Not for readers, because a bundle may contain credentials.
pub struct GetSource;
impl Request for GetSource {
    type Body = ();
    type Response = Option<String>;
    const ROUTE: Route = Route::new("GET", path::SOURCE, Admins).scope(Partition).timeout(Read);
}

/// The inputs of each versioned derived value.
pub struct GetDerivedInputs;
impl Request for GetDerivedInputs {
    type Body = ();
    type Response = BTreeMap<String, BTreeSet<String>>;
    const ROUTE: Route = status(path::DERIVED_INPUTS).scope(Partition).timeout(Read);
}

/// Not for readers, because the bounds of the listed reads can be values from login tables.
pub struct ExplainCell;
impl Request for ExplainCell {
    type Body = explain::AskCell;
    type Response = explain::CellExplained;
    const ROUTE: Route = post(path::EXPLAIN_CELL, Admins).scope(Partition).audit("name", "");
}

/// Explains a query's reads and cost.
pub struct ExplainQuery;
impl Request for ExplainQuery {
    type Body = explain::AskQuery;
    type Response = explain::QueryExplained;
    const ROUTE: Route = post(path::EXPLAIN_QUERY, Admins).scope(Partition).payload(Arguments)
        .audit("name", "");
}

/// Its response is a stream of lines.
pub const EXPORT: Route = Route::new("GET", path::EXPORT, Readers).scope(Partition)
    .audit("?cells ?salvage", "");

/// Runs one step of an import.
pub struct Import;
impl Request for Import {
    type Body = export::Import;
    type Response = export::Imported;
    const ROUTE: Route = post(path::IMPORT, Admins).scope(Partition).on_leader().payload(Lines)
        .audit("import step", "written.rows finished");
}

/// The progress of each migration.
pub struct ListMigrations;
impl Request for ListMigrations {
    type Body = ();
    type Response = Vec<migrations::Status>;
    const ROUTE: Route = status(migrations::STATUS_PATH).scope(Partition);
}

/// The migrations that a partition has missed and cannot run.
pub struct GetMigrationGaps;
impl Request for GetMigrationGaps {
    type Body = ();
    type Response = migrations::Gaps;
    const ROUTE: Route = status(migrations::GAPS_PATH).scope(Partition);
}

/// It writes nothing, but runs the caller's code on any table.
pub struct DryRun;
impl Request for DryRun {
    type Body = migrations::DryRun;
    type Response = migrations::DryRunPage;
    const ROUTE: Route = post(migrations::DRY_RUN_PATH, Admins).scope(Partition).payload(Bundle)
        .audit("#source", "name rows");
}

/// Counts the jobs of each timer, schedule and queue.
pub struct SummarizeJobs;
impl Request for SummarizeJobs {
    type Body = ();
    type Response = Vec<jobs::Summary>;
    const ROUTE: Route = status(path::JOBS).scope(Partition).timeout(Read);
}

/// A page of jobs.
pub struct ListJobs;
impl Request for ListJobs {
    type Body = jobs::Selection;
    type Response = jobs::Page;
    const ROUTE: Route = post(path::JOBS_LIST, Readers).scope(Partition)
        .audit("name filter filter.id", "");
}

/// Deletes jobs.
pub struct CancelJobs;
impl Request for CancelJobs {
    type Body = jobs::Selection;
    type Response = jobs::Changed;
    const ROUTE: Route = post(path::JOBS_CANCEL, Admins).scope(Partition).on_leader()
        .audit("name filter filter.id", "count");
}

/// Starts the timers, jobs and expiry of a restored or forked cluster, in all groups.
pub struct ReleaseJobs;
impl Request for ReleaseJobs {
    type Body = ();
    type Response = Done;
    const ROUTE: Route = post(path::JOBS_RELEASE, Admins).scope(Root).on_leader();
}

/// Makes jobs due now.
pub struct RetryJobs;
impl Request for RetryJobs {
    type Body = jobs::Selection;
    type Response = jobs::Changed;
    const ROUTE: Route = Route { path: path::JOBS_RETRY, ..CancelJobs::ROUTE };
}

// Partitions and groups.

/// All partitions, with their groups and usage.
pub struct ListPartitions;
impl Request for ListPartitions {
    type Body = ();
    type Response = partitions::TenantList;
    const ROUTE: Route = status(partitions::path::PARTITIONS);
}

/// Creates a partition, unless it exists.
pub struct CreatePartition;
impl Request for CreatePartition {
    type Body = partitions::Create;
    type Response = PlacementReport;
    const ROUTE: Route = post(partitions::path::PARTITIONS, Admins)
        .audit("name group forImport", "group changed");
}

/// Deletes a partition with all its data.
pub struct DeletePartition;
impl Request for DeletePartition {
    type Body = partitions::Delete;
    type Response = partitions::Placement;
    const ROUTE: Route = post(partitions::path::DELETE, Admins).audit("name", "group changed");
}

/// Moves a partition to another group.
pub struct MovePartition;
impl Request for MovePartition {
    type Body = partitions::Move;
    type Response = partitions::Placement;
    const ROUTE: Route = post(partitions::path::MOVE, Admins).audit("name group", "changed");
}

/// Records which partitions have a FlowerPartition.
pub struct DeclarePartitions;
impl Request for DeclarePartitions {
    type Body = BTreeSet<String>;
    type Response = ();
    const ROUTE: Route = post(partitions::DECLARED_PATH, Admins).payload(Largest)
        .audit(".", "");
}

/// Replaces a partition's quota, except for its files.
pub struct SetQuota;
impl Request for SetQuota {
    type Body = partitions::SetQuota;
    type Response = partitions::QuotaSet;
    const ROUTE: Route = post(partitions::path::QUOTA, Admins)
        .audit("name storedBytes callsPerSecond watches", "changed");
}

/// Replaces the limit on a partition's files.
pub struct SetFileQuota;
impl Request for SetFileQuota {
    type Body = files::SetFileQuota;
    type Response = partitions::QuotaSet;
    const ROUTE: Route = post(files::path::QUOTA, Admins).audit("name fileBytes", "changed");
}

/// Starts or polls the restore of one partition from the cluster's archive.
pub struct RestorePartition;
impl Request for RestorePartition {
    type Body = partitions::RestorePartition;
    type Response = RestoreReport;
    const ROUTE: Route = post(partitions::path::RESTORE, Admins)
        .audit("name id timeMs withoutTimers", "phase changed");
    const ENDING: fn(&RestoreReport) -> Ending = ending::of_restore;
}

/// Like [`RestorePartition`], from another archive.
pub struct RestorePartitionFrom;
impl Request for RestorePartitionFrom {
    type Body = partitions::RestorePartitionFrom;
    type Response = RestoreReport;
    const ROUTE: Route = post(partitions::path::RESTORE_FROM, Admins).audit(
        "restore.name restore.id restore.timeMs restore.withoutTimers from.source from.stores.url",
        "phase changed",
    );
    const ENDING: fn(&RestoreReport) -> Ending = ending::of_restore;
}

/// Brings back the data that a restore has replaced.
pub struct UndoRestore;
impl Request for UndoRestore {
    type Body = partitions::OfRestore;
    type Response = RestoreReport;
    const ROUTE: Route = post(partitions::path::UNDO_RESTORE, Admins)
        .audit("name id", "id phase changed");
    const ENDING: fn(&RestoreReport) -> Ending = ending::of_restore;
}

/// Deletes the data that is kept for an undo.
pub struct DiscardUndo;
impl Request for DiscardUndo {
    type Body = partitions::OfRestore;
    type Response = RestoreReport;
    const ROUTE: Route = Route { path: partitions::path::DISCARD_UNDO, ..UndoRestore::ROUTE };
}

/// Stops the restore of a partition.
pub struct CancelRestore;
impl Request for CancelRestore {
    type Body = partitions::OfRestore;
    type Response = RestoreReport;
    const ROUTE: Route = Route { path: partitions::path::CANCEL_RESTORE, ..UndoRestore::ROUTE };
    const ENDING: fn(&RestoreReport) -> Ending = ending::of_cancellation;
}

/// The cluster's groups and their addresses.
pub struct ListGroups;
impl Request for ListGroups {
    type Body = ();
    type Response = Vec<partitions::GroupAddresses>;
    const ROUTE: Route = status(partitions::path::GROUPS).timeout(Read);
}

/// Registers the cluster's groups and their addresses.
pub struct SetGroups;
impl Request for SetGroups {
    type Body = partitions::SetGroups;
    type Response = Done;
    const ROUTE: Route = post(partitions::path::GROUPS, Admins).scope(Root).on_leader()
        .payload(Addresses).timeout(Change).audit("groups.group groups.nodes.admin", "");
}

/// Like [`SetGroups`], and gives up the data that a replaced group lacks.
pub struct AcceptLoss;
impl Request for AcceptLoss {
    type Body = partitions::SetGroups;
    type Response = Done;
    const ROUTE: Route = Route { path: backup::path::ACCEPT_LOSS, ..SetGroups::ROUTE };
}

/// Starts or polls the removal of the last groups.
pub struct Shrink;
impl Request for Shrink {
    type Body = partitions::Shrink;
    type Response = partitions::Shrunk;
    const ROUTE: Route = post(partitions::path::SHRINK, Admins).scope(Root).on_leader()
        .audit("groups", "groups");
    const ENDING: fn(&partitions::Shrunk) -> Ending = ending::of_shrink;
}

// Backups, standbys and files.

/// Starts or polls a snapshot or a restore drill.
pub struct TakeBackup;
impl Request for TakeBackup {
    type Body = backup::TakeBackup;
    type Response = backup::Job;
    const ROUTE: Route = post(backup::path::BACKUP, Admins).on_leader().timeout(Change)
        .audit("name verify", "snapshot.revision");
    const ENDING: fn(&backup::Job) -> Ending = ending::of_job;
}

/// Like [`TakeBackup`], for a chosen group.
pub struct TakeGroupBackup;
impl Request for TakeGroupBackup {
    type Body = backup::TakeBackup;
    type Response = backup::Job;
    const ROUTE: Route = post("/v1/admin/groups/{group}/backup", Admins)
        .audit("name verify", "snapshot.revision");
    const ENDING: fn(&backup::Job) -> Ending = ending::of_job;
}

/// Changes or suspends the backup schedules without a restart.
pub struct SetSchedules;
impl Request for SetSchedules {
    type Body = backup::Schedules;
    type Response = Done;
    const ROUTE: Route = post(backup::path::SCHEDULES, Admins).on_leader().timeout(Change)
        .audit("schedule drillSchedule suspended", "");
}

/// Tells standbys that the backups have moved to another store.
pub struct MarkMoved;
impl Request for MarkMoved {
    type Body = moved::MarkMoved;
    type Response = Done;
    const ROUTE: Route = post(moved::PATH, Admins).on_leader().timeout(Change)
        .audit("moved moved.to", "");
}

/// Starts or polls the keeping of a snapshot beyond the retention.
pub struct PinSnapshot;
impl Request for PinSnapshot {
    type Body = kept::PinSnapshot;
    type Response = backup::Job;
    const ROUTE: Route = post(backup::path::PIN, Admins).on_leader().timeout(Change)
        .audit("name timeMs keepMs", "");
    const ENDING: fn(&backup::Job) -> Ending = ending::of_job;
}

/// Stops keeping a snapshot.
pub struct ReleaseSnapshot;
impl Request for ReleaseSnapshot {
    type Body = kept::ReleaseSnapshot;
    type Response = kept::KeptSnapshot;
    const ROUTE: Route = post(backup::path::RELEASE, Admins).on_leader().timeout(Change)
        .audit("name", "timeMs");
}

/// The kept snapshots.
pub struct ListKept;
impl Request for ListKept {
    type Body = ();
    type Response = Vec<kept::KeptSnapshot>;
    const ROUTE: Route = status(backup::path::KEPT).timeout(Change);
}

/// The archives in a store.
pub struct ListArchives;
impl Request for ListArchives {
    type Body = backup::ListArchives;
    type Response = backup::Archives;
    const ROUTE: Route = post(backup::path::ARCHIVES, Admins).logged(IfNamed).timeout(Change)
        .audit("store.url", "");
}

/// Starts or polls the restore of an empty node from an archive.
pub struct Restore;
impl Request for Restore {
    type Body = backup::Restore;
    type Response = backup::Job;
    const ROUTE: Route = post(backup::path::RESTORE, Admins).timeout(Change).audit(
        "store.url source target target.timeMs target.revision keptSnapshot",
        "restored.revision",
    );
    const ENDING: fn(&backup::Job) -> Ending = ending::of_job;
}

/// Like [`Restore`], for a group that replaces a lost one.
pub struct Rejoin;
impl Request for Rejoin {
    type Body = backup::Restore;
    type Response = backup::Job;
    const ROUTE: Route = Route { path: backup::path::REJOIN, ..Restore::ROUTE };
    const ENDING: fn(&backup::Job) -> Ending = ending::of_job;
}

/// Makes an empty node follow an archive as a standby.
pub struct Follow;
impl Request for Follow {
    type Body = standby::Follow;
    type Response = standby::FollowerStatus;
    const ROUTE: Route = post(backup::path::FOLLOW, Admins).logged(IfNamed).timeout(Read)
        .audit("store.url source promotion", "");
    const ENDING: fn(&standby::FollowerStatus) -> Ending = ending::of_follower;
}

/// Starts or polls the promotion of a standby.
pub struct PromoteStandby;
impl Request for PromoteStandby {
    type Body = backup::Restore;
    type Response = backup::Job;
    const ROUTE: Route = Route { path: backup::path::PROMOTE_STANDBY, ..Restore::ROUTE };
    const ENDING: fn(&backup::Job) -> Ending = ending::of_job;
}

/// Withdraws a promotion that has not taken effect.
pub struct CancelPromotion;
impl Request for CancelPromotion {
    type Body = ();
    type Response = Done;
    const ROUTE: Route = post(backup::path::CANCEL_PROMOTION, Admins).on_leader();
}

/// Starts or polls a sweep or a check of the file store.
pub struct MaintainFiles;
impl Request for MaintainFiles {
    type Body = files::Maintain;
    type Response = files::Outcome;
    const ROUTE: Route = post(files::path::MAINTAIN, Admins).scope(Root).on_leader()
        .audit("task partition", "files missing copied deleted");
    const ENDING: fn(&files::Outcome) -> Ending = ending::of_files;
}

/// Starts or polls a comparison of the files' bytes with their hashes.
pub struct VerifyFiles;
impl Request for VerifyFiles {
    type Body = files::Maintain;
    type Response = files::Outcome;
    const ROUTE: Route = Route { path: VERIFY_PATH, ..MaintainFiles::ROUTE };
    const ENDING: fn(&files::Outcome) -> Ending = ending::of_files;
}
