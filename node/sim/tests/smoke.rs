//! Three complete nodes in one process. They form a group through the admin API, serve reads and
//! writes over HTTP, survive power cuts and converge on the same state. Every acknowledged write is
//! applied once, and its receipt is replayed.

use flower_sim::{
    cluster::Cluster,
    entropy,
    node::NodeLimits,
    simulation::{Shape, Simulation},
};
use serde_json::json;

fn hosts() -> Vec<String> {
    ["a", "b", "c"].map(Into::into).to_vec()
}

fn shape(seed: u64) -> Shape {
    Shape {
        seed,
        hosts: hosts(),
        limits: NodeLimits {
            // Small enough that logs are purged while a node is down.
            snapshot_after_log_bytes: 16 << 10,
            ..NodeLimits::default()
        },
        latency_ms: 5,
        disk_bytes: 1 << 30,
    }
}

/// Writes with serial numbers as idempotency keys. Every write must be acknowledged.
fn write(sim: &mut Simulation, serials: std::ops::RangeInclusive<u64>) {
    sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        for serial in serials {
            let mut hosts = hosts();
            hosts.rotate_left(serial as usize % 3);
            let args = json!({ "key": format!("k{}", serial % 7), "serial": serial });
            cluster
                .write(&hosts, "put", &format!("key-{serial}"), &args)
                .await;
        }
    });
}

/// Reads with every read class at every node, and retries every key.
fn audit(sim: &mut Simulation, last: u64) {
    sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        let all: Vec<u64> = (1..=last).collect();
        assert_eq!(cluster.traces(&hosts()).await, all, "each exactly once");
        let key = json!({ "key": "k3" });
        let found = cluster.read(&hosts(), "get", "fresh", &key).await;
        for host in hosts() {
            let one = [host.clone()];
            for class in ["local", "session; min=1", "fresh"] {
                let result = cluster.read(&one, "get", class, &key).await;
                assert_eq!(result, found, "{host}, {class}");
            }
        }
        for serial in (1..=last).step_by(5) {
            let args = json!({ "key": format!("k{}", serial % 7), "serial": serial });
            let at = [hosts()[serial as usize % 3].clone()];
            let (version, replayed) = cluster
                .write(&at, "put", &format!("key-{serial}"), &args)
                .await;
            assert!(replayed, "{serial} is replayed from its receipt");
            assert_eq!(version, (serial - 1) / 7 + 1, "{serial}");
        }
        assert_eq!(cluster.traces(&hosts()).await, all, "retries write nothing");
    });
}

fn smoke(seed: u64) {
    let mut sim = Simulation::new(&shape(seed));
    sim.script(|name, audit| async move { Cluster::new(&name, &audit).form(&hosts()).await });
    write(&mut sim, 1..=40);
    // First a follower, then the current leader.
    let leader = sim.until("there is one leader", |sim| sim.leader());
    let follower = hosts().into_iter().find(|name| *name != leader).unwrap();
    sim.crash(&follower, true);
    write(&mut sim, 41..=80);
    sim.start(&follower);
    sim.same_state(&hosts());
    let leader = sim.until("there is one leader", |sim| sim.leader());
    sim.crash(&leader, true);
    write(&mut sim, 81..=120);
    sim.start(&leader);
    sim.same_state(&hosts());
    audit(&mut sim, 120);
    sim.same_state(&hosts());
    for name in hosts() {
        let consensus = sim.node(&name).consensus.unwrap();
        let view = consensus.view();
        assert_eq!(view.recount().unwrap().checksum, view.checksum(), "{name}");
        assert_eq!(consensus.report().full_repairs, 0, "{name}");
        assert!(consensus.report().positions.purged > 0, "{name} purges");
    }
}

#[test]
fn three_nodes_converge_after_power_cuts() {
    for seed in 1..=3 {
        entropy::with_seed(seed, || smoke(seed));
    }
}
