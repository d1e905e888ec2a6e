//! The report's tables, independent of the output format.

use crate::garden::audit::Audit;
use crate::garden::results::{Garden, GroupResult, Run};
use crate::garden::{DIRECT, ONE_GROUP, PROXIED};
use crate::report::{Metric, Report, find, number, tables};
use crate::systems::System;

/// The load and the CPU utilization that the sizing estimate assumes.
const SIZING_CALLS: f64 = 100_000.0;
const SIZING_UTILIZATION: f64 = 0.6;

/// A table with its explanation.
pub struct Section {
    /// The heading.
    pub title: &'static str,
    /// How to read the table.
    pub note: &'static str,
    /// The column headings, then the body.
    pub rows: Vec<Vec<String>>,
    /// The number of leading columns that are not figures.
    pub text_columns: usize,
}

impl Section {
    /// `headings` are separated by `|`.
    fn new(
        title: &'static str,
        note: &'static str,
        headings: &str,
        body: impl IntoIterator<Item = Vec<String>>,
    ) -> Self {
        let mut rows = vec![headings.split('|').map(String::from).collect()];
        rows.extend(body);
        Self {
            title,
            note,
            rows,
            text_columns: 1,
        }
    }

    fn text_columns(self, text_columns: usize) -> Self {
        Self {
            text_columns,
            ..self
        }
    }

    /// Whether anything was measured for it.
    pub fn has_rows(&self) -> bool {
        self.rows.len() > 1
    }
}

/// A count with thousands separators.
pub fn count(value: u64) -> String {
    number(value as f64)
}

/// A figure that may be unavailable.
pub fn figure(value: Option<f64>) -> String {
    value.map_or("n/a".into(), number)
}

/// The result of an audit.
pub fn verdict(violations: u64) -> String {
    if violations == 0 { "Passed" } else { "Failed" }.into()
}

fn by_group(run: &Run, cells: impl Fn(&GroupResult) -> Option<Vec<String>>) -> Vec<Vec<String>> {
    let row = |(index, group): (usize, _)| Some([vec![index.to_string()], cells(group)?].concat());
    run.groups.iter().enumerate().filter_map(row).collect()
}

/// The requirements and goals.
pub fn targets(report: &Report) -> Section {
    Section {
        title: "Targets",
        note: "Ratios compare runs of this report, on the same machine.",
        rows: tables::check_rows(&report.checks),
        text_columns: 5,
    }
}

/// All runs side by side.
pub fn comparison(report: &Report) -> Section {
    Section {
        title: "Comparison",
        note: "Only the main run kills leaders; mutation p99 and timer lateness exclude those failovers. \
               Direct calls go to the tenant's group, and proxied calls to any node. The one-group run has \
               the same tenants and customers in total. The key-value runs replace the pizza application \
               with plain gets and puts in the same mix.",
        rows: tables::detail_rows(&report.measurements),
        text_columns: 2,
    }
}

/// Cores for a given load, from the measured cost of a call.
pub fn sizing(report: &Report) -> Section {
    let row = |case: &str| {
        let rate = find(
            &report.measurements,
            case,
            System::Flower,
            Metric::CallsPerCoreSecond,
        )?;
        let cores = (SIZING_CALLS / rate / SIZING_UTILIZATION).ceil();
        Some(vec![case.into(), number(1e6 / rate), number(cores)])
    };
    let note = "All nodes and the driver share one machine, so these runs cannot show scaling across machines. \
                The estimate extrapolates the CPU time per call, summed over all replicas. It assumes similar \
                cores and batch sizes, evenly loaded groups, and no disk or network limit.";
    let headings = format!(
        "Run|Server µs/call|Cores for {} calls/s at {}% utilization",
        number(SIZING_CALLS),
        number(SIZING_UTILIZATION * 100.0)
    );
    Section::new(
        "Sizing estimate",
        note,
        &headings,
        [ONE_GROUP, DIRECT, PROXIED].into_iter().filter_map(row),
    )
}

