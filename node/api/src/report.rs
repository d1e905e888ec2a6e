//! A node's status report: identity, role, log positions and resource usage. The admin API,
//! metrics, operator and benchmarks all use it. A value that cannot be measured on this host is
//! absent rather than 0.

pub mod catch_up;
pub mod health;
pub mod memory;
pub mod parts;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::{ClusterId, GroupId, MemberId, Revision};
use crate::staging::StageState;

/// Life cycle of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Lifecycle {
    /// A member id, but no cluster yet.
    Uninitialized,
    /// Contacted by a leader and catching up, but not yet known to be in a committed configuration.
    Joining,
    /// In the configuration that it knows, as voter or learner.
    Member,
    /// Removed from the configuration; it will never vote again.
    Removed,
    /// The data is unusable, so the node does not participate.
    Broken,
}

/// A node's identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Identity {
    /// The cluster on the volume; absent while uninitialized.
    pub cluster: Option<ClusterId>,
    /// Group of the cluster.
    pub group: GroupId,
    /// The data directory's member id. Absent only if the directory is unreadable.
    pub member: Option<MemberId>,
    /// Life cycle of the directory.
    pub lifecycle: Lifecycle,
    /// A human-readable reason that the directory is `broken`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broken: Option<String>,
    /// Set when the directory is `broken` only because it is a copy from another address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<CopiedData>,
    /// Version of the program.
    pub version: String,
    /// The name the node was started under (the pod's name in Kubernetes).
    pub name: String,
}

/// An intact data directory that belongs to a member at another address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CopiedData {
    /// Peer address of the member that wrote the directory.
    pub source_address: String,
    /// The last log entry. Among copies of one group, the greatest is the most complete.
    pub last_log: LogEnd,
}

/// Position of a log's last entry, in Raft order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogEnd {
    /// Term of the entry.
    pub term: u64,
    /// The leader that wrote it.
    pub leader: MemberId,
    /// Index of the entry.
    pub index: u64,
}

/// Role in the Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Leads the group.
    Leader,
    /// A voter that follows.
    Follower,
    /// Asks for votes.
    Candidate,
    /// Receives the log, does not vote.
    Learner,
    /// Does not participate.
    None,
}

/// The log position of a configuration. Admin calls use it as a precondition.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(rename_all = "camelCase")]
pub struct ConfigVersion {
    /// Term of the entry.
    pub term: u64,
    /// Index of the entry.
    pub index: u64,
}

/// The group's configuration as this node knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Configuration {
    /// Its log position.
    pub version: ConfigVersion,
    /// Whether this node knows it to be committed.
    pub committed: bool,
    /// Voter sets: one, or two while a joint change is under way.
    pub voters: Vec<Vec<MemberId>>,
    /// Address (`host:port` of the peer port) of every member, learners included.
    pub members: BTreeMap<MemberId, String>,
}

impl Configuration {
    /// Whether a joint change is under way.
    pub fn is_joint(&self) -> bool {
        self.voters.len() > 1
    }
    /// Whether `id` votes in any of the sets.
    pub fn is_voter(&self, id: MemberId) -> bool {
        self.voters.iter().any(|set| set.contains(&id))
    }
}

/// Positions in the log (indexes) and the partition's revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Positions {
    /// Last entry in the log.
    pub last_log: u64,
    /// Last entry known to be committed.
    pub committed: u64,
    /// Last entry applied.
    pub applied: u64,
    /// Applied position of the last durable checkpoint.
    pub checkpoint: u64,
    /// Last entry purged from the log.
    pub purged: u64,
    /// Last applied revision.
    pub revision: Revision,
}

/// The leader's view of another member's replication.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FollowerLag {
    /// The member.
    pub member: MemberId,
    /// Last entry known to be in its log; absent if it has never responded.
    pub matched: Option<u64>,
    /// Entries behind the leader's last.
    pub lag_entries: u64,
    /// Milliseconds since its last response; absent if it has never responded.
    pub contact_ms: Option<u64>,
    /// The snapshot being sent to this member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<SnapshotProgress>,
}

/// The progress of a snapshot transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotProgress {
    /// Bytes sent so far.
    pub sent_bytes: u64,
    /// The estimated total size.
    pub total_bytes: u64,
}

