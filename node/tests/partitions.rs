//! Partitions and groups on real nodes. The simulator covers crashes during moves.

mod canaries;
mod cluster;
mod deployments;
mod footprint;
mod isolation;
mod metrics;
mod quotas;
mod removal;

use cluster::{APP, Cluster};
use serde_json::json;

use crate::common::{self, eventually};

/// Names that are prefixes of each other, on both sides of `_` in key order.
const NAMES: [(&str, i64); 5] = [("_", 1), ("0", 2), ("a", 3), ("a_", 4), ("aa", 5)];

#[test]
fn identical_keys_and_queries_stay_apart() {
    let mut cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for (name, _) in &NAMES[1..] {
        assert_eq!(
            node.ok(&format!("partition create {name}"))["changed"],
            true
        );
    }
    let mut watches = NAMES.map(|(name, _)| cluster.watch(0, name));
    watches
        .iter()
        .for_each(|watch| assert_eq!(watch.until(0), [0]));
    for (name, n) in NAMES {
        let added = node.ok(&format!(
            "call add {} --key same --partition {name}",
            json!({ "n": n })
        ));
        assert_eq!(added["result"], n);
        node.call(name, "schedule", json!({"n": n, "afterMs": 1}));
    }
    for ((name, n), watch) in NAMES.into_iter().zip(&watches) {
        assert_eq!(watch.until(n), [0, n]);
        assert_eq!(node.total(name, "main"), n);
        eventually("the timer fires", || {
            (node.total(name, "timed") == n).then_some(())
        });
        assert_eq!(node.call(name, "claim", json!({}))["body"]["n"], n);
        assert_eq!(
            node.ok(&format!("queues --partition {name}"))[0]["pending"],
            1
        );
    }

    node.ok("partition delete a --confirm a");
    assert!(
        !eventually("the watch ends", || watches[2]
            .process
            .0
            .try_wait()
            .unwrap())
        .success()
    );
    node.fails("query total --partition a", "unknown-partition");
    node.ok("partition create a");
    assert_eq!(node.total("a", "main"), 0);
    assert_eq!(
        node.ok("call add {\"n\":30} --key same --partition a")["result"],
        30
    );

    // A new leader sweeps `_`, which must leave the others' indexes and cells alone.
    node.call("aa", "schedule", json!({"n": 5, "afterMs": 3_000}));
    cluster.nodes[0].kill();
    cluster.restart(0);
    let node = &cluster.nodes[0];
    eventually("the timer survives", || {
        (node.total("aa", "timed") == 10).then_some(())
    });
    for (name, n) in NAMES.into_iter().filter(|(name, _)| *name != "a") {
        assert_eq!(node.call(name, "add", json!({"n": 100})), n + 100);
    }
}

#[test]
fn a_watch_cannot_reach_into_another_partition() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.ok("partition create a");
    let (events, _open) = node.http(
        "POST /v1/p/_/watch",
        &json!({"queries": [{"name": "a/total"}]}),
        "unknown-function",
    );
    let id = events
        .split("\"watch\":\"")
        .nth(1)
        .unwrap()
        .split('"')
        .next()
        .unwrap();
    node.http(
        &format!("PATCH /v1/p/a/watch/{id}"),
        &json!({"add": [{"id": "x", "name": "total"}]}),
        "watch-gone",
    );
}

#[test]
fn an_export_holds_one_partition() {
    let cluster = Cluster::start(2);
    let (node, file) = (&cluster.nodes[0], cluster.file("export"));
    for (name, group) in [("a", 1), ("b", 1), ("c", 0)] {
        node.ok(&format!("partition create {name} --group {group}"));
    }
    let add = "call add {\"n\":7} --key once --partition";
    ["a", "b", "c"]
        .iter()
        .for_each(|name| drop(node.ok(&format!("{add} {name}"))));
    node.fails(&format!("export {file}"), "--partition");
    node.ok(&format!("export {file} --partition a"));
    node.fails(&format!("import {file} --partition b"), "not-empty");
    node.fails(&format!("import {file}"), "--partition");
    node.ok("partition create copy --group 1 --for-import");
    node.http("POST /v1/p/copy/m/add", &json!({"n": 1}), "no-application");
    for name in ["copy", "_"] {
        node.ok(&format!("import {file} --partition {name}"));
        assert_eq!(node.ok(&format!("{add} {name}"))["replayed"], true);
        assert_eq!(
            node.ok(&format!("query count --partition {name}"))["result"],
            1
        );
        assert_eq!(node.call(name, "add", json!({"n": 1})), 8);
    }
    node.fails("explain query total --partition gone", "unknown-partition");
    node.call("a", "add", json!({"n": 1000}));
    assert_eq!(
        node.ok("explain query total --partition a")["resultBytes"],
        "1007".len()
    );
}

#[test]
fn a_partial_deployment_reaches_every_partition_that_accepts_it() {
    let cluster = Cluster::start(2);
    let node = &cluster.nodes[0];
    for (name, n, group) in [("a", 1, 0), ("b", 2, 1), ("negative", -3, 0)] {
        assert_eq!(node.ok(&format!("partition create {name}"))["group"], group);
        node.call(name, "add", json!({"n": n, "times": 300}));
    }
    let next = APP.replace(
        "n: t.int() }, { indexes: {",
        "n: t.int(0) }, { indexes: { byN: [\"n\"],",
    ) + "export const least = query((db) => db.items.byN.range().first()?.n ?? 0);";
    let error = cluster.deploy_with(&next, "--allow-partial").unwrap_err();
    assert!(
        error.contains("1 of 3") && error.contains("'negative'"),
        "{error}"
    );
    assert!(node.ok("partition list")["partitions"][3]["failedBuild"]["why"].is_string());
    for (name, n) in [("a", 1), ("_", 0), ("b", 2)] {
        assert_eq!(
            node.ok(&format!("query least --partition {name}"))["result"],
            n
        );
        assert_eq!(node.call(name, "add", json!({"n": 1})), 300 * n + 1);
        node.fails("query least --partition negative", "unknown-function");
    }
    // The old bundle travels with the partition.
    node.ok("partition move negative --group 1");
    assert_eq!(node.call("negative", "add", json!({"n": -1})), -901);
    node.call("negative", "clear", json!({}));
    cluster.deploy(&next).unwrap();
    assert_eq!(node.ok("query least --partition negative")["result"], 0);
}

