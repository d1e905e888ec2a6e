//! Cluster identity and the bootstrap of a group. Pure.
//!
//! A group that may have data is never bootstrapped, and a volume of another cluster is never used.

use flower_api::{ids::ClusterId, report::Lifecycle};

use super::{Facts, Hold, Step, Verdict, copies, groups, restore, standby};
use crate::{
    conditions::Reason,
    controller::observe::{observed::NodeView, raft_view::NoLeader},
    crd::status::GroupStatus,
    labels,
    names::Ordinal,
};

/// Compares the identities on the volumes with the saved one.
pub fn identity(facts: Facts<'_>) -> Verdict {
    let observed = facts.observed;
    let on_volumes = observed.clusters_on_volumes();
    let ours = match (&observed.status.cluster_id, on_volumes.len()) {
        (Some(saved), _) => saved,
        (None, 0) => return Verdict::Pass,
        (None, 1) => {
            return on_volumes.first().map_or(Verdict::Pass, |cluster| {
                Verdict::Do(Step::Adopt {
                    cluster: (*cluster).clone(),
                })
            });
        }
        (None, _) => {
            let pods: Vec<String> = observed
                .reports()
                .filter_map(|(ordinal, report)| {
                    let cluster = report.identity.cluster.as_ref()?;
                    Some(format!("{} of cluster {cluster}", facts.claim(ordinal)))
                })
                .collect();
            return Verdict::Block(Hold::new(
                Reason::ForeignVolume,
                format!(
                    "the volumes belong to different clusters ({}) and status.clusterId is not set; delete the claims of the unwanted clusters",
                    pods.join(", ")
                ),
            ));
        }
    };
    match foreign(facts, ours) {
        None => Verdict::Pass,
        Some((ordinal, other)) => Verdict::Wait(Hold::new(
            Reason::ForeignVolume,
            format!(
                "claim {} holds data of cluster {other}, not of this cluster ({ours}); if the data is not needed, delete the claim and pod {}",
                facts.claim(ordinal),
                facts.pod(ordinal)
            ),
        )),
    }
}

fn foreign(facts: Facts<'_>, ours: &ClusterId) -> Option<(Ordinal, ClusterId)> {
    facts.observed.reports().find_map(|(ordinal, report)| {
        let cluster = report.identity.cluster.as_ref()?;
        (cluster != ours && !copies::is_replaceable(facts, report))
            .then(|| (ordinal, cluster.clone()))
    })
}

/// Plans for a leaderless group: bootstraps it if it cannot have data, or else reports the
/// obstacle.
pub fn bootstrap(facts: Facts<'_>, none: &NoLeader) -> Verdict {
    let observed = facts.observed;
    if let NoLeader::Two { ordinals, term } = none {
        let pods: Vec<String> = ordinals.iter().map(|one| facts.pod(*one)).collect();
        return Verdict::Block(Hold::new(
            Reason::TwoLeaders,
            format!(
                "{} both claim leadership in term {term}; no changes are made. Unless `flower recover` was run on both, save their logs and report a bug",
                pods.join(" and ")
            ),
        ));
    }
    let saved = observed.status.cluster_id.as_ref();
    let has_data = !observed.clusters_on_volumes().is_empty();
    let group = observed.group(facts.cluster.group);
    match saved {
        Some(_) if has_data => no_leader(facts),
        Some(cluster) => saved_but_absent(facts, cluster, group),
        None => first_time(facts),
    }
}

/// Plans for a saved identity that no responding volume has.
fn saved_but_absent(facts: Facts<'_>, cluster: &ClusterId, group: Option<&GroupStatus>) -> Verdict {
    if group.is_some_and(|group| group.bootstrapped) {
        return lost(facts, cluster);
    }
    if let Some(verdict) = standby::rule(facts) {
        return verdict;
    }
    let first = group.and_then(|group| group.first_member);
    if !facts.cluster.is_first_group() {
        match facts.observed.topology.has(facts.cluster.group) {
            None => return Verdict::Wait(groups::waiting()),
            // The status may have been lost, but group 0 remembers that this group had data.
            Some(true) => return lost(facts, cluster),
            Some(false) if first.is_none() => return first_time(facts),
            Some(false) => {}
        }
    }
    let Some(report) = facts.observed.report(0) else {
        return waiting(facts, "to bootstrap the group");
    };
    match (report.identity.lifecycle, report.identity.member) {
        (Lifecycle::Uninitialized, Some(member)) if first == Some(member) => {
            restore::or_bootstrap(facts, cluster.clone(), member)
        }
        // The volume was replaced after the identity was saved, and the bootstrap call may have
        // been made. With several replicas the group was not formed, so it cannot have accepted
        // writes. A single replica can have.
        (Lifecycle::Uninitialized, Some(member)) if facts.cluster.replicas > 1 => {
            match unheard(facts) {
                None => Verdict::Do(Step::SaveIdentity { first: member }),
                Some(hold) => Verdict::Wait(hold),
            }
        }
        (Lifecycle::Broken, _) => broken(facts, 0),
        _ => lost(facts, cluster),
    }
}

