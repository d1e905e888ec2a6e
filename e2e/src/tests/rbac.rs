//! The operator's service account is bound only to the chart's role, is never denied, and uses
//! every permission. This runs last, over the audit log of all earlier tests.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::{Test, backup, expose, tenants};
use crate::cluster::{Cluster, Fixture};
use crate::deploy::{OPERATOR, OPERATOR_NAMESPACE};
use crate::flower::Flower;
use crate::progress::wait_for;

/// The `rbac` test.
pub const TEST: Test = Test {
    name: "rbac",
    in_ci: true,
    description: "the operator has a single role with no missing or unused permissions, and runs under restricted Pod Security",
    run: |fixture| Box::pin(run(fixture)),
};

/// A verb on a resource of a group.
type Permission = (String, String, String);

async fn run(fixture: Fixture) -> Result<String> {
    let cluster = &fixture.cluster;
    repeat_event(&fixture).await?;
    resize(&fixture).await?;
    add_and_remove_routes(&fixture).await?;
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
    let account = account(cluster).await?;
    let user = format!("system:serviceaccount:{OPERATOR_NAMESPACE}:{account}");
    let (granted, roles) = granted(cluster, &account).await?;
    let (used, refused) = audit(cluster, &user)?;
    ensure!(refused.is_empty(), "calls that were refused: {refused:?}");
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
        "{roles:?}: {} permissions, all used, no call refused",
        granted.len()
    ))
}

