//! Removing groups from a cluster, and adding them again.

use flower_api::partitions::path;
use serde_json::{Value, json};

use super::{cluster::Cluster, eventually};

fn shrink(cluster: &Cluster, groups: u32) -> Result<Value, String> {
    cluster.nodes[0].post(path::SHRINK, json!({ "fence": {}, "groups": groups }))
}

#[test]
fn an_emptied_group_leaves_no_name_in_doubt() {
    let mut cluster = Cluster::start(3);
    let node = &cluster.nodes[0];
    for name in ["kept", "deleted"] {
        node.ok(&format!("partition create {name} --group 1"));
        node.call(name, "add", json!({"n": 7}));
        node.ok(&format!("partition move {name} --group 2"));
    }
    node.ok("partition delete deleted --confirm deleted");
    let closed = shrink(&cluster, 2).unwrap();
    assert_eq!(
        closed,
        json!({"groups": 3, "waiting": "group 2 still holds 1 partition"})
    );
    node.fails("partition create new --group 2", "group-closed");
    for name in ["a", "b", "c", "d"] {
        assert_ne!(node.ok(&format!("partition create {name}"))["group"], 2);
    }
    node.fails("partition move a --group 2", "being removed");
    node.ok("partition move kept --group 0");

    // Every remaining group must learn of the removal.
    cluster.nodes[1].kill();
    assert!(
        shrink(&cluster, 2)
            .unwrap_err()
            .contains("group-unavailable")
    );
    cluster.restart(1);
    eventually("group 2 is unregistered", || {
        (shrink(&cluster, 2).ok()? == json!({"groups": 2})).then_some(())
    });
    cluster.nodes[2].kill();
    let node = &cluster.nodes[1];
    assert_eq!(node.ok("partition list")["unavailable"], json!([]));
    assert_eq!(node.total("kept", "main"), 7);
    node.fails("query total --partition deleted", "unknown-partition");
    node.ok("partition create deleted");
    assert_eq!(node.total("deleted", "main"), 0);

    cluster.restart(2);
    cluster.register(&[0, 1, 2]).unwrap();
    cluster.nodes[0].ok("partition move kept --group 2");
    assert_eq!(cluster.nodes[2].total("kept", "main"), 7);
    assert_eq!(cluster.nodes[2].total("deleted", "main"), 0);
}

#[test]
fn a_removal_can_be_called_off() {
    let cluster = Cluster::start(2);
    let node = &cluster.nodes[0];
    node.ok("partition create a --group 1");
    assert!(shrink(&cluster, 0).unwrap_err().contains("malformed"));
    assert_eq!(shrink(&cluster, 1).unwrap()["groups"], 2);
    assert_eq!(shrink(&cluster, 2).unwrap(), json!({"groups": 2}));
    node.ok("partition create b --group 1");
}
