//! Writes results into the marked sections of `performance.md`, and draws its chart.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::targets::{Check, LINES, PEERS};
use super::{Report, Results, chart, tables};
use crate::benchmarks::{Name, density, latency, notes};
use crate::options::spelling;

/// The directory of the published results.
pub const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/benchmarks");

/// The results that were published from this checkout. Git ignores the file.
const JSON: &str = "performance.json";
const PAGE: &str = "performance.md";
const CHART: &str = "performance.svg";

/// Records `new` and updates its sections of the pages. The other sections stay as they are.
pub fn publish(directory: &Path, new: Results) -> Result<()> {
    update(directory, &new)?;
    let mut results = recorded(directory)?;
    results.extend(new);
    write(directory, JSON, &serde_json::to_string_pretty(&results)?)
}

/// Updates the pages from the recorded results.
pub fn render(directory: &Path) -> Result<()> {
    let results = recorded(directory)?;
    ensure!(
        !results.is_empty(),
        "no results are recorded in this checkout; run a benchmark with --publish"
    );
    update(directory, &results)
}

fn recorded(directory: &Path) -> Result<Results> {
    match directory.join(JSON).exists() {
        true => serde_json::from_str(&read(directory, JSON)?)
            .with_context(|| format!("{JSON} is invalid; delete it")),
        false => Ok(Results::new()),
    }
}

fn update(directory: &Path, results: &Results) -> Result<()> {
    let mut page = read(directory, PAGE)?;
    for (name, report) in results {
        let all = &report.measurements;
        match name {
            Name::Budgets => continue,
            Name::Garden => {
                crate::garden::report::publish(directory, report)?;
                continue;
            }
            Name::Notes => replace(&mut page, "end users", &notes::comparison(all))?,
            Name::Latency => {
                replace(&mut page, "arrivals", &latency::comparison(all))?;
                replace(&mut page, "latency losses", &losses(latency::parity(all)))?;
            }
            Name::Table => {
                let parity = LINES.iter().flat_map(|line| {
                    let peers = PEERS.iter();
                    peers.flat_map(move |peer| line.compare(all, (1.0, &[*peer]), false))
                });
                replace(&mut page, "comparison", &tables::comparison(all))?;
                replace(&mut page, "table losses", &losses(parity))?;
                write(directory, CHART, &chart::render(all))?;
            }
            Name::Density => replace(&mut page, "density losses", &losses(density::parity(all)))?,
            _ => {}
        }
        replace(&mut page, &spelling(name), &section(report))?;
    }
    write(directory, PAGE, &page)
}

/// The text of a published file.
pub fn read(directory: &Path, file: &str) -> Result<String> {
    std::fs::read_to_string(directory.join(file))
        .with_context(|| format!("cannot read {file} in {}", directory.display()))
}

/// Replaces a published file.
pub fn write(directory: &Path, file: &str, contents: &str) -> Result<()> {
    std::fs::write(directory.join(file), contents)
        .with_context(|| format!("cannot write {file} in {}", directory.display()))
}

/// A benchmark's summary, figures and provenance.
pub fn section(report: &Report) -> String {
    tables::summary(&report.checks)
        + &tables::details(&report.measurements)
        + &tables::provenance(report)
}

/// Replaces the text between the markers for `name`.
pub fn replace(page: &mut String, name: &str, text: &str) -> Result<()> {
    let (begin, end) = (
        format!("<!-- begin {name} -->"),
        format!("<!-- end {name} -->"),
    );
    let missing = || format!("the page must contain {begin} and {end}");
    let from = page.find(&begin).with_context(missing)? + begin.len();
    let to = from + page[from..].find(&end).with_context(missing)?;
    page.replace_range(from..to, &format!("\n\n{text}"));
    Ok(())
}

/// One list item for each comparison that a peer wins over at least one protocol.
fn losses(parity: impl IntoIterator<Item = Check>) -> String {
    let measured: Vec<_> = parity.into_iter().filter(|c| c.value.is_some()).collect();
    let mut items = String::new();
    for protocols in measured.chunk_by(|a, b| a.title == b.title && a.relative_to == b.relative_to)
    {
        if let Some(check) = protocols.iter().find(|check| !check.met()) {
            let figures: Vec<_> = protocols.iter().map(Check::figure).collect();
            items += &format!(
                "- {}: {}{}\n",
                check.title,
                figures.join(" / "),
                check.unit()
            );
        }
    }
    match items.is_empty() {
        true => "None.\n\n".into(),
        false => items + "\n",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::{Measurement, Metric};

    #[test]
    fn the_page_has_a_section_for_every_benchmark() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path();
        std::fs::copy(Path::new(DIRECTORY).join(PAGE), path.join(PAGE))?;
        assert!(render(path).is_err(), "nothing is recorded yet");
        let names = Name::defaults().chain([Name::Scale]);
        let names = names.filter(|name| *name != Name::Garden);
        publish(path, names.map(|name| (name, Report::default())).collect())?;
        assert!(!read(path, PAGE)?.contains("GiB of memory, Linux"));
        render(path)
    }

    #[test]
    fn publishing_in_parts_keeps_earlier_results_and_lists_losses() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path();
        std::fs::copy(Path::new(DIRECTORY).join(PAGE), path.join(PAGE))?;
        let density = |page: &str| page.split("density -->").nth(1).map(String::from);
        let before = density(&read(path, PAGE)?);
        let rate =
            |system, value| Measurement::single("write", system, Metric::CallsPerSecond, value);
        let table = vec![
            rate("Flower h2c", 3000.0),
            rate("PostgreSQL", 4000.0),
            rate("etcd", 1000.0),
        ];
        let watches = vec![Measurement::single(
            "7 watches",
            "Flower",
            Metric::P50Ms,
            2.0,
        )];
        for (name, measurements) in [(Name::Table, table), (Name::Watches, watches)] {
            publish(
                path,
                [(
                    name,
                    Report {
                        measurements,
                        ..Report::default()
                    },
                )]
                .into(),
            )?;
        }
        let page = std::fs::read_to_string(path.join(PAGE))?;
        assert!(page.contains("losses -->\n\n- Writes/s: 0.75 × PostgreSQL\n\n"));
        assert!(before.is_some() && density(&page) == before);
        assert!(page.contains("| 7 watches"));
        assert!(std::fs::read_to_string(path.join(CHART))?.contains(">4,000<"));
        Ok(())
    }
}
