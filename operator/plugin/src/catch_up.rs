//! Describes the members that are behind their leaders.

use flower_api::{internal::catch_up::FollowerCatchUp, report::Report};
use flower_operator::{
    controller::observe::raft_view::CONTACT_MS,
    internal::{duration_text, method_text, percent_done, size_text},
};

use crate::cluster::Cluster;

/// The method, cause and progress of each catch-up. Without the leaders' figures, it describes the
/// snapshot in the status.
pub fn describe(cluster: &Cluster, leaders: &[Report]) -> String {
    let mut lines = Vec::new();
    for leader in leaders {
        let followers = leader.catch_up.iter().flat_map(|report| &report.followers);
        lines.extend(followers.filter_map(|follower| describe_follower(leader, follower)));
    }
    let snapshot = &cluster.status()["snapshot"];
    if let Some(pod) = snapshot["pod"].as_str().filter(|_| lines.is_empty()) {
        let left = time_left(snapshot["secondsLeft"].as_u64());
        return format!(
            "{pod} catches up from a snapshot\n{}% done, {left}",
            snapshot["percent"]
        );
    }
    lines.join("\n")
}

fn describe_follower(leader: &Report, follower: &FollowerCatchUp) -> Option<String> {
    let address = leader
        .configuration
        .as_ref()?
        .members
        .get(&follower.member)?;
    let pod = address.split('.').next()?;
    let method = method_text(follower.method);
    let responds = leader.followers.iter().any(|lag| {
        let is_receiving = lag.image.is_some_and(|image| image.sent_bytes > 0);
        lag.member == follower.member
            && (is_receiving || lag.contact_ms.is_some_and(|ms| ms <= CONTACT_MS))
    });
    let outlook = match responds {
        true => time_left(follower.seconds_left),
        false => "waiting for it to respond".to_owned(),
    };
    Some(format!(
        "{pod} catches up {method}\n{}% of {} done, {outlook}",
        percent_done(follower),
        size_text(follower.done_bytes + follower.remaining_bytes)
    ))
}

fn time_left(seconds: Option<u64>) -> String {
    match seconds {
        Some(0..2) => "about 1 s left".to_owned(),
        Some(seconds) => format!(
            "about {} left",
            duration_text(seconds.saturating_mul(1_000))
        ),
        None => "time left unknown".to_owned(),
    }
}
