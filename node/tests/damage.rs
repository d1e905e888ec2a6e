//! Flipped bits in the state files of real processes.

use std::{
    collections::BTreeSet, fs, io::Write, net::TcpStream, os::unix::fs::FileExt, path::Path,
};

use flower_api::report::{Report, Role};
use serde_json::Value;

use crate::common::{
    Node, eventually,
    group::{self, form},
    json, run,
};

const ROWS: u64 = 3_000;
pub const APP: &str = r#"
import { mutation, query, t, table } from "@flower/sdk";
table("accounts", { n: t.int(), balance: t.int() }, { indexes: { byN: ["n"] } });
export const fill = mutation({ args: {} }, (tx) => {
  for (let n = 0; n < 3000; n++) tx.accounts.insert({ n, balance: 1000000 });
});
export const raise = mutation({ args: {} }, (tx) => {
  for (const row of tx.accounts.range()) tx.accounts.patch(row.id, { balance: row.balance + 1 });
});
export const open = mutation({ args: {} }, (tx) => tx.accounts.insert({ n: -1, balance: 7 }));
export const balances = query({ args: {} }, (db) => {
  try {
    return [...new Set(db.accounts.all().map((row) => row.balance))];
  } catch {
    return "caught";
  }
});
export const balance = query({ args: { n: t.int() } }, (db, { n }) => db.accounts.byN.range({ n }).first().balance);
"#;

/// Runs a command against the node, and returns its exit code and all of its output.
fn at(node: &Node, command: &[&str]) -> (i32, String) {
    let (client, admin) = (node.client(), node.admin().0);
    let is_call = matches!(command[0], "call" | "query");
    let target = if is_call {
        ["--url", &client]
    } else {
        ["--admin-url", &admin]
    };
    let (code, out, error) = run(&[command, &target].concat());
    (code, out + &error)
}

fn query(node: &Node, name: &str, args: &str) -> Value {
    json(&["query", name, args, "--url", &node.client()])["result"].take()
}

fn call(node: &Node, name: &str) {
    json(&["call", name, "{}", "--url", &node.client()]);
}

/// Turns a balance into 9000000, at each of these percentages of the rows in the file.
pub fn flip(data: &Path, percentages: &[usize]) {
    let (path, text) = (data.join("state.redb"), br#""balance":1000000"#);
    let bytes = fs::read(&path).unwrap();
    let windows = bytes.windows(text.len()).enumerate();
    let places: Vec<_> = windows.filter(|(_, one)| one == text).collect();
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    for percent in percentages {
        let (at, _) = places[places.len() * percent / 100];
        file.write_all_at(b"9", at as u64 + 10).unwrap();
    }
}

fn damaged(node: &Node, serving: bool) -> Report {
    node.report("it finds the damage", |report| {
        report.damage().is_some_and(|one| one.serving == serving) && report.ready == serving
    })
}

#[test]
fn a_damaged_leader_hands_over_keeps_voting_and_spreads_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = group::start(dir.path());
    form(&nodes, APP);
    call(&nodes[0], "fill");
    let report = nodes[0].report("the rows are on disk", |report| {
        report.positions.checkpoint == report.positions.applied
    });
    assert!(report.integrity.unwrap().checksums);
    assert_eq!(at(&nodes[0], &["scrub"]).0, 0);

    flip(&dir.path().join("a"), &[50]);
    let (code, text) = at(&nodes[0], &["scrub"]);
    assert!(code == 1 && text.contains("is damaged"), "{text}");
    damaged(&nodes[0], false);
    let mut stream = TcpStream::connect(("127.0.0.1", nodes[0].base)).unwrap();
    (stream.write_all(b"GET /v1/p/_/q/balances HTTP/1.1\r\nhost: localhost\r\n\r\n")).unwrap();
    let response = std::io::read_to_string(stream).unwrap();
    assert!(response.contains("connection: close"), "{response}");
    nodes[0].report("the others lead and have passed a scrub", |report| {
        report.role == Role::Follower && report.damage().unwrap().verified_members.len() == 2
    });
    assert!(
        at(&nodes[1], &["status"])
            .1
            .contains("storage error on a: ")
    );

    // Its vote is needed, and the damage is remembered, also after a restart.
    nodes[0].stop();
    nodes[0].restart(&[]);
    nodes[2].kill();
    let write = |node: &Node, name| {
        eventually("a write commits", || {
            (at(node, &["call", name, "{}", "--key", name]).0 == 0).then_some(())
        });
    };
    write(&nodes[1], "open");

    // Only it has that write now, so it wins the election. It must not run the next mutation.
    nodes[1].kill();
    nodes[2].restart(&[]);
    write(&nodes[2], "raise");
    assert_eq!(
        query(&nodes[2], "balances", "{}"),
        serde_json::json!([1_000_001, 8])
    );
    let applied = group::leads(&nodes[2]).positions.applied;
    nodes[0].report("it applies the log", |report| {
        report.positions.checkpoint >= applied
    });
    damaged(&nodes[0], false);
}

