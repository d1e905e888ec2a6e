//! Seeds that are kept: those that once showed a fault of the product, and for each break the
//! one that catches it fastest. Data only.

use flower_store::sabotage::Break;

/// How long clients work under faults unless told otherwise, seconds of the world's time.
pub const SECONDS: u64 = 12;

/// Seeds that once failed, and what was wrong.
pub const PAST: &[(u64, &str)] = &[
    (
        33,
        "a call sent on a second time told what the second leader refused, though the first may \
         have done it",
    ),
    (91, "the same"),
    (141, "the same"),
    (
        1_796_096_033_016,
        "a step of a watch said that it begins at a revision that its client was never told",
    ),
];

/// Seeds that every test run does twice.
pub const TWICE: &[u64] = &[1, 2];

/// For each break a seed that has caught it, and how many from there on are tried: what is
/// changed in the node moves every world a little. Breaks that are not listed have not been
/// caught yet by the seeds that were tried.
pub const CATCHES: &[(Break, u64, u64)] = &[
    (Break::CertificateForgetsRange, 31, 100),
    (Break::FenceBeforeCommit, 36, 100),
    (Break::LeaderRestore, 1, 100),
    (Break::MemberIdReused, 4, 100),
    (Break::NoFlush, 1, 100),
    (Break::PurgePastCheckpoint, 13, 100),
    (Break::ReaderRecordNotWritten, 1, 100),
    (Break::ReceiptOutsidePatch, 1, 100),
    (Break::StaleAdminCall, 3, 100),
    (Break::VoteAfterLog, 10, 100),
    (Break::WatchSkips, 1, 100),
    (Break::WrongMemberAccepted, 24, 100),
];

/// A campaign of so many worlds must have reached every state.
pub const ENOUGH_TO_REACH_ALL: u64 = 200;

/// Seeds that together reach all states, or most of them after a change: a campaign tells which
/// do.
pub const REACH_MOST: &[u64] = &[24, 86, 119, 114, 112];

/// States that a campaign must reach. Counted and not listed is what chance comes to too rarely:
/// images that lose their sender or their receiver (`tests/images.rs`).
pub const MUST_REACH: &[&str] = &[
    "deployment built",
    "deployment replaced",
    "ended by a bad disk",
    "image received",
    "leader changed",
    "leadership transferred",
    "log purged",
    "log replayed on start",
    "member promoted",
    "member removed",
    "operator killed",
    "power cut while writing",
    "quorum lost and back",
    "receipt replayed",
    "scaled down",
    "scaled up",
    "stale call refused",
    "volume rotten",
    "volume wiped",
    "volume without room",
    "watch resumed",
    "watch told",
];
