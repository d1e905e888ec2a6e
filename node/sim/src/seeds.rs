//! The defaults of a campaign, and the states that it must reach. Data only.

/// Default simulated seconds of load under faults.
pub const SECONDS: u64 = 12;

/// A campaign with this many runs must reach every required state.
pub const ENOUGH_TO_REACH_ALL: u64 = 200;

/// Seeds that together reach all required states, or most of them after a change. A campaign
/// reports the current set.
pub const REACH_MOST: &[u64] = &[97, 86, 135, 114, 39, 187, 267];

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
