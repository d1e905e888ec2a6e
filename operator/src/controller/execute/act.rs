//! Executes the plan's step, and makes no decisions. A rejection or a missing response from a node
//! is not a failure: the next reconciliation observes the result and plans again.

use flower_api::{
    admin::{
        AddLearner, AdminError, Bootstrap, Deploy, Endpoint, Fork, OfMember, Preconditions, code,
    },
    ids::{ClusterId, MemberId, Revision},
    partitions,
    report::ConfigVersion,
    request::Request,
    requests,
    staging::Accepted,
    transport::AdminTransport,
};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::{
    Api,
    api::{DeleteParams, PostParams},
};
use serde_json::{Value, json};

use super::{restore, save};
use crate::{
    conditions::Reason,
    context::{Ctx, PARTITIONS_REJECTED},
    controller::{
        observe::{self, observed::Observed, raft_view::RaftView},
        plan::{Hold, Plan, Step},
        validate::ValidatedCluster,
    },
    crd::{
        FlowerCluster,
        status::{ForkStatus, GroupStatus},
    },
    error::Error,
    failpoint,
    names::Ordinal,
};

/// The outcome of a step.
#[derive(Debug, Clone, PartialEq)]
pub enum StepOutcome {
    /// The plan had no step.
    Nothing,
    /// The step was executed.
    Done,
    /// The step was not executed, for this reason. It will be planned again.
    Held(Hold),
    /// The group has seen a newer FlowerCluster.
    Stale(String),
    /// The group rejected the bundle, for this reason. This blocks no other step.
    BundleRefused(String),
    /// The step changed the FlowerCluster's status; holds the updated object.
    Saved(Box<FlowerCluster>),
}

/// The inputs for executing a step.
pub struct Stage<'a> {
    /// Shared context.
    pub ctx: &'a Ctx,
    /// Object as it was read.
    pub object: &'a FlowerCluster,
    /// Spec.
    pub cluster: &'a ValidatedCluster,
    /// Observed state.
    pub observed: &'a Observed,
    /// The leader's view of the group.
    pub view: Option<&'a RaftView>,
}

impl Stage<'_> {
    /// The preconditions for an admin call that was planned against `configuration`.
    pub(in crate::controller) fn preconditions(
        &self,
        configuration: Option<ConfigVersion>,
    ) -> Preconditions {
        // The object was just read, so another uid belongs to a deleted FlowerCluster of this name.
        let owner = self.view.and_then(|view| view.owner.as_ref());
        Preconditions {
            configuration,
            deployment: self.view.and_then(|view| view.deployed),
            uid: self.cluster.uid.clone(),
            generation: self.cluster.generation,
            adopt: owner.is_some_and(|owner| owner.uid != self.cluster.uid),
        }
    }
}

/// Executes `plan.step`.
///
/// # Errors
/// If a Kubernetes API request fails, or a node sends an invalid response.
pub async fn act(stage: &Stage<'_>, plan: &Plan) -> Result<StepOutcome, Error> {
    if let Some(hold) = Box::pin(super::successor::obstacle(stage, &plan.step)).await? {
        return Ok(StepOutcome::Held(hold));
    }
    let acted = match &plan.step {
        Step::None => return Ok(StepOutcome::Nothing),
        Step::SaveIdentity { first } => {
            save_identity(stage, cluster_id(stage)?, Some(*first)).await?
        }
        Step::SaveRecovery { number, claims } => save_recovery(stage, *number, claims).await?,
        Step::SaveFork {
            ordinal,
            member,
            source,
        } => save_fork(stage, *ordinal, *member, source.clone()).await?,
        Step::Adopt { cluster } => save_identity(stage, cluster.clone(), None).await?,
        Step::DeleteClaim { ordinal, uid, .. } => delete_claim(stage, *ordinal, uid).await?,
        Step::RestartPod {
            ordinal,
            uid,
            evict,
            ..
        } => restart(stage, *ordinal, uid, *evict).await?,
        _ => call(stage, plan).await?,
    };
    if matches!(acted, StepOutcome::Done | StepOutcome::Saved(_)) {
        publish_event(stage, &plan.step).await;
    }
    Ok(acted)
}

