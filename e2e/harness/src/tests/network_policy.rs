//! The NetworkPolicy under an enforcing firewall, seen from another pod of the test's namespace.

use anyhow::{Context, Result, ensure};
use flower_api::ports::{ADMIN, CLIENT, PEER};
use serde_json::json;

use super::{Test, loaded::Load};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::kube::firewall;
use crate::progress::wait_for;

/// The test.
pub const TEST: Test = Test {
    name: "network-policy",
    description: "under kube-router, only the listed pods reach each port, while peers and the operator keep working",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    firewall::up(&fixture.cluster.paths).await?;
    let other = Flower::new(&fixture, "other");
    other.apply(json!({"replicas": 1})).await?;
    let flower = Flower::new(&fixture, "db");
    let load = Load::with(&flower, 2, json!({"networkPolicy": {}})).await?;
    other.ready().await?;
    let only = |name| json!([{"podSelector": {"matchLabels": {"flowerdb.dev/cluster": name}}}]);
    for (policy, expected) in [
        (json!({}), &[CLIENT][..]),
        (
            json!({"clients": only("nobody"), "admins": only("other")}),
            &[ADMIN],
        ),
        (json!({"clients": only("other")}), &[CLIENT, ADMIN]),
        (json!(null), &[CLIENT, PEER, ADMIN]),
        (json!({"clients": []}), &[]),
    ] {
        flower.change(json!({"networkPolicy": policy})).await?;
        wait_for(&format!("{policy} leaves {expected:?} open"), || async {
            let open = open_ports(&other, &flower).await?;
            ensure!(open == expected, "{open:?} are open");
            Ok(())
        })
        .await?;
    }
    // A repair needs new connections from the peers and the operator.
    let pod = flower.follower().await?;
    let lost = flower.lose_volume(&pod).await?;
    flower.replaced(&pod, lost).await?;
    flower.ready().await?;
    firewall::down(&fixture.cluster.paths).await?;
    load.finish().await
}

/// The image has no shell, so this host's shell connects from the pod's network namespace.
async fn open_ports(from: &Flower, to: &Flower) -> Result<Vec<u16>> {
    let processes = from.processes(&from.pod(0)).await?;
    let pid = processes.first().context("no process")?.to_string();
    let address = to.address(&to.pod(0)).await?;
    let mut open = Vec::new();
    for port in [CLIENT, PEER, ADMIN] {
        let script = format!("timeout 3 bash -c ': </dev/tcp/{address}/{port}'; echo $?");
        let status = crate::run::run("nsenter", &["-t", &pid, "-n", "sh", "-c", &script]).await?;
        open.extend((status.trim() == "0").then_some(port));
    }
    Ok(open)
}
