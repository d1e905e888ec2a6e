//! `flower partition restore`.

use std::time::Duration;

use clap::{ArgGroup, Args};
use flower_api::{
    ClusterId,
    admin::{AdminError, Endpoint},
    backup::Store,
    partitions::{
        ArchiveSearch, OfRestore, PartitionRestore, RestorePartition, RestorePartitionFrom,
        RestorePhase, RestoreReport,
    },
    request::Request,
    requests,
};
use flower_backup::archive::catalog::format_time;

use crate::{
    Failure, Output, admin_client::AdminClient, poll, print, progress, restore::parse_time,
};

const POLL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("action").required(true))]
pub(super) struct RestoreArgs {
    /// The partition.
    name: String,
    /// The time to roll it back to, such as 2026-03-01T09:30:00Z.
    #[arg(long, value_parser = parse_time, group = "action")]
    time: Option<u64>,
    /// Return to the data that the last restore replaced. Writes since that restore are dropped.
    #[arg(long, group = "action")]
    undo: bool,
    /// Delete the data that the last restore replaced, or the copy of an interrupted one.
    #[arg(long, group = "action")]
    discard_undo: bool,
    /// Leave out the jobs of this timer or action, or the missed run of this cron schedule, so that
    /// it does not repeat its damage. expiry.TABLE holds the expiry of that table. Repeatable.
    #[arg(long, visible_alias = "without-job", value_name = "NAME", conflicts_with_all = ["undo", "discard_undo"])]
    without_timer: Vec<String>,
    /// Identifies the restore, which runs once. By default its time.
    #[arg(long)]
    id: Option<String>,
    /// The partition's name again.
    #[arg(long, value_name = "NAME")]
    confirm: Option<String>,
    #[command(flatten)]
    search: SearchArgs,
}

/// Where else to look. The nodes open the store, so its paths are on their machines.
#[derive(Debug, Args)]
struct SearchArgs {
    /// A cluster that this one was restored from, to get a state that it had after the restored
    /// point. Earlier states do not need it.
    #[arg(long, value_name = "ID", conflicts_with_all = ["undo", "discard_undo"])]
    source: Option<String>,
    /// An earlier backup store, which the nodes read after their own.
    #[arg(long, value_name = "URL", conflicts_with_all = ["undo", "discard_undo"])]
    from: Option<String>,
    /// Endpoint of that store, if it is not the provider's public one.
    #[arg(long, value_name = "URL", requires = "from")]
    endpoint: Option<String>,
    /// Its S3 region; by default us-east-1.
    #[arg(long, requires = "from")]
    region: Option<String>,
    /// Directory on the nodes with one file per credential for it.
    #[arg(long, value_name = "DIR", requires = "from")]
    credentials_dir: Option<String>,
    /// Allow credentials from the nodes' environment and the cloud's metadata service.
    #[arg(long, requires = "from")]
    workload_identity: bool,
    /// File on the nodes with its encryption keys; by default their own.
    #[arg(long, value_name = "FILE", requires = "from")]
    keys_file: Option<String>,
}

impl SearchArgs {
    fn search(&self) -> ArchiveSearch {
        let store = self.from.clone().map(|url| Store {
            url,
            endpoint: self.endpoint.clone(),
            region: self.region.clone(),
            credentials_dir: self.credentials_dir.clone(),
            workload_identity: self.workload_identity,
            keys_file: self.keys_file.clone(),
        });
        ArchiveSearch {
            source: self.source.clone().map(ClusterId),
            stores: Vec::from_iter(store),
        }
    }
}