/// Bytes in memory and on disk.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Footprint {
    /// Resident set of the process.
    pub resident_bytes: Option<u64>,
    /// The container's memory limit; absent when there is none.
    pub limit_bytes: Option<u64>,
    /// The container's memory usage, including the file cache.
    pub cgroup_usage_bytes: Option<u64>,
    /// Page cache of `state.redb`.
    pub page_cache_bytes: u64,
    /// Page cache of `raft.redb`.
    pub log_page_cache_bytes: u64,
    /// Parsed values.
    pub value_cache_bytes: u64,
    /// JavaScript heaps of all workers.
    pub javascript_bytes: u64,
    /// Unpurged tail of the log kept in memory.
    pub log_tail_bytes: u64,
    /// Size of `state.redb`.
    pub state_file_bytes: u64,
    /// Keys and values stored in it.
    pub stored_bytes: u64,
    /// Size of `raft.redb`.
    pub log_file_bytes: u64,
    /// Receipts kept.
    pub receipts: u64,
    /// The planned size of each part of memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<crate::sizing::MemoryPlan>,
}

/// Space of the file system that holds the data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Disk {
    /// Size.
    pub capacity_bytes: u64,
    /// Free for this user.
    pub free_bytes: u64,
    /// Below this, mutations are refused (`storage-full`).
    pub reserve_bytes: u64,
}

/// The active deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeploymentInfo {
    /// SHA-256 of the bundle, hex.
    pub hash: String,
    /// The revision that activated it, or that redeployed it to cancel another's backfill.
    pub revision: Revision,
    /// The ConfigMap that manages the application. If there is one, manual deployments are
    /// rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_by: Option<String>,
    /// Functions that it exports.
    pub functions: Vec<String>,
    /// The backfill of the next deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<BuildInfo>,
    /// The last failed backfill, until the next deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_build: Option<FailedBuildInfo>,
}

impl DeploymentInfo {
    /// The last revision at which a bundle was deployed or a backfill began, was cancelled or
    /// failed.
    pub fn newest(&self) -> Revision {
        let begun = self.build.as_ref().map(|build| build.since);
        let failed = self.failed_build.as_ref().map(|failed| failed.revision);
        let later = begun.into_iter().chain(failed);
        later.fold(self.revision, Revision::max)
    }
}

/// A backfill, which computes a deployment's indexes and derived values over the existing rows
/// before it becomes active.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BuildInfo {
    /// SHA-256 of its bundle, hex.
    pub hash: String,
    /// Revision that began it.
    pub since: Revision,
    /// The number of rows and cells scanned.
    pub done: u64,
    /// The initial estimate of the number to scan.
    pub total: u64,
    /// Present if it waits for an explicit activation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<StageState>,
}

impl std::fmt::Display for BuildInfo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let hash = self.hash.get(..12).unwrap_or(&self.hash);
        // The estimate may have been too low.
        let total = self.total.max(self.done);
        match self.stage {
            None => write!(f, "building {hash}: {} of {total} rows", self.done),
            Some(StageState::Backfilling) => {
                write!(f, "staging {hash}: {} of {total} rows", self.done)
            }
            Some(StageState::Ready) => write!(f, "staged {hash}: ready to activate"),
        }
    }
}

/// A failed backfill. The previous deployment remains active.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailedBuildInfo {
    /// SHA-256 of its bundle, hex.
    pub hash: String,
    /// Revision at which it failed.
    pub revision: Revision,
    /// The reason, which names the cell or row and the remedy.
    pub why: String,
}

/// The FlowerCluster that last acted on the group, as stored by the group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredOwner {
    /// uid of the FlowerCluster object.
    pub uid: String,
    /// Highest generation seen.
    pub generation: i64,
}

/// A recovery, in which one survivor's data became the whole group after a permanent loss of
/// quorum. Members with a different recovery, or none, belong to another incarnation of the group.
/// Later recoveries compare greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// The number of recoveries so far.
    pub number: u32,
    /// The survivor.
    pub by: MemberId,
}

impl Recovery {
    /// Whether it is later than `other`, where `None` means no recovery. Of two concurrent
    /// recoveries, neither is later.
    pub fn is_later(&self, other: Option<Self>) -> bool {
        other.is_none_or(|other| self.number > other.number)
    }
}

impl std::fmt::Display for Recovery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "recovery {} from member {}", self.number, self.by)
    }
}

