//! A volume, its Secret and its FlowerCluster are copied to another namespace.

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::Test;
use super::conditions::reported;
use super::refusals::pod_restarts;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;
use crate::workload::Caller;

/// Copied volumes stay offline until forked, and never affect their source.
pub const TEST: Test = Test {
    name: "copied",
    description: "copied volumes stay offline until forked, and never affect their source",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let source = Flower::new(&fixture, "db");
    source.apply(json!({"replicas": 1})).await?;
    let source_id = source.ready().await?["status"]["clusterId"].clone();
    add(&source, 1).await?;
    let before = pod_restarts(&source).await?;

    let other = Fixture::open(&fixture.cluster, &format!("{}-restored", fixture.namespace)).await?;
    let copy = Flower::new(&other, "db");
    restore(&source, &copy).await?;
    let annotation = format!("flowerdb.dev/fork={}/db", other.namespace);
    reported(&copy, "Degraded", "CopiedVolumes", &annotation).await?;
    add(&source, 2).await?;

    fixture
        .cluster
        .kubectl(&[
            "annotate",
            "flower",
            "db",
            &annotation,
            "-n",
            &other.namespace,
        ])
        .await?;
    let forked = copy.ready().await?;
    ensure!(
        forked["status"]["clusterId"] != source_id,
        "the fork kept its source's id"
    );
    add(&copy, 3).await?;
    for (flower, expected) in [(&source, [1, 2]), (&copy, [1, 3])] {
        let args = json!({"client": 0, "after": 0});
        let page = Caller::of(flower)
            .await?
            .query_with_retries("page", "fresh", &args)
            .await?;
        let rows: Vec<Value> = page
            .as_array()
            .into_iter()
            .flatten()
            .map(|row| row["seq"].clone())
            .collect();
        ensure!(rows == expected, "expected rows {expected:?}, found {page}");
    }
    ensure!(
        pod_restarts(&source).await? == before,
        "the source restarted"
    );
    other.close().await?;
    Ok(
        "one of two copies was forked and grew to three voters; the source was unaffected"
            .to_owned(),
    )
}

/// Creates a three-replica cluster with two copies of the source's volume and one empty volume.
async fn restore(source: &Flower, copy: &Flower) -> Result<()> {
    let mut secret = source.fixture.get("Secret", "db-auth").await?;
    secret["metadata"] = json!({"name": "db-auth", "labels": secret["metadata"]["labels"]});
    copy.fixture.apply(&secret).await?;
    // With an absent image the volumes are provisioned, but nothing writes to them.
    copy.apply(json!({"replicas": 3, "image": "localhost/absent:0", "imagePullPolicy": "Never"}))
        .await?;
    let original = source.pod(0);
    let from = source.volume_folder(&original).await?.join(".");
    for pod in [copy.pod(0), copy.pod(1)] {
        let to = wait_for("the volume is bound", || copy.volume_folder(&pod)).await?;
        source.signal(&original, Signal::SIGSTOP).await?;
        let copied = crate::run::run("cp", &["-a".into(), from.clone(), to]).await;
        source.signal(&original, Signal::SIGCONT).await?;
        copied?;
    }
    copy.change(json!({"image": null})).await
}

async fn add(flower: &Flower, seq: u32) -> Result<()> {
    let (key, row) = (
        uuid::Uuid::now_v7().to_string(),
        json!({"client": 0, "seq": seq, "note": "row"}),
    );
    wait_for("the row is written", || async {
        let response = Caller::of(flower).await?.mutate("add", &key, &row).await?;
        ensure!(
            response.status == 200,
            "{}: {}",
            response.status,
            response.body
        );
        Ok(())
    })
    .await
}
