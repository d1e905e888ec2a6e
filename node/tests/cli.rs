//! CLI commands against a `flower dev` node, as a developer runs them.

mod dataset;
mod lost_deployment;
mod readers;
mod tables;
mod waiting;

use std::{
    io::{BufRead, BufReader},
    process::{ChildStdout, Stdio},
};

use serde_json::{Value, json};

use crate::common::{self, COUNTER, Process, flower, json, reserve_ports, run};

struct Dev {
    process: Process,
    lines: BufReader<ChildStdout>,
    url: String,
    admin: String,
}

impl Dev {
    fn start(app: &str, data: Option<&str>) -> Self {
        Self::start_with(app, data, Stdio::inherit(), None)
    }

    fn start_with(app: &str, data: Option<&str>, log: Stdio, details: Option<&str>) -> Self {
        let details = details.map(|details| ("FLOWER_ERROR_DETAILS", details));
        Self::start_with_settings(app, data, log, details.as_slice())
    }

    fn start_with_settings(
        app: &str,
        data: Option<&str>,
        log: Stdio,
        settings: &[(&str, &str)],
    ) -> Self {
        let port = reserve_ports();
        let text = port.to_string();
        let mut args = vec!["--output", "json", "dev", app, "--port", &text];
        args.extend(data.iter().flat_map(|dir| ["--data", dir]));
        let mut command = flower(&args);
        command.envs(settings.iter().copied());
        let mut child = command.stdout(Stdio::piped()).stderr(log).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap());
        Self {
            process: Process(child),
            lines,
            url: format!("http://127.0.0.1:{port}"),
            admin: format!("http://127.0.0.1:{}", port + 2),
        }
    }

    /// Reads lines up to the next event with this name.
    fn event(&mut self, name: &str) -> Value {
        loop {
            let mut line = String::new();
            let read = self.lines.read_line(&mut line).unwrap();
            assert!(read > 0, "flower dev ended before the event '{name}'");
            let event: Value =
                serde_json::from_str(&line).unwrap_or_else(|e| panic!("{e}: {line}"));
            if event["event"] == name {
                return event;
            }
            assert_ne!(event["event"], "failed", "{event}");
        }
    }

    fn stop(mut self) {
        assert_eq!(self.process.stop(), Some(0));
        self.event("stopping");
    }
}

