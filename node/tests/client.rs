//! The JavaScript client and `flower watch` against a `flower dev` node. Needs Node.js on PATH.

use std::{
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
};

use serde_json::{Value, json};

use crate::common::{self, COUNTER, Process, flower, reserve_ports};

/// A node that keeps its port and data over restarts.
struct Dev {
    app: String,
    data: String,
    port: u16,
    process: Option<Process>,
}

impl Dev {
    fn start(dir: &Path) -> Self {
        let app = dir.join("app.js");
        std::fs::write(&app, COUNTER).unwrap();
        let mut dev = Self {
            app: app.display().to_string(),
            data: dir.join("data").display().to_string(),
            port: reserve_ports(),
            process: None,
        };
        dev.run();
        dev
    }

    fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Starts the node and waits until it serves.
    fn run(&mut self) {
        let port = self.port.to_string();
        let args = ["--output", "json", "dev", &self.app, "--port", &port];
        let mut command = flower(&args);
        command.args(["--data", &self.data]).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap());
        self.process = Some(Process(child));
        loop {
            let event: Value = serde_json::from_str(&line(&mut lines)).unwrap();
            assert_ne!(event["event"], "failed", "{event}");
            if event["event"] == "deployed" {
                break;
            }
        }
        // Drain later output, so that the pipe does not fill.
        std::thread::spawn(move || lines.lines().map_while(Result::ok).for_each(drop));
    }

    fn restart(&mut self) {
        assert_eq!(self.process.take().unwrap().stop(), Some(0));
        self.run();
    }
}

fn line(lines: &mut impl BufRead) -> String {
    let mut line = String::new();
    assert!(
        lines.read_line(&mut line).unwrap() > 0,
        "the program has ended"
    );
    line.trim_end().to_owned()
}

/// Spawns a program with its standard output piped.
fn piped(mut command: Command) -> (Child, BufReader<ChildStdout>) {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the program is on PATH (node: install Node.js 26)");
    let lines = BufReader::new(child.stdout.take().unwrap());
    (child, lines)
}

/// Runs a script that needs no database node.
fn script(name: &str) {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/client");
    let ended = Command::new("node").arg(scripts.join(name)).status();
    assert!(ended.expect("node is on PATH").success(), "{name}");
}

/// Runs a script that starts its own cluster with `flower dev`.
fn cluster_script(name: &str) {
    let data = tempfile::tempdir().unwrap();
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/client");
    let status = Command::new("node")
        .arg(scripts.join(name))
        .arg(env!("CARGO_BIN_EXE_flower"))
        .arg(data.path())
        .status();
    assert!(status.expect("node is on PATH").success(), "{name}");
}

#[test]
fn the_client_keeps_partitions_apart_and_follows_a_move() {
    cluster_script("partitions.mjs");
}

#[test]
fn large_results_arrive_as_patches() {
    cluster_script("patches.mjs");
}

#[test]
fn versions_keep_cells_and_short_retentions_expire_keys() {
    cluster_script("footprint.mjs");
}

#[test]
fn the_client_waits_out_quotas_and_reports_them() {
    cluster_script("quotas.mjs");
}

#[test]
fn end_users_are_authenticated_and_isolated() {
    cluster_script("users.mjs");
}

#[test]
fn every_caller_may_do_what_the_manual_says() {
    cluster_script("who-may.mjs");
}

#[test]
fn named_tokens_have_roles_and_are_audited() {
    cluster_script("roles.mjs");
}

#[test]
fn writes_keep_their_user_and_stale_tokens_are_renewed() {
    cluster_script("user-changes.mjs");
}

#[test]
fn outsiders_take_no_share_and_see_no_exception() {
    cluster_script("outsiders.mjs");
}

#[test]
fn an_ordered_client_commits_in_call_order() {
    cluster_script("ordered.mjs");
}

#[test]
fn optimistic_updates_apply_once_and_roll_back() {
    cluster_script("optimistic.mjs");
}

#[test]
fn a_worker_of_all_partitions_serves_them_in_turns() {
    cluster_script("all-partitions.mjs");
}

#[test]
fn an_action_is_retried_only_before_it_starts() {
    script("action.mjs");
}

#[test]
fn calls_lists_and_workers_recover() {
    cluster_script("recovery.mjs");
}

#[test]
fn visitors_are_confined_and_providers_are_accepted() {
    cluster_script("visitors.mjs");
}

