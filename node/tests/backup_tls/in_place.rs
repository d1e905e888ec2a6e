//! Restores of one partition inside its cluster, and the archives of removed groups.

use std::{thread::sleep, time::Duration};

use flower_api::partitions::path;
use serde_json::{Value, json};

use super::{
    backup::{archived, time},
    call_in,
    common::{Node, eventually, group::leads},
    fails,
    groups::{Site, register},
    tenants::{cluster, count, deploy, form},
};

/// A time that separates the writes before this call from those after it.
pub fn now() -> String {
    sleep(Duration::from_millis(20));
    let now = jiff::Timestamp::now().as_millisecond();
    sleep(Duration::from_millis(20));
    time(now as u64)
}

pub fn add(node: &Node, partition: &str, key: Option<&str>) -> Value {
    call_in(node, &format!("{partition}/m/add"), &json!({}), key)
}

/// A retry of a mutation that was rolled back neither runs again nor succeeds.
pub fn assert_rolled_back(node: &Node, key: &str) {
    let response = super::send(node, "acme/m/add", &json!({}), Some(key));
    let problem: Value = serde_json::from_slice(&response.body).unwrap();
    assert_eq!(problem["code"], "fault:rolled-back");
}

pub fn restore(site: &Site, node: &Node, flags: &[&str]) -> Value {
    site.run(
        node,
        &[&["partition", "restore", "acme", "--confirm=acme"], flags].concat(),
    )
}

pub fn restore_fails(site: &Site, node: &Node, flags: &[&str], reason: &str) {
    let (at, ca) = (node.admin().0, site.path("tls/ca.crt"));
    let command = [
        "partition",
        "restore",
        "acme",
        "--confirm=acme",
        "--admin-url",
        &at,
        "--ca-file",
        &ca,
    ];
    fails(&[&command, flags].concat(), reason);
}

#[test]
fn a_partition_is_rolled_back_once_and_the_restore_is_undone() {
    let (site, none) = (Site::new(), json!({}));
    let nodes = cluster(&site);
    let node = &nodes[0];
    site.run(node, &["partition", "create", "other", "--group=1"]);
    let doomed = time(call_in(node, "acme/m/doom", &none, None).as_u64().unwrap());
    eventually("the timer fires", || {
        (count(node, "acme") == 0).then_some(())
    });
    let later_id = add(node, "acme", Some("later"));
    add(node, "other", None);
    // The archive of the partition's present group does not have it at that time.
    site.run(node, &["partition", "move", "acme", "--group=0"]);
    nodes.iter().for_each(|node| drop(archived(node)));

    restore_fails(&site, node, &["--undo"], "has not been restored");
    restore_fails(
        &site,
        node,
        &["--time=2020-01-01T00:00:00Z"],
        "outside the recoverable window",
    );
    restore_fails(
        &site,
        node,
        &["--time", &doomed, "--without-timer=mail"],
        "no timer 'mail'",
    );
    restore_fails(&site, node, &["--time=2999-01-01T00:00:00Z"], "future");
    let cancel = |id| node.post(path::CANCEL_RESTORE, json!({ "name": "acme", "id": id }));
    assert_eq!(cancel("late").unwrap()["phase"], "cancelled");
    assert!(cancel("").is_err());
    restore_fails(&site, node, &["--time", &doomed, "--id=late"], "cancelled");
    assert_eq!(count(node, "acme"), 1);

    let flags = ["--time", &doomed, "--without-timer=purge"];
    assert_eq!(restore(&site, &nodes[1], &flags)["phase"], "completed");
    assert_eq!([count(node, "acme"), count(node, "other")], [2, 1]);
    assert_eq!(
        site.run(node, &["timers", "--partition=acme"])[0]["pending"],
        0
    );
    assert_eq!(call_in(node, "acme/m/take", &none, None), 1);
    assert_rolled_back(node, "later");
    assert_ne!(add(node, "acme", None), later_id);
    restore_fails(&site, node, &flags, "has already run");
    assert_eq!(count(node, "acme"), 3);

    // The replaced data moves with the partition.
    site.run(node, &["partition", "move", "acme", "--group=1"]);
    let undo_bytes =
        || site.run(node, &["partition", "list"])["partitions"][1]["usage"]["undoBytes"].take();
    assert!(undo_bytes().as_u64() > Some(0));
    assert_eq!(restore(&site, node, &["--undo"])["phase"], "undone");
    assert_eq!((count(node, "acme"), undo_bytes()), (json!(1), json!(0)));

    let again = restore(&site, node, &["--time", &doomed, "--id=again"]);
    assert_eq!(cancel("again").unwrap()["phase"], "completed");
    assert!(
        again["warnings"][0].to_string().contains("timer 'purge'"),
        "{again}"
    );
    eventually("the timer fires again", || {
        (count(node, "acme") == 0).then_some(())
    });
    restore(&site, node, &["--discard-undo"]);
    restore_fails(&site, node, &["--undo"], "cannot be undone");
}

