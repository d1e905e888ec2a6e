//! The steps that a plan can contain, with their descriptions and metric labels.

use std::fmt;

use flower_api::ids::{ClusterId, MemberId};

use crate::{controller::observe::observed::Observed, names::Ordinal};

/// One step; a plan never has more. Steps are disruptive, except those that save the identity, add
/// learners, deploy, or record marks and generations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Nothing to do.
    None,
    /// Generate a cluster id and save it with the first member, before the bootstrap.
    SaveIdentity {
        /// Member of ordinal 0.
        first: MemberId,
    },
    /// The status was lost: take the cluster id from the volumes.
    Adopt {
        /// Found on a volume.
        cluster: ClusterId,
    },
    /// Record a recovery from one survivor, with the claims of the volumes that it abandoned.
    SaveRecovery {
        /// Number of recoveries so far.
        number: u32,
        /// The claims' uids.
        claims: Vec<String>,
    },
    /// Generate a cluster id and save it with the copy that is to be forked.
    SaveFork {
        /// Pod with the most complete copy.
        ordinal: Ordinal,
        /// Its member id.
        member: MemberId,
        /// Cluster that the volumes were copied from.
        source: Option<ClusterId>,
    },
    /// Turn the saved copy into the only member of the new cluster.
    Fork {
        /// Its pod.
        ordinal: Ordinal,
        /// Its id.
        member: MemberId,
        /// Saved cluster id.
        cluster: ClusterId,
    },
    /// Bootstrap the group with the saved first member.
    Bootstrap {
        /// Saved cluster id.
        cluster: ClusterId,
        /// Saved first member.
        member: MemberId,
    },
    /// Create the saved first member from a backup.
    Restore {
        /// Saved cluster id.
        cluster: ClusterId,
        /// Saved first member.
        member: MemberId,
    },
    /// Add a non-voting member.
    AddLearner {
        /// Its pod.
        ordinal: Ordinal,
        /// Its id.
        member: MemberId,
    },
    /// Make a learner a voter.
    Promote {
        /// Its pod.
        ordinal: Ordinal,
        /// Its id.
        member: MemberId,
    },
    /// Transfer leadership.
    Transfer {
        /// Pod of the next leader.
        ordinal: Ordinal,
        /// Its id.
        member: MemberId,
        /// Reason for the transfer.
        why: &'static str,
    },
    /// Remove a member from the configuration.
    Remove {
        /// Pod at its address.
        ordinal: Ordinal,
        /// Its id.
        member: MemberId,
        /// The reason.
        why: &'static str,
    },
    /// Record that the group has reached its initial size.
    MarkFormed,
    /// Record this generation of the FlowerCluster in the group, which then rejects older ones, as
    /// after a Kubernetes etcd restore.
    NoteGeneration,
    /// Deploy the bundle of the ConfigMap.
    Deploy {
        /// Its hash.
        hash: String,
    },
    /// Allow manual deployments, because the spec no longer names an application.
    ReleaseApp,
    /// Delete a volume claim whose data the group does not need.
    DeleteClaim {
        /// Its ordinal.
        ordinal: Ordinal,
        /// Precondition.
        uid: String,
        /// The reason.
        why: &'static str,
    },
    /// Delete or evict a pod, which its StatefulSet recreates.
    RestartPod {
        /// Its ordinal.
        ordinal: Ordinal,
        /// Precondition.
        uid: String,
        /// Use the eviction API, which honors the disruption budget.
        evict: bool,
        /// The reason.
        why: &'static str,
    },
}

