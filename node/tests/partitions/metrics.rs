//! The metrics that the dashboards add up count each call once, however many nodes it passes.

use flower_api::transport::{AdminRequest, AdminTransport};
use flower_cli::client::Api;

use super::cluster::{APP, Cluster};
use crate::common::{
    Node, PATIENCE,
    group::{self, wait},
};

/// Sends `count` requests. `path` starts with the partition.
fn send(node: &Node, count: usize, path: &str, args: &'static str) {
    let api = Api::new(&node.client(), None, &node.connector()).unwrap();
    let path = format!("/v1/p/{path}");
    for _ in 0..count {
        wait(api.send(http::Method::POST, &path, &[], args.into(), PATIENCE)).unwrap();
    }
}

/// The sum of a series over all nodes.
fn total(nodes: &[Node], series: &str) -> u64 {
    let value = |node: &Node| {
        let (client, request) = (node.admin_client(), AdminRequest::get("/metrics"));
        let body = wait(client.exchange(&node.admin(), request)).unwrap().body;
        let text = String::from_utf8(body).unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(series));
        value.map_or(0, |value| value.trim().parse::<u64>().unwrap())
    };
    nodes.iter().map(value).sum()
}

fn calls(nodes: &[Node], kind: &str, outcome: &str) -> u64 {
    let series = format!(r#"flower_client_calls_total{{kind="{kind}",outcome="{outcome}"}}"#);
    total(nodes, &series)
}

const ADDS: &str = r#"flower_function_calls_total{function="add",kind="mutation",outcome="ok"}"#;

#[test]
fn mutations_through_a_follower_count_once() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = group::start(dir.path());
    group::form(&nodes, APP);
    let follower = &nodes[(group::leader(&nodes, &[0, 1, 2]) + 1) % 3];
    follower.report("it is ready", |report| report.ready);
    send(follower, 50, "_/m/add", r#"{"n": 1}"#);
    // Large arguments are forwarded over HTTP instead of the peer connection.
    let large = format!(r#"{{"n": 1, "unused": "{}"}}"#, "x".repeat(70_000));
    send(follower, 50, "_/m/add", large.leak());
    assert_eq!(calls(&nodes, "mutation", "ok"), 100);
    let timed = r#"flower_client_call_duration_seconds_count{kind="mutation"}"#;
    assert_eq!(total(&nodes, timed), 100);
    assert_eq!(total(&nodes, ADDS), 100);
}

#[test]
fn calls_through_another_group_count_once_with_their_outcome() {
    let cluster = Cluster::start(2);
    let nodes = &cluster.nodes;
    nodes[0].ok("partition create far --group 1");
    send(&nodes[0], 10, "far/m/add", r#"{"n": 1}"#);
    send(&nodes[0], 7, "far/q/total", "{}");
    send(&nodes[0], 3, "far/m/finish", r#"{"lease": 1}"#);
    assert_eq!(calls(nodes, "mutation", "ok"), 10);
    assert_eq!(calls(nodes, "query", "ok"), 7);
    assert_eq!(calls(nodes, "mutation", "refused"), 3);
    assert_eq!(calls(nodes, "mutation", "fault"), 0);
    assert_eq!(total(nodes, ADDS), 10);
}
