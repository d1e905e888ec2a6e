//! The containers, volumes and stop delay of `spec.pod`, under restricted Pod Security.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{Test, conditions::reported, loaded::Load};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::kube::containerd::PAUSE_IMAGE;

/// The `sidecars` test.
pub const TEST: Test = Test {
    name: "sidecars",
    description: "under load: a missing Secret stops no pod, a sidecar rolls out, a resize restarts nothing, and a crashing sidecar is named",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::start(&flower, 2).await?;
    let before = flower.incarnations().await?;
    let image = fixture.get("Pod", &flower.pod(0)).await?["spec"]["containers"][0]["image"].take();

    let clash = json!({"pod": {"sidecars": [{"name": "flower", "image": PAUSE_IMAGE}]}});
    let refusal = format!("{:?}", flower.change(clash).await);
    ensure!(refusal.contains("is reserved"), "{refusal}");

    let agent = json!({
        "name": "agent", "image": PAUSE_IMAGE, "ports": [{"name": "agent", "containerPort": 9100}],
        "resources": {"limits": {"memory": "32Mi"}},
        "volumeMounts": [{"name": "data", "mountPath": "/data", "readOnly": true}],
    });
    let pod = json!({
        "initContainers": [{"name": "version", "image": image, "args": ["--version"]}],
        "sidecars": [agent],
        "volumes": [{"name": "extra", "secret": {"secretName": "extra"}}],
        "volumeMounts": [{"name": "extra", "mountPath": "/mnt/extra"}],
        "stopDelaySeconds": 8,
    });
    flower.change(json!({"pod": pod})).await?;
    reported(&flower, "Progressing", "ReferenceMissing", "Secret extra").await?;
    ensure!(flower.incarnations().await? == before, "a pod restarted");
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "extra"}});
    fixture.apply(&secret).await?;
    flower.ready().await?;
    flower.pods().await?.iter().try_for_each(has_containers)?;
    load.wait_for_writes().await?;

    let before = flower.incarnations().await?;
    flower
        .change(json!({"resources": {"limits": {"memory": "640Mi"}}}))
        .await?;
    flower.ready().await?;
    ensure!(
        flower.incarnations().await? == before,
        "the resize restarted a pod"
    );

    let crashing = json!({"name": "agent", "image": image, "args": ["no-such-command"]});
    flower
        .change(json!({"pod": {"sidecars": [crashing]}}))
        .await?;
    reported(
        &flower,
        "SidecarsHealthy",
        "ContainerFailing",
        "container agent",
    )
    .await?;
    load.wait_for_writes().await?;
    flower.change(json!({"pod": {"sidecars": [agent]}})).await?;
    flower.ready().await?;
    reported(&flower, "SidecarsHealthy", "ContainersHealthy", "").await?;
    load.finish().await
}

fn has_containers(pod: &Value) -> Result<()> {
    let statuses = &pod["status"]["initContainerStatuses"];
    let state = |name: &str| {
        let mut all = statuses.as_array().into_iter().flatten();
        all.find(|one| one["name"] == name)
            .map_or(&Value::Null, |one| &one["state"])
    };
    ensure!(
        state("version")["terminated"]["exitCode"] == 0 && state("agent")["running"].is_object(),
        "{statuses}"
    );
    let grace = &pod["spec"]["terminationGracePeriodSeconds"];
    ensure!(grace == 63, "the grace period is {grace}");
    Ok(())
}
