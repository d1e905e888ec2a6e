//! Checks that need no cluster, grouped by test tier.

use std::path::Path;

use anyhow::{Context, Result};
use tokio::process::Command;

use crate::host::on_path;
use crate::paths::root;
use crate::run::{output, run, show};

const TEST: &str = "cargo test --quiet --workspace --no-fail-fast";
/// Like every build here, it selects the whole workspace, so that all share one set of features.
const BUILD: &str = "cargo build --quiet --workspace --bins";
const SIMULATE: &str = "e2e/simulate";

/// Integration test modules that `--quick` runs after the unit tests.
const QUICK_MODULES: &str = "cli:: serve:: released:: reference::";

/// Output lines with these phrases carry figures and go into the report.
const FIGURES: [&str; 3] = ["fresh reads of others", " from seed ", " inputs reached "];

/// A command that must succeed in the workspace root.
pub struct Check {
    /// Its row in the report.
    pub name: &'static str,
    /// The command line for `env`: variables, then words separated by spaces.
    line: String,
}

impl Check {
    fn new(name: &'static str, line: impl Into<String>) -> Self {
        Self {
            name,
            line: line.into(),
        }
    }

    /// Runs the command and returns the figures that it printed.
    pub async fn run(self) -> Result<String> {
        let mut command = Command::new("env");
        command
            .args(self.line.split_whitespace())
            .current_dir(root());
        // Backtraces would push the failure out of the excerpt.
        command.env("RUST_BACKTRACE", "0");
        // A node refuses to start with an unknown `FLOWER_` variable.
        command.env_remove("FLOWER_KUBE_BIN");
        if on_path("promtool") {
            command.env("FLOWER_TEST_TOOLS", "1");
        }
        let printed = output(command, None).await;
        Ok(figures(
            &printed.with_context(|| format!("{} failed", self.name))?,
        ))
    }
}

/// The checks that compile no Rust.
pub fn sources() -> Vec<Check> {
    vec![
        Check::new("format", "cargo fmt --all --check"),
        Check::new("javascript", "e2e/javascript/check"),
        Check::new("types", "node/tests/types/check"),
    ]
}

/// Clippy, at the lowest priority because it runs beside the tests.
pub fn lints() -> Vec<Check> {
    let clippy = "cargo clippy --quiet --workspace --all-targets -- -D warnings";
    vec![Check::new("lints", format!("nice -n 19 {clippy}"))]
}

/// Compiles the tests, with Cargo's progress shown.
pub async fn build_tests() -> Result<String> {
    let mut cargo = Command::new("cargo");
    cargo
        .args(["test", "--workspace", "--no-run"])
        .current_dir(root());
    show(cargo).await.map(|()| String::new())
}

/// The Rust tests of `--quick`.
pub fn quick_tests() -> Vec<Check> {
    vec![
        Check::new("unit-tests", format!("{TEST} --lib --bins")),
        Check::new(
            "integration-tests",
            format!("{TEST} --test it -- {QUICK_MODULES}"),
        ),
    ]
}

/// All Rust tests. Property tests use the fresh seed, if there is one.
pub fn tests(fresh: Option<u32>) -> Vec<Check> {
    let seed = fresh.map(|seed| format!("PROPTEST_RNG_SEED={seed} "));
    vec![Check::new("unit-tests", seed.unwrap_or_default() + TEST)]
}

/// The checks that need both cores. With a fresh seed, [`searches`] simulates instead.
pub fn exclusive(fresh: Option<u32>) -> Vec<Check> {
    let simulation = Check::new("simulation", format!("{SIMULATE} --seed 1 --seeds 20"));
    let mut checks = Vec::from_iter(fresh.is_none().then_some(simulation));
    checks.push(Check::new("budgets", "e2e/bench/check-budgets"));
    checks
}

/// The console and the blog example in headless Chromium.
pub async fn browser() -> Result<String> {
    Check::new("the build", BUILD).run().await?;
    Check::new("browser", "e2e/browser/run").run().await
}

