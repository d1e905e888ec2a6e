//! The simulated operator: the real planner over observations from the simulated network, one step
//! per reconciliation. It is stateless, so it can be killed between any two calls.

use std::{cmp::Ordering, time::Duration};

use flower_api::{
    ClusterId, GroupId,
    admin::{AddLearner, AdminError, Bootstrap, Deploy, OfMember, Preconditions},
    request::Request,
    requests,
};
use flower_operator::{
    controller::{
        observe::{
            observed::{AppView, AuthView, ClaimView, NodeView, Observed, PodView},
            raft_view::RaftView,
        },
        plan::{Facts, Plan, Step, plan, withdrawal::due},
        validate::{ValidatedCluster, validate},
    },
    crd::status::GroupStatus,
    names::{ClusterName, Ordinal},
};
use flower_store::sabotage;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::{
    admin::SimAdmin,
    audit::Audit,
    cluster::{endpoint, peer},
    http::Http,
    kube::{Kube, Sent},
    simulation::ADMIN_TOKEN,
};

/// Interval between reconciliations.
const RECONCILE_EVERY: Duration = Duration::from_millis(400);
/// The only group.
pub const GROUP: GroupId = GroupId(0);
const UID: &str = "the-flower-cluster";

/// The FlowerCluster's name.
pub fn name() -> ClusterName {
    ClusterName::new("db").expect("a short name")
}

/// The host of a pod.
pub fn host(ordinal: Ordinal) -> String {
    format!("{}.w", name().pod(GROUP, ordinal))
}

/// Reconciles until it is killed.
pub async fn run(at: String, kube: Kube, audit: Audit) {
    let admin = SimAdmin(Http::new(&at, &audit, ADMIN_TOKEN, true));
    loop {
        reconcile(&admin, &kube, &audit).await;
        tokio::time::sleep(RECONCILE_EVERY).await;
    }
}

async fn reconcile(admin: &SimAdmin, kube: &Kube, audit: &Audit) {
    let observed = observe(admin, kube).await;
    let (cluster, template) = {
        let objects = kube.objects();
        (spec(&objects), objects.template.to_string())
    };
    let facts = Facts {
        cluster: &cluster,
        observed: &observed,
        template_hash: &template,
    };
    let planned = plan(facts);
    let view = RaftView::of(&cluster.name, GROUP, &observed).ok();
    save_status(kube, view.as_ref());
    kube.objects().hold = planned.hold.as_ref().map(|hold| hold.message.clone());
    if planned.apply {
        scale(kube, planned.statefulset_replicas);
    }
    for (ordinal, request) in view.iter().flat_map(|view| due(facts, view)) {
        // The next reconciliation repeats it.
        let _ = (requests::Withdraw.send(admin, &endpoint(&host(ordinal)), &request)).await;
    }
    if planned.step != Step::None {
        let step_name = planned.step.to_string();
        let ended = act(admin, kube, &observed, &planned, view.as_ref()).await;
        audit.log(format!("operator: {step_name}: {ended}"));
    }
}

/// Applies the StatefulSet.
fn scale(kube: &Kube, replicas: u32) {
    let before = kube.objects().set_replicas.replace(replicas);
    match before.map(|before| replicas.cmp(&before)) {
        Some(Ordering::Greater) => sabotage::reach("scaled up"),
        Some(Ordering::Less) => sabotage::reach("scaled down"),
        _ => {}
    }
}

/// The object as the operator reads it.
fn spec(objects: &crate::kube::Objects) -> ValidatedCluster {
    let object = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerCluster",
        "metadata": { "name": "db", "namespace": "w", "uid": UID, "generation": objects.generation },
        "spec": { "replicas": objects.replicas, "disableTls": true },
    });
    let object = serde_json::from_value(object).expect("a FlowerCluster");
    match validate(&object, "image") {
        Ok(cluster) => cluster,
        Err(refusal) => panic!("the simulated spec is invalid: {refusal:?}"),
    }
}

/// Reads the objects before the reports, as the real operator does. An older report could describe
/// the volume that a new claim has replaced.
async fn observe(admin: &SimAdmin, kube: &Kube) -> Observed {
    let mut observed = read_objects(&kube.objects());
    let mut requests = tokio::task::JoinSet::new();
    for &ordinal in observed.pods.keys() {
        let admin = admin.clone();
        requests.spawn(async move {
            (
                ordinal,
                requests::GetReport
                    .send(&admin, &endpoint(&host(ordinal)), &())
                    .await,
            )
        });
    }
    while let Some(Ok((ordinal, response))) = requests.join_next().await {
        let node = match response {
            Ok(report) if report.identity.name != host(ordinal) => NodeView::Unreachable {
                why: format!("it reports the name {}", report.identity.name),
            },
            Ok(report) => NodeView::Reported(Box::new(report)),
            Err(error) => NodeView::Unreachable {
                why: error.to_string(),
            },
        };
        if let Some(pod) = observed.pods.get_mut(&ordinal) {
            pod.ready = matches!(&node, NodeView::Reported(report) if report.ready);
        }
        observed.nodes.insert(ordinal, node);
    }
    observed
}

