//! Condition types and reasons, and the function that writes them into a status. Pure;
//! `controller::status` computes their values.

use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
    jiff::Timestamp,
};

pub(crate) mod hold;
pub(crate) mod kstatus;

/// Types of conditions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Type {
    /// Available and not Progressing, at this generation.
    Ready,
    /// The operator is working toward the spec. Absent otherwise.
    Reconciling,
    /// The spec cannot be reached until someone acts. Absent otherwise.
    Stalled,
    /// The spec is valid and can be applied.
    Accepted,
    /// The group has a leader and accepts mutations.
    Available,
    /// A change is in progress or waiting.
    Progressing,
    /// A member is missing, unreachable or unhealthy.
    Degraded,
    /// One more failure loses the quorum, or it is lost.
    QuorumAtRisk,
    /// A volume is nearly full, or too full to receive a snapshot.
    StorageAtRisk,
    /// The group has seen a newer generation of the FlowerCluster.
    StaleSpec,
    /// The bundle in `spec.app` is active.
    AppDeployed,
    /// Every group has a snapshot in the store and is archiving its log.
    Archiving,
    /// The latest restore drill of every group succeeded.
    BackupVerified,
    /// Every Secret, ConfigMap, claim and StorageClass that the spec names exists.
    ReferencesResolved,
    /// The TLS certificate is valid now, and so is the one that would replace it.
    CertificateValid,
    /// Claims can grow when they have to.
    VolumesExpandable,
    /// A pod has a memory limit below what its settings need.
    MemoryAtRisk,
    /// No group takes scheduled snapshots or drills.
    BackupsSuspended,
    /// The kept snapshots are sound, and none that is due has failed.
    SnapshotsKept,
    /// The second store has every group's archive, and is less than five minutes behind.
    BackupCopied,
    /// The API server refuses to delete the object.
    DeletionProtected,
    /// Every Gateway has accepted the HTTPRoute.
    RouteAccepted,
    /// No sidecar or init container is failing.
    SidecarsHealthy,
    /// Every group of a standby is applying its source's archive. Absent after the promotion.
    Following,
    /// The pods reach the file store, and no other cluster owns their folder in it.
    FileStoreReady,
    /// The backups of a standby or a restored cluster lack its source's encryption, or cannot begin.
    BackupsAtRisk,
    /// The memory limit in the spec is above the highest that autoscaling may choose.
    ScalingLimited,
    /// Timers, jobs and expiry are held. Present only while True.
    JobsHeld,
    /// A route publishes plaintext without `spec.expose.allowPlaintext`. Present only while True.
    PlaintextExposed,
    /// Something reads the pods' metrics.
    Scraped,
}

impl Type {
    /// The name in the Kubernetes API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "Ready",
            Self::Reconciling => "Reconciling",
            Self::Stalled => "Stalled",
            Self::Accepted => "Accepted",
            Self::Available => "Available",
            Self::Progressing => "Progressing",
            Self::Degraded => "Degraded",
            Self::QuorumAtRisk => "QuorumAtRisk",
            Self::StorageAtRisk => "StorageAtRisk",
            Self::StaleSpec => "StaleSpec",
            Self::AppDeployed => "AppDeployed",
            Self::Archiving => "Archiving",
            Self::BackupVerified => "BackupVerified",
            Self::ReferencesResolved => "ReferencesResolved",
            Self::CertificateValid => "CertificateValid",
            Self::VolumesExpandable => "VolumesExpandable",
            Self::MemoryAtRisk => "MemoryAtRisk",
            Self::BackupsSuspended => "BackupsSuspended",
            Self::SnapshotsKept => "SnapshotsKept",
            Self::BackupCopied => "BackupCopied",
            Self::DeletionProtected => "DeletionProtected",
            Self::RouteAccepted => "RouteAccepted",
            Self::SidecarsHealthy => "SidecarsHealthy",
            Self::Following => "Following",
            Self::FileStoreReady => "FileStoreReady",
            Self::BackupsAtRisk => "BackupsAtRisk",
            Self::ScalingLimited => "ScalingLimited",
            Self::JobsHeld => "JobsHeld",
            Self::PlaintextExposed => "PlaintextExposed",
            Self::Scraped => "Scraped",
        }
    }
}

