//! Runs one installation command, and reports its start and end.

use std::io::{Error, Result};
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// A step that finds its work done ends within this time, and prints nothing.
const QUIET: Duration = Duration::from_secs(1);

/// Runs a command that must succeed, and returns its standard output. The rest of its output
/// appears only in the error.
pub fn run(name: &str, command: &mut Command) -> Result<String> {
    let start = Instant::now();
    let output = std::thread::scope(|scope| {
        let (_running, ended) = channel::<()>();
        scope.spawn(move || {
            if ended.recv_timeout(QUIET) == Err(RecvTimeoutError::Timeout) {
                eprintln!("  … {name}");
            }
        });
        command.output()
    });
    let output = output.map_err(|error| {
        let program = command.get_program().display();
        Error::other(format!("{name}: cannot start {program}: {error}"))
    })?;
    if !output.status.success() {
        let printed = String::from_utf8_lossy(&output.stderr);
        let message = format!("{name}: {}\n{}", output.status, printed.trim_end());
        return Err(Error::other(message));
    }
    if start.elapsed() >= QUIET {
        eprintln!("  ✓ {name} ({} s)", start.elapsed().as_secs());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
