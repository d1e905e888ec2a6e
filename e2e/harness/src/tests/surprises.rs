//! Ordinary changes that must not stop the only replica, and crashes that must not block a drain.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{Test, conditions::reported, plugin::plugin};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;

/// The `surprises` test.
pub const TEST: Test = Test {
    name: "surprises",
    description: "the only replica outlasts a limit of 1.2Gi, a quota, a mistyped node selector and an edit of its StatefulSet",
    run: |fixture| Box::pin(run(fixture)),
};

/// The `crash-loop` test.
pub const CRASH_LOOP: Test = Test {
    name: "crash-loop",
    description: "the plugin tells an update from a crash, and only a voter that a quorum needs resists an eviction",
    run: |fixture| Box::pin(crash_loop(fixture)),
};

fn memory(limit: &str) -> Value {
    json!({"resources": {"limits": {"memory": limit}}})
}

async fn kubectl(flower: &Flower, line: &str) -> Result<String> {
    let line = format!("-n {} {line}", flower.fixture.namespace);
    let cluster = &flower.fixture.cluster;
    cluster.kubectl(&Vec::from_iter(line.split(' '))).await
}

/// Checks that `plan` refuses a change of the spec, and applies it all the same.
async fn apply_refused(flower: &Flower, change: Value, reason: &str) -> Result<()> {
    let (folder, mut object) = (tempfile::tempdir()?, flower.object().await?);
    for (field, value) in change.as_object().context("no object")? {
        object["spec"][field] = value.clone();
    }
    let metadata = json!({"name": flower.name, "namespace": flower.fixture.namespace});
    (object["metadata"], object["status"]) = (metadata, Value::Null);
    std::fs::write(folder.path().join("db.json"), object.to_string())?;
    let planned = plugin(&flower.fixture, folder.path(), "plan -f db.json").await;
    let planned = format!("{planned:#?}");
    ensure!(
        planned.contains("Refused") && planned.contains(reason),
        "{planned}"
    );
    flower.change(change).await
}

async fn limit_memory(fixture: &Fixture, limit: &str) -> Result<()> {
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "team"},
        "spec": {"hard": {"limits.memory": limit}},
    });
    fixture.apply(&quota).await?;
    wait_for("the quota is in effect", || async {
        let status = fixture.get("ResourceQuota", "team").await?["status"].take();
        ensure!(status["hard"]["limits.memory"] == limit && status["used"].is_object());
        Ok(())
    })
    .await
}

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let mut spec = memory("1Gi");
    spec["replicas"] = json!(1);
    flower.apply(spec).await?;
    flower.ready().await?;
    let pods = flower.incarnations().await?;

    flower.change(memory("1.2Gi")).await?;
    flower.ready().await?;

    limit_memory(&fixture, "1300Mi").await?;
    apply_refused(&flower, memory("1400Mi"), "ResourceQuota team").await?;
    reported(&flower, "Stalled", "ResizeBlocked", "ResourceQuota").await?;
    limit_memory(&fixture, "4Gi").await?;
    flower.ready().await?;

    let mut placement = flower.object().await?["spec"]["pod"].take();
    placement["nodeSelector"] = json!({"pool": "tpyo"});
    apply_refused(&flower, json!({"pod": placement}), "node selector").await?;
    reported(&flower, "Stalled", "PodUnschedulable", "node selector").await?;
    flower
        .change(json!({"pod": {"nodeSelector": null}}))
        .await?;
    flower.ready().await?;

    undo_edits(&flower).await?;
    ensure!(flower.incarnations().await? == pods, "the pod restarted");
    kubectl(&flower, "rollout restart statefulset/db-g0").await?;
    wait_for("the requested restart", || async {
        ensure!(flower.incarnations().await? != pods);
        Ok(())
    })
    .await?;
    flower.ready().await?;
    Ok("the pod restarted only on request".to_owned())
}

