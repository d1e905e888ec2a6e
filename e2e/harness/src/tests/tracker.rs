//! The tracker example, from its own manifest. The checks are in
//! `e2e/suites/browser/tests/tracker/cluster.test.mjs`, which shares a scenario with the browser test.

use anyhow::Result;
use tokio::process::Command;

use super::Test;
use crate::cluster::Fixture;
use crate::net::HOST;
use crate::paths::{root, target};
use crate::s3::S3;
use crate::{programs, run::show};

/// The test.
pub const TEST: Test = Test {
    name: "tracker",
    description: "the tracker example signs users in, and serves teams in two groups to Chromium; secrets are required and rotate; private destinations need spec.app.egress.allow",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let built = target().join("debug");
    let mut path = vec![built.clone(), programs::path("kubectl")?.with_file_name("")];
    let inherited = std::env::var_os("PATH").unwrap_or_default();
    path.extend(std::env::split_paths(&inherited));
    let server = S3::s3s().await?;
    let store = server.store(&fixture).await?;
    let mut command = Command::new(root().join("e2e/suites/browser/run"));
    command
        .arg("tracker/cluster")
        .env("PATH", std::env::join_paths(path)?)
        .env("CARGO_TARGET_DIR", target())
        .env("FLOWER", built.join("flower"))
        .env("KUBECONFIG", fixture.cluster.paths.kubeconfig("admin"))
        .env("NAMESPACE", &fixture.namespace)
        .env("FILE_STORE", store.to_string())
        .env("GATEWAY", HOST);
    show(command).await?;
    Ok("teams signed up in both groups; every pod took webhooks and a rotated secret".into())
}
