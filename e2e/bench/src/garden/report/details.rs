//! The tables and charts of one run.

use crate::garden::audit::Audit;
use crate::garden::results::Run;
use crate::report::{html::Html, number, tables::Table};

/// Adds the sections of a run.
pub fn add(html: &mut Html, run: &Run) {
    let sections = [
        goodput, groups, latency, recovery, orders, probes, audits, resources, routing,
    ];
    for section in sections {
        section(html, run);
    }
}

/// A table whose headings are separated by `|`.
fn table(headings: &str, text_columns: usize) -> Table {
    Table::new(headings.split('|'), text_columns)
}

fn count(value: u64) -> Option<f64> {
    Some(value as f64)
}

fn verdict(violations: u64) -> &'static str {
    if violations == 0 { "Passed" } else { "Failed" }
}

fn goodput(html: &mut Html, run: &Run) {
    let intervals = || run.groups.iter().map(|group| group.calls.interval);
    let last_start = intervals().map(|(from, _)| from).fold(0.0, f64::max);
    let first_end = intervals().map(|(_, to)| to).fold(f64::MAX, f64::min);
    let overlap = (first_end - last_start).max(0.0);
    let skew = (last_start - run.calls.interval.0) * 1e3;
    let reads = 100.0 * run.calls.reads.samples as f64 / run.calls.all.samples.max(1) as f64;
    let headings = "Calls/s|Union window s|Shared overlap s|Start skew ms|Reads %";
    let mut table = table(headings, 0);
    let figures = [run.calls.goodput, run.seconds(), overlap, skew, reads];
    table.push(&[], &figures.map(Some));
    let note = "Successful customer calls divided by the union of the groups' load intervals, including calls \
                in flight at the end. Retries, replays, couriers, warm-up and drain do not count.";
    html.section("Goodput", note, &table);

    let second = |at: usize| {
        let mut kills = run.groups.iter().flat_map(|group| &group.failover);
        let in_failover = kills.any(|kill| {
            let end = kill.at_seconds + kill.caught_up_ms as f64 / 1e3;
            (kill.at_seconds.floor()..end).contains(&(at as f64))
        });
        (run.timeline.get(at).copied().unwrap_or(0), in_failover)
    };
    let seconds = Vec::from_iter((0..run.settings.duration as usize).map(second));
    let caption = "Successful calls in each second, with any failovers in orange.";
    html.timeline(caption, &seconds);
}

fn groups(html: &mut Html, run: &Run) {
    let headings = "Group|Tenants|Audits|Calls/s|Completed|Failed|p99 ms";
    let mut table = table(headings, 3);
    for (index, group) in run.groups.iter().enumerate() {
        let tenants = match &group.tenants[..] {
            [first, _, .., last] => format!("{first} to {last}"),
            few => few.join(", "),
        };
        let (calls, verdict) = (&group.calls, verdict(group.audits.violations()));
        let [completed, failed] = [calls.completed, calls.failed].map(count);
        let figures = [Some(calls.goodput), completed, failed, calls.all.p99];
        table.push(&[&index.to_string(), &tenants, verdict], &figures);
    }
    let note = "Each group's rate uses its own interval, so the rates need not add up to the total. No transaction spans tenants.";
    html.section("Groups", note, &table);
}

fn latency(html: &mut Html, run: &Run) {
    let Run { calls, orders, .. } = run;
    let mut table = table("Population|Samples|p50 ms|p95 ms|p99 ms|Maximum ms", 1);
    for (name, of) in [
        ("All customer calls", calls.all),
        ("Reads", calls.reads),
        ("Mutations", calls.mutations),
        ("Mutations outside failovers", calls.steady_mutations),
        ("Timer lateness", orders.lateness),
        ("Timer lateness outside failovers", orders.steady_lateness),
        ("Order to delivery", orders.delivery),
    ] {
        let figures = [count(of.samples), of.p50, of.p95, of.p99, of.max];
        table.push(&[name], &figures);
    }
    let note = "Percentiles come from the merged histograms of all groups and are accurate to 0.1%. A call's latency includes its retries.";
    html.section("Latency", note, &table);
    let bucket = |&(bound, calls): &(f64, u64)| (format!("< {} ms", number(bound)), calls);
    let buckets = Vec::from_iter(run.histogram.iter().map(bucket));
    html.bars("Customer calls by latency.", &buckets);
}

