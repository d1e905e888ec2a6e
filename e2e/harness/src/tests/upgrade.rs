//! A cluster created by an earlier release is upgraded and rolled back under load. It is then
//! upgraded again and uses its first timer, which locks out a release without timers and still
//! lets any other be rolled back to. Finally it gets a second group and tenants.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{
    Test, groups,
    loaded::{self, Load},
};
use crate::cluster::Fixture;
use crate::deploy::{CRDS, OPERATOR, OPERATOR_NAMESPACE, install};
use crate::flavor::Flavor::{self, Previous, Release};
use crate::flower::{Flower, JOBS};
use crate::progress::{step, wait_for};
use crate::workload::Caller;

/// From the first release, which supports only feature level 0.
pub const FROM_AE76E98: Test = Test {
    name: "upgrade-ae76e98",
    description: "CRD, operator and image go from ae76e98 to this version and back under load, with a snapshot each way, then up again to a first timer, a lock-out, a second group and tenants",
    run: |fixture| Box::pin(run(fixture, WITHOUT_TIMERS)),
};

/// From the second release, which supports feature levels up to 3.
pub const FROM_26CF4D7: Test = Test {
    name: "upgrade-26cf4d7",
    description: "CRD, operator and image go from 26cf4d7 to this version and back under load, with a snapshot each way, then up again to a first timer, another rollback, a second group and tenants",
    run: |fixture| Box::pin(run(fixture, Previous("26cf4d7"))),
};

/// From release 0.2.0, which supports feature levels up to 4 and dense storage.
pub const FROM_DDBD74A: Test = Test {
    name: "upgrade-ddbd74a",
    description: "CRD, operator and image go from ddbd74a to this version and back under load, with a snapshot each way, then up again to a first timer, another rollback, a second group and tenants",
    run: |fixture| Box::pin(run(fixture, Previous("ddbd74a"))),
};

/// From release 0.3.0, which supports feature levels up to 5 and page checksums.
pub const FROM_F759853: Test = Test {
    name: "upgrade-f759853",
    description: "CRD, operator and image go from f759853 to this version and back under load, with a snapshot each way, then up again to a first timer, another rollback, a second group and tenants",
    run: |fixture| Box::pin(run(fixture, Previous("f759853"))),
};

/// From release 0.4.0, which has the formats and feature levels of 0.3.0.
pub const FROM_5B47ADB: Test = Test {
    name: "upgrade-5b47adb",
    description: "CRD, operator and image go from 5b47adb to this version and back under load, with a snapshot each way, then up again to a first timer, another rollback, a second group and tenants",
    run: |fixture| Box::pin(run(fixture, Previous("5b47adb"))),
};

/// From release 0.5.0, which has the feature levels of 0.3.0.
pub const FROM_83964B5: Test = Test {
    name: "upgrade-83964b5",
    description: "CRD, operator and image go from 83964b5 to this version and back under load, with a snapshot each way, then up again to a first timer, another rollback, a second group and tenants",
    run: |fixture| Box::pin(run(fixture, Previous("83964b5"))),
};

/// From release 0.6.0, which has the feature levels of 0.3.0.
pub const FROM_C5342E0: Test = Test {
    name: "upgrade-c5342e0",
    description: "CRD, operator and image go from c5342e0 to this version and back under load, with a snapshot each way, then up again to a first timer, another rollback, a second group and tenants",
    run: |fixture| Box::pin(run(fixture, Previous("c5342e0"))),
};

const WITHOUT_TIMERS: Flavor = Previous("ae76e98");

