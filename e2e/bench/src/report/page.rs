//! Writes `performance.md` from a template and the results of one build, and draws its chart.

mod absolute;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::tables::{self, Table};
use super::targets::{Check, LINES, PEERS};
use super::{Measurement, Report, Results, chart};
use crate::benchmarks::{Name, density, latency, notes, overload};
use crate::options::spelling;
use crate::systems::System;

/// The directory of the published results.
pub const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/benchmarks");

/// The results that were published from this checkout. Git ignores the file.
const JSON: &str = "performance.json";
const PAGE: &str = "performance.md";
const CHART: &str = "performance.svg";
const TEMPLATE: &str = include_str!("page/performance.md.in");

/// A peer must be better by this factor to count, because results vary between rounds.
const LOSS_FACTOR: f64 = 1.1;

/// Fails if results could not be published, so that this is known before they are measured.
pub fn check(directory: &Path) -> Result<()> {
    read(directory, PAGE)?;
    recorded(directory).map(drop)
}

/// Fails unless a program is in Cargo's `release` folder. A binary does not record its profile, so
/// a copy elsewhere could be of any build.
pub fn check_release(program: &Path) -> Result<()> {
    let file = program
        .canonicalize()
        .with_context(|| format!("cannot read {}", program.display()))?;
    ensure!(
        file.parent()
            .is_some_and(|folder| folder.ends_with("release")),
        "only release builds are published, and {} is not in a folder named release; \
         run `cargo e2e bench --publish`",
        file.display()
    );
    Ok(())
}

/// Records a report, and rewrites the page. The results of another build or machine are moved to
/// a file in `archive`.
pub fn publish(directory: &Path, archive: &Path, name: Name, new: &Report) -> Result<()> {
    let recorded = recorded(directory)?;
    let mut results = BTreeMap::from_iter(recorded.iter().map(|(name, old)| (*name, old)));
    let differs = |old: &&Report| (&old.build, &old.machine) != (&new.build, &new.machine);
    if let Some(old) = recorded.values().find(differs) {
        let now = jiff::Timestamp::now().as_second();
        let file = format!("flower-performance-{}-{now}.json", old.build);
        write(archive, &file, &read(directory, JSON)?)?;
        let path = archive.join(file).display().to_string();
        eprintln!("warning: moved the results of another build or machine to {path}");
        results.clear();
    }
    results.insert(name, new);
    write(directory, JSON, &serde_json::to_string_pretty(&results)?)?;
    render(directory)
}

/// Rewrites the page from the recorded results.
pub fn render(directory: &Path) -> Result<()> {
    let results = recorded(directory)?;
    ensure!(
        !results.is_empty(),
        "no results are recorded in this checkout; run a benchmark with --publish"
    );
    let page = filled(&results);
    let chart = chart::render(figures(&results, Name::Table));
    write(directory, CHART, &chart)?;
    write(directory, PAGE, &page)
}

fn recorded(directory: &Path) -> Result<Results> {
    match directory.join(JSON).exists() {
        true => serde_json::from_str(&read(directory, JSON)?)
            .with_context(|| format!("{JSON} is invalid; delete it")),
        false => Ok(Results::new()),
    }
}

fn figures(results: &Results, name: Name) -> &[Measurement] {
    let report = results.get(&name);
    report.map_or(&[], |report| &report.measurements)
}

/// The page with these results. A section without figures is left out.
fn filled(results: &Results) -> String {
    use Name::{Footprint, History, Latency, Notes, Overload, Soak};
    let figures = |name| figures(results, name);
    let mut checks = Vec::new();
    for (&name, report) in results.iter().filter(|(name, _)| name.is_published()) {
        let own = comparisons(name, &report.measurements).unwrap_or_else(|| report.checks.clone());
        checks.extend(own.into_iter().map(|check| (name, check)));
    }
    let losses = losses(&checks);
    let with_tables = [
        Footprint,
        History,
        Latency,
        Notes,
        Overload,
        Soak,
        Name::Table,
    ];
    checks.retain(|(name, _)| !with_tables.contains(name));
    let parts = [
        ("{{provenance}}", provenance(results)),
        ("{{absolute}}", absolute::table(results)),
        ("{{notes}}", notes::comparison(figures(Notes))),
        ("{{losses}}", losses),
        ("{{overload}}", overload::summary(figures(Overload))),
        ("{{latency}}", latency::comparison(figures(Latency))),
        ("{{table}}", tables::comparison(figures(Name::Table))),
        ("{{soak}}", tables::measurements(figures(Soak)).text()),
        ("{{others}}", summary(&checks)),
    ];
    let fill = |section: &str| match parts.iter().find(|(marker, _)| section.contains(marker)) {
        Some((_, text)) if text.is_empty() => None,
        Some((marker, text)) => Some(section.replace(marker, text.trim_end())),
        None => Some(section.into()),
    };
    Vec::from_iter(TEMPLATE.split("\n## ").filter_map(fill)).join("\n## ")
}

