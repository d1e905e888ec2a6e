//! Timers, cron schedules and queues on real nodes.

use serde_json::{Value, json};
use std::{
    io::{Read, Write},
    net::TcpStream,
    ops::Range,
    path::Path,
    process::Command,
};

use crate::common::{
    self, COUNTER, Node, eventually,
    group::{form, join, leader, leads, start, transfer},
    run,
};

const APP: &str = include_str!("jobs/app.js");
const HOUR_MS: u64 = 3_600_000;

fn single(dir: &Path, name: &str, app: &str, flags: &[&str]) -> Node {
    let node = Node::start(dir, name, flags);
    form(std::slice::from_ref(&node), app);
    node
}

impl Node {
    fn mutate(&self, name: &str, args: Value) -> Value {
        common::json(&["call", name, &args.to_string(), "--url", &self.client()])["result"].take()
    }

    fn set_timers(&self, numbers: Range<i64>, after_ms: u64) {
        self.mutate(
            "start",
            json!({"from": numbers.start, "to": numbers.end, "afterMs": after_ms}),
        );
    }

    /// Waits for at least `count` events of a kind, and returns their numbers in order.
    fn events(&self, kind: &str, count: usize) -> Vec<i64> {
        let args = json!({ "kind": kind }).to_string();
        eventually(kind, || {
            let (_, out, _) = run(&[
                "--output",
                "json",
                "query",
                "numbers",
                &args,
                "--url",
                &self.client(),
            ]);
            let result = serde_json::from_str::<Value>(&out).ok()?["result"].take();
            serde_json::from_value(result)
                .ok()
                .filter(|all: &Vec<i64>| all.len() >= count)
        })
    }

    /// Runs an admin command; returns its exit code and all its output.
    fn cli(&self, command: &str) -> (i32, String) {
        let line = format!("{command} --admin-url {}", self.admin().0);
        let (code, out, err) = run(&line.split(' ').collect::<Vec<_>>());
        (code, out + &err)
    }

    fn json(&self, command: &str) -> Value {
        let line = format!("{command} --admin-url {}", self.admin().0);
        common::json(&line.split(' ').collect::<Vec<_>>())
    }

    fn deploy(&self, source: &str) -> (i32, String) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, source).unwrap();
        self.cli(&format!("deploy {}", file.path().display()))
    }

    pub fn metric(&self, series: &str) -> f64 {
        let mut stream = TcpStream::connect(("127.0.0.1", self.base + 2)).unwrap();
        stream
            .write_all(b"GET /metrics HTTP/1.0\r\nhost: localhost\r\n\r\n")
            .unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(series));
        value.expect(series).trim().parse().unwrap()
    }
}

#[track_caller]
fn expect((code, output): (i32, String), expected_code: i32, text: &str) {
    assert!(
        code == expected_code && output.contains(text),
        "{code}: {output}"
    );
}

#[test]
fn timers_fire_once_and_leases_hold_across_failover_and_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start(dir.path());
    form(&nodes, APP);
    for batch in (0..10).rev() {
        nodes[1].set_timers(batch * 200..(batch + 1) * 200, batch as u64 * 300);
    }
    nodes[1].events("fired", 1);
    let message = nodes[1].mutate("claim", json!({"leaseMs": HOUR_MS}))[0].take();
    let killed = leader(&nodes, &[0, 1, 2]);
    nodes[killed].kill();
    nodes[(killed + 1) % 3].events("fired", 900);
    nodes.iter_mut().for_each(Node::kill);
    nodes.iter_mut().for_each(|node| node.restart(&[]));

    assert_eq!(nodes[0].events("fired", 2_000), Vec::from_iter(0..2_000));
    let follower = &nodes[(leader(&nodes, &[0, 1, 2]) + 1) % 3];
    follower.mutate("finish", json!({"lease": message["lease"]}));
    assert_eq!(follower.json("timers")[0]["pending"], 0);
    assert_eq!(follower.json("queues")[0]["pending"], 1_999);
    assert_eq!(follower.json("queues cancel mail --all")["count"], 1_999);
}

#[test]
fn a_member_seeded_from_a_snapshot_runs_the_timers() {
    let dir = tempfile::tempdir().unwrap();
    let first = single(dir.path(), "a", APP, &["--snapshot-after-log-bytes", "1Mi"]);
    eventually("the log is purged", || {
        first.set_timers(0..500, HOUR_MS);
        (leads(&first).positions.purged > 0).then_some(())
    });
    let second = Node::start(dir.path(), "b", &[]);
    join(&first, &second);
    second.report("it has a snapshot", |r| r.images_received > 0);
    transfer(&[&first, &second], &second);
    assert_eq!(second.json("timers")[0]["pending"], 500);
    second.json("timers retry ring --all");
    assert_eq!(second.events("fired", 500), Vec::from_iter(0..500));
}

