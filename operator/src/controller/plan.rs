//! The planner. [`cluster`] plans a whole cluster; the rules here choose at most one step and a hold
//! for one group. Pure: no clock, client or randomness.

use flower_api::{
    capacity::Capacity,
    ids::GroupId,
    report::{ConfigVersion, Disk},
};
use k8s_openapi::jiff::Timestamp;

use super::{
    observe::{
        groups::Group,
        observed::{AppView, AuthView, Observed},
        raft_view::{NoLeader, RaftView},
    },
    validate::ValidatedCluster,
};
use crate::{conditions::Reason, names::Ordinal};
use limits::Limits;

mod app_canary;
pub(super) mod app_growth;
mod app_rollout;
pub mod bootstrap;
mod canary;
mod catch_up;
pub(super) mod cluster;
mod compaction;
pub mod copies;
mod damage;
mod drain;
pub(super) mod expansion;
pub(super) mod exposure;
mod fallback;
mod groups;
mod growth;
pub(crate) mod hibernation;
mod image_rollout;
pub(super) mod limits;
pub(super) mod maintenance;
pub mod membership;
mod memory_scaling;
pub(super) mod origin;
pub mod recovery;
pub(super) mod refusals;
pub(super) mod releases;
pub(super) mod removal;
mod replacement;
pub(super) mod resize;
pub(crate) mod restore;
pub mod rollout;
pub mod scale;
pub(super) mod schedules;
pub(super) mod sources;
pub(super) mod space;
mod specs;
pub(crate) mod spread;
pub(super) mod standby;
pub mod step;
pub(super) mod storage;
pub(super) mod stranded;
pub(crate) mod tasks;
pub(super) mod template;
pub(super) mod tls_default;
pub mod volumes;
pub mod withdrawal;
pub(super) mod work;

pub use crate::conditions::hold::Hold;
pub use step::Step;

/// The plan for one group in one reconciliation.
#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    /// The group that it applies to.
    pub group: GroupId,
    /// Replicas of the StatefulSet, which is not always `spec.replicas`: a member leaves
    /// the configuration before its pod goes.
    pub statefulset_replicas: u32,
    /// The step to take.
    pub step: Step,
    /// The reason for waiting, which is shown even if there is a step.
    pub hold: Option<Hold>,
    /// Objects may be applied.
    pub apply: bool,
    /// Configuration that the step was planned against.
    pub configuration: Option<ConfigVersion>,
    /// When to reconcile again.
    pub requeue: Requeue,
}

impl Plan {
    /// Adds a hold. One that needs attention replaces a routine one, whose cause it may be.
    pub(super) fn prefer_unexpected(&mut self, other: Hold) {
        if !other.reason.is_expected() {
            self.hold.take_if(|hold| hold.reason.is_expected());
        }
        if self.hold.is_none() || !other.reason.is_expected() {
            self.also(Some(other));
        }
    }
    /// Appends another hold's message to the current hold, or sets the hold if there is none.
    pub fn also(&mut self, other: Option<Hold>) {
        let Some(other) = other else { return };
        match &mut self.hold {
            Some(hold) => hold.message += &format!("; also, {}", other.message),
            none => *none = Some(other),
        }
        if self.requeue == Requeue::Later {
            self.requeue = Requeue::Soon;
        }
    }
}

/// When to reconcile again. Events of child objects also trigger a reconciliation, but Raft state
/// must be polled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requeue {
    /// A step was taken, and the next may follow.
    Now,
    /// Waiting for a condition.
    Soon,
    /// The cluster matches its spec.
    Later,
}

/// The decision of one planner rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The rule has nothing to do.
    Pass,
    /// Take this step.
    Do(Step),
    /// Wait, but let later rules act.
    Wait(Hold),
    /// Wait, and skip all later rules.
    Block(Hold),
}

/// The inputs of the planner's rules.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    /// The spec.
    pub cluster: &'a ValidatedCluster,
    /// The observed state.
    pub observed: &'a Observed,
    /// Hash of the pod template that pods should have.
    pub template_hash: &'a str,
}

