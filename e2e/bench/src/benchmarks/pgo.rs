//! A plain release build beside the profile-guided one, on end users' calls through all nodes.

use anyhow::{Context, Result, ensure};

use super::notes::{self, READS, WRITES};
use super::table::end_turn;
use crate::load::Load;
use crate::options::Options;
use crate::report::summary::{Summary, results};
use crate::report::{Measurement, Metric, Samples, Values, find_labelled, wording::describe};
use crate::systems::System;
use crate::systems::notes::{Callers, Notes};
use crate::workload::Operation;

const PLAIN: &str = "Flower, plain";
const GUIDED: &str = "Flower, with profile";
const RATIO: &str = "Flower, plain / with profile";
const CASES: [(&str, Operation); 2] = [(READS, Operation::Read), (WRITES, Operation::Write)];

/// Alternates between the builds. Each round has new servers, because a process can be slightly
/// fast or slow for its whole life.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let plain = options.flower_plain.clone();
    let plain = plain.context("set --flower-plain, or run `cargo e2e bench pgo`")?;
    let plain = options.with_flower(plain);
    ensure!(
        super::build(&plain)? != super::build(options)?
            && System::Flower.version(&plain)? == System::Flower.version(options)?,
        "--flower-plain must be another build of the same version"
    );
    let keys = options.size(100_000, 10_000);
    let mut builds = [(PLAIN, &plain), (GUIDED, options)];
    for _ in 0..options.rounds_or(6) {
        let mut servers = Vec::new();
        for (_, build) in builds {
            servers.push(Notes::start(System::Flower, build, keys).await?);
        }
        end_turn(&servers[1].group, true).await;
        for (case, operation) in CASES {
            let load = Load::new(operation, keys);
            let mut sides = Vec::new();
            for notes in &servers {
                let (_, clients) = notes.connect(Callers::BalancedUsers, load.clients).await?;
                sides.push((&notes.group, clients));
            }
            let mut pair = load.alternate(sides, options.duration()).await?;
            if builds[0].0 != PLAIN {
                pair.reverse();
            }
            let ratio = |metric| pair[0][&metric] / pair[1][&metric];
            let ratios = Values::from([
                (Metric::GoodputRatio, ratio(Metric::CallsPerSecond)),
                (Metric::CpuRatio, ratio(Metric::ServerMicrosPerCall)),
            ]);
            for (label, values) in [PLAIN, GUIDED].into_iter().zip(pair) {
                samples.add(case, label, values);
            }
            samples.add(case, RATIO, ratios);
        }
        builds.reverse();
    }
    Ok(())
}

/// The medians of the rounds' ratios.
pub fn summary(all: &[Measurement]) -> Summary {
    let rows = [
        ("Reads/s", READS, Metric::GoodputRatio),
        ("Writes/s", WRITES, Metric::GoodputRatio),
        ("CPU time per read", READS, Metric::CpuRatio),
        ("CPU time per write", WRITES, Metric::CpuRatio),
    ];
    results(rows.map(|(title, case, metric)| {
        let words = describe(metric, find_labelled(all, case, RATIO, metric));
        (format!("{title} of the plain build"), words)
    }))
    .into()
}

/// Scales the ratios of the notes benchmark to the plain build.
pub fn beside_node(all: &[Measurement], of_notes: &[Measurement]) -> String {
    let words = |case| {
        let plain = find_labelled(all, case, RATIO, Metric::GoodputRatio)?;
        let guided = notes::rate_beside_node(of_notes, case)?;
        describe(Metric::CallsPerSecond, Some(plain * guided))
    };
    let (Some(reads), Some(writes)) = (words(READS), words(WRITES)) else {
        return String::new();
    };
    format!(
        "Against Node with PostgreSQL, that makes the plain build {reads} in reads and {writes} in writes.\n\n"
    )
}