/// Executes a [`Step::Restore`] of one lost group into its running cluster.
pub(in crate::controller) async fn rejoin(
    stage: &Stage<'_>,
    step: &Step,
) -> Result<StepOutcome, Error> {
    let reached = observe::reach(stage.ctx, stage.cluster, stage.observed, 0);
    let (Step::Restore { cluster, member }, Some((admin, at))) = (step, reached) else {
        return Ok(StepOutcome::Nothing);
    };
    let call = bootstrap(stage, cluster, *member, stage.preconditions(None));
    restore::poll_rejoin(stage, &*admin, &at, call)
        .await
        .or_else(|error| refused(stage, step, error))
}

/// The cluster id for a new or forked group. Group 0 generates it, and the others share it.
fn cluster_id(stage: &Stage<'_>) -> Result<ClusterId, Error> {
    if stage.cluster.is_first_group() {
        return Ok(ClusterId(uuid::Uuid::new_v4().to_string()));
    }
    let saved = stage.observed.status.cluster_id.clone();
    saved.ok_or(Error::Incomplete("status.clusterId"))
}

/// Saves the cluster id and first member before the bootstrap. The update fails on a write
/// conflict, so two operators cannot generate different ids.
async fn save_identity(
    stage: &Stage<'_>,
    id: ClusterId,
    first: Option<MemberId>,
) -> Result<StepOutcome, Error> {
    let mut object = stage.object.clone();
    let status = object.status.get_or_insert_default();
    status.cluster_id = Some(id);
    let group = status.group_mut(stage.cluster.group);
    group.first_member = first;
    group.bootstrapped |= first.is_none();
    let saved = save::write(stage.ctx, &object).await?;
    Ok(StepOutcome::Saved(Box::new(saved)))
}

/// Saves the new cluster id and the chosen copy, so that a restarted operator forks the same one.
async fn save_fork(
    stage: &Stage<'_>,
    ordinal: Ordinal,
    member: MemberId,
    source: Option<ClusterId>,
) -> Result<StepOutcome, Error> {
    let mut object = stage.object.clone();
    let status = object.status.get_or_insert_default();
    status.cluster_id = Some(cluster_id(stage)?);
    let group = status.group_mut(stage.cluster.group);
    // A copied status describes the source, whose recoveries do not apply to the fork.
    *group = GroupStatus {
        group: group.group,
        bootstrapped: true,
        members: std::mem::take(&mut group.members),
        fork: Some(ForkStatus {
            target: stage.cluster.path(),
            ordinal,
            source,
            member,
            completed: false,
        }),
        ..GroupStatus::default()
    };
    let saved = save::write(stage.ctx, &object).await?;
    Ok(StepOutcome::Saved(Box::new(saved)))
}

/// Saves the claims that a recovery abandoned, before any of them is deleted.
async fn save_recovery(
    stage: &Stage<'_>,
    number: u32,
    claims: &[String],
) -> Result<StepOutcome, Error> {
    let mut object = stage.object.clone();
    let status = object.status.get_or_insert_default();
    let group = status.group_mut(stage.cluster.group);
    group.recoveries = i32::try_from(number).unwrap_or(i32::MAX);
    group.given_up_claims = claims.to_vec();
    let saved = save::write(stage.ctx, &object).await?;
    Ok(StepOutcome::Saved(Box::new(saved)))
}

async fn delete_claim(
    stage: &Stage<'_>,
    ordinal: Ordinal,
    uid: &str,
) -> Result<StepOutcome, Error> {
    let cluster = stage.cluster;
    let name = cluster.name.claim(cluster.group, ordinal);
    let claims: Api<PersistentVolumeClaim> =
        Api::namespaced(stage.ctx.client.clone(), &cluster.namespace);
    match claims.delete(&name, &only(uid)).await {
        Ok(_) => {}
        Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => {
            return Ok(StepOutcome::Nothing);
        }
        Err(error) => return not_done(Error::kube("deleting", format!("claim {name}"))(error)),
    }
    failpoint::reach("claim");
    Ok(StepOutcome::Done)
}

