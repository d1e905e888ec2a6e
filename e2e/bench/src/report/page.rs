//! Writes `performance.md` benchmark by benchmark, draws its chart, and fills the README's table.

mod readme;
mod section;
mod template;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::{Report, Results, chart};
use crate::benchmarks::Name;
use section::{Section, Sections};

/// The directory of the published results.
pub const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/benchmarks");

/// The project's root, which has the README.
pub const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// The results that were published from this checkout. Git ignores the file.
const JSON: &str = "performance.json";
const PAGE: &str = "performance.md";
const README: &str = "README.md";
const CHART: &str = "performance.svg";
const VERSION: &str = concat!("Flower ", env!("CARGO_PKG_VERSION"));

/// Fails if results could not be published, so that this is known before they are measured.
pub fn check(directory: &Path) -> Result<()> {
    ensure!(
        directory.is_dir(),
        "{} is not a directory",
        directory.display()
    );
    read_sections(directory)?;
    read_results(directory).map(drop)
}

/// Fails unless the figures that `driver` measures on `flower` may be published. The page shows
/// the Dockerfile's default build, and a slower driver would take CPU time from the servers.
pub fn check_builds(flower: &Path, driver: &Path) -> Result<()> {
    for (path, build) in [
        (flower, "release/flower-plain"),
        (driver, "release/flower-compare"),
    ] {
        ensure!(
            path.ends_with(build),
            "{} is not the build that the page shows; run `cargo e2e bench --publish`",
            path.display()
        );
    }
    Ok(())
}

/// The default benchmarks that the page lacks, followed by those that it has from another binary.
pub fn remaining(directory: &Path, build: &str) -> Result<Vec<Name>> {
    let sections = read_sections(directory)?;
    let mut names = Vec::from_iter(Name::defaults(true));
    names.retain(|name| {
        sections
            .get(name)
            .is_none_or(|section| section.build != build)
    });
    names.sort_by_key(|name| sections.contains_key(name));
    Ok(names)
}

/// Records a report, and replaces its section of the page.
pub fn publish(directory: &Path, name: Name, new: &Report) -> Result<()> {
    let recorded = read_results(directory)?;
    let mut results = BTreeMap::from_iter(&recorded);
    results.insert(&name, new);
    write(directory, JSON, &serde_json::to_string_pretty(&results)?)?;
    let mut sections = read_sections(directory)?;
    sections.remove(&name);
    write_page(directory, sections)
}

/// Copies the main figures of the page in `directory` to the README in `root`.
pub fn update_readme(directory: &Path, root: &Path) -> Result<()> {
    let text = readme::fill(&read(root, README)?, &read_sections(directory)?)?;
    write(root, README, &text)
}

/// Rewrites the page from the template, its own figures and the recorded results.
pub fn render(directory: &Path) -> Result<()> {
    write_page(directory, read_sections(directory)?)
}

fn write_page(directory: &Path, mut sections: Sections) -> Result<()> {
    let results = read_results(directory)?;
    for (&name, report) in &results {
        let new = Section::new(name, &results);
        let is_from_elsewhere = sections.get(&name).is_some_and(|old| {
            old.build != new.build || old.machine != new.machine || old.date != new.date
        });
        if is_from_elsewhere || !new.is_current() {
            continue;
        }
        if name == Name::Table {
            write(directory, CHART, &chart::render(&report.measurements))?;
        }
        sections.insert(name, new);
    }
    ensure!(
        !sections.is_empty(),
        "there are no figures of {VERSION}; run a benchmark with --publish"
    );
    write(directory, PAGE, &template::fill(&sections)?)
}

fn read_sections(directory: &Path) -> Result<Sections> {
    match directory.join(PAGE).exists() {
        true => section::parse(&read(directory, PAGE)?)
            .with_context(|| format!("the comments in {PAGE} are damaged; restore or delete it")),
        false => Ok(Sections::new()),
    }
}

fn read_results(directory: &Path) -> Result<Results> {
    match directory.join(JSON).exists() {
        true => serde_json::from_str(&read(directory, JSON)?)
            .with_context(|| format!("{JSON} is invalid; delete it")),
        false => Ok(Results::new()),
    }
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
