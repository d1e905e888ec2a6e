//! The accounts of pgbench under a small memory limit, and its TPC-B transaction, beside PostgreSQL.

use anyhow::Result;

use crate::host::{cgroup::Cgroup, scratch, usage};
use crate::load::Load;
use crate::options::Options;
use crate::report::summary::{Comparison, Summary};
use crate::report::{Measurement, Metric, Samples, Values, find, targets::Check};
use crate::systems::System;
use crate::systems::bank::{ACCOUNTS_PER_BRANCH, Bank, write_accounts};
use crate::workload::Operation;

const LIMIT_MIB: u64 = 128;
const IMPORT: &str = "import under 128 MiB";
const LOOKUPS: &str = "lookups under 128 MiB, 16 clients";
const TPC_B: &str = "TPC-B, 64 clients";

/// Imports the accounts and looks them up on single nodes. An OOM kill is an error.
pub async fn accounts(options: &Options, samples: &mut Samples) -> Result<()> {
    let cgroups = [Cgroup::create(LIMIT_MIB)?, Cgroup::create(LIMIT_MIB)?];
    let result = async {
        let banks = load(options, &cgroups, Some(samples)).await?;
        take_turns(options, &banks, (LOOKUPS, Operation::Read, 16), samples).await
    }
    .await;
    cgroups.iter().try_for_each(Cgroup::check)?;
    result
}

/// Runs the TPC-B transaction on three replicas.
pub async fn tpc_b(options: &Options, samples: &mut Samples) -> Result<()> {
    let banks = load(options, &[], None).await?;
    take_turns(options, &banks, (TPC_B, Operation::Write, 64), samples).await
}

fn scale(options: &Options) -> u32 {
    options.size(10, 1)
}

async fn load(
    options: &Options,
    cgroups: &[Cgroup],
    mut samples: Option<&mut Samples>,
) -> Result<Vec<Bank>> {
    let directory = scratch(&options.data_dir)?;
    let accounts = directory.path().join("accounts.csv");
    write_accounts(&accounts, scale(options))?;
    let mut banks = Vec::new();
    let systems = [System::Flower, System::Postgres].into_iter();
    for (at, system) in systems
        .filter(|one| options.systems.contains(one))
        .enumerate()
    {
        let bank = Bank::start(system, options, scale(options), cgroups.get(at)).await?;
        usage::settle().await;
        eprintln!("  importing the accounts into {}", system.name());
        let seconds = bank.import(options, &accounts).await?;
        if let Some(samples) = &mut samples {
            let values = [
                (Metric::Seconds, seconds),
                (Metric::DataMib, bank.data_mib().await?),
            ];
            samples.add(IMPORT, system.name(), Values::from(values));
        }
        banks.push(bank);
    }
    Ok(banks)
}

async fn take_turns(
    options: &Options,
    banks: &[Bank],
    (case, operation, clients): (&str, Operation, usize),
    samples: &mut Samples,
) -> Result<()> {
    let load = Load::new(operation, scale(options) * ACCOUNTS_PER_BRANCH);
    for _ in 0..options.rounds() {
        for bank in banks {
            let (leader, clients) = bank.connect(clients).await?;
            usage::settle().await;
            let values = load.measure_with(&bank.group, leader, clients, options.duration());
            samples.add(case, bank.group.system.name(), values.await?);
            bank.audit().await?;
        }
    }
    Ok(())
}

/// The targets of the cases that were measured.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let targets = [
        ("Disk space", IMPORT, Metric::DataMib, 1.1),
        ("Import time", IMPORT, Metric::Seconds, 3.0),
        ("Lookups per second", LOOKUPS, Metric::CallsPerSecond, 1.0),
        (
            "TPC-B transactions per second",
            TPC_B,
            Metric::CallsPerSecond,
            2.0,
        ),
    ];
    let check = |(title, case, metric, limit): (_, _, Metric, _)| {
        let flower = Some(find(all, case, System::Flower, metric)?);
        let check = match metric.higher_is_better() {
            true => Check::at_least(title, flower, limit),
            false => Check::at_most(title, flower, limit),
        };
        Some(check.times("PostgreSQL", find(all, case, System::Postgres, metric)))
    };
    targets.into_iter().filter_map(check).collect()
}

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    let systems = [System::Flower, System::Postgres];
    let names = systems.map(System::name);
    let mut table = Comparison::new(&names[..1], &names[1..]);
    for (title, case, metric) in [
        ("Import time, s", IMPORT, Metric::Seconds),
        ("Disk space, MiB", IMPORT, Metric::DataMib),
        ("Lookups/s", LOOKUPS, Metric::CallsPerSecond),
        ("Transactions/s", TPC_B, Metric::CallsPerSecond),
    ] {
        table.push(
            title,
            metric,
            &systems.map(|system| find(all, case, system, metric)),
        );
    }
    table.summary()
}
