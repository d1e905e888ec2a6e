//! Runs the quickstart's `kubectl` commands. The harness stands in for its Docker, kind and Helm steps.

use anyhow::{Context, Result, ensure};

use super::Test;
use crate::cluster::Fixture;
use crate::paths::root;
use crate::programs;
use crate::progress::WAIT_LIMIT;
use crate::run::run_in;

/// The `quickstart` test.
pub const TEST: Test = Test {
    name: "quickstart",
    description: "the console blocks of docs/quickstart.md create a cluster, kill its leader, resize it and rebuild a member",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let page = std::fs::read_to_string(root().join("docs/quickstart.md"))?;
    let commands = Vec::from_iter(page.lines().filter_map(|line| line.strip_prefix("$ ")));
    let script = format!(
        "set -euo pipefail\nkubectl() {{ '{}' --kubeconfig '{}' -n {} \"$@\"; }}\n{}",
        programs::path("kubectl")?.display(),
        fixture.cluster.paths.kubeconfig("admin").display(),
        fixture.namespace,
        commands.join("\n")
    );
    let shell = async { run_in(&root(), &[], "bash", &["-c", &script]).await };
    let printed = tokio::time::timeout(WAIT_LIMIT, shell).await;
    let printed = printed.context("the commands did not finish")??;
    for word in ["FailedOver", "Resized", "percent"] {
        ensure!(printed.contains(word), "{word} is missing from:\n{printed}");
    }
    Ok(format!("{} commands ran as they stand", commands.len()))
}
