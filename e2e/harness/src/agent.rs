//! The harness's background agent. It provisions volumes for claims, and keeps Prometheus's
//! configuration in sync with the PodMonitors and PrometheusRules in the API.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use crate::kube::{client, namespaces::start};
use crate::paths::{Paths, write_atomically};
use crate::process::Daemon;

pub mod monitors;
pub mod volumes;

/// The running executable, even after a rebuild has replaced its file.
pub fn own_program() -> &'static Path {
    Path::new("/proc/self/exe")
}

/// Starts the agent from a copy of this executable, which rebuilds do not affect.
pub async fn up(paths: &Paths) -> Result<()> {
    let own = own_program();
    let copy = paths.at("bin/flower-e2e-agent")?;
    if !same(own, &copy) {
        write_atomically(&copy, &std::fs::read(own)?)?;
        std::fs::set_permissions(&copy, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
    }
    let daemon = Daemon {
        name: "agent".to_owned(),
        exe: copy,
        args: vec!["agent".to_owned()],
        files: Vec::new(),
        env: vec![(
            "FLOWER_E2E_STATE".to_owned(),
            paths.state().display().to_string(),
        )],
    };
    start(paths, &daemon).await
}

fn same(one: &Path, other: &Path) -> bool {
    match (std::fs::read(one), std::fs::read(other)) {
        (Ok(one), Ok(other)) => one == other,
        _ => false,
    }
}

/// Reconciles in a loop until the process is stopped.
pub async fn run(paths: &Paths) -> Result<()> {
    let client = client(paths).await?;
    let mut volumes = volumes::Volumes::new(client.clone(), paths.clone());
    let mut monitors = monitors::Monitors::new(client, paths.clone());
    tokio::join!(
        repeat("volumes", Duration::from_millis(300), async || volumes
            .pass()
            .await),
        // This one lists all pods, which keeps the API server busy.
        repeat("monitors", Duration::from_secs(2), async || monitors
            .pass()
            .await),
    );
    Ok(())
}

async fn repeat(what: &str, pause: Duration, mut reconcile: impl AsyncFnMut() -> Result<()>) {
    loop {
        if let Err(error) = reconcile().await {
            eprintln!("{} {what}: {error:#}", k8s_openapi::jiff::Timestamp::now());
        }
        tokio::time::sleep(pause).await;
    }
}
