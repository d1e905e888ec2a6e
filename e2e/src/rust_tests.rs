//! Runs the Rust tests with nextest, or with `cargo test` where that cannot be installed.

use anyhow::{Context, Result, ensure};

use crate::build::PACKAGES;
use crate::checks::{command, figures};
use crate::paths::{root, target};
use crate::progress::note;
use crate::run::{capture, last_lines, output, run};

/// The integration test modules that `--quick` runs beside the unit tests.
const QUICK_MODULES: [&str; 4] = ["cli", "serve", "released", "reference"];
/// Lines of failure output that an error includes. The log has the rest.
const FAILURE_LINES: usize = 300;

/// Which tests to run.
#[derive(Clone, Copy)]
pub enum Selection {
    /// The unit tests and [`QUICK_MODULES`].
    Quick,
    /// All that are not ignored.
    Default,
    /// The same, with this seed for the property tests.
    Seeded(u32),
    /// The simulator's ignored searches.
    Searches,
}

impl Selection {
    fn environment(self) -> String {
        match self {
            Self::Seeded(seed) => format!("PROPTEST_RNG_SEED={seed}"),
            _ => String::new(),
        }
    }

    fn nextest_args(self) -> String {
        // Many tests wait for servers, so there are more of them than cores.
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = format!("--test-threads={}", 2 * cores);
        match self {
            Self::Quick => {
                let modules = QUICK_MODULES.join("|");
                format!("{threads} -E kind(lib)|kind(bin)|test(/^({modules})::/)")
            }
            Self::Default | Self::Seeded(_) => threads,
            Self::Searches => "--profile=searches --run-ignored=only -E test(searches::)".into(),
        }
    }

    /// The arguments of each `cargo test` command.
    fn cargo_test_args(self) -> Vec<String> {
        match self {
            Self::Quick => vec![
                "--lib --bins".into(),
                format!("--test it -- {}::", QUICK_MODULES.join(":: ")),
            ],
            Self::Default | Self::Seeded(_) => vec!["--tests".into()],
            Self::Searches => vec!["--lib --test it -- --ignored searches::".into()],
        }
    }
}

/// Runs tests, and returns their count and the figures that they printed.
pub async fn execute(selection: Selection) -> Result<String> {
    // Installs the npm packages now, outside any test's time limit.
    run(root().join("node/tests/npm/install"), &[] as &[&str]).await?;
    let (environment, packages) = (selection.environment(), PACKAGES.join(" "));
    let nextest = "e2e/with-tool cargo-nextest nextest";
    if let Err(why) = output(command(&format!("{nextest} --version")), None).await {
        note(&format!("using `cargo test` instead of nextest: {why:#}"));
        for args in selection.cargo_test_args() {
            let line = format!("{environment} cargo test --quiet --no-fail-fast {packages} {args}");
            output(command(&line), None).await?;
        }
        return Ok("with `cargo test`, which has no time limits".to_owned());
    }
    let args = selection.nextest_args();
    let line = format!(
        "{environment} {nextest} run --config-file=e2e/nextest.toml --color=never {packages} {args}"
    );
    let result = capture(command(&line), None).await?;
    let printed = String::from_utf8_lossy(&result.stderr);
    let log = target().join("rust-tests.log");
    std::fs::write(&log, &*printed).with_context(|| format!("writing {}", log.display()))?;
    let ending = ending(&printed);
    ensure!(
        result.status.success(),
        "{}\n{}\nThe whole output is in {}. The command was:\n{}",
        ending.lines().next().unwrap_or_default(),
        last_lines(ending, FAILURE_LINES),
        log.display(),
        line.trim()
    );
    Ok(format!("{ending}\n{}", figures(&printed)).trim().to_owned())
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
