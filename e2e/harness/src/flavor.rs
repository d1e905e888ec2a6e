//! The builds that go into images: release, test, and an earlier release.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use crate::paths::{root, target};
use crate::progress::heading;
use crate::run::{run_in, show};

/// Cargo arguments for release images and benchmarks.
const RELEASE: [&str; 3] = ["--release", "--config", ".cargo/release.toml"];

/// Cargo arguments that select the packages of a release.
pub const RELEASED_PACKAGES: [&str; 3] = [
    "--package=flower-node",
    "--package=flower-operator",
    "--package=kubectl-flower",
];

/// For each test hook, a binary and a string that it contains only when the hook is compiled in.
const TEST_HOOKS: [(&str, &str); 3] = [
    ("flower", "flower-planted-bugs"),
    ("flower", "flower-simulator-hooks"),
    ("flower-operator", "FLOWER_OPERATOR_FAILPOINT"),
];

/// A build of the node and the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flavor {
    /// For users: optimized, without test hooks.
    Release,
    /// For cluster tests: the workspace's debug build, with test hooks.
    Test,
    /// An earlier release, built from this commit in git history.
    Previous(&'static str),
}

impl Flavor {
    fn tag(self) -> &'static str {
        match self {
            Self::Release => crate::version::VERSION,
            Self::Test => "test",
            Self::Previous(commit) => commit,
        }
    }

    /// The image reference of `flower` or `flower-operator`.
    pub fn image(self, name: &str) -> String {
        format!("localhost/{name}:{}", self.tag())
    }

    /// The image's archive file.
    pub fn archive(self, name: &str) -> PathBuf {
        target().join(match self {
            Self::Release => format!("images/{name}.tar"),
            _ => format!("test-images/{name}-{}.tar", self.tag()),
        })
    }

    /// Helm values that select both images.
    pub fn helm_values(self) -> String {
        format!("image.tag={0},nodeImage.tag={0}", self.tag())
    }

    /// The source tree.
    pub fn source(self) -> PathBuf {
        match self {
            Self::Previous(commit) => target().join(commit),
            _ => root(),
        }
    }

    /// Builds the binaries and returns their folder.
    pub async fn compile(self) -> Result<PathBuf> {
        heading(&format!("Building the binaries for tag {}", self.tag()));
        match self {
            Self::Release => {
                // The profile covers only the node, and its settings lengthen a build.
                let mut node = node_build();
                node.args(crate::pgo::optimized());
                show(node).await?;
                let mut others = release_build(&RELEASED_PACKAGES);
                others.args(["--bin=flower-operator", "--bin=kubectl-flower"]);
                show(others).await?;
                let binaries = target().join("release");
                check_hooks(&binaries, false).await?;
                Ok(binaries)
            }
            Self::Test => {
                crate::build::programs().await?;
                let binaries = target().join("debug");
                // Proves that the release check would find the hooks.
                check_hooks(&binaries, true).await?;
                Ok(binaries)
            }
            Self::Previous(commit) => {
                check_out(commit, &self.source()).await?;
                let mut cargo = Command::new("cargo");
                cargo.args(["build", "--locked", "--bins"]);
                cargo.current_dir(self.source());
                cargo.env("RUSTFLAGS", "--cfg tokio_unstable");
                // As in this version's debug build, to save time.
                cargo.env("CARGO_PROFILE_DEV_DEBUG", "false");
                cargo.env("CARGO_PROFILE_DEV_LTO", "off");
                cargo.env("CARGO_INCREMENTAL", "0");
                cargo.args(["-p", "flower-node", "-p", "flower-operator"]);
                cargo.args(["--target-dir", "target"]);
                show(cargo).await?;
                Ok(self.source().join("target/debug"))
            }
        }
    }
}

/// The command that builds the node without a profile. It selects all released packages: their
/// features enter the symbol names, by which a profile finds its functions.
pub fn node_build() -> Command {
    let mut cargo = release_build(&RELEASED_PACKAGES);
    cargo.arg("--bin=flower");
    cargo
}

/// The command for a release build of the selected packages, without a profile.
pub fn release_build(packages: &[&str]) -> Command {
    let mut cargo = Command::new("cargo");
    cargo
        .args(["build", "--locked"])
        .args(RELEASE)
        .args(packages)
        // The other workspace members would add the features of the tests.
        .env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION")
        .current_dir(root());
    cargo
}

async fn check_out(commit: &str, folder: &Path) -> Result<()> {
    std::fs::create_dir_all(folder)?;
    let archive = folder.with_extension("tar").display().to_string();
    run_in(
        &root(),
        &[],
        "git",
        &["archive", "--output", &archive, commit],
    )
    .await
    .with_context(|| {
        format!("cannot read {commit} from git history; run `git fetch --unshallow`")
    })?;
    run_in(folder, &[], "tar", &["-xf", &archive])
        .await
        .map(drop)
}

/// Checks that the binaries contain all test hooks, or none.
pub async fn check_hooks(binaries: &Path, expected: bool) -> Result<()> {
    for (binary, marker) in TEST_HOOKS {
        let file = binaries.join(binary);
        let grep = Command::new("grep")
            .args(["-qaF", marker])
            .arg(&file)
            .status()
            .await?;
        ensure!(
            grep.code() == Some(i32::from(!expected)),
            "{} must {} the test hook {marker}; hooks belong in exactly the builds with debug assertions",
            file.display(),
            if expected { "contain" } else { "not contain" }
        );
    }
    Ok(())
}