impl<'a> Facts<'a> {
    /// A pod's name.
    pub fn pod(&self, ordinal: Ordinal) -> String {
        self.cluster.name.pod(self.cluster.group, ordinal)
    }
    /// A claim's name.
    pub fn claim(&self, ordinal: Ordinal) -> String {
        self.cluster.name.claim(self.cluster.group, ordinal)
    }
    /// Ordinals of the wanted pods that exist and are not terminating.
    fn ordinals(self) -> impl Iterator<Item = Ordinal> {
        self.observed
            .pods
            .range(..self.cluster.replicas)
            .filter(|(_, pod)| !pod.terminating)
            .map(|(ordinal, _)| *ordinal)
    }
    pub(crate) fn annotation(self, ordinal: Ordinal, key: &str) -> Option<&'a str> {
        let pod = self.observed.pod_objects.get(&ordinal)?;
        pod.metadata
            .annotations
            .as_ref()?
            .get(key)
            .map(String::as_str)
    }
    pub(crate) fn requested(self, ordinal: Ordinal, key: &str) -> bool {
        self.annotation(ordinal, key) == Some("true")
    }
    /// `None` for nodes that are unreachable, broken, or not of this cluster.
    fn capacity(self, ordinal: Ordinal) -> Option<&'a Capacity> {
        let report = self.observed.report(ordinal)?;
        let ours = report.identity.cluster.as_ref()? == self.observed.status.cluster_id.as_ref()?;
        report.capacity.as_ref().filter(|_| ours)
    }
    fn disk(self, ordinal: Ordinal) -> Option<Disk> {
        self.observed.disk(ordinal)
    }
    /// How long a pod has been ready, or not ready.
    fn readiness_seconds(self, ordinal: Ordinal) -> Option<i64> {
        let status = self.observed.pod_objects.get(&ordinal)?.status.as_ref()?;
        let ready = (status.conditions.iter().flatten()).find(|one| one.type_ == "Ready")?;
        Some(self.seconds_since(ready.last_transition_time.as_ref()?.0))
    }
    fn seconds_since(self, time: Timestamp) -> i64 {
        self.observed.now.as_second() - time.as_second()
    }
}

impl Group {
    pub fn facts(&self) -> Facts<'_> {
        Facts {
            cluster: &self.cluster,
            observed: &self.observed,
            template_hash: &self.template_hash,
        }
    }

    /// Whether the group's members cannot be assessed or changed.
    pub fn is_frozen(&self) -> bool {
        standstill(self.facts(), self.view.as_ref()).is_some()
            || hibernation::is_active(&self.cluster, &self.observed)
            || !matches!(self.observed.auth, AuthView::Present(_))
    }
}

/// Plans one reconciliation of a group that no rollout or maintenance policy restricts.
pub fn plan(facts: Facts<'_>) -> Plan {
    plan_within(facts, &Limits::default())
}

fn plan_within(facts: Facts<'_>, limits: &Limits) -> Plan {
    let Facts {
        cluster, observed, ..
    } = facts;
    let view = RaftView::of(&cluster.name, cluster.group, observed);
    let mut plan = Plan {
        group: cluster.group,
        statefulset_replicas: scale::replicas(facts, view.as_ref().ok()),
        step: Step::None,
        hold: None,
        apply: true,
        configuration: view.as_ref().ok().map(|view| view.configuration.version),
        requeue: Requeue::Later,
    };
    if let Some(hold) = standstill(facts, view.as_ref().ok()) {
        plan.apply = false;
        plan.hold = Some(hold);
        plan.requeue = Requeue::Soon;
        return plan;
    }
    if hibernation::is_active(cluster, observed) {
        return hibernation::plan(plan, observed);
    }
    for verdict in concerns(facts, view.as_ref(), limits) {
        match verdict() {
            Verdict::Pass => {}
            Verdict::Do(step) => {
                plan.step = step;
                break;
            }
            Verdict::Wait(hold) => {
                plan.hold.get_or_insert(hold);
            }
            Verdict::Block(hold) => {
                plan.hold = Some(hold);
                break;
            }
        }
    }
    // Poll during a catch-up or a deployment, to report its progress.
    let sending = view.is_ok_and(|view| catch_up::is_under_way(facts, &view));
    let deploying = observed
        .reports()
        .filter_map(|(_, report)| report.partitioning.as_ref())
        .any(|counts| counts.deploying > 0);
    plan.requeue = match (&plan.step, &plan.hold) {
        (Step::None, None) if !sending && !deploying => Requeue::Later,
        (Step::None, _) => Requeue::Soon,
        _ => Requeue::Now,
    };
    plan
}

