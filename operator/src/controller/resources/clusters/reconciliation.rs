//! One reconciliation. This is the only module that calls the phases, which are implemented
//! elsewhere.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Api;

use super::{deletion, origin, tls};
use crate::{
    conditions::Reason,
    context::Ctx,
    controller::{
        execute::{
            act::StepOutcome,
            apply,
            converge::{self, GroupOutcome, objection},
            expose, requests, save,
        },
        observe::{
            self, admission, classes, cordons, expansions,
            groups::{self, Checks, Group},
            hosts, references, sources,
        },
        plan::{
            self, Plan, Requeue, Step,
            cluster::{self, ClusterPlan, ClusterState},
        },
        status::{
            self, failover, refused,
            report::{self, publish_events, summarize},
        },
        validate::{self, Refusal},
    },
    crd::{FlowerCluster, FlowerClusterStatus},
    error::Error,
};

/// The outcome of a reconciliation. With several groups, the earliest variant wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    /// The object is deleted or being deleted; garbage collection removes its children.
    Gone,
    /// The spec was rejected and must be changed. The running cluster is still monitored.
    Refused,
    /// A step was taken; requeue immediately.
    Stepped,
    /// Waiting for a condition.
    Waiting,
    /// The cluster matches its spec.
    Settled,
}

impl End {
    /// The metric label value.
    pub fn outcome(self) -> &'static str {
        match self {
            Self::Gone => "gone",
            Self::Refused => "refused",
            Self::Stepped => "stepped",
            Self::Waiting => "waiting",
            Self::Settled => "settled",
        }
    }
}

/// Rereads the object with this name and reconciles it.
///
/// # Errors
/// If a Kubernetes API request fails, or a node sends an invalid response.
pub async fn run(ctx: &Ctx, cached: &ObjectMeta) -> Result<End, Error> {
    // Boxed, because unoptimized callers would each copy this large future on their stack.
    Box::pin(reconcile(ctx, cached, Mode::Act)).await
}

/// Like [`run`], but ends with [`End::Stepped`] before it would tell a node to do anything.
pub(super) async fn check(ctx: &Ctx, cached: &ObjectMeta) -> Result<End, Error> {
    Box::pin(reconcile(ctx, cached, Mode::Check)).await
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Act,
    /// Tells no node to do anything.
    Check,
}

async fn reconcile(ctx: &Ctx, cached: &ObjectMeta, mode: Mode) -> Result<End, Error> {
    let Some(object) = read(ctx, cached).await? else {
        return Ok(End::Gone);
    };
    if object.metadata.deletion_timestamp.is_some() {
        return deletion::finalize(ctx, &object).await;
    }
    let old = object.status.clone().unwrap_or_default();
    let cluster = match validate::validate(&object, &ctx.settings.default_image) {
        Ok(cluster) => cluster,
        Err(refusal) => return refuse(ctx, object, &old, refusal).await,
    };
    let groups = groups::observe(ctx, &cluster, &old).await?;
    if is_ending(ctx, &groups).await? {
        return Ok(End::Waiting);
    }
    if let Err(refusal) = validate_live(&groups) {
        return refuse(ctx, object, &old, refusal).await;
    }
    // An orphaning deletion may have begun since the object was read. Adopting for a deleted
    // owner would hand the objects to the garbage collector.
    let orphans = groups.iter().any(|group| group.observed.orphans);
    if orphans && read(ctx, cached).await?.as_ref() != Some(&object) {
        return Ok(End::Stepped);
    }
    let mut state = ClusterState::new(object, groups, (ctx.now)());
    Box::pin(complete(ctx, &mut state)).await?;
    match Box::pin(decide(ctx, &mut state, mode)).await? {
        Some(plan) if mode == Mode::Act || !plan.acts_on_groups() => {
            Box::pin(execute(ctx, state, plan, &old)).await
        }
        _ => Ok(End::Stepped),
    }
}

/// Whether the namespace is being deleted. The cluster's metrics are removed then, so that the loss
/// of its pods raises no alert.
async fn is_ending(ctx: &Ctx, groups: &[Group]) -> Result<bool, Error> {
    for Group {
        cluster, observed, ..
    } in groups
    {
        if admission::namespace_terminating(ctx, cluster, observed).await? {
            ctx.metrics
                .forget(&cluster.namespace, cluster.name.as_str());
            return Ok(true);
        }
    }
    Ok(false)
}

fn validate_live(groups: &[Group]) -> Result<(), Refusal> {
    let mut groups = groups.iter();
    groups.try_for_each(|one| {
        validate::validate_against(&one.cluster, one.observed.statefulset.as_ref())
    })
}

