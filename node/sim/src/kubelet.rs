//! The simulated kubelet and StatefulSet controller: pods follow the StatefulSet, processes follow
//! pods, and volumes follow claims. Level-triggered, and called every few milliseconds.

use std::time::Duration;

use flower_operator::names::Ordinal;

use crate::{
    kube::{Claim, Kube, Objects, Pod},
    node::Exit,
    operator::host,
    plan::NODES_MAX,
    simulation::Simulation,
};

/// Grace period before a stopping process is killed.
const GRACE: Duration = Duration::from_secs(30);
/// Delay before an exited process is restarted.
const BACKOFF: Duration = Duration::from_secs(1);

/// Runs one iteration. Returns the processes that exited on their own, with their exits.
pub fn turn(sim: &mut Simulation, kube: &Kube) -> Vec<(String, Exit)> {
    let mut objects = kube.objects();
    let mut exits = Vec::new();
    for ordinal in 0..NODES_MAX {
        let name = host(ordinal);
        if let Some(exit) = sim.registry.take_exit(&name) {
            sim.crash(&name, false);
            if let Some(pod) = objects.pods.get_mut(&ordinal) {
                pod.due = Some(sim.elapsed() + BACKOFF);
            }
            exits.push((name, exit));
        }
        let wanted = objects.set_replicas.unwrap_or(0) > ordinal;
        if objects.pods.contains_key(&ordinal) {
            reconcile_pod(sim, &mut objects, ordinal, wanted);
        } else {
            create_pod(sim, &mut objects, ordinal, wanted);
        }
    }
    exits
}

/// Reconciles an existing pod, whose process is running or terminating.
fn reconcile_pod(sim: &mut Simulation, objects: &mut Objects, ordinal: Ordinal, wanted: bool) {
    let name = host(ordinal);
    let now = sim.elapsed();
    let up = sim.places[&name].up;
    let Some(pod) = objects.pods.get_mut(&ordinal) else {
        return;
    };
    pod.running = up;
    pod.terminating |= !wanted;
    if !pod.terminating {
        if !up && pod.due.is_none_or(|due| due <= now) {
            pod.due = None;
            sim.start(&name);
        }
        return;
    }
    if !up {
        objects.pods.remove(&ordinal);
        return;
    }
    match (pod.due, sim.registry.live(&name)) {
        (Some(due), _) if due <= now => {
            sim.crash(&name, false);
            objects.pods.remove(&ordinal);
        }
        (None, Some(live)) => {
            live.stop();
            pod.due = Some(now + GRACE);
        }
        (None, None) => pod.due = Some(now + GRACE),
        _ => {}
    }
}

/// Reconciles an ordinal without a pod: removes a deleted claim, and creates the claim and pod if
/// they are desired.
fn create_pod(sim: &mut Simulation, objects: &mut Objects, ordinal: Ordinal, wanted: bool) {
    let name = host(ordinal);
    if objects
        .claims
        .get(&ordinal)
        .is_some_and(|claim| claim.terminating)
    {
        objects.claims.remove(&ordinal);
        sim.wipe(&name);
        return;
    }
    if !wanted {
        return;
    }
    if !objects.claims.contains_key(&ordinal) {
        let uid = objects.uid();
        let claim = Claim {
            uid,
            terminating: false,
        };
        objects.claims.insert(ordinal, claim);
    }
    let pod = Pod {
        uid: objects.uid(),
        template: objects.template,
        ..Pod::default()
    };
    objects.pods.insert(ordinal, pod);
    sim.start(&name);
}

/// Delays the restart of a pod's process until `due`, because its host is down.
pub fn delay(kube: &Kube, ordinal: Ordinal, due: Duration) {
    if let Some(pod) = kube.objects().pods.get_mut(&ordinal)
        && !pod.terminating
    {
        pod.due = Some(due);
    }
}
