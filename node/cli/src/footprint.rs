//! `flower footprint`: a node's memory and disk use, compared with its plan, and what fills its disk.

use clap::Args;
use flower_api::{
    admin::{AdminError, Endpoint},
    human::{duration_text, time_until_full},
    limits,
    report::{
        Report,
        parts::{MeasurePartition, Part, PartKind, Parts},
    },
    request::Request,
    requests,
    sizing::MemoryPlan,
};
use serde_json::json;

use super::{
    Failure, Output, PartitionTarget,
    admin_client::AdminClient,
    print,
    progress::{self, with_spinner},
};

#[derive(Debug, Args)]
#[command(mut_arg("partition", |arg| arg.help("List only this partition's tables and indexes")))]
pub(super) struct FootprintArgs {
    /// List every table and index, not only the 20 largest.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    at: PartitionTarget,
}

pub(super) async fn footprint(args: FootprintArgs, output: Output) -> Result<(), Failure> {
    let (scoped, at) = args.at.client()?;
    let client = scoped.clone().in_partition(None);
    let report = with_spinner(
        "querying the node",
        requests::GetReport.send(&client, &at, &()),
    )
    .await?;
    let partition = args.at.chosen();
    let parts = match (&report.storage, partition) {
        (None, _) => None,
        (Some(_), None) => requests::GetParts.send(&client, &at, &()).await?,
        (Some(_), Some(_)) => Some(measure(&scoped, &at).await?),
    };
    if output == Output::Json {
        let [state, log] = report.disk_bytes();
        return print::json(&json!({
            "footprint": report.footprint, "disk": report.disk, "capacity": report.capacity, "resources": report.resources,
            "recommendedBytes": recommended_bytes(&report),
            "stateDiskBytes": state, "logDiskBytes": log, "partition": partition, "parts": parts,
        }));
    }
    let of = match partition {
        Some(partition) => format!("PARTITION {partition}"),
        None => format!("GROUP {}", report.identity.group),
    };
    let parts = match parts {
        Some(parts) if args.all => parts_table(&of, &parts),
        Some(parts) => parts_table(&of, &parts.largest()),
        None if report.storage.is_some() => "The node is still measuring its tables.".to_owned(),
        None => "This node does not report the sizes of its tables.".to_owned(),
    };
    let notes = ratios(&report) + &outlook(&report);
    print::line(format!("{}\n\n{parts}\n{notes}", text(&report)).trim_end());
    Ok(())
}

/// Adds up all pages of the client's partition.
async fn measure(client: &AdminClient, at: &Endpoint) -> Result<Parts, AdminError> {
    let bar = progress::bytes("measuring", 0);
    let (mut call, mut parts) = (MeasurePartition::default(), Parts::default());
    loop {
        let page = requests::MeasurePartition.send(client, at, &call).await?;
        parts = parts.0.into_iter().chain(page.parts.0).collect();
        if page.next.is_none() {
            bar.finish_and_clear();
            return Ok(parts);
        }
        bar.set_length(page.stored_bytes.unwrap_or(0).max(parts.bytes()));
        bar.set_position(parts.bytes());
        call.from = page.next;
    }
}

fn parts_table(of: &str, parts: &Parts) -> String {
    let row = |part: &Part| {
        let rows = match part.kind {
            PartKind::Metadata => "-".to_owned(),
            _ => indicatif::HumanCount(part.rows).to_string(),
        };
        let name = match part.kind {
            PartKind::Other => "(see --all)".to_owned(),
            _ => print::brief(&part.name, usize::MAX),
        };
        let share = format!("{:.1}%", 100.0 * part.bytes as f64 / parts.bytes() as f64);
        let kind = part.kind.name().to_owned();
        vec![kind, name, rows, print::bytes(part.bytes), share]
    };
    let head = [of, "NAME", "ROWS", "STORED", "SHARE"];
    print::table(&head, parts.0.iter().map(row).collect(), 2).trim_fmt()
}