pub(super) async fn restore(
    client: &AdminClient,
    at: &Endpoint,
    args: RestoreArgs,
    output: Output,
) -> Result<(), Failure> {
    let RestoreArgs { name, id, .. } = &args;
    if args.confirm.as_ref() != Some(name) {
        return Err(Failure::here(format!(
            "this replaces or deletes data of the partition; to proceed, add --confirm {name}"
        )));
    }
    let (name, id) = (name.clone(), id.clone());
    let result = match args.time {
        Some(time_ms) => {
            let call = RestorePartition {
                name,
                id: id.unwrap_or_else(|| format_time(time_ms)),
                time_ms,
                without_timers: args.without_timer.clone(),
            };
            let from = args.search.search();
            if from == ArchiveSearch::default() {
                wait(client, at, &requests::RestorePartition, &call).await?
            } else {
                let call = RestorePartitionFrom {
                    restore: call,
                    from,
                };
                wait(client, at, &requests::RestorePartitionFrom, &call).await?
            }
        }
        None if args.undo => {
            wait(client, at, &requests::UndoRestore, &OfRestore { name, id }).await?
        }
        None => wait(client, at, &requests::DiscardUndo, &OfRestore { name, id }).await?,
    };
    let summary = summary(&args, &result).map_err(Failure::here)?;
    for warning in result.warnings.iter().filter(|_| result.changed) {
        print::error_line(format_args!("warning: {warning}"));
    }
    match output {
        Output::Json => print::json(&result)?,
        Output::Text => print::line(summary),
    }
    Ok(())
}

/// The result as a sentence, or an error if the partition does not have the requested data.
fn summary(args: &RestoreArgs, result: &PartitionRestore) -> Result<String, String> {
    let (name, id) = (&args.name, &result.id);
    let Some(time) = args.time.map(format_time) else {
        return Ok(match (args.undo, result.changed) {
            (true, true) => format!("Restore {id} of partition {name} is undone."),
            (true, false) => format!("Restore {id} of partition {name} was already undone."),
            (false, _) => format!("Partition {name} keeps no data for restore {id}."),
        });
    };
    match result.phase {
        RestorePhase::Failed => Err(format!(
            "partition {name} is unchanged: {}",
            result.error.as_deref().unwrap_or_default()
        )),
        RestorePhase::Cancelled => Err(format!(
            "partition {name} is unchanged, because restore {id} was cancelled; add a new --id"
        )),
        RestorePhase::Completed if result.changed => Ok(format!(
            "Partition {name} is restored to {time}. The replaced data is kept for --undo."
        )),
        // Only a caller that chose the id expects a repeated request to do nothing.
        RestorePhase::Completed if args.id.is_some() => {
            Ok(format!("Restore {id} of partition {name} has already run."))
        }
        _ => Err(format!(
            "partition {name} is unchanged, because restore {id} has already run; to restore it again, add a new --id"
        )),
    }
}

/// Repeats a request until the restore has ended and the partition has switched to the cluster's
/// application, if it can. It continues through a move or an election.
async fn wait<R: Request<Response = RestoreReport>>(
    client: &AdminClient,
    at: &Endpoint,
    request: &R,
    call: &R::Body,
) -> Result<PartitionRestore, Failure> {
    let bar = progress::bytes("Restoring", 0);
    let send = async || request.send(client, at, call).await;
    let mut report = match send().await {
        Err(AdminError::Refused(why)) if why.retryable => poll::again(POLL, &send).await?,
        report => report?,
    };
    let (mut changed, mut was_switching) = (false, false);
    loop {
        let state = report.restore;
        changed |= state.changed;
        match state.phase {
            RestorePhase::Preparing => {
                bar.set_length(state.total_bytes);
                bar.set_position(state.done_bytes);
            }
            RestorePhase::Swapping | RestorePhase::Undoing => changed = true,
            _ if report.switching => {
                if !std::mem::replace(&mut was_switching, true) {
                    bar.finish_and_clear();
                    print::error_line(
                        "the partition serves, and is switching to the cluster's application",
                    );
                }
            }
            _ => return Ok(PartitionRestore { changed, ..state }),
        }
        report = poll::again(POLL, &send).await?;
    }
}
