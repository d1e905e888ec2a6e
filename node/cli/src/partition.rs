//! `flower partition`, and the `--partition` option of other commands.

pub(super) mod each;
mod quota;
mod restore;

use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use flower_api::{
    GroupId,
    admin::{AdminError, Endpoint},
    partitions::{Create, Delete, Move, PlacementReport, TenantInfo, TenantList, code, path},
    request::Request,
    requests,
    transport::AdminTransport,
};
use flower_engine::partition::Partition;

use crate::{
    AdminTarget, Failure, Output, admin_client::AdminClient, poll, print, progress::with_spinner,
};

/// How long to wait for another operation on the partition.
const BUSY_LIMIT: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub(super) struct Scope {
    /// The partition; `_` by default.
    #[arg(long, env = "FLOWER_PARTITION", hide_env_values = true, value_name = "NAME", value_parser = Partition::new)]
    partition: Option<Partition>,
}

impl Scope {
    /// The start of the partition's paths in the client API.
    pub fn prefix(&self) -> String {
        format!("/v1/p/{}", self.partition.clone().unwrap_or_default())
    }
}

#[derive(Debug, Args)]
pub(super) struct PartitionTarget {
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    at: AdminTarget,
}

impl PartitionTarget {
    /// The partition's name.
    pub fn partition(&self) -> String {
        self.scope.partition.clone().unwrap_or_default().to_string()
    }

    /// The partition, if a flag or a variable names one.
    pub fn chosen(&self) -> Option<&Partition> {
        self.scope.partition.as_ref()
    }

    pub fn client(&self) -> Result<(AdminClient, Endpoint), Failure> {
        let (client, at) = self.at.client()?;
        Ok((client.in_partition(self.scope.partition.clone()), at))
    }
}

#[derive(Debug, Args)]
#[command(mut_args = |arg: clap::Arg| arg.global(true))]
pub(super) struct PartitionArgs {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    at: AdminTarget,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create an empty partition that runs the cluster's application.
    Create {
        /// Up to 63 lowercase letters, digits, '-' and '_'.
        name: String,
        /// The group to create it in; by default the one with the fewest partitions.
        #[arg(long)]
        group: Option<u32>,
        /// Leave it without an application until `flower import`, so that nothing writes to it.
        #[arg(long)]
        for_import: bool,
    },
    /// List the partitions, their groups, usage and quotas, and the state of their deployments.
    ///
    /// CPU is in cores. It and the calls are averages over the last minute, on all nodes of the group.
    ///
    /// Exits with 4 if a group is unavailable, because the list is then incomplete.
    List,
    /// Delete a partition and all its data. This cannot be undone.
    Delete {
        /// The partition.
        name: String,
        /// Its name again.
        #[arg(long, value_name = "NAME")]
        confirm: Option<String>,
    },
    /// Move a partition to another group while it keeps serving.
    ///
    /// The move continues if this command is interrupted. Run it again to wait for the move.
    Move {
        /// The partition.
        name: String,
        /// The destination.
        #[arg(long, visible_alias = "to")]
        group: u32,
    },
    /// Show a partition's quota and usage, or change its quota.
    ///
    /// A limit that is not given stays as it is.
    Quota(quota::QuotaArgs),
    /// Roll a partition back to a time from the cluster's backups, or undo that.
    ///
    /// The partition serves while the backup is read, then pauses while its data is exchanged. If
    /// this command is interrupted before the pause, the partition keeps its data.
    Restore(restore::RestoreArgs),
}

