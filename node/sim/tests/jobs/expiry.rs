//! Expiry on disks that are below their reserve, where mutations and timers wait.

use flower_api::admin::Deploy;
use flower_api::request::Request;
use flower_api::requests;
use flower_sim::{
    cluster::{Cluster, endpoint, preconditions},
    entropy,
    stage::{HOSTS, Stage, hosts},
};
use serde_json::{Value, json};

use super::pass;

/// The timers are overdue by the time that the rows expire.
const APP: &str = r#"
import { mutation, query, t, table, timer } from "@flower/sdk";
table("sessions", { until: t.time() }, { expires: "until" });
table("rings", {});
const ring = timer("ring", {}, (tx) => tx.rings.insert({}));
export const fill = mutation({}, (tx) => {
  for (let n = 0; n < 600; n++) tx.sessions.insert({ until: tx.now + (n < 300 ? 8_000 : 16_000) });
  for (let n = 0; n < 5; n++) ring.set(tx, {}, { afterMs: 5_000 });
});
export const counts = query({}, (db) => [db.sessions.count(), db.rings.count()]);
"#;

/// Leaves this much space on each disk, and returns the numbers of sessions and rings after a while.
fn counts_with(stage: &mut Stage, free_mib: u64) -> Value {
    for host in HOSTS {
        let disk = &stage.sim.places[host].disk;
        disk.set_capacity(disk.used() + (free_mib << 20));
    }
    pass(stage, 10_000);
    stage.sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        cluster.read(&hosts(), "counts", "fresh", &json!({})).await
    })
}

#[test]
fn rows_expire_within_the_first_quarter_of_the_reserve() {
    entropy::with_seed(1, || {
        let mut stage = Stage::new(1);
        stage.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            let (leader, report) = cluster.leader(&hosts()).await;
            let call = Deploy {
                fence: preconditions(&report),
                source: APP.into(),
                managed_by: None,
            };
            let admin = cluster.admin();
            requests::Deploy
                .send(admin, &endpoint(&leader), &call)
                .await
                .unwrap();
            cluster.write(&hosts(), "fill", "fill", &json!({})).await;
        });
        // The reserve is 64 MiB.
        assert_eq!(counts_with(&mut stage, 60), json!([300, 0]));
        assert_eq!(counts_with(&mut stage, 40), json!([300, 0]));
        assert_eq!(counts_with(&mut stage, 500), json!([0, 5]));
    });
}
