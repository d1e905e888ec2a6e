//! The checks of members on a new image, and the decision to go back. Pure.

use std::collections::BTreeSet;

use flower_api::report::{Lifecycle, Report};
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};

use super::{Facts, image_rollout::live_image, replacement};
use crate::{
    controller::{
        build::statefulset,
        observe::{
            groups::Group,
            observed::{NodeView, PodView},
            raft_view::RaftView,
        },
        validate::ValidatedCluster,
    },
    crd::rollout::{ImagePolicy, RolloutPhase, RolloutStatus},
    labels,
    names::Ordinal,
};

/// How long the canary group must keep one leader on the new image.
const LEADER_SECONDS: i64 = 30;
/// The kubelet's reasons for a container that cannot be created from its image.
const IMAGE_ERRORS: [&str; 4] = [
    "ErrImage",
    "ImagePullBackOff",
    "InvalidImageName",
    "CreateContainerError",
];

/// One group, with regard to one image.
pub(super) struct Trial<'a> {
    pub facts: Facts<'a>,
    pub view: Option<&'a RaftView>,
    /// The pods that have the image.
    pub updated: BTreeSet<Ordinal>,
}

impl<'a> Trial<'a> {
    pub fn new(group: &'a Group, spec: &'a ValidatedCluster, image: &str) -> Self {
        let facts = Facts {
            cluster: spec,
            ..group.facts()
        };
        // An admission webhook may have rewritten a pod's own field.
        let expected = statefulset::value_hash(&ValidatedCluster {
            image: image.to_owned(),
            ..spec.clone()
        });
        let set = facts.observed.statefulset.as_ref();
        let live = set
            .filter(|_| live_image(facts.observed) == Some(image))
            .and_then(|set| set.spec.as_ref()?.template.metadata.as_ref())
            .and_then(|metadata| metadata.annotations.as_ref()?.get(labels::TEMPLATE_HASH));
        let updated = facts.observed.pods.iter().filter(|(ordinal, pod)| {
            pod.image.as_deref() == Some(image)
                || facts.annotation(**ordinal, labels::VALUE_HASH) == Some(&expected)
                || (live.is_some() && pod.template_hash.as_ref() == live)
        });
        Self {
            facts,
            view: group.view.as_ref(),
            updated: updated.map(|(ordinal, _)| *ordinal).collect(),
        }
    }

    /// Whether the group is getting the new image.
    pub fn is_active(&self, rollout: &RolloutStatus) -> bool {
        let is_repaired = rollout.irreversible
            && (self.is_stranded(&rollout.previous_image)
                || live_image(self.facts.observed) == Some(&rollout.image));
        match rollout.phase {
            RolloutPhase::Canary => self.facts.cluster.group == rollout.canary_group || is_repaired,
            RolloutPhase::Spreading => true,
            RolloutPhase::Backup | RolloutPhase::RolledBack | RolloutPhase::Halted => false,
        }
    }

    /// Whether it has no leader, and an image that was never proven may be the cause.
    fn is_stranded(&self, previous: &str) -> bool {
        self.view.is_none() && live_image(self.facts.observed).is_some_and(|live| live != previous)
    }

    /// Whether the first pod may get the image: it is the only one that the group is without.
    pub fn can_begin(&self) -> bool {
        let Some(view) = self.view else { return false };
        let ordinals = 0..self.facts.cluster.replicas;
        let absent = ordinals.filter(|at| !replacement::is_sound(self.facts, view, *at));
        self.updated.is_empty() && absent.count() <= 1
    }

    /// A pod on the new image that the group needs for its quorum. One that is merely starting
    /// counts only while the image has never worked.
    fn missing_voter(&self, rollout: &RolloutStatus) -> Option<Ordinal> {
        let (observed, replicas) = (self.facts.observed, self.facts.cluster.replicas);
        let is_up = |at: &Ordinal| {
            observed.is_member(*at) || observed.pods.get(at).is_some_and(PodView::serves)
        };
        if self.view.is_some() || (0..replicas).filter(is_up).count() as u32 > replicas / 2 {
            return None;
        }
        let is_failing = |pod: &PodView| {
            let waiting = pod.waiting.as_deref().unwrap_or_default();
            !pod.running && (pod.started || IMAGE_ERRORS.iter().any(|one| waiting.starts_with(one)))
        };
        let mut down = self.updated.iter().copied().filter(|at| !is_up(at));
        down.find(|at| {
            let pod = &observed.pods[at];
            !pod.terminating && (rollout.verified.is_empty() || is_failing(pod))
        })
    }
}

/// The result of the checks, from best to worst.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Check {
    Passed,
    /// Further pods have to restart.
    Restarting,
    /// Waiting for something else that the image is not responsible for.
    Pending(String),
    /// A failure unless it ends within the timeout.
    Failing(String),
    Failed(String),
}

