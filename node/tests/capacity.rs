//! Snapshot catch-up on request, compaction, conversion and resizing, on real processes.

use flower_api::{
    admin::{AdminApi, OfMember},
    capacity::{LowerMemory, StorageFormat, Tune},
    limits::MIB,
};

use crate::common::{
    Node, eventually, fence,
    group::{self, form, leads, wait},
    json,
};

const APP: &str = r#"
import { mutation, query, t, table } from "@flower/sdk";
table("rows", { n: t.int(), text: t.text() }, { indexes: { byN: ["n"] } });
const noise = (length) => Array.from({ length: length / 10 }, () => Math.random().toString(36).slice(2, 12)).join("");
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

#[test]
fn a_lagging_follower_gets_a_snapshot_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = group::start(dir.path());
    form(&nodes, APP);
    let member = |node: &Node| {
        node.report("it responds", |_| true)
            .identity
            .member
            .unwrap()
    };
    let (client, at) = (nodes[0].admin_client(), nodes[0].admin());
    let request = |node: &Node| OfMember {
        fence: fence(&leads(&nodes[0])),
        member: member(node),
    };
    let (healthy, lagging) = (request(&nodes[1]), request(&nodes[2]));
    nodes[2].kill();
    batches(&nodes[0], "fill", 12);

    let mut tune = Tune {
        member: member(&nodes[0]),
        snapshot_bandwidth_bytes: 0,
    };
    assert!(wait(client.tune(&at, &tune)).is_err());
    tune.snapshot_bandwidth_bytes = MIB;
    wait(client.tune(&at, &tune)).unwrap();
    assert_eq!(
        wait(client.catch_up(&at, &healthy)).unwrap_err().code(),
        Some("unsafe")
    );
    wait(client.catch_up(&at, &lagging)).unwrap();
    nodes[2].restart(&[]);
    let leader = nodes[0].report("the transfer shows its time left", |report| {
        report.capacity.as_ref().unwrap().snapshot_seconds_left > Some(0)
    });
    nodes[2].report("it is ready", |report| {
        let behind = report.positions.applied < leader.positions.applied;
        assert!(!(report.ready && behind), "ready too early: {report:?}");
        report.ready
    });
    let received = |node: &Node| {
        node.report("it has caught up", |report| {
            report.state_checksum == leader.state_checksum
        })
        .images_received
    };
    assert_eq!((received(&nodes[1]), received(&nodes[2])), (0, 1));
}

#[test]
fn unready_members_elect_a_leader_and_exchange_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = group::start(dir.path());
    form(&nodes, APP);
    let member = nodes[2].report("it responds", |_| true).identity.member;
    let lagging = OfMember {
        fence: fence(&leads(&nodes[0])),
        member: member.unwrap(),
    };
    nodes[2].kill();
    batches(&nodes[0], "fill", 2);
    wait(
        nodes[0]
            .admin_client()
            .catch_up(&nodes[0].admin(), &lagging),
    )
    .unwrap();
    let purged = nodes[0].report("the log is purged", |report| report.positions.purged > 0);
    nodes[1].kill();
    nodes[0].kill();

    nodes[0].restart(&[]);
    nodes[0].report("it waits for a quorum", |report| {
        assert!(!report.ready, "ready without a quorum");
        report.positions.applied > 0
    });
    // The only possible quorum needs the member that lacks the log.
    nodes[2].restart(&[]);
    let caught_up = nodes[2].report("it is ready", |report| report.ready);
    assert!(caught_up.positions.revision >= purged.positions.revision);
    assert_eq!(caught_up.images_received, 1);
    nodes[1].restart(&[]);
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
    batches(&node, "fill", 100);
    batches(&node, "thin", 100);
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
        5_000
    );
}

#[test]
fn members_convert_one_at_a_time_and_keep_the_same_state() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = group::start(dir.path());
    form(&nodes, APP);
    batches(&nodes[0], "fill", 2);
    let format = |node: &Node| {
        let report = node.report("it is ready", |report| report.ready);
        report.resources.unwrap().storage_format
    };
    eventually("a new group is dense", || {
        format(&nodes[0]).filter(|one| *one == StorageFormat::Dense)
    });
    for wanted in [StorageFormat::Plain, StorageFormat::Dense] {
        for at in 0..3 {
            nodes[at].kill();
            nodes[at].restart(&["--storage-format", wanted.name()]);
            assert_eq!(format(&nodes[at]), Some(wanted));
            batches(&nodes[group::leader(&nodes, &[0, 1, 2])], "fill", 1);
        }
    }
    let leader = &nodes[group::leader(&nodes, &[0, 1, 2])];
    let checksum = leads(leader).state_checksum;
    for node in &nodes {
        node.report("it agrees", |report| report.state_checksum == checksum);
    }
    assert_eq!(
        json(&["query", "count", "--url", &leader.client()])["result"],
        4_000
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
        wait(node.admin_client().lower_memory(&node.admin(), &call))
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