fn read_objects(objects: &crate::kube::Objects) -> Observed {
    let pods = objects.pods.iter().map(|(ordinal, pod)| {
        let view = PodView {
            uid: pod.uid.clone(),
            ip: Some(host(*ordinal)),
            started: true,
            running: pod.running,
            terminating: pod.terminating,
            template_hash: Some(pod.template.to_string()),
            ..PodView::default()
        };
        (*ordinal, view)
    });
    let claims = objects.claims.iter().map(|(ordinal, claim)| {
        let view = ClaimView {
            uid: claim.uid.clone(),
            volume: Some("volume".into()),
            terminating: claim.terminating,
            ..ClaimView::default()
        };
        (*ordinal, view)
    });
    let set = objects.set_replicas.map(|replicas| {
        let set = json!({ "metadata": {}, "spec": { "replicas": replicas } });
        serde_json::from_value(set).expect("a StatefulSet")
    });
    Observed {
        statefulset: set,
        pods: pods.collect(),
        claims: claims.collect(),
        auth: AuthView::Present(vec![ADMIN_TOKEN.into()]),
        app: AppView::Bundle {
            hash: hex(&Sha256::digest(objects.bundle.as_bytes())),
            refused: None,
        },
        bundle: Some(objects.bundle.clone()),
        status: objects.status.clone(),
        ..Observed::default()
    }
}

/// Hex-encodes bytes.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

/// Saves the leader's view in the status, as the real operator does.
fn save_status(kube: &Kube, view: Option<&RaftView>) {
    let Some(view) = view else { return };
    let mut objects = kube.objects();
    for group in &mut objects.status.groups {
        group.bootstrapped = true;
        group.formed |= view.formed;
    }
}

async fn act(
    admin: &SimAdmin,
    kube: &Kube,
    observed: &Observed,
    planned: &Plan,
    view: Option<&RaftView>,
) -> String {
    match &planned.step {
        Step::SaveIdentity { first } => {
            let mut objects = kube.objects();
            let id = ClusterId(objects.uid());
            objects.status.cluster_id = Some(id);
            objects.status.groups = vec![GroupStatus {
                group: GROUP,
                first_member: Some(*first),
                ..GroupStatus::default()
            }];
            "saved".into()
        }
        Step::Adopt { cluster } => {
            kube.objects().status.cluster_id = Some(cluster.clone());
            "saved".into()
        }
        Step::SaveRecovery { number, claims } => {
            for group in &mut kube.objects().status.groups {
                group.recoveries = i32::try_from(*number).unwrap_or(i32::MAX);
                group.given_up_claims = claims.clone();
            }
            "saved".into()
        }
        Step::DeleteClaim { ordinal, uid, .. } => {
            let mut objects = kube.objects();
            match objects.claims.get_mut(ordinal) {
                Some(claim) if claim.uid == *uid => claim.terminating = true,
                _ => return "another one".into(),
            }
            "deleted".into()
        }
        Step::RestartPod { ordinal, uid, .. } => {
            let mut objects = kube.objects();
            match objects.pods.get_mut(ordinal) {
                Some(pod) if pod.uid == *uid => pod.terminating = true,
                _ => return "another one".into(),
            }
            "deleted".into()
        }
        step => {
            let generation = kube.objects().generation;
            let fence = Preconditions {
                configuration: planned.configuration,
                deployment: view.and_then(|view| view.deployed),
                uid: UID.into(),
                generation,
                adopt: false,
            };
            let call = Sent {
                to: view.map_or(0, |view| view.leader_ordinal),
                step: step.clone(),
                fence,
                bundle: observed.bundle.clone().unwrap_or_default(),
            };
            kube.objects().sent.push(call.clone());
            match send(admin, call.to, call).await {
                Ok(()) => {
                    reached(step);
                    "done".into()
                }
                Err(error) => error.to_string(),
            }
        }
    }
}

/// Updates the coverage counters for an executed step.
fn reached(step: &Step) {
    match step {
        Step::Transfer { .. } => sabotage::reach("leadership transferred"),
        Step::Promote { .. } => sabotage::reach("member promoted"),
        _ => {}
    }
}