#[test]
fn a_restore_does_not_run_again_after_its_partition_and_its_group_are_deleted() {
    let site = Site::new();
    let nodes = cluster(&site);
    let (node, old) = (&nodes[0], now());
    let first = ["--time", &old, "--id=first"];
    add(node, "acme", None);
    assert_eq!(restore(&site, node, &first)["changed"], true);
    let cancel = json!({ "name": "acme", "id": "cancelled" });
    node.post(path::CANCEL_RESTORE, cancel).unwrap();
    for _ in 0..3 {
        add(node, "acme", None);
    }
    let before_deletion = now();
    let delete = || site.run(node, &["partition", "delete", "acme", "--confirm=acme"]);
    let nothing_runs_again = |rows| {
        let again = restore(&site, node, &first);
        assert_eq!(again["phase"], "completed");
        assert!(again["changed"] == false && again["undoable"] == false);
        restore_fails(
            &site,
            node,
            &["--time", &old, "--id=cancelled"],
            "cancelled",
        );
        assert_eq!(count(node, "acme"), json!(rows));
    };

    delete();
    site.run(node, &["partition", "create", "acme", "--group=0"]);
    nothing_runs_again(0);
    restore(&site, node, &["--time", &before_deletion]);
    nothing_runs_again(5);

    // Only group 1 learns of this restore, and is then removed.
    site.run(node, &["partition", "move", "acme", "--group=1"]);
    let second = ["--time", &old, "--id=second"];
    assert_eq!(restore(&site, node, &second)["changed"], true);
    delete();
    eventually("group 1 is unregistered", || {
        let shrunk = node.post(path::SHRINK, json!({ "fence": {}, "groups": 1 }));
        (shrunk.unwrap()["groups"] == 1).then_some(())
    });
    site.run(node, &["partition", "create", "acme"]);
    assert_eq!(restore(&site, node, &second)["changed"], false);
    nothing_runs_again(0);
}

#[test]
fn a_restore_survives_a_crash_and_ends_on_the_cluster_s_application() {
    let site = Site::new();
    let [first, mut holder] = cluster(&site);
    for _ in 0..25 {
        call_in(&first, "acme/m/fill", &json!({}), None);
    }
    let (rows, before) = (count(&first, "acme"), now());
    call_in(&first, "acme/m/fill", &json!({}), None);
    deploy(
        &site,
        &first,
        false,
        "export const version = query({ args: {} }, () => 2);",
    );
    archived(&holder);
    let at = before.parse::<jiff::Timestamp>().unwrap().as_millisecond();
    let call = json!({ "name": "acme", "id": "crash", "timeMs": at });
    eventually("the exchange begins", || {
        (holder.post(path::RESTORE, call.clone()).unwrap()["phase"] != "preparing").then_some(())
    });
    holder.kill();
    holder.restart(&site.settings(1).each_ref().map(|s| &**s));
    leads(&holder);
    assert_eq!(count(&first, "acme"), rows);
    assert_eq!(call_in(&first, "acme/q/version", &json!({}), None), 2);
    assert_eq!(
        first.post(path::RESTORE, call).unwrap()["phase"],
        "completed"
    );
}

#[test]
fn a_new_group_continues_the_archive_of_a_removed_one() {
    let site = Site::new();
    let [first, mut removed] = cluster(&site);
    let in_old_group = now();
    site.run(&first, &["partition", "move", "acme", "--group=0"]);
    eventually("group 1 is unregistered", || {
        let shrunk = first.post(path::SHRINK, json!({ "fence": {}, "groups": 1 }));
        (shrunk.unwrap()["groups"] == 1).then_some(())
    });
    removed.stop();
    let groups = || {
        archived(&first);
        let call = json!({ "store": { "url": site.archive() } });
        first
            .post(flower_api::backup::path::ARCHIVES, call)
            .unwrap()["archives"][0]["groups"]
            .take()
    };
    assert_eq!(groups(), 1);

    let new = site.start("new", 1);
    form(&new);
    register([&first, &new]).unwrap();
    site.run(&first, &["partition", "move", "acme", "--group=1"]);
    archived(&new);
    add(&new, "acme", None);
    let in_new_group = now();
    add(&new, "acme", None);
    assert_eq!(groups(), 2);
    for (at, rows) in [(in_old_group, 2), (in_new_group, 3)] {
        restore(&site, &first, &["--time", &at]);
        assert_eq!(count(&first, "acme"), rows);
    }
}
