//! A backfill survives SIGKILL of the leader and then of its successor, at several points of its
//! progress. No write is refused meanwhile, and the independent reference evaluator agrees with
//! every cell at the end.

use std::{
    path::Path,
    process::{Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use flower_api::report::{BuildInfo, Report};

use crate::common::{
    Node, Process, eventually, flower,
    group::{form, leader, start, write_until},
    json,
};

/// Rows per call that fills the table.
const FILL_ROWS: u64 = 250;
/// Rows that are added before each backfill.
const ROUND_ROWS: u64 = 6 * FILL_ROWS;

const APP: &str = r#"
import { derived, mutation, query, t, table } from "@flower/sdk";
const parts = table("parts", { kind: t.int(), cents: t.int() }, { indexes: { byKind: ["kind"] } });
export const fill = mutation({ args: { from: t.int(), rows: t.int() } }, (tx, { from, rows }) => {
  for (let n = from; n < from + rows; n++) tx.parts.insert({ kind: n % 100, cents: n });
});
export const add = mutation({ args: {} }, (tx) => { tx.parts.insert({ kind: 1000, cents: 1 }); });
export const added = query({ args: {} }, (db) => db.parts.byKind.range({ kind: 1000 }).count());
"#;

/// Adds a derived value per part, which takes `work` iterations to compute.
fn priced(factor: u64, work: u64) -> String {
    format!(
        "{APP}
const price = derived('price', {{ part: t.id('parts') }}, t.int(), (db, {{ part }}) => {{
  let sum = 0;
  for (let n = 0; n < {work}; n++) sum = (sum * 31 + n) % 1000003;
  return db.parts.get(part).cents * {factor} + sum;
}}, {{ materialize: {{ each: parts }}, index: 'byValue' }});
export const prices = query({{ args: {{}} }}, (db) => db.price.byValue.range().count());
"
    )
}

fn hash(report: &Report) -> Option<&str> {
    Some(&report.deployment.as_ref()?.hash)
}

fn backfill(report: &Report) -> Option<&BuildInfo> {
    let deployment = report.deployment.as_ref()?;
    assert_eq!(deployment.failed_build, None);
    deployment.build.as_ref()
}

/// Waits until a backfill has passed `percent` of its rows, or has replaced the bundle `old`. The
/// time limit applies to each batch.
fn follow(node: &Node, old: &str, percent: u64) -> Report {
    let mut done = 0;
    loop {
        let report = node.report("the backfill advances", |report| match backfill(report) {
            Some(build) => build.done > done,
            None => hash(report).is_some_and(|hash| hash != old),
        });
        match backfill(&report) {
            Some(build) if build.done * 100 <= build.total * percent => done = build.done,
            _ => return report,
        }
    }
}

/// Kills the leader once the backfill has passed `percent`, and restarts it. Returns whether its
/// successor was seen to resume the backfill.
fn kill_leader(nodes: &mut [Node], old: &str, percent: u64) -> bool {
    let before = follow(&nodes[0], old, percent);
    let Some(seen) = backfill(&before) else {
        return false;
    };
    let killed = leader(nodes, &[0, 1, 2]);
    nodes[killed].kill();
    let next = leader(nodes, &[(killed + 1) % 3, (killed + 2) % 3]);
    let after = nodes[next].report("it has caught up", |report| {
        report.positions.applied > before.positions.applied && report.deployment.is_some()
    });
    nodes[killed].restart(&[]);
    nodes[killed].report("it is back", |report| report.ready);
    backfill(&after)
        .inspect(|build| assert!(build.done >= seen.done, "{seen} and then {build}"))
        .is_some()
}

/// Deploys `source` and kills a leader at each point of its backfill. Returns whether all these
/// kills interrupted it.
fn interrupt_backfill(nodes: &mut [Node], dir: &Path, source: &str, points: [u64; 2]) -> bool {
    let report = nodes[0].report("it has a bundle", |report| hash(report).is_some());
    let old = hash(&report).unwrap();
    let file = dir.join("app.js");
    std::fs::write(&file, source).unwrap();
    let admin = nodes[0].admin().0;
    let mut deploy = flower(&["deploy", file.to_str().unwrap(), "--admin-url", &admin]);
    let deploying = Process(deploy.stdout(Stdio::null()).spawn().unwrap());
    follow(&nodes[0], old, 0);
    // The backfill must not need its caller.
    drop(deploying);
    let interrupted = points.iter().all(|point| kill_leader(nodes, old, *point));
    for node in nodes {
        follow(node, old, 99);
        node.report("the backfill ends", |report| {
            backfill(report).is_none() && hash(report).is_some_and(|hash| hash != old)
        });
    }
    interrupted
}

fn backfill_survives(first_app: &str, points: [u64; 2]) {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start(dir.path());
    form(&nodes, first_app);
    let done = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = nodes
        .iter()
        .map(|node| (node.client(), done.clone()))
        .map(|(url, done)| std::thread::spawn(move || write_until(&url, "add", "{}", &done)))
        .collect();
    // A backfill that outruns a kill proves too little, so a longer one follows it.
    let mut rows = 0;
    for round in 1.. {
        while rows < round * ROUND_ROWS {
            let args = format!(r#"{{"from":{rows},"rows":{FILL_ROWS}}}"#);
            json(&["call", "fill", &args, "--url", &nodes[0].client()]);
            rows += FILL_ROWS;
        }
        if interrupt_backfill(&mut nodes, dir.path(), &priced(round, 15_000), points) {
            break;
        }
        eprintln!("the backfill of {rows} rows ended before a kill");
    }
    done.store(true, Ordering::Relaxed);
    let added: u64 = writers.into_iter().map(|w| w.join().unwrap()).sum();
    for node in &nodes {
        for (query, count) in [("added", added), ("prices", rows + added)] {
            let read = json(&["query", query, "{}", "--url", &node.client()]);
            assert_eq!(read["result"], count, "{query}: {read}");
        }
    }
    agreed(&nodes, dir.path());
}

#[test]
fn a_backfill_of_new_values_survives_two_killed_leaders() {
    backfill_survives(APP, [0, 40]);
}

#[test]
fn a_backfill_of_changed_values_survives_two_killed_leaders() {
    backfill_survives(&priced(0, 0), [15, 70]);
}

/// Checks that all nodes have the same state, and that the reference agrees with an export.
fn agreed(nodes: &[Node], dir: &Path) {
    eventually("equal states", || {
        let reports = nodes.iter().map(|node| node.report("it answers", |_| true));
        let states: Vec<_> = reports
            .map(|r| (r.positions.applied, r.state_checksum))
            .collect();
        states.iter().all(|s| *s == states[0]).then_some(())
    });
    let file = dir.join("export.ndjson");
    let file = file.to_str().unwrap();
    let admin = nodes[leader(nodes, &[0, 1, 2])].admin().0;
    json(&["export", "--cells", file, "--admin-url", &admin]);
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("sdk/reference/check.mjs");
    let checked = Command::new("node").arg(script).arg(file).output().unwrap();
    let output = String::from_utf8_lossy(&checked.stdout);
    assert!(
        checked.status.success(),
        "{output}{}",
        String::from_utf8_lossy(&checked.stderr)
    );
    assert!(
        !output.starts_with("0 cells"),
        "nothing was compared: {output}"
    );
}
