//! Computes the status from the observed state and the step's outcome, and writes it if it changed.
//! The computation is pure. It omits log positions and lag, or every database write would trigger a
//! reconciliation.

mod advice;
pub(super) mod backup;
pub(super) mod failover;
mod files;
pub mod footprint;
pub mod health;
mod kept;
mod keys;
mod measure;
mod merge;
mod notices;
pub(super) mod outlook;
mod progress;
pub(super) mod protection;
mod rebuild;
mod recommendation;
pub mod refused;
pub(super) mod report;
pub(super) mod restore;
pub(super) mod risks;
pub(super) mod setup;
mod standby;
mod tls;

use flower_api::{
    ids::MemberId,
    report::{Lifecycle, Report, Role},
};
use k8s_openapi::jiff::Timestamp;

use super::{
    execute::act::StepOutcome,
    observe::{
        observed::{AppView, NodeView, Observed},
        raft_view::RaftView,
    },
    plan::{Hold, Plan, Step, copies, restore::restored_groups},
    validate::{Refusal, ValidatedCluster},
};
use crate::{
    amount,
    conditions::{self, DesiredCondition, Reason, Type},
    crd::{
        FlowerClusterStatus,
        status::{AppStatus, GroupStatus, MemberState, MemberStatus, PlanStatus},
    },
    labels,
    names::Ordinal,
};

pub use super::execute::save::write;

/// The length of `status.app.previousHashes`.
const PREVIOUS_BUNDLES: usize = 5;

/// The inputs of one group's status.
pub struct Inputs<'a> {
    /// Spec.
    pub cluster: &'a ValidatedCluster,
    /// Observed state, before the step.
    pub observed: &'a Observed,
    /// The leader's view, before the step.
    pub view: Option<&'a RaftView>,
    /// Plan.
    pub plan: &'a Plan,
    /// The step's outcome.
    pub acted: &'a StepOutcome,
    /// Current time.
    pub now: Timestamp,
}

impl Inputs<'_> {
    fn leader_report(&self) -> Option<&Report> {
        self.observed.report(self.view?.leader_ordinal)
    }
}

/// The status of a single-group cluster after a reconciliation.
pub fn compute(old: &FlowerClusterStatus, inputs: &Inputs<'_>) -> FlowerClusterStatus {
    compute_all(old, std::slice::from_ref(inputs), None)
}

