//! A group of three that the operator manages, for scripted scenarios.

use crate::{
    kube::Kube,
    kubelet,
    node::{Exit, NodeLimits},
    operator::host,
    plan::NODES_MAX,
    simulation::{Shape, Simulation},
};

/// The size of each volume.
pub const DISK_BYTES: u64 = 1 << 30;

pub fn hosts() -> Vec<String> {
    (0..3).map(host).collect()
}

/// Starts the operator, which then forms the group and deploys `bundle`.
pub fn start(seed: u64, limits: NodeLimits, bundle: &str) -> (Simulation, Kube) {
    let mut sim = Simulation::new(&Shape {
        seed,
        hosts: (0..NODES_MAX).map(host).collect(),
        limits,
        latency_ms: 3,
        disk_bytes: DISK_BYTES,
    });
    for ordinal in 0..NODES_MAX {
        sim.crash(&host(ordinal), false);
    }
    let kube = Kube::default();
    {
        let mut objects = kube.objects();
        objects.replicas = 3;
        objects.set_replicas = Some(3);
        objects.generation = 1;
        objects.bundle = bundle.to_owned();
    }
    sim.spawn_operator(&kube);
    (sim, kube)
}

/// Advances by 20 ms, and fails if a node has exited with an error.
pub fn advance(sim: &mut Simulation, kube: &Kube) -> Result<(), String> {
    for _ in 0..20 {
        sim.step()?;
    }
    for (host, exit) in kubelet::turn(sim, kube) {
        if let Exit::Fatal(why) = exit {
            return Err(format!("{host} exited: {why}"));
        }
    }
    Ok(())
}
