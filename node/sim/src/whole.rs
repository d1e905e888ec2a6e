//! Read-only checks of whether a cluster has converged to its spec.

use flower_engine::deploy;
use sha2::{Digest, Sha256};

use crate::{check::bounds, kube::Kube, node::Live, operator::hex, simulation::Simulation};

/// Whether there is a leader, and the desired nodes are the voters, are recovered, and run the
/// desired template and application.
pub fn is_whole(sim: &Simulation, kube: &Kube) -> bool {
    let (wanted, app) = {
        let objects = kube.objects();
        let mut pods = objects.pods.values();
        if !pods.all(|pod| !pod.terminating && pod.template == objects.template) {
            return false;
        }
        (objects.replicas, hex(&Sha256::digest(&objects.bundle)))
    };
    let running = sim.registry.running();
    let Some(leader) = sim.leader() else {
        return false;
    };
    let report = running
        .iter()
        .find(|(name, _)| *name == leader)
        .and_then(|(_, live)| live.consensus.as_ref())
        .map(|consensus| consensus.report());
    let Some(configuration) = report.and_then(|report| report.configuration) else {
        return false;
    };
    let mut ours: Vec<_> = running.iter().filter_map(|(_, live)| live.member).collect();
    let mut voters = configuration.voters.concat();
    ours.sort_unstable();
    voters.sort_unstable();
    running.len() == wanted as usize
        && configuration.committed
        && configuration.members.len() == voters.len()
        && ours == voters
        && running.iter().all(|(_, live)| serves(live, &app))
}

fn serves(live: &Live, app: &str) -> bool {
    live.consensus.as_ref().is_some_and(|consensus| {
        let active = deploy::active(&*consensus.view());
        *consensus.recovered().borrow() && matches!(active, Ok(Some((hash, ..))) if hash == *app)
    })
}

/// Whether all running nodes have applied the same entries and have the same state.
pub fn is_same(sim: &Simulation) -> bool {
    let running = sim.registry.running();
    let states = running.iter().filter_map(|(_, live)| {
        let view = live.consensus.as_ref()?.view();
        Some((view.applied(), view.checksum()))
    });
    let states: Vec<_> = states.collect();
    states.windows(2).all(|pair| pair[0] == pair[1])
}

/// Whether all logs have been purged up to their compaction points.
pub fn is_purged(sim: &Simulation) -> bool {
    let most = bounds::log(&sim.limits);
    let running = sim.registry.running();
    running.iter().all(|(_, live)| {
        let held = live.consensus.as_ref().map(|c| c.log_stats().log_bytes);
        held.is_none_or(|bytes| bytes <= most)
    })
}

/// Whether a volume may be lost. The durability guarantee covers one of three or more voters,
/// provided that all the others are running with their data.
pub fn may_lose(sim: &Simulation, name: &str) -> bool {
    let Some(leader) = sim.leader().and_then(|leader| sim.registry.live(&leader)) else {
        return false;
    };
    let Some(configuration) = leader.consensus.and_then(|c| c.report().configuration) else {
        return false;
    };
    let running = sim.registry.running();
    let voters = configuration.voters.concat();
    configuration.committed
        && !configuration.is_joint()
        && voters.len() >= 3
        && configuration.members.len() == voters.len()
        && voters.iter().all(|voter| {
            running
                .iter()
                .any(|(_, live)| live.member == Some(*voter) && live.broken.is_none())
        })
        && running
            .iter()
            .any(|(host, live)| host == name && live.member.is_some_and(|m| voters.contains(&m)))
}