/// The ratios to each peer, for the benchmarks whose targets leave some out.
fn comparisons(name: Name, all: &[Measurement]) -> Option<Vec<Check>> {
    let of_table = LINES.iter().flat_map(|line| {
        let peers = PEERS.iter();
        peers.flat_map(move |peer| line.compare(all, (1.0, &[*peer]), false))
    });
    match name {
        Name::Notes => Some(notes::parity(all)),
        Name::Latency => Some(latency::parity(all)),
        Name::Table => Some(of_table.collect()),
        Name::Density => Some(density::parity(all)),
        _ => None,
    }
}

/// How many times better the denominator is.
fn deficit(check: &Check) -> f64 {
    let ratio = check.value.unwrap_or(1.0);
    if check.at_least { ratio.recip() } else { ratio }
}

fn is_loss(check: &Check) -> bool {
    let peers = [System::Postgres, System::Node, System::Etcd, System::Redis].map(System::name);
    let reference = check.relative_to.as_deref().unwrap_or_default();
    peers.contains(&reference) && deficit(check) > LOSS_FACTOR
}

/// One item for each benchmark and peer with a loss, largest first.
fn losses(checks: &[(Name, Check)]) -> String {
    let mut lost = Vec::from_iter(checks.iter().filter(|(_, check)| is_loss(check)));
    lost.sort_by(|(_, a), (_, b)| deficit(b).total_cmp(&deficit(a)));
    let mut list = String::new();
    while let Some(&(name, largest)) = lost.first() {
        let before = lost.len();
        lost.retain(|(other, check)| other != name || check.relative_to != largest.relative_to);
        let more = match before - lost.len() - 1 {
            0 => String::new(),
            count => format!(", and {count} more"),
        };
        let result = largest.figure() + &largest.unit();
        list += &format!(
            "- `{}`: {result} ({}){more}\n",
            spelling(name),
            title(largest)
        );
    }
    list
}

fn title(check: &Check) -> String {
    match check.system.strip_prefix("Flower ") {
        Some(protocol) => format!("{}, {protocol}", check.title),
        None => check.title.clone(),
    }
}

fn summary(checks: &[(Name, Check)]) -> String {
    let mut table = Table::new(["Benchmark", "Figure", "Result"], 3);
    for (name, check) in checks.iter().filter(|(_, check)| check.value.is_some()) {
        let result = check.figure() + &check.unit();
        table.push(&[&spelling(name), &title(check), &result], &[]);
    }
    table.text()
}

fn provenance(results: &Results) -> String {
    let Some(last) = results.values().max_by_key(|report| &report.date) else {
        return String::new();
    };
    let versions = results.values().flat_map(|report| &report.versions);
    let versions = Vec::from_iter(versions.map(String::as_str).collect::<BTreeSet<_>>());
    let mut text = format!(
        "Measured by {} on {}: {}. The SHA-256 of `flower` starts with `{}`.\n",
        last.date,
        last.machine,
        versions.join(", "),
        last.build
    );
    for report in results
        .values()
        .filter(|report| report.command.contains(" --"))
    {
        text += &format!("One run was `{}`.\n", report.command);
    }
    text + "\n"
}

fn read(directory: &Path, file: &str) -> Result<String> {
    std::fs::read_to_string(directory.join(file))
        .with_context(|| format!("cannot read {file} in {}", directory.display()))
}

