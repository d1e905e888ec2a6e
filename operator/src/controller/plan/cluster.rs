//! The planner of a whole cluster: one pure function from observations to steps.
//!
//! It advances the operations that span groups, derives each group's spec and [`Limits`] from them,
//! and applies the rules of [`plan`](super) to every group. The progress of an operation is part of
//! the planned status, which is saved before anything acts on it, so an operator can stop at any point.

use flower_api::{
    admin::AdminError,
    backup::{
        Job,
        moved::MarkMoved,
        standby::{FollowerStatus, PromotionKind},
    },
    growth::Growth,
    partitions::{CanaryInfo, CanaryList, Shrunk},
};
use k8s_openapi::jiff::Timestamp;

use super::{
    Facts, Hold, Plan, Requeue, Step, app_growth, app_rollout, drain, fallback, groups,
    hibernation,
    image_rollout::{self, Assignment},
    limits::Limits,
    maintenance, memory_scaling, refusals, releases, removal, resize, restore, specs, spread,
    standby,
    tasks::{self, Task},
    template,
    work::{self, PendingChange, WorkKind},
};
use crate::{
    conditions::Reason,
    controller::{
        build::statefulset,
        observe::{
            archives::StandbyStores, fallback::Fallback, groups::Group, references::Unresolved,
            sources::SourceKeys,
        },
        validate::ValidatedCluster,
    },
    crd::{FlowerCluster, FlowerClusterStatus},
};

/// Everything that one reconciliation knows.
pub(in crate::controller) struct ClusterState {
    /// The spec and the saved status.
    pub object: FlowerCluster,
    /// Indexed by group number, and never empty.
    pub groups: Vec<Group>,
    /// The groups that have left the cluster, until their objects are deleted.
    pub removed: Vec<Group>,
    pub source_keys: SourceKeys,
    /// The hold of the TLS Secret.
    pub tls: Option<Hold>,
    pub responses: Responses,
    /// In whole seconds, as the API server stores times.
    pub now: Timestamp,
}

impl ClusterState {
    /// A state that has only the groups' observations.
    pub fn new(object: FlowerCluster, groups: Vec<Group>, now: Timestamp) -> Self {
        Self {
            object,
            groups,
            removed: Vec::new(),
            source_keys: SourceKeys::default(),
            tls: None,
            responses: Responses::default(),
            now: Timestamp::from_second(now.as_second()).unwrap_or(now),
        }
    }

    /// Whether some group cannot be assessed or changed.
    pub fn is_frozen(&self) -> bool {
        self.groups.iter().any(Group::is_frozen)
    }
}

/// A step that concerns the whole cluster. The planner asks for each at most once per state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::controller) enum ClusterRequest {
    /// Close, open and unregister groups, so that this many remain.
    Shrink(u32),
    /// Delete the objects of [`ClusterState::removed`].
    DeleteGroups,
    InspectCanaries(Vec<String>),
    StartCanaries(Vec<String>),
    StopCanaries,
    /// Ask what the wanted bundle would add to the stored data.
    PredictGrowth,
    /// Start or poll a snapshot of this name in every group.
    BackUp(String),
    /// List the stores of a standby.
    ListStores,
    /// Start or poll the follower of every group.
    Follow(Option<PromotionKind>),
    /// Set or clear the mark in the archive of the leader of each of these groups.
    MarkMoved(Vec<(usize, MarkMoved)>),
}

/// The results of the requests so far.
#[derive(Default)]
pub(in crate::controller) struct Responses {
    pub shrink: Option<Result<Shrunk, AdminError>>,
    /// The error is the API server's refusal.
    pub deletion: Option<Result<(), Hold>>,
    pub inspection: Option<Inspection>,
    pub start: Option<Result<CanaryList, AdminError>>,
    pub stop: Option<Result<(), AdminError>>,
    pub growth: Option<Result<Growth, AdminError>>,
    pub stores: Option<StandbyStores>,
    /// Whether [`ClusterRequest::MarkMoved`] was sent, whatever its outcome.
    pub has_marked: bool,
    /// By group. An error is a reason to wait.
    pub backups: Option<Vec<Result<Job, String>>>,
    /// By group.
    pub followers: Option<Vec<Result<FollowerStatus, AdminError>>>,
}

