//! Runs each simulation in its own process. Process-wide library state then always starts the same,
//! so a seed's result does not depend on its position in a campaign.

use std::{
    io,
    path::Path,
    process::{Command, Stdio},
};

use crate::campaign::{RunResult, Settings};
use flower_store::sabotage::Bug;

/// Runs one simulation in a child process. `program` is flower-sim.
///
/// # Errors
/// When the process cannot be started or ends without a verdict.
pub fn run(program: &Path, settings: &Settings) -> io::Result<RunResult> {
    run_child(program, settings, settings.broken, None)
}

/// Runs a simulation twice, and reports the first difference as a failure.
///
/// # Errors
/// As [`run`].
pub fn run_twice(program: &Path, settings: &Settings) -> io::Result<RunResult> {
    let dir = tempfile::tempdir()?;
    let (one, two) = (dir.path().join("one"), dir.path().join("two"));
    let bug = settings.broken;
    let mut first = run_child(program, settings, bug, Some(&one))?;
    let second = run_child(program, settings, bug, Some(&two))?;
    let same = (&first.hash, first.hashed) == (&second.hash, second.hashed);
    if first.failure.is_none() && !same {
        let (a, b) = (std::fs::read_to_string(one)?, std::fs::read_to_string(two)?);
        let mut steps = a.lines().zip(b.lines()).enumerate();
        let difference = match steps.find(|(_, (a, b))| a != b) {
            Some((at, (a, b))) => format!("step {at}:\n  {a}\n  {b}"),
            None => format!("{} steps, then {}", first.hashed, second.hashed),
        };
        first.failure = Some(format!("the second run differs: {difference}"));
    }
    Ok(first)
}

fn run_child(
    program: &Path,
    settings: &Settings,
    bug: Option<Bug>,
    trace: Option<&Path>,
) -> io::Result<RunResult> {
    let mut command = Command::new(program);
    command.args(["--seconds", &settings.seconds.to_string()]);
    if let Some(bug) = bug {
        command.args(["--break", crate::bug::name(bug)]);
    }
    if let Some(trace) = trace {
        command.arg("--trace").arg(trace);
    }
    finish(command, settings)
}

/// Like [`run`], for the liveness mode that `arguments` select.
///
/// # Errors
/// As [`run`].
pub fn run_liveness(
    program: &Path,
    settings: &Settings,
    arguments: &[String],
) -> io::Result<RunResult> {
    let mut command = Command::new(program);
    command.args(arguments);
    finish(command, settings)
}

fn finish(mut command: Command, settings: &Settings) -> io::Result<RunResult> {
    command
        .args(["--alone", "--output", "json"])
        .args(["--seed", &settings.seed.to_string()])
        .stdin(Stdio::null());
    if settings.log {
        command.arg("--log").stderr(Stdio::inherit());
    }
    let ended = command.output()?;
    let last = ended.stdout.split(|byte| *byte == b'\n');
    let verdict = last
        .filter(|line| !line.is_empty())
        .find_map(|line| serde_json::from_slice(line).ok());
    verdict.ok_or_else(|| {
        let stderr = String::from_utf8_lossy(&ended.stderr);
        io::Error::other(format!(
            "the run of seed {} ended without a verdict ({}): {stderr}",
            settings.seed, ended.status
        ))
    })
}
