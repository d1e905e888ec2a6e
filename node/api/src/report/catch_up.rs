//! How lagging members catch up: the retained log, the cost of each method, and refused snapshots.

use serde::{Deserialize, Serialize};

use crate::MemberId;

/// A member's part in catch-ups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct CatchUpReport {
    /// Disk space of the log that is retained for lagging voters. It is not part of the free
    /// space, but is given back as the volume fills.
    pub retained_log_bytes: u64,
    /// The bytes that a snapshot of this member's state transfers.
    pub snapshot_bytes: u64,
    /// The estimated size of the file that the receiver of that snapshot writes.
    pub snapshot_file_bytes: u64,
    /// Set while this member refuses snapshots for lack of space.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<SnapshotRefusal>,
    /// On a leader, the members that have fallen behind, whether or not they respond.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub followers: Vec<FollowerCatchUp>,
    /// On a leader with other voters, how long a lost member would take to rebuild.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<Rebuild>,
}

/// The time from the start of an empty member until it is current.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Rebuild {
    /// The estimate, at the present size and write rate.
    pub ms: u64,
    /// Whether it rests on a snapshot that this node sent or received, and not on assumed speeds.
    pub measured: bool,
}

/// Consecutive snapshots that did not fit on the receiver's volume.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SnapshotRefusal {
    /// The free space that the last one needed, including the reserve.
    pub needed_bytes: u64,
    /// Time since the first one.
    pub seconds: u64,
}

/// The way in which a member catches up, and why.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Method {
    /// It replays the leader's log, which has all the entries that it lacks.
    #[default]
    Replay,
    /// It gets a snapshot that was requested for it.
    RequestedSnapshot,
    /// It gets a snapshot because it is new.
    InitialSnapshot,
    /// It gets a snapshot because entries that it lacks were purged.
    #[serde(other)]
    Snapshot,
}

/// The leader's view of a member that has fallen behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FollowerCatchUp {
    /// The member.
    pub member: MemberId,
    /// How it catches up, or will when it returns.
    pub method: Method,
    /// The bytes of log or snapshot that it has received in this catch-up.
    pub done_bytes: u64,
    /// The bytes that remain.
    pub remaining_bytes: u64,
    /// The time left at the measured rate; absent unless the member is gaining on the leader.
    pub seconds_left: Option<u64>,
    /// The estimated duration of a replay. Absent if the entries were purged, or if the member
    /// has been replaying for a while without gaining on the leader.
    pub replay_ms: Option<u64>,
    /// The estimated duration of a whole snapshot.
    pub snapshot_ms: u64,
}
