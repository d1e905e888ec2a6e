//! Follows all parts of `docs/tutorial`. The runner and its checks are in `e2e/checks/docs/tutorial`.

use anyhow::Result;
use tokio::process::Command;

use super::Test;
use crate::cluster::Fixture;
use crate::paths::{root, target};
use crate::run::show;
use crate::s3::find_weed;

/// The `tutorial` test.
pub const TEST: Test = Test {
    name: "tutorial",
    description: "the commands, files and browser steps of docs/tutorial work as written, from flower init to a restore",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let mut path = vec![fixture.cluster.paths.tools()];
    let inherited = std::env::var_os("PATH").unwrap_or_default();
    path.extend(std::env::split_paths(&inherited));
    path.push(find_weed().await?.with_file_name(""));
    let mut command = Command::new(root().join("e2e/checks/docs/run-tutorial"));
    command
        .env("PATH", std::env::join_paths(path)?)
        .env("CARGO_TARGET_DIR", target())
        .env("KUBECONFIG", fixture.cluster.paths.kubeconfig("admin"))
        .env("NAMESPACE", &fixture.namespace);
    show(command).await?;
    Ok("all parts ran as written".into())
}