async fn run(fixture: Fixture, previous: Flavor) -> Result<String> {
    allow_owner_changes(&fixture).await?;
    install_operator(&fixture, previous).await?;
    install_crd(&fixture, previous).await?;
    let flower = Flower::new(&fixture, "db");
    let spec = json!({"replicas": 3, "snapshot": {"afterLogBytes": "1Mi"}});
    let load = Load::with(&flower, 8, spec).await?;

    install_crd(&fixture, Release).await?;
    step("operator upgrade", switch_operator(&flower, Release)).await?;
    step("image upgrade", roll(&flower, Release)).await?;
    load.wait_for_writes().await?;
    step("snapshot from old to new", snapshot_from(&flower, previous)).await?;
    step("image rollback", roll(&flower, previous)).await?;
    load.wait_for_writes().await?;
    step("operator rollback", switch_operator(&flower, previous)).await?;
    install_crd(&fixture, previous).await?;
    step("snapshot from new to old", snapshot_from(&flower, Release)).await?;
    load.wait_for_writes().await?;

    install_crd(&fixture, Release).await?;
    install_operator(&fixture, Release).await?;
    step("second image upgrade", roll(&flower, Release)).await?;
    step("first timer", first_timer(&flower)).await?;
    if previous == WITHOUT_TIMERS {
        step("lock-out", is_locked_out(&flower, previous)).await?;
    } else {
        step("image rollback with timers", roll(&flower, previous)).await?;
        load.wait_for_writes().await?;
        step("third image upgrade", roll(&flower, Release)).await?;
    }
    let tenants = step("second group and tenants", groups::grow(&flower)).await?;
    load.wait_for_writes().await?;
    Ok(format!("{}; {tenants}", load.finish().await?))
}

/// The local API server enforces OwnerReferencesPermissionEnforcement, which the roles of releases
/// before 0.3.0 do not allow for. The test `rbac` checks that the current role does.
async fn allow_owner_changes(fixture: &Fixture) -> Result<()> {
    let (group, name) = ("rbac.authorization.k8s.io", "owner-references");
    let (version, metadata) = (format!("{group}/v1"), json!({"name": name}));
    let role = json!({
        "apiVersion": version, "kind": "Role", "metadata": metadata,
        "rules": [{"apiGroups": [""], "resources": ["secrets", "serviceaccounts"], "verbs": ["delete"]}],
    });
    let binding = json!({
        "apiVersion": version, "kind": "RoleBinding", "metadata": metadata,
        "roleRef": {"apiGroup": group, "kind": "Role", "name": name},
        "subjects": [{"kind": "ServiceAccount", "namespace": OPERATOR_NAMESPACE, "name": OPERATOR}],
    });
    fixture.apply(&role).await?;
    fixture.apply(&binding).await?;
    Ok(())
}

async fn first_timer(flower: &Flower) -> Result<()> {
    let app = loaded::app(loaded::ledger()).await?;
    flower.bundle(&format!("{app}\n{JOBS}")).await?;
    let (caller, args) = (Caller::of(flower).await?, json!({}));
    wait_for("the timer has sent its message", || async {
        let set = caller.mutate("remind", "first-timer", &args).await?;
        ensure!(set.status == 200, "{}", set.body);
        let next = caller.query("outbox.next", "fresh", &args).await?;
        ensure!(next.is_object(), "the queue is empty");
        Ok(())
    })
    .await
}

/// The previous release refuses a member's data and leaves it intact.
async fn is_locked_out(flower: &Flower, previous: Flavor) -> Result<()> {
    let (fixture, pod) = (&flower.fixture, flower.follower().await?);
    let member = flower.member(&pod).await?;
    set_image(fixture, &pod, &previous.image("flower")).await?;
    wait_for("the previous release refuses to start", || async {
        let log = fixture
            .cluster
            .kubectl(&["-n", &fixture.namespace, "logs", &pod])
            .await?;
        ensure!(
            log.contains("identity.json has format 2"),
            "no refusal in the log"
        );
        Ok(())
    })
    .await?;
    let image = Release.image("flower");
    set_image(fixture, &pod, &image).await?;
    wait_for("the member is back with its data", || async {
        all_run(&flower.pods().await?, &image)?;
        ensure!(flower.member(&pod).await? == member, "it was replaced");
        Ok(())
    })
    .await
}

async fn set_image(fixture: &Fixture, pod: &str, image: &str) -> Result<()> {
    let (object, change) = (format!("pod/{pod}"), format!("*={image}"));
    let args = ["-n", &fixture.namespace, "set", "image", &object, &change];
    fixture.cluster.kubectl(&args).await.map(drop)
}

