//! The debug build that all default checks and cluster tests share.

use anyhow::Result;
use tokio::process::Command;
use tokio::sync::OnceCell;

use crate::paths::root;
use crate::run::show;

/// Cargo arguments for the workspace without its benchmarks and fuzz targets. The dependencies have
/// the same features as with `--workspace` alone, so neither selection rebuilds the other.
pub const PACKAGES: [&str; 5] = [
    "--workspace",
    "--exclude=flower-bench",
    "--exclude=flower-compare",
    "--exclude=flower-fuzz",
    "--exclude=flower-released-paths",
];

/// Builds the programs, once per run: a later call would wait for Clippy's lock on the folder.
pub async fn programs() -> Result<()> {
    static BUILT: OnceCell<()> = OnceCell::const_new();
    let build = || cargo(&["build", "--locked", "--bins"]);
    BUILT.get_or_try_init(build).await.copied()
}

/// Builds the tests and the programs.
pub async fn tests() -> Result<()> {
    cargo(&["test", "--no-run", "--timings"]).await?;
    programs().await
}

async fn cargo(args: &[&str]) -> Result<()> {
    let mut cargo = Command::new("cargo");
    cargo.args(args).args(PACKAGES).current_dir(root());
    show(cargo).await
}
