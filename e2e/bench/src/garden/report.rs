//! The JSON and HTML forms of the results.

mod html;
mod sections;

use anyhow::{Context, Result};

use super::settings::Target;
use crate::report::Report;

/// Writes the files named by `--json` and `--html`.
pub fn write(report: &Report, target: &Target) -> Result<()> {
    for (path, contents) in [&target.json, &target.html]
        .into_iter()
        .zip(documents(report)?)
    {
        let directory = path.parent().map_or(Ok(()), std::fs::create_dir_all);
        directory
            .and_then(|()| std::fs::write(path, contents))
            .with_context(|| format!("cannot write {}", path.display()))?;
        eprintln!("  wrote {}", path.display());
    }
    Ok(())
}

fn documents(report: &Report) -> Result<[String; 2]> {
    let garden = report
        .garden
        .as_ref()
        .context("the report has no garden runs")?;
    Ok([
        serde_json::to_string_pretty(report)? + "\n",
        html::render(report, garden),
    ])
}
