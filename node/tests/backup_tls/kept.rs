//! Pinned snapshots, which outlast the recovery window.

use flower_api::request::Request;
use flower_api::requests;
use serde_json::{Value, from_value, json};
use std::{fs, path::Path};

use super::{
    backup::{APP, Fixture, add, archived, finished, status, time},
    call_in,
    common::{
        self, Node, eventually,
        group::{leads, wait},
    },
    fails,
    groups::{bootstrap, register},
};

pub const SHORT_RETENTION: [&str; 2] = ["--backup-retention-ms", "1000"];

pub fn run(node: &Node, command: &[&str]) -> Value {
    common::json(&[command, &["--admin-url", &node.admin().0]].concat())
}

fn refused(node: &Node, command: &[&str], reason: &str) {
    fails(
        &[command, &["--admin-url", &node.admin().0]].concat(),
        reason,
    );
}

pub fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond() as u64
}

/// Takes a snapshot, and waits until the window starts there.
pub fn expire(node: &Node) {
    let since_ms = now_ms();
    run(node, &["backup"]);
    status(node, "the window has moved", |status| {
        (status.windows.first()).is_some_and(|window| window.earliest_ms >= since_ms)
    });
}

/// Returns the time of the state.
pub fn pin(node: &Node, name: &str, more: &[&str]) -> u64 {
    let job = run(
        node,
        &[&["backup", "pin", name, "--for", "1y"], more].concat(),
    );
    job["snapshot"]["atMs"].as_u64().unwrap()
}

fn kept_names(node: &Node) -> Vec<Value> {
    let kept = from_value::<Vec<Value>>(run(node, &["backup", "kept"])).unwrap();
    kept.iter().map(|one| one["name"].clone()).collect()
}

/// Also pins the state of `audit`, at `at_ms`, as `case-7`.
fn bad_requests_leave_the_pin_alone(node: &Node, at_ms: u64) {
    for (name, at, period, reason) in [
        ("audit", time(now_ms()), "1y", "exists already"),
        ("2026-03-01", time(at_ms), "1y", "dates are the names"),
        (
            "late",
            time(at_ms + 1),
            "1y",
            "outside the recoverable window",
        ),
        ("early", time(now_ms() + 3_600_000), "1y", "in the future"),
        ("over", time(at_ms), "1s", "would have ended"),
    ] {
        refused(
            node,
            &["backup", "pin", name, "--time", &at, "--for", period],
            reason,
        );
    }
    refused(
        node,
        &["backup", "release", "other"],
        "no kept snapshot is named",
    );
    let again = ["backup", "pin", "audit", "--for", "1d"];
    refused(node, &again, "add --time");
    run(node, &[&again[..], &["--time", &time(at_ms)]].concat());
    pin(node, "case-7", &["--time", &time(at_ms)]);
    let pins = run(node, &["backup", "kept"])[0]["pins"].take();
    assert!(
        [0, 1]
            .iter()
            .all(|n| pins[n]["untilMs"] == at_ms + 366 * 86_400_000),
        "{pins}"
    );
}

#[test]
fn a_pin_outlasts_the_window_until_it_is_released() {
    let fixture = Fixture::with_shortest_interval();
    let keys = fixture.path("keys");
    fs::write(&keys, "5a".repeat(32)).unwrap();
    let settings = [&SHORT_RETENTION[..], &["--backup-keys-file", &keys]].concat();
    let node = fixture.group(&["a"], &settings).remove(0);
    add(&node, None);
    let good = archived(&node);
    let named = run(&node, &["backup", "--name", "audit"])["snapshot"]["atMs"].take();
    add(&node, None);
    let at_ms = pin(&node, "audit", &[]);
    assert_eq!(named, at_ms, "the existing snapshot is pinned");
    expire(&node);

    let with_keys = |target: [&str; 2], name: &str| {
        fixture.restore(name, &[&target[..], &["--keys-file", &keys]].concat())
    };
    assert_eq!(
        with_keys(["--kept", "audit"], "x")["stateChecksum"],
        good.state_checksum
    );
    assert_eq!(
        with_keys(["--time", &time(at_ms)], "y")["stateChecksum"],
        good.state_checksum
    );
    fixture.restore_fails(&["--kept", "audit"], "needs key");
    fixture.restore_fails(
        &["--time", &time(at_ms + 1)],
        "the nearest kept snapshots are at",
    );
    fixture.restore_fails(&["--kept", "audti"], "the newest are audit");
    run(&node, &["backup", "verify"]);
    let now = status(&node, "it responds", |_| true);
    assert_eq!((now.gaps, now.warnings), (Some(0), vec![]));
    let listed = common::json(&fixture.with_store(&["backup", "list"], &[]));
    assert_eq!(
        listed[0]["kept"][0]["keys"],
        json!(now.encryption.unwrap().keys)
    );

    bad_requests_leave_the_pin_alone(&node, at_ms);

    // The control shows that the leader has looked for expired snapshots.
    pin(&node, "control", &[]);
    for name in ["audit", "control"] {
        run(&node, &["backup", "release", name]);
    }
    expire(&node);
    eventually("the control is deleted", || {
        (kept_names(&node) == ["audit"]).then_some(())
    });
    run(&node, &["backup", "release", "case-7"]);
    pin(&node, "case-7", &[]);
    pin(&node, "control", &[]);
    run(&node, &["backup", "release", "control"]);
    expire(&node);
    eventually("the control is deleted", || {
        (kept_names(&node) == ["audit"]).then_some(())
    });
    run(&node, &["backup", "release", "case-7"]);
    expire(&node);
    eventually("no object is left", || {
        let paths = files(&fixture.s3.objects);
        (!paths.iter().any(|path| path.contains("/test/kept"))).then_some(())
    });
}