impl Step {
    /// The working pod that this step gives up, and a verb for that. Its successor is checked first.
    pub(in crate::controller) fn gives_up(
        &self,
        observed: &Observed,
    ) -> Option<(Ordinal, &'static str)> {
        let works = |ordinal| {
            observed.is_member(ordinal)
                || (observed.status.standby.is_some() && observed.report(ordinal).is_some())
        };
        match *self {
            Self::RestartPod { ordinal, evict, .. } if evict || works(ordinal) => {
                Some((ordinal, "restarted"))
            }
            Self::DeleteClaim { ordinal, .. } if works(ordinal) => Some((ordinal, "rebuilt")),
            _ => None,
        }
    }
    /// The metric label value.
    pub fn name(&self) -> &'static str {
        match self {
            Self::None => "none",
            Self::SaveFork { .. } => "save-fork",
            Self::Fork { .. } => "fork",
            Self::SaveIdentity { .. } => "save-identity",
            Self::Adopt { .. } => "adopt",
            Self::SaveRecovery { .. } => "save-recovery",
            Self::Bootstrap { .. } => "bootstrap",
            Self::Restore { .. } => "restore",
            Self::AddLearner { .. } => "add-learner",
            Self::Promote { .. } => "promote",
            Self::Transfer { .. } => "transfer",
            Self::Remove { .. } => "remove",
            Self::MarkFormed => "mark-formed",
            Self::NoteGeneration => "note-generation",
            Self::Deploy { .. } => "deploy",
            Self::ReleaseApp => "release-app",
            Self::DeleteClaim { .. } => "delete-claim",
            Self::RestartPod { .. } => "restart-pod",
        }
    }
    /// All values of `name`, for initializing the counters to 0.
    pub const NAMES: [&'static str; 17] = [
        "restore",
        "save-fork",
        "fork",
        "save-identity",
        "adopt",
        "save-recovery",
        "bootstrap",
        "add-learner",
        "promote",
        "transfer",
        "remove",
        "mark-formed",
        "note-generation",
        "deploy",
        "release-app",
        "delete-claim",
        "restart-pod",
    ];
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("nothing to do"),
            Self::SaveIdentity { first } => {
                write!(f, "save the cluster id with first member {first}")
            }
            Self::SaveFork { member, .. } => {
                write!(f, "save a new cluster id for a fork of member {member}")
            }
            Self::Fork {
                ordinal, cluster, ..
            } => write!(f, "fork the copy in pod {ordinal} as cluster {cluster}"),
            Self::Adopt { cluster } => write!(f, "adopt cluster {cluster} from the volumes"),
            Self::SaveRecovery { number, claims } => write!(
                f,
                "record recovery {number} and mark {} volumes for replacement",
                claims.len()
            ),
            Self::Bootstrap { cluster, member } => {
                write!(f, "bootstrap cluster {cluster} from member {member}")
            }
            Self::Restore { cluster, .. } => write!(f, "restore the backup as cluster {cluster}"),
            Self::AddLearner { ordinal, member } => {
                write!(f, "add member {member} (pod {ordinal}) as a learner")
            }
            Self::Promote { ordinal, member } => {
                write!(f, "promote member {member} (pod {ordinal}) to voter")
            }
            Self::Transfer {
                ordinal,
                member,
                why,
            } => {
                write!(
                    f,
                    "transfer leadership to member {member} (pod {ordinal}): {why}"
                )
            }
            Self::Remove {
                ordinal,
                member,
                why,
            } => {
                write!(f, "remove member {member} (pod {ordinal}): {why}")
            }
            Self::MarkFormed => f.write_str("mark the group as formed"),
            Self::NoteGeneration => {
                f.write_str("record the FlowerCluster's generation in the group")
            }
            Self::Deploy { hash } => write!(f, "deploy bundle {}", hash.get(..12).unwrap_or(hash)),
            Self::ReleaseApp => {
                f.write_str("allow `flower deploy`, because spec.app is no longer set")
            }
            Self::DeleteClaim { ordinal, why, .. } => {
                write!(f, "delete the volume claim of pod {ordinal}: {why}")
            }
            Self::RestartPod { ordinal, why, .. } => write!(f, "restart pod {ordinal}: {why}"),
        }
    }
}