macro_rules! reasons {
    ($($name:ident),* $(,)?) => {
        /// Reasons for conditions, holds and events. kubectl shows these names, and the operator
        /// guide explains each.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[allow(missing_docs)]
        pub enum Reason {
            $($name,)*
        }

        impl Reason {
            /// All reasons.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];
            /// The CamelCase name in the Kubernetes API.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }
        }
    };
}

reasons! {
    // Accepted
    Valid,
    NameInvalid,
    ReplicasInvalid,
    QuantityInvalid,
    MemoryTooSmall,
    CacheInvalid,
    RetentionInvalid,
    LabelsReserved,
    EnvironmentReserved,
    StorageImmutable,
    AuthSecretImmutable,
    ApplyRefused,
    // Available
    LeaderElected,
    NoLeader,
    NotBootstrapped,
    Forming,
    // Progressing
    AsDesired,
    Bootstrapping,
    Scaling,
    Replacing,
    CatchingUp,
    RollingOut,
    // Degraded, quorum, storage
    AllMembersHealthy,
    MemberMissing,
    MemberUnreachable,
    MemberBroken,
    QuorumSafe,
    NoFailureTolerated,
    QuorumLost,
    SingleReplica,
    SpaceLeft,
    SpaceLow,
    StorageFull,
    VotersColocated,
    // StaleSpec
    Current,
    NewerSpecSeen,
    // App
    Deployed,
    Deploying,
    Building,
    BundleRefused,
    BundleTooLarge,
    ConfigMapMissing,
    KeyMissing,
    // Holds
    Paused,
    ApplyFailed,
    ForeignObject,
    ForeignVolume,
    CopiedVolumes,
    PodRejected,
    AuthSecretMissing,
    AuthSecretInvalid,
    WaitingForPods,
    WaitingForVolumes,
    MembersLost,
    OnlyMemberBroken,
    TwoLeaders,
    ConfigurationChanging,
    WouldLoseQuorum,
    MemberUnhealthy,
    LearnerBehind,
    ClaimDeletedInUse,
    EvictionRefused,
    NoTransferTarget,
    NodeRefused,
    Resizing,
    ChangingVolumes,
    VolumeChangeBlocked,
    CompactionDue,
    CompactionBlocked,
    // Ready
    NotAccepted,
    NotAvailable,
    Progressing,
    Healthy,
    // Events
    IdentitySaved,
    IdentityAdopted,
    GroupRecovered,
    Forked,
    OOMKilled,
    Bootstrapped,
    LearnerAdded,
    MemberPromoted,
    MemberRemoved,
    LeadershipTransferred,
    GroupFormed,
    ClaimDeleted,
    PodRestarted,
    AppDeployed,
    AppReleased,
    Scaled,
    Recovered,
    PodResized,
    ResizeRefused,
    SnapshotRequested,
    SnapshotProgress,
    SnapshotEnded,
    VolumeExpanded,
    Compacting,
    RequestRefused,
    MaintenanceFailed,
    // Releases
    UpgradeRequired,
    SettingRemoved,
    // Groups
    GroupsInvalid,
    WaitingForGroups,
    GroupsRegistered,
    PartitionsFailed,
    PartitionsRejected,
    RemovingGroups,
    RemovalBlocked,
    GroupRemoved,
    // Autoscaling
    AutoscalingInvalid,
    Autoscaled,
    // Application rollouts
    CheckingApp,
    CanaryBlocked,
    // Image rollouts
    CheckingImage,
    RolledBack,
    RollbackUnsafe,
    ImageRolledOut,
    // Maintenance
    MaintenanceInvalid,
    WaitingForMaintenance,
    // Variables
    VariableMissing,
    SourceRetained,
    // Routes
    ExposeFailed,
    RouteAttached,
    RoutePending,
    RouteRejected,
    // Additional containers and volumes
    PodInvalid,
    PodConflict,
    ContainersHealthy,
    ContainerFailing,
    // DeletionProtected
    Enforced,
    NotEnforced,
    // BackupsSuspended
    Suspended,
    SuspensionPending,
    // SnapshotsKept and BackupCopied
    Kept,
    KeepPending,
    KeepFailed,
    Copied,
    CopyBehind,
    CopyFailed,
    // FlowerPartitions
    ClusterMissing,
    ClusterUnavailable,
    GroupUnavailable,
    UnknownGroup,
    DuplicatePartition,
    Moving,
    MoveFailed,
    InsufficientSpace,
    PartitionRecreated,
    PartitionDeleted,
    Rebalancing,
    // FlowerRestores
    PartitionMissing,
    UndoFailed,
    // Hibernation
    Hibernating,
    Hibernated,
    // TLS
    TlsInvalid,
    TlsSecretInvalid,
    ConfiguringTls,
    TlsUpdated,
    // Backups
    BackupInvalid,
    EndUsersInvalid,
    EgressInvalid,
    FilesInvalid,
    Archived,
    WaitingForSnapshot,
    ArchivingFailed,
    BackupKeyMissing,
    BackupGap,
    DrillPassed,
    WaitingForDrill,
    DrillFailed,
    Restoring,
    RestoreFailed,
    Restored,
    SourceUnknown,
    SourceActive,
    RestoreWarning,
    BackupPending,
    BackupRunning,
    BackupFailed,
    // Available and QuorumAtRisk
    MajorityBehind,
    // ReferencesResolved, and the hold
    Resolved,
    SecretMissing,
    ClaimMissing,
    StorageClassMissing,
    ReferenceMissing,
    // CertificateValid
    CertificateExpired,
    // VolumesExpandable
    Expandable,
    ExpansionUnsupported,
    ExpansionFailed,
    // MemoryAtRisk
    MemorySufficient,
    MemoryLimitTooLow,
    // Standby clusters
    Following,
    StandbyFailed,
    Promoting,
    Promoted,
    Superseded,
    // Integrity
    StorageDamaged,
    StatesDiffer,
    // FileStoreReady
    FolderOwned,
    FolderTaken,
    FileStoreFailed,
    // Holds of a standby
    CutOff,
    PromotionRefused,
    // BackupsAtRisk
    BackupsUnencrypted,
    BackupStoreFailed,
    // Available
    NoReadyPods,
    // StorageAtRisk; the second is also a hold and a reason of Degraded
    NoRoomForSnapshot,
    SnapshotRefused,
    // The hold for resources that a pod's node lacks
    ResizeBlocked,
    // ReferencesResolved
    ServiceAccountMissing,
    // An unplanned change of leader
    FailedOver,
    // The disk space of a deployment: an event and two holds
    GrowthPredicted,
    GrowingVolumes,
    NoRoomForApp,
    // The hold for a pod whose successor no node would take
    PodUnschedulable,
    // Events about edits of a StatefulSet
    EditUndone,
    EditKept,
    // ScalingLimited
    LimitAboveMax,
    // The hold for a spec.restore that came too late
    RestoreIgnored,
    // Archiving
    CopyingFiles,
    // The conditions of the same names
    JobsHeld,
    PlaintextExposed,
    Scraped,
    NotScraped,
}

