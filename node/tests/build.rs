//! A deployment that backfills derived values and an index over existing rows. The active
//! application keeps writing, while leadership moves in the middle and the old leader stops.

use std::{sync::Arc, time::Duration};

use flower_engine::{
    Deadline, Limits, inspect,
    sequencer::{Command, Reply},
};
use flower_group::workers::Purpose;
use serde_json::{Value, json};

use crate::{
    support::{
        self, PATIENCE, TestNode,
        group::{group, transfer},
        quick, until,
    },
    worker_gate::WorkerGate,
};

/// Rows per call, and number of calls.
const ROWS: (u64, u64) = (250, 16);

const APP: &str = r#"
import { derived, mutation, query, t, table } from "@flower/sdk";
const parts = table("parts", { kind: t.int(), cents: t.int() }, { indexes: { byKind: ["kind"] } });
export const fill = mutation({ args: { from: t.int(), rows: t.int() } }, (tx, { from, rows }) => {
  for (let n = from; n < from + rows; n++) tx.parts.insert({ kind: n % 100, cents: n });
});
export const count = query({ args: {} }, (db) => db.parts.byKind.range().count());
"#;

/// Adds prices of parts and of their kinds, with one index over rows and one over derived values.
fn priced() -> String {
    format!(
        "{}\n{}",
        APP.replace(
            r#"byKind: ["kind"] }"#,
            r#"byKind: ["kind"], byCents: ["cents"] }"#
        ),
        r#"
const price = derived("price", { part: t.id("parts") }, t.int(),
  (db, { part }) => db.parts.get(part).cents + 1, { materialize: { each: parts }, index: "byValue" });
export const rows = query({ args: {} }, (db) => ({
  count: db.parts.byCents.range().count(),
  last: db.parts.byCents.range().desc().first().cents,
}));
export const prices = query({ args: {} }, (db) => ({
  count: db.price.byValue.range().count(),
  last: db.price.byValue.range().desc().first().value,
}));
"#
    )
}

async fn fill(http: &support::Http, from: u64, rows: u64) {
    let args = json!({ "from": from, "rows": rows });
    let key = format!("fill-{from}");
    http.mutate("fill", &key, args).await.ok();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backfill_survives_a_leader_change_and_refuses_no_write() {
    let mut nodes = group(APP, quick()).await;
    for call in 0..ROWS.1 {
        fill(&nodes[0].http, call * ROWS.0, ROWS.0).await;
    }
    let before = nodes[0].http.report().await.deployment.unwrap();
    let mut gate = WorkerGate::close(&nodes[0], Purpose::Mutation).await;
    let deploying = nodes[0].http.clone();
    let deploying = tokio::spawn(async move { deploying.deploy(&priced()).await });
    // The backfill advances one batch at a time, so the leader changes in the middle.
    let mut seen = loop {
        tokio::time::sleep(Duration::from_millis(20)).await;
        gate = gate.admit_waiting(&nodes[0], Purpose::Mutation).await;
        let deployment = nodes[0].http.report().await.deployment.unwrap();
        assert_eq!(deployment.hash, before.hash);
        assert_eq!(deployment.failed_build, None);
        match deployment.build {
            Some(build) if build.done > 0 => break build.done,
            Some(_) => {}
            None => assert!(!deploying.is_finished(), "{:?}", deploying.await),
        }
    };
    transfer(&nodes[0], &nodes[1]).await;
    drop(gate);
    let mut rows = ROWS.0 * ROWS.1;
    let hash = loop {
        // No call fails, regardless of which node leads.
        fill(&nodes[1].http, rows, 1).await;
        rows += 1;
        let deployment = nodes[1].http.report().await.deployment.unwrap();
        assert_eq!(deployment.failed_build, None);
        match deployment.build {
            Some(build) => {
                assert_eq!(deployment.hash, before.hash, "the old one serves");
                assert!(build.done >= seen, "it goes on where it was");
                seen = build.done;
            }
            None => break deployment.hash,
        }
    };
    assert_ne!(hash, before.hash);
    // The waiting caller got a response: either the activation or the progress so far.
    let response = deploying.await.unwrap();
    assert!(
        [200, 503, 504].contains(&response.status.as_u16()),
        "{response:?}"
    );
    nodes.remove(0).running.stop().await.unwrap();
    for node in &nodes {
        for (query, last) in [("rows", rows - 1), ("prices", rows)] {
            let got: Value = node.http.query(query, "fresh", json!({})).await.ok();
            assert_eq!(got, json!({ "count": rows, "last": last }), "{query}");
        }
    }
    // Deploying the same bundle again changes nothing.
    until("somebody leads", async || {
        let again = nodes[0].http.deploy(&priced()).await;
        again.status == 200 && again.json()["changed"] == json!(false)
    })
    .await;
}

/// The deployment completes even if its caller disconnects or the response is lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backfill_completes_without_a_waiting_caller() {
    let node = TestNode::serving(APP, quick()).await;
    fill(&node.http, 0, ROWS.0).await;
    let source = priced();
    let manifest = inspect(
        &source,
        &Limits::default(),
        &Deadline::never(),
        flower_engine::js::Origin::New,
    )
    .unwrap()
    .manifest;
    let work = Command::Deploy {
        source: source.into(),
        manifest: Arc::new(manifest),
        managed_by: None,
        seen: None,
    };
    let deadline = node.env.clock.mono() + PATIENCE;
    let router = &node.running.service().unwrap().group.router;
    let reply = router.lead(work, deadline).await.unwrap();
    let begun = matches!(reply, Reply::Deployed { building: true, .. });
    assert!(begun, "{reply:?}");
    until("the build is done", async || {
        let deployment = node.http.report().await.deployment.unwrap();
        deployment.build.is_none()
    })
    .await;
    let rows: Value = node.http.query("rows", "fresh", json!({})).await.ok();
    assert_eq!(rows, json!({ "count": ROWS.0, "last": ROWS.0 - 1 }));
}
