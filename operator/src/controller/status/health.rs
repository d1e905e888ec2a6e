//! Computes the health conditions. Pure.

use flower_api::report::Lifecycle;

use super::{Inputs, advice, risks};
use crate::{
    conditions::{DesiredCondition, Reason, Type},
    context::PARTITIONS_REJECTED,
    controller::{
        execute::act::StepOutcome,
        observe::observed::{AppView, AuthView, NodeView, PodView},
        plan::{Hold, Step, hibernation},
    },
    crd::FlowerClusterStatus,
};

type ConditionState = (bool, Reason, String);

/// Nodes add this phrase to some of their errors too.
const UNCHANGED: &str = "the active application is unchanged";

/// All health conditions of an observed cluster.
pub fn conditions(
    inputs: &Inputs<'_>,
    status: &FlowerClusterStatus,
    hold: Option<&Hold>,
) -> Vec<DesiredCondition> {
    let mut all = match hold.filter(|_| lacks_reports(&inputs.observed.auth, status)) {
        Some(hold) => blind(hold),
        None => from_reports(inputs, status, hold),
    };
    if hibernation::is_active(inputs.cluster, inputs.observed) {
        let expected = [
            Type::Ready,
            Type::Available,
            Type::Degraded,
            Type::QuorumAtRisk,
        ];
        for (_, reported) in all.iter_mut().filter(|(type_, _)| expected.contains(type_)) {
            *reported = (
                false,
                Reason::Hibernated,
                "the cluster is hibernated".to_owned(),
            );
        }
    }
    all.extend(app(inputs).map(|reported| (Type::AppDeployed, reported)));
    all.into_iter()
        .map(|(type_, (status, reason, message))| DesiredCondition {
            type_,
            status,
            reason,
            message,
        })
        .collect()
}

/// Whether an existing group cannot be queried for lack of tokens. Missing reports then say nothing
/// about its health.
fn lacks_reports(auth: &AuthView, status: &FlowerClusterStatus) -> bool {
    let polled = matches!(auth, AuthView::Present(_));
    !polled && status.groups.iter().any(|group| group.bootstrapped)
}

/// The conditions to update for a group that cannot be queried. The others keep their values.
fn blind(hold: &Hold) -> Vec<(Type, ConditionState)> {
    let reported = |status| (status, hold.reason, hold.message.clone());
    vec![
        (Type::Ready, reported(false)),
        (Type::Progressing, reported(hold.is_progress())),
    ]
}

fn from_reports(
    inputs: &Inputs<'_>,
    status: &FlowerClusterStatus,
    hold: Option<&Hold>,
) -> Vec<(Type, ConditionState)> {
    // These holds explain a missing leader or member better than the generic messages do.
    let cause = hold.filter(|hold| match hold.reason {
        Reason::CopiedVolumes
        | Reason::RestoreFailed
        | Reason::SourceUnknown
        | Reason::SourceActive
        | Reason::TlsSecretInvalid => true,
        Reason::PodRejected => inputs.observed.pod_rejected.is_some(),
        _ => false,
    });
    let mut available = available(inputs, status);
    let mut degraded = degraded(inputs);
    if let Some(cause) = cause {
        degraded = (true, cause.reason, cause.message.clone());
        if !available.0 {
            available.2.clone_from(&cause.message);
        }
    }
    if let Some(full) =
        risks::full_volumes(inputs).filter(|full| full.writes_refused && available.0)
    {
        available = (false, Reason::StorageFull, full.message);
    }
    let progressing = progressing(inputs, hold);
    let accepted = match hold.filter(|hold| hold.reason.is_refusal()) {
        Some(hold) => (false, hold.reason, hold.message.clone()),
        None => (true, Reason::Valid, "the spec is valid".to_owned()),
    };
    let ready = match (available.0, progressing.0) {
        _ if !accepted.0 => (false, Reason::NotAccepted, accepted.2.clone()),
        _ if progressing.1 == Reason::RestoreIgnored => {
            (false, progressing.1, progressing.2.clone())
        }
        (false, _) if available.1 == Reason::StorageFull => available.clone(),
        (false, _) => (false, Reason::NotAvailable, available.2.clone()),
        (_, true) => (false, Reason::Progressing, progressing.2.clone()),
        _ => complete(inputs, hold),
    };
    // A spec that is rejected before planning is not checked for staleness.
    let planned = accepted.0 || inputs.plan.apply;
    let stale = planned.then(|| (Type::StaleSpec, stale(hold)));
    let reported = [
        (Type::Ready, ready),
        (Type::Accepted, accepted),
        (Type::Available, available),
        (Type::Progressing, progressing),
        (Type::Degraded, degraded),
        (Type::QuorumAtRisk, quorum(inputs, status)),
        (Type::StorageAtRisk, storage(inputs)),
    ];
    reported.into_iter().chain(stale).collect()
}

