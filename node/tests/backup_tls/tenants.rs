//! Restores of one partition or one group, beside a running cluster.

use std::{fs::File, time::SystemTime};

use flower_api::request::Request;
use flower_api::requests;
use flower_api::transport::{AdminRequest, AdminTransport, TimeoutClass};
use serde_json::{Value, from_value, json};

use super::{
    backup::{archived, finished, time},
    call_in,
    common::{
        self, Node, eventually,
        group::{leads, wait},
    },
    fails,
    groups::{Site, bootstrap, register, registration},
    send,
    tls::write,
};

/// Rows that a timer deletes. `strict` adds an index that two equal rows violate.
fn app(strict: bool) -> String {
    format!(
        r#"
import {{ mutation, query, queue, t, table, timer }} from "@flower/sdk";
table("notes", {{ value: t.int() }}, {{ indexes: {{ byValue: {{ on: ["value"], unique: {strict} }} }} }});
const mail = queue("mail", {{ body: {{}} }});
const purge = timer("purge", {{ args: {{}} }}, (tx) => {{
  for (const row of tx.notes.range().all()) tx.notes.delete(row.id);
}});
export const add = mutation({{ args: {{}} }}, (tx) => tx.notes.insert({{ value: 1 }}));
export const fill = mutation({{ args: {{}} }}, (tx) => {{
  for (let value = 0; value < 1000; value++) tx.notes.insert({{ value }});
}});
export const doom = mutation({{ args: {{}} }}, (tx) => (purge.set(tx, {{}}, {{ afterMs: 500 }}), mail.send(tx, {{}}), tx.now));
export const take = mutation({{ args: {{}} }}, (tx) => mail.claim(tx, {{}}).length);
export const count = query({{ args: {{}} }}, (db) => db.notes.range().count());
"#
    )
}

/// Two groups, with two rows in the partition `acme` of group 1.
pub fn cluster(site: &Site) -> [Node; 2] {
    let nodes = [site.start("a", 0), site.start("b", 1)];
    nodes.iter().for_each(form);
    register(nodes.each_ref()).unwrap();
    deploy(site, &nodes[0], false, "");
    site.run(&nodes[0], &["partition", "create", "acme", "--group", "1"]);
    for _ in 0..2 {
        call_in(&nodes[0], "acme/m/add", &json!({}), None);
    }
    nodes.iter().for_each(|node| drop(archived(node)));
    nodes
}

pub fn form(node: &Node) {
    let call = from_value(bootstrap(node, "live")).unwrap();
    wait(requests::Bootstrap.send(&node.admin_client(), &node.admin(), &call)).unwrap();
}

pub fn deploy(site: &Site, node: &Node, strict: bool, more: &str) {
    write(site.0.path(), "app.js", &(app(strict) + more));
    site.run(node, &["deploy", &site.path("app.js")]);
}

pub fn count(node: &Node, partition: &str) -> Value {
    eventually("the partition responds", || {
        let response = send(node, &format!("{partition}/q/count"), &json!({}), None);
        (response.status == 200).then(|| serde_json::from_slice(&response.body).unwrap())
    })
}

/// Makes a group's last upload look old.
fn abandon_archive(site: &Site, group: u32) {
    let head = File::open(site.path(&format!("archive/live/g{group}/r0/head.json")));
    let hour_ago = SystemTime::now() - std::time::Duration::from_secs(3_600);
    head.unwrap().set_modified(hour_ago).unwrap();
}

