//! Leadership leaves a cordoned node before any pod is evicted.

use anyhow::{Result, ensure};

use super::{Test, drained::node_of, loaded::Load};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;

/// The `cordon` test.
pub const TEST: Test = Test {
    name: "cordon",
    description: "leadership leaves a cordoned node under load, without a restart",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::start(&flower, 4).await?;
    let pods = flower.incarnations().await?;
    let node = node_of(&fixture, &flower.wait_leader().await?.0).await?;
    fixture.cluster.kubectl(&["cordon", &node]).await?;
    let moved = wait_for("a leader on another node", || async {
        let now = node_of(&fixture, &flower.leader().await?.0).await?;
        ensure!(now != node, "it is still on {node}");
        Ok(now)
    })
    .await;
    fixture.cluster.kubectl(&["uncordon", &node]).await?;
    let moved = moved?;
    load.wait_for_writes().await?;
    ensure!(flower.incarnations().await? == pods, "a pod restarted");
    Ok(format!("from {node} to {moved}; {}", load.finish().await?))
}
