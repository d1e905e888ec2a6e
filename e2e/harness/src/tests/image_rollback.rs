//! Under `spec.rollout.image`, a bad image is rolled back and a good one reaches every group.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{Test, loaded::Load};
use crate::cluster::Fixture;
use crate::deploy::{self, OPERATOR};
use crate::flavor::Flavor;
use crate::flower::Flower;
use crate::image::IMAGES;
use crate::paths::target;
use crate::progress::wait_for;
use crate::s3::S3;

/// The `image-rollback` test.
pub const TEST: Test = Test {
    name: "image-rollback",
    description: "after a backup, an image that crashes is rolled back from the canary group, and a good one passes its checks in both groups, under load",
    run: |fixture| Box::pin(run(fixture)),
};

const GOOD: &str = "localhost/flower:test-next";

/// Imports the database under another tag, and returns that.
pub async fn next_image(fixture: &Fixture) -> Result<&'static str> {
    let folder = tempfile::tempdir()?;
    let archive = folder.path().join("next.tar");
    IMAGES[0]
        .pack(&target().join("debug"), GOOD, &archive)
        .await?;
    deploy::import(&fixture.cluster.paths, &[archive]).await?;
    Ok(GOOD)
}

async fn run(fixture: Fixture) -> Result<String> {
    next_image(&fixture).await?;
    let (flower, store) = (Flower::new(&fixture, "db"), S3::s3s().await?);
    let spec = json!({
        "groups": 2,
        "backup": {"store": store.store(&fixture).await?},
        "rollout": {"image": {"timeoutSeconds": 60}},
    });
    let load = Load::with(&flower, 8, spec).await?;
    let first_group = flower.incarnations().await?;

    // This image exists, but holds no database.
    flower
        .change(json!({"image": Flavor::Test.image(OPERATOR)}))
        .await?;
    flower.shows("/rollout/phase", "RolledBack").await?;
    let failure = flower.shows("/rollout/failure", "has not started").await?;
    all_run(&fixture, &Flavor::Test.image("flower")).await?;
    ensure!(
        flower.incarnations().await? == first_group,
        "group 0 was restarted"
    );

    flower.change(json!({"image": GOOD})).await?;
    let object = flower.ready().await?;
    let status = &object["status"];
    ensure!(
        status["image"] == GOOD && status["rollout"].is_null(),
        "{status}"
    );
    all_run(&fixture, GOOD).await?;
    load.wait_for_writes().await?;
    Ok(format!("{failure}; {}", load.finish().await?))
}

async fn all_run(fixture: &Fixture, image: &str) -> Result<()> {
    wait_for(&format!("all pods run {image}"), || async {
        let runs = |pod: &&Value| {
            pod["spec"]["containers"][0]["image"] == image
                && pod["status"]["containerStatuses"][0]["ready"] == true
        };
        let count = fixture.list("Pod", "").await?.iter().filter(runs).count();
        ensure!(count == 6, "{count} of 6 do");
        Ok(())
    })
    .await
}
