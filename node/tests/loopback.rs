//! Runs `flower-load` against three node processes. One leader is killed, the next is paused for
//! longer than its lease and then resumed, and the history must pass the checker.
//!
//! The `flower-load` crate has a test of the same name, so that running either builds both
//! programs.

use std::{
    fs::File,
    path::Path,
    process::{Command, Output, Stdio},
    time::Duration,
};

use serde_json::Value;

use crate::common::{
    COUNTER, Node, Process, eventually,
    group::{form, leader, start},
    json,
};

/// Acknowledged writes required between two faults. Kept low, because calls to a paused node block.
const WRITES: usize = 10;

fn load(args: &[&str]) -> Command {
    let program = Path::new(env!("CARGO_BIN_EXE_flower")).with_file_name("flower-load");
    let mut command = Command::new(program);
    command.args(args).stdin(Stdio::null());
    command
}

fn text(output: &Output) -> String {
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    text(&output.stdout) + &text(&output.stderr)
}

/// Waits for more writes, and returns the revision of the leader among `running`.
fn written(nodes: &[Node], running: &[usize]) -> u64 {
    let led = &nodes[leader(nodes, running)];
    let revision = |node: &Node| node.report("it answers", |_| true).positions.revision.0;
    let before = revision(led);
    eventually("there are more writes", || {
        let now = revision(led);
        (now > before + 2 * WRITES as u64).then_some(now)
    })
}

/// Revisions of all acknowledged writes.
fn acknowledged(history: &Path) -> Vec<u64> {
    let history = std::fs::read_to_string(history).unwrap();
    let lines = history.lines().map(serde_json::from_str::<Value>);
    let revisions =
        lines.map(|line| line.unwrap()["op"]["outcome"]["Written"]["revision"].as_u64());
    revisions.flatten().collect()
}

#[test]
fn the_history_stays_valid_with_a_killed_and_a_paused_leader() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start(dir.path());
    let app = load(&["app"]).output().unwrap();
    form(&nodes, &text(&app));
    let history = dir.path().join("history.jsonl");
    let output = dir.path().join("told");
    let mut command = load(&["run", "--clients", "32", "--seconds", "600"]);
    command.arg("--history").arg(&history);
    for node in &nodes {
        command.args(["--url", &node.client()]);
    }
    let out = File::create(&output).unwrap();
    command.stderr(out.try_clone().unwrap()).stdout(out);
    let mut clients = Process(command.spawn().unwrap());
    let mut marks = vec![written(&nodes, &[0, 1, 2])];

    let killed = leader(&nodes, &[0, 1, 2]);
    nodes[killed].kill();
    let others: Vec<usize> = (0..3).filter(|n| *n != killed).collect();
    marks.push(written(&nodes, &others));
    nodes[killed].restart(&[]);
    nodes[killed].report("it is back", |r| r.ready);

    let stopped = leader(&nodes, &[0, 1, 2]);
    nodes[stopped].signal(libc::SIGSTOP);
    let others: Vec<usize> = (0..3).filter(|n| *n != stopped).collect();
    // Another node leads, so the paused leader's lease has expired.
    marks.push(written(&nodes, &others));
    nodes[stopped].signal(libc::SIGCONT);
    nodes[stopped].report("it goes on", |r| r.ready);
    marks.push(written(&nodes, &[0, 1, 2]));

    clients.signal(libc::SIGINT);
    let code = eventually("the verdict", || clients.0.try_wait().unwrap()).code();
    let output = std::fs::read_to_string(&output).unwrap();
    assert_eq!(code, Some(0), "{output}");
    println!("{output}");
    let checked = load(&["check"]).arg(&history).output().unwrap();
    assert!(checked.status.success(), "{}", text(&checked));
    let acknowledged = acknowledged(&history);
    for pair in marks.windows(2) {
        let between = acknowledged
            .iter()
            .filter(|r| (pair[0]..pair[1]).contains(r));
        assert!(between.count() >= WRITES, "{marks:?}");
    }
}

/// The leader's messages wait in the socket buffers of a paused process. Receiving them on
/// resumption does not prove that the follower is up to date.
#[test]
fn a_resumed_follower_does_not_treat_stale_state_as_recent() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = start(dir.path());
    form(&nodes, COUNTER);
    for _ in 0..3 {
        let led = leader(&nodes, &[0, 1, 2]);
        let stopped = &nodes[(led + 1) % 3];
        let bump = || {
            json(&[
                "call",
                "bump",
                r#"{"key":"k"}"#,
                "--url",
                &nodes[led].client(),
            ])
        };
        stopped.signal(libc::SIGSTOP);
        // Let heartbeats from before the write queue up.
        std::thread::sleep(Duration::from_millis(300));
        let written = bump();
        std::thread::sleep(Duration::from_millis(700));
        std::thread::scope(|threads| {
            let url = stopped.client();
            let read = threads.spawn(move || {
                let class = "bounded; ms=300";
                json(&[
                    "query",
                    "read",
                    r#"{"key":"k"}"#,
                    "--url",
                    &url,
                    "--read",
                    class,
                ])
            });
            std::thread::sleep(Duration::from_millis(200));
            stopped.signal(libc::SIGCONT);
            assert_eq!(read.join().unwrap()["result"], written["result"]);
        });
    }
}
