//! Generates a Markdown report from recorded runs, and states whether each goal is met.

use std::fmt::Write as _;

use crate::run::{BESIDE, Class, Mutation, Run, Start};

/// Storage goals per order: keys, and bytes of keys and JSON.
const GOAL_KEYS: f64 = 21.0;
const GOAL_BYTES: f64 = 2_437.0;

const HEAD: &str = "# Footprint\n\n\
     This benchmark measures the disk space, memory and time used per order. Each order has its \
     own customer (215 bytes of JSON), three lines, a derived subtotal and a materialized total \
     (`node/bench/src/workload.js`). Data is loaded through the production evaluator and store \
     in one process, with a receipt per mutation and without networking or replication.\n\n\
     To reproduce this page, save `flower bench footprint --orders N --output json` for each \
     size, and pass the files to `flower-bench page`.\n";

/// A table: heading row, then rows.
fn table(out: &mut String, head: &[String], rows: &[Vec<String>]) {
    let line = |cells: &[String]| format!("| {} |\n", cells.join(" | "));
    out.push_str(&line(head));
    let rule: Vec<String> = (0..head.len())
        .map(|at| if at == 0 { "---" } else { "---:" }.to_owned())
        .collect();
    out.push_str(&line(&rule));
    for row in rows {
        out.push_str(&line(row));
    }
}

fn head(first: &str, runs: &[Run]) -> Vec<String> {
    let sizes = runs
        .iter()
        .map(|run| format!("{} orders", grouped(run.orders)));
    std::iter::once(first.to_owned()).chain(sizes).collect()
}

/// Formats a number with thousands separators.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

fn row(name: impl Into<String>, runs: &[Run], of: impl Fn(&Run) -> String) -> Vec<String> {
    std::iter::once(name.into())
        .chain(runs.iter().map(of))
        .collect()
}

fn each(run: &Run, bytes: i64) -> String {
    format!("{:.0}", bytes as f64 / run.orders as f64)
}

fn class<'a>(run: &'a Run, name: &str) -> Option<&'a Class> {
    run.sizes.iter().find(|class| class.class == name)
}

/// The key classes that belong to orders, excluding receipts and one-off metadata.
fn of_orders(run: &Run) -> impl Iterator<Item = &Class> {
    let others = ["receipts", "application and marks"];
    run.sizes
        .iter()
        .filter(move |c| !others.contains(&&c.class[..]))
}

fn keys(run: &Run) -> f64 {
    of_orders(run).map(|c| c.keys).sum::<u64>() as f64 / run.orders as f64
}

fn bytes(run: &Run) -> f64 {
    let all = of_orders(run).map(|c| c.key_bytes + c.value_bytes);
    all.sum::<u64>() as f64 / run.orders as f64
}

/// The page for these runs, smallest first.
pub fn page(runs: &[Run]) -> String {
    let mut out = HEAD.to_owned();
    machine(&mut out, runs);
    stored(&mut out, runs);
    heap(&mut out, runs);
    starts(&mut out, runs);
    reads(&mut out, runs);
    mutations(&mut out, runs);
    goals(&mut out, runs);
    out
}

fn machine(out: &mut String, runs: &[Run]) {
    let mut seen = Vec::new();
    for run in runs {
        let m = &run.machine;
        let line = format!(
            "{} cores, {} GiB of memory, {} on {}; {}; commit {}",
            m.cores, m.memory_gib, m.system, m.architecture, run.build, run.commit
        );
        if !seen.contains(&line) {
            let _ = writeln!(out, "\n- {line}");
            seen.push(line);
        }
    }
    out.push_str(
        "\n\
         Each size was run once. Key, byte and operation counts are deterministic; times depend \
         on the machine. Reads and mutations are measured in thread CPU time (user and system), \
         because the machine was shared. Startup and log times are wall-clock times.\n",
    );
}

/// The display name of a key class.
fn label(class: &str) -> &str {
    match class {
        "application and marks" => "application and metadata",
        "cells beside no row" => "cells not attached to a row",
        "reader records" => "reverse dependencies",
        other => other,
    }
}

fn stored(out: &mut String, runs: &[Run]) {
    out.push_str(
        "\n\
         ## Storage\n\n\
         Key and value bytes per order, with keys per order in parentheses. Values exclude their \
         eight-byte version prefix.\n\n",
    );
    let Some(last) = runs.last() else { return };
    let mut rows: Vec<Vec<String>> = last
        .sizes
        .iter()
        .map(|c| {
            row(label(&c.class), runs, |run| match class(run, &c.class) {
                None => "-".into(),
                Some(class) => {
                    let count = run.orders as f64;
                    let sum = (class.key_bytes + class.value_bytes) as f64 / count;
                    format!("{sum:.0} ({:.2})", class.keys as f64 / count)
                }
            })
        })
        .collect();
    rows.push(row("**total per order**", runs, |run| {
        format!("**{:.0} ({:.2})**", bytes(run), keys(run))
    }));
    rows.push(row("`state.redb` after seeding", runs, |run| {
        each(run, run.file_bytes as i64)
    }));
    table(out, &head("bytes (keys) per order", runs), &rows);
    out.push_str(
        "\n\
         A cell stores its root flag, height and dependencies under one key. The file is larger \
         than the data because it contains partly filled pages and free pages awaiting reuse.\n",
    );
}

