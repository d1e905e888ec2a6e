//! Snapshot catch-up on request, compaction, conversion and resizing, on real processes.

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    MemberId,
    admin::{AdminError, Done, OfMember, code},
    capacity::{LowerMemory, Tune},
    limits::MIB,
    report::Report,
};

use crate::common::{
    Node, eventually,
    group::{self, form, leads, wait},
    json, preconditions,
};

const APP: &str = r#"
import { mutation, query, t, table } from "@flower/sdk";
table("rows", { n: t.int(), text: t.text() }, { indexes: { byN: ["n"] } });
// Integers convert to text much faster than fractions.
const word = () => Math.floor((1 + Math.random()) * 36 ** 10).toString(36).slice(1);
const noise = (length) => Array.from({ length: length / 10 }, word).join("");
export const fill = mutation({ args: { n: t.int() } }, (tx, { n }) => {
  for (let i = 0; i < 500; i++) tx.rows.insert({ n, text: noise(600) });
});
export const thin = mutation({ args: { n: t.int() } }, (tx, { n }) => {
  let i = 0;
  for (const row of tx.rows.byN.range({ n })) if (i++ % 10) tx.rows.delete(row.id);
});
export const count = query({ args: {} }, (db) => db.rows.byN.range().count());
"#;

fn batches(node: &Node, name: &str, count: u32) {
    for n in 0..count {
        json(&[
            "call",
            name,
            &format!(r#"{{"n":{n}}}"#),
            "--url",
            &node.client(),
        ]);
    }
}

fn member(node: &Node) -> MemberId {
    let report = node.report("it responds", |_| true);
    report.identity.member.unwrap()
}

/// The members that stay up. A busy machine can cause an election among them at any time.
const SURVIVORS: [usize; 2] = [0, 1];

/// Asks the leader to send `member` a snapshot.
fn catch_up(nodes: &[Node], member: MemberId) -> Result<Done, AdminError> {
    eventually("the leader responds", || {
        let leader = &nodes[group::leader(nodes, &SURVIVORS)];
        let fence = preconditions(&leader.report("it responds", |_| true));
        let call = OfMember { fence, member };
        let result = wait(requests::CatchUp.send(&leader.admin_client(), &leader.admin(), &call));
        let code = result.as_ref().err().and_then(AdminError::code);
        (code != Some(code::NOT_LEADER)).then_some(result)
    })
}

fn limit_bandwidth(node: &Node, snapshot_bandwidth_bytes: u64) -> Result<(), AdminError> {
    let tune = Tune {
        member: member(node),
        snapshot_bandwidth_bytes,
    };
    wait(requests::Tune.send(&node.admin_client(), &node.admin(), &tune)).map(drop)
}

#[test]
fn a_lagging_follower_gets_a_snapshot_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = group::start(dir.path());
    form(&nodes, APP);
    let lagging = member(&nodes[2]);
    nodes[2].kill();
    // At the lowest bandwidth, this takes over ten seconds to send.
    batches(&nodes[0], "fill", 30);

    assert!(limit_bandwidth(&nodes[0], 0).is_err());
    for at in SURVIVORS {
        limit_bandwidth(&nodes[at], MIB).unwrap();
    }
    let healthy = member(&nodes[1 - group::leader(&nodes, &SURVIVORS)]);
    let refusal = catch_up(&nodes, healthy).unwrap_err();
    assert_eq!(refusal.code(), Some(code::UNSAFE), "{refusal}");
    catch_up(&nodes, lagging).unwrap();
    nodes[2].restart(&[]);
    let leader = eventually("the transfer shows its time left", || {
        let reports = SURVIVORS.map(|at| nodes[at].report("it responds", |_| true));
        let sends = |one: &Report| one.capacity.as_ref().unwrap().snapshot_seconds_left > Some(0);
        reports.into_iter().find(sends)
    });
    for at in SURVIVORS {
        limit_bandwidth(&nodes[at], 4 * MIB).unwrap();
    }
    nodes[2].report("it is ready", |report| {
        let behind = report.positions.applied < leader.positions.applied;
        assert!(!(report.ready && behind), "ready too early: {report:?}");
        report.ready
    });
    wait_for_the_same_state(&nodes);
    let received = |node: &Node| node.report("it responds", |_| true).images_received;
    assert_eq!(Vec::from_iter(nodes.iter().map(received)), [0, 0, 1]);
}