/// A node's report.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Its identity.
    pub identity: Identity,
    /// Its role.
    pub role: Role,
    /// Its term.
    pub term: u64,
    /// The leader, as far as it knows.
    pub leader: Option<MemberId>,
    /// For a leader: whether a quorum has responded within the election timeout.
    pub quorum_lease: bool,
    /// The configuration that it knows; absent while uninitialized.
    pub configuration: Option<Configuration>,
    /// Positions.
    pub positions: Positions,
    /// For a leader: the other members.
    #[serde(default)]
    pub followers: Vec<FollowerLag>,
    /// The group has once reached its size, so mutations are accepted.
    pub formed: bool,
    /// The last recovery of the group, if there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// The FlowerCluster object that last acted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<StoredOwner>,
    /// The active deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<DeploymentInfo>,
    /// Whether the node considers itself ready.
    pub ready: bool,
    /// Why it is not ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_ready: Option<String>,
    /// The number of snapshots that this directory has received.
    pub images_received: u64,
    /// Log entries replayed by the last start.
    pub replayed_entries: u64,
    /// Full repairs of a file by the last start.
    pub full_repairs: u64,
    /// Rolling checksum of the state at `positions.applied`, hex; empty if the disk is too busy.
    pub state_checksum: String,
    /// Memory and file sizes.
    pub footprint: Footprint,
    /// Free space.
    pub disk: Disk,
    /// Sizing, forecast and compaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity: Option<crate::capacity::Capacity>,
    /// Partitions and groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitioning: Option<crate::partitions::Partitioning>,
    /// Backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<crate::backup::BackupStatus>,
    /// TLS; absent when it is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<crate::tls::TlsStatus>,
    /// Feature levels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feature_levels: Option<FeatureLevels>,
    /// The storage format and memory-dependent limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<crate::capacity::Resources>,
    /// Page checksums, scrubs and damage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub integrity: Option<crate::integrity::Integrity>,
    /// The variables that the group's bundles need.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variables: Option<VariableStatus>,
    /// The file store; absent until the node has used one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<crate::files::FileStoreStatus>,
    /// Retained log and lagging members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catch_up: Option<crate::report::catch_up::CatchUpReport>,
    /// Disk use by file and part.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<crate::report::parts::StorageUse>,
    /// The result of its health check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<crate::report::health::Health>,
    /// Whether its metrics were read in the last ten minutes. Absent until they were, or until the
    /// node has run that long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scraped: Option<bool>,
}

/// The names of the variables and secrets that a group's active and backfilling bundles require.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VariableStatus {
    /// All of them, sorted.
    pub required: Vec<String>,
    /// Those without a usable value on this node, and optional ones that cannot be read.
    pub missing: Vec<String>,
}

/// The feature levels that decide whether a node can be rolled back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureLevels {
    /// The level of its data.
    pub current: u16,
    /// The highest level that its build supports.
    pub supported: u16,
}

impl Report {
    /// The node's health, if it reports that.
    pub fn fault(&self) -> Option<&crate::report::health::Fault> {
        self.health.as_ref()?.fault.as_ref()
    }

    /// The report of a node whose data is unusable, which contains only its identity.
    pub fn bare(identity: Identity, not_ready: String) -> Self {
        Self {
            identity,
            role: Role::None,
            term: 0,
            leader: None,
            quorum_lease: false,
            configuration: None,
            positions: Positions::default(),
            followers: Vec::new(),
            formed: false,
            recovery: None,
            owner: None,
            deployment: None,
            ready: false,
            not_ready: Some(not_ready),
            images_received: 0,
            replayed_entries: 0,
            full_repairs: 0,
            state_checksum: String::new(),
            footprint: Footprint::default(),
            disk: Disk::default(),
            capacity: None,
            partitioning: None,
            backup: None,
            tls: None,
            feature_levels: None,
            resources: None,
            integrity: None,
            variables: None,
            files: None,
            catch_up: None,
            storage: None,
            health: None,
            scraped: None,
        }
    }

    /// The disk space of `state.redb` and of `raft.redb`. A file's length is often far more, because
    /// redb doubles it as it grows, and the new half takes no space until it is written.
    pub fn disk_bytes(&self) -> [u64; 2] {
        if let Some(storage) = &self.storage {
            return [storage.state_disk_bytes, storage.log_disk_bytes];
        }
        [
            self.footprint.state_file_bytes,
            self.footprint.log_file_bytes,
        ]
    }
}
