//! Executes one group's plan: applies its objects, runs its tasks and takes its step.

use serde_json::json;

use super::{
    act::{self, Stage, StepOutcome},
    apply,
    edits::{self, Cleaned},
    maintain, metadata,
};
use crate::{
    conditions::Reason,
    context::Ctx,
    controller::{
        build,
        observe::{
            groups::Group,
            observed::{AppView, Observed},
        },
        plan::{Hold, Plan, Step, cluster::GroupPlan},
        validate::ValidatedCluster,
    },
    crd::FlowerCluster,
    error::Error,
};

/// The result for one group. A failure is recorded here so that it stops no other group.
pub(in crate::controller) struct GroupOutcome {
    pub plan: Plan,
    pub acted: StepOutcome,
    /// Returned after the status has been written, to retry with a backoff.
    pub error: Option<Error>,
}

/// Converges one group. `object` is replaced if the step saved it.
///
/// # Errors
/// A write conflict, which makes the whole reconciliation stale.
pub(in crate::controller) async fn run(
    ctx: &Ctx,
    object: &mut FlowerCluster,
    group: &mut Group,
    mut planned: GroupPlan,
) -> Result<GroupOutcome, Error> {
    std::mem::swap(&mut group.cluster, &mut planned.spec);
    group.template_hash.clone_from(&planned.template_hash);
    let (acted, error) = match attempt(ctx, object, group, &mut planned).await {
        Ok(ended) => ended,
        Err(error) if error.is_conflict() => return Err(error),
        Err(error) => (
            StepOutcome::Held(Hold::new(Reason::ApplyFailed, error.to_string())),
            Some(error),
        ),
    };
    if let StepOutcome::Saved(saved) = &acted {
        object.clone_from(saved);
    }
    let plan = planned.plan;
    Ok(GroupOutcome { plan, acted, error })
}

async fn attempt(
    ctx: &Ctx,
    object: &FlowerCluster,
    group: &mut Group,
    planned: &mut GroupPlan,
) -> Result<(StepOutcome, Option<Error>), Error> {
    let stage = Stage {
        ctx,
        object,
        cluster: &group.cluster,
        observed: &group.observed,
        view: group.view.as_ref(),
    };
    let Written {
        unapplied,
        objection,
    } = write_objects(&stage, planned).await?;
    let plan = &mut planned.plan;
    if let Some((error, hold)) = unapplied {
        // The step may depend on the object that was rejected.
        plan.step = Step::None;
        return Ok((StepOutcome::Held(hold), Some(error)));
    }
    let checks = group.checks.clone().unwrap_or_default();
    maintain::run(&stage, &group.template_hash, &checks, &planned.tasks, plan).await;
    let step = async {
        match planned.obstacle.take() {
            Some(hold) => Ok(StepOutcome::Held(hold)),
            None if planned.rejoins => act::rejoin(&stage, &plan.step).await,
            None => act::act(&stage, plan).await,
        }
    };
    let acted = ctx.metrics.step(&plan.step, step).await?;
    if let (StepOutcome::BundleRefused(why), AppView::Bundle { refused, .. }) =
        (&acted, &mut group.observed.app)
    {
        *refused = Some(why.clone());
        if let Some(remaining) = planned.without_deployment.take() {
            *plan = remaining;
        }
    }
    plan.also(objection);
    Ok((acted, None))
}

/// Writes that the API server rejected. They are reported, and reconciliation continues.
#[derive(Default)]
struct Written {
    /// A rejected object. No step runs, because it might depend on that object.
    unapplied: Option<(Error, Hold)>,
    /// A rejected update of a label or owner. Steps still run, because the fix may require
    /// replacing the pod.
    objection: Option<Hold>,
}

/// Converts the API server's rejection of a write into a hold.
pub(in crate::controller) fn objection<T>(done: Result<T, Error>) -> Result<Option<Hold>, Error> {
    let Err(error) = done else { return Ok(None) };
    match error.objection() {
        Some(why) => Ok(Some(Hold::new(Reason::ApplyFailed, why))),
        None => Err(error),
    }
}

