//! Flower, PostgreSQL and etcd side by side.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use super::failover;
use crate::host::usage;
use crate::load::Load;
use crate::options::{Options, spelling};
use crate::report::summary::{Comparison, Summary};
use crate::report::targets::{self, Check, LINES};
use crate::report::{Measurement, Metric, Samples, Values, find, tables::COLUMNS};
use crate::systems::{Group, System, flower};
use crate::workload::Operation;

/// The keys that cached reads choose among.
const CACHED_KEYS: u32 = 1_000;

/// A workload of the table.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Row {
    /// Memory and wake-ups of an empty group
    Idle,
    /// The same of a single Flower node
    IdleSingle,
    /// Writes from 64 clients, and their p99
    Write,
    /// Writes through a follower
    WriteFollower,
    /// Writes from 256 clients
    #[value(name = "write-256")]
    Write256,
    /// Writes from one client
    #[value(name = "write-1")]
    Write1,
    /// Writes to one key
    WriteHot,
    /// Local reads that miss the query cache
    ReadMiss,
    /// Local reads that hit the query cache
    ReadHit,
    /// Linearizable reads on a follower
    ReadFresh,
    /// The write gap after SIGKILL of the leader
    Failover,
}

impl Row {
    /// The load of a throughput row, on a table of `keys` keys.
    pub fn load(self, keys: u32) -> Option<Load> {
        let write = Load::new(Operation::Write, keys);
        Some(match self {
            Self::Write => write,
            Self::Write256 => Load {
                clients: 256,
                ..write
            },
            Self::Write1 => Load {
                clients: 1,
                ..write
            },
            Self::WriteFollower => Load {
                follower: true,
                ..write
            },
            Self::WriteHot => Load { keys: 1, ..write },
            Self::ReadMiss => Load::new(Operation::Read, keys),
            Self::ReadHit => Load::new(Operation::CachedRead, CACHED_KEYS),
            Self::ReadFresh => Load {
                follower: true,
                ..Load::new(Operation::FreshRead, keys)
            },
            Self::Idle | Self::IdleSingle | Self::Failover => return None,
        })
    }

    fn includes(self, system: System) -> bool {
        match system {
            System::Flower | System::Etcd => true,
            System::Postgres => {
                !matches!(self, Self::WriteFollower | Self::ReadFresh | Self::Failover)
            }
            System::Echo => self == Self::ReadHit,
            System::Node | System::Redis | System::Workerd => false,
        }
    }
}

/// Runs the selected rows.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let mut rows = Row::value_variants().to_vec();
    rows.retain(|row| options.rows.is_empty() || options.rows.contains(row));
    if rows.contains(&Row::IdleSingle) && options.systems.contains(&System::Flower) {
        let values = idle_single(options).await?;
        samples.add(&spelling(&Row::IdleSingle), System::Flower.name(), values);
        if rows.len() == 1 {
            return Ok(());
        }
    }
    rows.retain(|row| *row != Row::IdleSingle);
    let mut groups = Vec::new();
    for system in &options.systems {
        if rows.iter().any(|row| row.includes(*system)) {
            let group = Group::start(*system, options).await?;
            let pids: Vec<_> = group.processes.iter().map(|process| process.id()).collect();
            eprintln!("  started {}, process ids {pids:?}", system.name());
            groups.push(group);
        }
    }
    ensure!(
        !groups.is_empty(),
        "none of the selected systems runs the selected rows"
    );
    if rows[0] == Row::Idle {
        rows.remove(0);
        compare_idle(options, &groups, samples).await?;
    }
    if rows.is_empty() {
        return Ok(());
    }
    let keys = options.size(100_000, 10_000);
    eprintln!("  loading {keys} keys");
    for group in &groups {
        group.fill(keys).await?;
    }
    usage::settle().await;
    groups.iter().for_each(|group| group.set_paused(true));
    // A failover restarts a node with empty caches, so it follows all other rounds.
    for rows in rows.chunk_by(|_, next| *next != Row::Failover) {
        compare(options, &mut groups, rows, keys, samples).await?;
    }
    Ok(())
}