/// Installs Chromium unless a browser is available.
pub async fn ensure_chromium() -> Result<()> {
    let found = ["chromium", "chromium-browser", "google-chrome"]
        .into_iter()
        .any(on_path);
    match found || std::env::var_os("CHROMIUM").is_some() {
        true => Ok(()),
        false => crate::bench::install("chromium").await,
    }
}

/// Checks of the dependencies and the GitHub workflows. They need cargo-deny and actionlint.
pub fn policies() -> Vec<Check> {
    vec![
        Check::new(
            "dependencies",
            "e2e/with-tool cargo-deny check licenses bans sources",
        ),
        Check::new("workflows", "e2e/with-tool actionlint"),
    ]
}

/// Checks the operator's conditions with kstatus and the Argo CD health check. It needs Go.
pub fn gitops() -> Vec<Check> {
    vec![Check::new("kstatus", "e2e/kstatus/run")]
}

/// Sends traces to the OpenTelemetry Collector's receiver. It needs Go.
pub fn traces() -> Vec<Check> {
    let test = format!("{TEST} --test it project::traces -- --ignored");
    vec![Check::new("traces", test)]
}

/// Checks that installed packages work outside the checkout, and that released Rust paths compile.
pub fn packaging() -> Vec<Check> {
    vec![
        Check::new("npm-pack", "node/tests/types/packed"),
        Check::new("cargo-install", "e2e/packaging/cargo-install"),
        Check::new(
            "rust-paths",
            "cargo build --quiet --workspace --lib --features flower-released-paths/check",
        ),
    ]
}

/// Builds with tools from Debian, which need root.
pub fn platforms() -> Vec<Check> {
    vec![
        Check::new("dockerfile", "e2e/packaging/dockerfile"),
        Check::new("arm64", "e2e/packaging/arm64"),
    ]
}

/// Checks those files of a release that need no cluster.
pub async fn release_files(folder: &Path) -> Result<String> {
    let printed = run(root().join("e2e/packaging/release-files"), &[folder]).await?;
    Ok(printed.trim().to_owned())
}

/// The long searches of `--all`. They run beside the cluster tests, at the lowest priority.
pub fn searches(seed: u32) -> Vec<Check> {
    let nice = "nice -n 19";
    let steps = format!("FLOWER_DIFFERENTIAL_STEPS=100000 FLOWER_DIFFERENTIAL_FIRST_SEED={seed}");
    vec![
        Check::new(
            "simulation",
            format!("{nice} {SIMULATE} --seed {seed} --budget 1800"),
        ),
        Check::new(
            "injected_bugs",
            format!("{nice} {TEST} --test it campaign::feature_checkers -- --ignored"),
        ),
        Check::new(
            "moves",
            format!("JOB_FIRST_SEED={seed} JOB_SEEDS=25 {nice} {TEST} --test it jobs::tenants::"),
        ),
        Check::new(
            "differential",
            format!("{steps} {nice} {TEST} --test it differential::"),
        ),
        Check::new(
            "power_cut",
            format!("FLOWER_POWER_CUTS=12000 {nice} {TEST} --test it power_cut::"),
        ),
        Check::new(
            "sanitizer",
            format!("{nice} e2e/fuzz/sanitized test --quiet --tests"),
        ),
        Check::new("fuzzing", format!("{nice} e2e/fuzz/run 60")),
    ]
}

/// The lines with figures, without the dots that the test runner prints before them.
fn figures(printed: &str) -> String {
    let lines = printed
        .lines()
        .filter(|line| FIGURES.iter().any(|phrase| line.contains(phrase)));
    let lines: Vec<_> = lines.map(|line| line.trim_start_matches('.')).collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::figures;

    #[test]
    fn figures_are_kept_from_the_output_of_passing_tests() {
        let times = "a flood: fresh reads of others p50 1.0 ms";
        let printed = format!("running 3 tests\n..{times}\n.\ntest result: ok. 3 passed\n{times}");
        assert_eq!(figures(&printed), format!("{times}\n{times}"));
        assert_eq!(figures("running 0 tests\n"), "");
    }
}
