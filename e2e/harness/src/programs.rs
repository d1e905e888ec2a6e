//! The harness's access to the Kubernetes programs and to Debian packages.

use anyhow::Result;
pub use flower_e2e_setup::folders::on_path;
pub use flower_e2e_setup::programs::path;
use flower_e2e_setup::{debian, programs};
use tokio::task::spawn_blocking;

use crate::paths::{Paths, target};

/// Installs or builds the programs of the local Kubernetes that are missing.
pub async fn install_cluster() -> Result<()> {
    Ok(spawn_blocking(programs::install_cluster).await??)
}

/// Installs or builds one program, if it is missing.
pub async fn install(program: &'static str) -> Result<()> {
    Ok(spawn_blocking(move || programs::install(|name| name == program)).await??)
}

/// Unpacks the Debian packages of the local Kubernetes.
pub async fn unpack() -> Result<()> {
    spawn_blocking(|| debian::CLUSTER.root().and(debian::PROMETHEUS.root())).await??;
    Ok(())
}

/// Installs a Debian package on the host.
pub async fn install_package(package: &'static str) -> Result<()> {
    Ok(spawn_blocking(move || debian::install(package)).await??)
}

/// Links the programs that people run into the cluster's folder of tools.
pub fn link_tools(paths: &Paths) -> Result<()> {
    let folder = paths.tools();
    std::fs::create_dir_all(&folder)?;
    let flower = target().join("debug/flower");
    for (name, program) in [
        ("kubectl", path("kubectl")?),
        ("helm", path("helm")?),
        ("kubectl-flower", flower.with_file_name("kubectl-flower")),
        ("flower", flower),
    ] {
        let part = folder.join(format!("{name}.part"));
        let _ = std::fs::remove_file(&part);
        std::os::unix::fs::symlink(program, &part)?;
        std::fs::rename(part, folder.join(name))?;
    }
    Ok(())
}
