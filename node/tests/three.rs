//! Three node processes on loopback, formed through the admin API and called through every node,
//! while leaders are killed and stopped and members restart. No acknowledged write is lost or
//! applied twice.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use flower_api::admin::Deploy;
use flower_api::request::Request;
use flower_api::requests;
use flower_cli::admin_client::AdminClient;

use crate::common::{
    COUNTER,
    group::{form, leader, leads, start, wait, write_until},
    json, preconditions,
};

#[test]
fn three_nodes_lose_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start(dir.path());
    form(&nodes, COUNTER);

    // Every node accepts mutations, and a fresh read on any node sees all of them.
    for (n, node) in nodes.iter().enumerate() {
        let call = json(&["call", "bump", r#"{"key":"k"}"#, "--url", &node.client()]);
        assert_eq!(call["result"], n + 1, "{call}");
        for other in &nodes {
            let read = json(&["query", "read", r#"{"key":"k"}"#, "--url", &other.client()]);
            assert_eq!(read["result"], n + 1, "{read}");
        }
    }

    // Any node accepts a bundle: a follower forwards it to the leader.
    let led = leader(&nodes, &[0, 1, 2]);
    let follower = &nodes[(led + 1) % 3];
    let call = Deploy {
        fence: preconditions(&leads(&nodes[led])),
        source: format!("{COUNTER}\n// sent through a follower\n"),
        managed_by: None,
    };
    let deployed =
        wait(requests::Deploy.send(&AdminClient::default(), &follower.admin(), &call)).unwrap();
    assert!(deployed.changed, "{deployed:?}");

    // Writers continue on each node while the leader is killed and restarted.
    let done = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = nodes
        .iter()
        .map(|node| (node.client(), done.clone()))
        .map(|(url, done)| {
            std::thread::spawn(move || write_until(&url, "bump", r#"{"key":"w"}"#, &done))
        })
        .collect();
    let killed = leader(&nodes, &[0, 1, 2]);
    nodes[killed].kill();
    let others: Vec<usize> = (0..3).filter(|n| *n != killed).collect();
    let next = leader(&nodes, &others);
    nodes[killed].restart(&[]);
    nodes[killed].report("it is back", |r| r.ready);
    // On a graceful stop, the next leader hands over without losing any of its calls.
    assert_eq!(nodes[next].stop(), Some(0), "{}", nodes[next].log());
    nodes[next].restart(&[]);
    nodes[next].report("it is back", |r| r.ready && r.full_repairs == 0);
    done.store(true, Ordering::Relaxed);
    let acknowledged: u64 = writers.into_iter().map(|w| w.join().unwrap()).sum();

    for node in &nodes {
        let read = json(&["query", "read", r#"{"key":"w"}"#, "--url", &node.client()]);
        assert_eq!(read["result"], acknowledged, "{read}");
    }
    let head = nodes[0].report("it answers", |_| true).positions.applied;
    let sums: Vec<(u64, String)> = nodes
        .iter()
        .map(|node| {
            let report = node.report("it has all", |r| r.positions.applied >= head);
            (report.positions.applied, report.state_checksum)
        })
        .collect();
    for (applied, sum) in &sums {
        let same = sums.iter().filter(|(other, _)| other == applied);
        assert!(same.into_iter().all(|(_, other)| other == sum), "{sums:?}");
    }
    for node in &mut nodes {
        assert_eq!(node.stop(), Some(0), "{}", node.log());
    }
}

#[test]
fn a_node_restarted_alone_serves_reads_without_a_leader() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start(dir.path());
    form(&nodes, COUNTER);
    let (url, admin) = (nodes[2].client(), nodes[2].admin().0);
    json(&["call", "bump", r#"{"key":"k"}"#, "--url", &url]);
    let query = ["query", "read", r#"{"key":"k"}"#, "--url", &url, "--read"];
    let read = json(&[&query[..], &["fresh"]].concat());
    assert_eq!(read["result"], 1, "{read}");
    // It keeps its applied state, and the others never return.
    assert_eq!(nodes[2].stop(), Some(0), "{}", nodes[2].log());
    nodes[0].kill();
    nodes[1].kill();
    nodes[2].restart(&[]);
    nodes[2].report("it has opened its data", |r| r.positions.applied > 0);
    let read = json(&[&query[..], &["local"]].concat());
    assert_eq!(read["result"], 1, "{read}");
    let file = dir.path().join("exported");
    let export = ["export", file.to_str().unwrap(), "--admin-url", &admin];
    let exported = json(&[&export[..], &["--read", "local"]].concat());
    assert_eq!(exported["rows"], 1, "{exported}");
}
