//! The table of absolute figures, which draws on several benchmarks.

use super::figures;
use crate::benchmarks::Name::{self, Allocator, Footprint, Garden, History, Table as Throughput};
use crate::benchmarks::footprint::{CATCH_UP, LOAD, LOOKUPS, RESTART, UPDATES};
use crate::options::spelling;
use crate::report::{Measurement, Metric, Results, number, tables::Table};

/// The benchmark, the start of the cases' names, the figure and the title of each row.
#[rustfmt::skip]
const ROWS: [(Name, &str, Metric, &str); 20] = [
    (Footprint, LOAD, Metric::ResidentMib, "Memory after loading, MiB"),
    (Footprint, UPDATES, Metric::PeakMib, "Peak memory after updates, MiB"),
    (Footprint, LOAD, Metric::DataMib, "State file, MiB"),
    (Footprint, LOAD, Metric::BytesPerOrder, "Bytes per order"),
    (Footprint, UPDATES, Metric::CallsPerSecond, "Cold updates/s"),
    (Footprint, UPDATES, Metric::P99Ms, "Cold update p99, ms"),
    (Footprint, LOOKUPS, Metric::P50Ms, "Cold lookup p50, ms"),
    (Footprint, RESTART, Metric::Seconds, "Restart after SIGKILL, s"),
    (Footprint, CATCH_UP, Metric::Seconds, "Catch-up of a new member, s"),
    (Footprint, CATCH_UP, Metric::PeakMib, "Its peak memory, MiB"),
    (Garden, "main", Metric::CallsPerSecond, "Calls/s"),
    (Garden, "main", Metric::P50Ms, "p50, ms"),
    (Garden, "main", Metric::P99Ms, "p99, ms"),
    (History, "", Metric::P50Ms, "Append p50, ms"),
    (History, "", Metric::LogicalBytesPerCall, "Record bytes per append"),
    (Allocator, "write", Metric::CallsPerSecond, "Writes/s"),
    (Allocator, "read", Metric::CallsPerSecond, "Uncached reads/s"),
    (Allocator, "idle", Metric::ResidentMib, "Idle memory, MiB"),
    (Allocator, "write", Metric::ResidentMib, "Memory under writes, MiB"),
    (Throughput, "idle-single", Metric::WakeupsPerSecond, "Idle wake-ups/s of a single node"),
];

/// The size or configuration that distinguishes the measurements of a row.
fn variant(name: Name, measured: &Measurement) -> Option<&str> {
    match name {
        Footprint | History => measured.case.rsplit(", ").next(),
        Allocator => measured.system.rsplit(", ").next(),
        _ => None,
    }
}

/// The rows that were measured. Those with the same variants share a heading.
pub fn table(results: &Results) -> String {
    let mut table = Table::new(["Figure", "Result"], 1);
    let mut heading = None;
    for (name, case, metric, title) in ROWS {
        let mut variants = Vec::new();
        let mut values = Vec::new();
        for measured in figures(results, name) {
            if measured.case.starts_with(case)
                && let Some(value) = measured.get(metric)
            {
                variants.extend(variant(name, measured));
                values.push(number(value));
            }
        }
        if values.is_empty() {
            continue;
        }
        let current = (name, variants.join(" / "));
        if heading.as_ref() != Some(&current) {
            table.push(&[&format!("**`{}`**", spelling(&name)), &current.1], &[]);
            heading = Some(current);
        }
        table.push(&[title, &values.join(" / ")], &[]);
    }
    table.text()
}