/// Turns a rejection by the API server into a hold, so that the step is reported and retried.
fn not_done(error: Error) -> Result<StepOutcome, Error> {
    match error.objection() {
        Some(why) => Ok(StepOutcome::Held(Hold::new(Reason::ApplyFailed, why))),
        None => Err(error),
    }
}

/// Delete options with a uid precondition, which protects another object of the same name.
pub(in crate::controller) fn only(uid: &str) -> DeleteParams {
    DeleteParams {
        preconditions: Some(kube::api::Preconditions {
            uid: Some(uid.to_owned()),
            resource_version: None,
        }),
        ..DeleteParams::default()
    }
}

/// Evicts a pod only if it still has this uid. `Api::evict` in kube 5.0 misspells `deleteOptions`,
/// which makes the API server drop the precondition.
///
/// # Errors
/// 409 if the uid differs, 429 if the disruption budget forbids it, or any other API error.
pub async fn evict_pod(pods: &Api<Pod>, name: &str, uid: &str) -> kube::Result<()> {
    let eviction = json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": { "name": name },
        "deleteOptions": only(uid),
    });
    pods.create_subresource::<_, Value>("eviction", name, &PostParams::default(), &eviction)
        .await
        .map(drop)
}

async fn restart(
    stage: &Stage<'_>,
    ordinal: Ordinal,
    uid: &str,
    evict: bool,
) -> Result<StepOutcome, Error> {
    let cluster = stage.cluster;
    let name = cluster.name.pod(cluster.group, ordinal);
    let pods: Api<Pod> = Api::namespaced(stage.ctx.client.clone(), &cluster.namespace);
    let result = if evict {
        evict_pod(&pods, &name, uid).await
    } else {
        pods.delete(&name, &only(uid)).await.map(|_| ())
    };
    match result {
        Ok(()) => {}
        Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => {
            return Ok(StepOutcome::Nothing);
        }
        // The disruption budget refused, as when a drain has just evicted another pod.
        Err(kube::Error::Api(status)) if status.code == 429 => {
            return Ok(StepOutcome::Held(Hold::new(
                Reason::EvictionRefused,
                format!("the PodDisruptionBudget does not currently allow evicting pod {name}"),
            )));
        }
        Err(error) => return not_done(Error::kube("restarting", format!("Pod {name}"))(error)),
    }
    failpoint::reach("restart");
    Ok(StepOutcome::Done)
}

/// Executes a step that is an admin API call.
async fn call(stage: &Stage<'_>, plan: &Plan) -> Result<StepOutcome, Error> {
    if let Some(held) = failed_unseen(stage, &plan.step) {
        return Ok(held);
    }
    let target = match plan.step {
        Step::Fork { ordinal, .. } => ordinal,
        _ => stage.view.map_or(0, |view| view.leader_ordinal),
    };
    let Some((admin, at)) = observe::reach(stage.ctx, stage.cluster, stage.observed, target) else {
        return Ok(StepOutcome::Nothing);
    };
    if let Step::Restore { cluster, member } = &plan.step {
        let call = bootstrap(stage, cluster, *member, stage.preconditions(None));
        return restore::poll(stage, &*admin, &at, call)
            .await
            .or_else(|error| refused(stage, &plan.step, error));
    }
    let response = send(
        stage,
        &plan.step,
        &*admin,
        &at,
        stage.preconditions(plan.configuration),
    )
    .await;
    match response {
        Ok(point) => {
            failpoint::reach(point);
            Ok(StepOutcome::Done)
        }
        Err(error) => refused(stage, &plan.step, error),
    }
}