/// The canaries that responded, and the error if some did not.
pub(in crate::controller) struct Inspection {
    pub partitions: Vec<CanaryInfo>,
    pub error: Option<AdminError>,
}

/// The plan for a cluster, carried out in the order of the fields.
#[derive(Default)]
pub(in crate::controller) struct ClusterPlan {
    /// The status to save first.
    pub status: FlowerClusterStatus,
    /// The events that announce its changes.
    pub events: Vec<(Reason, String)>,
    pub warnings: Vec<(Reason, String)>,
    /// The status has changed the groups or their memory limit, so they must be observed again.
    /// The rest of the plan is empty.
    pub is_partial: bool,
    /// To be sent before the groups' steps. The cluster is then planned again, with the response.
    pub request: Option<ClusterRequest>,
    /// The hash of a bundle that the canaries have refused, and the reason.
    pub refused_bundle: Option<(String, String)>,
    /// The holds of the operations that span groups. The groups' plans include these.
    pub holds: Vec<Hold>,
    /// Why the wanted bundle is kept from the cluster.
    pub app: Option<Hold>,
    /// The hold for pods that are too old, or for a variable that the wanted image refuses.
    pub release: Option<Hold>,
    /// Either of those keeps a part of the spec from the pods.
    pub is_withheld: bool,
    pub groups: Vec<GroupPlan>,
    /// All that remains to be done to pods and volumes.
    pub work: Vec<PendingChange>,
}

impl ClusterPlan {
    /// An earlier request goes first.
    pub(super) fn ask(&mut self, request: ClusterRequest) {
        self.request.get_or_insert(request);
    }

    pub(super) fn wait(&mut self, reason: Reason, message: impl Into<String>) {
        self.holds.push(Hold::new(reason, message));
    }

    /// The parts of the spec that will not be carried out.
    pub fn refusals(&self, state: &ClusterState) -> Vec<String> {
        refusals::of(state, self)
    }

    /// Whether any group has a step or a task.
    pub fn acts_on_groups(&self) -> bool {
        let acts = |one: &GroupPlan| one.plan.step != Step::None || !one.tasks.is_empty();
        self.groups.iter().any(acts)
    }
}

/// The plan for one group.
pub(in crate::controller) struct GroupPlan {
    /// The spec to apply now, which lags behind the wanted one during a staged change.
    pub spec: ValidatedCluster,
    pub template_hash: String,
    /// The StatefulSet keeps its template, and takes only the image of `spec`.
    pub is_pinned: bool,
    /// The last template that ran, while the pods change to another.
    pub fallback: Option<Fallback>,
    pub limits: Limits,
    pub plan: Plan,
    /// Replaces `plan` in the status if the group refuses the bundle that it deploys.
    pub without_deployment: Option<Plan>,
    pub tasks: Vec<Task>,
    /// Why the plan's step cannot be taken.
    pub obstacle: Option<Hold>,
    /// The step restores one lost group into its running cluster.
    pub rejoins: bool,
    /// Its disruption budget lets unready pods go.
    pub is_drainable: bool,
}

impl GroupPlan {
    /// The template that the StatefulSet has gone back to, because the wanted one was unschedulable.
    pub fn reverted(&self) -> Option<&Fallback> {
        self.fallback.as_ref().filter(|it| it.rejected.is_some())
    }

    fn facts<'a>(&'a self, group: &'a Group) -> Facts<'a> {
        Facts {
            cluster: &self.spec,
            observed: &group.observed,
            template_hash: &self.template_hash,
        }
    }
}