/// Adds the operator's settings, and the observations that are made only for an accepted spec.
async fn complete(ctx: &Ctx, state: &mut ClusterState) -> Result<(), Error> {
    let groups = &mut state.groups;
    plan::tls_default::withhold(&state.object, groups);
    plan::exposure::withhold_balancer(&state.object, groups);
    state.tls = tls::reconcile(ctx, &state.object, groups).await?;
    let survey = origin::survey(ctx, groups).await;
    for Group {
        cluster, observed, ..
    } in groups.iter_mut()
    {
        for (key, value) in ctx.settings.pod_monitor_labels.iter().cloned() {
            cluster.monitoring.labels.entry(key).or_insert(value);
        }
        (cluster.operator_namespace).clone_from(&ctx.settings.namespace);
        observed.storage_classes = classes::read(ctx, cluster, observed).await;
    }
    let lacks_class = groups
        .iter()
        .any(|group| plan::storage::lacks_class(group.facts()));
    let mut unresolved = references::check(ctx, groups, lacks_class).await?;
    unresolved.extend(plan::sources::missing(groups));
    let cordoned = cordons::read(ctx, groups).await;
    let tls = state.tls.as_ref();
    let tls_problem = tls.filter(|hold| hold.reason == Reason::TlsSecretInvalid);
    for group in groups.iter_mut() {
        let growing = plan::resize::growing_pods(group.facts());
        group.checks = Some(Checks {
            hosts: Box::pin(hosts::read(ctx, group, growing)).await?,
            unschedulable: Box::pin(hosts::unschedulable(ctx, group, &cordoned)).await?,
            unresolved: unresolved.clone(),
            tls_problem: tls_problem.map(|hold| hold.message.clone()),
            survey: survey.clone(),
            cordoned: cordoned.clone(),
            live_template: references::live::check(ctx, group).await?,
            failed_expansions: expansions::failures(ctx, group).await?,
        });
    }
    state.source_keys = sources::read(ctx, groups).await?;
    state.removed = groups::observe_removed(ctx, &groups[0]).await?;
    Ok(())
}

/// Plans, saves the planned status and sends the planned request, until no request is left. `None`
/// if the reconciliation must start over.
async fn decide(
    ctx: &Ctx,
    state: &mut ClusterState,
    mode: Mode,
) -> Result<Option<ClusterPlan>, Error> {
    loop {
        let mut plan = cluster::plan(state);
        if plan.status != state.groups[0].observed.status {
            let planned = |status: &mut FlowerClusterStatus| status.clone_from(&plan.status);
            save::update(ctx, &mut state.object, planned).await?;
            for group in &mut state.groups {
                group.observed.status.clone_from(&plan.status);
            }
        }
        for (reason, note) in &plan.events {
            ctx.events.normal(&state.object, *reason, note).await;
        }
        for (reason, note) in &plan.warnings {
            ctx.events.warning(&state.object, *reason, note).await;
        }
        match plan.request.take() {
            _ if plan.is_partial => return Ok(None),
            Some(_) if mode == Mode::Check => return Ok(None),
            Some(request) => requests::send(ctx, state, request).await?,
            None if find_rejected_pods(ctx, state, &plan).await? => {}
            None => return Ok(Some(plan)),
        }
    }
}

/// Asks why pods of the planned templates are missing. Returns whether it has learned anything.
async fn find_rejected_pods(
    ctx: &Ctx,
    state: &mut ClusterState,
    plan: &ClusterPlan,
) -> Result<bool, Error> {
    let mut found = false;
    for (Group { observed, .. }, planned) in state.groups.iter_mut().zip(&plan.groups) {
        let has_other_template = planned.limits.defers_template || planned.reverted().is_some();
        if observed.pod_rejected.is_none() && !has_other_template {
            observed.pod_rejected = admission::missing_pod(ctx, &planned.spec, observed).await?;
            found |= observed.pod_rejected.is_some();
        }
    }
    Ok(found)
}

/// Applies the objects, takes at most one step in each group, and writes the status.
async fn execute(
    ctx: &Ctx,
    state: ClusterState,
    plan: ClusterPlan,
    old: &FlowerClusterStatus,
) -> Result<End, Error> {
    let (mut object, mut groups) = (state.object, state.groups);
    if let Some((hash, why)) = &plan.refused_bundle {
        ctx.refuse(&groups[0].cluster.uid, hash, None, why);
    }
    let mut failures = Vec::new();
    if plan.groups.iter().any(|one| one.plan.apply) {
        failures.extend(objection(deletion::protect(ctx, &mut object).await)?);
    }
    if plan.groups[0].plan.apply {
        failures.extend(expose::reconcile(ctx, &mut object, &groups[0].cluster).await?);
    }
    let mut outcomes = Vec::new();
    for (group, planned) in groups.iter_mut().zip(plan.groups) {
        failover::report(ctx, &object, group, Some(&planned)).await;
        outcomes.push(converge::run(ctx, &mut object, group, planned).await?);
        group.observed.status = object.status.clone().unwrap_or_default();
    }
    for hold in failures {
        outcomes[0].plan.prefer_unexpected(hold);
    }
    let status = summarize(ctx, &object, &groups, &outcomes, plan.app.as_ref()).await;
    publish_events(ctx, &object, old, &status).await;
    report::save(ctx, object, status).await?;
    outcomes
        .into_iter()
        .try_fold(End::Settled, |soonest, one| match one.error {
            Some(error) => Err(error),
            None => Ok(soonest.min(end(&one.plan, &one.acted))),
        })
}

