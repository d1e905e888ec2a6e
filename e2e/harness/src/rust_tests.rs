//! Runs the Rust tests with nextest, or with `cargo test` where that cannot be installed.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::build::Tests;
use crate::checks::{command, figures, fresh_seed};
use crate::flavor::Flavor;
use crate::paths::{root, target};
use crate::progress::note;
use crate::report::Unavailable;
use crate::run::{capture, last_lines, output, run};

const NEXTEST: &str = "e2e/harness/with-tool cargo-nextest nextest";

/// The integration tests of the default part: packages, and the prefixes of their tests' names.
const DEFAULT: [(&str, &[&str]); 5] = [
    (
        "flower-store",
        &[
            "contracts::",
            "journal::",
            "log::",
            "state::",
            "write_buffer::",
        ],
    ),
    (
        "flower-engine",
        &[
            "sequencer::",
            "sequencer_model::",
            "differential::unique_list",
        ],
    ),
    (
        "flower-operator",
        &[
            "backup::",
            "catch_up::",
            "golden::",
            "plan::",
            "reconcile::",
            "resize::",
            "rollout::",
        ],
    ),
    ("flower-sim", &["smoke::"]),
    (
        "flower-node",
        &[
            "cli::",
            "serve::",
            "released::",
            "reference::",
            "group::",
            "three::",
            "project::the_readme",
            "project::the_test_helper",
        ],
    ),
];
/// The test that needs the executable of the first release.
const FIRST_RELEASE: &str = "jobs::gate::the_previous_release";
/// The integration test modules that `--quick` runs beside the unit tests.
const QUICK_MODULES: [&str; 4] = ["cli", "serve", "released", "reference"];
/// Lines of failure output that an error includes. The log has the rest.
const FAILURE_LINES: usize = 300;

/// Which tests to run.
#[derive(Clone, Copy)]
pub enum Selection {
    /// The unit tests and [`QUICK_MODULES`].
    Quick,
    /// Those in [`DEFAULT`].
    Default,
    /// All others that are not ignored.
    Remainder,
    /// All that are not ignored, with a fresh seed for the property tests.
    FreshSeed,
    /// The simulator's ignored searches.
    Searches,
    /// The ignored integration tests whose names contain this text.
    Ignored(&'static str),
    /// [`FIRST_RELEASE`], after building that release.
    FirstRelease,
}

impl Selection {
    async fn environment(self) -> Result<String> {
        Ok(match self {
            Self::FreshSeed => format!("PROPTEST_RNG_SEED={}", fresh_seed()),
            Self::FirstRelease => {
                let binaries = Flavor::Previous("ae76e98").compile().await?;
                format!("PREVIOUS_FLOWER={}/flower", binaries.display())
            }
            _ => String::new(),
        })
    }

    fn build(self) -> Tests {
        match self {
            Self::Default | Self::Ignored(_) | Self::FirstRelease => Tests::Integration,
            Self::Quick | Self::Remainder | Self::FreshSeed | Self::Searches => Tests::All,
        }
    }

    fn nextest_args(self) -> String {
        let default = DEFAULT.map(|(package, prefixes)| {
            format!(
                "(binary_id({package}::it)&test(/^({})/))",
                prefixes.join("|")
            )
        });
        match self {
            Self::Quick => {
                let modules = QUICK_MODULES.join("|");
                format!("-E kind(lib)|kind(bin)|test(/^({modules})::/)")
            }
            Self::Default => format!("-E {}", default.join("|")),
            Self::Remainder => format!("-E !({})", default.join("|")),
            Self::FreshSeed => String::new(),
            Self::Searches => "--profile=searches --run-ignored=only -E test(searches::)".into(),
            Self::Ignored(name) => format!("--run-ignored=only {name}"),
            Self::FirstRelease => Self::Ignored(FIRST_RELEASE).nextest_args(),
        }
    }

    /// The arguments of each `cargo test` command. Its filters are coarser, so more tests may run.
    fn cargo_test_args(self) -> Vec<String> {
        let [integration, all] = [Tests::Integration, Tests::All].map(Tests::args);
        match self {
            Self::Quick => vec![
                format!("{all} --lib --bins"),
                format!("{integration} -- {}::", QUICK_MODULES.join(":: ")),
            ],
            // The harness enables the features of the shared build.
            Self::Default => Vec::from(DEFAULT.map(|(package, prefixes)| {
                format!(
                    "-p flower-e2e -p {package} --test it -- {}",
                    prefixes.join(" ")
                )
            })),
            Self::Remainder | Self::FreshSeed => vec![format!("{all} --tests")],
            Self::Searches => vec![format!("{all} --tests -- --ignored searches::")],
            Self::Ignored(name) => vec![format!("{integration} -- --ignored {name}")],
            Self::FirstRelease => Self::Ignored(FIRST_RELEASE).cargo_test_args(),
        }
    }
}

/// A compiled test.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Listed {
    /// Nextest's name for its binary.
    pub binary: String,
    /// The folder of its crate.
    pub folder: PathBuf,
    /// Its name, with its modules.
    pub name: String,
}