/// Sends the step's admin call, and returns the name of the failpoint that follows it.
async fn send(
    stage: &Stage<'_>,
    step: &Step,
    admin: &dyn AdminTransport,
    at: &Endpoint,
    fence: Preconditions,
) -> Result<&'static str, AdminError> {
    let of = |member: &MemberId| OfMember {
        fence: fence.clone(),
        member: *member,
    };
    let point = match step {
        Step::Bootstrap { cluster, member } => {
            let call = bootstrap(stage, cluster, *member, loose(fence));
            requests::Bootstrap.send(admin, at, &call).await?;
            "bootstrap"
        }
        Step::Fork {
            member, cluster, ..
        } => {
            let call = Fork {
                member: *member,
                cluster: cluster.clone(),
            };
            requests::Fork.send(admin, at, &call).await?;
            "fork"
        }
        Step::AddLearner { ordinal, member } => {
            let call = AddLearner {
                fence,
                member: *member,
                address: address(stage.cluster, *ordinal),
            };
            requests::AddLearner.send(admin, at, &call).await?;
            "add"
        }
        Step::Promote { member, .. } => {
            requests::Promote.send(admin, at, &of(member)).await?;
            "promote"
        }
        Step::Transfer { member, .. } => {
            requests::Transfer.send(admin, at, &of(member)).await?;
            "transfer"
        }
        Step::Remove { member, .. } => {
            requests::Remove.send(admin, at, &of(member)).await?;
            "remove"
        }
        // If the group is already formed, the call only records the owner and its generation.
        Step::MarkFormed | Step::NoteGeneration => {
            requests::MarkFormed.send(admin, at, &fence).await?;
            "formed"
        }
        Step::ReleaseApp => {
            requests::ReleaseApp.send(admin, at, &loose(fence)).await?;
            "release-app"
        }
        Step::Deploy { hash } => {
            super::app_expiry::before_deployment(stage, hash).await?;
            let call = deploy(stage, loose(fence));
            let request = requests::Accepting(requests::Deploy, accepted(stage));
            let result = request.send(admin, at, &call).await;
            super::app_warnings::publish(stage.ctx, stage.object, &result).await;
            result?;
            "deploy"
        }
        // The other steps are Kubernetes API calls, which `act` handles.
        _ => "status-save",
    };
    Ok(point)
}

/// Drops the configuration precondition for calls that do not depend on it. Membership changes
/// would otherwise fail them needlessly.
fn loose(fence: Preconditions) -> Preconditions {
    Preconditions {
        configuration: None,
        ..fence
    }
}

fn address(cluster: &ValidatedCluster, ordinal: Ordinal) -> String {
    cluster
        .name
        .peer_address(&cluster.namespace, cluster.group, ordinal)
}

fn bootstrap(
    stage: &Stage<'_>,
    id: &ClusterId,
    member: MemberId,
    fence: Preconditions,
) -> Bootstrap {
    Bootstrap {
        fence,
        cluster: id.clone(),
        group: stage.cluster.group,
        member,
        address: address(stage.cluster, 0),
        size: stage.cluster.replicas,
    }
}

fn accepted(stage: &Stage<'_>) -> Accepted {
    let app = stage.cluster.app.as_ref();
    app.map_or_default(|app| Accepted {
        partial: app.allow_partial,
        accept_expiry: app.accept_expiry,
        accept_unmigrated: app.accept_unmigrated,
    })
}

fn deploy(stage: &Stage<'_>, fence: Preconditions) -> Deploy {
    Deploy {
        fence,
        source: stage.observed.bundle.clone().unwrap_or_default(),
        managed_by: stage.cluster.app_manager(),
    }
}

/// Treats the bundle to deploy as rejected if its backfill failed in the background. Like any
/// rejected bundle, it is retried later.
fn failed_unseen(stage: &Stage<'_>, step: &Step) -> Option<StepOutcome> {
    let Step::Deploy { hash } = step else {
        return None;
    };
    let failed = stage.view.and_then(|view| view.failed_build.as_ref())?;
    if failed.hash != *hash || stage.ctx.knows_failure(&stage.cluster.uid, failed) {
        return None;
    }
    let why = failed.why.clone();
    Some(refuse_bundle(stage, hash, Some(failed.revision), why))
}

