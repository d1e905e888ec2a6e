//! The operator's service account is bound only to the chart's role, and uses every permission.
//! The test needs no other test for that. [`audit::ensure_no_refusals`] finds missing ones.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::{Test, backup, expose, shrinks, tenants};
use crate::audit::{self, Permission};
use crate::cluster::{Cluster, Fixture};
use crate::deploy::OPERATOR_NAMESPACE;
use crate::flower::Flower;
use crate::progress::wait_for;

/// The `rbac` test.
pub const TEST: Test = Test {
    name: "rbac",
    description: "the operator has a single role with no missing or unused permissions, and runs under restricted Pod Security",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let cluster = &fixture.cluster;
    let began = Timestamp::now();
    replace_stuck_pod(&fixture).await?;
    repeat_event(&fixture).await?;
    resize(&fixture).await?;
    add_and_remove_routes(&fixture).await?;
    add_and_remove_group(&fixture).await?;
    // Uses the permission to write the status of a FlowerBackup. The cluster has no store.
    backup::request(&Flower::new(&fixture, "db"), "manual").await?;
    backup::reaches(&fixture, "manual", &["Failed"]).await?;
    // Uses the permissions to write the finalizer and the status of a FlowerPartition.
    let flower = Flower::new(&fixture, "db");
    tenants::declare(&flower, "acme", json!({"deletionPolicy": "Delete"})).await?;
    tenants::reaches(&flower, "acme", "AsDesired").await?;
    // Uses the permission to write the status of a FlowerRestore.
    super::tenant_restore::declare(&flower, "oops", json!({"time": "2020-01-01T00:00:00Z"}))
        .await?;
    super::tenant_restore::reaches(&fixture, "oops", "Failed").await?;
    aggregated(cluster).await?;
    let account = audit::account(cluster).await?;
    let (granted, roles) = granted(cluster, &account).await?;
    let used = used(&fixture, began).await?;
    let unused: Vec<_> = granted.difference(&used).collect();
    ensure!(unused.is_empty(), "unused permissions: {unused:?}");
    let namespace = cluster.all("Namespace").get(OPERATOR_NAMESPACE).await?;
    let labels = namespace.metadata.labels.unwrap_or_default();
    let level = labels
        .get("pod-security.kubernetes.io/enforce")
        .map(String::as_str);
    ensure!(
        level == Some("restricted"),
        "the operator's namespace is under the level {level:?}"
    );
    Ok(format!(
        "{roles:?}: {} permissions, all used",
        granted.len()
    ))
}

/// Uses the permission to delete a pod that does not run.
async fn replace_stuck_pod(fixture: &Fixture) -> Result<()> {
    let flower = Flower::new(fixture, "db");
    let spec = json!({
        "replicas": 1,
        "networkPolicy": {},
        "image": "localhost/absent:0",
        "imagePullPolicy": "Never",
    });
    flower.apply(spec).await?;
    let pod = flower.pod(0);
    wait_for("the pod has an address", || flower.address(&pod)).await?;
    flower.change(json!({"image": null})).await?;
    flower.ready().await.map(drop)
}

/// Makes the operator publish the same event twice, which it does with a patch.
async fn repeat_event(fixture: &Fixture) -> Result<()> {
    let flower = Flower::new(fixture, "db");
    // Uses the permissions to patch the Secret and delete the NetworkPolicy and the PodMonitor.
    let change = json!({
        "commonLabels": {"team": "shop"},
        "networkPolicy": null,
        "monitoring": {"podMonitor": false},
    });
    flower.change(change).await?;
    let (set, pod) = (format!("statefulset/{}", flower.set()), flower.pod(0));
    for _ in 0..2 {
        let before = fixture.get("Pod", &pod).await?["metadata"]["uid"].clone();
        let restart = ["-n", &fixture.namespace, "rollout", "restart", &set];
        fixture.cluster.kubectl(&restart).await?;
        wait_for("another pod", || async {
            let now = fixture.get("Pod", &pod).await?["metadata"]["uid"].clone();
            ensure!(now != before, "it is the same");
            Ok(())
        })
        .await?;
        flower.ready().await?;
    }
    Ok(())
}

/// Uses the permissions to resize pods, list StorageClasses and recreate the StatefulSet.
async fn resize(fixture: &Fixture) -> Result<()> {
    let flower = Flower::new(fixture, "db");
    let before = fixture.get("Pod", &flower.pod(0)).await?["metadata"]["uid"].clone();
    // Naming the class that the claim already has changes only the claim template.
    let claim = fixture.get("PersistentVolumeClaim", "data-db-g0-0").await?;
    flower
        .change(json!({
            "resources": {"limits": {"memory": "640Mi"}},
            "storage": {"storageClassName": claim["spec"]["storageClassName"]},
        }))
        .await?;
    flower.ready().await?;
    let after = fixture.get("Pod", &flower.pod(0)).await?["metadata"]["uid"].clone();
    ensure!(after == before, "the pod was restarted");
    Ok(())
}

