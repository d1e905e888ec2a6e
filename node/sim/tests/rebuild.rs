//! The leader's estimate of a rebuild, beside its duration on a slow disk. All times are simulated.

use std::{ops::Range, time::Duration};

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    admin::{Deploy, OfMember},
    report::catch_up::Rebuild,
};
use flower_runtime::env::ThreadId;
use flower_sim::{
    cluster::{Cluster, endpoint, preconditions},
    entropy,
    node::NodeLimits,
    stage::{Stage, hosts},
};
use serde_json::json;

/// `fill` adds 256 KiB that hardly compress.
const APP: &str = r#"
import { mutation, t, table } from "@flower/sdk";
table("rows", { text: t.text(20000) });
const word = () => Math.random().toString(36).slice(2, 10).padEnd(8, "x");
export const fill = mutation((tx) => {
  const text = Array.from({ length: 2048 }, word).join("");
  for (let row = 0; row < 16; row++) tx.rows.insert({ text });
});
"#;
/// The leader reads one frame of a snapshot in this time.
const FRAME_MS: u64 = 400;

fn estimate(stage: &mut Stage) -> Rebuild {
    let leader = stage.leader();
    stage.report(&leader).catch_up.unwrap().rebuild.unwrap()
}

/// Lets `away` miss these calls. Returns the estimate, and the milliseconds that its return takes.
fn rebuild(stage: &mut Stage, away: &str, calls: Range<u32>) -> (Rebuild, u64) {
    stage.sim.crash(away, false);
    let leader = stage.leader();
    let at = [leader.clone()];
    stage.sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        for call in calls {
            let key = format!("key-{call}");
            cluster.write(&at, "fill", &key, &json!({})).await;
        }
    });
    // The log is purged meanwhile, and the writes cease to count.
    let settled = stage.sim.elapsed() + Duration::from_secs(40);
    (stage.sim).until("time passes", |sim| (sim.elapsed() > settled).then_some(()));
    let before = estimate(stage);
    let controls = stage.sim.places[&leader].controls.clone();
    let begun = stage.sim.elapsed();
    stage.sim.start(away);
    stage.sim.until("it has caught up", |sim| {
        let next_frame = (sim.elapsed().as_millis() as u64 + 1).next_multiple_of(FRAME_MS);
        controls.stall_thread_until(ThreadId::Image, Duration::from_millis(next_frame));
        let applied = |host: &str| sim.registry.consensus(host)?.view().applied();
        (applied(away) >= applied(&leader)).then_some(())
    });
    let took = stage.sim.elapsed() - begun;
    (before, took.as_millis() as u64)
}

#[test]
fn an_earlier_snapshot_predicts_a_rebuild_and_its_receiver_remembers_it() {
    entropy::with_seed(1, || {
        let limits = NodeLimits {
            retains_log: false,
            ..NodeLimits::default()
        };
        let mut stage = Stage::with(1, limits);
        stage.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            let (leader, report) = cluster.leader(&hosts()).await;
            let call = Deploy {
                fence: preconditions(&report),
                source: APP.into(),
                managed_by: None,
            };
            let deployed = requests::Deploy
                .send(cluster.admin(), &endpoint(&leader), &call)
                .await;
            deployed.expect("the application is deployed");
        });
        let away = stage.followers().remove(0);
        let (assumed, took) = rebuild(&mut stage, &away, 0..48);
        assert!(
            !assumed.measured && 3 * assumed.ms < took,
            "{assumed:?} {took}"
        );
        let (predicted, took) = rebuild(&mut stage, &away, 48..72);
        let ratio = predicted.ms as f64 / took as f64;
        assert!(
            predicted.measured && (0.67..1.5).contains(&ratio),
            "{predicted:?} {took}"
        );

        let member = stage.report(&away).identity.member.unwrap();
        stage.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            let (leader, report) = cluster.leader(&hosts()).await;
            let fence = preconditions(&report);
            let call = OfMember { fence, member };
            let done = requests::Transfer
                .send(cluster.admin(), &endpoint(&leader), &call)
                .await;
            done.expect("the receiver takes over");
        });
        assert_eq!(stage.leader(), away);
        assert!(estimate(&mut stage).measured);
    });
}