#[test]
fn a_garbled_user_token_never_gets_full_access() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::start(dir.path());
    let (url, token) = (dev.url(), common::run(&["token", "alice"]).1);
    let query = |token: &str| {
        let args = ["query", "read", r#"{"key":"a"}"#, "--url", &url];
        common::run(&[&["--output", "json"], &args[..], &["--token", token]].concat())
    };
    let token = token.trim();
    for garbled in [&token[1..], &token[..60], &format!("\"{token}\"")] {
        let (_, out, _) = query(garbled);
        assert!(out.contains("unauthenticated"), "{garbled}: {out}");
    }
    common::eventually("any other token is the client token", || {
        (query("opaque").0 == 0).then_some(())
    });
}

#[test]
fn deployments_are_staged_activated_and_rolled_back() {
    cluster_script("staging.mjs");
}

#[test]
fn the_client_trusts_a_private_ca_and_reports_rejected_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let certificate = dir.path().join("tls.crt");
    std::fs::write(&certificate, issued.cert.pem()).unwrap();
    std::fs::write(
        dir.path().join("tls.key"),
        issued.signing_key.serialize_pem(),
    )
    .unwrap();
    let dev = Dev::start(dir.path());
    for trusted in [false, true] {
        let status = Command::new("node")
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/client/tls.mjs"))
            .args([dev.port.to_string(), trusted.to_string()])
            .current_dir(&dir)
            .envs(trusted.then_some(("NODE_EXTRA_CA_CERTS", &certificate)))
            .status();
        assert!(status.unwrap().success(), "trusted: {trusted}");
    }
}

#[test]
fn a_local_cluster_fails_over_and_keeps_its_data() {
    cluster_script("dev-restart.mjs");
}

#[test]
fn the_client_handles_mocked_responses() {
    script("alone.mjs");
}

#[test]
fn the_clients_type_declarations_match_its_code() {
    script("types.mjs");
}

#[test]
fn the_client_reports_proxy_errors_and_lossy_arguments() {
    script("proxy.mjs");
}

#[test]
fn an_open_client_follows_a_restart_with_an_empty_database() {
    let dir = tempfile::tempdir().unwrap();
    let mut dev = Dev::start(dir.path());
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/client/reset.mjs");
    let mut command = Command::new("node");
    command.arg(script).arg(dev.url());
    let (child, mut lines) = piped(command);
    let mut process = Process(child);
    assert_eq!(line(&mut lines), "reset");
    dev.data = dir.path().join("empty").display().to_string();
    dev.restart();
    writeln!(process.0.stdin.take().unwrap(), "done").unwrap();
    assert!(process.0.wait().unwrap().success());
}

#[test]
fn the_client_works_in_node_js() {
    let dir = tempfile::tempdir().unwrap();
    let mut dev = Dev::start(dir.path());
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/client/session.mjs");
    let mut command = Command::new("node");
    command.arg(script).arg(dev.url());
    let (child, mut lines) = piped(command);
    let mut process = Process(child);
    let mut responses = process.0.stdin.take().unwrap();
    loop {
        match line(&mut lines).as_str() {
            "restart" => {
                dev.restart();
                writeln!(responses, "restart").unwrap();
            }
            "done" => break,
            other => println!("{other}"),
        }
    }
    assert!(process.0.wait().unwrap().success());
}

#[test]
fn flower_watch_resumes_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut dev = Dev::start(dir.path());
    let url = dev.url();
    let call = |by: i64| {
        let args = json!({ "key": "a", "by": by }).to_string();
        common::json(&["call", "bump", &args, "--url", &url])
    };
    let first = call(3);
    let args = [
        "--output",
        "json",
        "watch",
        "read",
        r#"{"key":"a"}"#,
        "--steps",
        "3",
        "--url",
        &url,
    ];
    let (child, mut lines) = piped(flower(&args));
    let mut process = Process(child);
    let mut step = || serde_json::from_str::<Value>(&line(&mut lines)).unwrap();
    let reported = step();
    assert_eq!(
        (&reported["value"], &reported["revision"]),
        (&json!(3), &first["revision"])
    );
    call(1);
    assert_eq!(step()["value"], json!(4));
    dev.restart();
    let last = call(1);
    let reported = step();
    assert_eq!(
        (&reported["value"], &reported["revision"]),
        (&json!(5), &last["revision"])
    );
    assert!(process.0.wait().unwrap().success());
    // An invalid watch fails with a reason and an error code.
    let (code, out, _) = common::run(&["--output", "json", "watch", "a b", "--url", &url]);
    let reported: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(
        (code, &reported["error"]["problem"]["code"]),
        (3, &json!("unknown-function"))
    );
    let nobody = ["watch", "read", "--url", "http://127.0.0.1:1"];
    assert_eq!(common::run(&nobody).0, 4);
}