/// Plans one reconciliation.
pub(in crate::controller) fn plan(state: &ClusterState) -> ClusterPlan {
    let mut plan = ClusterPlan {
        status: state.object.status.clone().unwrap_or_default(),
        ..ClusterPlan::default()
    };
    plan.status.tls_was_disabled |= state.object.spec.disable_tls;
    removal::advance(state, &mut plan);
    if !plan.is_partial {
        memory_scaling::advance(state, &mut plan);
    }
    let standby = (!plan.is_partial).then(|| standby::advance(state, &mut plan));
    if plan.is_partial {
        plan.request = None;
        return plan;
    }
    app_rollout::advance(state, &mut plan);
    app_growth::advance(state, &mut plan);
    let mut wanted = specs::wanted(state, &mut plan);
    let guard = releases::guard(state, &wanted[0]);
    if let Some(image) = &guard.kept_image {
        for spec in &mut wanted {
            spec.image.clone_from(image);
        }
    }
    let staged = specs::staged(state, &wanted);
    let permission = maintenance::permission(state, &wanted[0]);
    let may_restart = permission.is_granted() && !guard.halts_rollout();
    let assignments = image_rollout::advance(state, &staged, may_restart, &mut plan);
    let mut governed = Vec::new();
    let each = state.groups.iter().zip(wanted).zip(staged).zip(assignments);
    for (((group, mut wanted), mut staged), assignment) in each {
        let Assignment {
            image,
            final_image,
            mut limits,
        } = assignment;
        (staged.image, wanted.image) = (image, final_image);
        limits.defers_deployment = plan.app.is_some();
        limits.defers_restarts = !permission.is_granted();
        limits.pins_template = guard.pins_templates;
        if guard.protects_pods {
            limits.protected = group.observed.pods.keys().copied().collect();
        }
        let is_final = wanted == staged;
        let mut planned = plan_group(group, staged, limits);
        let is_new = group.observed.statefulset.is_none() && group.observed.claims.is_empty();
        // There is no template to keep, and the spec's might not start.
        let is_postponed = is_new && guard.hold.is_some();
        if is_postponed {
            (planned.plan.apply, planned.plan.step) = (false, Step::None);
            planned.tasks.clear();
        }
        plan.is_withheld |= guard.refuses_image || planned.is_pinned || is_postponed;
        let mut remaining = remaining_work(group, &planned, (!is_final).then_some(wanted));
        remaining.retain(|change| {
            !(guard.halts_rollout() && matches!(change.kind, WorkKind::Restart(_)))
        });
        if permission.is_granted() || planned.limits.defers_restarts {
            governed.extend(remaining.iter().cloned());
        }
        plan.work.extend(remaining);
        plan.groups.push(planned);
    }
    coordinate(state, &mut plan.groups);
    standby::moved::mark(state, &mut plan);
    maintenance::report(state, &permission, &governed, &mut plan);
    plan.release = guard.hold;
    plan.holds
        .extend(restore::ignored(&plan.status, &state.groups));
    plan.holds.extend(restore::copying_files(&state.groups));
    add_holds(state, standby, &mut plan);
    plan
}

/// The changes that a group has yet to make. `last` is its final spec, if it is not planned yet.
fn remaining_work(
    group: &Group,
    planned: &GroupPlan,
    last: Option<ValidatedCluster>,
) -> Vec<PendingChange> {
    let last = last.map(|wanted| with_hash(wanted, group, &planned.limits));
    let facts = match &last {
        Some(HashedSpec {
            spec: cluster,
            template_hash,
            ..
        }) => Facts {
            cluster,
            observed: &group.observed,
            template_hash,
        },
        None => planned.facts(group),
    };
    work::remaining(facts, group.view.as_ref(), &planned.limits)
}

