//! Executes maintenance tasks. A failed task is reported and stops nothing else.

use std::sync::Arc;

use flower_api::{
    admin::{AdminError, Endpoint, OfMember, code},
    backup::Schedules,
    capacity::{Compact, LowerMemory, Tune},
    ids::MemberId,
    partitions::{GroupAddresses, SetGroups},
    report::health::Withdraw,
    request::Request,
    requests,
    transport::AdminTransport,
};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{PersistentVolumeClaim, Pod},
};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, Patch, PatchParams, PropagationPolicy},
};
use serde_json::{Value, json};

use super::{
    act::{self, Stage},
    metadata,
};
use crate::{
    amount::Amount,
    conditions::Reason,
    controller::{
        build::{CONTAINER, statefulset},
        observe::{self, groups::Checks},
        plan::{Facts, Hold, Plan, Requeue, resize, spread, tasks::Task},
    },
    error::Error,
    labels,
    names::Ordinal,
};

/// Runs the planned tasks. Failures that delay a spec change are added to the plan's hold.
pub(in crate::controller) async fn run(
    stage: &Stage<'_>,
    template_hash: &str,
    checks: &Checks,
    tasks: &[Task],
    plan: &mut Plan,
) {
    let facts = Facts {
        cluster: stage.cluster,
        observed: stage.observed,
        template_hash,
    };
    let runner = Runner {
        stage,
        facts,
        checks,
    };
    for task in tasks {
        match runner.run(task).await {
            Err(error) if !error.is_conflict() => {
                let why = error.objection().unwrap_or_else(|| error.to_string());
                stage.ctx.metrics.error(error.category());
                if matches!(
                    task,
                    Task::Expand {
                        required: false,
                        ..
                    } | Task::CatchUp { .. }
                        | Task::Tune { .. }
                        | Task::RecordShape(_)
                        | Task::RecordRevision(..)
                        | Task::SetSchedules(..)
                        | Task::Spread(_)
                        | Task::Withdraw(..)
                ) {
                    runner.warn(Reason::MaintenanceFailed, why).await;
                } else {
                    plan.also(Some(Hold::new(Reason::ApplyFailed, why)));
                }
            }
            _ if plan.requeue == Requeue::Later => plan.requeue = Requeue::Soon,
            _ => {}
        }
    }
}

struct Runner<'a> {
    stage: &'a Stage<'a>,
    facts: Facts<'a>,
    checks: &'a Checks,
}