impl Reason {
    /// The name as an owned string.
    pub fn as_str(self) -> String {
        self.name().to_owned()
    }
    /// Parses a name read from a status.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|one| one.name() == name)
    }
    /// Whether the spec, or an object generated from it, was rejected, which makes `Accepted`
    /// False.
    pub fn is_refusal(self) -> bool {
        matches!(
            self,
            Self::NameInvalid
                | Self::ReplicasInvalid
                | Self::QuantityInvalid
                | Self::MemoryTooSmall
                | Self::CacheInvalid
                | Self::RetentionInvalid
                | Self::LabelsReserved
                | Self::PodInvalid
                | Self::PodConflict
                | Self::EnvironmentReserved
                | Self::StorageImmutable
                | Self::AuthSecretImmutable
                | Self::ApplyRefused
                | Self::GroupsInvalid
                | Self::AutoscalingInvalid
                | Self::MaintenanceInvalid
                | Self::TlsInvalid
                | Self::BackupInvalid
                | Self::FilesInvalid
                | Self::EndUsersInvalid
                | Self::EgressInvalid
        )
    }
    /// Whether this is a routine reason to wait.
    pub fn is_expected(self) -> bool {
        matches!(
            self,
            Self::Paused
                | Self::Scaling
                | Self::CatchingUp
                | Self::LearnerBehind
                | Self::WaitingForPods
                | Self::ConfigurationChanging
                | Self::Replacing
                | Self::MemberUnhealthy
                | Self::EvictionRefused
                | Self::NodeRefused
                | Self::Building
                | Self::Resizing
                | Self::ChangingVolumes
                | Self::CompactionDue
                | Self::WaitingForGroups
                | Self::Hibernating
                | Self::Hibernated
                | Self::ConfiguringTls
                | Self::CheckingImage
                | Self::CheckingApp
                | Self::GrowingVolumes
                | Self::WaitingForMaintenance
                | Self::RemovingGroups
                | Self::Restoring
                | Self::Following
                | Self::Promoting
        )
    }
}