/// Gives the groups' plans the holds that concern the whole cluster.
fn add_holds(state: &ClusterState, standby: Option<Hold>, plan: &mut ClusterPlan) {
    for GroupPlan { plan: group, .. } in &mut plan.groups {
        if group
            .hold
            .as_ref()
            .is_some_and(|hold| hold.reason == Reason::Following)
        {
            group.hold.clone_from(&standby);
        }
        for hold in &plan.holds {
            group.prefer_unexpected(hold.clone());
        }
    }
    if let Some(hold) = state.tls.clone() {
        plan.groups[0].plan.prefer_unexpected(hold);
    }
    let Some(hold) = &plan.release else { return };
    for GroupPlan { plan: group, .. } in &mut plan.groups {
        // These reasons describe a state that the user has asked for, and may be waiting for.
        match group.hold.as_ref().map(|hold| hold.reason) {
            Some(Reason::Paused | Reason::Hibernating | Reason::Hibernated | Reason::Following) => {
                group.also(Some(hold.clone()));
            }
            _ => group.prefer_unexpected(hold.clone()),
        }
    }
}

/// A spec with the hash of the template that its pods are to have.
struct HashedSpec {
    spec: ValidatedCluster,
    template_hash: String,
    /// The hash is that of the live template with the spec's image.
    is_pinned: bool,
}

fn with_hash(mut spec: ValidatedCluster, group: &Group, limits: &Limits) -> HashedSpec {
    let pinned = (limits.pins_template)
        .then(|| releases::pinned_hash(&spec, &group.observed))
        .flatten();
    let is_pinned = pinned.is_some();
    spec.equivalent_template =
        pinned.or_else(|| template::equivalent_template(&spec, &group.observed));
    HashedSpec {
        template_hash: statefulset::template_hash(&spec),
        spec,
        is_pinned,
    }
}

/// Plans with the wanted template, or with the last one that ran if that could not be scheduled.
fn plan_group(group: &Group, spec: ValidatedCluster, mut limits: Limits) -> GroupPlan {
    let mut hashed = with_hash(spec, group, &limits);
    let facts = Facts {
        cluster: &hashed.spec,
        observed: &group.observed,
        template_hash: &hashed.template_hash,
    };
    let fallback = fallback::next(facts);
    let reverted = fallback
        .as_ref()
        .and_then(|it| it.hash().zip(it.rejected.as_ref()));
    let Some((hash, rejected)) = reverted else {
        let planned = plan_template(group, hashed, limits);
        // A template that waits for maintenance has replaced nothing yet.
        let is_waiting = planned.limits.defers_template && Fallback::of(&group.observed).is_none();
        let fallback = fallback.filter(|_| !is_waiting);
        return GroupPlan {
            fallback,
            ..planned
        };
    };
    let hold = fallback::hold(facts, rejected);
    let others = group.observed.pods.iter();
    let others =
        others.filter(|(_, pod)| pod.started && pod.template_hash.as_deref() != Some(hash));
    limits.canaries.extend(others.map(|(ordinal, _)| *ordinal));
    hashed.spec.equivalent_template = Some(hash.to_owned());
    hash.clone_into(&mut hashed.template_hash);
    let mut planned = plan_template(group, hashed, limits);
    // These would take the spec's template for the one in effect.
    planned.tasks.retain(|task| {
        use Task::{FinishResize, RecordShape, RecreateStatefulSet, Resize};
        !matches!(
            task,
            Resize(_) | FinishResize(_) | RecordShape(_) | RecreateStatefulSet
        )
    });
    if !planned.spec.hibernated && planned.plan.apply {
        let other = planned.plan.hold.replace(hold);
        (planned.plan).also(other.filter(|other| !other.reason.is_expected()));
    }
    GroupPlan {
        fallback,
        ..planned
    }
}

