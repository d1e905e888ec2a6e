//! The results of a comparison, as JSON and as tables.

use std::path::PathBuf;

use anyhow::{Context, Result};
use serde::Serialize;

use super::Pair;
use super::ratio::{Ratio, Verdict};
use crate::benchmarks::Name;
use crate::options::spelling;
use crate::report::{Metric, Values, number, tables::Table};

const CPU: Metric = Metric::ServerMicrosPerCall;

/// The figures to compare, where a workload has them.
const METRICS: [Metric; 6] = [
    CPU,
    Metric::CallsPerSecond,
    Metric::AcknowledgedMs,
    Metric::WriteP99Ms,
    Metric::ReadP50Ms,
    Metric::ReadP99Ms,
];

/// A measured `flower` binary.
#[derive(PartialEq, Serialize)]
pub struct Binary {
    /// Its file.
    pub path: PathBuf,
    /// The start of its SHA-256 hash.
    pub build: String,
    /// Its version number.
    pub version: String,
}

/// One metric of one workload on both binaries.
#[derive(Serialize)]
pub struct Figure {
    benchmark: Name,
    workload: String,
    metric: Metric,
    #[serde(flatten)]
    ratio: Ratio,
    verdict: Verdict,
    rounds: Vec<Pair<f64>>,
}

impl Figure {
    /// The figures of a workload's rounds.
    pub fn all(benchmark: Name, workload: &str, measured: &[Pair<Values>]) -> Result<Vec<Self>> {
        let mut figures = Vec::new();
        for metric in METRICS {
            let pick = |[baseline, candidate]: &Pair<Values>| {
                Some([*baseline.get(&metric)?, *candidate.get(&metric)?])
            };
            let Some(rounds) = measured.iter().map(pick).collect::<Option<Vec<_>>>() else {
                continue;
            };
            let ratio =
                Ratio::of(&rounds).with_context(|| format!("{workload}: {}", metric.label()))?;
            figures.push(Self {
                benchmark,
                workload: workload.into(),
                metric,
                verdict: ratio.verdict(metric.higher_is_better()),
                ratio,
                rounds,
            });
        }
        Ok(figures)
    }

    fn cells(&self) -> Vec<String> {
        let ratio = &self.ratio;
        let change = (ratio.mean - 1.0) * 100.0;
        let interval = ratio
            .interval
            .map(|[low, high]| format!("{low:.3} to {high:.3}"));
        vec![
            format!("{}: {}", spelling(&self.benchmark), self.workload),
            self.metric.label().into(),
            number(ratio.baseline),
            number(ratio.candidate),
            format!("{:.3}", ratio.mean),
            interval.unwrap_or_default(),
            match self.verdict {
                Verdict::Better => format!("better ({change:+.1}%)"),
                Verdict::Worse => format!("worse ({change:+.1}%)"),
                Verdict::WithinNoise => "within the noise".into(),
                Verdict::TooFewRounds => "too few rounds".into(),
            },
        ]
    }
}

/// The JSON output.
#[derive(Serialize)]
pub struct Comparison {
    machine: String,
    baseline: Binary,
    candidate: Binary,
    rounds: u32,
    figures: Vec<Figure>,
}

impl Comparison {
    /// Results that were measured on this machine.
    pub fn new([baseline, candidate]: Pair<Binary>, rounds: u32, figures: Vec<Figure>) -> Self {
        Self {
            machine: crate::host::describe(),
            baseline,
            candidate,
            rounds,
            figures,
        }
    }

    /// The setup, a table of CPU time per call, and one of the other figures.
    pub fn text(&self) -> String {
        let describe = |binary: &Binary| {
            format!(
                "{} ({}, {})",
                binary.path.display(),
                binary.version,
                binary.build
            )
        };
        let mut text = format!(
            "Baseline:  {}\nCandidate: {}\nMachine:   {}\nRounds:    {}\n\n",
            describe(&self.baseline),
            describe(&self.candidate),
            self.machine,
            self.rounds
        );
        let headings = [
            "Workload",
            "Figure",
            "Baseline",
            "Candidate",
            "Ratio",
            "95% interval",
            "Result",
        ];
        let (cpu, others): (Vec<&Figure>, Vec<&Figure>) =
            self.figures.iter().partition(|figure| figure.metric == CPU);
        for figures in [cpu, others] {
            let mut table = Table::new(headings, 2);
            table.rows.extend(figures.into_iter().map(Figure::cells));
            text += &table.text();
        }
        text + match self.rounds {
            1 => "One round cannot tell a difference from noise; raise --rounds.",
            _ => "By chance alone, about one figure in twenty is reported as better or worse.",
        }
    }
}

/// The CPU time per call of one round.
pub fn progress(pair: &Pair<Values>) -> String {
    let [baseline, candidate] = pair.each_ref().map(|values| values[&CPU]);
    format!(
        "baseline {}, candidate {} µs/call; ratio {:.3}",
        number(baseline),
        number(candidate),
        candidate / baseline
    )
}