/// The status after a reconciliation, from the inputs of all groups in order. `app_hold` is the
/// reason for which a rollout keeps the bundle from the cluster.
pub(super) fn compute_all(
    old: &FlowerClusterStatus,
    all: &[Inputs<'_>],
    app_hold: Option<&Hold>,
) -> FlowerClusterStatus {
    let inputs = &all[0];
    let cluster = inputs.cluster;
    let observed: Vec<&Observed> = all.iter().map(|one| one.observed).collect();
    let mut status = old.clone();
    status.observed_generation = Some(cluster.generation);
    if status.image.is_none() && inputs.observed.has_run(&cluster.image) {
        status.image = Some(cluster.image.clone());
    }
    status.selector = Some(labels::text(&labels::selector(&cluster.name)));
    let pods = || observed.iter().flat_map(|one| one.pods.values());
    status.replicas = count(pods().count());
    let sizes = observed.iter().map(|one| one.pods.len());
    let furthest = sizes.max_by_key(|size| size.abs_diff(cluster.replicas as usize));
    status.replicas_per_group = count(furthest.unwrap_or(0));
    status.ready_replicas = count(pods().filter(|pod| pod.serves()).count());
    let claims = observed.iter().flat_map(|one| one.claims.values());
    let capacities = claims.filter_map(|claim| claim.capacity.clone());
    status.storage = capacities.min_by_key(|size| amount::milli(size));
    let oom_kills = all.iter().flat_map(new_oom_kills).count();
    status.oom_kills = old.oom_kills.saturating_add(count(oom_kills));
    status.group_count = count(all.len());
    status.groups = all.iter().map(|one| group(old, one)).collect();
    let leaders = status.groups.iter().filter_map(|one| one.leader.clone());
    status.leaders = leaders.reduce(|list, pod| format!("{list},{pod}"));
    status.app = app(inputs);
    status.footprint = footprint::of_groups(old.footprint.as_ref(), &observed, inputs.now);
    outlook::update(old, &mut status, all);
    status.tls = tls::status(all);
    if inputs.plan.apply {
        status.restored_groups = restored_groups(cluster, inputs.observed);
    }
    status.plan = merge::plan(all);
    let mut wanted = merge::conditions(all, &status);
    let deployed = wanted.iter_mut().find(|one| one.type_ == Type::AppDeployed);
    if let Some((deployed, hold)) = deployed.zip(app_hold) {
        (deployed.status, deployed.reason) = (false, hold.reason);
        deployed.message.clone_from(&hold.message);
    }
    standby::adjust(&mut wanted, all);
    let says = |type_, is| {
        wanted
            .iter()
            .any(|one| one.type_ == type_ && one.status == is)
    };
    let complete = says(Type::Ready, true) && says(Type::Progressing, false);
    if inputs.plan.apply && complete && status.rollout.is_none() && status.maintenance.is_none() {
        // Record the image only once all pods run it, because it stays in use if the spec stops
        // naming one. Removing an image that cannot be pulled from the spec then reverts to this
        // one.
        status.image = Some(cluster.image.clone());
    }
    for one in wanted {
        conditions::set(&mut status.conditions, one, cluster.generation, inputs.now);
    }
    backup::update(&mut status, all);
    kept::update(&mut status, all);
    files::update(&mut status, all);
    notices::update(&mut status, all);
    if inputs.observed.app == AppView::Unmanaged {
        conditions::unset(&mut status.conditions, Type::AppDeployed);
    }
    standby::prune(&mut status, all);
    progress::update(&mut status, cluster.generation, inputs.now);
    status
}

/// The status for a rejected spec when the cluster cannot be observed. Known values are kept.
pub fn refused(
    old: &FlowerClusterStatus,
    generation: i64,
    refusal: &Refusal,
    now: Timestamp,
) -> FlowerClusterStatus {
    let mut status = old.clone();
    status.observed_generation = Some(generation);
    let wanted = |type_, reason| DesiredCondition {
        type_,
        status: false,
        reason,
        message: refusal.message.clone(),
    };
    for one in [
        wanted(Type::Accepted, refusal.reason),
        wanted(Type::Ready, Reason::NotAccepted),
    ] {
        conditions::set(&mut status.conditions, one, generation, now);
    }
    status.plan = Some(PlanStatus {
        step: None,
        hold: Some(refusal.reason.as_str()),
        message: Some(refusal.message.clone()),
    });
    progress::update(&mut status, generation, now);
    status
}

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

/// The hold to show. One from executing the step takes precedence over the planned one.
fn hold(inputs: &Inputs<'_>) -> Option<Hold> {
    match inputs.acted {
        StepOutcome::Held(hold) => Some(hold.clone()),
        StepOutcome::Stale(why) => Some(Hold::new(Reason::NewerSpecSeen, why.clone())),
        StepOutcome::Nothing
        | StepOutcome::Done
        | StepOutcome::Saved(_)
        | StepOutcome::BundleRefused(_) => inputs.plan.hold.clone(),
    }
}

fn plan_status(inputs: &Inputs<'_>, hold: Option<&Hold>) -> Option<PlanStatus> {
    let step = (inputs.plan.step != Step::None).then(|| inputs.plan.step.to_string());
    if step.is_none() && hold.is_none() {
        return None;
    }
    Some(PlanStatus {
        message: hold.map(|hold| hold.message.clone()),
        hold: hold.map(|hold| hold.reason.as_str()),
        step,
    })
}

fn group(old: &FlowerClusterStatus, inputs: &Inputs<'_>) -> GroupStatus {
    let cluster = inputs.cluster;
    let mut group = old.group(cluster.group).cloned().unwrap_or_default();
    group.group = cluster.group;
    if let Some(view) = inputs.view {
        // Before its identity is saved, the group may be that of a deleted FlowerCluster.
        let ours = old.cluster_id.is_some()
            && inputs
                .leader_report()
                .is_some_and(|report| report.identity.cluster == old.cluster_id);
        group.bootstrapped |= ours;
        group.formed |= ours && view.formed;
        group.term = Some(view.term);
        group.voters = count(view.voters().len());
    }
    group.leader = inputs
        .view
        .map(|view| cluster.name.pod(cluster.group, view.leader_ordinal));
    if let Some(counts) = inputs
        .leader_report()
        .and_then(|report| report.partitioning.as_ref())
    {
        group.partitions = count(counts.partitions as usize);
        group.deploying_partitions = count(counts.deploying as usize);
        group.failed_partitions = count(counts.failed as usize);
    }
    group.registered = inputs
        .observed
        .topology
        .has(cluster.group)
        .unwrap_or(group.registered);
    group.plan = plan_status(inputs, hold(inputs).as_ref()).filter(|_| cluster.groups > 1);
    let before = std::mem::replace(&mut group.members, members(inputs));
    rebuild::update(&mut group, &before, inputs);
    group.fork = copies::fork_status(cluster, inputs.observed, inputs.view.is_some());
    group
}

fn members(inputs: &Inputs<'_>) -> Vec<MemberStatus> {
    let observed = inputs.observed;
    let mut ordinals: Vec<Ordinal> = observed.pods.keys().copied().collect();
    match inputs.view {
        Some(view) => ordinals.extend(view.ordinals.values()),
        // Without a leader, only the StatefulSet says which pods are missing.
        None => ordinals.extend(0..observed.statefulset_replicas().unwrap_or(0)),
    }
    ordinals.sort_unstable();
    ordinals.dedup();
    ordinals
        .into_iter()
        .map(|ordinal| member(inputs, ordinal))
        .collect()
}

fn member(inputs: &Inputs<'_>, ordinal: Ordinal) -> MemberStatus {
    let report = inputs.observed.report(ordinal);
    let reported = report.and_then(|report| report.identity.member);
    let configured = inputs
        .view
        .and_then(|view| view.member_at(ordinal, reported));
    let id = reported.or(configured);
    let oom_killed = inputs
        .observed
        .pods
        .get(&ordinal)
        .and_then(|pod| pod.oom_killed);
    let state = match (inputs.observed.nodes.get(&ordinal), report) {
        (_, Some(report)) => match report.identity.lifecycle {
            Lifecycle::Uninitialized => MemberState::Uninitialized,
            Lifecycle::Joining => MemberState::Joining,
            Lifecycle::Member => MemberState::Member,
            Lifecycle::Removed => MemberState::Removed,
            Lifecycle::Broken => MemberState::Broken,
        },
        (Some(NodeView::Unreachable { .. }), _) => MemberState::Unreachable,
        _ => MemberState::Pending,
    };
    MemberStatus {
        pod: inputs.cluster.name.pod(inputs.cluster.group, ordinal),
        member: id,
        role: role(inputs, report.map(|report| report.role), id).to_owned(),
        state,
        caught_up: match (inputs.view, id) {
            (Some(view), Some(id)) => view.caught_up(id),
            _ => false,
        },
        version: (inputs.observed.version(inputs.cluster, ordinal)).map(str::to_owned),
        last_oom_kill: oom_killed
            .max(recorded_oom_kill(inputs, ordinal))
            .map(|at| at.to_string()),
    }
}

fn recorded_oom_kill(inputs: &Inputs<'_>, ordinal: Ordinal) -> Option<Timestamp> {
    let cluster = inputs.cluster;
    let pod = cluster.name.pod(cluster.group, ordinal);
    let members = &inputs.observed.group(cluster.group)?.members;
    let member = members.iter().find(|member| member.pod == pod)?;
    member.last_oom_kill.as_ref()?.parse().ok()
}

/// Pods with an OOM kill that the saved status has not counted yet.
pub(super) fn new_oom_kills(inputs: &Inputs<'_>) -> Vec<String> {
    inputs
        .observed
        .pods
        .iter()
        .filter(|(ordinal, pod)| pod.oom_killed > recorded_oom_kill(inputs, **ordinal))
        .map(|(ordinal, _)| inputs.cluster.name.pod(inputs.cluster.group, *ordinal))
        .collect()
}

fn role(inputs: &Inputs<'_>, reported: Option<Role>, id: Option<MemberId>) -> &'static str {
    let Some(view) = inputs.view else {
        // Candidates come and go while there is no leader.
        return match reported {
            Some(Role::Learner) => "Learner",
            Some(Role::Follower | Role::Candidate | Role::Leader) => "Follower",
            Some(Role::None) | None => "None",
        };
    };
    match id {
        Some(id) if id == view.leader => "Leader",
        Some(id) if view.voters().contains(&id) => "Follower",
        Some(id) if view.configuration.members.contains_key(&id) => "Learner",
        _ => "None",
    }
}

fn app(inputs: &Inputs<'_>) -> Option<AppStatus> {
    let runs = inputs.view.and_then(|view| view.deployment.clone());
    let before = inputs.observed.status.app.clone().unwrap_or_default();
    let wanted = match &inputs.observed.app {
        AppView::Bundle { hash, .. } => Some(hash.clone()),
        AppView::Unmanaged | AppView::Unusable { .. } => None,
    };
    let mut app = AppStatus {
        wanted_hash: wanted,
        ..before
    };
    if let Some(active) = runs.filter(|hash| app.hash.as_ref() != Some(hash)) {
        let history = &mut app.previous_hashes;
        match history.iter().position(|hash| *hash == active) {
            // The bundles that a revert has abandoned are no longer trusted.
            Some(position) => history.truncate(position),
            None => history.extend(app.hash.take()),
        }
        history.drain(..history.len().saturating_sub(PREVIOUS_BUNDLES));
        app.hash = Some(active);
    }
    (app != AppStatus::default()).then_some(app)
}
