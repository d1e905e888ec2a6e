//! `flower migrations`: their progress in all partitions, and dry runs.

mod dry_run;

use std::{path::PathBuf, time::Duration};

use clap::Args;
use flower_api::{
    admin::Endpoint,
    migrations::{NOT_STARTED, Progress, Status},
    request::Request,
    requests,
};
use flower_engine::partition::Partition;
use serde::Serialize;

use crate::{
    Failure, Output, PartitionTarget, admin_client::AdminClient, partition::each, poll, print,
};

/// Partitions that the text output names for each migration.
const SHOWN_PARTITIONS: usize = 5;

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
    /// The partitions that have yet to switch to an application that declares it.
    not_started: Vec<String>,
}

#[derive(Serialize)]
struct PartitionFailure {
    partition: String,
    error: String,
}

pub(super) async fn migrations(args: MigrationsArgs, output: Output) -> Result<(), Failure> {
    let (client, at) = args.at.client()?;
    let partitions = async || match args.at.chosen() {
        Some(one) => Ok(vec![one.clone()]),
        None => each::all(&client, &at).await,
    };
    if let Some(app) = &args.dry_run {
        return dry_run::run((&client, &at), &partitions().await?, app, output).await;
    }
    let root = client.clone().in_partition(Some(Partition::ROOT));
    let read = async || {
        // A deployment's migrations appear only once its backfill has ended.
        let build = requests::GetDeployment
            .send(&root, &at, &())
            .await?
            .and_then(|active| active.build);
        let declared = statuses(&root, &at).await?;
        let all = summarize(&client, &at, &partitions().await?, &declared).await?;
        Ok::<_, Failure>((build.filter(|build| build.stage.is_none()), all))
    };
    let mut shown = String::new();
    let (mut build, mut all) = read().await?;
    loop {
        let failed = all.iter().any(|one| !one.failures.is_empty());
        let running = all.iter().find(|one| one.finished < one.partitions);
        let progress = running.map(Summary::progress);
        let progress = progress.or_else(|| build.as_ref().map(ToString::to_string));
        let Some(progress) = progress.filter(|_| args.wait && !failed) else {
            show(&all, output)?;
            if let Some(build) = build {
                print::error_line(format_args!(
                    "warning: a deployment may add migrations: {build}"
                ));
            }
            return match failed {
                true if output == Output::Json => Err(Failure::already_reported()),
                true => Err(Failure::refused(
                    "a migration has failed; fix it and deploy again, or fix the row",
                )),
                false => Ok(()),
            };
        };
        if progress != shown {
            eprintln!("{progress}");
            shown = progress;
        }
        (build, all) = poll::again(Duration::from_millis(500), &read).await?;
    }
}

impl Summary {
    fn progress(&self) -> String {
        let Self {
            name,
            rows,
            total_rows,
            finished,
            partitions,
            ..
        } = self;
        let line = format!(
            "{name}: {rows} of about {total_rows} rows, {finished} of {partitions} partitions"
        );
        match self.waiting() {
            Some(waiting) => format!("{line}; {waiting}"),
            None => line,
        }
    }

    fn waiting(&self) -> Option<String> {
        let (shown, others) = self
            .not_started
            .split_at(self.not_started.len().min(SHOWN_PARTITIONS));
        let more = match others.len() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        (!shown.is_empty()).then(|| format!("not started in {}{more}", shown.join(", ")))
    }
}

async fn statuses(client: &AdminClient, at: &Endpoint) -> Result<Vec<Status>, Failure> {
    Ok(requests::ListMigrations.send(client, at, &()).await?)
}

/// `declared` are the migrations of `_`. A partition that lacks one has not started it, as when its
/// group has yet to receive the application.
async fn summarize(
    client: &AdminClient,
    at: &Endpoint,
    partitions: &[Partition],
    declared: &[Status],
) -> Result<Vec<Summary>, Failure> {
    let read = async |client: AdminClient| -> Result<Vec<Status>, Failure> {
        let mut own = statuses(&client, at).await?;
        let mut lacking = declared.to_vec();
        lacking.retain(|one| {
            own.iter()
                .all(|other| other.migration.name != one.migration.name)
        });
        // A partition without an application has no rows.
        if !lacking.is_empty()
            && requests::GetDeployment
                .send(&client, at, &())
                .await?
                .is_some()
        {
            own.extend(lacking.into_iter().map(|status| Status {
                progress: Progress {
                    until: Some(NOT_STARTED.to_owned()),
                    ..Progress::default()
                },
                ..status
            }));
        }
        Ok(own)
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
            if progress.until.as_deref() == Some(NOT_STARTED) {
                sum.not_started.push(partition.clone());
            }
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
        if let Some(waiting) = one.waiting() {
            print::line(format!("{}: {waiting}", one.name));
        }
        for PartitionFailure { partition, error } in one.failures.iter().take(SHOWN_PARTITIONS) {
            print::line(format!(
                "{} in {partition}: {}",
                one.name,
                print::printable(error)
            ));
        }
    }
    Ok(())
}
