//! Runs a `flower` command against a pod.

use std::{os::unix::process::ExitStatusExt, process::ExitCode};

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use crate::{cluster::Cluster, tunnel::Tunnel};

/// Commands that change the node they reach, so the plugin must not choose it.
const NEED_POD: [&str; 4] = ["recover", "fork", "compact", "prepare-stop"];
/// Commands that use no cluster.
const LOCAL: [&str; 6] = ["serve", "dev", "restore", "bench", "completions", "grant"];

/// Returns the command's exit code. Tokens are passed in its environment, never as arguments.
pub async fn run(
    cluster: &Cluster,
    pod: Option<&str>,
    verb: &str,
    args: &[String],
) -> Result<ExitCode> {
    ensure!(
        !LOCAL.contains(&verb),
        "`flower {verb}` works on this computer, not on a cluster; run it directly"
    );
    ensure!(
        pod.is_some() || !NEED_POD.contains(&verb),
        "{verb} acts on one node; choose it with --pod"
    );
    let pod = cluster.choose_pod(pod)?;
    let (tokens, tunnel) = tokio::try_join!(cluster.tokens(), Tunnel::open(cluster, &pod.name))?;
    let sibling = std::env::current_exe()?.with_file_name("flower");
    let mut flower = Command::new(if sibling.is_file() {
        sibling
    } else {
        "flower".into()
    });
    let ca_file = tempfile::NamedTempFile::new()?;
    let scheme = if let Some((bundle, server_name)) = cluster.tls() {
        std::fs::write(&ca_file, bundle)?;
        flower
            .env("FLOWER_CA_FILE", ca_file.path())
            .env("FLOWER_TLS_SERVER_NAME", server_name);
        "https"
    } else {
        flower
            .env_remove("FLOWER_CA_FILE")
            .env_remove("FLOWER_TLS_SERVER_NAME");
        "http"
    };
    let status = flower
        .arg(verb)
        .args(args)
        .env_remove("FLOWER_TLS_DIR")
        .env(
            "FLOWER_URL",
            format!("{scheme}://127.0.0.1:{}", tunnel.client_port),
        )
        .env(
            "FLOWER_ADMIN_URL",
            format!("{scheme}://127.0.0.1:{}", tunnel.admin_port),
        )
        .env("FLOWER_TOKEN", tokens.client)
        .env("FLOWER_ADMIN_TOKEN", tokens.admin)
        .kill_on_drop(true)
        .status()
        .await
        .context("cannot run flower; install it beside kubectl-flower or on PATH")?;
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Ok(code.map_or(ExitCode::FAILURE, |code| (code as u8).into()))
}