fn heap(out: &mut String, runs: &[Run]) {
    out.push_str(
        "\n\
         ## Heap\n\n\
         Live bytes, measured with a counting allocator. The page cache is limited to 8 MiB and \
         the value cache to 4 MiB, so the data fills both at every size.\n\n",
    );
    let rows = [
        row("both files open", runs, |r| {
            grouped(r.heap.opened.max(0) as u64)
        }),
        row("application loaded", runs, |r| {
            grouped(r.heap.application.max(0) as u64)
        }),
        row("page cache after a full scan", runs, |r| {
            grouped(r.heap.page_cache)
        }),
        row("value cache after a full scan", runs, |r| {
            grouped(r.heap.value_cache)
        }),
        row("**total excluding caches**", runs, |r| {
            format!("**{}**", grouped(r.heap.rest.max(0) as u64))
        }),
        row("for comparison: an in-memory map, per order", runs, |r| {
            each(r, r.heap.map)
        }),
    ];
    table(out, &head("bytes", runs), &rows);
    out.push_str(
        "\n\
         The total is the live heap minus the sizes that the caches report. The value cache \
         estimates its size, so the total is accurate to about one megabyte.\n",
    );
}

fn starts(out: &mut String, runs: &[Run]) {
    out.push_str(
        "\n\
         ## Startup\n\n\
         Milliseconds for one of five starts, the one with the median first mutation. Before a \
         cold start, both files are evicted from the operating system's cache. Each worker loads \
         the application once, regardless of data size. As on a node, a new leader's empty entry \
         is applied before the first mutation. The first mutation is CPU time; the other rows \
         are wall-clock time.\n\n",
    );
    let mut rows = Vec::new();
    for kind in ["cold", "warm"] {
        let of = |run: &Run, part: fn(&Start) -> f64| {
            let start = run.starts.iter().find(|start| start.kind == kind);
            start.map_or("-".into(), |start| format!("{:.2}", part(start)))
        };
        rows.push(row(format!("{kind}: open both files"), runs, |r| {
            of(r, |s| s.open_ms)
        }));
        rows.push(row(format!("{kind}: load the application"), runs, |r| {
            of(r, |s| s.load_ms)
        }));
        rows.push(row(format!("{kind}: first query"), runs, |r| {
            of(r, |s| s.query_ms)
        }));
        rows.push(row(format!("{kind}: first mutation"), runs, |r| {
            of(r, |s| s.mutation_ms)
        }));
    }
    table(out, &head("ms", runs), &rows);
}

fn reads(out: &mut String, runs: &[Run]) {
    out.push_str(
        "\n\
         ## Point reads\n\n\
         Nanoseconds per read, over 200,000 uniformly random reads of rows and cells after a \
         warm-up pass. The file is in the operating system's cache. `redb alone` means that the \
         value cache is disabled.\n\n",
    );
    let Some(last) = runs.last() else { return };
    let rows: Vec<Vec<String>> = last
        .reads
        .iter()
        .map(|read| {
            row(&*read.from, runs, |run| {
                let found = run.reads.iter().find(|other| other.from == read.from);
                found.map_or("-".into(), |found| format!("{:.0}", found.ns))
            })
        })
        .collect();
    table(out, &head("ns", runs), &rows);
}

fn mutation<'a>(run: &'a Run, name: &str, mib: u64) -> Option<&'a Mutation> {
    let mut all = run.mutations.iter();
    all.find(|m| m.mutation == name && m.page_cache_mib == mib)
}

