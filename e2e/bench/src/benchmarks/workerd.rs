//! One Flower node beside workerd with Durable Objects, which also runs JavaScript beside its data.

mod crash;

use anyhow::{Context, Result};

use super::notes::{READS, WRITES, Workload, take_turns, warm_up};
use super::table::end_turn;
use crate::host::usage;
use crate::options::Options;
use crate::report::summary::{Comparison, Summary};
use crate::report::{Measurement, Metric, Samples, Values, find};
use crate::systems::notes::{Callers, Notes};
use crate::systems::{Group, System};
use crate::workload::Operation::{Read, Write};

const SYSTEMS: [System; 2] = [System::Flower, System::Workerd];
const LONE_WRITES: &str = "Writes, 1 client";
const LOADED: &str = "After loading";
const WRITTEN: &str = "After all turns";
const RESTART: &str = "Restart after SIGKILL";

const LOADS: [(&str, Workload); 3] = [
    (READS, Workload::Closed(Read, 64)),
    (WRITES, Workload::Closed(Write, 64)),
    (LONE_WRITES, Workload::Closed(Write, 1)),
];

/// The title, case and metric of each row on the performance page.
#[rustfmt::skip]
const FIGURES: [(&str, &str, Metric); 15] = [
    ("Reads/s, 64 clients", READS, Metric::CallsPerSecond),
    ("Read p99, 64 clients, ms", READS, Metric::P99Ms),
    ("CPU time per read, 64 clients, µs", READS, Metric::ServerMicrosPerCall),
    ("Writes/s, 64 clients", WRITES, Metric::CallsPerSecond),
    ("Write p99, 64 clients, ms", WRITES, Metric::P99Ms),
    ("CPU time per write, 64 clients, µs", WRITES, Metric::ServerMicrosPerCall),
    ("Writes/s, 1 client", LONE_WRITES, Metric::CallsPerSecond),
    ("Write p99, 1 client, ms", LONE_WRITES, Metric::P99Ms),
    ("CPU time per write, 1 client, µs", LONE_WRITES, Metric::ServerMicrosPerCall),
    ("Memory after loading, MiB", LOADED, Metric::SystemMib),
    ("Memory under the reads of 64 clients, MiB", READS, Metric::SystemMib),
    ("Memory under the writes of 64 clients, MiB", WRITES, Metric::SystemMib),
    ("Disk space after loading, MiB", LOADED, Metric::DataMib),
    ("Disk space after all turns, MiB", WRITTEN, Metric::DataMib),
    ("Restart after SIGKILL under load, s", RESTART, Metric::Seconds),
];

/// Lets the servers take turns at each load, and then crashes them. Fails if one loses a write.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let keys = options.size(100_000, 10_000);
    let mut servers = Vec::new();
    for system in SYSTEMS.iter().filter(|s| options.systems.contains(s)) {
        eprintln!("  starting {} with {keys} notes", system.name());
        let notes = Notes::start_single(*system, options, keys + crash::SPARE_NOTES).await?;
        end_turn(&notes.group, true).await;
        samples.add(LOADED, system.name(), footprint(&notes.group)?);
        warm_up(options, &notes, keys).await?;
        end_turn(&notes.group, true).await;
        servers.push(notes);
    }
    for (case, workload) in LOADS {
        let turns = servers
            .iter()
            .map(|notes| (notes, Callers::Users, notes.group.system.name()));
        take_turns(options, turns.collect(), case, workload, keys, samples).await?;
    }
    for Notes { group, .. } in &servers {
        samples.add(WRITTEN, group.system.name(), footprint(group)?);
    }
    for _ in 0..options.rounds() {
        for notes in &mut servers {
            let name = notes.group.system.name();
            // Flower writes a checkpoint every ten seconds, so nine leave the most to replay.
            let values = crash::measure(notes, keys, options.duration_or(9)).await;
            let values = values.with_context(|| format!("{RESTART} on {name}"))?;
            samples.add(RESTART, name, values);
            end_turn(&notes.group, true).await;
        }
        servers.reverse();
    }
    Ok(())
}

fn footprint(group: &Group) -> Result<Values> {
    let disk = usage::directory_mib(&group.data_directory(0));
    Ok(Values::from([
        (Metric::SystemMib, usage::proportional_mib(&group.processes)),
        (Metric::OwnMib, usage::own_mib(&group.processes[0])?),
        (Metric::DataMib, disk),
    ]))
}

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    let names = SYSTEMS.map(System::name);
    let mut table = Comparison::new(&names[..1], &names[1..]);
    for (title, case, metric) in FIGURES {
        let values = SYSTEMS.map(|system| find(all, case, system, metric));
        table.push(title, metric, &values);
    }
    table.summary()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_that_workerd_wins_is_a_loss() {
        let losses = summary(&[
            Measurement::single(READS, "Flower", Metric::CallsPerSecond, 300.0),
            Measurement::single(READS, "workerd", Metric::CallsPerSecond, 100.0),
            Measurement::single(RESTART, "Flower", Metric::Seconds, 2.0),
            Measurement::single(RESTART, "workerd", Metric::Seconds, 0.5),
        ])
        .losses;
        let losses = losses.iter().map(|loss| (&*loss.words, loss.lost));
        assert_eq!(Vec::from_iter(losses), [("4 times slower", 1)]);
    }
}
