//! `cargo e2e test`: selects and runs checks and cluster tests, and prints a table of the results.

use std::io::Write as _;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, bail};
use clap::builder::PossibleValuesParser;

use crate::checks::{Check, Context};
use crate::cluster_tests::Schedule;
use crate::parts::{self, Part};
use crate::paths::Paths;
use crate::progress::{heading, seconds};
use crate::report::{self, Outcome, Row};

/// Test selection.
#[derive(clap::Args)]
pub struct Options {
    /// Run every part, which takes hours
    #[arg(long)]
    all: bool,
    /// Run this part of --all; may be repeated
    #[arg(
        long,
        value_name = "NAME",
        conflicts_with = "all",
        value_delimiter = ','
    )]
    #[arg(value_parser = PossibleValuesParser::new(parts::ALL.iter().map(|part| part.name)))]
    part: Vec<String>,
    /// Run only formatting, lints and the fast tests; needs no Kubernetes
    #[arg(long, conflicts_with_all = ["all", "part", "require_kubernetes"])]
    quick: bool,
    /// List the checks and tests of each part, and exit
    #[arg(long)]
    list: bool,
    /// Fail instead of skipping tests that this host cannot run
    #[arg(long)]
    require_kubernetes: bool,
    /// Leave the local cluster running after the tests
    #[arg(long)]
    keep: bool,
    /// How many cluster tests run side by side
    #[arg(long, value_name = "N", default_value = "4")]
    jobs: NonZeroUsize,
    /// Run the `release-` tests on the files in this folder, instead of building them
    #[arg(long, value_name = "DIR")]
    dist: Option<PathBuf>,
    /// Run only the checks and tests whose name contains one of these [default: the part `default`]
    filter: Vec<String>,
}

impl Options {
    fn wants(&self, name: &str) -> bool {
        self.filter.is_empty() || self.filter.iter().any(|word| name.contains(word.as_str()))
    }

    /// The selected parts. Names and `--list` apply to all parts unless some are given, but a name
    /// runs its test only once.
    fn parts(&self) -> Vec<&'static Part> {
        let all = parts::ALL.iter();
        if self.quick {
            vec![&parts::QUICK]
        } else if !self.part.is_empty() {
            let named = |part: &&Part| self.part.iter().any(|name| name == part.name);
            all.filter(named).collect()
        } else if self.all || self.list {
            all.collect()
        } else if !self.filter.is_empty() {
            all.filter(|part| part.repeats.is_empty()).collect()
        } else {
            vec![&parts::DEFAULT]
        }
    }
}

/// Runs or lists the selected tests; true when some passed and none failed.
pub async fn run(paths: &Paths, options: &Options) -> Result<bool> {
    let mut selected = options.parts();
    for word in &options.filter {
        check_name(word, &selected)?;
    }
    selected.retain(|part| names(part).any(|name| options.wants(name)));
    if options.list {
        let text: String = selected.iter().map(|part| list(part, options)).collect();
        // A reader such as `head` may close the pipe early.
        let _ = std::io::stdout().write_all(text.as_bytes());
        return Ok(true);
    }
    let context = Context::new(paths, options.dist.clone());
    if context.unsupported.is_none() && !options.quick {
        crate::programs::unpack().await?;
    }
    let mut rows = Vec::new();
    for part in &selected {
        let start = Instant::now();
        let mut results = run_part(&context, options, part).await;
        if !part.repeats.is_empty() {
            for row in &mut results {
                row.name = format!("{}/{}", part.name, row.name);
            }
        }
        rows.extend(results);
        let took = seconds(start.elapsed());
        if options.filter.is_empty() {
            heading(&format!("The part {} took {took}", part.name));
        }
    }
    for row in &mut rows {
        if options.require_kubernetes && row.outcome == Outcome::Skipped {
            row.outcome = Outcome::Failed;
        }
    }
    let has_failed = rows.iter().any(|row| row.outcome == Outcome::Failed);
    if paths.exists() && !context.had_cluster && !has_failed && !options.keep {
        let down = async { crate::down::down(paths).await.map(|()| String::new()) };
        rows.push(Row::timed("cluster-down", down).await);
    }
    let names: Vec<_> = selected.iter().map(|part| part.name).collect();
    let whole = options.all && options.filter.is_empty();
    let file = report::write(&rows, whole, &names, &options.filter).await?;
    println!("\nJSON report: {}", file.display());
    if !whole {
        println!("This was not the whole suite; --list shows the parts of --all.");
    }
    if paths.exists() {
        println!("The local cluster is still up; `cargo e2e down` removes it.");
    }
    let passed = report::table(&rows);
    let mut tests = selected.iter().flat_map(|part| part.tests());
    if let Some(why) = &context.unsupported
        && tests.any(|test| options.wants(test.name))
    {
        println!("The cluster tests were skipped, because {why}");
    }
    Ok(passed)
}