impl Runner<'_> {
    async fn run(&self, task: &Task) -> Result<(), Error> {
        let cluster = self.facts.cluster;
        match *task {
            Task::RecordShape(ordinal) => {
                let hash = statefulset::shape_hash(cluster);
                self.annotate(ordinal, json!({ labels::SHAPE_HASH: hash }))
                    .await
            }
            Task::Resize(ordinal) => self.resize(ordinal).await,
            Task::FinishResize(ordinal) => self.finish_resize(ordinal).await,
            Task::RecordRevision(ordinal, ref revision) => self.label(ordinal, revision).await,
            Task::Tune {
                ordinal,
                member,
                bandwidth,
            } => {
                let (admin, at) = self.admin(ordinal)?;
                let call = Tune {
                    member,
                    snapshot_bandwidth_bytes: bandwidth,
                };
                requests::Tune
                    .send(&*admin, &at, &call)
                    .await
                    .map(drop)
                    .map_err(self.failed("setting the snapshot bandwidth of", ordinal))
            }
            Task::CatchUp {
                ordinal,
                member,
                ref costs,
            } => self.catch_up(ordinal, member, costs.as_deref()).await,
            Task::Compact { ordinal, member } => self.compact(ordinal, member).await,
            Task::Decline {
                ordinal,
                request,
                why,
            } => self.decline(ordinal, request, why).await,
            Task::Expand { ordinal, bytes, .. } => self.expand(ordinal, bytes).await,
            Task::RecordChanges {
                ordinal,
                ref changes,
            } => {
                let live = &self.facts.observed.claims[&ordinal].metadata;
                let patch = json!({ "annotations": { labels::STORAGE_CHANGE: changes } });
                metadata::patch(
                    self.stage.ctx,
                    cluster,
                    "PersistentVolumeClaim",
                    live,
                    patch,
                )
                .await
            }
            Task::RecreateStatefulSet => self.orphan_pods().await,
            Task::SetGroups(ref groups) => self.set_groups(groups).await,
            Task::SetSchedules(leader, ref change) => self.set_schedules(leader, change).await,
            Task::Spread(ordinal) => self.spread(ordinal).await,
            Task::Withdraw(ordinal, ref request) => self.withdraw(ordinal, request).await,
        }
    }

    async fn withdraw(&self, ordinal: Ordinal, request: &Withdraw) -> Result<(), Error> {
        let (admin, at) = self.admin(ordinal)?;
        let sent = requests::Withdraw.send(&*admin, &at, request).await;
        sent.map(drop).map_err(self.failed("withdrawing", ordinal))
    }

    async fn set_schedules(&self, leader: Ordinal, change: &Schedules) -> Result<(), Error> {
        let (admin, at) = self.admin(leader)?;
        let sent = requests::SetSchedules.send(&*admin, &at, change).await;
        sent.map(drop)
            .map_err(self.failed("setting the backup schedules of", leader))
    }

    async fn set_groups(&self, groups: &[GroupAddresses]) -> Result<(), Error> {
        let Some(view) = self.stage.view else {
            return Ok(());
        };
        let (admin, at) = self.admin(view.leader_ordinal)?;
        let call = SetGroups {
            fence: self.stage.preconditions(None),
            groups: groups.to_vec(),
        };
        requests::SetGroups
            .send(&*admin, &at, &call)
            .await
            .map_err(self.failed("registering the groups with", view.leader_ordinal))?;
        let note = format!("registered the addresses of {} groups", groups.len());
        self.publish_event(Reason::GroupsRegistered, note).await;
        Ok(())
    }

    async fn spread(&self, ordinal: Ordinal) -> Result<(), Error> {
        let Some((view, member)) = self.stage.view.zip(self.facts.observed.member(ordinal)) else {
            return Ok(());
        };
        let (admin, at) = self.admin(view.leader_ordinal)?;
        let fence = self.stage.preconditions(Some(view.configuration.version));
        requests::Transfer
            .send(&*admin, &at, &OfMember { fence, member })
            .await
            .map_err(self.failed("transferring leadership to", ordinal))?;
        let pod = self.facts.pod(ordinal);
        let why = match spread::is_cordoned(self.facts, view.leader_ordinal, &self.checks.cordoned)
        {
            true => "because the leader's node is cordoned",
            false => "to spread the leaders over nodes",
        };
        let note = format!("pod {pod} takes over, {why}");
        self.publish_event(Reason::LeadershipTransferred, note)
            .await;
        Ok(())
    }

    async fn resize(&self, ordinal: Ordinal) -> Result<(), Error> {
        let Facts {
            cluster,
            observed,
            template_hash,
        } = self.facts;
        let attempt = |state: &str| json!({ labels::RESIZE: format!("{template_hash} {state}") });
        let (before, begun) = (
            resize::attempt(self.facts, ordinal),
            observed.now.to_string(),
        );
        if before.is_none() {
            self.annotate(ordinal, attempt(&begun)).await?;
        }
        // The node gives up the memory before the kernel takes it.
        if let Some(limit_bytes) = resize::lower_memory(self.facts, ordinal) {
            let member = observed
                .member(ordinal)
                .ok_or(Error::Incomplete("a pod's member id"))?;
            let (admin, at) = self.admin(ordinal)?;
            let call = LowerMemory {
                member,
                limit_bytes,
            };
            match requests::LowerMemory.send(&*admin, &at, &call).await {
                Ok(_) => {}
                // It is still freeing memory.
                Err(AdminError::Refused(problem)) if problem.retryable => return Ok(()),
                Err(error) => return Err(self.failed("lowering the memory of", ordinal)(error)),
            }
        }
        // Requests default to limits only when a pod is created.
        let mut resources = cluster.resources.clone();
        let requests = resources.requests.get_or_insert_default();
        for (name, limit) in resources.limits.iter().flatten() {
            requests
                .entry(name.clone())
                .or_insert_with(|| limit.clone());
        }
        let patch = Patch::Strategic(json!({
            "metadata": { "uid": observed.pods[&ordinal].uid },
            "spec": { "containers": [{ "name": CONTAINER, "resources": resources }] },
        }));
        let name = self.facts.pod(ordinal);
        let pods: Api<Pod> = Api::namespaced(self.stage.ctx.client.clone(), &cluster.namespace);
        let params = PatchParams::apply(labels::MANAGER);
        let refusal = match pods
            .patch_subresource("resize", &name, &params, &patch)
            .await
        {
            Ok(_) if before == Some(labels::RESIZE_OVER_QUOTA) => {
                return self.annotate(ordinal, attempt(&begun)).await;
            }
            Ok(_) => return Ok(()),
            // Kubernetes before 1.33 responds with 404.
            Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403..=405 | 422) => status,
            Err(error) => return Err(Error::kube("resizing", format!("Pod {name}"))(error)),
        };
        let state = refused_resize(&refusal);
        if before == Some(state) {
            return Ok(());
        }
        let note = format!("pod {name} cannot be resized in place: {}", refusal.message);
        self.warn(Reason::ResizeRefused, note).await;
        self.annotate(ordinal, attempt(state)).await
    }

    async fn finish_resize(&self, ordinal: Ordinal) -> Result<(), Error> {
        let hashes = json!({
            labels::TEMPLATE_HASH: self.facts.template_hash,
            labels::VALUE_HASH: statefulset::value_hash(self.facts.cluster),
            labels::RESIZE: null,
        });
        self.annotate(ordinal, hashes).await?;
        let pod = self.facts.pod(ordinal);
        self.publish_event(
            Reason::PodResized,
            format!("pod {pod} matches spec.resources without a restart"),
        )
        .await;
        Ok(())
    }

    async fn catch_up(
        &self,
        ordinal: Ordinal,
        member: MemberId,
        costs: Option<&str>,
    ) -> Result<(), Error> {
        let Some(view) = self.stage.view else {
            return Ok(());
        };
        // Saved first, so that the cooldown survives a crash. A request by annotation is retried in
        // every reconciliation, and must not trigger the next one by changing the pod.
        let now = self.facts.observed.now.to_string();
        if !self.facts.requested(ordinal, labels::CATCH_UP) {
            self.annotate(ordinal, json!({ labels::CATCH_UP_AT: now }))
                .await?;
        }
        let (admin, at) = self.admin(view.leader_ordinal)?;
        let fence = self.stage.preconditions(Some(view.configuration.version));
        match requests::CatchUp
            .send(&*admin, &at, &OfMember { fence, member })
            .await
        {
            Ok(_) => {
                let pod = self.facts.pod(ordinal);
                let costs = costs.map_or(String::new(), |costs| format!(": {costs}"));
                self.publish_event(
                    Reason::SnapshotRequested,
                    format!("pod {pod} will catch up from a snapshot{costs}"),
                )
                .await;
                self.annotate(
                    ordinal,
                    json!({ labels::CATCH_UP: null, labels::CATCH_UP_AT: now }),
                )
                .await
            }
            Err(AdminError::Refused(problem)) if problem.code == code::UNSAFE => {
                self.decline(ordinal, labels::CATCH_UP, &problem.detail)
                    .await
            }
            Err(error) => Err(self.failed("requesting a snapshot for", ordinal)(error)),
        }
    }

    async fn compact(&self, ordinal: Ordinal, member: MemberId) -> Result<(), Error> {
        let (admin, at) = self.admin(ordinal)?;
        requests::Compact
            .send(&*admin, &at, &Compact { member })
            .await
            .map_err(self.failed("scheduling a compaction of", ordinal))?;
        let pod = self.facts.pod(ordinal);
        self.publish_event(
            Reason::Compacting,
            format!("pod {pod} will restart to compact its state file"),
        )
        .await;
        self.annotate(ordinal, json!({ labels::COMPACT: null }))
            .await
    }

    async fn decline(&self, ordinal: Ordinal, request: &str, why: &str) -> Result<(), Error> {
        let pod = self.facts.pod(ordinal);
        self.warn(
            Reason::RequestRefused,
            format!("{request} was refused for pod {pod}: {why}"),
        )
        .await;
        self.annotate(ordinal, json!({ request: null })).await
    }

    async fn expand(&self, ordinal: Ordinal, bytes: u64) -> Result<(), Error> {
        let (name, size) = (self.facts.claim(ordinal), Amount::of_bytes(bytes));
        let patch = Patch::Merge(json!({
            "metadata": { "uid": self.facts.observed.claims[&ordinal].uid },
            "spec": { "resources": { "requests": { "storage": size } } },
        }));
        let claims: Api<PersistentVolumeClaim> =
            Api::namespaced(self.stage.ctx.client.clone(), &self.facts.cluster.namespace);
        claims
            .patch(&name, &PatchParams::apply(labels::MANAGER), &patch)
            .await
            .map_err(Error::kube("expanding", format!("claim {name}")))?;
        self.publish_event(
            Reason::VolumeExpanded,
            format!("claim {name} now requests {size}"),
        )
        .await;
        Ok(())
    }

    async fn orphan_pods(&self) -> Result<(), Error> {
        let Some(set) = &self.facts.observed.statefulset else {
            return Ok(());
        };
        let params = DeleteParams {
            propagation_policy: Some(PropagationPolicy::Orphan),
            ..act::only(&set.uid().unwrap_or_default())
        };
        let name = set.name_any();
        let sets: Api<StatefulSet> =
            Api::namespaced(self.stage.ctx.client.clone(), &self.facts.cluster.namespace);
        sets.delete(&name, &params)
            .await
            .map(drop)
            .map_err(Error::kube("recreating", format!("StatefulSet {name}")))
    }

    async fn annotate(&self, ordinal: Ordinal, annotations: Value) -> Result<(), Error> {
        let live = &self.facts.observed.pod_objects[&ordinal].metadata;
        let patch = json!({ "annotations": annotations });
        metadata::patch(self.stage.ctx, self.facts.cluster, "Pod", live, patch).await
    }

    async fn label(&self, ordinal: Ordinal, revision: &str) -> Result<(), Error> {
        let live = &self.facts.observed.pod_objects[&ordinal].metadata;
        let patch = json!({ "labels": { labels::REVISION: revision } });
        metadata::patch(self.stage.ctx, self.facts.cluster, "Pod", live, patch).await
    }

    fn admin(&self, ordinal: Ordinal) -> Result<(Arc<dyn AdminTransport>, Endpoint), Error> {
        observe::reach(
            self.stage.ctx,
            self.facts.cluster,
            self.facts.observed,
            ordinal,
        )
        .ok_or(Error::Incomplete(
            "a pod address or an accepted admin token",
        ))
    }

    fn failed(&self, action: &str, ordinal: Ordinal) -> impl FnOnce(AdminError) -> Error {
        let action = format!("{action} pod {}", self.facts.pod(ordinal));
        move |source| Error::Admin { action, source }
    }

    async fn publish_event(&self, reason: Reason, note: String) {
        tracing::info!("{note}");
        self.stage
            .ctx
            .events
            .normal(self.stage.object, reason, &note)
            .await;
    }

    async fn warn(&self, reason: Reason, note: String) {
        tracing::warn!("{note}");
        self.stage
            .ctx
            .events
            .warning(self.stage.object, reason, &note)
            .await;
    }
}

/// The state to record for a resize that the API server refused.
fn refused_resize(refusal: &kube::core::Status) -> &'static str {
    let mut causes = refusal.details.iter().flat_map(|details| &details.causes);
    match refusal.message.contains("exceeded quota") {
        true => labels::RESIZE_OVER_QUOTA,
        // From Kubernetes 1.36, the API server makes this check in place of the kubelet.
        false if causes.any(|cause| cause.reason == "NodeCapacity") => labels::RESIZE_TOO_LARGE,
        false => labels::RESIZE_REFUSED,
    }
}