async fn add_and_remove_routes(fixture: &Fixture) -> Result<()> {
    expose::install_gateway_api(fixture).await?;
    let flower = Flower::new(fixture, "db");
    for routes in [expose::all_routes(), Value::Null] {
        flower.change(json!({"expose": routes})).await?;
        flower.ready().await?;
    }
    Ok(())
}

/// Uses the permissions to delete a group's disruption budget, Services and claim.
async fn add_and_remove_group(fixture: &Fixture) -> Result<()> {
    let flower = Flower::new(fixture, "db");
    for groups in [2, 1] {
        flower.change(json!({"groups": groups})).await?;
        shrinks::has(&flower, groups, groups).await?;
    }
    Ok(())
}

/// The built-in roles include FlowerClusters, and `view` cannot change them.
async fn aggregated(cluster: &Cluster) -> Result<()> {
    for (name, writes) in [("view", false), ("edit", true), ("admin", true)] {
        let role = cluster.all("ClusterRole").get(name).await?;
        let rules = role.data["rules"].as_array().into_iter().flatten();
        let verbs: Vec<&str> = rules
            .filter(|rule| rule["apiGroups"][0] == "flowerdb.dev")
            .filter_map(|rule| rule["verbs"].as_array())
            .flatten()
            .filter_map(Value::as_str)
            .collect();
        ensure!(
            verbs.contains(&"get") && verbs.contains(&"patch") == writes,
            "{name} allows {verbs:?}"
        );
    }
    Ok(())
}

/// The account's permissions, and the roles that grant them.
async fn granted(cluster: &Cluster, account: &str) -> Result<(BTreeSet<Permission>, Vec<String>)> {
    let mut permissions = BTreeSet::new();
    let mut roles = Vec::new();
    for (binding_kind, role_kind) in [
        ("ClusterRoleBinding", "ClusterRole"),
        ("RoleBinding", "Role"),
    ] {
        for binding in cluster
            .all(binding_kind)
            .list(&ListParams::default())
            .await?
        {
            let subjects = binding.data["subjects"]
                .as_array()
                .cloned()
                .unwrap_or_default();
            let ours = |subject: &Value| {
                subject["name"] == account && subject["namespace"] == OPERATOR_NAMESPACE
            };
            if !subjects.iter().any(ours) {
                continue;
            }
            let by = binding.metadata.labels.unwrap_or_default();
            let managed = by.get("app.kubernetes.io/managed-by").map(String::as_str);
            ensure!(
                managed == Some("Helm"),
                "a binding that the chart did not make: {:?}",
                binding.metadata.name
            );
            let name = binding.data["roleRef"]["name"]
                .as_str()
                .unwrap_or_default()
                .to_owned();
            let role = if binding.data["roleRef"]["kind"] == "ClusterRole" {
                cluster.all("ClusterRole").get(&name).await?
            } else {
                let namespace = binding.metadata.namespace.unwrap_or_default();
                cluster.api(&namespace, role_kind).get(&name).await?
            };
            roles.push(name);
            for rule in role.data["rules"].as_array().into_iter().flatten() {
                let texts = |field: &str| rule[field].as_array().cloned().unwrap_or_default();
                for group in texts("apiGroups") {
                    for resource in texts("resources") {
                        for verb in texts("verbs") {
                            let text =
                                |value: &Value| value.as_str().unwrap_or_default().to_owned();
                            permissions.insert((text(&group), text(&resource), text(&verb)));
                        }
                    }
                }
            }
        }
    }
    ensure!(!permissions.is_empty(), "{account} may do nothing");
    Ok((permissions, roles))
}

/// The permissions that the operator used for this test's objects, and outside any test's
/// namespace, as when it started its watches and took its Lease.
async fn used(fixture: &Fixture, began: Timestamp) -> Result<BTreeSet<Permission>> {
    let mut used = BTreeSet::new();
    for event in audit::requests(&fixture.cluster, Timestamp::UNIX_EPOCH).await? {
        let permission = audit::permission(&event);
        let counts = match event["objectRef"]["namespace"].as_str() {
            None => true,
            Some(OPERATOR_NAMESPACE) => permission.1 == "leases",
            Some(name) => name == fixture.namespace && audit::time(&event)? >= began,
        };
        if !counts {
            continue;
        }
        // An apply that creates the object is logged as a patch, but also needs `create`.
        if permission.2 == "patch" && event["responseStatus"]["code"] == 201 {
            let (group, resource, _) = permission.clone();
            used.insert((group, resource, "create".to_owned()));
        }
        // The admission plugin checks `delete` when a patch changes owners, and logs nothing.
        if permission.2 == "patch"
            && ["secrets", "serviceaccounts"].contains(&permission.1.as_str())
        {
            let (group, resource, _) = permission.clone();
            used.insert((group, resource, "delete".to_owned()));
        }
        used.insert(permission);
    }
    Ok(used)
}
