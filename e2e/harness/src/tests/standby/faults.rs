//! Standbys whose source is replaced or moves its backups, and whose pods are evicted, too small or missing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flower_api::limits::MIB;
use flower_operator::controller::execute::act::evict_pod;
use kube::Api;
use serde_json::json;

use super::{Sites, following};
use crate::{
    cluster::Fixture,
    flower::{Flower, LEDGER},
    progress::{step, wait_for, wait_within},
    s3::S3,
    tests::{Test, admission::limit_pods, conditions::reported, plugin::plugin},
    workload::{Caller, History, Workload},
};

/// The `standby-successor` test.
pub const SUCCESSOR: Test = Test {
    name: "standby-successor",
    description: "after a switch and its way back, autoRestore continues the lost cluster, whose standby follows the successor and is forced with all of its writes",
    run: |fixture| Box::pin(successor(fixture)),
};

/// The `standby-incomplete` test.
pub const INCOMPLETE: Test = Test {
    name: "standby-incomplete",
    description: "a standby warns of plaintext backups, grows, and lets a pod be evicted; without that pod, Promote is refused and ForcePromote serves; Follow then changes nothing",
    run: |fixture| Box::pin(incomplete(fixture)),
};

/// The `standby-moved` test.
pub const MOVED: Test = Test {
    name: "standby-moved",
    description: "a source that changes its backup URL cuts its standby off, which ForcePromote does not override; the standby follows again when the source returns, and takes over from one without backups only once that is accepted",
    run: |fixture| Box::pin(moved(fixture)),
};

/// `autoRestore` waits 90 seconds for a silent source, and a standby a minute between listings.
const LIMIT: Duration = Duration::from_secs(400);

/// Starts `east`, with one replica and an encrypted archive.
async fn start(fixture: Fixture, server: &S3) -> Result<(Sites, Flower)> {
    let sites = Sites {
        store: server.store(&fixture).await?,
        app: LEDGER.to_owned(),
        fixture,
    };
    sites.create_keys("keys").await?;
    let east = Flower::new(&sites.fixture, "east");
    east.apply(json!({"replicas": 1, "backup": sites.archive("east")}))
        .await?;
    east.ready().await?;
    reported(&east, "Archiving", "Archived", "").await?;
    Ok((sites, east))
}

async fn follow(sites: &Sites, name: &str, source: &Flower) -> Result<Flower> {
    reported(source, "Archiving", "Archived", "").await?;
    let mut restore = sites.archive(&source.name);
    restore["standby"] = json!("Follow");
    let standby = Flower::new(&sites.fixture, name);
    standby
        .apply(json!({"replicas": 1, "restore": restore, "backup": sites.archive(name)}))
        .await?;
    following(&standby).await?;
    Ok(standby)
}

/// Runs a command of the plugin on a cluster.
async fn command(flower: &Flower, words: &str) -> Result<String> {
    let folder = tempfile::tempdir()?;
    plugin(
        &flower.fixture,
        folder.path(),
        &format!("{words} {}", flower.name),
    )
    .await
}

/// Writes to the source, and waits until the standby has it all.
async fn write(source: &Flower, standby: &Flower) -> Result<History> {
    let work = Workload::start(source, 1, Duration::from_millis(50)).await?;
    work.wait_for_writes().await?;
    let history = work.finish().await?;
    let (_, leader) = source.leader().await?;
    wait_within("the standby has the writes", LIMIT, || async {
        let report = standby.reports().await?.remove(&standby.pod(0));
        let follower = report
            .and_then(|report| report.backup?.follower)
            .context("it follows nothing")?;
        ensure!(
            follower.source == leader.identity.cluster
                && follower.revision >= Some(leader.positions.revision),
            "{follower:?}"
        );
        Ok(())
    })
    .await?;
    Ok(history)
}

async fn successor(fixture: Fixture) -> Result<String> {
    let server = S3::s3s().await?;
    let (sites, mut live) = start(fixture, &server).await?;
    for name in ["west", "east"] {
        let standby = follow(&sites, name, &live).await?;
        step(
            "a planned switch",
            command(&standby, "promote-standby --yes --timeout=3m"),
        )
        .await?;
        sites.delete(&live).await?;
        live = standby;
    }
    let north = follow(&sites, "north", &live).await?;
    let shown = command(&north, "status").await?;
    ensure!(
        shown.contains("north is a healthy standby") && shown.contains("s behind"),
        "{shown}"
    );

    let lost = live.shows("/clusterId", "").await?;
    sites.delete(&live).await?;
    let mut backup = sites.archive("east");
    backup["autoRestore"] = json!(true);
    live.apply(json!({"replicas": 1, "backup": backup})).await?;
    step("autoRestore", live.ready_within(LIMIT)).await?;
    live.shows("/restore/source", &lost).await?;
    let history = step("following the successor", write(&live, &north)).await?;

    ensure!(
        command(&north, "promote-standby --force").await.is_err(),
        "it needed no --yes"
    );
    command(&north, "promote-standby --force --yes --timeout=3m").await?;
    reported(&live, "Available", "Superseded", "was promoted").await?;
    north.ready().await?;
    history.verify(&Caller::of(&north).await?).await?;
    north.shows("/standby/warnings", "seconds earlier").await
}