pub(super) async fn partition(args: PartitionArgs, output: Output) -> Result<(), Failure> {
    let (client, at) = args.at.client()?;
    let (report, done) = match args.action {
        Action::List => return list(&client, &at, output).await,
        Action::Quota(args) => return quota::quota(&client, &at, args, output).await,
        Action::Restore(args) => return restore::restore(&client, &at, args, output).await,
        Action::Create {
            name,
            group,
            for_import,
        } => {
            let call = Create {
                name,
                group: group.map(GroupId),
                for_import,
            };
            (
                change(&client, &at, &requests::CreatePartition, &call).await?,
                "created in",
            )
        }
        Action::Delete { name, confirm } => {
            let Some(confirm) = confirm.filter(|confirm| *confirm == name) else {
                return Err(Failure::here(format!(
                    "deleting a partition destroys its data; to proceed, add --confirm {name}"
                )));
            };
            (
                change(
                    &client,
                    &at,
                    &requests::DeletePartition,
                    &Delete { name, confirm },
                )
                .await?,
                "deleted from",
            )
        }
        Action::Move { name, group } => {
            let call = Move {
                name,
                group: GroupId(group),
            };
            (
                change(&client, &at, &requests::MovePartition, &call).await?,
                "moved to",
            )
        }
    };
    if let Some(warning) = &report.warning {
        print::error_line(format_args!("warning: {warning}"));
    }
    if output == Output::Json {
        return print::json(&report);
    }
    let placement = report.placement;
    let done = if placement.changed {
        done
    } else {
        "is already in"
    };
    print::line(format_args!(
        "Partition {} {done} group {}.",
        placement.name.0, placement.group
    ));
    Ok(())
}

async fn change<R: Request>(
    client: &AdminClient,
    at: &Endpoint,
    request: &R,
    call: &R::Body,
) -> Result<PlacementReport, Failure> {
    let started = Instant::now();
    // `None` while a move continues.
    let send = async || {
        let request = client.exchange(at, request.encode(at, call)?);
        let response = with_spinner("waiting for the cluster", request).await?;
        match response.decoded::<PlacementReport>(at) {
            Err(AdminError::Refused(problem))
                if problem.code == code::MOVING && R::ROUTE.path == path::MOVE =>
            {
                print::error_line(problem.detail);
                Ok(None)
            }
            report => report.map(Some),
        }
    };
    let mut report = loop {
        match send().await {
            Err(error) if error.code() == Some(code::BUSY) && started.elapsed() < BUSY_LIMIT => {
                tokio::time::sleep(RETRY).await;
            }
            report => break report?,
        }
    };
    let has_moved = report.is_none();
    loop {
        if let Some(mut report) = report {
            report.placement.changed |= has_moved;
            return Ok(report);
        }
        report = poll::again(RETRY, &send).await?;
    }
}

async fn tenants(client: &AdminClient, at: &Endpoint) -> Result<TenantList, AdminError> {
    let request = requests::ListPartitions.send(client, at, &());
    with_spinner("querying all groups", request).await
}

async fn list(client: &AdminClient, at: &Endpoint, output: Output) -> Result<(), Failure> {
    let list = tenants(client, at).await?;
    for group in &list.unavailable {
        print::error_line(format_args!(
            "group {group} is unavailable, so its partitions are not listed"
        ));
    }
    let head = [
        "NAME",
        "GROUP",
        "STATE",
        "APPLICATION",
        "STORED",
        "CPU",
        "CALLS/S",
        "WATCHES",
        "DEPLOYMENT",
    ];
    match output {
        Output::Json => print::json(&list)?,
        Output::Text => print::line(
            print::table(&head, list.partitions.iter().map(row).collect(), head.len()).trim_fmt(),
        ),
    }
    if !list.unavailable.is_empty() {
        // Returning an error would print a second JSON document.
        std::process::exit(super::exit::UNREACHABLE.into());
    }
    Ok(())
}

fn row(
    TenantInfo {
        partition,
        quota,
        usage,
    }: &TenantInfo,
) -> Vec<String> {
    let unknown = || "-".to_owned();
    let cell = |(used, limit): (String, Option<String>)| match limit {
        Some(limit) => format!("{used} of {limit}"),
        None => used,
    };
    let [stored, calls, watches] = match usage {
        Some(usage) => quota::figures(*usage, quota.unwrap_or_default()).map(cell),
        None => [unknown(), unknown(), unknown()],
    };
    vec![
        partition.name.0.clone(),
        partition.group.to_string(),
        format!("{:?}", partition.state).to_lowercase(),
        format!("{:.12}", partition.deployment.as_deref().unwrap_or("-")),
        stored,
        usage.map_or_else(unknown, |usage| format!("{:.3}", usage.cpu_cores)),
        calls,
        watches,
        match (&partition.build, &partition.failed_build) {
            (Some(build), _) => build.to_string(),
            (_, Some(failed)) => format!("rejected {:.12}: {}", failed.hash, failed.why),
            _ => unknown(),
        },
    ]
}
