//! A member's health, and the request that takes it out of service.

use serde::{Deserialize, Serialize};

use crate::MemberId;

/// The route of [`Withdraw`].
pub const WITHDRAW_PATH: &str = "/v1/admin/withdraw";
/// The longest withdrawal that one request can ask for.
pub const MAX_WITHDRAWAL_SECONDS: u64 = 60;

/// The result of a member's health check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Health {
    /// The fault that prevents it from serving. It may still be ready if no member is healthier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<Fault>,
    /// Whether it asks its clients to reconnect.
    pub releases_clients: bool,
    /// How long it has been withdrawn without a break.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub withdrawn_seconds: Option<u64>,
    /// Whether a majority contradicts its clock, so that it would give up leadership at once.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_wrong_clock: bool,
}

/// A part of a member that makes no progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fault {
    /// What has failed.
    pub kind: FaultKind,
    /// How long it has lasted.
    pub seconds: u64,
    /// A description without figures, which stays the same while the fault lasts.
    pub detail: String,
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({} s)", self.detail, self.seconds)
    }
}

/// The kinds of faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// It has no contact with a quorum, or with a leader that has one.
    NoQuorum,
    /// It hears from its leader, but cannot connect to it.
    LeaderUnreachable,
    /// It leads, but most voters cannot connect to it.
    Unreachable,
    /// Reads or writes of a file take seconds, or do not end.
    DiskStalled,
    /// It has not applied an old commit.
    Lagging,
    /// Its request threads or its workers do not respond.
    ThreadsStuck,
    /// A kind of a later release.
    #[serde(other)]
    Other,
}

impl FaultKind {
    /// The kinds that this release reports, with their labels in metrics.
    pub const LABELS: [(Self, &'static str); 6] = [
        (Self::NoQuorum, "no-quorum"),
        (Self::LeaderUnreachable, "leader-unreachable"),
        (Self::Unreachable, "unreachable"),
        (Self::DiskStalled, "disk-stalled"),
        (Self::Lagging, "lagging"),
        (Self::ThreadsStuck, "threads-stuck"),
    ];

    /// Whether only someone who sees the other members can tell that they are better off.
    pub fn is_isolation(self) -> bool {
        matches!(self, Self::NoQuorum | Self::LeaderUnreachable)
    }
}

/// Makes a member report that it is not ready, and release its clients. It goes on serving.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Withdraw {
    /// The member that the caller means, as a precondition.
    pub member: MemberId,
    /// Why it is to stop serving.
    pub reason: WithdrawalReason,
    /// The time from now after which it lapses. It replaces that of an earlier request.
    pub seconds: u64,
}

/// Why a member is withdrawn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WithdrawalReason {
    /// The rest of its group serves without it. This also ends when it is back in contact.
    Isolated,
    /// It is about to be removed from its group.
    Removal,
}