fn wait_for_the_same_state(nodes: &[Node]) {
    eventually("all members have the same state", || {
        let checksum = |node: &Node| node.report("it responds", |_| true).state_checksum;
        let first = checksum(&nodes[0]);
        let agree = nodes[1..].iter().all(|node| checksum(node) == first);
        agree.then_some(())
    });
}

#[test]
fn unready_members_elect_a_leader_and_exchange_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = group::start(dir.path());
    form(&nodes, APP);
    let lagging = member(&nodes[2]);
    nodes[2].kill();
    batches(&nodes[0], "fill", 2);
    catch_up(&nodes, lagging).unwrap();
    let (sender, purged) = eventually("the log is purged", || {
        let reports = SURVIVORS.map(|at| (at, nodes[at].report("it responds", |_| true)));
        reports
            .into_iter()
            .find(|(_, one)| one.positions.purged > 0)
    });
    nodes[1 - sender].kill();
    nodes[sender].kill();

    nodes[sender].restart(&[]);
    nodes[sender].report("it waits for a quorum", |report| {
        assert!(!report.ready, "ready without a quorum");
        report.positions.applied > 0
    });
    // The only possible quorum needs the member that lacks the log.
    nodes[2].restart(&[]);
    let caught_up = nodes[2].report("it is ready", |report| report.ready);
    assert!(caught_up.positions.revision >= purged.positions.revision);
    assert_eq!(caught_up.images_received, 1);
    nodes[1 - sender].restart(&[]);
    for node in &nodes {
        node.report("it is ready", |report| report.ready);
    }
}

#[test]
fn compaction_brings_the_file_near_the_size_of_a_fresh_import() {
    let dir = tempfile::tempdir().unwrap();
    let [mut node, fresh] = ["old", "fresh"].map(|name| Node::start(dir.path(), name, &[]));
    form(std::slice::from_ref(&node), APP);
    form(std::slice::from_ref(&fresh), APP);
    batches(&node, "fill", 40);
    batches(&node, "thin", 40);
    let export = dir.path().join("export.ndjson");
    let export = export.to_str().unwrap();
    json(&["export", export, "--admin-url", &node.admin().0]);
    json(&["import", export, "--admin-url", &fresh.admin().0]);

    json(&["compact", "--admin-url", &node.admin().0]);
    assert!(leads(&node).capacity.unwrap().compaction.pending);
    node.kill();
    node.restart(&[]);
    let report = eventually("it is ready", || {
        Some(leads(&node)).filter(|report| report.ready)
    });
    let compaction = report.capacity.unwrap().compaction;
    assert!(!compaction.pending);
    let before = compaction.last.unwrap().before_bytes;
    let after = report.footprint.state_file_bytes;
    let imported = leads(&fresh).footprint.state_file_bytes;
    println!("state file: {before} bytes before, {after} after, {imported} imported");
    assert!(before > 2 * imported && after * 4 <= imported * 5);
    assert_eq!(
        json(&["query", "count", "--url", &node.client()])["result"],
        2_000
    );
}

#[test]
fn a_node_shrinks_for_a_lower_limit_or_says_what_it_needs() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), "node", &[]);
    form(std::slice::from_ref(&node), APP);
    batches(&node, "fill", 2);
    let before = leads(&node);
    let lower = |mib| {
        let call = LowerMemory {
            member: before.identity.member.unwrap(),
            limit_bytes: mib * MIB,
        };
        wait(requests::LowerMemory.send(&node.admin_client(), &node.admin(), &call))
    };
    let refusal = lower(128).unwrap_err();
    assert_eq!(refusal.code(), Some("unsafe"), "{refusal}");
    assert_eq!(leads(&node).footprint.plan, before.footprint.plan);
    lower(256).unwrap();
    let after = leads(&node);
    assert_eq!(after.footprint.plan.unwrap().limit_bytes, 256 * MIB);
    assert_eq!(after.resources.unwrap().watch_limit, 1_747);
    lower(512).unwrap();
    node.report("it grows again", |report| {
        report.footprint.plan == before.footprint.plan
    });
    assert_eq!(
        json(&["query", "count", "--url", &node.client()])["result"],
        1_000
    );
}