#[test]
fn jobs_survive_export_and_import() {
    let dir = tempfile::tempdir().unwrap();
    let source = single(dir.path(), "a", APP, &[]);
    source.set_timers(-1..2, 0);
    source.set_timers(2..5, HOUR_MS);
    source.events("fired", 2);
    eventually("a timer is parked", || {
        (source.json("timers")[0]["failed"] == 1).then_some(())
    });
    let old = source.mutate("claim", json!({"leaseMs": HOUR_MS}))[0]["lease"].take();
    let file = dir.path().join("export").display().to_string();
    source.json(&format!("export {file}"));

    let target = single(dir.path(), "b", COUNTER, &[]);
    target.json(&format!("import {file} --replace-application"));
    for command in ["timers", "timers list ring", "queues list mail"] {
        assert_eq!(target.json(command), source.json(command));
    }
    let new = target.mutate("claim", json!({}))[0]["lease"].take();
    assert!(new["token"].as_u64() > old["token"].as_u64());
    target.mutate("finish", json!({ "lease": old }));
    target.json("timers retry ring --key k3");
    assert_eq!(target.events("fired", 3), [0, 1, 3]);
}

#[test]
fn failed_timers_are_listed_retried_and_cancelled() {
    let dir = tempfile::tempdir().unwrap();
    // One timer loops until it runs out of gas.
    let node = single(dir.path(), "a", APP, &["--limit-gas", "500"]);
    node.set_timers(-2..1, 0);
    let failed = r#"flower_timers{timer="ring",state="failed"}"#;
    eventually("both are parked", || {
        (node.metric(failed) == 2.0).then_some(())
    });
    assert_eq!(
        node.metric(r#"flower_timer_runs_total{outcome="failed"}"#),
        4.0
    );
    assert_eq!(node.events("fired", 1), [0]);
    assert_eq!(
        node.metric(r#"flower_queue_messages{queue="mail",state="pending"}"#),
        1.0
    );
    let page = node.json("timers list ring --failed --limit 1");
    assert!(
        page["jobs"][0]["error"].to_string().contains("exceeded"),
        "{page}"
    );
    let rest = format!(
        "timers list ring --failed --after {}",
        page["next"].as_str().unwrap()
    );
    for (command, code, text) in [
        (&*rest, 0, "Error: out of order"),
        ("timers list", 0, "ring"),
        ("timers list ring --after x", 3, "id of a job"),
        ("timers cancel ring", 2, "--all"),
        ("timers cancel mail --all", 3, "no timer 'mail'"),
        ("timers retry ring --id x", 3, "no job 'x'"),
        ("timers cancel ring --key k-2", 0, "Cancelled 1 job."),
    ] {
        expect(node.cli(command), code, text);
    }
    expect(node.deploy(COUNTER), 3, "flower timers cancel ring --all");
    expect(node.deploy(&APP.replace("n === -1", "false")), 0, "");
    assert_eq!(node.json("timers retry ring --failed")["count"], 1);
    assert_eq!(node.events("fired", 2), [-1, 0]);
}

#[test]
fn a_cron_schedule_starts_when_its_backfill_ends() {
    let dir = tempfile::tempdir().unwrap();
    let node = single(dir.path(), "a", COUNTER, &[]);
    node.mutate("bump", json!({"key": "k"}));
    let app = COUNTER.replace("byKey:", "byValue: ['value'], byKey:")
        + "import { cron } from '@flower/sdk';
        cron('tick', { schedule: '* * * * * *', timeZone: 'Asia/Kathmandu' },
          (tx, run) => tx.counters.insert({ key: 'tick', value: run.scheduledAt }));
        export const numbers = query((db) => db.counters.all().slice(1).map((row) => row.value));";
    expect(node.deploy(&app), 0, "adds cron tick");
    let ticks = node.events("tick", 3);
    assert!(
        ticks.windows(2).all(|t| t[0] < t[1] && t[0] % 1_000 == 0),
        "{ticks:?}"
    );
    expect(
        node.cli("timers cancel tick --all"),
        3,
        "remove it from the application",
    );
    expect(node.deploy(COUNTER), 0, "removes cron tick");
    assert_eq!(node.json("timers"), json!([]));
}

#[test]
fn the_javascript_worker_processes_a_queue() {
    let dir = tempfile::tempdir().unwrap();
    let node = single(dir.path(), "a", APP, &[]);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/jobs/worker.mjs");
    let status = Command::new("node")
        .args([script, &node.client(), &node.admin().0])
        .status();
    assert!(status.expect("node is on PATH").success());
}
