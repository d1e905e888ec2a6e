//! The CPU time of what users do, at two sizes. The jobs are JavaScript, in `features`.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::host::process;
use crate::options::Options;
use crate::report::{Measurement, Metric, Samples, Values, targets::Check};
use crate::systems::System;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/features/run.mjs");
/// The most by which a unit of a job may cost more at ten times the size.
const MAX_GROWTH: f64 = 2.0;

/// A line of the script's output.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Timed {
    job: String,
    unit: String,
    size: u64,
    #[serde(default)]
    server_micros: f64,
    #[serde(default)]
    driver_micros: f64,
    error: Option<String>,
}

/// Runs each selected job once at each size.
pub fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let mut command = process::command("node".as_ref());
    command
        .arg(SCRIPT)
        .arg(std::path::absolute(options.flower()?)?);
    command.args(options.only.iter().map(|only| format!("--only={only}")));
    command.args(options.quick.then_some("--quick"));
    let command = command
        .env("TMPDIR", &options.data_dir)
        .stdout(Stdio::piped());
    let mut script = command.spawn().context("cannot run node")?;
    let mut count = 0;
    for line in BufReader::new(script.stdout.take().context("no output")?).lines() {
        let timed: Timed = serde_json::from_str(&line?)?;
        let case = format!("{}, per {} at {}", timed.job, timed.unit, timed.size);
        let values = match timed.error {
            Some(error) => {
                eprintln!("warning: {case} failed: {error}");
                Values::from([(Metric::Failed, 1.0)])
            }
            None => Values::from([
                (Metric::ServerMicrosPerCall, timed.server_micros),
                (Metric::DriverMicrosPerCall, timed.driver_micros),
            ]),
        };
        samples.add(&case, System::Flower.name(), values);
        count += 1;
    }
    ensure!(script.wait()?.success(), "{SCRIPT} failed");
    ensure!(count > 0, "--only matches no job");
    Ok(())
}

/// The jobs whose cost grows faster than their size.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let job = |measured: &Measurement| Some(measured.case.rsplit_once(" at ")?.0.to_owned());
    let cost = |measured: &Measurement| measured.get(Metric::ServerMicrosPerCall);
    let pairs = all
        .array_windows()
        .filter(|[usual, large]| job(usual) == job(large));
    let checks = pairs.map(|[usual, large]| {
        let check = Check::at_most(&large.case, cost(large), MAX_GROWTH);
        check.times("a tenth of the size", cost(usual)).goal()
    });
    checks.filter(|check| !check.met()).collect()
}
