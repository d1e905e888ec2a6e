//! `flower backup prune`: deletes what has expired from a second store.

use clap::Args;
use flower_api::ClusterId;
use flower_backup::{
    archive::catalog::format_time,
    copy::prune::{Pruned, Rules, prune},
};
use flower_runtime::env::{Clock, RealClock};
use serde::Serialize;

use super::period::Period;
use crate::{Failure, Output, print, progress, restore::StoreArgs};

#[derive(Debug, Args)]
pub(super) struct PruneArgs {
    #[command(flatten)]
    store: StoreArgs,
    /// Id of the cluster whose copy is pruned; by default all at the URL.
    #[arg(long, value_name = "ID")]
    source: Option<String>,
    /// How far back from the copy's last write a restore can go, such as 30d.
    #[arg(long, value_name = "PERIOD", value_parser = Period::parse)]
    retention: Period,
    /// Daily snapshots to keep; by default as many as the cluster keeps.
    #[arg(long, value_name = "NUMBER")]
    keep_daily: Option<u32>,
    /// Monthly snapshots to keep, with the same default.
    #[arg(long, value_name = "NUMBER")]
    keep_monthly: Option<u32>,
    /// Yearly snapshots to keep, with the same default.
    #[arg(long, value_name = "NUMBER")]
    keep_yearly: Option<u32>,
    /// Show what would be deleted, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PruneReport {
    dry_run: bool,
    clusters: Vec<Pruned>,
}

pub(super) async fn run(args: &PruneArgs, output: Output) -> Result<(), Failure> {
    args.retention.warn();
    let dry_run = args.dry_run;
    let rules = Rules {
        retention_ms: args.retention.ms,
        counts: [args.keep_daily, args.keep_monthly, args.keep_yearly],
        dry_run,
    };
    let work = async {
        let (root, only) = (
            args.store.open()?.patient(),
            args.source.clone().map(ClusterId),
        );
        prune(&root, only.as_ref(), rules, RealClock::new().wall_ms()).await
    };
    let clusters = progress::with_spinner("Pruning", work).await;
    let clusters = clusters.map_err(|error| Failure::here(format!("{error:#}")))?;
    if output == Output::Json {
        return print::json(&PruneReport { dry_run, clusters });
    }
    let verb = if dry_run { "would delete" } else { "deleted" };
    for one in clusters {
        let (cluster, objects, size) = (one.cluster, one.objects, print::bytes(one.bytes));
        print::line(format!(
            "Cluster {cluster}: {verb} {objects} objects ({size})"
        ));
        for group in one.groups {
            let from = group.recoverable_from_ms.map(format_time);
            let from = from.map_or("has not expired".into(), |time| format!("starts at {time}"));
            print::line(format!("  The log of group {} {from}", group.group));
        }
        for name in one.kept_snapshots {
            print::line(format!("  The kept snapshot '{name}' has expired"));
        }
    }
    Ok(())
}
