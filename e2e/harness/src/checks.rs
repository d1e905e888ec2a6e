//! Checks, which are the tests that need no running cluster.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Result;
use flower_e2e_setup::cargo::packages;
use flower_e2e_setup::{debian, host};
use futures::future::BoxFuture;
use tokio::process::Command;
use tokio::sync::OnceCell;

use crate::paths::{Paths, root, target};
use crate::programs::on_path;
use crate::report::Unavailable;
use crate::run::{output, run};
use crate::rust_tests::{self, Selection};
use crate::{build, dist, programs};

/// Output lines with these phrases carry figures and go into the report.
const FIGURES: [&str; 3] = ["fresh reads of others", " from seed ", " inputs reached "];

/// The state that the checks and tests of one run share.
pub struct Context {
    /// The local cluster's state folder.
    pub paths: Paths,
    /// Why this host cannot run Kubernetes, if it cannot.
    pub unsupported: Option<String>,
    /// Whether a local cluster existed before this run, which then must not remove it.
    pub had_cluster: bool,
    /// The folder of the release under test, once it is given or built.
    release: OnceCell<PathBuf>,
}

impl Context {
    /// Inspects the host. Without a `release` folder, the first test that needs one builds it.
    pub fn new(paths: &Paths, release: Option<PathBuf>) -> Self {
        Self {
            paths: paths.clone(),
            unsupported: host::check(paths.state()).err(),
            had_cluster: paths.exists(),
            release: OnceCell::new_with(release),
        }
    }

    /// The folder of the release under test.
    pub async fn release(&self) -> Result<&Path> {
        let build = || async { anyhow::Ok(dist::build(&self.paths, None).await?.folder) };
        Ok(self.release.get_or_try_init(build).await?)
    }

    /// Fails with [`Unavailable`] unless this host can run Kubernetes.
    pub fn require_kubernetes(&self) -> Result<()> {
        match &self.unsupported {
            Some(why) => Err(Unavailable(why.clone()).into()),
            None => Ok(()),
        }
    }
}

/// One row of the report.
pub struct Check {
    /// The row's name.
    pub name: &'static str,
    work: Work,
}

/// A function that returns a check's summary.
type Function = fn(&Context) -> BoxFuture<'_, Result<String>>;