/// Sends one step to the node with an ordinal.
///
/// # Errors
/// If the call fails or the node rejects it.
pub async fn send(admin: &SimAdmin, to: Ordinal, call: Sent) -> Result<(), AdminError> {
    let Sent {
        step,
        fence,
        bundle,
        ..
    } = call;
    let at = endpoint(&host(to));
    let loose = Preconditions {
        configuration: None,
        ..fence.clone()
    };
    let of = |member: &flower_api::MemberId| OfMember {
        fence: fence.clone(),
        member: *member,
    };
    match &step {
        Step::Bootstrap { cluster, member } => {
            let call = Bootstrap {
                fence: loose,
                cluster: cluster.clone(),
                group: GROUP,
                member: *member,
                address: peer(&host(to)),
                // Only the `MarkFormed` step forms the group.
                size: 3,
            };
            requests::Bootstrap.send(admin, &at, &call).await.map(drop)
        }
        Step::AddLearner { ordinal, member } => {
            let call = AddLearner {
                fence: fence.clone(),
                member: *member,
                address: peer(&host(*ordinal)),
            };
            requests::AddLearner.send(admin, &at, &call).await.map(drop)
        }
        Step::Promote { member, .. } => requests::Promote
            .send(admin, &at, &of(member))
            .await
            .map(drop),
        Step::Transfer { member, .. } => requests::Transfer
            .send(admin, &at, &of(member))
            .await
            .map(drop),
        Step::Remove { member, .. } => requests::Remove
            .send(admin, &at, &of(member))
            .await
            .map(drop),
        Step::MarkFormed | Step::NoteGeneration => requests::MarkFormed
            .send(admin, &at, &fence)
            .await
            .map(drop),
        Step::ReleaseApp => requests::ReleaseApp
            .send(admin, &at, &loose)
            .await
            .map(drop),
        Step::Deploy { .. } => {
            let call = Deploy {
                fence: loose,
                source: bundle,
                managed_by: Some("w/app".into()),
            };
            requests::Deploy.send(admin, &at, &call).await.map(drop)
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use flower_operator::controller::build::statefulset::statefulset;
    use flower_runtime::config::{Config, RawSettings};
    use serde_json::Value;

    use super::*;

    /// The variables that the operator sets on the nodes for a spec; `None` if it rejects the spec.
    fn variables(spec: &Value) -> Option<Vec<(String, String)>> {
        let object = json!({
            "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerCluster",
            "metadata": { "name": "db", "namespace": "w", "uid": UID }, "spec": spec,
        });
        let object = serde_json::from_value(object).expect("a FlowerCluster");
        let cluster = validate(&object, "image").ok()?;
        let set = statefulset(&cluster, 1).object;
        let all = set.pointer("/spec/template/spec/containers/0/env");
        let given = all.and_then(Value::as_array).expect("variables").iter();
        let text = |one: &Value, field: &str| Some(one[field].as_str()?.to_owned());
        let with_value = given.filter_map(|one| Some((text(one, "name")?, text(one, "value")?)));
        Some(with_value.collect())
    }

    #[test]
    fn nodes_start_with_whatever_the_operator_accepts() {
        let fixed = |pages: &str, values: &str, headroom: u32| {
            json!({
                "resources": { "limits": { "memory": "16Ti" } },
                "cache": {
                    "mode": "Fixed", "pageCacheBytes": pages, "valueCacheBytes": values,
                    "headroomPercent": headroom,
                },
            })
        };
        let kept = |log: &str, receipts: &str| {
            json!({
                "snapshot": { "afterLogBytes": log },
                "receipts": { "retention": receipts },
            })
        };
        let specs = [
            fixed("4Mi", "1Mi", 5),
            fixed("1Ti", "1Ti", 80),
            fixed("3Mi", "1Mi", 5),
            fixed("4Mi", "1Ki", 5),
            fixed("2Ti", "1Mi", 5),
            fixed("4Mi", "2Ti", 5),
            fixed("4Mi", "1Mi", 4),
            kept("1Mi", "1s"),
            kept("1Ti", "8760h"),
            kept("2Ti", "1s"),
            kept("1Mi", "8761h"),
        ];
        let mut accepted = 0;
        for spec in specs {
            let Some(given) = variables(&spec) else {
                continue;
            };
            let started =
                Config::from_given(&RawSettings::default().or_environment(&given), "db-g0-0");
            assert!(started.is_ok(), "{spec}: {started:?}");
            accepted += 1;
        }
        assert_eq!(accepted, 4, "the extremes");
    }
}