/// A new rollout, once every group has a leader, or at once if it may cure a group that has none.
/// `trials` are about the previous image, and `earlier` is an unfinished rollout that it replaces.
pub(super) fn begin(
    trials: &[Trial<'_>],
    previous_image: &str,
    earlier: Option<&RolloutStatus>,
    backup: Option<String>,
) -> Option<RolloutStatus> {
    let stranded = trials.iter().rfind(|one| one.is_stranded(previous_image));
    let is_abandoned =
        |one: &Trial<'_>| live_image(one.facts.observed) != Some(&one.facts.cluster.image);
    let irreversible = stranded.is_some_and(is_abandoned)
        || earlier.is_some_and(|one| one.irreversible || one.phase == RolloutPhase::Halted);
    let is_urgent = irreversible || stranded.is_some();
    if !is_urgent && trials.iter().any(|one| one.view.is_none()) {
        return None;
    }
    // Group 0 goes last, because all groups depend on it.
    let canary = stranded.or(trials.last())?.facts.cluster;
    let old_reports = trials.iter().flat_map(|trial| {
        let ordinals = trial.updated.iter();
        ordinals.filter_map(|ordinal| trial.facts.observed.report(*ordinal))
    });
    let backup = backup.filter(|_| !is_urgent);
    Some(RolloutStatus {
        phase: match backup {
            Some(_) => RolloutPhase::Backup,
            None => RolloutPhase::Canary,
        },
        image: canary.image.clone(),
        previous_image: previous_image.to_owned(),
        previous_feature_level: old_reports
            .filter_map(|report| Some(i32::from(report.feature_levels?.supported)))
            .max()
            .or(earlier.map(|one| one.previous_feature_level))
            .unwrap_or(0),
        canary_group: canary.group,
        irreversible,
        backup,
        verified: Vec::new(),
        waiting_since: None,
        leader_term: None,
        leader_since: None,
        failure: None,
    })
}

/// Runs the checks of the current phase and records their progress. Applies the timeout.
pub(super) fn check(
    trials: &[Trial<'_>],
    rollout: &mut RolloutStatus,
    policy: ImagePolicy,
    may_restart: bool,
) -> Check {
    let (facts, verified) = (trials[0].facts, rollout.verified.len());
    let mut worst = Check::Passed;
    for trial in trials {
        if !trial.is_active(rollout) {
            continue;
        }
        // Without a way back, the pods may as well have their time.
        if let Some(ordinal) = trial.missing_voter(rollout)
            && rollback_risk(trials, rollout).is_none()
        {
            let pod = trial.facts.pod(ordinal);
            return Check::Failed(format!(
                "the group of pod {pod} lost its quorum while that pod was down"
            ));
        }
        worst = worst.max(check_group(trial, rollout, may_restart));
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

fn check_group(trial: &Trial<'_>, rollout: &mut RolloutStatus, may_restart: bool) -> Check {
    let facts = trial.facts;
    let (new, old): (Vec<Ordinal>, Vec<Ordinal>) =
        (0..facts.cluster.replicas).partition(|ordinal| trial.updated.contains(ordinal));
    let checks = new.iter().map(|at| check_member(trial, *at, rollout));
    let worst = checks.max().unwrap_or(Check::Passed);
    match (worst, trial.view, old.as_slice()) {
        (Check::Passed, Some(view), []) => check_leader(facts, view, rollout),
        (Check::Passed, Some(view), &[last])
            if last == view.leader_ordinal && !new.is_empty() && may_restart =>
        {
            Check::Failing(format!(
                "no pod has taken over from the leader {}",
                facts.pod(last)
            ))
        }
        (Check::Passed, ..) => Check::Restarting,
        (worst, ..) => worst,
    }
}

fn check_member(trial: &Trial<'_>, ordinal: Ordinal, rollout: &mut RolloutStatus) -> Check {
    let facts = trial.facts;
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
    let Some(view) = trial.view else {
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
                && (!trial.updated.contains(other) || rollout.verified.contains(&facts.pod(*other)))
        })
        .peekable();
    // No member is trusted if all restarted at once, so the leader stands in.
    let leader = observed
        .report(view.leader_ordinal)
        .filter(|_| trusted.peek().is_none());
    let mut references = trusted.chain(leader.map(|report| (view.leader_ordinal, report)));
    // A member whose disk is busy reports no checksum.
    let has_checksum = |report: &Report| !report.state_checksum.is_empty();
    let is_comparable = |other: &Report| {
        other.positions.applied == applied && has_checksum(report) && has_checksum(other)
    };
    match references.find(|(_, other)| is_comparable(other)) {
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
pub(super) fn rollback_risk(trials: &[Trial<'_>], rollout: &RolloutStatus) -> Option<String> {
    trials.iter().find_map(|trial| {
        let (facts, observed) = (trial.facts, trial.facts.observed);
        if let Some(risk) = lasting_risk(trial, rollout) {
            return Some(risk);
        }
        let crashed = facts.ordinals().find(|ordinal| {
            trial.updated.contains(ordinal)
                && observed.pods[ordinal].started
                && observed.report(*ordinal).is_none()
        });
        let pod = facts.pod(crashed?);
        // A level rises only once the members run an image that supports it.
        let may_have_risen = !rollout.verified.is_empty() || trial.updated.len() > 1;
        (observed.reports().next().is_none() && may_have_risen)
            .then(|| format!("neither pod {pod} nor its peers report their feature level"))
    })
}

/// The risks that apply to every pod of a group, and not only to one that has crashed.
pub(super) fn lasting_risk(trial: &Trial<'_>, rollout: &RolloutStatus) -> Option<String> {
    if trial.facts.cluster.replicas == 1 {
        return Some("one replica holds the only copy of the data".to_owned());
    }
    if rollout.irreversible {
        return Some("the image that it replaces could not be rolled back either".to_owned());
    }
    let reports = trial.facts.observed.reports();
    let levels = reports.filter_map(|(_, report)| report.feature_levels);
    let level = levels.map(|levels| i32::from(levels.current)).max()?;
    let supported = rollout.previous_feature_level;
    (level > supported).then(|| {
        format!(
            "the data is at feature level {level}, and the previous image supports only {supported}"
        )
    })
}
