//! Finds out whether a status is out of date. The operator writes it only when it changes, so its
//! age says nothing, and it stays as it is when the operator stops.

use flower_api::report::Report;
use serde_json::Value;

use crate::{
    cluster::Cluster,
    health,
    kubectl::{Kubectl, items},
    pods,
};

/// The reasons not to trust the status.
pub async fn find(cluster: &Cluster, leaders: &[Report]) -> Vec<String> {
    let mut reasons = contradictions(cluster, leaders);
    if is_operator_down(&cluster.kubectl).await {
        reasons.push("no replica of the operator is ready".into());
    }
    reasons
}

/// Where the pods and the leaders' own reports contradict the status.
pub fn contradictions(cluster: &Cluster, leaders: &[Report]) -> Vec<String> {
    let status = cluster.status();
    // In an update or a crash loop, pods and leaders change faster than the status can follow.
    let now = k8s_openapi::jiff::Timestamp::now();
    if health::routine_update(cluster, now).is_some() || pods::crash(cluster, now).is_some() {
        return Vec::new();
    }
    let ready = cluster.pods.iter().filter(|pod| pod.ready).count();
    let counts = [
        ("readyReplicas", "ready pods", ready),
        ("replicas", "pods", cluster.pods.len()),
    ];
    let mut reasons = Vec::from_iter(counts.into_iter().find_map(|(field, noun, actual)| {
        let counted = status[field].as_u64()?;
        (counted != actual as u64)
            .then(|| format!("the number of {noun} is {actual}, not {counted}"))
    }));
    for Report { identity, .. } in leaders {
        if cluster.member(&identity.name)["role"] != "Leader" {
            reasons.push(format!(
                "{} now leads group {}",
                identity.name, identity.group
            ));
        }
    }
    reasons
}

/// False if it is unknown, as for a user who may read only the cluster's namespace.
async fn is_operator_down(kubectl: &Kubectl) -> bool {
    let selector = "--selector=app.kubernetes.io/component=operator";
    let found = kubectl
        .get(&["deployments", "--all-namespaces", selector])
        .await;
    let found = found.unwrap_or_default();
    let operators = Vec::from_iter(
        items(&found["items"])
            .iter()
            .filter(|deployment| is_flower(deployment)),
    );
    let is_ready = |deployment: &&Value| deployment["status"]["readyReplicas"].as_u64() > Some(0);
    !operators.is_empty() && !operators.iter().any(is_ready)
}

/// The chart's values can change the Deployment's name, and the label with that name.
fn is_flower(deployment: &Value) -> bool {
    let containers = items(&deployment["spec"]["template"]["spec"]["containers"]).iter();
    let mut variables = containers.flat_map(|container| items(&container["env"]));
    variables.any(|variable| variable["name"] == "FLOWER_OPERATOR_LEASE")
}