#[test]
fn a_partition_is_restored_to_before_a_timer_deleted_its_rows() {
    let (site, none) = (Site::new(), json!({}));
    let nodes = cluster(&site);
    let doomed = call_in(&nodes[0], "acme/m/doom", &none, None);
    eventually("the timer fires", || {
        (count(&nodes[0], "acme") == 0).then_some(())
    });
    site.run(&nodes[0], &["partition", "move", "acme", "--group", "0"]);
    nodes.iter().for_each(|node| drop(archived(node)));
    let (archive, at, file) = (
        site.archive(),
        time(doomed.as_u64().unwrap()),
        site.path("acme"),
    );
    let restore = ["restore", "--from", &archive, "--time", &at];
    let export = |name| [&restore[..], &["--export", &file, "--partition", name]].concat();
    fails(&export("other"), "did not exist");
    // Two notes, the timer and the message.
    let exported = common::json(&export("acme"));
    assert_eq!(
        (&exported["group"], &exported["rows"]),
        (&json!(1), &json!(4))
    );
    let warning = exported["restored"]["warnings"][0].to_string();
    assert!(warning.contains("--without-timer purge"), "{warning}");
    let without = |timer| [export("acme"), vec!["--without-timer", timer]].concat();
    fails(&without("mail"), "no timer 'mail'");
    assert_eq!(common::json(&without("purge"))["rows"], 3);
    site.run(&nodes[0], &["partition", "create", "copy", "--for-import"]);
    site.run(&nodes[0], &["import", &file, "--partition=copy"]);
    assert_eq!(count(&nodes[0], "copy"), 2);
    let latest = [
        "restore",
        "--from",
        &archive,
        "--partition=acme",
        "--export",
    ];
    assert_eq!(
        common::json(&[&latest[..], &[&site.path("latest")]].concat())["group"],
        0
    );

    let data = site.path("held");
    common::json(&[&restore[..], &["--group=1", "--data", &data]].concat());
    let mut held = Node::start(site.0.path(), "held", &["--group=1", "--hold-jobs=true"]);
    leads(&held);
    let claim = send(&held, "acme/m/take", &none, None);
    assert!(
        String::from_utf8_lossy(&claim.body).contains("jobs-held"),
        "{claim:?}"
    );
    call_in(&held, "acme/m/add", &none, None);
    assert_eq!(count(&held, "acme"), 3);
    held.stop();
    held.restart(&["--group=1"]);
    // The hold outlasts the setting, and only a whole cluster can end it.
    assert!(leads(&held).backup.unwrap().jobs_held.is_some());
    let release = ["jobs", "release", "--admin-url", &held.admin().0];
    super::fails(&release, "group 0 is unavailable");
    assert_eq!(count(&held, "acme"), 3);
}

#[test]
fn an_import_says_that_it_stays_on_an_old_application() {
    let site = Site::new();
    let nodes = cluster(&site);
    let file = site.path("acme");
    site.run(&nodes[0], &["export", &file, "--partition=acme"]);
    let import = |name: &str| {
        site.run(&nodes[0], &["partition", "create", name, "--for-import"]);
        site.run(&nodes[0], &["import", &file, "--partition", name])["warning"].take()
    };
    assert_eq!(import("same"), Value::Null);
    for name in ["acme", "same"] {
        site.run(&nodes[0], &["partition", "delete", name, "--confirm", name]);
    }
    deploy(&site, &nodes[0], true, "");
    let warning = import("old").to_string();
    assert!(
        warning.contains("stays on the export's application"),
        "{warning}"
    );
    let warning = site.run(
        &nodes[0],
        &["import", &file, "--partition=_", "--replace-application"],
    )["warning"]
        .to_string();
    assert!(
        warning.contains("now runs the export's application"),
        "{warning}"
    );
}

#[test]
fn a_lost_group_rejoins_from_its_archive_and_a_foreign_one_is_refused() {
    let (site, none) = (Site::new(), json!({}));
    let [first, mut lost] = cluster(&site);
    call_in(&first, "_/m/add", &none, None);
    let (archive, data) = (site.archive(), site.path("failed"));
    let restore = ["restore", "--from", &archive, "--data", &data, "--rejoin"];
    let restore = [&restore[..], &["--group=1", "--advertise=127.0.0.1:1"]].concat();
    fails(&restore, "may still be running");
    lost.kill();
    abandon_archive(&site, 1);

    let mut empty = site.start("empty", 1);
    form(&empty);
    let error = register([&first, &empty]).unwrap_err().to_string();
    assert!(error.contains("do not hold that group's data"), "{error}");
    empty.kill();

    let mut second = site.start("c", 1);
    second.kill();
    std::fs::remove_dir_all(site.path("c")).ok();
    let (data, peer) = (site.path("c"), second.peer());
    let restore = ["restore", "--from", &archive, "--data", &data, "--rejoin"];
    common::json(&[&restore[..], &["--group=1", "--advertise", &peer]].concat());
    second.restart(&site.settings(1).each_ref().map(|s| &**s));
    leads(&second);
    assert_ne!(send(&second, "acme/m/add", &none, None).status, 200);
    register([&first, &second]).unwrap();
    assert_eq!(count(&first, "acme"), 2);
    call_in(&first, "acme/m/add", &none, None);
    assert_eq!(archived(&second).recovery.unwrap().number, 1);
    let export = [
        "restore",
        "--from",
        &archive,
        "--partition=acme",
        "--export",
    ];
    assert_eq!(
        common::json(&[&export[..], &[&site.path("acme")]].concat())["rows"],
        3
    );

    // Then group 0 is lost.
    archived(&first);
    drop(first);
    abandon_archive(&site, 0);
    // With its store, the node would refuse to form a cluster of that id.
    let [group, tls, _, _, join] = site.settings(0);
    let mut empty = Node::start(site.0.path(), "empty0", &[&group, &tls, &join]);
    empty.ca_file = Some(site.path("tls/ca.crt").into());
    form(&empty);
    let error = register([&empty, &second]).unwrap_err().to_string();
    assert!(error.contains("another group 0"), "{error}");
    empty.kill();
    let first = rejoin(&site, "d", 0, json!("latest"));
    register([&first, &second]).unwrap();
    assert_eq!([count(&second, "_"), count(&first, "acme")], [1, 3]);
}