/// The planner's rules, in order of priority.
fn concerns<'a>(
    facts: Facts<'a>,
    view: Result<&'a RaftView, &'a NoLeader>,
    limits: &'a Limits,
) -> Vec<Box<dyn FnOnce() -> Verdict + 'a>> {
    let mut all: Vec<Box<dyn FnOnce() -> Verdict + 'a>> = vec![
        Box::new(move || auth(facts)),
        Box::new(move || storage::recreating(facts)),
        Box::new(move || admission(facts)),
        Box::new(move || groups::identity(facts)),
        Box::new(move || match view {
            Ok(_) => Verdict::Pass,
            Err(_) => copies::fork(facts),
        }),
        Box::new(move || bootstrap::identity(facts)),
        Box::new(move || expansion::remount(facts, view.ok())),
        Box::new(move || storage::discard_unbound(facts, view.ok())),
    ];
    match view {
        Err(none) => {
            // Restarting a pod that cannot start on an old template is harmless, so a corrected
            // template must reach it even without a leader.
            all.push(Box::new(move || rollout::stuck_within(facts, None, limits)));
            all.push(Box::new(move || rollout::abandoned(facts, limits)));
            all.push(Box::new(move || bootstrap::bootstrap(facts, none)));
        }
        Ok(view) => {
            all.push(Box::new(move || membership::settled(view)));
            all.push(Box::new(move || recovery::note(facts, view)));
            all.push(Box::new(move || membership::replace(facts, view)));
            all.push(Box::new(move || membership::drop_learners(facts, view)));
            all.push(Box::new(move || volumes::wipe(facts, view)));
            all.push(Box::new(move || {
                rollout::stuck_within(facts, Some(view), limits)
            }));
            all.push(Box::new(move || stranded::replace(facts, view, limits)));
            all.push(Box::new(move || stranded::find_sender(facts, view, limits)));
            all.push(Box::new(move || membership::join(facts, view)));
            all.push(Box::new(move || membership::promote(facts, view)));
            all.push(Box::new(move || damage::replace(facts, view, limits)));
            all.push(Box::new(move || membership::form(facts, view)));
            all.push(Box::new(move || deploy(facts, view, limits)));
            all.push(Box::new(move || {
                stranded::try_template(facts, view, limits)
            }));
            all.push(Box::new(move || scale::shrink(facts, view)));
            all.push(Box::new(move || volumes::leftovers(facts, view)));
            all.push(Box::new(move || rollout::next_within(facts, view, limits)));
            all.push(Box::new(move || groups::registration(facts, view)));
            all.push(Box::new(move || membership::missing(facts, view)));
            all.push(Box::new(move || release(facts, view)));
            all.push(Box::new(move || resize::progress(facts, &limits.oversized)));
            all.push(Box::new(move || {
                limits.on_replacement(storage::next(facts, view), Reason::VolumeChangeBlocked)
            }));
            all.push(Box::new(move || put_off(facts, view, limits)));
            all.push(Box::new(move || {
                limits.on_replacement(compaction::next(facts, view), Reason::CompactionBlocked)
            }));
        }
    }
    all
}

/// A hold that forbids all changes, if there is one.
pub(super) fn standstill(facts: Facts<'_>, view: Option<&RaftView>) -> Option<Hold> {
    let cluster = facts.cluster;
    // Use every member's report, because a stale spec must not be applied without a leader either.
    let reported = facts
        .observed
        .reports()
        .filter_map(|(_, report)| report.owner.as_ref())
        .chain(view.and_then(|view| view.owner.as_ref()))
        .filter(|owner| owner.uid == cluster.uid)
        .max_by_key(|owner| owner.generation);
    if let Some(owner) = reported.filter(|owner| owner.generation > cluster.generation) {
        return Some(Hold::new(
            Reason::NewerSpecSeen,
            format!(
                "the group has seen generation {} of this FlowerCluster, but the object is at generation {}, probably because etcd was restored from a backup; apply the current spec and update it until its generation has caught up",
                owner.generation, cluster.generation
            ),
        ));
    }
    if facts.cluster.paused {
        return Some(Hold::new(
            Reason::Paused,
            "reconciliation is paused; set spec.paused to false to resume",
        ));
    }
    let foreign = &facts.observed.foreign;
    let hint = match foreign
        .iter()
        .any(|name| name.starts_with("ServiceAccount "))
    {
        true => ". To use the existing ServiceAccount, name it in spec.pod.serviceAccountName",
        false => "",
    };
    (!foreign.is_empty()).then(|| {
        Hold::new(
            Reason::ForeignObject,
            format!(
                "{} already exists and does not belong to this FlowerCluster (uid {}); delete or rename it, or wait for garbage collection if it belonged to a deleted FlowerCluster of this name{hint}",
                foreign.join(", "),
                facts.cluster.uid
            ),
        )
    })
}

