//! A copied data directory never affects its source, and a fork makes it independent.

use std::{io::ErrorKind, net::TcpListener, path::Path};

use flower_api::admin::{Fork, Preconditions};
use flower_api::request::Request;
use flower_api::requests;

use crate::common::{
    self, COUNTER, Node,
    group::{self, form, join, leader, leads, wait},
    json, run,
};

fn bump(node: &Node) -> i64 {
    node.report("it is ready", |report| report.ready);
    let call = json(&["call", "bump", r#"{"key":"k"}"#, "--url", &node.client()]);
    call["result"].as_i64().unwrap()
}

/// Starts a node at a new address on a copy of a stopped node's directory.
fn start_copy(dir: &Path, source: &str, name: &str) -> Node {
    std::fs::create_dir(dir.join(name)).unwrap();
    for file in std::fs::read_dir(dir.join(source)).unwrap().flatten() {
        std::fs::copy(file.path(), dir.join(name).join(file.file_name())).unwrap();
    }
    Node::start(dir, name, &[])
}

#[test]
fn a_copy_contacts_nobody_and_forks_into_an_independent_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = group::start(dir.path());
    form(&nodes, COUNTER);
    assert_eq!(bump(&nodes[0]), 1);
    let led = leader(&nodes, &[0, 1, 2]);
    let (code, _, why) = run(&["fork", "--admin-url", &nodes[0].admin().0]);
    assert!(code == 3 && why.contains("not a copy"), "{why}");
    nodes.iter_mut().for_each(Node::kill);
    let ports: Vec<_> = nodes
        .iter()
        .map(|node| TcpListener::bind(node.peer()).unwrap())
        .collect();

    let mut copy = start_copy(dir.path(), ["a", "b", "c"][led], "copy");
    let identity = copy.report("it responds", |_| true).identity;
    assert_eq!(identity.copy.unwrap().source_address, nodes[led].peer());
    let (code, _, why) = run(&["recover", "--admin-url", &copy.admin().0]);
    assert!(code != 0 && why.contains("flower fork"), "{why}");
    let mut call = Fork {
        member: identity.member.unwrap(),
        cluster: identity.cluster.unwrap(),
    };
    let same_id = wait(requests::Fork.send(&copy.admin_client(), &copy.admin(), &call));
    assert_eq!(same_id.unwrap_err().code(), Some("unsafe"));

    call = serde_json::from_value(json(&["fork", "--admin-url", &copy.admin().0])).unwrap();
    assert_eq!(copy.ended(), Some(70));
    copy.restart(&[]);
    let forked = leads(&copy);
    wait(requests::Fork.send(&copy.admin_client(), &copy.admin(), &call))
        .expect("a retry succeeds");
    assert_eq!(forked.identity.cluster, Some(call.cluster));
    assert_eq!(
        forked.configuration.unwrap().members,
        [(call.member, copy.peer())].into()
    );
    let second = Node::start(dir.path(), "second", &[]);
    join(&copy, &second);
    assert_eq!((bump(&copy), bump(&second)), (2, 3));

    for port in ports {
        port.set_nonblocking(true).unwrap();
        assert_eq!(port.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    }
    nodes.iter_mut().for_each(|node| node.restart(&[]));
    assert_eq!((bump(&nodes[0]), bump(&copy)), (2, 4));
}

#[test]
fn a_single_member_forks_itself_unless_an_operator_owns_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut source = Node::start(dir.path(), "source", &[]);
    form(std::slice::from_ref(&source), COUNTER);
    assert_eq!(bump(&source), 1);
    let cluster = leads(&source).identity.cluster;
    source.kill();

    let mut moved = start_copy(dir.path(), "source", "moved");
    assert_eq!(bump(&moved), 2);
    let report = leads(&moved);
    assert_ne!(report.identity.cluster, cluster);
    let owner = Preconditions {
        uid: "a-flower-cluster".into(),
        generation: 1,
        ..common::preconditions(&report)
    };
    wait(requests::MarkFormed.send(&moved.admin_client(), &moved.admin(), &owner)).unwrap();
    moved.kill();

    let held = start_copy(dir.path(), "moved", "held");
    let identity = held.report("it responds", |_| true).identity;
    assert_eq!(identity.copy.unwrap().source_address, moved.peer());
}