/// The `Ready` condition while no step is running: true only if all replicas are voters and ready.
/// A pause or another hold can interrupt a change midway.
fn complete(inputs: &Inputs<'_>, hold: Option<&Hold>) -> ConditionState {
    let wanted = inputs.cluster.replicas;
    let voters = inputs.view.map_or(0, |view| view.voters().len());
    let pods = &inputs.observed.pods;
    let serve = (0..wanted)
        .filter(|ordinal| pods.get(ordinal).is_some_and(PodView::serves))
        .count();
    if voters != wanted as usize || serve < wanted as usize {
        let why = hold.map_or(String::new(), |hold| format!(": {}", hold.message));
        let message =
            format!("{voters} of {wanted} replicas are voters and {serve} are ready{why}");
        return (false, Reason::Progressing, message);
    }
    let pause = match inputs.cluster.paused {
        true => "; spec.paused is true, so spec changes are not applied",
        false if hold.is_some_and(|hold| hold.reason == Reason::WaitingForMaintenance) => {
            "; restarts are waiting, so the spec is not fully applied"
        }
        false => "",
    };
    let message = format!("{serve} of {wanted} replicas are ready{pause}");
    (true, Reason::Healthy, message)
}

fn available(inputs: &Inputs<'_>, status: &FlowerClusterStatus) -> ConditionState {
    let bootstrapped = status.groups.iter().any(|group| group.bootstrapped);
    match inputs.view {
        Some(view) if view.formed && !view.quorum() => (
            false,
            Reason::MajorityBehind,
            "mutations cannot commit until a majority of the voters has caught up with the leader"
                .to_owned(),
        ),
        Some(view) if view.formed && !inputs.observed.pods.values().any(|pod| pod.ready) => (
            false,
            Reason::NoReadyPods,
            "there is a leader, but no pod is ready, so Services send it no clients; see the \
             condition SidecarsHealthy and the pods' events"
                .to_owned(),
        ),
        Some(view) if view.formed => (
            true,
            Reason::LeaderElected,
            format!(
                "{} is the leader",
                status.leaders.as_deref().unwrap_or("a member")
            ),
        ),
        Some(_) => (
            false,
            Reason::Forming,
            "the cluster accepts mutations once all replicas have joined".to_owned(),
        ),
        None if bootstrapped => (false, Reason::NoLeader, "no leader has a quorum".to_owned()),
        None => (
            false,
            Reason::NotBootstrapped,
            "the first member is being created".to_owned(),
        ),
    }
}

fn progressing(inputs: &Inputs<'_>, hold: Option<&Hold>) -> ConditionState {
    let reason = match &inputs.plan.step {
        Step::None => None,
        Step::SaveIdentity { .. }
        | Step::Adopt { .. }
        | Step::SaveFork { .. }
        | Step::Fork { .. }
        | Step::Bootstrap { .. }
        | Step::MarkFormed => Some(Reason::Bootstrapping),
        Step::Restore { .. } => Some(Reason::Restoring),
        Step::SaveRecovery { .. } => Some(Reason::Replacing),
        Step::AddLearner { .. } | Step::Promote { .. } => Some(Reason::CatchingUp),
        // A new generation is recorded in the group before any other step for it.
        Step::NoteGeneration | Step::Transfer { .. } | Step::RestartPod { .. } => {
            Some(Reason::RollingOut)
        }
        Step::Remove { ordinal, .. } | Step::DeleteClaim { ordinal, .. }
            if inputs
                .observed
                .faulty_members()
                .any(|faulty| faulty == *ordinal) =>
        {
            Some(Reason::Replacing)
        }
        Step::Remove { .. } | Step::DeleteClaim { .. } => Some(Reason::Scaling),
        Step::Deploy { .. } | Step::ReleaseApp => Some(Reason::Deploying),
    };
    match (reason, hold) {
        (_, Some(hold))
            if matches!(
                hold.reason,
                Reason::PodRejected
                    | Reason::PodUnschedulable
                    | Reason::ReferenceMissing
                    | Reason::Restoring
                    | Reason::SourceUnknown
                    | Reason::SourceActive
                    | Reason::RestoreFailed
                    | Reason::RestoreIgnored
            ) =>
        {
            (true, hold.reason, hold.message.clone())
        }
        (Some(reason), _) => (true, reason, inputs.plan.step.to_string()),
        (None, Some(hold)) if hold.is_progress() => (true, hold.reason, hold.message.clone()),
        (None, Some(hold)) => (false, hold.reason, hold.message.clone()),
        (None, None) => (
            false,
            Reason::AsDesired,
            "the cluster matches the spec".to_owned(),
        ),
    }
}