async fn undo_edits(flower: &Flower) -> Result<()> {
    let set = async || flower.fixture.get("StatefulSet", &flower.set()).await;
    let template = set().await?["spec"]["template"].take();
    let edit = json!({"spec": {"template": {
        "metadata": {"annotations": {"reloader/hash": "1"}},
        "spec": {"nodeSelector": {"pool": "a"}, "containers": [{"name": "flower", "image": "other", "env": [{"name": "B", "value": "1"}]}]},
    }}});
    let patch = format!("patch statefulset/db-g0 -p {edit}");
    for line in ["set env statefulset/db-g0 A=1", &patch] {
        kubectl(flower, line).await?;
        wait_for("the edit is undone", || async {
            let live = set().await?["spec"]["template"].take();
            ensure!(live == template, "{live}");
            Ok(())
        })
        .await?;
    }
    let events = kubectl(flower, "get events --field-selector reason=EditUndone").await?;
    ensure!(
        events.contains("env[A]") && events.contains("containers[flower].image"),
        "{events}"
    );

    // An earlier operator has not recorded which edits it found.
    let earlier = json!({
        "metadata": {"annotations": {"flowerdb.dev/kept-edits": null}},
        "spec": {"template": {"spec": {"containers": [{"name": "flower", "env": [{"name": "OLD", "value": "1"}]}]}}},
    });
    kubectl(flower, &format!("patch statefulset/db-g0 -p {earlier}")).await?;
    wait_for("the earlier edit is recorded", || async {
        ensure!(
            set().await?["metadata"]["annotations"]
                .to_string()
                .contains("env[OLD]")
        );
        Ok(())
    })
    .await?;
    kubectl(flower, "set env statefulset/db-g0 NEW=1").await?;
    wait_for("only the new edit is undone", || async {
        let live = set().await?["spec"]["template"].to_string();
        ensure!(
            live.contains("\"OLD\"") && !live.contains("\"NEW\""),
            "{live}"
        );
        Ok(())
    })
    .await
}

async fn headline(flower: &Flower) -> Result<String> {
    let line = format!("status {}", flower.name);
    let shown = plugin(&flower.fixture, Path::new("."), &line).await?;
    Ok(shown.lines().next().unwrap_or_default().to_owned())
}

/// Whether a drain could evict the first pod.
async fn is_evictable(flower: &Flower) -> Result<bool> {
    let (pod, namespace) = (flower.pod(0), &flower.fixture.namespace);
    let (folder, path) = (tempfile::tempdir()?, "eviction?dryRun=All");
    let eviction =
        json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
    let file = folder.path().join("eviction.json");
    std::fs::write(&file, eviction.to_string())?;
    let url = format!("/api/v1/namespaces/{namespace}/pods/{pod}/{path}");
    match kubectl(flower, &format!("create --raw {url} -f {}", file.display())).await {
        Err(error) if format!("{error:#}").contains("disruption budget") => Ok(false),
        result => result.map(|_| true),
    }
}

async fn crash_loop(fixture: Fixture) -> Result<String> {
    let broken = json!({"env": [{"name": "FLOWER_NO_SUCH_SETTING", "value": "1"}]});
    for (name, replicas) in [("one", 1), ("new", 3)] {
        let flower = Flower::new(&fixture, name);
        flower
            .apply(json!({"replicas": replicas, "pod": broken}))
            .await?;
        wait_for("a crashing pod is named, and can be evicted", || async {
            let shown = headline(&flower).await?;
            let is_named = shown.contains("is down: pod") && shown.contains("NO_SUCH_SETTING");
            ensure!(is_named && is_evictable(&flower).await?, "{shown}");
            Ok(())
        })
        .await?;
        fixture.delete("FlowerCluster", name).await?;
    }
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({})).await?;
    flower.ready().await?;
    let budget = fixture.get("PodDisruptionBudget", &flower.set()).await?;
    ensure!(budget["spec"]["unhealthyPodEvictionPolicy"] == "IfHealthyBudget");
    flower
        .change(json!({"pod": {"annotations": {"a": "b"}}}))
        .await?;
    let mut shown = vec![headline(&flower).await?];
    while shown
        .last()
        .is_some_and(|last| last.contains("is updating"))
    {
        shown.push(headline(&flower).await?);
    }
    shown.dedup();
    ensure!(
        shown.len() > 1 && shown.last().is_some_and(|last| last == "db is healthy"),
        "{shown:#?}"
    );
    Ok(shown.join("; "))
}
