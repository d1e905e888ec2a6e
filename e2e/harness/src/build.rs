//! The debug build that all checks and cluster tests share.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use flower_e2e_setup::cargo::{DEFAULT_TARGETS, packages};
use tokio::process::Command;
use tokio::sync::OnceCell;

use crate::paths::root;
use crate::run::{run_in, show};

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

/// Checks, without compiling, that the tests need no second build of a crate: those of the `flower`
/// binary have the same features under `cargo run`, and all have the same in every test command.
pub async fn check_features() -> Result<String> {
    let tests = packages().join(" ");
    let binary = crates("-p flower-node -p flower-shared-features -e normal,build").await?;
    let binary: BTreeSet<_> = binary.iter().map(|(name, _)| name).collect();
    let mut problems = BTreeSet::new();
    // Procedural macros and build scripts can have their own copy of a crate, with other features.
    for edges in ["-e normal,no-proc-macro", "-e normal,build"] {
        let tested = crates(&format!("{tests} {edges},dev")).await?;
        let mut run = crates(edges).await?;
        run.retain(|(name, _)| binary.contains(name));
        let programs = crates(&format!("{tests} {edges}")).await?;
        let tools = crates(&format!("--workspace {edges},dev")).await?;
        let is_tested = |name| tested.iter().any(|(other, _)| other == name);
        for (command, built) in [
            ("cargo run", &run),
            ("cargo build --workspace", &programs),
            ("cargo test --workspace", &tools),
        ] {
            let differing = built.difference(&tested);
            for (name, features) in differing.filter(|(name, _)| is_tested(name)) {
                problems.insert(format!("`{command}` builds {name} with [{features}]"));
            }
        }
    }
    ensure!(
        problems.is_empty(),
        "the tests compile these crates again, with other features; compare with `cargo tree --workspace \
         -e features -i NAME`, and enable the missing ones in e2e/harness/shared-features\n{}",
        Vec::from_iter(problems).join("\n")
    );
    Ok(format!("{} crates are compiled once", binary.len()))
}

/// The crates that `cargo tree` lists with these arguments, and the features of each.
async fn crates(args: &str) -> Result<BTreeSet<(String, String)>> {
    let line = format!("tree --locked --prefix=none --format={{p}}|{{f}}| {args}");
    let tree = run_in(&root(), &[], "cargo", &Vec::from_iter(line.split(' '))).await?;
    let parse = |line: &str| {
        let mut fields = line.split('|').map(str::to_owned);
        fields.next().zip(fields.next())
    };
    let found: BTreeSet<_> = tree.lines().filter_map(parse).collect();
    ensure!(!found.is_empty(), "`cargo {line}` lists no crate");
    Ok(found)
}
