//! The cost of a sampled `traceparent` header while tracing is off.

use anyhow::Result;

use crate::http::{Http, Protocol};
use crate::load::Load;
use crate::options::Options;
use crate::report::{Measurement, Metric, Samples, Values, find_labelled, targets::Check};
use crate::systems::{Client, flower};
use crate::workload::Operation;

/// Few enough that the warm-up caches all of them.
const KEYS: u32 = 100;
/// The cheapest call, on which a fixed cost shows most.
const CASE: &str = "read-hit";
const SIDES: [&str; 2] = ["Flower, no header", "Flower, traceparent"];
const RATIO: &str = "Flower, with over without";

/// Alternates between two nodes, of which one receives the header.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let mut setup = flower::Setup::new(options, flower::KV)?;
    setup.nodes = 1;
    let groups = [setup.start().await?, setup.start().await?];
    for group in &groups {
        group.fill(KEYS).await?;
    }
    let load = Load::new(Operation::CachedRead, KEYS);
    let wrappers: [fn(Http) -> Client; 2] = [Client::Flower, Client::Traced];
    let mut ratios = Vec::new();
    for _ in 0..options.rounds_or(5) {
        let mut sides = Vec::new();
        for (group, wrap) in groups.iter().zip(wrappers) {
            let clients = Http::connect_many(group.ports[0], Protocol::Http1, load.clients).await?;
            sides.push((group, Vec::from_iter(clients.into_iter().map(wrap))));
        }
        let measured = load.alternate(sides, options.duration()).await?;
        let cost = |side: usize| measured[side][&Metric::ServerMicrosPerCall];
        ratios.push(cost(1) / cost(0));
        for (label, values) in SIDES.into_iter().zip(measured) {
            samples.add(CASE, label, values);
        }
    }
    for ratio in ratios {
        samples.add(CASE, RATIO, Values::from([(Metric::CpuRatio, ratio)]));
    }
    Ok(())
}

/// The header should add at most 5 % to the CPU time of a call.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let ratio = find_labelled(all, CASE, RATIO, Metric::CpuRatio);
    let check = Check::at_most("CPU per call with traceparent", ratio, 1.05);
    vec![check.times("without it", Some(1.0)).goal()]
}
