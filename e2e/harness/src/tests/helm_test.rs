//! `helm test` of the operator's chart, as a user would run it.

use anyhow::{Result, ensure};

use super::Test;
use crate::cluster::Fixture;
use crate::deploy::{OPERATOR, OPERATOR_NAMESPACE, helm};

/// The `helm-test` test.
pub const TEST: Test = Test {
    name: "helm-test",
    description: "`helm test` starts a one-replica cluster, calls it and cleans up",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let paths = &fixture.cluster.paths;
    let printed = helm(
        paths,
        &[
            "test",
            OPERATOR,
            "-n",
            OPERATOR_NAMESPACE,
            "--timeout",
            "10m",
        ],
    )
    .await?;
    ensure!(
        printed.contains("Succeeded"),
        "helm test printed: {printed}"
    );
    // Helm does not wait for the finalizer.
    crate::progress::wait_for("the test cluster is deleted", || async {
        let left = fixture
            .cluster
            .kubectl(&[
                "-n",
                OPERATOR_NAMESPACE,
                "get",
                "flowerclusters",
                "-o",
                "name",
            ])
            .await?;
        ensure!(left.trim().is_empty(), "it left {left}");
        Ok(())
    })
    .await?;
    Ok("succeeded, and left no FlowerCluster".to_owned())
}
