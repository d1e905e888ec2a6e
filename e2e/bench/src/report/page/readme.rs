//! The table of main figures in the project's README.

use std::fmt::Write;

use anyhow::{Context, Result};

use super::section::Sections;
use crate::report::number;

const START: &str = "<!-- `cargo e2e bench --publish` writes this table. -->\n";
const END: &str = "<!-- end of table -->";
const HEADINGS: &str = "| Workload | Flower | Node with PostgreSQL | PostgreSQL alone |\n\
                        | --- | ---: | ---: | ---: |\n";

/// The README with the headlines of `sections` as its table. It is unchanged if they have none.
pub fn fill(readme: &str, sections: &Sections) -> Result<String> {
    let (before, after) = readme
        .split_once(START)
        .and_then(|(before, rest)| Some((before, rest.split_once(END)?.1)))
        .context("the comments around the README's table of figures are missing; restore them")?;
    let mut rows = String::new();
    for headline in sections.values().flat_map(|section| &section.headlines) {
        let figures = [headline.flower, headline.node, headline.postgres];
        let cells = figures.map(|figure| figure.map(number).unwrap_or_default());
        writeln!(rows, "| {} | {} |", headline.title, cells.join(" | "))?;
    }
    if rows.is_empty() {
        return Ok(readme.into());
    }
    Ok(format!("{before}{START}\n{HEADINGS}{rows}\n{END}{after}"))
}
