//! Directed scenarios for injected bugs that random runs trigger too rarely. Each passes without
//! its bug, and violates a specific property with it.

use std::time::Duration;

use flower_api::admin::Deploy;
use flower_api::request::Request;
use flower_api::requests;
use flower_store::sabotage::{self, Bug};
use futures::future::join_all;
use serde_json::json;

use crate::{
    cluster::{Cluster, endpoint, preconditions},
    entropy,
    stage::{Stage, hosts},
};

type Scenario = fn(u64) -> Result<(), String>;

const TOTALS_APP: &str = r#"
import { mutation, query, t, table } from "@flower/sdk";
const payment = { payer: t.text(), cents: t.int() };
table("payments", payment, { indexes: { byPayer: { on: ["payer"], sum: ["cents"] } } });
export const pay = mutation({ args: payment }, (tx, row) => tx.payments.insert(row));
export const total = query((db) => db.payments.byPayer.range({ payer: "ann" }).sum("cents"));
"#;

/// The directed scenario for an injected bug, if there is one.
fn scenario(bug: Bug) -> Option<Scenario> {
    match bug {
        Bug::WipedNodeVotes => Some(a_wiped_node_is_asked_for_its_vote),
        Bug::CheckpointAheadOfLog => Some(a_leader_loses_power_with_a_slow_log),
        Bug::TotalsNotValidated => Some(concurrent_inserts_share_a_total),
        _ => None,
    }
}

/// Whether an injected bug has a directed scenario.
pub fn covers(bug: Bug) -> bool {
    scenario(bug).is_some()
}

/// Runs a bug's directed scenario, with or without the bug; `None` if there is no scenario. The
/// error describes the violation.
pub fn play(bug: Bug, seed: u64, injected: bool) -> Option<Result<(), String>> {
    let scenario = scenario(bug)?;
    Some(entropy::with_seed(seed, move || {
        if injected {
            sabotage::inject(Some(bug));
        }
        let outcome = scenario(seed);
        sabotage::inject(None);
        outcome
    }))
}

/// Inserts that start at once have nothing in common but the total that each of them updates.
fn concurrent_inserts_share_a_total(seed: u64) -> Result<(), String> {
    const PAYMENTS: u64 = 24;
    let total = Stage::new(seed).sim.script(|name, audit| async move {
        let (cluster, hosts) = (Cluster::new(&name, &audit), hosts());
        let (leader, report) = cluster.leader(&hosts).await;
        let call = Deploy {
            fence: preconditions(&report),
            source: TOTALS_APP.into(),
            managed_by: None,
        };
        let deployed = requests::Deploy
            .send(cluster.admin(), &endpoint(&leader), &call)
            .await;
        deployed.expect("the application is deployed");
        let pay = async |number: u64| {
            let args = json!({ "payer": "ann", "cents": 1 });
            let key = format!("key-{number}");
            cluster.write(&hosts, "pay", &key, &args).await
        };
        join_all((0..PAYMENTS).map(pay)).await;
        cluster.read(&hosts, "total", "fresh", &json!({})).await
    });
    match total == PAYMENTS {
        true => Ok(()),
        false => Err(format!(
            "totals: {PAYMENTS} payments of one cent add up to {total}"
        )),
    }
}

/// A write is on two of three members. One of them loses its volume and the other is down. The
/// third must not be elected with the vote of the wiped node.
fn a_wiped_node_is_asked_for_its_vote(seed: u64) -> Result<(), String> {
    let mut stage = Stage::new(seed);
    stage.write(&hosts(), 1..=10);
    stage.sim.same_state(&hosts());
    let leader = stage.leader();
    let followers: Vec<String> = hosts().into_iter().filter(|h| *h != leader).collect();
    let (lost, behind) = (followers[0].clone(), followers[1].clone());
    stage.cut(&behind, &[&leader, &lost]);
    stage.write(&[leader.clone(), lost.clone()], 11..=20);
    stage.sim.crash(&lost, true);
    stage.sim.wipe(&lost);
    stage.sim.crash(&leader, true);
    stage.reach(&behind, &[&leader, &lost]);
    stage.sim.start(&lost);
    let elected = stage.pass(Duration::from_secs(15), |sim| {
        let consensus = sim.registry.consensus(&behind);
        consensus.is_some_and(|consensus| consensus.elected().is_some())
    })?;
    if elected {
        return Err(format!(
            "{behind} leads without ten acknowledged writes, elected by a node that lost its data"
        ));
    }
    stage.sim.start(&leader);
    stage.pass(Duration::from_secs(15), |_| false)?;
    stage.all_there(20)
}

/// The leader's log is slow, so writes commit through the followers and are applied before they are
/// durable locally. The leader's checkpoint must wait for its own log.
fn a_leader_loses_power_with_a_slow_log(seed: u64) -> Result<(), String> {
    let mut stage = Stage::new(seed);
    stage.write(&hosts(), 1..=10);
    let leader = stage.leader();
    stage.sim.places[&leader].controls.set_slow_log(2_000);
    stage.begin_writing(11..=60);
    stage.pass(Duration::from_millis(800 + seed * 100), |_| false)?;
    stage.sim.crash(&leader, true);
    stage.sim.places[&leader].controls.set_slow_log(0);
    stage.sim.start(&leader);
    stage.pass(Duration::from_secs(5), |_| false)?;
    stage.written()?;
    stage.all_there(60)
}
