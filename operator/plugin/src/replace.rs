//! `replace`: deletes a member's claim, after which the operator replaces the member.

use anyhow::{Context, Result, bail, ensure};
use flower_api::report::Report;

use crate::{
    args::Member,
    cluster::Cluster,
    kubectl::{is_deleted, items, name, text},
    tunnel::Admin,
};

/// A follower within these bounds counts as caught up.
const MAX_LAG_ENTRIES: u64 = 1024;
const MAX_SILENCE_MS: u64 = 3000;

/// Checks that the group can spare the pod's data and, if `confirmed`, deletes it.
pub async fn run(
    cluster: &Cluster,
    Member { pod, wait, .. }: &Member,
    confirmed: bool,
) -> Result<String> {
    cluster.ensure_not(&["hibernated", "paused"])?;
    let group = cluster.pod(pod)?.group;
    let claims = cluster
        .kubectl
        .get(&["pvc", &cluster.selector(Some(group))])
        .await?;
    if let Some(claim) = items(&claims["items"])
        .iter()
        .find(|claim| is_deleted(claim))
    {
        bail!(
            "claim {} is already being deleted; wait until its member is replaced",
            name(claim)
        );
    }
    let (_, report) = Admin::leader(cluster, &cluster.tokens().await?, group).await?;
    check(&report, pod).with_context(|| format!("cannot replace {pod}"))?;
    let claim = format!("data-{pod}");
    ensure!(
        confirmed,
        "replacing {pod} deletes claim {claim}; the other members are healthy, so repeat with --yes to proceed"
    );
    cluster
        .kubectl
        .run(&["delete", "pvc", &claim, "--wait=false"])
        .await?;
    let pending = |now: &Cluster| {
        let member = now.member(pod);
        let known = |id| {
            report
                .configuration
                .iter()
                .any(|old| old.members.contains_key(&id))
        };
        let replaced = text(&member["member"]).parse().is_ok_and(|id| !known(id))
            && member["caughtUp"] == true
            && matches!(text(&member["role"]), "Follower" | "Leader")
            && now.pod(pod).is_ok_and(|pod| pod.ready);
        (!replaced).then(|| "waiting for the new member".into())
    };
    Ok(format!(
        "replacement of {pod} {}",
        wait.for_cluster(cluster, pending).await?
    ))
}

/// Requires that all other members are caught-up voters, and that the leader can send a snapshot.
fn check(leader: &Report, pod: &str) -> Result<()> {
    let configuration = leader
        .configuration
        .as_ref()
        .filter(|known| known.committed && !known.is_joint());
    let configuration = configuration.context("a membership change is in progress; try again")?;
    let mut others = 0;
    for (id, address) in &configuration.members {
        let other = address.split('.').next().unwrap_or_default();
        if other == pod {
            continue;
        }
        let follows = leader.followers.iter().any(|follower| {
            follower.member == *id
                && follower.lag_entries <= MAX_LAG_ENTRIES
                && follower.contact_ms.is_some_and(|ms| ms <= MAX_SILENCE_MS)
        });
        ensure!(
            configuration.is_voter(*id) && (follows || leader.identity.member == Some(*id)),
            "{other} is not a caught-up voter; repair it first"
        );
        others += 1;
    }
    ensure!(
        others >= 2,
        "the group has no majority without it; it needs at least 3 members"
    );
    ensure!(
        leader.disk.free_bytes >= leader.disk.reserve_bytes * 3 / 2,
        "the leader has too little disk space to send a snapshot; promote another pod or raise spec.storage.size"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use flower_api::{
        MemberId,
        report::{Configuration, FollowerLag},
    };
    use serde_json::json;

    use super::*;

    fn healthy(size: u64) -> Report {
        let identity = json!({ "group": 0, "member": MemberId(0), "lifecycle": "member", "version": "", "name": "db-g0-0" });
        let ids = || (0..size).map(MemberId);
        let follower = |member| FollowerLag {
            member,
            matched: Some(9),
            lag_entries: 0,
            contact_ms: Some(10),
            image: None,
        };
        Report {
            configuration: Some(Configuration {
                version: Default::default(),
                committed: true,
                voters: vec![ids().collect()],
                members: ids()
                    .map(|id| (id, format!("db-g0-{}.db-g0-peers:7701", id.0)))
                    .collect(),
            }),
            followers: ids().skip(1).map(follower).collect(),
            ..Report::bare(serde_json::from_value(identity).unwrap(), String::new())
        }
    }

    #[test]
    fn a_volume_is_deleted_only_if_the_rest_of_the_group_is_healthy() {
        let allowed = |damage: fn(&mut Report)| {
            let mut report = healthy(3);
            damage(&mut report);
            ["db-g0-0", "db-g0-1", "db-g0-2"].map(|pod| check(&report, pod).is_ok())
        };
        assert_eq!(allowed(|_| {}), [true; 3]);
        let only_the_damaged = [false, false, true];
        assert_eq!(
            allowed(|r| r.followers[1].contact_ms = Some(60_000)),
            only_the_damaged
        );
        assert_eq!(
            allowed(|r| r.followers[1].lag_entries = 5000),
            only_the_damaged
        );
        assert_eq!(
            allowed(|r| r.configuration.as_mut().unwrap().voters[0].truncate(2)),
            only_the_damaged
        );
        assert_eq!(allowed(|r| r.disk.reserve_bytes = 100), [false; 3]);
        for size in [1, 2] {
            assert!(check(&healthy(size), "db-g0-0").is_err());
        }
    }
}