async fn moved(fixture: Fixture) -> Result<String> {
    let server = S3::s3s().await?;
    let (sites, east) = start(fixture, &server).await?;
    let west = follow(&sites, "west", &east).await?;
    east.change(json!({"backup": sites.archive("elsewhere")}))
        .await?;
    let cause = "has moved its backups to s3://backups/elsewhere";
    reported(&west, "Ready", "CutOff", cause).await?;
    step("the move", east.ready()).await?;
    let force = "promote-standby --force --yes --timeout=3m";
    let refusal = command(&west, force)
        .await
        .err()
        .context("the plugin promoted it")?;
    ensure!(
        format!("{refusal:#}").contains("--accept-moved-source"),
        "{refusal:#}"
    );
    let mode = |mode: &str| json!({"restore": {"standby": mode}});
    west.change(mode("ForcePromote")).await?;
    wait_for("the operator has seen ForcePromote", || async {
        let object = sites.fixture.get("FlowerCluster", &west.name).await?;
        ensure!(
            object["status"]["observedGeneration"] == object["metadata"]["generation"],
            "not yet"
        );
        Ok(())
    })
    .await?;
    reported(&west, "Ready", "CutOff", cause).await?;
    west.shows("/standby/phase", "Following").await?;
    west.change(mode("Follow")).await?;

    reported(&east, "Archiving", "Archived", "").await?;
    east.change(json!({"backup": sites.archive("east")}))
        .await?;
    step("the return", east.ready()).await?;
    let history = write(&east, &west).await?;
    following(&west).await?;

    east.change(json!({"backup": null})).await?;
    reported(&west, "Ready", "CutOff", "has stopped backing up").await?;
    sites.delete(&east).await?;
    command(&west, &format!("{force} --accept-moved-source")).await?;
    west.ready().await?;
    history.verify(&Caller::of(&west).await?).await?;
    west.shows("/standby/warnings", "does not stop it").await
}

async fn incomplete(fixture: Fixture) -> Result<String> {
    let server = S3::s3s().await?;
    let (sites, east) = start(fixture, &server).await?;
    let west = Flower::new(&sites.fixture, "west");
    let mut restore = sites.archive("east");
    restore["standby"] = json!("Follow");
    let spec = json!({
        "restore": restore, "backup": {"store": sites.archive("west")["store"]},
        "storage": {"storageClassName": "flower-expandable"},
    });
    west.apply(spec).await?;
    reported(&west, "BackupsAtRisk", "BackupsUnencrypted", "").await?;
    following(&west).await?;
    step("growth", grow(&west)).await?;

    limit_pods(&sites.fixture, 0).await?;
    step("an eviction", evict(&west)).await?;
    let mode = |mode: &str| json!({"restore": {"standby": mode}});
    west.change(mode("Promote")).await?;
    reported(&west, "Following", "PromotionRefused", "west-g0-2").await?;
    let history = write(&east, &west).await?;
    west.change(mode("ForcePromote")).await?;
    reported(&west, "Available", "LeaderElected", "").await?;
    history.verify(&Caller::of(&west).await?).await?;

    sites.fixture.delete("ResourceQuota", "pods").await?;
    // Any change ends the backoff of the StatefulSet controller.
    let touch = json!({"metadata": {"annotations": {"quota": "removed"}}});
    sites
        .fixture
        .merge("StatefulSet", &west.set(), &touch)
        .await?;
    west.change(mode("Follow")).await?;
    reported(&west, "Ready", "Healthy", "commit `standby: Promote`").await?;
    Ok(format!(
        "two of three pods served all {} writes",
        history.acknowledged()
    ))
}

/// Leaves more free space than the reserve, but less than a download needs.
async fn grow(standby: &Flower) -> Result<()> {
    let pod = standby.pod(0);
    let report = standby
        .reports()
        .await?
        .remove(&pod)
        .context("the first pod does not respond")?;
    let ballast = vec![0_u8; (report.disk.free_bytes - 100 * MIB) as usize];
    std::fs::write(standby.volume_folder(&pod).await?.join("ballast"), ballast)?;
    standby.kill(&pod).await?;
    reported(
        standby,
        "Following",
        "StandbyFailed",
        "MiB free and needs at least ",
    )
    .await?;
    standby
        .change(json!({"storage": {"autoGrow": {"maxSize": "600Mi"}}}))
        .await?;
    standby.shows("/storage", "600Mi").await?;
    following(standby).await
}

/// Sends the request that a drain sends.
async fn evict(standby: &Flower) -> Result<()> {
    let fixture = &standby.fixture;
    let name = standby.pod(2);
    let pod = fixture.get("Pod", &name).await?;
    let uid = pod["metadata"]["uid"].as_str().context("no uid")?;
    let pods = Api::namespaced(fixture.cluster.client.clone(), &fixture.namespace);
    evict_pod(&pods, &name, uid).await?;
    wait_for("the pod is gone", || async {
        ensure!(
            fixture.find("Pod", &name).await?.is_none(),
            "it is stopping"
        );
        Ok(())
    })
    .await
}
