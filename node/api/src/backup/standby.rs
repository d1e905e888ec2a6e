//! Standby clusters: an empty node follows a group's archive until it is promoted.

use serde::{Deserialize, Serialize};

use super::Store;
use crate::ids::{ClusterId, GroupId, Revision};

/// Makes an empty node follow an archive. Repeat the request to poll its [`FollowerStatus`], and
/// after the node has restarted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Follow {
    /// The id of the standby cluster.
    pub cluster: ClusterId,
    /// The group of this node.
    pub group: GroupId,
    /// The archive.
    pub store: Store,
    /// The cluster to follow; optional if the archive holds only one.
    #[serde(default)]
    pub source: Option<ClusterId>,
    /// The admin address of each group's follower, as `host:port`, in the order of the groups.
    pub followers: Vec<String>,
    /// Prepares a promotion. Leaving it out again cancels that.
    #[serde(default)]
    pub promotion: Option<PromotionKind>,
}

/// How a standby takes over from its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PromotionKind {
    /// Waits until the source has stopped accepting writes, and has archived them all.
    Planned,
    /// Takes what the archive has now.
    Forced,
}

/// The progress of one group's follower.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FollowerStatus {
    /// The cluster that it follows.
    pub source: Option<ClusterId>,
    /// Bytes of the snapshot that it has downloaded.
    pub done_bytes: u64,
    /// The size of that snapshot; 0 until known.
    pub total_bytes: u64,
    /// The last applied revision; absent until a snapshot is loaded.
    pub revision: Option<Revision>,
    /// The last revision at which its checksum was compared with the source's.
    pub verified_revision: Option<Revision>,
    /// It has every write that the source acknowledged before this time.
    pub time_ms: Option<u64>,
    /// The age of that time.
    pub lag_ms: Option<u64>,
    /// Whether it has reached the end of the archive since it loaded its snapshot.
    pub caught_up: bool,
    /// The number of groups that the source has registered, as this group knows it.
    pub source_groups: u32,
    /// Why it is not advancing, if that should pass by itself. With a cut, why it stopped before the
    /// end of its archive.
    pub waiting: Option<String>,
    /// Why it cannot advance.
    pub error: Option<String>,
    /// Whether a forced promotion can proceed despite `error`.
    pub forceable: bool,
    /// The consequences of a forced promotion that need attention.
    pub warnings: Vec<String>,
    /// In a promotion, present once it can go no further and agrees with the other followers.
    pub cut: Option<Cut>,
}

/// The states at which the groups of a standby have stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// The id of a planned promotion.
    pub promotion: Option<u64>,
    /// The timeline and log index of each group.
    pub positions: Vec<(u32, u64)>,
}

impl Cut {
    /// The revision to promote each group at, once all followers report the same cut. None of them
    /// can advance then. Save the result before promoting any group.
    pub fn revisions(followers: &[FollowerStatus]) -> Option<Vec<Revision>> {
        let cut = followers.first()?.cut.as_ref()?;
        let is_complete = cut.positions.len() == followers.len();
        let revision = |one: &FollowerStatus| {
            one.revision
                .filter(|_| is_complete && one.cut.as_ref() == Some(cut))
        };
        followers.iter().map(revision).collect()
    }
}