fn mutations(out: &mut String, runs: &[Run]) {
    out.push_str(
        "\n\
         ## Single-order mutations\n\n\
         Microseconds to evaluate and apply a mutation: p50 and p99 of 400 mutations spread over \
         all orders. This excludes the log fsync, which depends on the disk and is shared by a \
         whole batch.\n\n",
    );
    let Some(last) = runs.last() else { return };
    let mut rows: Vec<Vec<String>> = last
        .mutations
        .iter()
        .map(|m| {
            let name = format!(
                "{}, page cache of {} MiB",
                m.mutation,
                grouped(m.page_cache_mib)
            );
            row(name, runs, |run| {
                mutation(run, &m.mutation, m.page_cache_mib)
                    .map_or("-".into(), |m| format!("{:.0} / {:.0}", m.p50, m.p99))
            })
        })
        .collect();
    rows.push(row(
        "batch of 500 creates, ms: first / last eighth of the load",
        runs,
        |r| format!("{:.0} / {:.0}", r.seeding_ms.0, r.seeding_ms.1),
    ));
    table(out, &head("µs, p50 / p99", runs), &rows);
    out.push_str("\nOperations per mutation, independent of the machine (mean of 50):\n\n");
    let rows: Vec<Vec<String>> = last
        .work
        .iter()
        .map(|work| {
            row(&*work.mutation, runs, |run| {
                let found = run
                    .work
                    .iter()
                    .find(|other| other.mutation == work.mutation);
                found.map_or("-".into(), |w| {
                    let (reads, cells) = (w.rows_read, w.cells);
                    format!(
                        "{reads} / {cells} / {} / {}",
                        w.keys_written, w.bytes_written
                    )
                })
            })
        })
        .collect();
    table(
        out,
        &head("reads / cells / keys written / bytes written", runs),
        &rows,
    );
}

/// One line of the goals.
fn goal(out: &mut String, met: bool, goal: &str, found: &str, reason: &str) {
    let verdict = if met { "met" } else { "**missed**" };
    let reason = if met { "" } else { reason };
    let _ = writeln!(out, "- {goal}: {found}; {verdict}.{reason}");
}

fn goals(out: &mut String, runs: &[Run]) {
    out.push_str("\n## Goals\n\n");
    let (Some(first), Some(last)) = (runs.first(), runs.last()) else {
        return;
    };
    let span = format!(
        "comparing {} with {} orders",
        grouped(last.orders),
        grouped(first.orders)
    );
    for before in &last.beside {
        let Some(m) = mutation(last, &before.mutation, before.page_cache_mib) else {
            continue;
        };
        let ratio = m.evaluate_p50 / before.evaluate_p50;
        let what = format!(
            "{} costs at most 1.1 times as much with {} orders as with {}",
            m.mutation,
            grouped(last.orders),
            grouped(BESIDE)
        );
        let found = format!(
            "{ratio:.2} (evaluation takes {:.0} versus {:.0} µs, including derived values; the \
             ratio is {:.2} including the write to the B-tree, which is one level deeper)",
            m.evaluate_p50,
            before.evaluate_p50,
            m.p50 / before.p50
        );
        goal(out, ratio <= 1.1, &what, &found, "");
    }
    let started = |kind| last.starts.iter().find(|start| start.kind == kind);
    let steady = mutation(last, "update", 64);
    if let (Some(warm), Some(cold), Some(steady)) = (started("warm"), started("cold"), steady) {
        let times = |start: &Start| start.mutation_ms * 1e3 / steady.p50;
        let ratio = times(warm);
        goal(
            out,
            ratio <= 3.0,
            "The first mutation after a restart costs at most 3 times as much as in steady state",
            &format!(
                "{ratio:.1} (an update after one query, warm start, {} orders; {:.1} after a \
                 cold start)",
                grouped(last.orders),
                times(cold)
            ),
            " redb's page cache is empty at startup, so pages are first read from the file. \
             Nothing is recomputed, scanned or verified.",
        );
    }
    heap_goal(out, first, last, &span);
    let (keys, bytes) = (keys(last), bytes(last));
    goal(
        out,
        keys <= GOAL_KEYS * 1.05 && bytes <= GOAL_BYTES * 1.05,
        "At most 21 keys and 2.4 KB of keys and values per order, within 5%",
        &format!("{keys:.2} keys, {bytes:.0} bytes"),
        " Reader records store the full keys of the target and the reader.",
    );
}

fn heap_goal(out: &mut String, first: &Run, last: &Run, span: &str) {
    // Each order comes with its customer and three lines.
    let more = 5.0 * (last.orders - first.orders).max(1) as f64;
    // Excludes the page cache, if the run recorded its size.
    let beyond = |run: &Run| run.heap.opened - run.heap.opened_pages.unwrap_or(0) as i64;
    let opened = (beyond(last) - beyond(first)) as f64 / more;
    let rest = (last.heap.rest - first.heap.rest) as f64 / more;
    let found = format!(
        "{opened:.2} extra bytes per row after opening both files and {rest:.2} after a full \
         scan, {span}. The remainder grows with file size: redb's free-page map uses about two \
         bits per 4 KiB page"
    );
    goal(
        out,
        opened < 0.5 && rest < 0.5,
        "No per-row heap outside the caches (0 bytes per row, rounded)",
        &found,
        "",
    );
}