#[test]
fn a_developers_session() {
    let dir = tempfile::tempdir().unwrap();
    let app = dir.path().join("app.js");
    let app = app.to_str().unwrap();
    std::fs::write(app, COUNTER).unwrap();
    let data = dir.path().join("data");
    let data = data.to_str().unwrap();
    let mut dev = Dev::start(app, Some(data));
    dev.event("deployed");
    let hints = dev.event("hints");
    assert!(
        hints["commands"].to_string().contains("flower call bump"),
        "{hints}"
    );
    let (url, admin) = (dev.url.clone(), dev.admin.clone());

    checks(app, &admin);
    calls(&url);
    refusals(&url);
    reports(&admin);
    reloads(&mut dev, app, &url);
    dev.stop();

    // The data directory persists, and the next start continues from it.
    let mut dev = Dev::start(app, Some(data));
    dev.event("deployed");
    let found = json(&["query", "read", r#"{"key":"tea"}"#, "--url", &dev.url]);
    assert_eq!(found["result"], json!([7, "second"]), "{found}");
    dev.stop();
}

fn checks(app: &str, admin: &str) {
    let alone = json(&["check", app]);
    assert!(alone["heapBytes"].as_u64().unwrap() > 0, "{alone}");
    assert_eq!(alone["against"], Value::Null);
    let same = json(&["check", app, "--deployed", "--admin-url", admin]);
    assert_eq!(same["against"]["hash"], same["hash"], "{same}");
    assert_eq!(same["against"]["differences"], json!([]));
    let dir = tempfile::tempdir().unwrap();
    let other = dir.path().join("other.js");
    let other = other.to_str().unwrap();
    let text = r#"import { query, t, table } from "@flower/sdk";
        table("others", { n: t.int() });
        export const all = query({ args: {} }, (db) => db.others.all());"#;
    std::fs::write(other, text).unwrap();
    let losing = ["check", other, "--deployed", "--admin-url", admin];
    let (code, _, output) = run(&losing);
    assert!(code == 3 && output.contains("may lose data"), "{output}");
    let (code, found, _) = run(&[&losing[..], &["--output", "json"]].concat());
    assert_eq!(code, 3);
    let found: Value = serde_json::from_str(&found).unwrap();
    assert_eq!(found["against"]["differences"][0]["impact"], "loses-data");
    assert_eq!(found["wholeTables"][0]["line"], 3, "{found}");
    misuses(other);
    renamed(app);
    std::fs::write(other, "export const x = ;").unwrap();
    let (code, _, output) = run(&["check", other]);
    assert_eq!(code, 1, "{output}");
    assert!(output.contains("app.js"), "{output}");
}

/// An invalid derived value is reported before anything is deployed.
fn misuses(app: &str) {
    let text = r#"import { derived, query, t, table } from "@flower/sdk";
        const others = table("others", { n: t.int() });
        derived("age", { other: t.id(others) }, t.int(), (db) => Date.now());
        export const q = query({ args: {} }, () => 1);"#;
    std::fs::write(app, text).unwrap();
    let (code, output, why) = run(&["check", app]);
    assert!(
        code == 1 && why.contains("derived values use forbidden operations"),
        "{why}"
    );
    for part in [
        "error: derived value age, line 3: Date.now() is not allowed",
        " of 20000\n",
    ] {
        assert!(output.contains(part), "{part}: {output}");
    }
    let (code, found, _) = run(&["check", app, "--output", "json"]);
    let found: Value = serde_json::from_str(&found).unwrap();
    assert_eq!((code, &found["misuses"][0]["derived"]), (1, &json!("age")));
}

/// A query still uses the old name of a renamed index. The bundle comes from standard input.
fn renamed(app: &str) {
    let text = std::fs::read_to_string(app).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let other = dir.path().join("other.js");
    std::fs::write(&other, text.replace("byKey: [", "byName: [")).unwrap();
    let check = |bundle: &std::path::Path| {
        let bundle = std::fs::File::open(bundle).unwrap();
        let output = flower(&["check", "-"]).stdin(bundle).output().unwrap();
        let printed = [output.stdout, output.stderr].concat();
        (output.status.code(), String::from_utf8(printed).unwrap())
    };
    let (code, printed) = check(app.as_ref());
    assert_eq!(code, Some(0), "{printed}");
    let (code, printed) = check(&other);
    assert_eq!(code, Some(1), "{printed}");
    let wrong = "error: line 9: counters has no index byKey; it has byName";
    assert!(printed.contains(wrong), "{printed}");
}

fn calls(url: &str) {
    let call = json(&[
        "call",
        "bump",
        r#"{"key":"tea","by":7}"#,
        "--url",
        url,
        "--key",
        "key-1",
    ]);
    assert_eq!(
        (&call["result"], &call["replayed"]),
        (&json!(7), &json!(false)),
        "{call}"
    );
    let again = json(&[
        "call",
        "bump",
        r#"{"key":"tea","by":7}"#,
        "--url",
        url,
        "--key",
        "key-1",
    ]);
    assert_eq!(
        (&again["result"], &again["replayed"]),
        (&json!(7), &json!(true)),
        "{again}"
    );
    let read = json(&["query", "read", r#"{"key":"tea"}"#, "--url", url]);
    assert_eq!(read["result"], 7);
    assert!(
        read["served"].as_str().unwrap().starts_with("fresh"),
        "{read}"
    );
    assert!(
        read["revision"].as_u64() >= call["revision"].as_u64(),
        "{read} {call}"
    );
    let (code, text, _) = run(&[
        "query",
        "read",
        r#"{"key":"tea"}"#,
        "--url",
        url,
        "--read",
        "local",
    ]);
    assert_eq!((code, text.as_str()), (0, "7\n"));
}

fn refusals(url: &str) {
    let (code, _, output) = run(&["call", "spend", r#"{"key":"tea","by":100}"#, "--url", url]);
    assert_eq!(code, 3, "{output}");
    assert!(
        output.contains("fault:too-little") && output.contains(r#"{"value":7}"#),
        "{output}"
    );
    let (code, _, output) = run(&["query", "reed", "{}", "--url", url]);
    assert_eq!(code, 3);
    assert!(output.contains("unknown-function"), "{output}");
    let (code, _, output) = run(&["query", "read", r#"{"kee":1}"#, "--url", url]);
    assert_eq!(code, 3);
    assert_eq!(output.matches("/kee").count(), 1, "{output}");
    let (code, _, output) = run(&["query", "read", "{", "--url", url]);
    assert_eq!(code, 1);
    assert!(output.contains("not valid JSON"), "{output}");
    let (code, output, _) = run(&[
        "--output",
        "json",
        "query",
        "read",
        "--url",
        url,
        "--read",
        "fresh",
        "--timeout",
        "60",
    ]);
    assert_eq!(code, 3);
    let output: Value = serde_json::from_str(&output).unwrap();
    assert_eq!(
        output["error"]["problem"]["code"], "invalid-args",
        "{output}"
    );
    let nobody = format!("http://127.0.0.1:{}", reserve_ports());
    let (code, _, output) = run(&["query", "read", "--url", &nobody, "--timeout", "1"]);
    assert_eq!(code, 4);
    assert!(output.contains(&nobody), "{output}");
}

fn reports(admin: &str) {
    let status = json(&["status", "--admin-url", admin]);
    assert_eq!(status["members"].as_array().unwrap().len(), 1, "{status}");
    assert_eq!(status["members"][0]["role"], "leader");
    assert_eq!(status["members"][0]["state"], "ready");
    assert_eq!(status["formed"], true);
    let (code, text, _) = run(&["status", "--admin-url", admin]);
    assert!(
        code == 0 && text.contains("leader") && text.contains("LAG"),
        "{text}"
    );
    let footprint = json(&["footprint", "--admin-url", admin]);
    assert!(
        footprint["footprint"]["residentBytes"].as_u64() > Some(1 << 20),
        "{footprint}"
    );
    assert!(
        footprint["footprint"]["storedBytes"].as_u64() > Some(0),
        "{footprint}"
    );
    let (code, text, _) = run(&["footprint", "--admin-url", admin]);
    assert!(code == 0 && text.contains("resident set"), "{text}");
}

/// Replaces a file in one step, so that `flower dev` never reads it half written.
fn replace(path: &str, text: impl AsRef<[u8]>) {
    let next = format!("{path}.next");
    std::fs::write(&next, text).unwrap();
    std::fs::rename(next, path).unwrap();
}

/// Invalid source is reported and changes nothing. Valid source is deployed and keeps the data.
fn reloads(dev: &mut Dev, app: &str, url: &str) {
    replace(app, "export const read = nonsense(");
    let refused = dev.event("refused");
    assert_eq!(refused["problem"]["code"], "bad-bundle", "{refused}");
    assert_eq!(
        json(&["query", "read", r#"{"key":"tea"}"#, "--url", url])["result"],
        7
    );
    replace(app, COUNTER.replace("db.counters", "db.countres"));
    let found = dev.event("found");
    let error = found["errors"][0].as_str().unwrap();
    assert!(error.contains("has no table countres"), "{error}");
    // A field that no row uses can be removed from a table that has rows.
    let typo = "value: t.int(), colour: t.text(9).optional() }";
    for text in [
        COUNTER.replace("value: t.int() }", typo),
        COUNTER.to_owned(),
    ] {
        replace(app, text);
        let deployed = dev.event("deployed").to_string();
        assert!(deployed.contains("field 'colour'"), "{deployed}");
    }
    let second = COUNTER.replace(
        "return row ? row.value : 0;",
        r#"return [row.value, "second"];"#,
    );
    replace(app, second);
    dev.event("deployed");
    let found = json(&["query", "read", r#"{"key":"tea"}"#, "--url", url]);
    assert_eq!(found["result"], json!([7, "second"]));
}

const LOUD: &str = r#"
import { mutation, query } from "@flower/sdk";
export const boom = mutation({ args: {} }, () => { throw new Error("a secret of the log"); });
export const quiet = query({ args: {} }, () => { console.log("a line of the app"); throw new Error("asked"); });
"#;

#[test]
fn application_errors_and_logs_are_printed_with_the_request() {
    let dir = tempfile::tempdir().unwrap();
    let (app, log) = (dir.path().join("app.js"), dir.path().join("log"));
    let app = app.to_str().unwrap();
    std::fs::write(app, LOUD).unwrap();
    let file = std::fs::File::create(&log).unwrap();
    let mut dev = Dev::start_with(app, None, file.into(), Some("off"));
    dev.event("deployed");
    for (verb, name, line) in [
        ("call", "boom", "a secret of the log"),
        ("query", "quiet", "asked"),
        ("query", "quiet", "a line of the app"),
    ] {
        let all = ["--output", "json", verb, name, "--url", &dev.url];
        let (code, printed, _) = run(&all);
        assert_eq!(code, 3, "{printed}");
        assert!(!printed.contains(line), "{printed}");
        let printed: Value = serde_json::from_str(&printed).unwrap();
        let id = printed["error"]["problem"]["requestId"].as_str().unwrap();
        let log = std::fs::read_to_string(&log).unwrap();
        let output = log.lines().find(|l| l.contains(id) && l.contains(line));
        assert!(output.is_some(), "{id} {line}\n{log}");
    }
    dev.stop();

    // In development, the response includes the exception too.
    let mut dev = Dev::start(app, None);
    dev.event("deployed");
    for (verb, name, line) in [
        ("call", "boom", "boom failed: Error: a secret of the log"),
        ("query", "quiet", "quiet failed: Error: asked"),
    ] {
        let (code, _, printed) = run(&[verb, name, "--url", &dev.url]);
        assert!(code == 3 && printed.contains(line), "{printed}");
    }
    dev.stop();
}

#[test]
fn a_closed_output_pipe_ends_the_command_quietly() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = flower(&["completions", "bash"])
        .stdout(writer)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
        .wait_with_output()
        .unwrap();
    assert_eq!(output.status.code(), Some(141));
    assert_eq!(String::from_utf8(output.stderr).unwrap(), "");
}

#[test]
fn a_node_waits_for_the_process_that_holds_its_data() {
    let dir = tempfile::tempdir().unwrap();
    let held = flower_store::RealDisk::open(dir.path().join("a")).unwrap();
    let node = common::Node::start(dir.path(), "a", &[]);
    common::eventually("it waits", || {
        node.log()
            .contains("locked by another process")
            .then_some(())
    });
    drop(held);
    node.report("it has started", |_| true);
}

#[test]
fn a_missing_file_is_named_in_the_error() {
    let (code, _, output) = run(&["dev", "/no/such/app.js"]);
    assert_eq!(code, 1);
    assert!(output.contains("/no/such/app.js"), "{output}");
    let (code, _, output) = run(&["deploy", "/no/such/app.js"]);
    assert_eq!(code, 1);
    assert!(output.contains("/no/such/app.js"), "{output}");
}

#[test]
fn an_address_error_names_the_setting_to_change() {
    let dir = tempfile::tempdir().unwrap();
    let app = dir.path().join("app.js");
    let app = app.to_str().unwrap();
    std::fs::write(app, COUNTER).unwrap();
    let port = reserve_ports();
    let nobody = format!("http://127.0.0.1:{port}");
    let (code, _, output) = run(&["deploy", app, "--admin-url", &nobody]);
    assert!(code == 4 && output.contains("FLOWER_ADMIN_URL"), "{output}");
    let held = std::net::TcpListener::bind(("127.0.0.1", port + 2)).unwrap();
    let (code, _, output) = run(&["dev", app, "--port", &port.to_string()]);
    assert!(code == 1 && output.contains("--port"), "{output}");
    assert!(!output.contains("FLOWER_"), "{output}");
    drop(held);
}

#[test]
fn invalid_settings_are_refused_at_startup() {
    let output = flower(&[
        "serve",
        "--listen",
        "127.0.0.1",
        "--memory-limit-bytes",
        "64Mi",
    ])
    .env("FLOWER_WORKR", "1")
    .output()
    .unwrap();
    let printed = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(
        printed.contains("did you mean FLOWER_WORKERS?"),
        "{printed}"
    );
    let (code, _, printed) = run(&[
        "serve",
        "--listen",
        "127.0.0.1",
        "--memory-limit-bytes",
        "64Mi",
    ]);
    assert_eq!(code, 1);
    assert!(printed.contains("64 MiB is too small"), "{printed}");
}

#[test]
fn completions_are_generated_for_every_shell() {
    for shell in ["bash", "zsh", "fish", "powershell", "elvish"] {
        let (code, text, _) = run(&["completions", shell]);
        assert!(
            code == 0 && text.contains("prepare-stop") && text.contains("auth-dir"),
            "{shell}"
        );
    }
}
