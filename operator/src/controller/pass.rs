//! One reconciliation. This is the only module that calls the phases, which are implemented
//! elsewhere.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Api;

use super::{
    act::Acted,
    admission, app_rollout, apply,
    build::{self, mounts::BACKUP_VARIABLE},
    classes,
    converge::{self, Outcome, objection},
    cordons, deletion, expansions, expose,
    groups::{self, Checks, Group},
    image_rollout, memory_scaling,
    observe::{self, observed::Observed},
    origin,
    plan::{Hold, Plan, Requeue, Step, canary},
    references, removal,
    report::{save, summarize, tell},
    status::{self, refused},
    tls,
    validate::{self, Refusal, ValidatedCluster},
};
use crate::{
    conditions::Reason,
    context::Ctx,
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
pub(super) enum Mode {
    Act,
    /// Tells no node to do anything.
    Check,
}

/// The result of a phase that spans all groups and precedes the planning.
pub(super) enum Next {
    /// Continue, with this hold.
    Go(Option<Hold>),
    /// Start over, because the status has changed or, in [`Mode::Check`], there is work to do.
    Again,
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
    let mut groups = groups::observe(ctx, &cluster, &old).await?;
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
    let image = keep_image(&object, cluster, &groups[0].observed).image;
    for group in &mut groups {
        group.cluster.image.clone_from(&image);
    }
    Box::pin(converge_all(ctx, object, &old, groups, mode)).await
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

/// Adds the operator's settings, and the observations that depend on the final pod template.
async fn complete(ctx: &Ctx, group: &mut Group) -> Result<(), Error> {
    let Group {
        cluster, observed, ..
    } = group;
    for (key, value) in ctx.settings.pod_monitor_labels.iter().cloned() {
        cluster.monitoring.labels.entry(key).or_insert(value);
    }
    cluster
        .operator_namespace
        .clone_from(&ctx.settings.namespace);
    cluster.equivalent_template = build::statefulset::equivalent_template(cluster, observed);
    observed.pod_rejected = admission::missing_pod(ctx, cluster, observed).await?;
    observed.storage_classes = classes::read(ctx, cluster, observed).await;
    Ok(())
}

/// Makes the pod templates final and fills in [`Checks`]. Returns the holds of TLS and of backups.
async fn prepare(
    ctx: &Ctx,
    object: &FlowerCluster,
    groups: &mut [Group],
    cordoned: &BTreeSet<String>,
) -> Result<[Option<Hold>; 2], Error> {
    let tls = tls::reconcile(ctx, object, groups).await?;
    let survey = origin::survey(ctx, groups).await;
    let backup = groups::postponed(groups, BACKUP_VARIABLE, "backup")
        .filter(|_| object.spec.backup.is_some());
    for group in groups.iter_mut() {
        group.cluster.backup.take_if(|_| backup.is_some());
        complete(ctx, group).await?;
    }
    let unresolved = references::check(ctx, groups).await?;
    let addresses_needed = groups::addresses_needed(groups);
    let tls_problem = tls
        .as_ref()
        .filter(|hold| hold.reason == Reason::TlsSecretInvalid);
    for group in groups.iter_mut() {
        group.checks = Some(Checks {
            unresolved: unresolved.clone(),
            tls_problem: tls_problem.map(|hold| hold.message.clone()),
            survey: survey.clone(),
            addresses_needed,
            cordoned: cordoned.clone(),
            failed_expansions: expansions::failures(ctx, group).await?,
        });
    }
    Ok([tls, backup])
}

/// Plans, applies, takes at most one step in each group, and writes the status once.
async fn converge_all(
    ctx: &Ctx,
    mut object: FlowerCluster,
    old: &FlowerClusterStatus,
    mut groups: Vec<Group>,
    mode: Mode,
) -> Result<End, Error> {
    if mode == Mode::Check && image_rollout::is_backing_up(&object) {
        return Ok(End::Stepped);
    }
    let Next::Go(shrinking) = removal::reconcile(ctx, &mut object, &mut groups, mode).await? else {
        return Ok(End::Stepped);
    };
    if let Next::Again = memory_scaling::reconcile(ctx, &mut object, &groups).await? {
        return Ok(End::Stepped);
    }
    let Next::Go(canary) = app_rollout::reconcile(ctx, &mut object, &mut groups, mode).await?
    else {
        return Ok(End::Stepped);
    };
    let rollout = image_rollout::reconcile(ctx, &mut object, &mut groups).await?;
    let cordoned = cordons::read(ctx, &groups).await;
    let [tls, backup] = prepare(ctx, &object, &mut groups, &cordoned).await?;
    let mut plans = groups::plan_all(&mut groups, &cordoned);
    if let Some(rollout) = image_rollout::current(&object) {
        for (group, plan) in groups.iter().zip(&mut plans) {
            canary::gate((group.facts(), group.view.as_ref()), rollout, plan);
        }
    }
    if let Some(plan) = plans.iter_mut().find(|plan| plan.apply) {
        plan.also(objection(deletion::protect(ctx, &mut object).await)?);
    }
    let routes = match plans[0].apply {
        true => expose::reconcile(ctx, &mut object, &groups[0].cluster).await?,
        false => None,
    };
    if let Some(canary) = &canary {
        // The planner reports a deployment that waits for its canaries as merely deferred.
        plans[0].hold.take_if(|hold| hold.message == canary.message);
    }
    for hold in [rollout, shrinking, canary].into_iter().flatten() {
        plans
            .iter_mut()
            .for_each(|plan| plan.prefer_unexpected(hold.clone()));
    }
    for hold in [tls, backup, routes].into_iter().flatten() {
        plans[0].prefer_unexpected(hold);
    }
    let mut planned = groups.iter().zip(&plans);
    if mode == Mode::Check && planned.any(|(group, plan)| converge::has_work(group, plan)) {
        return Ok(End::Stepped);
    }
    let mut outcomes = Vec::new();
    for (group, plan) in groups.iter_mut().zip(plans) {
        outcomes.push(converge::run(ctx, &mut object, group, plan).await?);
        group.observed.status = object.status.clone().unwrap_or_default();
    }
    let status = summarize(ctx, &object, &groups, &outcomes).await;
    tell(ctx, &object, old, &status).await;
    save(ctx, object, status).await?;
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

/// If neither the spec nor the status names an image, keeps the one that has already run. The
/// status may have been lost, and an operator upgrade must not restart a cluster.
fn keep_image(
    object: &FlowerCluster,
    mut cluster: ValidatedCluster,
    observed: &Observed,
) -> ValidatedCluster {
    let recorded = object
        .status
        .as_ref()
        .is_some_and(|status| status.image.is_some());
    if object.spec.image.is_none() && !recorded {
        let running = observed
            .statefulset
            .as_ref()
            .and_then(|set| set.spec.as_ref()?.template.spec.as_ref())
            .and_then(|pod| {
                pod.containers
                    .iter()
                    .find(|one| one.name == build::CONTAINER)
            })
            .and_then(|container| container.image.clone());
        if let Some(image) = running.filter(|image| observed.has_run(image)) {
            cluster.image = image;
        }
    }
    cluster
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
    tell(ctx, &object, old, &status).await;
    save(ctx, object, status).await?;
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
        .is_some_and(|first| refused::can_be_told(&first.cluster, &first.observed));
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
        outcomes.push(Outcome {
            plan,
            acted: Acted::Nothing,
            error: None,
        });
    }
    if !known {
        return Ok(None);
    }
    Ok(Some(summarize(ctx, object, groups, &outcomes).await))
}

fn end(plan: &Plan, acted: &Acted) -> End {
    match (acted, plan.requeue) {
        (Acted::Held(_) | Acted::Stale(_), _) => End::Waiting,
        (Acted::Nothing, Requeue::Now) if plan.step != Step::None => End::Stepped,
        (Acted::Done | Acted::Saved(_), _) | (_, Requeue::Now) => End::Stepped,
        (_, Requeue::Soon) => End::Waiting,
        (_, Requeue::Later) => End::Settled,
    }
}
