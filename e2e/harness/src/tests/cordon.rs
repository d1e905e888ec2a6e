//! Leadership leaves a cordoned node before any pod is evicted.

use anyhow::{Result, ensure};

use super::{Test, drained::node_of, loaded::Load};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;

/// The `cordon` test.
pub const TEST: Test = Test {
    name: "cordon",
    description: "leadership leaves a cordoned or tainted node under load, without a restart",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::start(&flower, 4).await?;
    let pods = flower.incarnations().await?;
    let mut moves = Vec::new();
    for commands in [
        ["cordon NODE", "uncordon NODE"],
        [
            "taint node NODE karpenter.sh/disrupted:NoSchedule",
            "taint node NODE karpenter.sh/disrupted-",
        ],
    ] {
        moves.push(evacuate(&flower, commands).await?);
        load.wait_for_writes().await?;
    }
    ensure!(flower.incarnations().await? == pods, "a pod restarted");
    Ok(format!("{}; {}", moves.join(", "), load.finish().await?))
}

/// Marks the leader's node with the first command, and undoes that with the second.
async fn evacuate(flower: &Flower, [mark, undo]: [&str; 2]) -> Result<String> {
    let fixture = &flower.fixture;
    let node = node_of(fixture, &flower.wait_leader().await?.0).await?;
    let kubectl = async |line: &str| {
        let line = line.replace("NODE", &node);
        fixture
            .cluster
            .kubectl(&Vec::from_iter(line.split(' ')))
            .await
    };
    kubectl(mark).await?;
    let moved = wait_for("a leader on another node", || async {
        let now = node_of(fixture, &flower.leader().await?.0).await?;
        ensure!(now != node, "it is still on {node}");
        Ok(now)
    })
    .await;
    kubectl(undo).await?;
    Ok(format!("from {node} to {}", moved?))
}
