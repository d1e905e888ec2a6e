//! Quotas and usage of partitions.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use serde_json::{Value, json};

use super::{
    cluster::{APP, Cluster},
    common::{
        Node, eventually,
        group::{form, join, leader, start},
        run,
    },
};

const FULL: &str = "storage-quota-exceeded";
const MORE: &str = "
export const change = mutation((tx, { n }) => tx.items.patch(tx.items.range().first().id, { n }));
export const pad = mutation((_, { text }) => text);
export const send = mutation((tx) => mail.send(tx, { n: 1 }));
";

/// One request on its own connection. Returns the status, the head and the body.
fn request(port: u16, line: &str, body: &str) -> (u16, String, String) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let head = format!(
        "host: localhost\r\nconnection: close\r\ncontent-length: {}",
        body.len()
    );
    write!(stream, "{line} HTTP/1.1\r\n{head}\r\n\r\n{body}").unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    (head[9..12].parse().unwrap(), head.into(), body.into())
}

impl Node {
    fn set_quota(&self, call: Value) -> (u16, Value) {
        let line = "POST /v1/admin/partitions/quota";
        let (status, _, body) = request(self.base + 2, line, &call.to_string());
        (status, serde_json::from_str(&body).unwrap())
    }

    /// A partition's usage, once this node has measured its data.
    fn usage(&self, name: &str) -> Value {
        eventually("the partition is measured", || {
            let usage = self.ok(&format!("partition quota {name}"))["usage"].take();
            usage["storedBytes"].is_u64().then_some(usage)
        })
    }

    fn stored(&self, name: &str) -> u64 {
        self.usage(name)["storedBytes"].as_u64().unwrap()
    }

    /// Sets a partition's storage quota to its current size.
    fn fill(&self, name: &str) -> u64 {
        let bytes = self.stored(name);
        self.ok(&format!("partition quota {name} --stored-bytes {bytes}"));
        bytes
    }

    fn is_full(&self, name: &str) {
        self.fails(&format!("call add {{\"n\":1}} --partition {name}"), FULL);
    }

    fn series(&self, prefix: &str) -> Vec<String> {
        let (.., text) = request(self.base + 2, "GET /metrics", "");
        let lines = text.lines().filter(|line| line.starts_with(prefix));
        lines.map(str::to_owned).collect()
    }

    fn open_watch(&self, partition: &str, expected: &str) -> TcpStream {
        let (line, body) = (
            format!("POST /v1/p/{partition}/watch"),
            json!({"queries": [{"name": "total"}]}),
        );
        self.http(&line, &body, expected).1
    }
}

fn two_tenants() -> Cluster {
    let cluster = Cluster::start(1);
    cluster.deploy(&format!("{APP}{MORE}")).unwrap();
    for name in ["a", "aa"] {
        cluster.nodes[0].ok(&format!("partition create {name}"));
    }
    cluster
}