/// Makes the operator publish the same event twice, which no other test reliably does.
async fn repeat_event(fixture: &Fixture) -> Result<()> {
    let flower = Flower::new(fixture, "db");
    flower
        .apply(json!({"replicas": 1, "networkPolicy": {}}))
        .await?;
    flower.ready(Duration::from_secs(120)).await?;
    // Uses the permissions to patch the Secret and delete the NetworkPolicy.
    flower
        .change(json!({"commonLabels": {"team": "shop"}, "networkPolicy": null}))
        .await?;
    let (set, pod) = (format!("statefulset/{}", flower.set()), flower.pod(0));
    for _ in 0..2 {
        let before = fixture.get("Pod", &pod).await?["metadata"]["uid"].clone();
        let restart = ["-n", &fixture.namespace, "rollout", "restart", &set];
        fixture.cluster.kubectl(&restart).await?;
        wait_for("another pod", Duration::from_secs(60), || async {
            let now = fixture.get("Pod", &pod).await?["metadata"]["uid"].clone();
            ensure!(now != before, "it is the same");
            Ok(())
        })
        .await?;
        flower.ready(Duration::from_secs(120)).await?;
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
    flower.ready(Duration::from_secs(120)).await?;
    let after = fixture.get("Pod", &flower.pod(0)).await?["metadata"]["uid"].clone();
    ensure!(after == before, "the pod was restarted");
    Ok(())
}

async fn add_and_remove_routes(fixture: &Fixture) -> Result<()> {
    expose::install_gateway_api(fixture).await?;
    let flower = Flower::new(fixture, "db");
    for routes in [expose::all_routes(), Value::Null] {
        flower.change(json!({"expose": routes})).await?;
        flower.ready(Duration::from_secs(120)).await?;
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

/// The operator's service account.
pub async fn account(cluster: &Cluster) -> Result<String> {
    let deployment = cluster
        .api(OPERATOR_NAMESPACE, "Deployment")
        .get(OPERATOR)
        .await?;
    let name = &deployment.data["spec"]["template"]["spec"]["serviceAccountName"];
    Ok(name
        .as_str()
        .context("the Deployment names no service account")?
        .to_owned())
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

/// From the audit log: the permissions that a user exercised, and those denied while the chart was
/// installed.
fn audit(cluster: &Cluster, user: &str) -> Result<(BTreeSet<Permission>, BTreeSet<Permission>)> {
    let (mut used, mut refused) = (BTreeSet::new(), BTreeSet::new());
    let absent = without_the_chart(cluster)?;
    for event in events(cluster, user)? {
        let at = time(&event)?;
        let object = &event["objectRef"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let resource = match object["subresource"].as_str() {
            Some(sub) => format!("{}/{sub}", text(&object["resource"])),
            None => text(&object["resource"]),
        };
        let permission = (text(&object["apiGroup"]), resource, text(&event["verb"]));
        // An apply that creates the object is logged as a patch, but also needs `create`.
        if text(&event["verb"]) == "patch" && event["responseStatus"]["code"] == 201 {
            let (group, resource, _) = permission.clone();
            used.insert((group, resource, "create".to_owned()));
        }
        if event["annotations"]["authorization.k8s.io/decision"] == "forbid" {
            // During an uninstall, the operator loses its roles before it exits.
            if !absent.iter().any(|(from, to)| (*from..=*to).contains(&at)) {
                refused.insert(permission);
            }
        } else if !object.is_null() {
            used.insert(permission);
        }
    }
    Ok((used, refused))
}

/// The periods in which one of the chart's bindings was missing. Each is extended, because
/// authorizers see a new binding with a delay.
fn without_the_chart(cluster: &Cluster) -> Result<Vec<(Timestamp, Timestamp)>> {
    let mut gone: BTreeMap<String, Timestamp> = BTreeMap::new();
    let mut times = Vec::new();
    for event in lines(cluster, "rolebindings", Timestamp::UNIX_EPOCH)? {
        let object = &event["objectRef"];
        let name = object["name"].as_str().unwrap_or_default();
        if !name.starts_with(OPERATOR) {
            continue;
        }
        let (key, at) = (format!("{} {name}", object["resource"]), time(&event)?);
        if event["verb"] == "delete" {
            gone.insert(key, at);
        } else if let Some(from) = gone.remove(&key) {
            times.push((from, at.checked_add(jiff::SignedDuration::from_secs(5))?));
        }
    }
    times.extend(gone.into_values().map(|from| (from, Timestamp::MAX)));
    Ok(times)
}

/// When the API server received an audit event's request.
pub fn time(event: &Value) -> Result<Timestamp> {
    let text = event["requestReceivedTimestamp"].as_str();
    Ok(text.context("an event without a time")?.parse()?)
}

/// The audit log's events of a user.
pub fn events(cluster: &Cluster, user: &str) -> Result<Vec<Value>> {
    events_since(cluster, user, Timestamp::UNIX_EPOCH)
}

/// Those from a time on.
pub fn events_since(cluster: &Cluster, user: &str, from: Timestamp) -> Result<Vec<Value>> {
    let all = lines(cluster, user, from)?;
    let of_user = |event: &Value| event["user"]["username"] == user;
    Ok(all.into_iter().filter(of_user).collect())
}

/// The audit log's events from a time on whose text contains a word, oldest first.
fn lines(cluster: &Cluster, word: &str, from: Timestamp) -> Result<Vec<Value>> {
    // The log can be large, and these times sort as text, so older lines are not parsed.
    let from = format!("{from:.6}");
    let is_recent = |line: &str| {
        let time = line.rsplit_once(r#""requestReceivedTimestamp":""#);
        time.is_some_and(|(_, time)| time >= from.as_str())
    };
    let folder = cluster.paths.dir("audit")?;
    let mut events = Vec::new();
    for file in std::fs::read_dir(folder)?
        .flatten()
        .filter(|file| file.path().extension().is_some_and(|e| e == "log"))
    {
        let text = std::fs::read_to_string(file.path())?;
        let lines = text
            .lines()
            .filter(|line| line.contains(word) && is_recent(line));
        events.extend(lines.filter_map(|line| serde_json::from_str::<Value>(line).ok()));
    }
    events.sort_by_key(|event| event["requestReceivedTimestamp"].to_string());
    Ok(events)
}
