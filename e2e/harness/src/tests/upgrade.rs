//! A cluster created by the previous release is upgraded and rolled back under load. It is then
//! upgraded again, uses its first timer, and can still be rolled back. Finally it gets a second
//! group and tenants. Both versions are debug builds, because this proves formats and not speed.

use anyhow::{Context, Result, ensure};
use flower_api::{capacity::StorageFormat, report::Report};
use serde_json::{Value, json};

use super::{
    Test,
    capacity::members,
    groups,
    loaded::{self, Load},
};
use crate::cluster::Fixture;
use crate::deploy::{CRDS, OPERATOR, OPERATOR_NAMESPACE, install};
use crate::flavor::Flavor;
use crate::flower::{Flower, JOBS};
use crate::progress::{step, wait_for};
use crate::workload::Caller;

/// With the default storage settings.
pub const DENSE: Test = Test {
    name: "upgrade-c5342e0-dense",
    description: "CRD, operator and image go from 0.6.0 to this version and back under load, with a snapshot each way, then up again to a first timer, another rollback, a second group and tenants",
    run: |fixture| Box::pin(run(fixture, StorageFormat::Dense)),
};

/// With state files that this version no longer creates.
pub const PLAIN: Test = Test {
    name: "upgrade-c5342e0-plain",
    description: "the same for plain state files without checksums, which get checksums in the upgrade and become dense at the end",
    run: |fixture| Box::pin(run(fixture, StorageFormat::Plain)),
};

/// Release 0.6.0.
pub const PREVIOUS: Flavor = Flavor::Previous("c5342e0");
const CURRENT: Flavor = Flavor::Test;
/// The highest feature level that both versions support. The next one waits for a day.
const SHARED_LEVEL: u16 = 5;

async fn run(fixture: Fixture, format: StorageFormat) -> Result<String> {
    install_operator(&fixture, PREVIOUS).await?;
    install_crd(&fixture, PREVIOUS).await?;
    let flower = Flower::new(&fixture, "db");
    let is_plain = format == StorageFormat::Plain;
    let mut spec = json!({"replicas": 3, "snapshot": {"afterLogBytes": "1Mi"}});
    if is_plain {
        spec["storage"] = json!({"format": format, "checksums": false});
    }
    let load = Load::with(&flower, 8, spec).await?;
    members(
        &flower,
        "the files are as the spec says, at level 0",
        3,
        |report| {
            has_format(report, format)
                && has_checksums(report) != is_plain
                && level(report) == Some(0)
        },
    )
    .await?;

    install_crd(&fixture, CURRENT).await?;
    step("operator upgrade", switch_operator(&flower, CURRENT)).await?;
    step("image upgrade", upgrade(&flower)).await?;
    load.wait_for_writes().await?;
    step("snapshot from old to new", snapshot_from(&flower, PREVIOUS)).await?;
    step("image rollback", roll(&flower, PREVIOUS)).await?;
    load.wait_for_writes().await?;
    step("operator rollback", switch_operator(&flower, PREVIOUS)).await?;
    install_crd(&fixture, PREVIOUS).await?;
    step("snapshot from new to old", snapshot_from(&flower, CURRENT)).await?;
    load.wait_for_writes().await?;

    install_crd(&fixture, CURRENT).await?;
    install_operator(&fixture, CURRENT).await?;
    step("second image upgrade", upgrade(&flower)).await?;
    step("first timer", first_timer(&flower)).await?;
    step("image rollback with timers", roll(&flower, PREVIOUS)).await?;
    load.wait_for_writes().await?;
    step("third image upgrade", upgrade(&flower)).await?;
    if is_plain {
        step("conversion", make_dense(&flower)).await?;
    }
    let tenants = step("second group and tenants", groups::grow(&flower)).await?;
    load.wait_for_writes().await?;
    for (pod, report) in flower.all_reports().await? {
        let level = level(&report);
        ensure!(
            level <= Some(SHARED_LEVEL),
            "{pod} has the level {level:?}, which rules out a rollback"
        );
    }
    Ok(format!("{}; {tenants}", load.finish().await?))
}

/// Changes to this version's image, which raises the level and adds checksums by itself.
async fn upgrade(flower: &Flower) -> Result<()> {
    roll(flower, CURRENT).await?;
    let what = format!("the files have checksums, at level {SHARED_LEVEL}");
    let is_upgraded =
        |report: &Report| has_checksums(report) && level(report) == Some(SHARED_LEVEL);
    members(flower, &what, 3, is_upgraded).await.map(drop)
}

async fn make_dense(flower: &Flower) -> Result<()> {
    let dense = StorageFormat::Dense;
    flower.change(json!({"storage": {"format": dense}})).await?;
    flower.ready().await?;
    let is_dense = |report: &Report| has_format(report, dense);
    members(flower, "the files are dense", 3, is_dense)
        .await
        .map(drop)
}

fn level(report: &Report) -> Option<u16> {
    report.feature_levels.map(|levels| levels.current)
}

fn has_checksums(report: &Report) -> bool {
    report.integrity.as_ref().is_some_and(|file| file.checksums)
}

fn has_format(report: &Report, format: StorageFormat) -> bool {
    report
        .resources
        .is_some_and(|now| now.storage_format == Some(format))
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
/// the pod template nor restart a pod.
async fn switch_operator(flower: &Flower, flavor: Flavor) -> Result<()> {
    let (before, template) = (flower.incarnations().await?, pod_template(flower).await?);
    install_operator(&flower.fixture, flavor).await?;
    // A new generation that leaves the pods alone shows when this operator has reconciled.
    let policy = if flavor == CURRENT {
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
        now == template,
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
