//! The sizes of tables and indexes, and the predicted growth of a deployment.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::common::{Node, eventually, run};

const APP: &str = include_str!("footprint.js");

fn started(groups: usize) -> Cluster {
    let cluster = Cluster::start(groups);
    cluster.deploy(APP).unwrap();
    cluster
}

/// Rows and bytes by kind and name.
fn sizes(parts: &Value) -> BTreeMap<String, [u64; 2]> {
    let entry = |part: &Value| {
        let name = format!("{} {}", part["kind"], part["name"]).replace('"', "");
        (name, ["rows", "bytes"].map(|of| part[of].as_u64().unwrap()))
    };
    parts.as_array().unwrap().iter().map(entry).collect()
}

/// The parts of a node's group, once they add up to its stored bytes.
fn parts(node: &Node) -> BTreeMap<String, [u64; 2]> {
    eventually("the parts add up", || {
        node.post("/v1/admin/checkpoint", Value::Null).unwrap();
        let footprint = node.ok("footprint");
        let parts = sizes(&footprint["parts"]);
        let sum: u64 = parts.values().map(|[_, bytes]| bytes).sum();
        (footprint["footprint"]["storedBytes"] == sum).then_some(parts)
    })
}

#[test]
fn parts_follow_writes_and_restarts_and_give_progress_its_counts() {
    let mut cluster = started(1);
    let node = &cluster.nodes[0];
    node.ok("partition create acme");
    node.call("acme", "post", json!({"count": 30, "words": 5}));
    node.call("_", "post", json!({"count": 9, "words": 5}));
    for count in [[4_000; 3].as_slice(), &[1; 20]].concat() {
        node.call("_", "log", json!({ "count": count }));
    }
    node.call("_", "forget", json!({}));
    let before = parts(node);
    let rows = Vec::from_iter(
        before
            .iter()
            .map(|(name, [rows, _])| format!("{name}={rows}")),
    );
    assert_eq!(
        rows.join(", "),
        "derived score=39, derived stars=39, index notes.byPost=13, index posts.byDay=39, \
         metadata =0, receipts =26, table events=11520, table notes=13, table posts=39"
    );
    let acme = sizes(&node.ok("footprint --partition acme")["parts"]);
    let root = sizes(&node.ok("footprint --partition _")["parts"]);
    assert_eq!(
        (acme["table posts"][0], acme.get("table events")),
        (30, None)
    );
    for (name, [_, bytes]) in &acme {
        assert_eq!(bytes + root[name][1], before[name][1], "{name}");
    }
    node.fails("footprint --partition nobody", "nobody");
    let (_, text, _) = run(&["footprint", "--admin-url", &node.admin().0]);
    let first = text
        .lines()
        .skip_while(|line| !line.contains("SHARE"))
        .nth(1);
    assert!(
        first.is_some_and(|line| line.contains("events") && line.contains("11,520")),
        "{text}"
    );

    cluster.restart(0);
    assert_eq!(
        parts(&cluster.nodes[0])["table events"],
        before["table events"]
    );
    let indexed = APP.replace(
        "{ n: t.int() });",
        r#"{ n: t.int() }, { indexes: { byN: ["n"] } });"#,
    );
    let changes = cluster.deploy(&indexed).unwrap()["changes"].to_string();
    let counted = "(about 11520 rows in the default partition)";
    assert!(changes.contains(counted), "{changes}");
}

#[test]
fn the_growth_of_skewed_rows_and_unequal_tenants_is_predicted() {
    let cluster = started(2);
    let node = &cluster.nodes[0];
    // The tenants differ in the number and the size of their rows, and some rows came in bulk.
    let mut tenants = vec![("large", 1, [&[800; 4][..], &[2; 12]].concat(), 4)];
    tenants.extend([("wordy", 1, vec![150], 25), ("_", 0, vec![2, 2, 900], 3)]);
    tenants.extend(["a", "b", "c", "d", "e"].map(|name| (name, 1, vec![20], 6)));
    for (name, group, batches, words) in tenants {
        if name != "_" {
            node.ok(&format!("partition create {name} --group {group}"));
        }
        for count in batches {
            node.call(name, "post", json!({"count": count, "words": words}));
        }
    }
    let all_parts = || Vec::from_iter(cluster.nodes.iter().map(parts));
    let before = all_parts();
    let indexes = r#"byDay: ["day"], byTag: ["tags"], byText: { search: ["body"] },
        byTopic: { on: ["topic", "day"], count: true },"#;
    let next = APP
        .replace(r#"byDay: ["day"]"#, indexes)
        .replace("import { ", "import { migration, ")
        + r#"derived("teaser", { post: t.id(posts) }, t.text(), (db, { post }) => db.posts.get(post).body.slice(0, 60), { materialize: { each: posts } });
        migration("later", "events", () => {});"#;
    std::fs::write(cluster.file("next.js"), &next).unwrap();
    let checked = node.ok(&format!("check --deployed {}", cluster.file("next.js")));
    let growth = &checked["against"]["growth"];
    assert_eq!(
        growth["unpredicted"],
        json!(["the writes of migration later on events"])
    );
    let deploy = [
        "deploy",
        &cluster.file("next.js"),
        "--admin-url",
        &node.admin().0,
    ];
    let (code, _, said) = run(&deploy);
    assert!(
        code == 0 && said.contains("index posts.byText adds about"),
        "{said}"
    );
    for (group, (before, after)) in before.iter().zip(all_parts()).enumerate() {
        let predicted = &growth["groups"][group];
        let rebuilt = sizes(&predicted["rebuilt"]);
        assert_eq!(
            Vec::from_iter(rebuilt.keys()),
            ["derived score", "derived stars"]
        );
        assert_eq!(rebuilt["derived score"], before["derived score"]);
        let added = sizes(&predicted["added"]);
        assert_eq!(added.len(), 4, "{added:?}");
        for (name, [_, predicted]) in added {
            let measured = after[&name][1];
            println!("group {group}, {name}: predicted {predicted}, measured {measured}");
            assert!(predicted.abs_diff(measured) < measured / 4, "{name}");
        }
    }
}