/// The objects to apply. A live StatefulSet keeps its immutable claim template until it is recreated.
fn manifests(
    cluster: &ValidatedCluster,
    observed: &Observed,
    planned: &GroupPlan,
    set: Option<&Cleaned>,
) -> Vec<build::Manifest> {
    let mut cluster = cluster.clone();
    if let Some((size, class)) = observed.claim_template() {
        if size.bytes() != cluster.storage_size.bytes() {
            cluster.storage_size = size;
        }
        cluster.storage_class = class;
    }
    let mut all = build::build(
        &cluster,
        planned.plan.statefulset_replicas,
        observed.pod_monitors,
    );
    all.retain(|one| one.kind != build::Kind::StatefulSet || !observed.statefulset_terminating());
    if let Some(manifest) = all
        .iter_mut()
        .find(|one| one.kind == build::Kind::StatefulSet)
    {
        match set {
            Some(Cleaned { live, .. }) if planned.limits.defers_template => {
                build::statefulset::keep_template(manifest, live);
            }
            Some(Cleaned { live, .. }) if planned.is_pinned => {
                build::statefulset::keep_template_but_image(manifest, &cluster, live);
            }
            _ => {}
        }
        if let Some(fallback) = &planned.fallback {
            if fallback.rejected.is_some() {
                let set = json!({ "spec": { "template": fallback.template } });
                build::statefulset::keep_template(manifest, &set);
            }
            build::statefulset::note_fallback(manifest, &json!(fallback));
        }
        let kept = Vec::from_iter(set.iter().flat_map(|set| &set.kept));
        build::statefulset::note_kept_edits(manifest, &kept);
    }
    if planned.is_drainable {
        let budgets = all
            .iter_mut()
            .filter(|manifest| manifest.kind == build::Kind::PodDisruptionBudget);
        budgets.for_each(build::access::allow_unready_evictions);
    }
    all
}

/// Applies the objects that differ, if the plan allows it.
async fn write_objects(stage: &Stage<'_>, planned: &GroupPlan) -> Result<Written, Error> {
    let (ctx, cluster, observed, view) = (stage.ctx, stage.cluster, stage.observed, stage.view);
    let mut written = Written::default();
    if !planned.plan.apply {
        written.objection = objection(apply::release_claims(ctx, cluster, observed).await)?;
        return Ok(written);
    }
    // Role labels come first, because clients depend on them and a rejected object must not delay
    // them.
    if let Some(view) = view {
        written.objection = objection(apply::roles(ctx, cluster, observed, view).await)?;
    }
    let set = edits::undo(stage).await;
    let cleaned = set.as_ref().ok().and_then(Option::as_ref);
    let manifests = manifests(cluster, observed, planned, cleaned);
    let applied = match set {
        Ok(_) => apply::apply(ctx, cluster, observed, &manifests).await,
        Err(error) => Err(error),
    };
    // Runs even if an object was rejected, because volume retention must not depend on that.
    let owned = apply::claim_owners(ctx, cluster, observed).await;
    if let Err(error) = applied {
        let refused = |why| Hold::new(Reason::ApplyRefused, why);
        let failed = |why| Hold::new(Reason::ApplyFailed, why);
        let hold = error.refusal().map(refused);
        return match hold.or_else(|| error.objection().map(failed)) {
            Some(hold) => {
                written.unapplied = Some((error, hold));
                Ok(written)
            }
            None => Err(error),
        };
    }
    let owned = objection(owned)?;
    let pruned = objection(apply::prune(ctx, cluster, observed, &manifests).await)?;
    let labelled = objection(metadata::sync(ctx, cluster, observed).await)?;
    written.objection = written.objection.or(owned).or(pruned).or(labelled);
    Ok(written)
}
