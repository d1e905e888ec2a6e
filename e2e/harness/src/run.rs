//! Runs short-lived programs, and includes their output in the error when they fail.

use std::ffi::OsStr;
use std::path::Path;
use std::process::{Output, Stdio};

use anyhow::{Context, Result, bail};
use flower_e2e_setup::cargo::package_variables;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// Lines of each output stream that an error includes.
const LINES: usize = 30;
/// Lines of test failure output that an error includes.
const FAILURES: usize = 150;

/// Runs a program and returns its standard output.
pub async fn run<S: AsRef<OsStr>>(program: impl AsRef<OsStr>, args: &[S]) -> Result<String> {
    let mut command = Command::new(program);
    command.args(args);
    output(command, None).await
}

/// Runs a program with `input` on its standard input.
pub async fn run_with_input<S: AsRef<OsStr>>(
    program: impl AsRef<OsStr>,
    args: &[S],
    input: &str,
) -> Result<String> {
    let mut command = Command::new(program);
    command.args(args);
    output(command, Some(input)).await
}

/// Runs a program in a folder, with additional environment variables.
pub async fn run_in<S: AsRef<OsStr>>(
    folder: &Path,
    env: &[(&str, &str)],
    program: impl AsRef<OsStr>,
    args: &[S],
) -> Result<String> {
    let mut command = Command::new(program);
    command
        .args(args)
        .current_dir(folder)
        .envs(env.iter().copied());
    output(command, None).await
}

/// Runs a build with its progress shown on standard error.
pub async fn show(mut command: Command) -> Result<()> {
    let shown = shown(&command);
    for name in package_variables() {
        command.env_remove(name);
    }
    command.stdin(Stdio::null()).kill_on_drop(true);
    let status = command
        .status()
        .await
        .with_context(|| format!("starting {shown}"))?;
    anyhow::ensure!(status.success(), "{shown}: {status}");
    Ok(())
}

/// Runs a prepared command to completion, whatever its exit status.
pub async fn capture(mut command: Command, input: Option<&str>) -> Result<Output> {
    let shown = shown(&command);
    for name in package_variables() {
        command.env_remove(name);
    }
    command
        .stdin(if input.is_some() {
            Stdio::piped()
        } else {
            Stdio::null()
        })
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    let mut child = command
        .spawn()
        .with_context(|| format!("starting {shown}"))?;
    if let (Some(text), Some(mut stdin)) = (input, child.stdin.take()) {
        stdin
            .write_all(text.as_bytes())
            .await
            .with_context(|| format!("writing to {shown}"))?;
    }
    child
        .wait_with_output()
        .await
        .with_context(|| format!("running {shown}"))
}

/// Runs a prepared command, which must succeed, and returns its standard output.
pub async fn output(command: Command, input: Option<&str>) -> Result<String> {
    let shown = shown(&command);
    let output = capture(command, input).await?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        // Tests print failure details to standard output, and only a summary to standard error.
        let stderr = String::from_utf8_lossy(&output.stderr);
        let excerpts = [failures(&stdout), last_lines(&stderr, LINES)];
        let excerpts = excerpts.iter().filter(|text| !text.trim().is_empty());
        let excerpts: Vec<&str> = excerpts.map(String::as_str).collect();
        bail!("{shown}: {}\n{}", output.status, excerpts.join("\n"));
    }
    Ok(stdout)
}

/// The command line as a user would type it.
fn shown(command: &Command) -> String {
    let command = command.as_std();
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let line: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
    let line = line.join(" ");
    if line.chars().count() > 400 {
        format!("{}…", line.chars().take(400).collect::<String>())
    } else {
        line
    }
}

/// Extracts the failure details from test output, where later passing tests would bury them. For
/// other output, returns the last lines.
fn failures(printed: &str) -> String {
    let mut inside = false;
    let failed = printed.lines().filter(|line| {
        inside |= *line == "failures:";
        let kept = inside;
        inside &= !line.starts_with("test result: ");
        kept
    });
    let failed: Vec<&str> = failed.take(FAILURES).collect();
    match failed.is_empty() {
        true => last_lines(printed, LINES),
        false => last_lines(&failed.join("\n"), FAILURES),
    }
}

/// The last lines of a text, indented.
pub fn last_lines(text: &str, count: usize) -> String {
    let lines: Vec<_> = text.trim_end().lines().collect();
    let from = lines.len().saturating_sub(count);
    lines[from..]
        .iter()
        .map(|line| format!("    {line}"))
        .collect::<Vec<_>>()
        .join("\n")
}

#[cfg(test)]
mod tests {
    use super::failures;

    #[test]
    fn failures_are_shown_without_later_passing_tests() {
        let failed = "running 2 tests\n.F\nfailures:\n\n---- a stdout ----\npanicked\n\nfailures:\n    a\n\ntest result: FAILED. 1 passed";
        let printed = format!("{failed}\n{}", "test b ... ok\n".repeat(100));
        let shown = failures(&printed);
        assert!(shown.contains("panicked") && shown.contains("FAILED"));
        assert!(!shown.contains("test b"));
        assert_eq!(failures("one\ntwo"), "    one\n    two");
    }
}
