//! Pods that admission rejects, and evictions that the API server must refuse.

use anyhow::{Result, ensure};
use flower_operator::controller::execute::act::evict_pod;
use kube::Api;
use serde_json::{Value, json};

use super::Test;
use super::conditions::reported;
use super::refusals::pod_restarts;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::kube::kubectl_apply;
use crate::progress::wait_for;

/// A pod survives a stale eviction, a respelled quantity and a change above the quota.
pub const QUOTA: Test = Test {
    name: "quota",
    description: "a pod survives a stale eviction, a respelled quantity and a change above the quota",
    run: |fixture| Box::pin(quota(fixture)),
};

/// A UID policy is shown in the status, and pods start with IDs set or omitted.
pub const UID_RANGE: Test = Test {
    name: "uid-range",
    description: "a UID policy is shown in the status, and pods start with IDs set or omitted",
    run: |fixture| Box::pin(uid_range(fixture)),
};

fn memory(limit: &str) -> Value {
    json!({"resources": {"limits": {"memory": limit}}})
}

async fn quota(fixture: Fixture) -> Result<String> {
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "team"},
        "spec": {"hard": {"limits.memory": "600Mi", "pods": "1"}},
    });
    fixture.apply(&quota).await?;
    let flower = Flower::new(&fixture, "db");
    let resources = json!({"requests": {"cpu": 0.05}, "limits": {"memory": "0.5Gi"}});
    flower
        .apply(json!({"replicas": 1, "resources": resources}))
        .await?;
    flower.ready().await?;
    let before = pod_restarts(&flower).await?;

    flower.change(memory("512Mi")).await?;
    flower.ready().await?;
    flower.change(memory("1Gi")).await?;
    reported(&flower, "Progressing", "ResizeBlocked", "ResourceQuota").await?;
    ensure!(
        pod_restarts(&flower).await? == before,
        "the pod was restarted"
    );

    // A new variable takes a restart, and the new pod fits only once the old one is gone.
    let mut change = memory("448Mi");
    change["pod"] = json!({"env": [{"name": "FLOWER_LIMIT_QUEUE", "value": "512"}]});
    flower.change(change).await?;
    flower.ready().await?;
    ensure!(
        pod_restarts(&flower).await? != before,
        "the pod was not restarted"
    );

    // Last, because even a refused eviction uses up the disruption budget for two minutes.
    let pods = Api::namespaced(fixture.cluster.client.clone(), &fixture.namespace);
    let (name, old_uid, _) = &before[0];
    let evicted = wait_for("the budget allows an eviction", || async {
        match evict_pod(&pods, name, old_uid.as_str().unwrap_or_default()).await {
            Err(kube::Error::Api(status)) if status.code == 429 => {
                anyhow::bail!("{}", status.message)
            }
            other => Ok(other),
        }
    })
    .await?;
    ensure!(
        matches!(&evicted, Err(kube::Error::Api(status)) if status.is_conflict()),
        "an eviction with the old uid returned {evicted:?}"
    );
    ensure!(
        pods.get(name).await?.metadata.deletion_timestamp.is_none(),
        "the pod was evicted"
    );
    Ok("restarted only for the change that fits the quota; a stale eviction got 409".to_owned())
}

async fn uid_range(fixture: Fixture) -> Result<String> {
    let policy = include_str!("uid-range.yaml").replace("NAMESPACE", &fixture.namespace);
    kubectl_apply(&fixture.cluster.paths, &policy).await?;
    let result = under_policy(&fixture).await;
    let kinds = "validatingadmissionpolicybinding,validatingadmissionpolicy";
    fixture
        .cluster
        .kubectl(&["delete", kinds, "uid-range"])
        .await?;
    result
}

async fn under_policy(fixture: &Fixture) -> Result<String> {
    let flower = Flower::new(fixture, "db");
    flower.apply(json!({"replicas": 1})).await?;
    // The API server loads a new policy asynchronously, so the first pod may get through.
    wait_for("the policy rejects the pod", || async {
        fixture.delete("Pod", &flower.pod(0)).await?;
        let object = flower.object().await?;
        ensure!(
            object["status"]["plan"]["hold"] == "PodRejected",
            "{}",
            object["status"]["plan"]
        );
        Ok(())
    })
    .await?;
    reported(&flower, "Degraded", "PodRejected", "outside the range").await?;
    for user in [json!(1_000_680_000), Value::Null] {
        let ids = json!({"runAsUser": user, "fsGroup": 1_000_680_000});
        flower
            .change(json!({"pod": {"securityContext": ids}}))
            .await?;
        flower.ready().await?;
        let pod = fixture.get("Pod", &flower.pod(0)).await?;
        let context = &pod["spec"]["securityContext"];
        ensure!(context["runAsUser"] == user, "the pod has {context}");
    }
    Ok("rejected with the default user; ready with a user in range and with none".to_owned())
}

/// Limits the namespace to `count` pods with the ResourceQuota `pods`.
pub(super) async fn limit_pods(fixture: &Fixture, count: u32) -> Result<()> {
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "pods"},
        "spec": {"hard": {"pods": count.to_string()}},
    });
    fixture.apply(&quota).await?;
    wait_for("the quota is in effect", || async {
        let quota = fixture.get("ResourceQuota", "pods").await?;
        ensure!(quota["status"]["used"]["pods"].is_string(), "{quota}");
        Ok(())
    })
    .await
}