/// The total and its window.
pub fn goodput(run: &Run) -> Section {
    let intervals = || run.groups.iter().map(|group| group.calls.interval);
    let last_start = intervals().map(|(from, _)| from).fold(0.0, f64::max);
    let first_end = intervals().map(|(_, to)| to).fold(f64::MAX, f64::min);
    let reads = 100.0 * run.calls.reads.samples as f64 / run.calls.all.samples.max(1) as f64;
    let skew = (last_start - run.calls.interval.0) * 1e3;
    let row = [
        run.calls.goodput,
        run.seconds(),
        (first_end - last_start).max(0.0),
        skew,
        reads,
        100.0 - reads,
    ];
    let note = "Successful customer calls divided by the union of the groups' load intervals, including calls \
                in flight at the end. Retries, replays, couriers, warm-up and drain do not count.";
    let headings = "Calls/s|Union window s|Shared overlap s|Start skew ms|Reads %|Mutations %";
    Section::new("Goodput", note, headings, [row.map(number).to_vec()]).text_columns(0)
}

/// Each group's outcome.
pub fn groups(run: &Run) -> Section {
    let rows = by_group(
        run,
        |GroupResult {
             tenants,
             calls,
             audits,
             orders,
             ..
         }| {
            let tenants = match &tenants[..] {
                [first, _, .., last] => format!("{first} to {last}"),
                few => few.join(", "),
            };
            let delivered = format!("{} / {}", orders.delivery.samples, orders.count);
            Some(vec![
                tenants,
                verdict(audits.violations()),
                number(calls.goodput),
                count(calls.completed),
                count(calls.failed),
                figure(calls.all.p99),
                delivered,
            ])
        },
    );
    let note = "Each group's rate uses its own interval, so the rates need not add up to the total. No transaction spans tenants.";
    Section::new(
        "Groups",
        note,
        "Group|Tenants|Audits|Calls/s|Completed|Failed|p99 ms|Delivered",
        rows,
    )
    .text_columns(3)
}

/// The merged distributions.
pub fn latency(run: &Run) -> Section {
    let rows = [
        ("All customer calls", run.calls.all),
        ("Reads", run.calls.reads),
        ("Mutations", run.calls.mutations),
        ("Mutations outside failovers", run.calls.steady_mutations),
        ("Timer lateness", run.orders.lateness),
        (
            "Timer lateness outside failovers",
            run.orders.steady_lateness,
        ),
        ("Order to delivery", run.orders.delivery),
    ];
    let rows = rows.map(|(name, of)| {
        vec![
            name.into(),
            count(of.samples),
            figure(of.p50),
            figure(of.p95),
            figure(of.p99),
            figure(of.max),
        ]
    });
    let note = "Percentiles come from the merged histograms of all groups and are accurate to 0.1%. A call's latency includes its retries.";
    Section::new(
        "Latency",
        note,
        "Population|Samples|p50 ms|p95 ms|p99 ms|Maximum ms",
        rows,
    )
}

/// The leader kills.
pub fn recovery(run: &Run) -> Section {
    let rows = by_group(run, |group| {
        let kill = group.failover.as_ref()?;
        let leaders = format!("{} → {}", kill.old_leader, kill.new_leader);
        Some(vec![
            number(kill.at_seconds),
            leaders,
            count(kill.serving_ms),
            count(kill.caught_up_ms),
        ])
    });
    let note = "Both durations start at the SIGKILL and are found by polling. A group is serving once a \
                linearizable read succeeds; the killed node is then restarted.";
    Section::new(
        "Recovery",
        note,
        "Group|Killed at s|Leader|Serving ms|Caught up ms",
        rows,
    )
}

/// Deliveries and timers by group.
pub fn orders(run: &Run) -> Section {
    let rows = by_group(run, |GroupResult { orders, .. }| {
        let (delivery, lateness) = (orders.delivery, orders.lateness);
        let counts = [orders.count, orders.pizzas, lateness.samples].map(count);
        let times = [
            lateness.p95,
            lateness.p99,
            delivery.p50,
            delivery.p95,
            delivery.p99,
        ]
        .map(figure);
        Some(counts.into_iter().chain(times).collect())
    });
    let note = "Times are in milliseconds and include failovers and the drain. Lateness runs from a timer's due time to its \
                handler's timestamp. Delivery includes baking, queueing and abandoned leases.";
    let headings = "Group|Orders|Pizzas|Timers|Lateness p95|Lateness p99|Delivery p50|Delivery p95|Delivery p99";
    Section::new("Orders and timers", note, headings, rows)
}

