//! Runs one installation command, and reports its start and end.

use std::io::{Error, Result};
use std::process::Command;
use std::time::Instant;

/// Runs a command that must succeed. Its output appears only in the error.
pub fn run(name: &str, command: &mut Command) -> Result<()> {
    eprintln!("  … {name}");
    let start = Instant::now();
    let output = command.output().map_err(|error| {
        let program = command.get_program().display();
        Error::other(format!("{name}: cannot start {program}: {error}"))
    })?;
    if !output.status.success() {
        let printed = String::from_utf8_lossy(&output.stderr);
        let message = format!("{name}: {}\n{}", output.status, printed.trim_end());
        return Err(Error::other(message));
    }
    eprintln!("  ✓ {name} ({} s)", start.elapsed().as_secs());
    Ok(())
}
