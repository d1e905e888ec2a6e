//! Describes a catch-up, for the status and for `kubectl flower`.

use flower_api::report::catch_up::{FollowerCatchUp, Method};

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
