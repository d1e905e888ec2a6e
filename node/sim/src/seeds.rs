//! Recorded seeds: those that once revealed a product bug, and the fastest to catch each injected
//! bug. Data only.

use flower_store::sabotage::Break;

/// Default simulated seconds of load under faults.
pub const SECONDS: u64 = 12;

/// Regression seeds, with the bug that each revealed.
pub const PAST: &[(u64, &str)] = &[
    (
        33,
        "a call that was forwarded twice reported the second leader's rejection, although the \
         first may have applied it",
    ),
    (91, "the same"),
    (141, "the same"),
    (
        67,
        "a restore to a time overlooked a clock that was slow only during an outage of the store",
    ),
    (
        1_796_096_033_016,
        "a watch update was based on a revision that its client had never received",
    ),
];

/// Seeds that the tests run twice, to check determinism.
pub const TWICE: &[u64] = &[1, 2];

/// For each injected bug, a seed that has caught it and the number of seeds to try from there,
/// because any change to the node perturbs every run. No seed has yet caught the bugs that are not
/// listed.
pub const CATCHES: &[(Break, u64, u64)] = &[
    (Break::CertificateForgetsRange, 1, 100),
    (Break::FenceBeforeCommit, 2, 100),
    (Break::LeaderRestore, 1, 100),
    (Break::MemberIdReused, 4, 100),
    (Break::NoFlush, 1, 100),
    (Break::PurgePastCheckpoint, 6, 100),
    (Break::ReaderRecordNotWritten, 1, 100),
    (Break::ReceiptOutsidePatch, 1, 100),
    (Break::StaleAdminCall, 3, 100),
    (Break::VoteAfterLog, 4, 100),
    (Break::WatchSkips, 1, 100),
    (Break::WrongMemberAccepted, 24, 100),
];

/// A campaign with this many runs must reach every required state.
pub const ENOUGH_TO_REACH_ALL: u64 = 200;

/// Seeds that together reach all required states, or most of them after a change. A campaign
/// reports the current set.
pub const REACH_MOST: &[u64] = &[97, 79, 86, 135, 123, 114];

/// States that a campaign must reach. Those that random runs reach too rarely are counted but not
/// listed: snapshot transfers that lose their sender or receiver, which the snapshot scenarios
/// cover.
pub const MUST_REACH: &[&str] = &[
    "archived object expired",
    "clock jumped",
    "deployment built",
    "deployment replaced",
    "duplicate refused",
    "ended by a bad disk",
    "expired token refused",
    "failed upload stored",
    "image received",
    "leader changed",
    "leadership transferred",
    "log purged",
    "log replayed on start",
    "member promoted",
    "member removed",
    "missing token refused",
    "operator killed",
    "power cut while writing",
    "quorum lost and back",
    "receipt replayed",
    "restore to a time refused",
    "restored to a revision",
    "restored to a time",
    "restored to a time despite a clock jump",
    "restored to the latest state",
    "scaled down",
    "scaled up",
    "stale call refused",
    "store request failed",
    "timestamps reset",
    "totals recounted",
    "user's receipt replayed",
    "volume rotten",
    "volume wiped",
    "volume without room",
    "watch resumed",
    "watch told",
];