/// Reads the live object. Drops its in-memory state if it is deleted or being deleted.
async fn read(ctx: &Ctx, cached: &ObjectMeta) -> Result<Option<FlowerCluster>, Error> {
    let namespace = cached.namespace.as_deref();
    let namespace = namespace.ok_or(Error::Incomplete("a namespace"))?;
    let name = cached.name.as_deref().ok_or(Error::Incomplete("a name"))?;
    let api: Api<FlowerCluster> = Api::namespaced(ctx.client.clone(), namespace);
    let object = api.get_opt(name).await.map_err(Error::kube(
        "reading",
        format!("FlowerCluster {namespace}/{name}"),
    ))?;
    if object
        .as_ref()
        .is_none_or(|one| one.metadata.deletion_timestamp.is_some())
    {
        ctx.forget(cached.uid.as_deref().unwrap_or_default());
        ctx.metrics.forget(namespace, name);
    }
    Ok(object)
}

/// Handles a rejected spec. None of it is applied, but the running cluster is still maintained and
/// reported, because leaders change and voters fail regardless.
async fn refuse(
    ctx: &Ctx,
    object: FlowerCluster,
    old: &FlowerClusterStatus,
    refusal: Refusal,
) -> Result<End, Error> {
    let generation = object.metadata.generation.unwrap_or_default();
    let running = running(ctx, &object, old).await?;
    if is_ending(ctx, &running).await? {
        return Ok(End::Waiting);
    }
    let status = match watch(ctx, &object, &running, &refusal).await? {
        Some(status) => status,
        None => status::refused(old, generation, &refusal, (ctx.now)()),
    };
    publish_events(ctx, &object, old, &status).await;
    report::save(ctx, object, status).await?;
    Ok(End::Refused)
}

/// The groups that exist under a refused spec.
async fn running(
    ctx: &Ctx,
    object: &FlowerCluster,
    old: &FlowerClusterStatus,
) -> Result<Vec<Group>, Error> {
    let Some(asked) = refused::readable(object) else {
        return Ok(Vec::new());
    };
    let live = observe::statefulset(ctx, &asked).await?;
    let cluster = refused::as_made(asked, old, live.as_ref());
    let mut groups = groups::observe(ctx, &cluster, old).await?;
    // Groups that only the refused spec asks for do not exist.
    groups.truncate(old.groups.len().max(1));
    Ok(groups)
}

/// The status of the running cluster under a rejected spec; `None` if there is nothing to query.
async fn watch(
    ctx: &Ctx,
    object: &FlowerCluster,
    groups: &[Group],
    refusal: &Refusal,
) -> Result<Option<FlowerClusterStatus>, Error> {
    let known = groups
        .first()
        .is_some_and(|first| refused::can_be_reported(&first.cluster, &first.observed));
    let mut outcomes = Vec::new();
    for Group {
        cluster,
        observed,
        view,
        ..
    } in groups
    {
        let released = apply::release_claims(ctx, cluster, observed).await;
        if !known {
            released?;
            continue;
        }
        let mut first_objection = objection(released)?;
        if let Some(view) = view {
            first_objection =
                first_objection.or(objection(apply::roles(ctx, cluster, observed, view).await)?);
        }
        let mut plan = refused::plan(cluster, refusal);
        plan.also(first_objection);
        outcomes.push(GroupOutcome {
            plan,
            acted: StepOutcome::Nothing,
            error: None,
        });
    }
    if !known {
        return Ok(None);
    }
    for group in groups {
        failover::report(ctx, object, group, None).await;
    }
    Ok(Some(summarize(ctx, object, groups, &outcomes, None).await))
}

fn end(plan: &Plan, acted: &StepOutcome) -> End {
    match (acted, plan.requeue) {
        (StepOutcome::Held(_) | StepOutcome::Stale(_), _) => End::Waiting,
        (StepOutcome::Nothing, Requeue::Now) if plan.step != Step::None => End::Stepped,
        (StepOutcome::Done | StepOutcome::Saved(_), _) | (_, Requeue::Now) => End::Stepped,
        (_, Requeue::Soon) => End::Waiting,
        (_, Requeue::Later) => End::Settled,
    }
}
