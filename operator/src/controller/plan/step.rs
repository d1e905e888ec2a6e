//! The steps that a plan can hold, and how they are told to people and metrics. Types only.

use std::fmt;

use flower_api::ids::{ClusterId, MemberId};

use crate::names::Ordinal;

/// One step. All but the identity's saving, learners, the deployment, the marks and the
/// generation are disruptive; there is never more than one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Nothing to do.
    None,
    /// Mint a cluster id and save it with the first member, before the one bootstrap.
    SaveIdentity {
        /// Member of ordinal 0.
        first: MemberId,
    },
    /// The status was lost: take the cluster id from the volumes.
    Adopt {
        /// Found on a volume.
        cluster: ClusterId,
    },
    /// The group was recovered from one survivor: save that, with the claims of the volumes
    /// that this gave up.
    SaveRecovery {
        /// How many recoveries there were.
        number: u32,
        /// uids.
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
    /// Make the saved first member.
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
    /// Add a member that does not vote yet.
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
    /// Hand leadership on.
    Transfer {
        /// Pod of the next leader.
        ordinal: Ordinal,
        /// Its id.
        member: MemberId,
        /// Why the leader is to change.
        why: &'static str,
    },
    /// Take a member out of the configuration.
    Remove {
        /// Pod at its address.
        ordinal: Ordinal,
        /// Its id.
        member: MemberId,
        /// Why.
        why: &'static str,
    },
    /// Store the mark that the group has reached its size.
    MarkFormed,
    /// Let the group know this generation of the FlowerCluster: it refuses an older one from then
    /// on, which a restored API would bring back.
    NoteGeneration,
    /// Deploy the bundle of the ConfigMap.
    Deploy {
        /// Its hash.
        hash: String,
    },
    /// Let a person deploy: the spec names no application any more.
    ReleaseApp,
    /// Delete a volume claim; its data is of no use to the group.
    DeleteClaim {
        /// Its ordinal.
        ordinal: Ordinal,
        /// Precondition.
        uid: String,
        /// Why.
        why: &'static str,
    },
    /// Delete or evict a pod, which its StatefulSet makes again.
    RestartPod {
        /// Its ordinal.
        ordinal: Ordinal,
        /// Precondition.
        uid: String,
        /// Ask the disruption budget first.
        evict: bool,
        /// Why.
        why: &'static str,
    },
}

impl Step {
    /// A word for metrics.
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
    /// All words of `name`, for metrics that start at 0.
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