#[test]
fn a_partition_moves_under_load_with_all_its_state() {
    let cluster = Cluster::start(2);
    let node = &cluster.nodes[0];
    node.ok("partition create a --group 0");
    let bulk = "call add {\"list\":\"bulk\",\"n\":1,\"times\":3000} --key bulk --partition a";
    node.ok(bulk);
    node.call("a", "schedule", json!({"n": 4, "afterMs": 0}));
    let lease = eventually("a message arrives", || {
        node.call("a", "claim", json!({})).get("lease").cloned()
    });
    node.call("a", "schedule", json!({"n": 5, "afterMs": 3_600_000}));
    let watches = [0, 1].map(|node| cluster.watch(node, "a"));
    let (mut calls, mut revision) = (0, 0);
    std::thread::scope(|scope| {
        let moves =
            scope.spawn(|| [1, 0, 1].map(|to| node.ok(&format!("partition move a --group {to}"))));
        while !moves.is_finished() {
            calls += 1;
            let added = cluster.nodes[calls % 2].ok("call add {\"n\":1} --partition a");
            assert_eq!(added["result"], calls);
            assert!(
                std::mem::replace(&mut revision, added["revision"].as_u64().unwrap()) < revision
            );
        }
    });
    assert!(
        watches
            .iter()
            .all(|watch| watch.until(calls as i64).is_sorted())
    );
    assert_eq!(node.ok(bulk)["replayed"], true);
    assert_eq!(
        node.ok(&format!(
            "query count --read session;min={revision} --partition a"
        ))["result"],
        3_001 + calls
    );
    assert_eq!(node.call("a", "finish", json!({ "lease": lease })), 4);
    node.ok("timers retry later --all --partition a");
    eventually("the timer fires", || {
        (node.total("a", "timed") == 9).then_some(())
    });
    node.report("the old copy is removed", |report| {
        report.footprint.receipts == 0 && report.footprint.stored_bytes < 20_000
    });
}

#[test]
fn a_failed_group_affects_only_its_own_partitions() {
    let mut cluster = Cluster::start(3);
    for name in ["a", "b", "c"] {
        cluster.nodes[0].ok(&format!("partition create {name}"));
    }
    assert_eq!(cluster.nodes[1].call("_", "add", json!({"n": 1})), 1);
    cluster.nodes[0].kill();
    // Not even a node without cached routes needs group 0.
    cluster.nodes[1].kill();
    cluster.restart(1);
    let node = &cluster.nodes[1];
    assert_eq!(node.call("c", "add", json!({"n": 3})), 3);
    for name in ["_", "a"] {
        node.http(
            &format!("POST /v1/p/{name}/q/total"),
            &json!({}),
            "group-unavailable",
        );
    }
    node.fails("partition list", "group 0 is unavailable");
    let others = &node.ok("status")["otherGroups"];
    assert!(
        others[0]["error"].is_string() && others[1]["formed"] == true,
        "{others}"
    );
    node.fails("partition move c --group 0", "move-failed");
    node.ok("partition move c --group 1");
    cluster.restart(0);
    cluster.nodes[0].ok("partition move c --group 0");
    assert_eq!(cluster.nodes[2].call("c", "add", json!({"n": 1})), 4);
}

#[test]
fn bad_requests_change_nothing() {
    let cluster = Cluster::start(2);
    let node = &cluster.nodes[1];
    node.ok("partition create a --group 0");
    let before = node.list_without_rates();
    for (command, reason) in [
        ("partition create Acme", "lowercase"),
        ("partition create b --group 2", "group 2 does not exist"),
        ("partition create a --group 1", "already exists"),
        ("partition delete a", "--confirm a"),
        ("partition delete a --confirm b", "--confirm a"),
        ("partition delete _ --confirm _", "default partition"),
        ("partition move b --group 1", "unknown-partition"),
        ("call add --partition b", "unknown-partition"),
        ("timers --partition b", "unknown-partition"),
        ("query total --partition ../_", "lowercase"),
    ] {
        node.fails(command, reason);
    }
    assert!(
        cluster
            .register(&[0])
            .unwrap_err()
            .contains("list all 2 registered groups")
    );
    assert!(
        cluster
            .register(&[0, 1, 1])
            .unwrap_err()
            .contains("another group or cluster")
    );
    assert_eq!(node.ok("partition create a")["changed"], false);
    assert_eq!(node.list_without_rates(), before);
}

#[test]
fn a_move_does_not_carry_damage_into_another_group() {
    let mut cluster = Cluster::start(2);
    cluster.deploy(crate::damage::APP).unwrap();
    cluster.nodes[0].ok("partition create a --group 0");
    cluster.nodes[0].call("a", "fill", json!({}));
    cluster.nodes[0].stop();
    crate::damage::flip(cluster.file("g0").as_ref(), &[50]);
    cluster.restart(0);
    let node = &cluster.nodes[0];
    node.report("it finds the damage", |report| report.damage().is_some());
    node.fails("partition move a --group 1", "state.redb is damaged");
}