fn degraded(inputs: &Inputs<'_>) -> ConditionState {
    if let Some((reason, message)) = risks::unsound_state(inputs) {
        return (true, reason, message);
    }
    if let Some(full) = risks::full_volumes(inputs) {
        return (true, Reason::StorageFull, full.message);
    }
    match risks::refused_snapshot(inputs) {
        Some(message) => (true, Reason::SnapshotRefused, message),
        None => absent_member(inputs),
    }
}

fn absent_member(inputs: &Inputs<'_>) -> ConditionState {
    let cluster = inputs.cluster;
    let known = inputs.observed.group(cluster.group);
    let bootstrapped = known.is_some_and(|group| group.bootstrapped);
    for ordinal in 0..cluster.replicas {
        let pod = cluster.name.pod(cluster.group, ordinal);
        let Some(view) = inputs.observed.pods.get(&ordinal) else {
            return (
                true,
                Reason::MemberMissing,
                format!("pod {pod} does not exist"),
            );
        };
        match inputs.observed.nodes.get(&ordinal) {
            None => {
                let claim = inputs.observed.claims.get(&ordinal);
                let why =
                    advice::not_running(view, claim, &cluster.name.claim(cluster.group, ordinal));
                return (
                    true,
                    Reason::MemberMissing,
                    format!("pod {pod} is not running: {why}"),
                );
            }
            Some(NodeView::Unreachable { why }) => {
                return (
                    true,
                    Reason::MemberUnreachable,
                    format!("pod {pod} is not responding: {why}"),
                );
            }
            Some(NodeView::Reported(report)) if report.identity.lifecycle == Lifecycle::Broken => {
                let why = report
                    .identity
                    .broken
                    .as_deref()
                    .unwrap_or("no reason given");
                return (
                    true,
                    Reason::MemberBroken,
                    format!("pod {pod} cannot use its data: {why}"),
                );
            }
            Some(NodeView::Reported(report))
                if bootstrapped && report.identity.lifecycle != Lifecycle::Member =>
            {
                return (
                    true,
                    Reason::MemberMissing,
                    format!("pod {pod} has not joined the group yet"),
                );
            }
            Some(NodeView::Reported(_)) => {}
        }
    }
    if let Some(message) = risks::unhealthy_member(inputs) {
        return (true, Reason::MemberUnreachable, message);
    }
    (
        false,
        Reason::AllMembersHealthy,
        "all members are responding".to_owned(),
    )
}

fn quorum(inputs: &Inputs<'_>, status: &FlowerClusterStatus) -> ConditionState {
    let Some(view) = inputs.view else {
        let lost = status.groups.iter().any(|group| group.bootstrapped);
        return if lost {
            (
                true,
                Reason::QuorumLost,
                "a majority of the voters is unavailable".to_owned(),
            )
        } else {
            (
                false,
                Reason::NotBootstrapped,
                "the group does not exist yet".to_owned(),
            )
        };
    };
    let voters = view.voters();
    let good = voters.iter().filter(|id| view.caught_up(**id)).count();
    let majority = voters.len() / 2 + 1;
    if good > majority
        && let Some(warning) = risks::colocated_voters(inputs)
    {
        return (true, Reason::VotersColocated, warning);
    }
    match voters.len() {
        1 => (
            false,
            Reason::SingleReplica,
            "the cluster has a single replica and is unavailable whenever that replica is down"
                .to_owned(),
        ),
        count if good < majority => (
            true,
            Reason::MajorityBehind,
            format!(
                "{good} of {count} voters are healthy; mutations wait for the others to catch up"
            ),
        ),
        count if good == majority => (
            true,
            Reason::NoFailureTolerated,
            format!("{good} of {count} voters are healthy; one more failure loses the quorum"),
        ),
        count => (
            false,
            Reason::QuorumSafe,
            format!("{good} of {count} voters are healthy"),
        ),
    }
}

fn storage(inputs: &Inputs<'_>) -> ConditionState {
    if let Some(full) = risks::full_volumes(inputs) {
        return (true, Reason::SpaceLow, full.message);
    }
    if let Some(message) = risks::refused_snapshot(inputs) {
        return (true, Reason::SnapshotRefused, message);
    }
    let low: Vec<String> = inputs
        .observed
        .disks()
        .filter(|(_, disk)| disk.free_bytes < disk.reserve_bytes.saturating_mul(2))
        .map(|(ordinal, _)| inputs.cluster.name.pod(inputs.cluster.group, ordinal))
        .collect();
    if low.is_empty() {
        if let Some(message) = risks::no_room_for_snapshot(inputs) {
            return (true, Reason::NoRoomForSnapshot, message);
        }
        return (
            false,
            Reason::SpaceLeft,
            "all volumes have enough free space".to_owned(),
        );
    }
    (
        true,
        Reason::SpaceLow,
        format!(
            "free space on {} is below twice the reserve; raise spec.storage.size or delete rows now, because below the reserve all mutations are refused, including deletes",
            low.join(", ")
        ),
    )
}

