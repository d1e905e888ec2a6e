//! One pass, phase by phase. The only place that calls the phases; each is elsewhere.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Api;

use super::{
    act::{self, Acted, Stage},
    admission, apply, build, classes, deletion, maintain, metadata,
    observe::{
        self,
        observed::{AppView, Observed},
        raft_view::RaftView,
    },
    plan::{self, Facts, Hold, Plan, Requeue, Step},
    status::{self, Inputs, outlook, refused},
    validate::{self, Refusal, ValidatedCluster},
};
use crate::{
    conditions::{Reason, Type},
    context::Ctx,
    crd::{FlowerCluster, FlowerClusterStatus},
    error::Error,
};

/// How a pass ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The object is gone or going; owner references clean up.
    Gone,
    /// The spec was refused: only a change of it helps. What runs is still watched.
    Refused,
    /// A step was made; look again at once.
    Stepped,
    /// Something is waited for.
    Waiting,
    /// As desired.
    Settled,
}

impl End {
    /// A word for metrics.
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

/// Runs one pass over the object of this name, which is read anew.
///
/// # Errors
/// When the API server refuses or does not answer, or a node answers nonsense.
pub async fn run(ctx: &Ctx, cached: &ObjectMeta) -> Result<End, Error> {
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
    let mut observed = observe::observe(ctx, &cluster, old.clone()).await?;
    let mut cluster = keep_image(&object, cluster, &observed);
    if let Err(refusal) = validate::validate_against(&cluster, observed.statefulset.as_ref()) {
        return refuse(ctx, object, &old, refusal).await;
    }
    // An orphaning deletion may have begun since the object was read. Adopting for a deleted
    // owner would hand the objects to the garbage collector.
    if observed.orphans && read(ctx, cached).await?.as_ref() != Some(&object) {
        return Ok(End::Stepped);
    }
    for (key, value) in ctx.settings.pod_monitor_labels.iter().cloned() {
        cluster.monitoring.labels.entry(key).or_insert(value);
    }
    cluster.equivalent_template = build::statefulset::equivalent_template(&cluster, &observed);
    observed.pod_rejected = admission::missing_pod(ctx, &cluster, &observed).await?;
    observed.storage_classes = classes::read(ctx, &cluster, &observed).await;
    converge(ctx, object, &old, cluster, observed).await
}

/// Plans, applies, takes at most one step, and writes the status.
async fn converge(
    ctx: &Ctx,
    mut object: FlowerCluster,
    old: &FlowerClusterStatus,
    cluster: ValidatedCluster,
    mut observed: Observed,
) -> Result<End, Error> {
    let template_hash = build::statefulset::template_hash(&cluster);
    let planned = |observed: &Observed| {
        plan::plan(Facts {
            cluster: &cluster,
            observed,
            template_hash: &template_hash,
        })
    };
    let mut plan = planned(&observed);
    if plan.apply {
        plan.also(objection(deletion::protect(ctx, &mut object).await)?);
    }
    let view = RaftView::of(&cluster.name, cluster.group, &observed).ok();
    let Written { unapplied, unkept } =
        write_objects(ctx, &cluster, &observed, view.as_ref(), &plan).await?;
    if unapplied.is_some() {
        // No step rests on objects that are not there.
        plan.step = Step::None;
    }
    let stage = Stage {
        ctx,
        object: &object,
        cluster: &cluster,
        observed: &observed,
        view: view.as_ref(),
    };
    let acted = match &unapplied {
        Some((_, hold)) => Acted::Held(hold.clone()),
        None => {
            maintain::run(&stage, &template_hash, &mut plan).await;
            ctx.metrics
                .step(&plan.step, act::act(&stage, &plan))
                .await?
        }
    };
    if let (Acted::BundleRefused(why), AppView::Bundle { refused, .. }) =
        (&acted, &mut observed.app)
    {
        // What there is to do besides, which this pass must not call done.
        *refused = Some(why.clone());
        plan = planned(&observed);
    }
    plan.also(unkept);
    let object = newest(object, &acted, &mut observed);
    let inputs = Inputs {
        cluster: &cluster,
        observed: &observed,
        view: view.as_ref(),
        plan: &plan,
        acted: &acted,
        now: (ctx.now)(),
    };
    let status = report(ctx, &object, &inputs).await;
    tell(ctx, &object, old, &status).await;
    save(ctx, object, status).await?;
    match unapplied {
        // Told; tried again after a backoff.
        Some((error, _)) => Err(error),
        None => Ok(end(&plan, &acted)),
    }
}

/// The object as it is after the pass's step, which may have saved it.
fn newest(object: FlowerCluster, acted: &Acted, observed: &mut Observed) -> FlowerCluster {
    let Acted::Saved(saved) = acted else {
        return object;
    };
    observed.status = saved.status.clone().unwrap_or_default();
    saved.as_ref().clone()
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

/// With neither an image in the spec nor one in the status, what has run already decides: the
/// status may have been lost, and an upgrade of the operator must not restart a cluster.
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

/// What the API server did not take. It is to be told, and the rest of the cluster looked after.
#[derive(Default)]
struct Written {
    /// An object, and why: no step rests on what is not there.
    unapplied: Option<(Error, Hold)>,
    /// Why a label or an owner is not as it should be. Steps are made all the same: that of a pod
    /// may change with the pod only.
    unkept: Option<Hold>,
}

/// What the API server has against a write, as a hold.
fn objection<T>(done: Result<T, Error>) -> Result<Option<Hold>, Error> {
    let Err(error) = done else { return Ok(None) };
    match error.objection() {
        Some(why) => Ok(Some(Hold::new(Reason::ApplyFailed, why))),
        None => Err(error),
    }
}

/// The objects to apply. A live StatefulSet keeps its immutable claim template until it is recreated.
fn manifests(cluster: &ValidatedCluster, observed: &Observed, plan: &Plan) -> Vec<build::Manifest> {
    let mut cluster = cluster.clone();
    if let Some((size, class)) = observed.claim_template() {
        if size.bytes() != cluster.storage_size.bytes() {
            cluster.storage_size = size;
        }
        cluster.storage_class = class;
    }
    let mut all = build::build(&cluster, plan.statefulset_replicas, observed.pod_monitors);
    all.retain(|one| one.kind != build::Kind::StatefulSet || !observed.statefulset_terminating());
    all
}

/// Writes what differs, when the plan allows it.
async fn write_objects(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
    view: Option<&RaftView>,
    plan: &Plan,
) -> Result<Written, Error> {
    let mut written = Written::default();
    if !plan.apply {
        written.unkept = objection(apply::release_claims(ctx, cluster, observed).await)?;
        return Ok(written);
    }
    // First what clients depend on: it must not wait for an object that is refused.
    if let Some(view) = view {
        written.unkept = objection(apply::roles(ctx, cluster, observed, view).await)?;
    }
    let manifests = manifests(cluster, observed, plan);
    let applied = apply::apply(ctx, cluster, observed, &manifests).await;
    // Whatever became of the objects: whether the data goes with the cluster does not hang on them.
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
    written.unkept = written.unkept.or(owned).or(pruned).or(labelled);
    Ok(written)
}

/// Nothing of a refused spec is carried out. What runs is looked after and told all the same:
/// leaders move and voters die whatever the spec says.
async fn refuse(
    ctx: &Ctx,
    object: FlowerCluster,
    old: &FlowerClusterStatus,
    refusal: Refusal,
) -> Result<End, Error> {
    let generation = object.metadata.generation.unwrap_or_default();
    let status = match watch(ctx, &object, old, &refusal).await? {
        Some(status) => status,
        None => status::refused(old, generation, &refusal, (ctx.now)()),
    };
    tell(ctx, &object, old, &status).await;
    save(ctx, object, status).await?;
    Ok(End::Refused)
}

/// The status of what runs under a refused spec; nothing when there is nothing to be asked.
async fn watch(
    ctx: &Ctx,
    object: &FlowerCluster,
    old: &FlowerClusterStatus,
    refusal: &Refusal,
) -> Result<Option<FlowerClusterStatus>, Error> {
    let Some(asked) = refused::readable(object) else {
        return Ok(None);
    };
    let live = observe::statefulset(ctx, &asked).await?;
    let cluster = refused::as_made(asked, old, live.as_ref());
    let observed = observe::observe(ctx, &cluster, old.clone()).await?;
    let released = apply::release_claims(ctx, &cluster, &observed).await;
    if !refused::can_be_told(&cluster, &observed) {
        return released.map(|_| None);
    }
    let mut unkept = objection(released)?;
    let view = RaftView::of(&cluster.name, cluster.group, &observed).ok();
    if let Some(view) = &view {
        unkept = unkept.or(objection(
            apply::roles(ctx, &cluster, &observed, view).await,
        )?);
    }
    let mut plan = refused::plan(&cluster, refusal);
    plan.also(unkept);
    let inputs = Inputs {
        cluster: &cluster,
        observed: &observed,
        view: view.as_ref(),
        plan: &plan,
        acted: &Acted::Nothing,
        now: (ctx.now)(),
    };
    Ok(Some(report(ctx, object, &inputs).await))
}

/// Computes the status, updates the metrics, and publishes warnings about new risks.
async fn report(ctx: &Ctx, object: &FlowerCluster, inputs: &Inputs<'_>) -> FlowerClusterStatus {
    let old = &inputs.observed.status;
    let status = status::compute(old, inputs);
    ctx.metrics.cluster(inputs.cluster, inputs);
    ctx.metrics.oom_kills(inputs.cluster, status.oom_kills);
    for pod in status::new_oom_kills(inputs) {
        let message = format!("pod {pod} was OOM-killed; raise spec.resources.limits.memory");
        ctx.events
            .warning(object, Reason::OOMKilled, &message)
            .await;
    }
    if let Some((reason, message)) = outlook::snapshot_event(old, &status) {
        ctx.events.normal(object, reason, &message).await;
    }
    for reason in [Reason::StorageFull, Reason::VotersColocated] {
        if !old.conditions.iter().any(|one| one.reason == reason.name())
            && let Some(new) = status
                .conditions
                .iter()
                .find(|one| one.reason == reason.name())
        {
            ctx.events.warning(object, reason, &new.message).await;
        }
    }
    status
}

/// Events when the reason to wait, or what keeps the application, is another than before.
async fn tell(
    ctx: &Ctx,
    object: &FlowerCluster,
    old: &FlowerClusterStatus,
    new: &FlowerClusterStatus,
) {
    let plan = |status: &FlowerClusterStatus| status.plan.clone().unwrap_or_default();
    let (before, after) = (plan(old), plan(new));
    if before.hold != after.hold
        && let Some(reason) = after.hold.as_deref().and_then(Reason::parse)
    {
        let message = after.message.unwrap_or_default();
        if reason.is_expected() {
            ctx.events.normal(object, reason, &message).await;
        } else {
            ctx.events.warning(object, reason, &message).await;
        }
    }
    if let Some(now) = Trouble::of(new)
        && Trouble::of(old).is_none_or(|before| !now.is_told_by(&before))
    {
        ctx.events.warning(object, now.reason, now.message).await;
    }
}

/// What keeps the application from being deployed.
struct Trouble<'a> {
    reason: Reason,
    message: &'a str,
    bundle: Option<&'a str>,
}

impl<'a> Trouble<'a> {
    fn of(status: &'a FlowerClusterStatus) -> Option<Self> {
        let app = Type::AppDeployed.as_str();
        let conditions = &status.conditions;
        let found = conditions.iter().find(|one| one.type_ == app)?;
        let reason = Reason::parse(&found.reason)?;
        let expected = [Reason::Deployed, Reason::Deploying, Reason::Building];
        (!expected.contains(&reason)).then(|| Self {
            reason,
            message: &found.message,
            bundle: status
                .app
                .as_ref()
                .and_then(|app| app.wanted_hash.as_deref()),
        })
    }
    /// Whether an event about `before` has said it all. A refused bundle is tried again and
    /// again, and the numbers in the answer, such as the rows of a table, change by themselves.
    fn is_told_by(&self, before: &Self) -> bool {
        let words = |text: &'a str| text.chars().filter(|one| !one.is_ascii_digit());
        self.reason == before.reason
            && self.bundle == before.bundle
            && words(self.message).eq(words(before.message))
    }
}

/// Writes the status when it differs from what was read.
async fn save(
    ctx: &Ctx,
    mut object: FlowerCluster,
    status: FlowerClusterStatus,
) -> Result<(), Error> {
    if object.status.as_ref() == Some(&status) {
        return Ok(());
    }
    object.status = Some(status);
    status::write(ctx, &object).await?;
    Ok(())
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
