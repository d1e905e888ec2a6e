//! Runs the Rust tests with nextest, whose profiles in `nextest.toml` select them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::build::Tests;
use crate::checks::{command, figures, fresh_seed};
use crate::paths::{root, target};
use crate::run::{capture, last_lines, output, run};

/// Lines of failure output that an error includes. The log has the rest.
const FAILURE_LINES: usize = 300;

/// Which tests to run.
#[derive(Clone, Copy)]
pub enum Selection {
    /// The profile `quick`.
    Quick,
    /// The profile `layers`.
    Default,
    /// All others that are not ignored.
    Remainder,
    /// All that are not ignored, with a fresh seed for the property tests.
    FreshSeed,
    /// The simulator's ignored searches.
    Searches,
    /// The ignored integration tests whose names contain this text.
    Ignored(&'static str),
}

impl Selection {
    /// Nextest's arguments, with the targets to build.
    fn args(self) -> String {
        let [integration, all] = [Tests::Integration, Tests::All].map(Tests::args);
        match self {
            Self::Quick => format!("{all} --profile=quick"),
            Self::Default => format!("{integration} --profile=layers"),
            Self::Remainder => {
                format!("{all} --profile=layers --ignore-default-filter -E !default()")
            }
            Self::FreshSeed => all,
            Self::Searches => format!("{all} --profile=searches --run-ignored=only"),
            Self::Ignored(name) => format!("{integration} --run-ignored=only {name}"),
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

/// A nextest command line, which installs nextest if it is missing.
fn nextest(subcommand: &str, args: &str) -> String {
    format!(
        "e2e/harness/with-tool cargo-nextest nextest {subcommand} \
         --config-file=e2e/harness/nextest.toml --color=never {args}"
    )
}

/// The tests of a selection, or else all tests, including the ignored ones.
pub async fn list(selection: Option<Selection>) -> Result<BTreeSet<Listed>> {
    let all = || format!("{} --run-ignored=all", Tests::All.args());
    let args = selection.map_or_else(all, Selection::args);
    let line = nextest("list --message-format=json", &args);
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

/// Runs tests, and returns their count and the figures that they printed.
pub async fn execute(name: &str, selection: Selection) -> Result<String> {
    // Installs the npm packages now, outside any test's time limit.
    run(root().join("node/tests/npm/install"), &[] as &[&str]).await?;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = match selection {
        Selection::Searches => cores,
        // Many tests wait for servers, so there are more of them than cores.
        _ => 2 * cores,
    };
    let mut line = nextest(&format!("run --test-threads={threads}"), &selection.args());
    if let Selection::FreshSeed = selection {
        line = format!("PROPTEST_RNG_SEED={} {line}", fresh_seed());
    }
    let log = target().join(format!("{name}.log"));
    let result = capture(command(&line), None).await?;
    let printed = String::from_utf8_lossy(&result.stderr);
    std::fs::write(&log, &*printed).with_context(|| format!("writing {}", log.display()))?;
    let ending = ending(&printed);
    let summary = ending.lines().next().unwrap_or_default();
    ensure!(
        result.status.success(),
        "{summary}\n{}\nThe command was:\n{line}\nThe whole output is in {}",
        last_lines(ending, FAILURE_LINES),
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
