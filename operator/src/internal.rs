//! Wording that the operator shares with `kubectl flower`. It may change in any release.

use flower_api::internal::catch_up::{FollowerCatchUp, Method};

/// A size such as `1.5 GiB`.
pub fn size_text(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut unit = 0;
    let mut tenths = bytes.saturating_mul(10);
    while tenths >= 10_240 && unit + 1 < UNITS.len() {
        tenths /= 1_024;
        unit += 1;
    }
    if tenths < 100 && unit > 0 {
        format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[unit])
    } else {
        format!("{} {}", tenths / 10, UNITS[unit])
    }
}

/// A duration such as `12 s`.
pub fn duration_text(ms: u64) -> String {
    match ms {
        0..2_000 => format!("{ms} ms"),
        2_000..120_000 => format!("{} s", ms / 1_000),
        _ => format!("{} min", ms / 60_000),
    }
}

/// How a member catches up and why, as a phrase that follows "catches up".
pub fn method_text(method: Method) -> &'static str {
    match method {
        Method::Replay => "by replay, because the leader's log has all that it lacks",
        Method::RequestedSnapshot => "from a snapshot, because one was requested for it",
        Method::InitialSnapshot => "from a snapshot, because it is new",
        Method::Snapshot => "from a snapshot, because the log that it lacks was purged",
    }
}

/// The share of a catch-up that is done.
pub fn percent_done(follower: &FollowerCatchUp) -> u64 {
    let total_bytes = follower.done_bytes + follower.remaining_bytes;
    (follower.done_bytes * 100 / total_bytes.max(1)).min(99)
}
