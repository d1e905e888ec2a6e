//! The JSON and HTML forms of the results.

mod details;

use anyhow::{Context, Result};

use super::results::{Garden, Run};
use super::settings::{Consistency, Target};
use super::{DIRECT, ONE_GROUP, PROXIED};
use crate::options::spelling;
use crate::report::tables::{self, Table};
use crate::report::{Metric, Report, find, html::Html};
use crate::systems::System;

/// Writes the files named by `--json` and `--html`.
pub fn write(report: &Report, garden: &Garden, target: &Target) -> Result<()> {
    let json = serde_json::to_string_pretty(report)? + "\n";
    for (path, contents) in [(&target.json, json), (&target.html, page(report, garden))] {
        let directory = path.parent().map_or(Ok(()), std::fs::create_dir_all);
        directory
            .and_then(|()| std::fs::write(path, contents))
            .with_context(|| format!("cannot write {}", path.display()))?;
        eprintln!("  wrote {}", path.display());
    }
    Ok(())
}

fn page(report: &Report, garden: &Garden) -> String {
    let mut html = Html::default();
    describe(&mut html, &garden.main);
    let (errors, missed) = (garden.errors(), report.failures());
    let (class, status, reasons) = match (errors.is_empty(), missed.is_empty()) {
        (false, _) => ("status bad", "Failed", errors),
        (true, false) => ("status bad", "Audits passed, targets missed", missed),
        (true, true) => ("status good", "Passed", missed),
    };
    html.text("p", class, status);
    for reason in reasons {
        html.text("p", "bad", &reason);
    }
    let note = "Ratios compare runs of this report, on the same machine.";
    html.section("Targets", note, &tables::checks(&report.checks));
    let note = "Only the main run kills leaders; mutation p99 and timer lateness exclude those failovers. \
                Direct calls go to the tenant's group, and proxied calls to any node. The one-group run has \
                the same tenants and customers in total. The key-value runs replace the pizza application \
                with plain gets and puts in the same mix.";
    let comparison = tables::measurements(&report.measurements);
    html.section("Comparison", note, &comparison);
    details::add(&mut html, &garden.main);
    sizing(&mut html, report);
    settings(&mut html, report, garden);
    for run in &garden.comparisons {
        html.nest("details", "", |html| {
            let summary = format!("One round of the comparison run: {}", run.name);
            html.text("summary", "", &summary);
            details::add(html, run);
        });
    }
    html.document("Flower garden benchmark")
}

fn describe(html: &mut Html, run: &Run) {
    let settings = &run.settings;
    let replicas = match run.groups.iter().any(|group| group.resources.is_some()) {
        true => format!("Replicas per group: {}", settings.nodes),
        false => "Existing cluster".into(),
    };
    let text = format!(
        "Groups: {} · {replicas} · Tenants: {} · Customers: {} · Routing: {} · {} s from {}",
        settings.groups,
        settings.groups * settings.tenants,
        settings.customers(),
        spelling(&settings.routing),
        settings.duration,
        run.started,
    );
    html.text("p", "", &text);
    if settings.read_consistency == Consistency::Local {
        let text = "Customer reads are replica-local: each sees one consistent state, which may lag. \
                    These figures do not describe linearizable reads.";
        html.text("p", "", text);
    }
}

fn sizing(html: &mut Html, report: &Report) {
    let cores = "Cores for 100,000 calls/s at 60% utilization";
    let mut table = Table::new(["Run", "Server µs/call", cores], 1);
    for case in [ONE_GROUP, DIRECT, PROXIED] {
        let metric = Metric::CallsPerCoreSecond;
        if let Some(rate) = find(&report.measurements, case, System::Flower, metric) {
            let cores = (100_000.0 / rate / 0.6).ceil();
            table.push(&[case], &[Some(1e6 / rate), Some(cores)]);
        }
    }
    let note = "All nodes and the driver share one machine, so these runs cannot show scaling across machines. \
                The estimate extrapolates the CPU time per call, summed over all replicas. It assumes similar \
                cores and batch sizes, evenly loaded groups, and no disk or network limit.";
    html.section("Sizing estimate", note, &table);
}

fn settings(html: &mut Html, report: &Report, garden: &Garden) {
    let mut table = Table::new(["Setting", "Value"], 2);
    table.push(&["Command", &report.command], &[]);
    table.push(&["Machine", &report.machine], &[]);
    if !report.versions.is_empty() {
        table.push(&["Versions", &report.versions.join(", ")], &[]);
    }
    for [name, hash] in &garden.hashes {
        table.push(&[&format!("{name} SHA-256"), hash], &[]);
    }
    for [flag, value] in garden.main.settings.flags() {
        table.push(&[&flag, &value], &[]);
    }
    let note = "Calls use HTTP/2. Nodes that the benchmark starts have default settings, except for --env flags in the command.";
    html.section("Settings", note, &table);
}