#[test]
fn a_full_partition_can_read_delete_and_overwrite() {
    let cluster = two_tenants();
    let node = &cluster.nodes[0];
    let (empty, first) = (
        node.stored("a"),
        "call add {\"n\":11,\"times\":50} --key first --partition a",
    );
    node.ok(first);
    let bytes = node.fill("a");
    assert!(bytes > empty + 50 * 40, "{bytes}");
    assert_eq!(node.stored("aa"), empty);

    let (status, _, body) = request(node.base, "POST /v1/p/a/m/add", r#"{"n":1}"#);
    let problem: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(
        (status, &problem["code"], &problem["retryable"]),
        (409, &json!(FULL), &json!(false))
    );
    assert_eq!(problem["data"]["storedBytes"], bytes);
    let again = "call add {\"n\":1} --key again --partition a";
    node.fails(again, FULL);
    assert_eq!(node.ok(first)["replayed"], true);
    assert_eq!(node.total("a", "main"), 550);
    for neighbour in ["aa", "_"] {
        assert_eq!(
            node.call(neighbour, "add", json!({"n": 1, "times": 200})),
            200
        );
    }
    assert_eq!(
        node.stored("a"),
        bytes,
        "receipts and neighbours do not count"
    );

    // The limit is exact, and a refusal leaves the key unused.
    let needed = bytes + problem["data"]["addedBytes"].as_u64().unwrap();
    node.ok(&format!("partition quota a --stored-bytes {}", needed - 1));
    node.fails(again, FULL);
    node.ok(&format!("partition quota a --stored-bytes {needed}"));
    assert_eq!(node.ok(again)["result"], 551);
    assert_eq!(node.stored("a"), needed);

    // Far above its quota, it may still make writes that do not grow it.
    node.ok("partition quota a --stored-bytes 1Ki");
    node.call("a", "change", json!({"n": 22}));
    node.fails("call change {\"n\":222222} --partition a", FULL);
    node.call("a", "clear", json!({}));
    assert_eq!(node.call("a", "add", json!({"n": 1})), 1);
    assert_eq!(
        node.metric("flower_quota_refusals_total{quota=\"storage\"}"),
        4.0
    );
}

#[test]
fn concurrent_writers_exceed_the_quota_by_a_few_writes_at_most() {
    const LIMIT: u64 = 20_000;
    let cluster = two_tenants();
    let node = &cluster.nodes[0];
    node.ok(&format!("partition quota a --stored-bytes {LIMIT}"));
    let write = |n| {
        let args = json!({"list": format!("l{n}"), "n": 1, "times": 5}).to_string();
        let responses = (0..100).map(|_| request(node.base, "POST /v1/p/a/m/add", &args));
        let (.., body) = responses
            .into_iter()
            .find(|(status, ..)| *status != 200)
            .unwrap();
        let problem: Value = serde_json::from_str(&body).unwrap();
        problem["data"]["addedBytes"].as_u64().expect(&body)
    };
    let largest = std::thread::scope(|scope| {
        let writers = Vec::from_iter((0..8).map(|n| scope.spawn(move || write(n))));
        writers
            .into_iter()
            .map(|one| one.join().unwrap())
            .max()
            .unwrap()
    });
    let workers = node
        .report("it answers", |_| true)
        .capacity
        .unwrap()
        .workers;
    let range = LIMIT - largest..=LIMIT + 2 * largest * u64::from(workers);
    assert!(range.contains(&node.stored("a")), "{}", node.usage("a"));
}

#[test]
fn a_full_partition_drains_its_queues_and_keeps_its_timers() {
    let cluster = two_tenants();
    let node = &cluster.nodes[0];
    node.call("a", "add", json!({"n": 1, "times": 20}));
    node.call("a", "send", json!({}));
    node.call("a", "schedule", json!({"n": 7, "afterMs": 3_600_000}));
    node.ok("partition quota a --stored-bytes 1");
    node.fails("call send --partition a", FULL);
    let lease = node.call("a", "claim", json!({}))["lease"].take();
    assert_eq!(node.call("a", "finish", json!({ "lease": lease })), 1);

    node.ok("timers retry later --all --partition a");
    eventually("the timer records the refusal", || {
        let timers = node.ok("timers list later --partition a").to_string();
        timers.contains("its quota is 1").then_some(())
    });
    assert_eq!(node.total("a", "timed"), 0);
    node.ok("partition quota a --clear");
    eventually("the timer runs", || {
        (node.total("a", "timed") == 7).then_some(())
    });
}

#[test]
fn an_import_stops_at_the_quota_but_a_backfill_does_not() {
    let cluster = two_tenants();
    let (node, file) = (&cluster.nodes[0], cluster.file("export"));
    node.call("a", "add", json!({"n": 1, "times": 300}));
    let bytes = node.fill("a");
    node.ok(&format!("export {file} --partition a"));
    node.ok("partition create b --for-import");
    node.ok("partition quota b --stored-bytes 1Ki");
    let import = format!("import {file} --partition b");
    node.fails(&import, FULL);
    node.ok("partition quota b --stored-bytes 1Mi");
    node.ok(&import);
    assert_eq!(node.total("b", "main"), 300);
    assert_eq!(
        node.ok("partition quota b")["quota"],
        json!({"storedBytes": 1 << 20})
    );

    let indexed = APP.replace("indexes: {", "indexes: { byN: [\"n\"],");
    cluster.deploy(&indexed).unwrap();
    assert!(node.stored("a") > bytes);
    node.is_full("a");
}

#[test]
fn calls_and_watches_are_limited_for_one_partition_only() {
    let cluster = two_tenants();
    let node = &cluster.nodes[0];
    node.ok("partition quota a --watches 2");
    let mut open = Vec::from([0, 1].map(|_| node.open_watch("a", "event: step")));
    node.open_watch("a", "watch-quota-exceeded");
    let _neighbours = [0, 1, 2].map(|_| node.open_watch("aa", "event: step"));
    assert_eq!(
        [&node.usage("a")["watches"], &node.usage("aa")["watches"]],
        [2, 3]
    );
    open.pop();
    eventually("the slot is free", || {
        (node.usage("a")["watches"] == 1).then_some(())
    });
    node.open_watch("a", "event: step");

    node.ok("partition quota a --calls-per-second 1");
    let mut added = 0;
    for route in ["q/count", "m/add"] {
        let call = |port, path: &str| request(port, &format!("POST {path}/{route}"), r#"{"n":1}"#);
        let (head, body) = eventually("a call is refused", || {
            let mut responses = (0..3).map(|_| call(node.base, "/v1/p/a"));
            responses.find_map(|(status, head, body)| {
                added += u64::from(status == 200 && route == "m/add");
                (status == 429).then_some((head, body))
            })
        });
        assert!(head.contains("retry-after: 1"), "{head}");
        assert!(
            body.contains("call-quota-exceeded") && body.contains("\"retryable\":true"),
            "{body}"
        );
        for _ in 0..10 {
            assert_eq!(call(node.base, "/v1/p/aa").0, 200);
            assert_eq!(call(node.base + 2, "/v1/admin/call/v1/p/a").0, 200);
        }
    }
    // The command retries until it is admitted, and refused mutations had no effect.
    assert_eq!(node.call("a", "add", json!({"n": 1})), added + 11);
    let usage = node.usage("aa");
    assert!(
        usage["callsPerSecond"].as_f64() > Some(0.0) && usage["cpuCores"].as_f64() > Some(0.0),
        "{usage}"
    );
    assert!(
        node.metric("flower_partition_refusals_per_second{partition=\"a\",quota=\"calls\"}") > 0.0
    );
    assert_eq!(
        node.series("flower_partition_refusals_per_second{partition=\"aa\""),
        [""; 0]
    );
}

#[test]
fn a_quota_follows_a_move_and_ends_with_its_partition() {
    let mut cluster = Cluster::start(2);
    let [first, second] = &cluster.nodes[..] else {
        unreachable!()
    };
    for name in ["a", "free"] {
        first.ok(&format!("partition create {name} --group 0"));
    }
    first.call("a", "add", json!({"n": 1, "times": 300}));
    let bytes = first.stored("a");
    let call = json!({"name": "a", "storedBytes": bytes, "watches": 0});
    for changed in [true, false] {
        assert_eq!(
            second.set_quota(call.clone()),
            (200, json!({"name": "a", "changed": changed}))
        );
    }
    first.ok("partition move free --group 1");
    first.ok("partition move a --group 1");
    for node in [first, second] {
        node.is_full("a");
        node.open_watch("a", "watch-quota-exceeded");
        assert_eq!(node.stored("a"), bytes);
    }

    // The last of the quotas that are set during a move applies after it.
    let mut watches = 0;
    std::thread::scope(|scope| {
        let moved = scope.spawn(|| first.ok("partition move a --group 0"));
        while watches == 0 || !moved.is_finished() {
            watches += 1;
            let call = json!({"name": "a", "storedBytes": bytes, "watches": watches});
            assert_eq!(second.set_quota(call).1["changed"], true);
        }
    });
    cluster.nodes[0].kill();
    cluster.restart(0);
    let node = &cluster.nodes[0];
    assert_eq!(node.stored("a"), bytes);
    assert_eq!(
        node.ok("partition quota a")["quota"],
        json!({"storedBytes": bytes, "watches": watches})
    );
    node.is_full("a");

    node.ok("partition delete a --confirm a");
    node.fails("partition quota a", "unknown-partition");
    node.ok("partition create a --group 0");
    assert_eq!(node.ok("partition quota a")["quota"], json!({}));
    assert_eq!(node.stored("a"), node.stored("free"));
}

#[test]
fn a_quota_survives_a_failover_and_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start(dir.path());
    form(&nodes, &format!("{APP}{MORE}"));
    nodes[0].ok("partition create a");
    nodes[1].call("a", "add", json!({"n": 1, "times": 100}));

    nodes[2].kill();
    let short_log = ["--snapshot-after-log-bytes", "1Mi"];
    nodes[2].restart(&short_log);
    let old = leader(&nodes, &[0, 1, 2]);
    let follower = &nodes[(old + 1) % 3];
    follower.ok("partition quota a --watches 1");
    let bytes = follower.fill("a");

    // Each node has its own watches, and the list adds them up.
    let watches = Vec::from_iter(nodes.iter().map(|node| {
        node.is_full("a");
        node.total("a", "main");
        let watch = node.open_watch("a", "event: step");
        node.open_watch("a", "watch-quota-exceeded");
        watch
    }));
    for node in &nodes {
        eventually("every member is counted", || {
            (node.usage("a")["watches"] == 3).then_some(())
        });
    }
    drop(watches);

    nodes[old].kill();
    let others = [(old + 1) % 3, (old + 2) % 3];
    leader(&nodes, &others);
    for at in others {
        nodes[at].is_full("a");
        assert_eq!(nodes[at].stored("a"), bytes);
    }
    for node in &mut nodes {
        node.kill();
        node.restart(&short_log);
    }
    let lead = &nodes[leader(&nodes, &[0, 1, 2])];
    eventually("the log is purged", || {
        lead.call("_", "pad", json!({"text": "x".repeat(50_000)}));
        (lead.report("it answers", |_| true).positions.purged > 0).then_some(())
    });
    let joiner = Node::start(dir.path(), "d", &[]);
    join(lead, &joiner);
    joiner.report("it has a snapshot", |report| {
        report.ready && report.images_received > 0
    });
    assert_eq!(joiner.stored("a"), bytes);
    assert_eq!(
        joiner.ok("partition quota a")["quota"],
        json!({"storedBytes": bytes, "watches": 1})
    );
}

#[test]
fn metrics_name_only_the_largest_partitions() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for n in 10..23 {
        node.ok(&format!("partition create p{n}"));
        node.call(&format!("p{n}"), "add", json!({"n": 1, "times": n}));
    }
    let bytes = node.stored("p22");
    node.ok(&format!("partition quota p22 --stored-bytes {}", 2 * bytes));
    let ratio = "flower_partition_quota_used_ratio{partition=\"p22\",quota=\"storage\"}";
    eventually("the writes are committed", || {
        (node.series(ratio) == [format!("{ratio} 0.5")]).then_some(())
    });
    let series = node.series("flower_partition_stored_bytes");
    let mut names = Vec::from_iter(series.iter().map(|line| line.split('"').nth(1).unwrap()));
    names.sort_unstable();
    assert_eq!(names.join(" "), "_ p13 p14 p15 p16 p17 p18 p19 p20 p21 p22");
    assert_eq!(node.series("flower_partition_cpu_cores").len(), 11);
    assert_eq!(node.series("flower_partition_watches").len(), 1);
}

