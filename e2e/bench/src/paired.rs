//! `--against`: compares two `flower` binaries in paired rounds. The results are never published.

mod ratio;
mod results;
mod round;

use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::ValueEnum;

use crate::benchmarks::{self, Name, latency, notes, table::Row};
use crate::host::process;
use crate::load::{Load, arrivals::Arrivals};
use crate::options::{Options, Output, spelling};
use results::{Binary, Comparison, Figure};
use round::Round;

/// Even, so that each binary goes first equally often.
const ROUNDS: u32 = 6;

/// Something of the baseline, followed by the same of the candidate.
type Pair<T> = [T; 2];

const SIDES: Pair<&str> = ["baseline", "candidate"];

/// The calls of a workload.
#[derive(Clone, Copy)]
pub enum Calls {
    /// Each client waits for its last call.
    Closed(Load),
    /// Calls arrive at a fixed rate.
    Open(Arrivals),
}

/// Compares the candidate, `--flower`, with `baseline`. Prints results only if every call succeeds.
pub async fn run(options: &Options, baseline: &Path) -> Result<()> {
    let plan = plan(options)?;
    // A bare file name would be looked up on the PATH.
    let sides = [
        options.with_flower(std::path::absolute(baseline)?),
        options.with_flower(std::path::absolute(options.flower()?)?),
    ];
    let binaries = identify(&sides)?;
    if binaries[0].build == binaries[1].build {
        eprintln!("warning: the binaries are identical, so any difference is noise");
    }
    let rounds = options.rounds_or(ROUNDS);
    let mut figures = Vec::new();
    for Benchmark { name, workloads } in plan {
        let mut measured = vec![Vec::new(); workloads.len()];
        for number in 0..rounds {
            eprintln!("[{}/{rounds}] {}", number + 1, spelling(&name));
            let round = Round::start(name, &sides, number).await?;
            ensure!(
                identify(&sides)? == binaries,
                "a binary changed during the comparison"
            );
            for ((workload, calls), pairs) in workloads.iter().zip(&mut measured) {
                let pair = round.measure(*calls).await.context(workload.clone())?;
                eprintln!("  {workload}: {}", results::progress(&pair));
                pairs.push(pair);
            }
        }
        for ((workload, _), pairs) in workloads.iter().zip(&measured) {
            figures.extend(Figure::all(name, workload, pairs)?);
        }
    }
    let comparison = Comparison::new(binaries, rounds, figures);
    let text = match options.output {
        Output::Table => comparison.text(),
        Output::Json => serde_json::to_string_pretty(&comparison)?,
    };
    Ok(writeln!(std::io::stdout(), "{text}")?)
}

/// Fails unless both binaries can be read and run.
fn identify([baseline, candidate]: &Pair<Options>) -> Result<Pair<Binary>> {
    let binary = |options: &Options| -> Result<Binary> {
        let path = options.flower()?;
        Ok(Binary {
            build: benchmarks::build(options)?,
            // The full error recommends `cargo e2e bench`, which builds neither binary.
            version: process::version(&path).map_err(|error| {
                anyhow!("cannot run {}: {}", path.display(), error.root_cause())
            })?,
            path,
        })
    };
    Ok([
        binary(baseline).context("the baseline (--against)")?,
        binary(candidate).context("the candidate (--flower)")?,
    ])
}

/// The number of keys or notes.
fn keys(options: &Options) -> u32 {
    options.size(100_000, 10_000)
}

/// Named workloads that run on the same servers.
struct Benchmark {
    name: Name,
    workloads: Vec<(String, Calls)>,
}

/// The selected workloads.
fn plan(options: &Options) -> Result<Vec<Benchmark>> {
    let names = match options.names.as_slice() {
        [] => &[Name::Notes],
        names => names,
    };
    let mut plan = Vec::new();
    for &name in names {
        let mut workloads = match name {
            Name::Notes => notes::paired(keys(options)),
            Name::Latency => latency::paired(),
            Name::Table => table_rows(options)?,
            _ => bail!(
                "--against supports notes, latency and table, but not {}",
                spelling(&name)
            ),
        };
        let known = Vec::from_iter(workloads.iter().map(|(workload, _)| workload.clone()));
        workloads.retain(|(workload, _)| options.selects(workload));
        ensure!(
            !workloads.is_empty(),
            "--only matches none of the workloads of {}:\n  {}",
            spelling(&name),
            known.join("\n  ")
        );
        plan.push(Benchmark { name, workloads });
    }
    options.check_selection(names)?;
    Ok(plan)
}

fn table_rows(options: &Options) -> Result<Vec<(String, Calls)>> {
    let workload = |row: &Row| Some((spelling(row), Calls::Closed(row.load(keys(options))?)));
    if options.rows.is_empty() {
        return Ok(Row::value_variants().iter().filter_map(workload).collect());
    }
    let required = |row: &Row| {
        workload(row)
            .with_context(|| format!("--against does not support the row {}", spelling(row)))
    };
    options.rows.iter().map(required).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn selected(arguments: &str) -> Result<Vec<String>> {
        let line = format!("flower-compare --against old {arguments}");
        let plan = plan(&Options::try_parse_from(line.split_whitespace())?)?;
        let workloads = plan.into_iter().flat_map(|benchmark| benchmark.workloads);
        Ok(workloads.map(|(workload, _)| workload).collect())
    }

    #[test]
    fn workloads_are_selected_by_benchmark_row_and_text() -> Result<()> {
        assert_eq!(selected("")?, selected("notes")?);
        assert_eq!(
            selected("--only writes")?,
            ["Writes, 64 clients", "Writes, 1 client"]
        );
        assert_eq!(selected("table --rows read-hit")?, ["read-hit"]);
        assert_eq!(selected("table latency")?.len(), 11);
        Ok(())
    }

    #[test]
    fn what_cannot_be_compared_is_refused() {
        for (arguments, reason) in [
            ("notes soak", "but not soak"),
            ("table --rows write,idle", "the row idle"),
            ("--rows write", "only to the table"),
            ("--only fsync", "matches none"),
            ("--publish", "cannot be used with"),
            ("--gate", "cannot be used with"),
        ] {
            let error = selected(arguments).unwrap_err().to_string();
            assert!(error.contains(reason), "{arguments}: {error}");
        }
    }
}