fn stale(hold: Option<&Hold>) -> ConditionState {
    match hold {
        Some(hold) if hold.reason == Reason::NewerSpecSeen => {
            (true, Reason::NewerSpecSeen, hold.message.clone())
        }
        _ => (
            false,
            Reason::Current,
            "no member has seen a newer generation of this FlowerCluster".to_owned(),
        ),
    }
}

/// The `AppDeployed` condition. Without a leader it is left unchanged, unless the desired bundle
/// has changed.
fn app(inputs: &Inputs<'_>) -> Option<ConditionState> {
    let (hash, refused) = match &inputs.observed.app {
        AppView::Unmanaged => return None,
        AppView::Unusable { reason, message } => return Some((false, *reason, message.clone())),
        AppView::Bundle { hash, refused } => (hash, refused),
    };
    let before = inputs.observed.status.app.as_ref();
    let known = before.and_then(|app| app.wanted_hash.as_ref()) == Some(hash);
    if inputs.view.is_none() && known {
        return None;
    }
    let spec = inputs.cluster.app.as_ref()?;
    let map = &spec.bundle.config_map_key_ref.name;
    let mut earlier = inputs.observed.status.conditions.iter();
    let rejected = known && earlier.any(|one| one.reason == Reason::PartitionsRejected.name());
    let short = hash.get(..12).unwrap_or(hash);
    let view = inputs.view.filter(|view| view.formed);
    let build = view.and_then(|view| view.build.as_ref());
    let reported = match (view, refused, build.filter(|build| build.hash == *hash)) {
        (Some(view), ..) if view.deployment.as_ref() == Some(hash) => {
            (true, Reason::Deployed, format!("bundle {short} is active"))
        }
        (_, Some(why), _) => (
            false,
            match why.starts_with(PARTITIONS_REJECTED) {
                true => Reason::PartitionsRejected,
                false => Reason::BundleRefused,
            },
            format!(
                "the bundle in ConfigMap {map} was rejected and {UNCHANGED}: {}",
                why.replace(&format!("; {UNCHANGED}"), "")
            ),
        ),
        (_, None, Some(build)) => (false, Reason::Building, build.to_string()),
        // The rejection stands while the partitions are validated again.
        (Some(_), None, None) if rejected && !spec.allow_partial => return None,
        (Some(_), None, None) => {
            let message = match put_off(inputs) {
                Some(why) => format!("deployment of bundle {short} will be retried: {why}"),
                None => format!("bundle {short} is being deployed"),
            };
            (false, Reason::Deploying, message)
        }
        (None, None, None) => (
            false,
            Reason::Deploying,
            format!("bundle {short} will be deployed once the group has formed and has a leader"),
        ),
    };
    Some(reported)
}

/// The reason the deployment was deferred, in this reconciliation or a recent one.
fn put_off<'a>(inputs: &Inputs<'a>) -> Option<&'a str> {
    match (&inputs.plan.step, inputs.acted) {
        (Step::Deploy { .. }, StepOutcome::Held(hold)) if hold.reason == Reason::NodeRefused => {
            Some(&hold.message)
        }
        _ => inputs.observed.put_off.as_deref(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::status::GroupStatus;

    #[test]
    fn a_group_that_cannot_be_queried_keeps_its_conditions() {
        let formed = |bootstrapped| FlowerClusterStatus {
            groups: vec![GroupStatus {
                bootstrapped,
                ..GroupStatus::default()
            }],
            ..FlowerClusterStatus::default()
        };
        for (auth, bootstrapped, expected) in [
            (AuthView::Invalid("why".to_owned()), true, true),
            (AuthView::Missing, true, true),
            (AuthView::Unaccepted, true, true),
            (AuthView::Missing, false, false),
            (AuthView::Present(Vec::new()), true, false),
        ] {
            assert_eq!(lacks_reports(&auth, &formed(bootstrapped)), expected);
        }
        let reported = blind(&Hold::new(Reason::AuthSecretInvalid, "no token"));
        let expected = [(Type::Ready, false), (Type::Progressing, true)];
        let types: Vec<(Type, bool)> = reported
            .iter()
            .map(|(type_, one)| (*type_, one.0))
            .collect();
        assert_eq!(types, expected);
        assert!(reported.iter().all(|(_, one)| one.2 == "no token"));
    }
}
