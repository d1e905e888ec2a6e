//! The JSON, HTML and Markdown forms of the results.

mod html;
mod sections;

use std::path::Path;

use anyhow::{Context, Result};

use super::settings::Target;
use crate::report::{Report, page, tables};

const PAGE: &str = "garden.md";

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

/// Updates the results on the garden page in `directory`.
pub fn publish(directory: &Path, report: &Report) -> Result<()> {
    let mut text = page::section(report);
    let main = report.garden.iter().map(|garden| &garden.main);
    let details = main.flat_map(|run| {
        [
            sections::latency(run),
            sections::recovery(run),
            sections::audits(run),
        ]
    });
    for section in details
        .chain([sections::sizing(report)])
        .filter(sections::Section::has_rows)
    {
        let table = tables::table(&section.rows, section.text_columns);
        text += &format!("### {}\n\n{}\n\n{table}", section.title, section.note);
    }
    let mut markdown = page::read(directory, PAGE)?;
    page::replace(&mut markdown, "garden", &text)?;
    page::write(directory, PAGE, &markdown)
}
