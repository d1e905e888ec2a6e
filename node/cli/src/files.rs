//! `flower files`: checks or sweeps the file store, and waits for the result.

use std::time::Duration;

use clap::{Args, Subcommand};
use flower_api::{
    admin::Endpoint,
    files::{Maintain, Outcome, Task},
    request::Request,
    requests,
};
use flower_engine::partition::Partition;
use indicatif::ProgressBar;

use crate::{AdminTarget, Failure, Output, admin_client::AdminClient, poll, print};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Subcommand)]
pub(super) enum FilesCommand {
    /// Look up the bytes of every file, and exit with 3 if any are missing.
    ///
    /// Files that came from a restore, a fork or an import are first copied. The check includes the
    /// data for an undo and, without --partition, the kept snapshots. It says what still needs the
    /// folder of another cluster.
    Check {
        /// Also download each file on the leader, and compare it with its hash.
        #[arg(long)]
        contents: bool,
        #[command(flatten)]
        scope: Scope,
    },
    /// Mark the objects of deleted files, and delete those that no restore can need any more.
    ///
    /// The cluster also does this on a schedule.
    Sweep(Scope),
}

#[derive(Debug, Args)]
pub(super) struct Scope {
    /// Only this partition, instead of all.
    #[arg(long, value_name = "NAME", value_parser = Partition::new)]
    partition: Option<Partition>,
    #[command(flatten)]
    at: AdminTarget,
}

pub(super) async fn files(command: FilesCommand, output: Output) -> Result<(), Failure> {
    let (task, contents, scope) = match command {
        FilesCommand::Check { contents, scope } => (Task::Check, contents, scope),
        FilesCommand::Sweep(scope) => (Task::Sweep, false, scope),
    };
    let (client, at) = scope.at.client()?;
    let partition = scope.partition.map(|partition| partition.to_string());
    let outcome = match contents {
        true => run(&client, &at, &requests::VerifyFiles, task, partition).await?,
        false => run(&client, &at, &requests::MaintainFiles, task, partition).await?,
    };
    for warning in &outcome.warnings {
        print::error_line(format_args!("warning: {warning}"));
    }
    let complaint = complaint(&outcome, task);
    if output == Output::Json {
        print::json(&outcome)?;
        return complaint.map_or(Ok(()), |_| Err(Failure::already_reported()));
    }
    let (files, copied, missing) = (
        outcome.files + outcome.restorable,
        outcome.copied,
        outcome.missing,
    );
    // A sweep looks up only the files that it must copy.
    let finding = match task == Task::Sweep && missing == 0 {
        true => String::new(),
        false => format!(" and {missing} are missing"),
    };
    print::line(format_args!(
        "Files: {files}, of which {copied} were copied from another cluster or partition{finding}."
    ));
    if outcome.recovered > 0 {
        print::line(format_args!(
            "Fetched from a backup: {}.",
            outcome.recovered
        ));
    }
    if outcome.restorable > 0 {
        let count = outcome.restorable;
        print::line(format_args!(
            "Only in kept snapshots or the data for an undo: {count}."
        ));
    }
    if contents {
        let size = print::bytes(outcome.verified_bytes);
        print::line(format_args!("Compared {size} with the files' hashes."));
    }
    if task == Task::Sweep {
        let (deleted, unused) = (outcome.deleted, outcome.unused);
        print::line(format_args!(
            "Objects without a file: {deleted} deleted, {unused} kept for now."
        ));
    }
    for why in &outcome.skipped {
        print::line(format_args!("Skipped {}.", print::printable(why)));
    }
    complaint.map_or(Ok(()), |why| Err(Failure::refused(why)))
}

async fn run<R: Request<Body = Maintain, Response = Outcome>>(
    client: &AdminClient,
    at: &Endpoint,
    request: &R,
    task: Task,
    partition: Option<String>,
) -> Result<Outcome, Failure> {
    let call = Maintain {
        id: uuid::Uuid::now_v7().to_string(),
        task,
        partition,
    };
    let bar = ProgressBar::new_spinner();
    let send = async || request.send(client, at, &call).await;
    let mut outcome = send().await?;
    while !outcome.done {
        let files = outcome.files + outcome.restorable;
        bar.set_message(format!("reading the file store: {files} files"));
        bar.tick();
        outcome = poll::again(POLL_INTERVAL, &send).await?;
    }
    Ok(outcome)
}

/// The error to report, if any.
fn complaint(outcome: &Outcome, task: Task) -> Option<String> {
    let mut all = outcome.errors.clone();
    if task == Task::Check {
        all.extend(
            outcome
                .skipped
                .iter()
                .map(|why| format!("did not check {why}")),
        );
    }
    if outcome.missing > 0 {
        all.push(format!(
            "the file store lacks the bytes of {} of {} files, or has other ones, such as {}. If \
             they are in another store, copy its folders into this one and run \
             `flower files check`",
            outcome.missing,
            outcome.files + outcome.restorable,
            outcome.missing_files.join(", ")
        ));
    }
    (!all.is_empty()).then(|| print::printable(&all.join("; ")))
}

/// Gives an imported partition its own copies of its files. Returns a warning if it lacks some.
pub(super) async fn after_import(
    client: &AdminClient,
    at: &Endpoint,
    partition: &str,
) -> Option<String> {
    let cluster = client.clone().in_partition(None);
    let why = match run(
        &cluster,
        at,
        &requests::MaintainFiles,
        Task::Check,
        Some(partition.to_owned()),
    )
    .await
    {
        Ok(outcome) => complaint(&outcome, Task::Check)?,
        Err(failure) => failure.into_message(),
    };
    Some(format!("an export holds only the rows of files, and {why}"))
}
