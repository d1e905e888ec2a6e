//! A deployment reaches all partitions or none.

use serde_json::{Value, json};

use super::cluster::{APP, Cluster};

const NO_TABLES: &str = "import { query } from '@flower/sdk'; export const q = query(() => 0);";

/// The bundle of each partition, and whether one has a backfill.
fn versions(cluster: &Cluster) -> Vec<Value> {
    let list = cluster.nodes[0].ok("partition list");
    let partitions = list["partitions"].as_array().unwrap().iter();
    partitions
        .map(|partition| json!([partition["deployment"], partition["build"]]))
        .collect()
}

#[test]
fn no_partition_switches_unless_the_rows_of_all_fit() {
    let cluster = Cluster::start(2);
    let node = &cluster.nodes[0];
    node.ok("partition create empty --group 0");
    node.ok("partition create odd --group 1");
    // The misfit lies beyond the rows that planning looks at.
    node.call("odd", "add", json!({"n": 1, "times": 1_500}));
    node.call("odd", "add", json!({"n": -3}));
    let before = versions(&cluster);
    assert!(before.iter().all(|version| version[0].is_string()));
    let throws = "derived('inverse', { id: t.id('items') }, t.int(), (db, { id }) => {
        if (db.items.get(id).n < 0) throw new Error('negative'); return 0;
    }, { materialize: { each: 'items' } });";
    let unique = r#"indexes: { byN: { on: ["n"], unique: true },"#;
    for (next, reason) in [
        (
            APP.replace("n: t.int() }, { indexes", "n: t.int(0) }, { indexes"),
            "-3",
        ),
        (APP.replace("indexes: {", unique), "have the same n"),
        (format!("{APP}{throws}"), "negative"),
        (NO_TABLES.to_owned(), "only an empty table can be dropped"),
    ] {
        let error = cluster.deploy(&next).unwrap_err();
        for part in ["partitions-rejected", "was not deployed", "'odd'", reason] {
            assert!(error.contains(part), "{part}: {error}");
        }
        assert_eq!(versions(&cluster), before);
    }

    node.call("odd", "clear", json!({}));
    cluster.deploy(&format!("{APP}{throws}")).unwrap();
    let after = versions(&cluster);
    assert!(after.iter().all(|v| *v == after[0] && *v != before[0]));
}

#[test]
fn a_rollback_that_one_partition_rejects_changes_nothing() {
    let cluster = Cluster::start(2);
    let node = &cluster.nodes[0];
    node.ok("partition create a --group 1");
    let noted = APP.replace(
        "n: t.int() }, { indexes",
        "n: t.int(), note: t.text() }, { indexes",
    ) + "export const note = mutation((tx) => tx.items.insert({ list: 'x', n: 0, note: 'y' }));";
    cluster.deploy(&noted).unwrap();
    node.call("a", "note", json!({}));
    let before = versions(&cluster);
    node.fails("deploy --rollback", "was not deployed");
    assert_eq!(versions(&cluster), before);

    node.fails(
        "deploy --rollback --allow-partial",
        "is deployed, but 1 of 1",
    );
    let after = versions(&cluster);
    assert!(after[0] != before[0] && after[1] == before[1]);
}

#[test]
fn an_unreachable_group_is_skipped_and_named() {
    let mut cluster = Cluster::start(2);
    cluster.nodes[0].ok("partition create a --group 0");
    cluster.nodes[0].call("a", "add", json!({"n": -1}));
    cluster.nodes[1].kill();
    let next = APP.replace("n: t.int() }, { indexes", "n: t.int(0) }, { indexes");
    std::fs::write(cluster.file("app.js"), next).unwrap();
    let deploy = format!("deploy {}", cluster.file("app.js"));
    let error = cluster.nodes[0].attempt(&deploy).unwrap_err();
    assert!(
        error.contains("'a'") && error.contains("group 1 were not validated"),
        "{error}"
    );
}
