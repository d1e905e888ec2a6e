//! Commands that wait for long work outlast a restart of their node.

use std::{
    io::{BufRead, BufReader},
    process::Stdio,
};

use crate::common::{Node, Process, flower, group::form, json};

const APP: &str = r#"import { migration, mutation, t, table } from "@flower/sdk";
const notes = table("notes", { n: t.int() });
export const add = mutation((tx) => tx.notes.insert({ n: 1 }));"#;

#[test]
fn a_wait_for_migrations_outlasts_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    // Held jobs keep the migration pending until the restart.
    let mut nodes = [Node::start(dir.path(), "a", &["--hold-jobs=true"])];
    form(&nodes, APP);
    let [node] = &mut nodes;
    let admin = node.admin().0;
    json(&["call", "add", "--url", &node.client()]);
    let next = dir.path().join("next.js");
    std::fs::write(&next, format!("{APP}\nmigration('m', notes, () => {{}});")).unwrap();
    json(&["deploy", next.to_str().unwrap(), "--admin-url", &admin]);

    let mut command = flower(&["migrations", "--wait", "--admin-url", &admin]);
    let mut waiter = Process(command.stderr(Stdio::piped()).spawn().unwrap());
    let mut progress = BufReader::new(waiter.0.stderr.take().unwrap()).lines();
    progress.next().unwrap().unwrap();
    node.stop();
    // The estimate of the rows may change first, which prints another line.
    let is_retrying = progress.any(|line| line.unwrap().contains("retrying: "));
    assert!(is_retrying, "the command has ended");
    node.restart(&[]);
    let rest = Vec::from_iter(progress.map(Result::unwrap));
    assert!(waiter.0.wait().unwrap().success(), "{rest:?}");
}
