//! Read-set validation of concurrent mutations whose only conflict is a range that both have read.

use flower_sim::{
    cluster::Cluster,
    entropy,
    node::NodeLimits,
    simulation::{Shape, Simulation},
};
use flower_store::sabotage::{self, Bug};
use serde_json::{Value, json};

/// Number of concurrent appends.
const APPENDS: u64 = 24;

fn hosts() -> Vec<String> {
    ["a", "b", "c"].map(Into::into).to_vec()
}

/// The list positions returned to writers that all started at once.
fn places(seed: u64, broken: Option<Bug>) -> Vec<u64> {
    entropy::with_seed(seed, || {
        sabotage::inject(broken);
        let mut sim = Simulation::new(&Shape {
            seed,
            hosts: hosts(),
            limits: NodeLimits::default(),
            latency_ms: 5,
            disk_bytes: 1 << 30,
        });
        sim.script(|name, audit| async move { Cluster::new(&name, &audit).form(&hosts()).await });
        let result = sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            let appends = (1..=APPENDS).map(|serial| {
                let cluster = &cluster;
                async move {
                    // No derived value depends on this list.
                    let args = json!({ "name": "l1", "serial": serial });
                    let key = format!("key-{serial}");
                    cluster.write(&hosts(), "append", &key, &args).await.0
                }
            });
            futures::future::join_all(appends).await
        });
        sabotage::inject(None);
        let mut places: Vec<u64> = result.iter().filter_map(Value::as_u64).collect();
        places.sort_unstable();
        places
    })
}

#[test]
fn a_shared_range_read_serializes_mutations() {
    let all: Vec<u64> = (1..=APPENDS).collect();
    for seed in 1..=3 {
        assert_eq!(
            places(seed, None),
            all,
            "seed {seed}: positions are distinct"
        );
    }
    // Without the range in the read set, the check fails.
    let forgets = Some(Bug::CertificateForgetsRange);
    let caught = (1..=3).any(|seed| places(seed, forgets) != all);
    assert!(caught, "a read set without ranges is not detected");
}