fn text(report: &Report) -> String {
    let now = &report.footprint;
    let plan = |part: fn(&MemoryPlan) -> u64| now.plan.as_ref().map(part);
    let account = (report.resources).and_then(|resources| resources.memory_account);
    let memory = [
        (
            "container, including file cache",
            now.cgroup_usage_bytes,
            now.limit_bytes,
        ),
        ("resident set", now.resident_bytes, plan(|p| p.limit_bytes)),
        (
            "  page cache of state.redb",
            Some(now.page_cache_bytes),
            plan(|p| p.page_cache_bytes),
        ),
        (
            "  page cache of raft.redb",
            Some(now.log_page_cache_bytes),
            plan(|p| p.log_page_cache_bytes),
        ),
        (
            "  value cache",
            Some(now.value_cache_bytes),
            plan(|p| p.value_cache_bytes),
        ),
        (
            "  JavaScript",
            Some(now.javascript_bytes),
            plan(|p| p.heaps_bytes),
        ),
        (
            "  log tail",
            Some(now.log_tail_bytes),
            // The other half is for messages to peers.
            plan(|p| p.log_bytes / 2),
        ),
    ];
    let account =
        account.map(|usage| ("account", Some(usage.used_bytes), Some(usage.budget_bytes)));
    let rows = memory
        .into_iter()
        .chain(account)
        .map(|(what, now, at_most)| {
            vec![what.to_owned(), print::known(now), print::known(at_most)]
        });
    let mut text = print::table(&["MEMORY", "CURRENT", "AT MOST"], rows.collect(), 1).trim_fmt();
    let [state_bytes, log_bytes] = report.disk_bytes();
    let disk = [
        ("state.redb", print::bytes(state_bytes)),
        ("raft.redb", print::bytes(log_bytes)),
        ("stored keys and values", print::bytes(now.stored_bytes)),
        ("receipts", now.receipts.to_string()),
        ("free", print::bytes(report.disk.free_bytes)),
        ("reserved", print::bytes(report.disk.reserve_bytes)),
    ];
    let rows = disk.map(|(what, value)| vec![what.to_owned(), value]);
    text += &format!(
        "\n\n{}",
        print::table(&["DISK", "CURRENT"], rows.into(), 1).trim_fmt()
    );
    text
}

/// The figure of `kubectl flower size`. The report's own is for autoscaling, and never falls.
fn recommended_bytes(report: &Report) -> Option<u64> {
    Some(report.resources?.memory_advice?.recommended_bytes())
}

/// The disk forecast and the memory recommendation, once the node has them.
fn outlook(report: &Report) -> String {
    let capacity = report.capacity.clone().unwrap_or_default();
    let disk = capacity
        .forecast
        .map(|forecast| match forecast.seconds_until_full {
            Some(seconds) => format!(
                "\nAt the rate of the last {}, the volume would be full {}.",
                duration_text(forecast.measured_seconds * 1_000),
                time_until_full(seconds)
            ),
            None => "\nThe volume is not filling up.".to_owned(),
        });
    let memory = recommended_bytes(report)
        .map(|bytes| format!("\nRecommended memory limit: {}.", print::bytes(bytes)));
    let format = report.resources.and_then(|resources| {
        let format = resources.storage_format?.name();
        let has_checksums = report.integrity.as_ref().is_some_and(|one| one.checksums);
        let checksums = if has_checksums { "with" } else { "without" };
        Some(match resources.conversion_pending {
            true => format!("\nThe state file is still {format}, {checksums} page checksums; convert it with `flower compact` and a restart."),
            false => format!("\nThe state file is {format}, {checksums} page checksums."),
        })
    });
    format.into_iter().chain(disk).chain(memory).collect()
}

fn ratios(report: &Report) -> String {
    let now = &report.footprint;
    let stored = now.stored_bytes as f64;
    // With few rows, the ratios reflect only the size of an empty file.
    if now.stored_bytes < limits::MIB {
        return String::new();
    }
    let file = report.disk_bytes()[0] as f64 / stored;
    let resident = now
        .resident_bytes
        .map(|bytes| format!(", {:.2} bytes of memory", bytes as f64 / stored));
    format!(
        "\nEach stored byte takes {file:.2} bytes of disk{}.",
        resident.unwrap_or_default()
    )
}