fn names(part: &Part) -> impl Iterator<Item = &'static str> {
    let checks = part.all_checks().map(|check| check.name);
    checks.chain(part.tests().map(|test| test.name))
}

/// Rejects a word that selects nothing, which must not pass because another word matches.
fn check_name(word: &str, selected: &[&Part]) -> Result<()> {
    let matches = |part: &Part| names(part).any(|name| name.contains(word));
    let part = parts::ALL.iter().find(|part| part.name == word);
    // A part's name, such as `ci`, can occur by chance within the names of unrelated tests.
    let by_chance = part.is_some_and(|part| !matches(part))
        && !parts::ALL.iter().flat_map(names).any(|name| name == word);
    if !by_chance && selected.iter().any(|part| matches(part)) {
        if part.is_some_and(|part| names(part).any(|name| !name.contains(word))) {
            heading(&format!(
                "'{word}' selects tests by name; use `--part {word}` for the whole part"
            ));
        }
        return Ok(());
    }
    let advice = match (parts::ALL.iter().find(|part| matches(part)), part) {
        (_, Some(_)) => format!("use `--part {word}`"),
        (Some(other), _) => format!("the part {} has one", other.name),
        (None, None) => "`cargo e2e test --list` shows the names".to_owned(),
    };
    bail!("no selected test matches '{word}'; {advice}")
}

fn list(part: &Part, options: &Options) -> String {
    let checks = part.all_checks().map(|check| (check.name, ""));
    let tests = part.tests().map(|test| (test.name, test.description));
    let wanted = checks.chain(tests).filter(|(name, _)| options.wants(name));
    let lines = wanted.map(|(name, text)| format!("{name:<26}{:<17}{text}", part.name));
    lines.map(|line| format!("{}\n", line.trim_end())).collect()
}

async fn run_part(context: &Context, options: &Options, part: &Part) -> Vec<Row> {
    let mut rows = Vec::new();
    // With names, a check builds only what it needs.
    if let Some(build) = &part.build
        && options.filter.is_empty()
    {
        rows.push(Row::timed(build.name, build.run(context)).await);
        if rows[0].outcome == Outcome::Failed {
            return rows;
        }
    }
    let foreground = async {
        let mut rows = run_checks(context, options, part.checks).await;
        let schedule = Schedule::new(part, |name| options.wants(name));
        let during_start = run_checks(context, options, part.during_start);
        let (during_start, started) = tokio::join!(during_start, schedule.start(context));
        rows.extend(during_start);
        rows.extend(schedule.run(context, started, options.jobs.get()).await);
        rows.extend(run_checks(context, options, part.afterwards).await);
        rows
    };
    let background = run_checks(context, options, part.background);
    let (foreground, background) = tokio::join!(foreground, background);
    rows.extend(background.into_iter().chain(foreground));
    rows
}

async fn run_checks(context: &Context, options: &Options, checks: &[Check]) -> Vec<Row> {
    let mut rows = Vec::new();
    for check in checks.iter().filter(|check| options.wants(check.name)) {
        rows.push(Row::timed(check.name, check.run(context)).await);
    }
    rows
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique() {
        let mut seen = BTreeSet::new();
        let parts = parts::ALL.iter().filter(|part| part.repeats.is_empty());
        for name in parts.flat_map(names) {
            assert!(seen.insert(name), "{name} appears twice");
        }
    }

    #[test]
    fn a_word_that_selects_nothing_is_an_error_with_advice() {
        let error = |word| {
            check_name(word, &[&parts::DEFAULT])
                .unwrap_err()
                .to_string()
        };
        assert!(check_name("grow", &[&parts::DEFAULT]).is_ok());
        assert!(error("backups").ends_with("use `--part backups`"));
        assert!(check_name("ci", &Vec::from_iter(parts::ALL)).is_err());
        assert!(error("cordon").ends_with("the part nodes has one"));
        assert!(error("grwos").ends_with("shows the names"));
    }
}