/// The desired value of a condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredCondition {
    /// Type.
    pub type_: Type,
    /// True or False; the operator never reports Unknown.
    pub status: bool,
    /// Machine-readable reason.
    pub reason: Reason,
    /// Human-readable message.
    pub message: String,
}

/// Writes one condition. The transition time moves only when the status flips.
pub fn set(
    conditions: &mut Vec<Condition>,
    wanted: DesiredCondition,
    generation: i64,
    now: Timestamp,
) {
    let status = if wanted.status { "True" } else { "False" };
    let type_ = wanted.type_.as_str();
    let old = conditions.iter_mut().find(|one| one.type_ == type_);
    // The API stores whole seconds; more precision would differ from the value read back.
    let now = Time(Timestamp::from_second(now.as_second()).unwrap_or(now));
    let since = match &old {
        Some(old) if old.status == status => old.last_transition_time.clone(),
        _ => now,
    };
    let fresh = Condition {
        last_transition_time: since,
        message: wanted.message,
        observed_generation: Some(generation),
        reason: wanted.reason.as_str(),
        status: status.to_owned(),
        type_: type_.to_owned(),
    };
    match old {
        Some(old) => *old = fresh,
        None => conditions.push(fresh),
    }
}

/// Removes a condition that no longer applies.
pub fn unset(conditions: &mut Vec<Condition>, type_: Type) {
    conditions.retain(|one| one.type_ != type_.as_str());
}

/// Whether a condition is present and True.
pub fn is_true(conditions: &[Condition], type_: Type) -> bool {
    conditions
        .iter()
        .any(|one| one.type_ == type_.as_str() && one.status == "True")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(status: bool, message: &str) -> DesiredCondition {
        DesiredCondition {
            type_: Type::Ready,
            status,
            reason: Reason::Healthy,
            message: message.to_owned(),
        }
    }

    #[test]
    fn the_transition_time_moves_only_when_the_status_flips() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let mut conditions = Vec::new();
        set(&mut conditions, wanted(true, "a"), 1, at(10));
        set(&mut conditions, wanted(true, "b"), 2, at(20));
        assert_eq!(conditions[0].last_transition_time.0, at(10));
        assert_eq!(conditions[0].message, "b");
        set(&mut conditions, wanted(false, "c"), 2, at(30));
        assert_eq!(conditions[0].last_transition_time.0, at(30));
        unset(&mut conditions, Type::Ready);
        assert!(conditions.is_empty());
    }
}
