//! Fills `performance.md.in`, in which `{{NAME}}` stands for the figures of a benchmark.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use clap::ValueEnum;

use super::section::Sections;
use crate::benchmarks::Name;
use crate::options::spelling;
use crate::report::{tables::Table, wording::list};

const TEMPLATE: &str = include_str!("performance.md.in");
const HEADING: &str = "\n## ";

/// The page. A default benchmark without figures keeps its heading, to which other pages may link.
pub fn fill(sections: &Sections) -> Result<String> {
    let mut parts = Vec::new();
    for part in TEMPLATE.split(HEADING) {
        let mut names = Name::value_variants().iter().copied();
        let Some(name) = names.find(|name| part.contains(&marker(*name))) else {
            parts.push(part.to_owned());
            continue;
        };
        let figures = match sections.get(&name) {
            Some(section) => section.markdown()?,
            None if name.is_default(true) => "Not yet measured for this version.".into(),
            None => continue,
        };
        parts.push(part.replace(&marker(name), &figures));
    }
    Ok(parts
        .join(HEADING)
        .replace("{{provenance}}", &provenance(sections))
        .replace("{{losses}}", losses(sections).trim_end()))
}

fn marker(name: Name) -> String {
    format!("{{{{{}}}}}", spelling(&name))
}

/// A link to a benchmark's section, or to its description if it has none.
fn link(name: Name) -> String {
    let part = TEMPLATE
        .split(HEADING)
        .find(|part| part.contains(&marker(name)));
    match part.and_then(|part| part.lines().next()) {
        Some(title) => format!("[{title}](#{})", title.to_lowercase().replace(' ', "-")),
        None => format!("[{0}](../../e2e/bench/README.md#{0})", spelling(&name)),
    }
}

fn losses(sections: &Sections) -> String {
    let mut losses = Vec::new();
    for (name, section) in sections {
        losses.extend(section.losses.iter().map(|loss| (*name, loss)));
    }
    if losses.is_empty() {
        return "The figures on this page show no loss.".into();
    }
    losses.sort_by(|(_, a), (_, b)| b.factor.total_cmp(&a.factor));
    let mut table = Table::new(
        ["Section", "Column", "Figure", "Largest loss", "Rows lost"],
        4,
    );
    for (name, loss) in losses {
        let words = format!("{} than {}", loss.words, loss.peer);
        let count = format!("{} of {}", loss.lost, loss.compared);
        table.push(
            &[&link(name), &loss.column, &loss.figure, &words, &count],
            &[],
        );
    }
    table.text()
}

/// One paragraph for each binary and machine.
fn provenance(sections: &Sections) -> String {
    let mut setups = BTreeMap::<_, Vec<Name>>::new();
    for (name, section) in sections {
        let setup = (&section.build, &section.machine);
        setups.entry(setup).or_default().push(*name);
    }
    let mut paragraphs = Vec::new();
    for ((build, machine), names) in &setups {
        let own = names.iter().map(|name| &sections[name]);
        let dates = list(BTreeSet::from_iter(
            own.clone().map(|section| section.date.clone()),
        ));
        let versions = list(BTreeSet::from_iter(
            own.flat_map(|section| section.versions.clone()),
        ));
        let scope = match setups.len() {
            1 => "All figures".into(),
            _ => format!("The figures of {}", list(names.iter().copied().map(link))),
        };
        paragraphs.push(format!(
            "{scope} were measured on {dates}, with {versions}. The machine had {machine}. \
             The SHA-256 of `flower` starts with `{build}`."
        ));
    }
    paragraphs.join("\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_published_benchmark_stands_once() -> Result<()> {
        for name in Name::value_variants() {
            let count = TEMPLATE.matches(&marker(*name)).count();
            assert_eq!(count, usize::from(name.is_published()), "{}", marker(*name));
        }
        assert!(!fill(&Sections::new())?.contains("{{"));
        Ok(())
    }
}