/// The start of a nextest command line. Installs nextest if it is missing.
async fn nextest(subcommand: &str) -> Result<String> {
    let version = output(command(&format!("{NEXTEST} --version")), None).await;
    version.map_err(|why| Unavailable(format!("nextest is unavailable: {why:#}")))?;
    Ok(format!(
        "{NEXTEST} {subcommand} --config-file=e2e/harness/nextest.toml --color=never"
    ))
}

/// The tests of a selection, or else all tests, including the ignored ones.
pub async fn list(selection: Option<Selection>) -> Result<BTreeSet<Listed>> {
    let args = selection.map_or("--run-ignored=all".to_owned(), Selection::nextest_args);
    let nextest = nextest("list").await?;
    let build = selection.map_or(Tests::All, Selection::build).args();
    let line = format!("{nextest} --message-format=json {build} {args}");
    listed(&output(command(&line), None).await?)
}

fn listed(json: &str) -> Result<BTreeSet<Listed>> {
    let listing: Value = serde_json::from_str(json)?;
    let unknown = "cannot read nextest's list of tests; try another version of nextest";
    let mut tests = BTreeSet::new();
    for (binary, suite) in listing["rust-suites"].as_object().context(unknown)? {
        for (name, test) in suite["testcases"].as_object().context(unknown)? {
            if test["filter-match"]["status"] == "matches" {
                tests.insert(Listed {
                    binary: binary.clone(),
                    folder: suite["cwd"].as_str().context(unknown)?.into(),
                    name: name.clone(),
                });
            }
        }
    }
    Ok(tests)
}

/// Describes the entries of [`DEFAULT`] that select none of these tests.
pub fn stale_defaults(tests: &BTreeSet<Listed>) -> Vec<String> {
    let mut stale = Vec::new();
    for (package, prefixes) in DEFAULT {
        let binary = format!("{package}::it");
        for prefix in prefixes {
            let matches = |test: &Listed| test.binary == binary && test.name.starts_with(prefix);
            if !tests.iter().any(matches) {
                stale.push(format!("{}: {binary} has no test '{prefix}'", file!()));
            }
        }
    }
    stale
}

/// Runs tests, and returns their count and the figures that they printed.
pub async fn execute(name: &str, selection: Selection) -> Result<String> {
    // Installs the npm packages now, outside any test's time limit.
    run(root().join("node/tests/npm/install"), &[] as &[&str]).await?;
    let environment = selection.environment().await?;
    let nextest = match nextest("run").await {
        Ok(nextest) => nextest,
        Err(why) => {
            note(&format!("using `cargo test`, because {why:#}"));
            for args in selection.cargo_test_args() {
                let line = format!("{environment} cargo test --quiet --no-fail-fast {args}");
                output(command(&line), None).await?;
            }
            return Ok("with `cargo test`, which has no time limits".to_owned());
        }
    };
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = match selection {
        Selection::Searches => cores,
        // Many tests wait for servers, so there are more of them than cores.
        _ => 2 * cores,
    };
    let args = selection.nextest_args();
    let log = target().join(format!("{name}.log"));
    let build = selection.build().args();
    let line = format!("{environment} {nextest} --test-threads={threads} {build} {args}");
    let result = capture(command(&line), None).await?;
    let printed = String::from_utf8_lossy(&result.stderr);
    std::fs::write(&log, &*printed).with_context(|| format!("writing {}", log.display()))?;
    let ending = ending(&printed);
    let summary = ending.lines().next().unwrap_or_default();
    ensure!(
        result.status.success(),
        "{summary}\n{}\nThe command was:\n{}\nThe whole output is in {}",
        last_lines(ending, FAILURE_LINES),
        line.trim(),
        log.display()
    );
    Ok(format!("{summary}\n{}", figures(&printed))
        .trim()
        .to_owned())
}

/// Nextest's summary and the failures that follow it; everything if it ran no test.
fn ending(printed: &str) -> &str {
    let start = printed.find("     Summary [").unwrap_or(0);
    printed[start..].trim()
}

#[cfg(test)]
mod tests {
    use super::ending;

    #[test]
    fn the_ending_has_the_summary_and_the_failures() {
        let failed = "Summary [ 1.0s] 2 tests run: 1 passed, 1 failed\n  FAIL [ 0.1s] a\npanicked";
        assert_eq!(
            ending(&format!("  PASS [ 0.1s] b\n     {failed}\n")),
            failed
        );
        assert_eq!(ending("error: no such file\n"), "error: no such file");
    }
}
