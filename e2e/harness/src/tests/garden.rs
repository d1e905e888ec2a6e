//! The garden benchmark's workload and audits, on two groups.

use anyhow::Result;
use flower_api::ports;
use serde_json::json;

use super::Test;
use crate::checks;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::paths::target;
use crate::run::run_in;

/// The `garden` test.
pub const TEST: Test = Test {
    name: "garden",
    description: "a small run of the garden benchmark on two groups passes its audits",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "garden");
    // The garden deploys its own application, and its driver has no TLS.
    flower
        .apply(json!({"groups": 2, "replicas": 1, "app": null, "disableTls": true}))
        .await?;
    checks::execute("cargo build --quiet --workspace --bin flower-compare").await?;
    flower.ready().await?;
    let (client, admin) = (flower.token("client").await?, flower.token("admin").await?);
    let service = flower.service().await?;
    let admin_url = crate::flower::admin_endpoint(&fixture.get("Pod", &flower.pod(0)).await?)?.0;
    let line = format!(
        "garden --quick --groups 2 --url http://{service}:{} --admin-url {admin_url} \
         --retry-budget-ms 60000 --json garden-kubernetes.json --html garden-kubernetes.html",
        ports::CLIENT
    );
    let args: Vec<&str> = line.split(' ').collect();
    let env = [("FLOWER_TOKEN", &*client), ("FLOWER_ADMIN_TOKEN", &*admin)];
    let program = target().join("debug/flower-compare");
    run_in(&target(), &env, program, &args).await?;
    Ok("the audits pass".to_owned())
}