/// The paths of all files below a directory.
pub fn files(dir: &Path) -> Vec<String> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.path() {
            path if path.is_dir() => paths.extend(files(&path)),
            path => paths.push(path.display().to_string()),
        }
    }
    paths.sort();
    paths
}

#[test]
fn a_damaged_kept_snapshot_is_reported_and_never_deleted_unasked() {
    let fixture = Fixture::with_shortest_interval();
    let mut node = fixture.group(&["a"], &SHORT_RETENTION).remove(0);
    run(&node, &["backup", "pin", "brief", "--for", "2s"]);
    node.stop();
    let stored = files(&fixture.s3.objects);
    let record = stored
        .iter()
        .find(|path| path.contains("/test/kept/") && !path.contains(".pin-"));
    fs::remove_file(record.unwrap()).unwrap();
    node.restart(
        &[
            &fixture.settings()[..],
            &SHORT_RETENTION,
            &["--backup-keep-daily", "1"],
        ]
        .concat(),
    );
    archived(&node);
    expire(&node);
    expire(&node);
    let now = status(&node, "the damage is reported", |status| {
        status
            .kept
            .as_ref()
            .is_some_and(|kept| kept.error.is_some())
    });
    assert!(
        now.kept
            .unwrap()
            .error
            .unwrap()
            .contains("'brief' is damaged")
    );
    assert_eq!(now.error, None);
    assert!(kept_names(&node).contains(&json!("brief")));
    fixture.restore_fails(&["--kept", "brief"], "outside the recoverable window");
    run(&node, &["backup", "release", "brief"]);
    eventually("it is deleted", || {
        (!kept_names(&node).contains(&json!("brief"))).then_some(())
    });
}

#[test]
fn a_pin_during_moves_restores_every_partition_once() {
    let fixture = Fixture::with_shortest_interval();
    let none = json!({});
    let start = |name: &str, group: &str, more: &[&str]| {
        let own = ["--group", group, "--join-cluster", "true"];
        Node::start(fixture.dir.path(), name, &[&own, more].concat())
    };
    let settings = [&fixture.settings()[..], &SHORT_RETENTION].concat();
    let source = [start("a", "0", &settings), start("b", "1", &settings)];
    for node in &source {
        let call = from_value(bootstrap(node, "old")).unwrap();
        wait(requests::Bootstrap.send(&node.admin_client(), &node.admin(), &call)).unwrap();
    }
    register(source.each_ref()).unwrap();
    fs::write(fixture.path("app.js"), APP).unwrap();
    run(&source[0], &["deploy", &fixture.path("app.js")]);
    for name in ["acme", "mover"] {
        run(&source[0], &["partition", "create", name, "--group", "1"]);
        call_in(&source[0], &format!("{name}/m/add"), &none, None);
    }
    source.iter().for_each(|node| drop(archived(node)));
    refused(
        &source[1],
        &["backup", "pin", "moving", "--for", "1y"],
        "group 0 keeps",
    );
    let began_ms = now_ms();
    for group in ["0", "1", "0"] {
        run(
            &source[0],
            &["partition", "move", "mover", "--group", group],
        );
    }
    let at_ms = pin(
        &source[0],
        "moving",
        &["--time", &time((began_ms + now_ms()) / 2)],
    );
    call_in(&source[0], "acme/m/add", &none, None);
    source.iter().for_each(expire);

    let restored = [start("x", "0", &[]), start("y", "1", &[])];
    for node in &restored {
        let call = json!({
            "bootstrap": bootstrap(node, "new"), "store": fixture.store(), "groups": 2,
            "keptSnapshot": "moving",
        });
        let call = from_value(call).unwrap();
        let job = finished(|| {
            wait(requests::Restore.send(&node.admin_client(), &node.admin(), &call)).unwrap()
        });
        assert_eq!(job.error, None);
        leads(node);
    }
    register(restored.each_ref()).unwrap();
    for name in ["acme", "mover"] {
        assert_eq!(
            call_in(&restored[0], &format!("{name}/q/count"), &none, None),
            1
        );
    }

    one_partition_is_restored(&fixture, &source[0], at_ms);
}

fn one_partition_is_restored(fixture: &Fixture, source: &Node, at_ms: u64) {
    let export = [
        "restore",
        "--kept",
        "moving",
        "--partition",
        "mover",
        "--export",
    ];
    common::json(&fixture.with_store(&[&export[..], &[&fixture.path("mover")]].concat(), &[]));
    let at = time(at_ms);
    run(
        source,
        &[
            "partition",
            "restore",
            "acme",
            "--time",
            &at,
            "--confirm",
            "acme",
        ],
    );
    assert_eq!(call_in(source, "acme/q/count", &json!({}), None), 1);
}