async fn install_crd(fixture: &Fixture, flavor: Flavor) -> Result<()> {
    let chart = flavor.source().join("charts").join(CRDS);
    install(&fixture.cluster.paths, CRDS, &chart, &[]).await
}

/// Installs an operator and waits until no other version runs.
async fn install_operator(fixture: &Fixture, flavor: Flavor) -> Result<()> {
    let chart = flavor.source().join("charts").join(OPERATOR);
    install(
        &fixture.cluster.paths,
        OPERATOR,
        &chart,
        &[&flavor.helm_values()],
    )
    .await?;
    let system = Fixture {
        namespace: OPERATOR_NAMESPACE.to_owned(),
        ..fixture.clone()
    };
    wait_for("the other operator has exited", || async {
        let mut pods = system.list("Pod", "").await?;
        pods.retain(|pod| pod["metadata"]["ownerReferences"][0]["kind"] == "ReplicaSet");
        all_run(&pods, &flavor.image(OPERATOR))
    })
    .await
}

/// Changes the operator's version, and with it the default node image. That must neither change
/// the pod template nor restart a pod. Only the first release rewrites newer templates.
async fn switch_operator(flower: &Flower, flavor: Flavor) -> Result<()> {
    let (before, template) = (flower.incarnations().await?, pod_template(flower).await?);
    install_operator(&flower.fixture, flavor).await?;
    // A new generation that leaves the pods alone shows when this operator has reconciled.
    let policy = if flavor == Release {
        "Retain"
    } else {
        "Delete"
    };
    flower
        .change(json!({"volumeClaims": {"whenDeleted": policy}}))
        .await?;
    flower.ready().await?;
    ensure!(
        flower.incarnations().await? == before,
        "the operator restarted a pod"
    );
    let now = pod_template(flower).await?;
    ensure!(
        now == template || flavor == WITHOUT_TIMERS,
        "the pod template changed from {template} to {now}"
    );
    Ok(())
}

async fn pod_template(flower: &Flower) -> Result<Value> {
    let mut set = flower.fixture.get("StatefulSet", &flower.set()).await?;
    Ok(set["spec"]["template"].take())
}

async fn roll(flower: &Flower, flavor: Flavor) -> Result<()> {
    let image = flavor.image("flower");
    flower.change(json!({"image": image})).await?;
    flower.ready().await?;
    all_run(&flower.pods().await?, &image)
}

fn all_run(pods: &[Value], image: &str) -> Result<()> {
    for pod in pods {
        let container = &pod["status"]["containerStatuses"][0];
        ensure!(
            container["image"] == image && container["ready"] == true,
            "{} is not ready on {image}: {container}",
            pod["metadata"]["name"]
        );
    }
    Ok(())
}

/// Switches two pods to `sender` in place and replaces the third, which keeps the spec's image
/// and must catch up from a snapshot.
async fn snapshot_from(flower: &Flower, sender: Flavor) -> Result<()> {
    let (fixture, image) = (&flower.fixture, sender.image("flower"));
    for pod in [flower.pod(0), flower.pod(1)] {
        set_image(fixture, &pod, &image).await?;
        wait_for("the pod runs the sender with a purged log", || async {
            all_run(&[fixture.get("Pod", &pod).await?], &image)?;
            let report = flower.reports().await?.remove(&pod).context("no report")?;
            ensure!(
                report.ready && report.positions.purged > 0,
                "{:?}",
                report.positions
            );
            Ok(())
        })
        .await?;
    }
    let receiver = flower.pod(2);
    let lost = flower.lose_volume(&receiver).await?;
    let report = flower.replaced(&receiver, lost).await?;
    ensure!(
        report.images_received > 0,
        "the new member received no snapshot"
    );
    flower.ready().await?;
    let pods = flower.pods().await?;
    ensure!(
        pods[2]["spec"]["containers"][0]["image"] != image,
        "the receiver runs {image} too"
    );
    all_run(&pods[..2], &image)
}