fn admission(facts: Facts<'_>) -> Verdict {
    match &facts.observed.pod_rejected {
        Some(why) => Verdict::Wait(Hold::new(Reason::PodRejected, why)),
        None => Verdict::Pass,
    }
}

fn auth(facts: Facts<'_>) -> Verdict {
    let secret = &facts.cluster.auth_secret;
    match &facts.observed.auth {
        AuthView::Present(_) => Verdict::Pass,
        // This reconciliation recreates the Secret. Running nodes still have the previous tokens.
        AuthView::Missing if facts.cluster.generate_auth => {
            let known = facts.observed.group(facts.cluster.group);
            match known.is_some_and(|group| group.bootstrapped) {
                false => Verdict::Pass,
                true => Verdict::Block(Hold::new(
                    Reason::AuthSecretMissing,
                    format!(
                        "Secret {secret} is missing and is being recreated with new tokens; pods load them within about two minutes, after which clients must use them"
                    ),
                )),
            }
        }
        AuthView::Missing => Verdict::Block(Hold::new(
            Reason::AuthSecretMissing,
            format!(
                "Secret {secret} (spec.auth.secretName) does not exist; create it with the keys client, admin and peer, with one token per line"
            ),
        )),
        AuthView::Unaccepted => Verdict::Block(Hold::new(
            Reason::AuthSecretInvalid,
            format!(
                "pods reject the admin tokens in Secret {secret}, so the leader is unknown; pods load a changed Secret within about two minutes. If this persists, add the previous token to the admin key on its own line"
            ),
        )),
        AuthView::Invalid(why) => Verdict::Block(Hold::new(
            Reason::AuthSecretInvalid,
            format!(
                "Secret {secret} is invalid: {why}; it needs the keys client, admin and peer, with one token per line"
            ),
        )),
    }
}

/// The hash of the bundle to deploy, if any. An active bundle is redeployed if the group has not
/// recorded its manager, because the group would otherwise accept manual deployments.
fn undeployed<'a>(facts: Facts<'a>, view: &RaftView) -> Option<&'a String> {
    let manager = facts.cluster.app_manager();
    let unmanaged = manager.is_some() && manager != view.managed_by;
    match &facts.observed.app {
        AppView::Bundle {
            hash,
            refused: None,
        } if view.formed && (unmanaged || view.deployment.as_ref() != Some(hash)) => Some(hash),
        _ => None,
    }
}

fn deploy(facts: Facts<'_>, view: &RaftView, limits: &Limits) -> Verdict {
    let Some(hash) = undeployed(facts, view) else {
        return Verdict::Pass;
    };
    match view.build.as_ref().filter(|build| build.hash == *hash) {
        // The bundle activates when its backfill completes.
        Some(build) => Verdict::Wait(Hold::new(Reason::Building, build.to_string())),
        None if limits.defers_deployment || facts.observed.put_off.is_some() => Verdict::Pass,
        None => Verdict::Do(Step::Deploy { hash: hash.clone() }),
    }
}

/// Allows manual deployments again once `spec.app` is removed. The group rejects them while it has
/// a ConfigMap recorded as the manager.
fn release(facts: Facts<'_>, view: &RaftView) -> Verdict {
    match (&facts.observed.app, &view.managed_by) {
        (AppView::Unmanaged, Some(_)) if facts.cluster.is_first_group() => {
            Verdict::Do(Step::ReleaseApp)
        }
        _ => Verdict::Pass,
    }
}

/// Reports a deferred deployment. This rule comes last, because any other hold is more informative.
fn put_off(facts: Facts<'_>, view: &RaftView, limits: &Limits) -> Verdict {
    match (undeployed(facts, view), &facts.observed.put_off) {
        (Some(_), Some(why)) if !limits.defers_deployment => {
            Verdict::Wait(Hold::new(Reason::NodeRefused, why.clone()))
        }
        _ => Verdict::Pass,
    }
}
