//! Generated files that are committed.

use std::path::Path;

use anyhow::{Result, bail};

use crate::paths::target;
use crate::run::last_lines;

/// Compares `now` with a golden file and fails with the diff; `FLOWER_E2E_BLESS=1` updates the file.
pub fn golden(file: &Path, now: &str) -> Result<()> {
    let before = std::fs::read_to_string(file).unwrap_or_default();
    if before == now {
        return Ok(());
    }
    if std::env::var_os("FLOWER_E2E_BLESS").is_some() {
        if let Some(folder) = file.parent() {
            std::fs::create_dir_all(folder)?;
        }
        return Ok(std::fs::write(file, now)?);
    }
    let other = target().join("golden-now");
    std::fs::write(&other, now)?;
    let diff = std::process::Command::new("diff")
        .args(["-u", "--label", "committed", "--label", "now"])
        .arg(file)
        .arg(&other)
        .output()?;
    bail!(
        "{} is out of date; set FLOWER_E2E_BLESS=1 to update it\n{}",
        file.display(),
        last_lines(&String::from_utf8_lossy(&diff.stdout), 40)
    );
}
