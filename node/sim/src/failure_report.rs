//! Formats the report of a failed run: the last events, the plan, and finally the failure and the
//! command to reproduce it. Those come last so that they survive truncated logs.

use std::process::Command;

use crate::campaign::RunResult;

/// The full report of a failed run.
pub fn describe(verdict: &RunResult, seconds: u64) -> String {
    describe_with(verdict, &format!("--seconds {seconds}"))
}

/// Like [`describe`], for a run with these arguments besides its seed.
pub fn describe_with(verdict: &RunResult, arguments: &str) -> String {
    let mut lines = verdict.events.clone();
    lines.extend(verdict.plan.iter().cloned());
    lines.push(format!(
        "seed {} failed at commit {}: {}",
        verdict.seed,
        commit(),
        verdict.failure.as_deref().unwrap_or("no call succeeded"),
    ));
    lines.push(format!(
        "to reproduce: e2e/simulate --seed {} {arguments}",
        verdict.seed
    ));
    lines.join("\n")
}

/// The commit that is checked out.
pub fn commit() -> String {
    git(&["rev-parse", "--short=12", "HEAD"]).unwrap_or_else(|| "unknown".into())
}

/// Runs git and returns its output.
pub fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output();
    let output = output.ok().filter(|output| output.status.success())?;
    let text = String::from_utf8(output.stdout).ok()?;
    Some(text.trim().to_owned())
}
