//! Image rollouts under `spec.rollout.image`: which image each group gets, the checks of members on
//! the new image, and the decision to go back. The restarts themselves are those of
//! [`rollout`](super::rollout). Pure.

use flower_api::{
    features::FeatureLevel,
    report::{Lifecycle, Report},
};
use k8s_openapi::{
    api::core::v1::PodTemplateSpec, apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp,
};

use super::{Facts, Plan, Requeue, Step};
use crate::{
    controller::{
        build::CONTAINER,
        observe::{observed::NodeView, raft_view::RaftView},
    },
    crd::rollout::{ImagePolicy, RolloutPhase, RolloutStatus},
    labels,
    names::Ordinal,
};

/// How long the canary group must keep one leader on the new image.
const LEADER_SECONDS: i64 = 30;

pub(crate) type Group<'a> = (Facts<'a>, Option<&'a RaftView>);

/// The result of the checks, from best to worst.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Check {
    Passed,
    /// Waiting for something that the image is not responsible for.
    Pending(String),
    /// A failure unless it ends within the timeout.
    Failing(String),
    Failed(String),
}

/// A new rollout, once every group has a leader. `earlier` is an unfinished one that it replaces.
pub(crate) fn begin(
    groups: &[Group<'_>],
    previous_image: &str,
    earlier: Option<&RolloutStatus>,
    backup: Option<String>,
) -> Option<RolloutStatus> {
    if groups.iter().any(|(_, view)| view.is_none()) {
        return None;
    }
    // Group 0 goes last, because all groups depend on it.
    let canary = groups.last()?.0.cluster;
    let old_reports = groups.iter().flat_map(|&(facts, _)| {
        let reports = facts.observed.reports();
        reports.filter(move |(ordinal, _)| runs(facts, *ordinal, previous_image))
    });
    let supported = old_reports.map(|(_, report)| supported_level(report)).max();
    Some(RolloutStatus {
        phase: match backup {
            Some(_) => RolloutPhase::Backup,
            None => RolloutPhase::Canary,
        },
        image: canary.image.clone(),
        previous_image: previous_image.to_owned(),
        previous_feature_level: supported
            .map(i32::from)
            .or(earlier.map(|one| one.previous_feature_level))
            .unwrap_or(0),
        canary_group: canary.group,
        backup,
        verified: Vec::new(),
        waiting_since: None,
        leader_term: None,
        leader_since: None,
        failure: None,
    })
}

/// The two releases that report no levels differ in their support for partitions.
fn supported_level(report: &Report) -> u16 {
    match (report.feature_levels, &report.partitioning) {
        (Some(levels), _) => levels.supported,
        (None, Some(_)) => FeatureLevel::APPLICATIONS.0,
        (None, None) => FeatureLevel::BASE.0,
    }
}

/// The image of a group's pod template; `None` to keep the live one.
pub(crate) fn image<'a>(facts: Facts<'_>, rollout: &'a RolloutStatus) -> Option<&'a str> {
    match rollout.phase {
        RolloutPhase::RolledBack => Some(&rollout.previous_image),
        _ => is_active(facts, rollout).then_some(&rollout.image),
    }
}

fn is_active(facts: Facts<'_>, rollout: &RolloutStatus) -> bool {
    match rollout.phase {
        RolloutPhase::Canary => facts.cluster.group == rollout.canary_group,
        RolloutPhase::Spreading => true,
        RolloutPhase::Backup | RolloutPhase::RolledBack | RolloutPhase::Halted => false,
    }
}

fn live_template(facts: Facts<'_>) -> Option<&PodTemplateSpec> {
    Some(&facts.observed.statefulset.as_ref()?.spec.as_ref()?.template)
}

pub(crate) fn live_image(facts: Facts<'_>) -> Option<&str> {
    let containers = &live_template(facts)?.spec.as_ref()?.containers;
    let container = containers.iter().find(|one| one.name == CONTAINER)?;
    container.image.as_deref()
}

/// Whether a pod has this image. An admission webhook may have rewritten the pod's own field.
fn runs(facts: Facts<'_>, ordinal: Ordinal, image: &str) -> bool {
    let annotations =
        live_template(facts).and_then(|one| one.metadata.as_ref()?.annotations.as_ref());
    let hash = annotations.and_then(|all| all.get(labels::TEMPLATE_HASH));
    facts.observed.pods.get(&ordinal).is_some_and(|pod| {
        pod.image.as_deref() == Some(image)
            || (live_image(facts) == Some(image) && pod.template_hash.as_ref() == hash)
    })
}

/// Drops a step that would move the image to a working member while it is not trusted.
pub(crate) fn gate((facts, view): Group<'_>, rollout: &RolloutStatus, plan: &mut Plan) {
    let is_new = |ordinal| runs(facts, ordinal, &rollout.image);
    let unverified = |ordinal| is_new(ordinal) && !rollout.verified.contains(&facts.pod(ordinal));
    let closed = match rollout.phase {
        RolloutPhase::Halted => live_image(facts) == Some(&rollout.image),
        _ => is_active(facts, rollout) && facts.ordinals().any(unverified),
    };
    let affected = match plan.step {
        Step::RestartPod {
            ordinal,
            evict: true,
            ..
        } => Some(ordinal),
        Step::Transfer { .. } => view.map(|view| view.leader_ordinal),
        _ => None,
    };
    if closed && affected.is_some_and(|ordinal| !is_new(ordinal)) {
        (plan.step, plan.requeue) = (Step::None, Requeue::Soon);
    }
}

/// Runs the checks of the current phase and records their progress. Applies the timeout.
pub(crate) fn check(
    groups: &[Group<'_>],
    rollout: &mut RolloutStatus,
    policy: ImagePolicy,
) -> Check {
    let (facts, verified) = (groups[0].0, rollout.verified.len());
    let mut worst = Check::Passed;
    for &group in groups {
        if is_active(group.0, rollout) {
            worst = worst.max(check_group(group, rollout));
        }
    }
    if rollout.verified.len() > verified || !matches!(worst, Check::Failing(_)) {
        rollout.waiting_since = None;
    }
    let Check::Failing(why) = &worst else {
        return worst;
    };
    let since = rollout.waiting_since.get_or_insert_with(|| now(facts));
    let timeout = policy.timeout_seconds;
    match facts.seconds_since(since.0) >= timeout.into() {
        true => Check::Failed(format!("after {timeout} seconds, {why}")),
        false => worst,
    }
}

/// The time in whole seconds, as the API server stores it.
fn now(facts: Facts<'_>) -> Time {
    let now = facts.observed.now;
    Time(Timestamp::from_second(now.as_second()).unwrap_or(now))
}

fn check_group((facts, view): Group<'_>, rollout: &mut RolloutStatus) -> Check {
    let (new, old): (Vec<Ordinal>, Vec<Ordinal>) =
        (0..facts.cluster.replicas).partition(|ordinal| runs(facts, *ordinal, &rollout.image));
    let checks = new.iter().map(|at| check_member(facts, view, *at, rollout));
    let worst = checks.max().unwrap_or(Check::Passed);
    match (worst, view, old.as_slice()) {
        (Check::Passed, Some(view), []) => check_leader(facts, view, rollout),
        (Check::Passed, Some(view), &[last]) if last == view.leader_ordinal && !new.is_empty() => {
            Check::Failing(format!(
                "no pod has taken over from the leader {}",
                facts.pod(last)
            ))
        }
        (Check::Passed, ..) => Check::Pending("pods have yet to restart".to_owned()),
        (worst, ..) => worst,
    }
}

fn check_member(
    facts: Facts<'_>,
    view: Option<&RaftView>,
    ordinal: Ordinal,
    rollout: &mut RolloutStatus,
) -> Check {
    let (observed, name) = (facts.observed, facts.pod(ordinal));
    let pod = &observed.pods[&ordinal];
    let Some(report) = observed.report(ordinal) else {
        let why = match observed.nodes.get(&ordinal) {
            Some(NodeView::Unreachable { why }) => why,
            _ => pod.waiting.as_deref().unwrap_or("it has no address"),
        };
        return Check::Failing(format!("pod {name} has not started: {why}"));
    };
    if report.identity.lifecycle == Lifecycle::Broken {
        let why = report.not_ready.as_deref().unwrap_or("it is broken");
        return Check::Failed(format!("pod {name} cannot use its data: {why}"));
    }
    let Some(view) = view else {
        return Check::Failing(format!("the group of pod {name} has no leader"));
    };
    let caught_up = report.identity.member.is_some_and(|id| view.caught_up(id));
    if !caught_up || !pod.serves() {
        return Check::Failing(format!("pod {name} has not caught up"));
    }
    if rollout.verified.contains(&name) {
        return Check::Passed;
    }
    // The checksum covers the state at the applied index, so only reports at one index compare.
    let applied = report.positions.applied;
    let mut trusted = observed
        .reports()
        .filter(|(other, _)| {
            *other != ordinal
                && (!runs(facts, *other, &rollout.image)
                    || rollout.verified.contains(&facts.pod(*other)))
        })
        .peekable();
    // No member is trusted if all restarted at once, so the leader stands in.
    let leader = observed
        .report(view.leader_ordinal)
        .filter(|_| trusted.peek().is_none());
    let mut references = trusted.chain(leader.map(|report| (view.leader_ordinal, report)));
    match references.find(|(_, other)| other.positions.applied == applied) {
        None => Check::Pending(format!(
            "pod {name} has yet to be compared with another member"
        )),
        Some((other, theirs)) if theirs.state_checksum != report.state_checksum => {
            Check::Failed(format!(
                "the state of pod {name} differs from that of pod {} at index {applied}; rebuild it with `kubectl flower replace`",
                facts.pod(other)
            ))
        }
        Some(_) => {
            rollout.verified.push(name);
            Check::Passed
        }
    }
}

fn check_leader(facts: Facts<'_>, view: &RaftView, rollout: &mut RolloutStatus) -> Check {
    if rollout.phase != RolloutPhase::Canary {
        return Check::Passed;
    }
    if rollout.leader_term.replace(view.term) != Some(view.term) {
        rollout.leader_since = None;
    }
    let since = rollout.leader_since.get_or_insert_with(|| now(facts));
    if facts.seconds_since(since.0) >= LEADER_SECONDS {
        return Check::Passed;
    }
    Check::Failing(format!(
        "no pod has served as leader for {LEADER_SECONDS} seconds"
    ))
}

/// Why the previous image may be unable to open the data.
pub(crate) fn rollback_risk(groups: &[Group<'_>], rollout: &RolloutStatus) -> Option<String> {
    let supported = rollout.previous_feature_level;
    groups.iter().find_map(|&(facts, _)| {
        let observed = facts.observed;
        if facts.cluster.replicas == 1 {
            return Some("one replica holds the only copy of the data".to_owned());
        }
        let levels = observed.reports().filter_map(|(_, one)| one.feature_levels);
        let level = levels.map(|levels| i32::from(levels.current)).max();
        if let Some(level) = level.filter(|level| *level > supported) {
            return Some(format!(
                "the data is at feature level {level}, and the previous image supports only {supported}"
            ));
        }
        let crashed = facts.ordinals().find(|ordinal| {
            runs(facts, *ordinal, &rollout.image)
                && observed.pods[ordinal].started
                && observed.report(*ordinal).is_none()
        });
        let pod = facts.pod(crashed?);
        if observed.reports().next().is_none() {
            return Some(format!("neither pod {pod} nor its peers report their feature level"));
        }
        // Only the release without feature levels predates the journal.
        (supported == 0).then(|| {
            format!("pod {pod} may have an open journal, which the previous image cannot read")
        })
    })
}