/// Replaces a file, which keeps its contents if the disk is full.
fn write(directory: &Path, file: &str, contents: &str) -> Result<()> {
    let temporary = directory.join(format!("{file}.new"));
    std::fs::write(&temporary, contents)
        .and_then(|()| std::fs::rename(&temporary, directory.join(file)))
        .with_context(|| format!("cannot write {file} in {}", directory.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Metric;

    fn table(build: &str) -> (Name, Report) {
        let rate =
            |system, value| Measurement::single("write", system, Metric::CallsPerSecond, value);
        let report = Report {
            build: build.into(),
            measurements: vec![
                rate("Flower h2c", 3000.0),
                rate("PostgreSQL", 4000.0),
                rate("etcd", 3100.0),
            ],
            ..Report::default()
        };
        (Name::Table, report)
    }

    fn search(build: &str) -> (Name, Report) {
        let time =
            |title, value| Check::at_most(title, Some(value), 1.0).times("PostgreSQL", Some(1.0));
        let report = Report {
            build: build.into(),
            checks: vec![
                time("Rare word", 0.5),
                time("Prefix", 2.0),
                time("Two words", 4.0),
            ],
            ..Report::default()
        };
        (Name::Search, report)
    }

    /// The page and the archived results.
    fn published(runs: [(Name, Report); 2]) -> Result<(String, Vec<Results>)> {
        let (directory, archive) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let path = directory.path();
        assert!(check(path).is_err(), "there is no page yet");
        std::fs::copy(Path::new(DIRECTORY).join(PAGE), path.join(PAGE))?;
        check(path)?;
        assert!(render(path).is_err(), "nothing is recorded yet");
        for (name, report) in runs {
            publish(path, archive.path(), name, &report)?;
        }
        let mut archived = Vec::new();
        for file in archive.path().read_dir()? {
            archived.push(serde_json::from_slice(&std::fs::read(file?.path())?)?);
        }
        let page = Vec::from_iter(read(path, PAGE)?.split_whitespace()).join(" ");
        Ok((page, archived))
    }

    #[test]
    fn losses_are_listed_once_and_by_size() -> Result<()> {
        let (page, archived) = published([table("a"), search("a")])?;
        assert!(archived.is_empty());
        let losses = "- `search`: 4 × PostgreSQL (Two words), and 1 more \
                      - `table`: 0.75 × PostgreSQL (Writes/s, h2c)";
        assert!(page.contains(losses), "{page}");
        assert_eq!(page.matches(" - `").count(), 2, "{page}");
        assert!(page.contains("| search | Prefix | 2 × PostgreSQL |"));
        Ok(())
    }

    #[test]
    fn losses_include_calls_that_are_spread_over_all_nodes() {
        let case = "3,000 calls/s, 70% reads";
        let p99 = |system, ms| Measurement::single(case, system, Metric::WriteP99Ms, ms);
        let report = Report {
            measurements: vec![
                p99("Flower", 80.0),
                p99("Flower, all nodes", 400.0),
                p99("Node with PostgreSQL", 1500.0),
                p99("PostgreSQL", 10.0),
            ],
            ..Report::default()
        };
        let page = filled(&Results::from([(Name::Notes, report)]));
        let list = format!(
            "\n\n- `notes`: 40 × PostgreSQL ({case}: write p99, all nodes), and 1 more\n\n"
        );
        assert!(page.contains(&list), "{page}");
    }

    #[test]
    fn the_footprint_leads_and_sections_without_figures_are_left_out() -> Result<()> {
        let size = |case, mib| Measurement::single(case, "Flower", Metric::DataMib, mib);
        let footprint = Report {
            measurements: vec![
                size("load, 500 orders", 1.0),
                size("load, 5,000 orders", 9.0),
            ],
            ..Report::default()
        };
        let (page, _) = published([table(""), (Name::Footprint, footprint)])?;
        let headings = page
            .split("## ")
            .skip(1)
            .filter_map(|text| text.split(' ').next());
        assert_eq!(
            Vec::from_iter(headings),
            ["Footprint", "Losses", "Throughput", "Method"]
        );
        assert!(page.contains("| 500 orders / 5,000 orders | | State file, MiB | 1 / 9 |"));
        assert!(!page.contains("{{"));
        Ok(())
    }

    #[test]
    fn the_results_of_another_build_are_archived() -> Result<()> {
        let (page, archived) = published([table("a"), search("b")])?;
        assert_eq!(archived[0][&Name::Table].measurements.len(), 3);
        assert!(page.contains("Two words") && !page.contains("| 4,000 |"));
        Ok(())
    }

    #[test]
    fn only_release_builds_are_published() -> Result<()> {
        let target = tempfile::tempdir()?;
        let path = |name: &str| target.path().join(name);
        for folder in ["release", "tuning", "debug", "pre-release"] {
            std::fs::create_dir(path(folder))?;
            let program = path(folder).join("flower");
            std::fs::write(&program, "")?;
            assert_eq!(check_release(&program).is_ok(), folder == "release");
        }
        std::os::unix::fs::symlink(path("tuning/flower"), path("release/link"))?;
        assert!(check_release(&path("release/link")).is_err());
        Ok(())
    }
}
