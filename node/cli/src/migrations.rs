//! `flower migrations`: their progress in all partitions, and dry runs.

mod dry_run;

use std::{path::PathBuf, time::Duration};

use clap::Args;
use flower_api::{
    admin::Endpoint,
    migrations::{STATUS_PATH, Status},
    transport::{AdminRequest, AdminTransport, Patience},
};
use flower_engine::partition::Partition;
use serde::Serialize;

use super::{Failure, Output, PartitionTarget, admin_client::AdminClient, partition::each, print};

/// Failures that the text output lists for each migration.
const SHOWN_FAILURES: usize = 5;

#[derive(Debug, Args)]
#[command(mut_arg("partition", |arg| arg.help("The partition; all by default")))]
pub(super) struct MigrationsArgs {
    /// Wait until every migration has finished, or one fails.
    #[arg(long)]
    wait: bool,
    /// Evaluate the migrations that deploying this application would run, and write nothing.
    #[arg(long, value_name = "APP", conflicts_with = "wait")]
    dry_run: Option<PathBuf>,
    #[command(flatten)]
    at: PartitionTarget,
}

/// A migration's progress, summed over partitions.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary {
    name: String,
    table: String,
    partitions: u64,
    finished: u64,
    rows: u64,
    /// An estimate, until all partitions have finished.
    total_rows: u64,
    failures: Vec<PartitionFailure>,
}

#[derive(Serialize)]
struct PartitionFailure {
    partition: String,
    error: String,
}

pub(super) async fn migrations(args: MigrationsArgs, output: Output) -> Result<(), Failure> {
    let (client, at) = args.at.client()?;
    let partitions = match args.at.chosen() {
        Some(one) => vec![one.clone()],
        None => each::all(&client, &at).await?,
    };
    if let Some(app) = &args.dry_run {
        return dry_run::run((&client, &at), &partitions, app, output).await;
    }
    let mut shown = String::new();
    loop {
        let all = summarize(&client, &at, &partitions).await?;
        let failed = all.iter().any(|one| !one.failures.is_empty());
        let running = all.iter().find(|one| one.finished < one.partitions);
        let Some(running) = running.filter(|_| args.wait && !failed) else {
            show(&all, output)?;
            return match failed {
                true if output == Output::Json => Err(Failure::already_reported()),
                true => Err(Failure::refused(
                    "a migration has failed; fix it and deploy again, or fix the row",
                )),
                false => Ok(()),
            };
        };
        let Summary {
            name,
            rows,
            total_rows,
            finished,
            partitions,
            ..
        } = running;
        let progress = format!(
            "{name}: {rows} of about {total_rows} rows, {finished} of {partitions} partitions"
        );
        if progress != shown {
            eprintln!("{progress}");
            shown = progress;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

async fn summarize(
    client: &AdminClient,
    at: &Endpoint,
    partitions: &[Partition],
) -> Result<Vec<Summary>, Failure> {
    let read = async |client: AdminClient| -> Result<Vec<Status>, Failure> {
        let request = AdminRequest {
            patience: Patience::Long,
            ..AdminRequest::get(STATUS_PATH)
        };
        Ok(client.exchange(at, request).await?.decoded(at)?)
    };
    let mut all = Vec::<Summary>::new();
    for (partition, statuses) in each::each(client, partitions, read).await? {
        for Status {
            migration,
            progress,
        } in statuses
        {
            let known = all.iter().position(|one| one.name == migration.name);
            let at = known.unwrap_or_else(|| {
                all.push(Summary {
                    name: migration.name,
                    table: migration.table,
                    ..Summary::default()
                });
                all.len() - 1
            });
            let (sum, finished) = (&mut all[at], progress.until.is_none());
            sum.partitions += 1;
            sum.finished += u64::from(finished);
            sum.rows += progress.rows;
            sum.total_rows += if finished {
                progress.rows
            } else {
                progress.total.max(progress.rows)
            };
            let partition = partition.to_string();
            sum.failures.extend(
                progress
                    .error
                    .map(|error| PartitionFailure { partition, error }),
            );
        }
    }
    Ok(all)
}

fn show(all: &[Summary], output: Output) -> Result<(), Failure> {
    if output == Output::Json {
        return print::json(&all);
    }
    if all.is_empty() {
        print::line("No migrations are declared.");
        return Ok(());
    }
    let row = |one: &Summary| {
        let state = match one.failures.len() {
            0 if one.finished == one.partitions => "finished".to_owned(),
            0 => "running".to_owned(),
            failed => format!("failed in {failed}"),
        };
        let partitions = format!("{}/{}", one.finished, one.partitions);
        vec![
            one.name.clone(),
            one.table.clone(),
            state,
            partitions,
            format!("{}/{}", one.rows, one.total_rows),
        ]
    };
    let head = ["MIGRATION", "TABLE", "STATE", "PARTITIONS", "ROWS"];
    print::line(print::table(&head, all.iter().map(row).collect(), 3));
    for one in all {
        for PartitionFailure { partition, error } in one.failures.iter().take(SHOWN_FAILURES) {
            print::line(format!(
                "{} in {partition}: {}",
                one.name,
                print::printable(error)
            ));
        }
    }
    Ok(())
}