/// Plans for a group with no saved identity and no data.
fn first_time(facts: Facts<'_>) -> Verdict {
    let Some(report) = facts.observed.report(0) else {
        return waiting(facts, "to bootstrap the group");
    };
    match (report.identity.lifecycle, report.identity.member) {
        (Lifecycle::Uninitialized, Some(member)) => match unheard(facts) {
            None => Verdict::Do(Step::SaveIdentity { first: member }),
            Some(hold) => Verdict::Wait(hold),
        },
        (Lifecycle::Broken, _) => broken(facts, 0),
        _ => waiting(facts, "to bootstrap the group"),
    }
}

/// A hold for an unreported volume that may have data from an earlier incarnation of this cluster,
/// because it is older than the FlowerCluster or its pod has run.
fn unheard(facts: Facts<'_>) -> Option<Hold> {
    let created = facts.cluster.created.as_ref().map(|time| time.0);
    let observed = facts.observed;
    // The groups of a standby have had no data before its promotion.
    let known = observed.group(facts.cluster.group);
    if standby::promoted(observed).is_some()
        && known.is_some_and(|group| group.first_member.is_none())
    {
        return None;
    }
    let silent = observed.claims.iter().find(|(ordinal, claim)| {
        if observed.report(**ordinal).is_some() {
            return false;
        }
        let older = matches!((claim.created, created), (Some(claim), Some(us)) if claim < us);
        let ran = observed.pods.get(ordinal).is_some_and(|pod| pod.started);
        (claim.volume.is_some() && older) || ran
    });
    silent.map(|(ordinal, _)| {
        Hold::new(
            Reason::WaitingForVolumes,
            format!(
                "claim {} may hold existing data; waiting for pod {} to respond before bootstrapping",
                facts.claim(*ordinal),
                facts.pod(*ordinal)
            ),
        )
    })
}

/// Once a database has existed, only a new FlowerCluster can start empty.
const GIVE_UP: &str =
    "to discard the data, delete this FlowerCluster and its claims and apply it again";

fn broken(facts: Facts<'_>, ordinal: Ordinal) -> Verdict {
    let observed = facts.observed;
    let otherwise = match &observed.status.cluster_id {
        Some(_) => GIVE_UP,
        None => "delete the claim and the pod to start with an empty volume",
    };
    let why = observed
        .report(ordinal)
        .and_then(|report| report.identity.broken.clone())
        .unwrap_or_else(|| "no reason given".to_owned());
    Verdict::Block(Hold::new(
        Reason::OnlyMemberBroken,
        format!(
            "the data in pod {} is unreadable ({why}) and no other member has a copy; restore the volume of claim {}. Alternatively, {otherwise}",
            facts.pod(ordinal),
            facts.claim(ordinal)
        ),
    ))
}

fn lost(facts: Facts<'_>, cluster: &ClusterId) -> Verdict {
    if let Some(hold) = silent_pods(facts) {
        return Verdict::Wait(hold);
    }
    let message = if facts.cluster.backup.is_some() && facts.cluster.groups > 1 {
        format!(
            "no volume holds this group's data; restore the volumes, or restore the group from its archive with `kubectl annotate pod {} {}=true`",
            facts.pod(0),
            labels::RESTORE
        )
    } else {
        format!("no volume holds the data of cluster {cluster}; restore the volumes or, {GIVE_UP}")
    };
    Verdict::Block(Hold::new(Reason::MembersLost, message))
}

/// Plans for a group that has members but no leader with a quorum.
fn no_leader(facts: Facts<'_>) -> Verdict {
    let observed = facts.observed;
    let mut broken_pods = observed
        .reports()
        .filter(|(_, report)| report.identity.lifecycle == Lifecycle::Broken);
    if let (1, Some((ordinal, _))) = (facts.cluster.replicas, broken_pods.next()) {
        return broken(facts, ordinal);
    }
    let unreachable =
        silent_pods(facts).map_or_else(String::new, |hold| format!("; {}", hold.message));
    Verdict::Wait(Hold::new(
        Reason::NoLeader,
        format!(
            "no leader has a quorum{unreachable}; waiting for members to return. If a majority of the volumes is permanently lost, see `flower recover`"
        ),
    ))
}

fn silent_pods(facts: Facts<'_>) -> Option<Hold> {
    let silent: Vec<String> = (0..facts.cluster.replicas)
        .filter_map(|ordinal| {
            let why = match (
                facts.observed.pods.get(&ordinal),
                facts.observed.nodes.get(&ordinal),
            ) {
                (None, _) => "has not been created (see the StatefulSet's events)".to_owned(),
                (_, Some(NodeView::Reported(_))) => return None,
                (_, Some(NodeView::Unreachable { why })) => format!("is not responding ({why})"),
                (Some(pod), None) => pod.waiting.as_ref().map_or_else(
                    || "has not started".to_owned(),
                    |why| format!("is waiting ({why})"),
                ),
            };
            Some(format!("{} {why}", facts.pod(ordinal)))
        })
        .collect();
    (!silent.is_empty()).then(|| Hold::new(Reason::WaitingForPods, silent.join(", ")))
}

fn waiting(facts: Facts<'_>, what: &str) -> Verdict {
    let message =
        silent_pods(facts).map_or_else(|| "pods are starting".to_owned(), |hold| hold.message);
    Verdict::Wait(Hold::new(
        Reason::WaitingForPods,
        format!("waiting {what}: {message}"),
    ))
}