#[test]
fn bad_quotas_change_nothing() {
    let cluster = two_tenants();
    let node = &cluster.nodes[0];
    for (call, status, reason) in [
        (json!({"name": "b", "watches": 1}), 404, "unknown-partition"),
        (json!({"name": "_", "watches": 1}), 400, "default partition"),
        (json!({"name": "A", "watches": 1}), 400, "lowercase"),
        (json!({"watches": 1}), 400, "name"),
        (json!({"name": "a", "watchers": 1}), 400, "watchers"),
        (json!({"name": "a", "storedBytes": -1}), 400, "malformed"),
        (json!({"name": "a", "storedBytes": "1Gi"}), 400, "malformed"),
        (
            json!({"name": "a", "storedBytes": u64::MAX}),
            400,
            "storedBytes",
        ),
        (
            json!({"name": "a", "callsPerSecond": 0}),
            400,
            "callsPerSecond",
        ),
        (json!({"name": "a"}), 200, "\"changed\":false"),
    ] {
        let (got, body) = node.set_quota(call);
        assert!(
            got == status && body.to_string().contains(reason),
            "{got} {body}"
        );
    }
    for (command, reason) in [
        ("b --watches 1", "unknown-partition"),
        ("_ --watches 1", "default partition"),
        ("a --stored-bytes 1GB", "Ki, Mi or Gi"),
        ("a --watches 1.5", "whole number"),
        ("a --calls-per-second 0", "use 1 to"),
    ] {
        node.fails(&format!("partition quota {command}"), reason);
    }
    assert!(!node.ok("partition list").to_string().contains("quota"));

    for (options, quota) in [
        (
            "--stored-bytes 1Ki --watches 3",
            json!({"storedBytes": 1024, "watches": 3}),
        ),
        (
            "--calls-per-second 5 --watches unlimited",
            json!({"storedBytes": 1024, "callsPerSecond": 5}),
        ),
        ("--clear --watches 4", json!({"watches": 4})),
    ] {
        assert_eq!(
            node.ok(&format!("partition quota a {options}"))["changed"],
            true
        );
        assert_eq!(node.ok("partition list")["partitions"][1]["quota"], quota);
    }
    let (_, table, _) = run(&["partition", "list", "--admin-url", &node.admin().0]);
    assert!(table.contains("0 of 4 per node"), "{table}");
}
