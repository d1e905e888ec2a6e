//! A bad image under `spec.rollout.image` meets lost pods, hibernation and a single replica.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{Test, image_rollback};
use crate::cluster::Fixture;
use crate::deploy::OPERATOR;
use crate::flavor::Flavor;
use crate::flower::Flower;
use crate::progress::{step, wait_for};
use crate::workload::{Caller, Workload};

/// The `image-trial` test.
pub const TRIAL: Test = Test {
    name: "image-trial",
    description: "during a bad image's trial, a woken group gets the previous image, and the loss of a second pod rolls back at once",
    run: |fixture| Box::pin(trial(fixture)),
};

/// The `image-halted` test.
pub const HALTED: Test = Test {
    name: "image-halted",
    description: "a working image ends a rollout that is halted without a leader",
    run: |fixture| Box::pin(halted(fixture)),
};

/// An image that exists, but holds no database.
fn bad_image() -> String {
    Flavor::Test.image(OPERATOR)
}

async fn trial(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    // No step of this test may end by the timeout.
    let rollout = json!({"image": {"timeoutSeconds": 3_600}});
    flower.apply(json!({"rollout": rollout})).await?;
    flower.ready().await?;
    flower.change(json!({"image": bad_image()})).await?;
    step("trial", canary(&flower)).await?;

    flower.change(json!({"hibernated": true})).await?;
    flower.shows("/plan/hold", "Hibernated").await?;
    flower.change(json!({"hibernated": false})).await?;
    let canary = step("trial after waking", canary(&flower)).await?;
    let work = Workload::start(&flower, 2, Duration::from_millis(50)).await?;
    work.wait_for_writes().await?;

    let (leader, _) = flower.wait_leader().await?;
    let mut others = (0..3).map(|ordinal| flower.pod(ordinal));
    let second = others.find(|pod| ![&canary, &leader].contains(&pod));
    fixture.delete("Pod", &second.unwrap_or(leader)).await?;
    let failure = flower.shows("/rollout/failure", "lost its quorum").await?;
    flower.shows("/rollout/phase", "RolledBack").await?;
    work.wait_for_writes().await?;
    flower.change(json!({"image": null})).await?;
    flower.ready().await?;
    let (after, caller) = (work.finish().await?, Caller::of(&flower).await?);
    after.verify(&caller).await?;
    Ok(format!(
        "{failure}; writes paused for {:.0?}",
        after.longest_gap()
    ))
}

/// Waits until one pod has the bad image and the template does not, and returns that pod.
async fn canary(flower: &Flower) -> Result<String> {
    let is_bad = |pod: &Value| pod["spec"]["containers"][0]["image"] == bad_image();
    let bad = wait_for("one pod has the image", || async {
        let mut pods = flower.pods().await?;
        pods.retain(is_bad);
        let set = flower.fixture.get("StatefulSet", &flower.set()).await?;
        ensure!(!pods.is_empty(), "none has");
        ensure!(!is_bad(&set["spec"]["template"]), "the template has it too");
        Ok(pods)
    })
    .await?;
    ensure!(bad.len() == 1, "{} pods have the image", bad.len());
    Ok(bad[0]["metadata"]["name"]
        .as_str()
        .unwrap_or_default()
        .to_owned())
}

async fn halted(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let rollout = json!({"image": {"timeoutSeconds": 60}});
    flower
        .apply(json!({"replicas": 1, "rollout": rollout}))
        .await?;
    let good = image_rollback::next_image(&fixture).await?;
    flower.ready().await?;
    let work = Workload::start(&flower, 1, Duration::from_millis(50)).await?;
    work.wait_for_writes().await?;
    let history = work.finish().await?;
    flower.change(json!({"image": bad_image()})).await?;
    flower.shows("/rollout/phase", "Halted").await?;
    flower
        .shows("/plan/message", "Set spec.image to a working image")
        .await?;
    flower.change(json!({"image": good})).await?;
    flower.shows("/image", good).await?;
    flower.ready().await?;
    history.verify(&Caller::of(&flower).await?).await?;
    Ok(format!("{} writes kept", history.acknowledged()))
}
