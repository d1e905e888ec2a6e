//! `flower footprint`: a node's memory and disk use, compared with its plan.

use flower_api::{
    admin::AdminApi,
    limits,
    report::{Footprint, Report},
    sizing::MemoryPlan,
};
use serde_json::json;

use super::{AdminTarget, Failure, Output, print, progress::with_spinner};

pub(super) async fn footprint(at: AdminTarget, output: Output) -> Result<(), Failure> {
    let (client, at) = at.client()?;
    let report = with_spinner("querying the node", client.report(&at)).await?;
    match output {
        Output::Json => print::json(
            &json!({ "footprint": report.footprint, "disk": report.disk, "capacity": report.capacity, "resources": report.resources, "recommendedBytes": recommended_bytes(&report) }),
        ),
        Output::Text => {
            print::line(text(&report));
            Ok(())
        }
    }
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
            plan(|p| p.log_bytes),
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
    let disk = [
        ("state.redb", print::bytes(now.state_file_bytes)),
        ("raft.redb", print::bytes(now.log_file_bytes)),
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
    text + &ratios(now) + &outlook(report)
}

/// The figure of `kubectl flower size`. The report's own is for autoscaling, and never falls, but
/// older nodes have no other.
fn recommended_bytes(report: &Report) -> Option<u64> {
    match (report.resources).and_then(|resources| resources.memory_advice) {
        Some(advice) => Some(advice.recommended_bytes()),
        None => report.capacity.as_ref()?.recommended_memory_bytes,
    }
}

/// The disk forecast and the memory recommendation, once the node has them.
fn outlook(report: &Report) -> String {
    let capacity = report.capacity.clone().unwrap_or_default();
    let disk = capacity
        .forecast
        .map(|forecast| match forecast.seconds_until_full {
            Some(seconds) => format!(
                "\nAt the rate of the last {} min, the volume would be full in {:.1} days.",
                forecast.measured_seconds.div_ceil(60),
                seconds as f64 / 86_400.0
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

fn ratios(now: &Footprint) -> String {
    let stored = now.stored_bytes as f64;
    // With few rows, the ratios reflect only the size of an empty file.
    if now.stored_bytes < limits::MIB {
        return String::new();
    }
    let file = now.state_file_bytes as f64 / stored;
    let resident = now
        .resident_bytes
        .map(|bytes| format!(", {:.2} bytes of memory", bytes as f64 / stored));
    format!(
        "\n\nEach stored byte takes {file:.2} bytes of disk{}.",
        resident.unwrap_or_default()
    )
}