fn recovery(html: &mut Html, run: &Run) {
    let mut table = table("Group|Leader|Killed at s|Serving ms|Caught up ms", 2);
    for (index, group) in run.groups.iter().enumerate() {
        if let Some(kill) = &group.failover {
            let leaders = format!("{} → {}", kill.old_leader, kill.new_leader);
            let [serving, caught_up] = [kill.serving_ms, kill.caught_up_ms].map(count);
            let figures = [Some(kill.at_seconds), serving, caught_up];
            table.push(&[&index.to_string(), &leaders], &figures);
        }
    }
    let note = "Both durations start at the SIGKILL and are found by polling. A group is serving once a \
                linearizable read succeeds; the killed node is then restarted.";
    html.section("Recovery", note, &table);
}

fn orders(html: &mut Html, run: &Run) {
    let headings = "Group|Orders|Pizzas|Timers|Delivered|Lateness p95|Lateness p99|Delivery p50|Delivery p95|Delivery p99";
    let mut table = table(headings, 1);
    for (index, orders) in run.groups.iter().map(|group| &group.orders).enumerate() {
        let (late, delivery) = (orders.lateness, orders.delivery);
        let counts = [orders.count, orders.pizzas, late.samples, delivery.samples].map(count);
        let times = [late.p95, late.p99, delivery.p50, delivery.p95, delivery.p99];
        table.push(&[&index.to_string()], &[&counts[..], &times].concat());
    }
    let note = "Times are in milliseconds and include failovers and the drain. Lateness runs from a timer's due time to its \
                handler's timestamp. Delivery includes baking, queueing and abandoned leases.";
    html.section("Orders and timers", note, &table);
}

fn probes(html: &mut Html, run: &Run) {
    let headings =
        "Group|Claims|Empty claims|Abandoned|Stale-lease checks|Lost leases|Replay checks";
    let mut table = table(headings, 1);
    for (index, group) in run.groups.iter().enumerate() {
        let counts = [
            group.counters.claims,
            group.counters.empty_claims,
            group.counters.abandoned,
            group.audits.checks(Audit::Leases),
            group.counters.lost_leases,
            group.audits.checks(Audit::Replays),
        ];
        table.push(&[&index.to_string()], &counts.map(count));
    }
    let note = "An abandoned lease is tried again after its message has been reclaimed. A lost lease expired before the courier could deliver.";
    html.section("Leases and replays", note, &table);
}

fn audits(html: &mut Html, run: &Run) {
    let mut table = table("Audit|Invariant|Result|Checks|Violations", 3);
    for (audit, found) in &run.audits.0 {
        let name = format!("{audit:?}");
        let texts = [&name, audit.describe(), verdict(found.violations)];
        table.push(&texts, &[found.checks, found.violations].map(count));
    }
    let note = "The driver checks every response, and finally compares linearizable reads of each tenant with its own record of acknowledged calls.";
    html.section("Audits", note, &table);
}

fn resources(html: &mut Html, run: &Run) {
    let cores = |cpu: f64| (run.seconds() > 0.0).then(|| cpu / run.seconds());
    let mut table = table("Group|Cores|Sum of peaks MiB|Largest peak MiB|Disk MiB", 1);
    for (index, group) in run.groups.iter().enumerate() {
        if let Some(used) = &group.resources {
            let sum = Some(used.peak_mib.iter().sum());
            let largest = used.peak_mib.iter().copied().reduce(f64::max);
            let figures = [cores(used.cpu_seconds), sum, largest, Some(used.disk_mib)];
            table.push(&[&index.to_string()], &figures);
        }
    }
    let (driver, peak) = (cores(run.driver_cpu_seconds), run.driver_peak_mib);
    table.push(&["Driver"], &[driver, peak, peak, None]);
    let note = "Cores are averaged over the window. Memory is each process's peak resident size; the peaks need not \
                coincide. The servers of an existing cluster are not measured.";
    html.section("CPU, memory and disk", note, &table);
}

fn routing(html: &mut Html, run: &Run) {
    let mut table = table("Address|Requests|Proxied|Temporary errors", 1);
    for node in &run.nodes {
        let counts = [node.attempts, node.proxied, node.failures];
        table.push(&[&node.address], &counts.map(count));
    }
    let note = "All requests from setup to audit, in group order. A temporary error is retried on the next node.";
    html.section("Routing", note, &table);
}