/// The couriers' calls and the safety probes.
pub fn probes(run: &Run) -> Section {
    let rows = by_group(
        run,
        |GroupResult {
             counters, audits, ..
         }| {
            let counts = [
                counters.claims,
                counters.empty_claims,
                counters.abandoned,
                audits.checks(Audit::Leases),
                counters.lost_leases,
                audits.checks(Audit::Replays),
            ];
            Some(counts.map(count).to_vec())
        },
    );
    let note = "An abandoned lease is tried again after its message has been reclaimed. A lost lease expired before the courier could deliver.";
    Section::new(
        "Leases and replays",
        note,
        "Group|Claims|Empty claims|Abandoned|Stale-lease checks|Lost leases|Replay checks",
        rows,
    )
}

/// The invariants.
pub fn audits(run: &Run) -> Section {
    let rows = run.audits.0.iter().map(|(audit, found)| {
        vec![
            format!("{audit:?}"),
            audit.describe().into(),
            verdict(found.violations),
            count(found.checks),
            count(found.violations),
        ]
    });
    let note = "The driver checks every response, and finally compares linearizable reads of each tenant with its own record of acknowledged calls.";
    Section::new(
        "Audits",
        note,
        "Audit|Invariant|Result|Checks|Violations",
        rows,
    )
    .text_columns(3)
}

/// CPU, memory and disk.
pub fn resources(run: &Run) -> Section {
    let cores = |cpu: f64| (run.seconds() > 0.0).then(|| cpu / run.seconds());
    let mut rows = by_group(run, |group| {
        let used = group.resources.as_ref()?;
        let peaks = || used.peak_mib.iter().copied();
        Some(
            [
                cores(used.cpu_seconds),
                Some(peaks().sum()),
                peaks().reduce(f64::max),
                Some(used.disk_mib),
            ]
            .map(figure)
            .to_vec(),
        )
    });
    let driver = [
        cores(run.driver_cpu_seconds),
        run.driver_peak_mib,
        run.driver_peak_mib,
        None,
    ];
    rows.push(
        ["Driver".into()]
            .into_iter()
            .chain(driver.map(figure))
            .collect(),
    );
    let note = "Cores are averaged over the window. Memory is each process's peak resident size; the peaks need not \
                coincide. The servers of an existing cluster are not measured.";
    Section::new(
        "CPU, memory and disk",
        note,
        "Group|Cores|Sum of peaks MiB|Largest peak MiB|Disk MiB",
        rows,
    )
}

/// Requests by address.
pub fn routing(run: &Run) -> Section {
    let rows = run.nodes.iter().map(|node| {
        vec![
            node.address.clone(),
            count(node.attempts),
            count(node.proxied),
            count(node.failures),
        ]
    });
    let note = "All requests from setup to audit, in group order. A temporary error is retried on the next node.";
    Section::new(
        "Routing",
        note,
        "Address|Requests|Proxied|Temporary errors",
        rows,
    )
}

/// Everything needed to repeat the main run.
pub fn settings(report: &Report, garden: &Garden) -> Section {
    let facts = [
        ("Command", report.command.clone()),
        ("Machine", report.machine.clone()),
        ("Versions", report.versions.join(", ")),
    ];
    let facts = facts
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| vec![name.into(), value]);
    let hashes = garden
        .hashes
        .iter()
        .map(|[name, hash]| vec![format!("{name} SHA-256"), hash.clone()]);
    let flags = garden.main.settings.flags().into_iter().map(Vec::from);
    let note = "Calls use HTTP/2. Nodes that the benchmark starts have default settings, except for --env flags in the command.";
    Section::new(
        "Settings",
        note,
        "Setting|Value",
        facts.chain(hashes).chain(flags),
    )
    .text_columns(2)
}
