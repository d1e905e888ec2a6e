//! The debug build that all checks and cluster tests share.

use anyhow::Result;
use flower_e2e_setup::cargo::{DEFAULT_TARGETS, packages};
use tokio::process::Command;
use tokio::sync::OnceCell;

use crate::paths::root;
use crate::run::show;

/// A set of test binaries that one Cargo command builds.
#[derive(Clone, Copy)]
pub enum Tests {
    /// Each crate's integration tests.
    Integration,
    /// The unit tests too.
    All,
}

impl Tests {
    /// Cargo's arguments.
    pub fn args(self) -> String {
        let packages = packages().join(" ");
        match self {
            Self::Integration => format!("{packages} --test=it"),
            Self::All => packages,
        }
    }
}

/// Builds the programs, once per run: a later call would wait for Clippy's lock on the folder.
/// With `FLOWER_E2E_PREBUILT`, as in a virtual machine without Cargo, it takes them as they are.
pub async fn programs() -> Result<()> {
    if std::env::var_os("FLOWER_E2E_PREBUILT").is_some() {
        return Ok(());
    }
    static BUILT: OnceCell<()> = OnceCell::const_new();
    let programs = || build(&["--locked", "--bins"]);
    BUILT.get_or_try_init(programs).await.copied()
}

/// Builds the integration tests and the programs.
pub async fn integration_tests() -> Result<String> {
    build(&DEFAULT_TARGETS).await?;
    programs().await.map(|()| String::new())
}

/// Builds the programs, and then all tests at the lowest priority.
pub async fn all_tests() -> Result<String> {
    programs().await?;
    let mut cargo = Command::new("nice");
    cargo.args(["-n", "19", "cargo", "test", "--no-run"]);
    cargo.args(packages()).current_dir(root());
    show(cargo).await?;
    Ok(String::new())
}

async fn build(args: &[&str]) -> Result<()> {
    let mut cargo = Command::new("cargo");
    cargo.arg("build").args(args).args(packages());
    cargo.current_dir(root());
    show(cargo).await
}
