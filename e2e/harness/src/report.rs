//! The results of a test run, as the final table and as a file.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::Serialize;
use tokio::process::Command;

use crate::paths::{root, target};
use crate::progress::{note, seconds, step};
use crate::run::output;

/// The outcome of a check or test.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// It passed.
    Passed,
    /// It failed.
    Failed,
    /// It was not run.
    Skipped,
}

/// One check or test.
#[derive(Serialize)]
pub struct Row {
    /// Its name.
    pub name: String,
    /// Its outcome.
    pub outcome: Outcome,
    /// Its duration in seconds.
    pub seconds: f64,
    /// Its summary, or the reason it failed or was skipped.
    #[serde(rename = "saw")]
    pub summary: String,
}

impl Row {
    /// Runs a check or test, and shows its progress.
    pub async fn timed(name: &str, work: impl Future<Output = Result<String>>) -> Self {
        let start = Instant::now();
        let (outcome, summary) = match step(name, work).await {
            Ok(summary) => (Outcome::Passed, summary),
            Err(error) if error.is::<Unavailable>() => (Outcome::Skipped, error.to_string()),
            Err(error) => (Outcome::Failed, format!("{error:#}")),
        };
        if !summary.is_empty() {
            note(&summary);
        }
        Self {
            name: name.to_owned(),
            outcome,
            seconds: start.elapsed().as_secs_f64(),
            summary,
        }
    }

    /// A test that was not run.
    pub fn skipped(name: &str, why: &str) -> Self {
        Self {
            name: name.to_owned(),
            outcome: Outcome::Skipped,
            seconds: 0.0,
            summary: why.to_owned(),
        }
    }
}

/// The error of a check or test that is skipped because the host lacks something.
#[derive(Debug)]
pub struct Unavailable(pub String);

impl std::fmt::Display for Unavailable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Unavailable {}

#[derive(Serialize)]
struct Report<'a> {
    commit: String,
    /// Whether files differed from the commit.
    changed: bool,
    all: bool,
    parts: &'a [&'a str],
    filter: &'a [String],
    rows: &'a [Row],
}

/// Writes the report into the target folder, and returns its path.
///
/// # Errors
/// When the file cannot be written.
pub async fn write(rows: &[Row], all: bool, parts: &[&str], filter: &[String]) -> Result<PathBuf> {
    let report = Report {
        commit: git(&["rev-parse", "HEAD"]).await,
        changed: !git(&["status", "--porcelain"]).await.is_empty(),
        all,
        parts,
        filter,
        rows,
    };
    let file = target().join("e2e-report.json");
    let text = serde_json::to_string_pretty(&report)?;
    std::fs::create_dir_all(target())?;
    std::fs::write(&file, text).with_context(|| format!("writing {}", file.display()))?;
    Ok(file)
}

async fn git(args: &[&str]) -> String {
    let mut command = Command::new("git");
    command.args(args).current_dir(root());
    let printed = output(command, None).await;
    printed.map_or_else(|_| "unknown".to_owned(), |text| text.trim().to_owned())
}

/// Prints the failures, the table and the counts; true when something passed and nothing failed.
pub fn table(rows: &[Row]) -> bool {
    for row in rows.iter().filter(|row| row.outcome == Outcome::Failed) {
        println!("\n{} failed: {}", row.name, row.summary);
    }
    println!();
    let width = rows.iter().map(|row| row.name.len()).max().unwrap_or(0);
    for row in rows {
        let word = match row.outcome {
            Outcome::Passed => "passed",
            Outcome::Failed => "FAILED",
            Outcome::Skipped => "skipped",
        };
        let first = row.summary.lines().next().unwrap_or_default();
        let took = seconds(Duration::from_secs_f64(row.seconds));
        println!("{:<width$}  {word:<8}{took:>13}  {first}", row.name);
    }
    let count = |outcome| rows.iter().filter(|row| row.outcome == outcome).count();
    let (passed, failed, skipped) = (
        count(Outcome::Passed),
        count(Outcome::Failed),
        count(Outcome::Skipped),
    );
    println!("\n{passed} passed, {failed} failed, {skipped} skipped");
    passed > 0 && failed == 0
}