enum Work {
    Command(&'static str),
    Search(&'static str, Duration),
    RustTests(Selection),
    Function(Function),
}

impl Check {
    /// A [`command`] that must succeed.
    pub const fn command(name: &'static str, line: &'static str) -> Self {
        let work = Work::Command(line);
        Self { name, work }
    }

    /// A [`command`] that is repeated for some minutes, each time with a fresh number for `{seed}`.
    pub const fn search(name: &'static str, minutes: u64, line: &'static str) -> Self {
        let work = Work::Search(line, Duration::from_secs(60 * minutes));
        Self { name, work }
    }

    /// A function that must succeed.
    pub const fn function(name: &'static str, function: Function) -> Self {
        let work = Work::Function(function);
        Self { name, work }
    }

    /// Rust tests that must pass.
    pub const fn rust_tests(name: &'static str, selection: Selection) -> Self {
        let work = Work::RustTests(selection);
        Self { name, work }
    }

    /// The Rust tests that belong to this check, if any.
    pub fn selection(&self) -> Option<Selection> {
        match self.work {
            // This one repeats the tests of other checks.
            Work::RustTests(Selection::FreshSeed) => None,
            Work::RustTests(selection) => Some(selection),
            _ => None,
        }
    }

    /// Runs the check and returns its summary.
    pub async fn run(&self, context: &Context) -> Result<String> {
        match self.work {
            Work::Command(line) => execute(line).await,
            Work::Search(line, budget) => search(line, budget).await,
            Work::RustTests(selection) => rust_tests::execute(self.name, selection).await,
            Work::Function(function) => function(context).await,
        }
    }
}

/// A command in the workspace root, from a line for `env`: variables, then words separated by spaces.
pub fn command(line: &str) -> Command {
    let mut command = Command::new("env");
    command.args(line.split_whitespace()).current_dir(root());
    // Backtraces would push the failure out of the excerpt.
    command.env("RUST_BACKTRACE", "0");
    // A node refuses to start with an unknown `FLOWER_` variable.
    for name in [
        "KUBE_BIN",
        "E2E_STATE",
        "E2E_BLESS",
        "E2E_SLOWDOWN",
        "E2E_PREBUILT",
    ] {
        command.env_remove(format!("FLOWER_{name}"));
    }
    let unpacked = debian::PROMETHEUS.unpacked_programs();
    if unpacked.is_some() || on_path("promtool") {
        command.env("FLOWER_TEST_TOOLS", "1");
    }
    if let Some(folder) = unpacked {
        let mut path = std::env::var_os("PATH").unwrap_or_default();
        path.extend([":".as_ref(), folder.as_os_str()]);
        command.env("PATH", path);
    }
    command
}

/// Runs a [`command`] and returns the figures that it printed.
pub async fn execute(line: &str) -> Result<String> {
    let line = line.replace("{packages}", &packages().join(" "));
    Ok(figures(&output(command(&line), None).await?))
}

/// A random seed.
pub fn fresh_seed() -> u32 {
    uuid::Uuid::new_v4().as_fields().0
}

/// Starts rounds until the budget is spent. An error shows the command with its seed.
async fn search(line: &str, budget: Duration) -> Result<String> {
    let start = Instant::now();
    let mut rounds = 0;
    while start.elapsed() < budget {
        execute(&line.replace("{seed}", &fresh_seed().to_string())).await?;
        rounds += 1;
    }
    Ok(format!("{rounds} rounds with fresh seeds"))
}

/// Runs the simulator of the shared build, at the lowest priority.
pub async fn simulate(args: &str) -> Result<String> {
    build::programs().await?;
    let mut command = command("nice -n 19");
    command.arg(target().join("debug/flower-sim"));
    command.args(args.split(' '));
    Ok(figures(&output(command, None).await?))
}

/// The console and the examples in headless Chromium, which is installed if it is missing.
pub async fn browser() -> Result<String> {
    let found = ["chromium", "chromium-browser", "google-chrome"]
        .into_iter()
        .any(on_path);
    if !found && std::env::var_os("CHROMIUM").is_none() {
        let installed = programs::install_package("chromium").await;
        installed.map_err(|why| Unavailable(format!("{why:#}")))?;
    }
    build::programs().await?;
    execute("e2e/suites/browser/run").await
}

/// Runs a script that needs root on a Linux host.
pub async fn as_root(context: &Context, script: &str) -> Result<String> {
    context.require_kubernetes()?;
    build::programs().await?;
    execute(script).await
}

/// Checks those files of a release that need no cluster.
pub async fn release_files(context: &Context) -> Result<String> {
    let script = root().join("e2e/suites/packaging/release-files");
    let printed = run(script, &[context.release().await?]).await?;
    Ok(printed.trim().to_owned())
}

/// Publishes a release to registries on loopback, and verifies it.
pub async fn release_registries(context: &Context) -> Result<String> {
    let release = context.release().await?;
    programs::install("helm").await?;
    let helm = programs::path("helm")?;
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&folders).chain(helm.parent().map(Path::to_owned));
    let mut script = Command::new(root().join("e2e/suites/packaging/registries"));
    script
        .arg(release)
        .env("PATH", std::env::join_paths(folders)?);
    Ok(output(script, None).await?.trim().to_owned())
}

/// Checks that a cluster of its own works on a host with other software, and leaves it as it was.
pub async fn other_hosts(context: &Context) -> Result<String> {
    context.require_kubernetes()?;
    programs::install_cluster().await?;
    let mut script = command("e2e/harness/host/check");
    script.arg(target().join("debug/flower-e2e"));
    script.env("PATH", debian::CLUSTER.search_path()?);
    script.envs(std::env::var_os("FLOWER_KUBE_BIN").map(|folder| ("FLOWER_KUBE_BIN", folder)));
    Ok(output(script, None).await?.trim().to_owned())
}

/// The lines with figures, without the dots that the test runner prints before them.
pub fn figures(printed: &str) -> String {
    let lines = printed
        .lines()
        .filter(|line| FIGURES.iter().any(|phrase| line.contains(phrase)));
    let lines: Vec<_> = lines
        .map(|line| line.trim_start_matches([' ', '.']))
        .collect();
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
