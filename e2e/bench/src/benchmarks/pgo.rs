//! A plain release build beside the profile-guided one, on a workload that trains the profile and
//! on one that does not.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::notes::{READS, WRITES};
use super::table::end_turn;
use crate::host::scratch;
use crate::load::Load;
use crate::options::Options;
use crate::report::{Metric, Samples, Values};
use crate::systems::bank::{ACCOUNTS_PER_BRANCH, Bank, write_accounts};
use crate::systems::notes::{Callers, Notes};
use crate::systems::{Client, Group, System};
use crate::workload::Operation;

const PLAIN: &str = "Flower, plain";
const GUIDED: &str = "Flower, with profile";
const RATIO: &str = "Flower, plain / with profile";
const TRANSFERS: &str = "TPC-B, 64 clients";

/// The labels and options of both builds, in the order of their turns.
type Builds<'a> = [(&'static str, &'a Options); 2];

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
    let directory = scratch(&options.data_dir)?;
    let accounts = directory.path().join("accounts.csv");
    write_accounts(&accounts, 1)?;
    let mut builds = [(PLAIN, &plain), (GUIDED, options)];
    for _ in 0..options.rounds_or(4) {
        serve_notes(builds, samples).await?;
        transfer(builds, &accounts, samples).await?;
        builds.reverse();
    }
    Ok(())
}

async fn serve_notes(builds: Builds<'_>, samples: &mut Samples) -> Result<()> {
    let keys = builds[0].1.size(100_000, 10_000);
    let mut servers = Vec::new();
    for (_, build) in builds {
        servers.push(Notes::start(System::Flower, build, keys).await?);
    }
    end_turn(&servers[1].group, true).await;
    for (case, operation) in [(READS, Operation::Read), (WRITES, Operation::Write)] {
        let load = Load::new(operation, keys);
        let mut sides = Vec::new();
        for notes in &servers {
            let (_, clients) = notes.connect(Callers::BalancedUsers, load.clients).await?;
            sides.push((&notes.group, clients));
        }
        compare(builds, case, load, sides, samples).await?;
    }
    Ok(())
}

async fn transfer(builds: Builds<'_>, accounts: &Path, samples: &mut Samples) -> Result<()> {
    let mut banks = Vec::new();
    for (_, build) in builds {
        let bank = Bank::start(System::Flower, build, 1, None).await?;
        bank.import(build, accounts).await?;
        banks.push(bank);
    }
    end_turn(&banks[1].group, true).await;
    let load = Load::new(Operation::Write, ACCOUNTS_PER_BRANCH);
    let mut sides = Vec::new();
    for bank in &banks {
        sides.push((&bank.group, bank.connect(load.clients).await?.1));
    }
    compare(builds, TRANSFERS, load, sides, samples).await?;
    for bank in &banks {
        bank.audit().await?;
    }
    Ok(())
}

async fn compare(
    builds: Builds<'_>,
    case: &str,
    load: Load,
    sides: Vec<(&Group, Vec<Client>)>,
    samples: &mut Samples,
) -> Result<()> {
    let mut pair = load.alternate(sides, builds[0].1.duration_or(2)).await?;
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
    Ok(())
}
