//! Describes the members that are behind their leaders, and the time to rebuild a lost one.

use flower_api::{
    human::{duration_text, size_text},
    report::{Report, catch_up::FollowerCatchUp},
};
use flower_operator::{
    catch_up_text::{method_text, percent_done},
    controller::observe::raft_view::CONTACT_MS,
};

use crate::{cluster::Cluster, kubectl::items};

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

/// The latest rebuild and the longest estimate. An assumed speed says less than a real rebuild.
pub fn describe_rebuilds(status: &serde_json::Value, leaders: &[Report]) -> String {
    let real = items(&status["groups"]).iter().map(|it| &it["lastRebuild"]);
    let last = real.max_by_key(|it| it["at"].as_str()).and_then(|it| {
        Some(format!(
            "the last took {} for {}, from the loss to a voter",
            duration_text(it["seconds"].as_u64()?.max(1) * 1_000),
            size_text(it["storedBytes"].as_u64()?)
        ))
    });
    let estimate = describe_rebuild(leaders);
    let is_better = !estimate.is_empty() && !estimate.ends_with(ASSUMED);
    match last {
        Some(last) if is_better => format!("{last}\n{estimate}"),
        Some(last) => last,
        None => estimate,
    }
}

const ASSUMED: &str = "an assumed speed";

/// The longest rebuild of any group; empty if no leader has an estimate.
fn describe_rebuild(leaders: &[Report]) -> String {
    let estimates = leaders
        .iter()
        .filter_map(|leader| Some((leader.catch_up.as_ref()?.rebuild?, leader.identity.group)));
    let Some((rebuild, group)) = estimates.max_by_key(|(rebuild, _)| rebuild.ms) else {
        return String::new();
    };
    let member = match leaders.len() {
        1 => "a lost member".to_owned(),
        _ => format!("a lost member of group {}", group.0),
    };
    let time = match rebuild.ms {
        0..2_000 => "less than 2 s".to_owned(),
        ms => format!("about {}", duration_text(ms)),
    };
    let speed = match rebuild.measured {
        true => "the speed of an earlier snapshot",
        false => ASSUMED,
    };
    format!("{member} would take {time}, at {speed}")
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

#[cfg(test)]
mod tests {
    use flower_api::{
        GroupId, MemberId,
        report::{
            Identity, Lifecycle,
            catch_up::{CatchUpReport, Rebuild},
        },
    };

    use super::*;

    fn leader(group: u32, rebuild: Option<Rebuild>) -> Report {
        let identity = Identity {
            cluster: None,
            group: GroupId(group),
            member: Some(MemberId(1)),
            lifecycle: Lifecycle::Member,
            broken: None,
            copy: None,
            version: String::new(),
            name: String::new(),
        };
        Report {
            catch_up: Some(CatchUpReport {
                rebuild,
                ..CatchUpReport::default()
            }),
            ..Report::bare(identity, String::new())
        }
    }

    #[test]
    fn the_slowest_group_gives_the_rebuild_time() {
        let rebuild = |ms, measured| Some(Rebuild { ms, measured });
        for (rebuilds, expected) in [
            (&[][..], ""),
            (&[None], ""),
            (
                &[rebuild(510, false)],
                "a lost member would take less than 2 s, at an assumed speed",
            ),
            (
                &[rebuild(9_000, false), rebuild(300_000, true), None],
                "a lost member of group 1 would take about 5 min, at the speed of an earlier snapshot",
            ),
        ] {
            let leaders = (0..)
                .zip(rebuilds)
                .map(|(group, rebuild)| leader(group, *rebuild));
            assert_eq!(describe_rebuild(&Vec::from_iter(leaders)), expected);
        }
    }
}