fn refuse_bundle(
    stage: &Stage<'_>,
    hash: &str,
    failed_at: Option<Revision>,
    why: String,
) -> StepOutcome {
    stage.ctx.refuse(&stage.cluster.uid, hash, failed_at, &why);
    StepOutcome::BundleRefused(why)
}

/// Handles a step that could not be executed now. A deployment is deferred so that later steps can
/// run, because one of them may be the restart that lets the group accept it.
fn not_now(stage: &Stage<'_>, step: &Step, why: &dyn std::fmt::Display) -> StepOutcome {
    let message = format!("{step}: {why}");
    if let Step::Deploy { hash } = step {
        stage.ctx.defer(&stage.cluster.uid, hash, &message);
    }
    StepOutcome::Held(Hold::new(Reason::NodeRefused, message))
}

fn refused(stage: &Stage<'_>, step: &Step, error: AdminError) -> Result<StepOutcome, Error> {
    let problem = match error {
        AdminError::Refused(problem) => problem,
        // The outcome is unknown; the next reconciliation observes it.
        AdminError::Unreachable { .. } => return Ok(not_now(stage, step, &error)),
        AdminError::Garbled { .. } => {
            return Err(Error::Admin {
                action: step.to_string(),
                source: error,
            });
        }
    };
    if problem.code == code::STALE_SPEC {
        return Ok(StepOutcome::Stale(problem.detail));
    }
    if let Step::Deploy { hash } = step {
        if problem.code == partitions::code::REJECTED {
            if problem
                .data
                .as_ref()
                .is_none_or(|data| data["deployed"] != false)
            {
                // The bundle is active. The status reports the partitions that rejected it.
                return Ok(StepOutcome::Done);
            }
            if !accepted(stage).partial {
                let why = format!(
                    "{PARTITIONS_REJECTED}; fix them, or set spec.app.allowPartial: {}",
                    problem.detail
                );
                return Ok(refuse_bundle(stage, hash, None, why));
            }
        }
        if problem.code == code::BUILDING {
            return Ok(StepOutcome::Held(Hold::new(
                Reason::Building,
                problem.detail,
            )));
        }
        if !problem.retryable && problem.code != code::STALE_DEPLOYMENT {
            return Ok(refuse_bundle(stage, hash, None, problem.to_string()));
        }
    }
    Ok(not_now(stage, step, &problem))
}

/// Publishes an event for an executed step.
async fn publish_event(stage: &Stage<'_>, step: &Step) {
    let reason = match step {
        Step::None | Step::NoteGeneration => return,
        Step::Restore { .. } => Reason::Restored,
        Step::Fork { .. } => Reason::Forked,
        Step::SaveFork { .. } | Step::SaveIdentity { .. } => Reason::IdentitySaved,
        Step::Adopt { .. } => Reason::IdentityAdopted,
        Step::SaveRecovery { .. } => Reason::GroupRecovered,
        Step::Bootstrap { .. } => Reason::Bootstrapped,
        Step::AddLearner { .. } => Reason::LearnerAdded,
        Step::Promote { .. } => Reason::MemberPromoted,
        Step::Transfer { .. } => Reason::LeadershipTransferred,
        Step::Remove { .. } => Reason::MemberRemoved,
        Step::MarkFormed => Reason::GroupFormed,
        Step::Deploy { .. } => Reason::AppDeployed,
        Step::ReleaseApp => Reason::AppReleased,
        Step::DeleteClaim { .. } => Reason::ClaimDeleted,
        Step::RestartPod { .. } => Reason::PodRestarted,
    };
    let note = stage.cluster.qualify(&step.to_string());
    tracing::info!(step = step.name(), "{note}");
    stage.ctx.events.normal(stage.object, reason, &note).await;
}