#[test]
fn a_lost_group_stays_unavailable_whatever_takes_its_address() {
    let (site, none) = (Site::new(), json!({}));
    let [first, mut other] = cluster(&site);
    site.run(&first, &["partition", "create", "stays", "--group", "0"]);
    let (admin, ca) = (first.admin().0, site.path("tls/ca.crt"));
    let target = ["--admin-url", &admin, "--ca-file", &ca];
    let refused = |command: &[&str]| fails(&[command, &target].concat(), "unavailable");
    let replace = |node: &mut Node, prepare: &dyn Fn(&Node)| {
        node.kill();
        std::fs::remove_dir_all(site.path("b")).unwrap();
        prepare(node);
        node.restart(&site.settings(1).each_ref().map(|s| &**s));
        node.report("it responds", |_| true);
    };
    // Group 0 may need a moment to reconnect to the restarted node.
    let registration_fails = |other: &Node, reason: &str| {
        eventually(reason, || {
            let error = register([&first, other]).unwrap_err().to_string();
            println!("{error}");
            error.contains(reason).then_some(())
        });
    };

    replace(&mut other, &|_| {});
    registration_fails(&other, "has not joined");

    form(&other);
    // Each of these waits for its deadline.
    std::thread::scope(|threads| {
        threads.spawn(|| refused(&["partition", "list"]));
        threads.spawn(|| refused(&["partition", "create", "acme"]));
        let response = send(&first, "acme/q/count", &none, None);
        let body = String::from_utf8_lossy(&response.body);
        assert!(body.contains("group-unavailable"), "{response:?}");
    });
    refused(&["partition", "create", "new", "--group", "1"]);
    registration_fails(&other, "do not hold that group's data");
    assert_eq!(count(&first, "stays"), 0);

    // Restored without --rejoin, it is a cluster of its own.
    replace(&mut other, &|node| {
        let (archive, data, peer) = (site.archive(), site.path("b"), node.peer());
        let restore = ["restore", "--from", &archive, "--data", &data, "--group=1"];
        common::json(&[&restore[..], &["--advertise", &peer]].concat());
    });
    leads(&other);
    registration_fails(&other, "another group or cluster");
}

/// Restores a group on a running, empty node.
fn rejoin(site: &Site, name: &str, group: usize, target: Value) -> Node {
    let node = site.start(name, group);
    let call = json!({
        "bootstrap": bootstrap(&node, "live"), "store": { "url": site.archive() },
        "groups": 2, "target": target,
    });
    let call = from_value(call).unwrap();
    let job = finished(|| {
        wait(requests::Rejoin.send(&node.admin_client(), &node.admin(), &call)).unwrap()
    });
    assert_eq!(job.error, None);
    leads(&node);
    node
}

#[test]
fn moves_that_a_restored_group_has_missed_must_be_given_up_explicitly() {
    let site = Site::new();
    let [first, mut lost] = cluster(&site);
    site.run(&first, &["partition", "create", "arrived", "--group", "0"]);
    let revision = archived(&lost).positions.revision;
    site.run(&first, &["partition", "move", "acme", "--group", "0"]);
    site.run(&first, &["partition", "move", "arrived", "--group", "1"]);
    call_in(&first, "acme/m/add", &json!({}), None);
    lost.kill();
    abandon_archive(&site, 1);

    let second = rejoin(&site, "c", 1, json!({ "revision": revision }));
    let warning = &leads(&second)
        .backup
        .unwrap()
        .restore
        .unwrap()
        .restored
        .unwrap()
        .warnings[0];
    assert!(warning.contains("deleted from this group"), "{warning}");
    let error = register([&first, &second]).unwrap_err().to_string();
    for reason in ["'acme' is in two groups", "'arrived' is in no group"] {
        assert!(error.contains(reason), "{error}");
    }
    let (at, call) = (first.admin(), registration([&first, &second]));
    let path = "/v1/admin/groups/accept-loss";
    let request = AdminRequest::with(&at, path, TimeoutClass::Long, &call).unwrap();
    let response = wait(first.admin_client().exchange(&at, request)).unwrap();
    response.accepted(&at).unwrap();
    assert_eq!(count(&second, "acme"), 3);
    site.run(&first, &["partition", "create", "arrived"]);
    assert_eq!(count(&second, "arrived"), 0);
}
