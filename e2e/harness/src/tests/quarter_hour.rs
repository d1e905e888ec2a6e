//! Runs the shell blocks of the Kubernetes tour against the example.

use anyhow::{Context, Result, ensure};

use super::Test;
use crate::cluster::Fixture;
use crate::paths::root;
use crate::progress::WAIT_LIMIT;
use crate::run::run_with_input;

/// The `quarter-hour` test.
pub const TEST: Test = Test {
    name: "quarter-hour",
    description: "the shell blocks of docs/tour.md run in order in one shell",
    run: |fixture| Box::pin(run(fixture)),
};

const BEGIN: &str = "<!-- quarter-hour: begin -->";
const END: &str = "<!-- quarter-hour: end -->";

async fn run(fixture: Fixture) -> Result<String> {
    let text = std::fs::read_to_string(root().join("docs/tour.md"))?;
    let (_, rest) = text
        .split_once(BEGIN)
        .context("the tour has no begin mark")?;
    let (part, _) = rest.split_once(END).context("the tour has no end mark")?;
    let blocks = blocks(part);
    ensure!(!blocks.is_empty(), "there is no block between the marks");
    let mut script = "set -euo pipefail\n".to_owned();
    for (number, block) in blocks.iter().enumerate() {
        script.push_str(&format!("echo '--- block {}' >&2\n{block}\n", number + 1));
    }
    // The tour names the default state folder; the test may run with another.
    let state = fixture.cluster.paths.state().display().to_string();
    let script = script.replace("/var/lib/flower-e2e", &state);
    let shell = run_with_input("bash", &["-s"], &script);
    let printed = tokio::time::timeout(WAIT_LIMIT, shell)
        .await
        .context("the blocks did not finish")??;
    ensure!(
        printed.contains("Ada") && printed.contains("Edsger"),
        "the customers are missing from the output:\n{printed}"
    );
    Ok(format!("{} blocks ran as they stand", blocks.len()))
}

/// The shell blocks of a Markdown text.
fn blocks(text: &str) -> Vec<String> {
    text.split("```sh\n")
        .skip(1)
        .filter_map(|rest| rest.split_once("```").map(|(block, _)| block.to_owned()))
        .collect()
}