fn plan_template(group: &Group, hashed: HashedSpec, mut limits: Limits) -> GroupPlan {
    let HashedSpec {
        spec,
        template_hash,
        is_pinned,
    } = hashed;
    let facts = Facts {
        cluster: &spec,
        observed: &group.observed,
        template_hash: &template_hash,
    };
    limits.lift_if_filling(facts);
    let checks = group.checks.clone().unwrap_or_default();
    limits.defers_template = template::must_wait(facts, &limits, &checks.live_template);
    limits.start_obstacle = template::obstacle(facts, &limits, &checks);
    limits.unschedulable.clone_from(&checks.unschedulable);
    limits.oversized = resize::oversized::kept_pods(facts, &checks.hosts);
    limits.cordoned = facts
        .ordinals()
        .filter(|ordinal| spread::is_cordoned(facts, *ordinal, &checks.cordoned))
        .collect();
    let is_drainable = drain::allows_unready_evictions(facts);
    let mut plan = super::plan_within(facts, &limits);
    let mut tasks = tasks::due(facts, group.view.as_ref(), &plan, &checks.failed_expansions);
    tasks.retain(|task| limits.allows_replacement() || !matches!(task, Task::Compact { .. }));
    // The StatefulSet holds the only copy of the template in effect.
    let keeps_template = limits.defers_template || is_pinned;
    tasks.retain(|task| !keeps_template || *task != Task::RecreateStatefulSet);
    // The spec's shape is not that of a pinned template.
    tasks.retain(|task| !(is_pinned && matches!(task, Task::RecordShape(_))));
    let rejoin = restore::rejoin_step(facts, &plan);
    let rejoins = rejoin.is_some();
    if let Some(step) = rejoin {
        (plan.step, plan.hold) = (step, None);
    }
    let obstacle = match &plan.step {
        Step::Bootstrap { .. } | Step::Restore { .. } => checks.survey.and_then(|one| one.hold),
        step if keeps_template => blocked_restart(facts, step, &checks.live_template.unresolved),
        step => blocked_restart(facts, step, &checks.unresolved),
    };
    let without_deployment = matches!(plan.step, Step::Deploy { .. }).then(|| {
        let limits = Limits {
            defers_deployment: true,
            ..limits.clone()
        };
        super::plan_within(facts, &limits)
    });
    GroupPlan {
        spec,
        template_hash,
        is_pinned,
        fallback: None,
        limits,
        plan,
        without_deployment,
        tasks,
        obstacle,
        rejoins,
        is_drainable,
    }
}

/// Keeps a working member whose replacement could not start.
fn blocked_restart(facts: Facts<'_>, step: &Step, unresolved: &[Unresolved]) -> Option<Hold> {
    let (ordinal, verb) = step.gives_up(facts.observed)?;
    let missing = unresolved.iter().find(|one| one.blocks_pods)?;

    let pod = facts.pod(ordinal);
    let message = format!(
        "pod {pod} is not {verb} because its replacement could not start: {}; provide it or correct the spec",
        missing.message
    );
    Some(Hold::new(Reason::ReferenceMissing, message))
}

/// Adds the tasks that depend on other groups. A leader leaves a cordoned node unless its group has
/// a step to take, and leaders are spread only when there is nothing else to do.
fn coordinate(state: &ClusterState, plans: &mut [GroupPlan]) {
    let all = || state.groups.iter().zip(plans.iter());
    let led: Vec<_> = all()
        .filter_map(|(group, plan)| Some((plan.facts(group), group.view.as_ref()?)))
        .collect();
    let checks = state.groups[0].checks.as_ref();
    let cordoned = checks.map(|one| one.cordoned.clone()).unwrap_or_default();
    let mut transfers = spread::evacuations(&led, &cordoned);
    if transfers.is_empty() && all().all(|(_, one)| one.plan.requeue == Requeue::Later) {
        transfers.extend(spread::next(&led, &cordoned));
    }
    let mut tasks: Vec<_> = transfers
        .into_iter()
        .map(|(group, ordinal)| (group.0 as usize, Task::Spread(ordinal)))
        .filter(|(index, _)| plans[*index].plan.step == Step::None)
        .collect();
    let formed = removal::to_register(&state.groups, state.object.wanted_groups());
    let resend = groups::addresses_needed(&state.groups);
    let registration = groups::register(plans[0].facts(&state.groups[0]), formed, resend);
    tasks.extend(registration.map(|task| (0, task)));
    for (index, task) in tasks {
        let (group, planned) = (&state.groups[index], &mut plans[index]);
        if planned.plan.apply && !hibernation::is_active(&planned.spec, &group.observed) {
            planned.tasks.push(task);
        }
    }
}