#[test]
fn the_only_member_fails_just_the_damaged_reads_and_can_be_salvaged() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start(dir.path(), "only", &[]);
    form(std::slice::from_ref(&node), APP);
    call(&node, "fill");
    node.stop();
    flip(&dir.path().join("only"), &[30, 70]);
    node.restart(&[]);
    damaged(&node, true);
    for command in [["query", "balances", "{}"], ["call", "raise", "{}"]] {
        let (code, text) = at(&node, &command);
        assert!(
            code == 3 && text.contains("storage-damaged"),
            "{code}: {text}"
        );
    }
    call(&node, "open");
    assert_eq!(query(&node, "balance", r#"{"n":-1}"#), 7);

    let file = dir.path().join("salvage.ndjson");
    let path = file.to_str().unwrap();
    let (code, text) = at(&node, &["export", path]);
    assert!(
        code != 0 && text.contains("--salvage") && !file.exists(),
        "{text}"
    );
    let (code, text) = at(&node, &["export", path, "--salvage", "--partition=_"]);
    assert!(code == 0 && text.matches("left out").count() == 2, "{text}");
    let lines = fs::read_to_string(&file).unwrap();
    let rows = lines
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let saved: BTreeSet<_> = rows
        .filter_map(|line| line["row"]["value"]["n"].as_i64())
        .collect();
    assert!(saved.len() as u64 > ROWS / 2, "only {} rows", saved.len());
    // The rows beside those that were left out are indeed unreadable, and so the rest is whole.
    let edges = (0..ROWS as i64)
        .filter(|n| !saved.contains(n) && (saved.contains(&(n - 1)) || saved.contains(&(n + 1))));
    for n in edges {
        let (_, text) = at(&node, &["query", "balance", &format!(r#"{{"n":{n}}}"#)]);
        assert!(text.contains("storage-damaged"), "row {n}: {text}");
    }

    let new = Node::start(dir.path(), "new", &[]);
    form(std::slice::from_ref(&new), APP);
    let (code, text) = at(&new, &["import", path]);
    assert!(code == 3 && text.contains("--accept-incomplete"), "{text}");
    let (code, text) = at(&new, &["import", path, "--accept-incomplete"]);
    assert!(code == 0 && text.contains("imported"), "{text}");
    assert_eq!(
        query(&new, "balances", "{}"),
        serde_json::json!([1_000_000, 7])
    );
}

#[test]
fn a_damaged_file_fails_its_backups_and_the_archive_still_restores() {
    let dir = tempfile::tempdir().unwrap();
    let store = format!("file://{}/store", dir.path().display());
    fs::create_dir(dir.path().join("store")).unwrap();
    let settings = [["--backup-url", &store], ["--backup-interval-ms", "200"]].concat();
    let mut node = Node::start(dir.path(), "only", &settings);
    form(std::slice::from_ref(&node), APP);
    call(&node, "fill");
    assert_eq!(at(&node, &["backup", "--name", "good"]).0, 0);
    node.stop();
    flip(&dir.path().join("only"), &[50]);
    node.restart(&settings);
    damaged(&node, true);
    call(&node, "open");
    let (code, text) = at(&node, &["backup", "--name", "bad"]);
    assert!(code != 0 && text.contains("is damaged"), "{text}");
    assert!(at(&node, &["backup", "status"]).1.contains("is damaged"));
    let (code, text) = at(&node, &["backup", "verify"]);
    assert!(code != 0 && !text.contains("lost data"), "{text}");
    let (code, text) = at(&node, &["export", "--table=accounts", "-"]);
    assert_ne!(code, 0, "{text}");
    node.stop();

    let mut restored = Node::start(dir.path(), "restored", &[]);
    restored.kill();
    let data = dir.path().join("restored");
    let _ = fs::remove_dir_all(&data);
    let (data, peer) = (data.to_str().unwrap(), restored.peer());
    let (code, out, error) = run(&[
        "restore",
        "--from",
        &store,
        "--data",
        data,
        "--advertise",
        &peer,
    ]);
    assert!(
        code == 0 && (out + &error).contains("was damaged"),
        "{error}"
    );
    restored.restart(&[]);
    let report = restored.report("it is ready", |report| report.ready);
    assert!(report.integrity.unwrap().checksums);
    assert_eq!(
        query(&restored, "balances", "{}"),
        serde_json::json!([1_000_000, 7])
    );
}