/// Every round runs all rows, so that a change in the machine's speed favors none of them.
async fn compare(
    options: &Options,
    groups: &mut [Group],
    rows: &[Row],
    keys: u32,
    samples: &mut Samples,
) -> Result<()> {
    let mut turns = Vec::new();
    for &row in rows {
        for (index, group) in groups.iter().enumerate() {
            let protocols = match group.system {
                system if !row.includes(system) => continue,
                system if system.has_protocols() => &options.protocols[..],
                _ => &options.protocols[..1],
            };
            turns.extend(protocols.iter().map(|protocol| (row, index, *protocol)));
        }
    }
    for _ in 0..options.rounds() {
        for (row, index, protocol) in &turns {
            let group = &mut groups[*index];
            let case = spelling(row);
            let label = group.system.label(*protocol);
            group.set_paused(false);
            let values = match row.load(keys) {
                Some(load) => load.measure(group, *protocol, options.duration_or(2)).await,
                None => failover::measure(group, *protocol, keys).await,
            };
            samples.add(
                &case,
                &label,
                values.with_context(|| format!("{case} on {label}"))?,
            );
            end_turn(group, case.starts_with("write")).await;
        }
        turns.reverse();
    }
    Ok(())
}

/// Waits until a group is quiet, so that its background work stays out of the next turn.
pub async fn end_turn(group: &Group, wrote: bool) {
    if wrote && group.system == System::Flower {
        // Flower checkpoints once writes have stopped.
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    usage::settle().await;
    group.set_paused(true);
}

/// Idle groups do not compete for the CPU, so they are measured at the same time.
async fn compare_idle(options: &Options, groups: &[Group], samples: &mut Samples) -> Result<()> {
    let groups = groups
        .iter()
        .filter(|group| Row::Idle.includes(group.system));
    tokio::time::sleep(options.duration()).await;
    for _ in 0..options.rounds() {
        let all = groups.clone().map(|group| idle(group, options.duration()));
        for (group, values) in groups
            .clone()
            .zip(futures::future::try_join_all(all).await?)
        {
            samples.add(&spelling(&Row::Idle), group.system.name(), values);
        }
    }
    Ok(())
}

/// Measures one long interval, because a median of short ones would miss infrequent timers.
async fn idle_single(options: &Options) -> Result<Values> {
    let mut setup = flower::Setup::new(options, flower::KV)?;
    setup.nodes = 1;
    let group = setup.start().await?;
    tokio::time::sleep(options.duration() * 5).await;
    idle(&group, options.duration() * 10).await
}

/// The targets of the measured rows.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let mut checks = targets::checks(all);
    let case = spelling(&Row::IdleSingle);
    if let wakeups @ Some(_) = find(all, &case, System::Flower, Metric::WakeupsPerSecond) {
        checks.push(Check::at_most("Idle wake-ups/s of a single node", wakeups, 2.0).goal());
    }
    checks
}

/// Wake-ups and resident memory, averaged over the nodes.
pub async fn idle(group: &Group, duration: Duration) -> Result<Values> {
    let wakeups = usage::wakeups(&group.processes, duration).await?;
    let resident = group
        .processes
        .iter()
        .map(usage::resident_mib)
        .sum::<Result<f64>>()?;
    Ok(Values::from([
        (Metric::WakeupsPerSecond, wakeups),
        (Metric::ResidentMib, resident / group.processes.len() as f64),
    ]))
}

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    let peers = [System::Postgres, System::Etcd].map(System::name);
    let mut table = Comparison::new(&["Flower, HTTP/1.1", "Flower, HTTP/2"], &peers);
    for line in &LINES {
        let values = COLUMNS.map(|(system, protocol)| line.value(all, system, protocol));
        table.push(line.title, line.metric, &values);
    }
    let metric = Metric::WakeupsPerSecond;
    let single = find(all, &spelling(&Row::IdleSingle), System::Flower, metric);
    table.push(
        "Idle wake-ups/s without replicas",
        metric,
        &[single, single, None, None],
    );
    table.summary()
}
