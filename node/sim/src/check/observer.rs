//! Samples every node at every simulation step, and feeds the online checkers.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::{MemberId, Revision, report::Lifecycle};
use flower_engine::{View, deploy};
use flower_group::write::prepare;

use super::{
    bounds::{self, Held},
    leaders::Leaders,
    members::Members,
    quorum::Quorum,
    states::States,
};
use crate::{kube::Kube, node::Live, operator::host, simulation::Simulation};

/// The online checkers and their accumulated observations.
#[derive(Default)]
pub struct Observer {
    /// Applied states.
    pub states: States,
    /// Leaders.
    pub leaders: Leaders,
    /// Members.
    pub members: Members,
    /// Quorums.
    pub quorum: Quorum,
    /// Applications that have run.
    apps: BTreeSet<String>,
    /// The last deployment.
    pub deployed: Option<Revision>,
    /// Generation of the FlowerCluster that the group last acted for.
    pub generation: i64,
    /// The last configuration seen on each host. Reports are requested only when it changes.
    last_index: BTreeMap<String, u64>,
    steps: u64,
    /// Coverage counters that nodes reported.
    coverage: BTreeMap<&'static str, u64>,
}

impl Observer {
    /// Samples all nodes, and describes the first violation.
    pub fn look(&mut self, sim: &Simulation) -> Option<String> {
        self.steps += 1;
        let steps = self.steps;
        sim.registry.shared().into_iter().find_map(|(host, live)| {
            let place = sim.places.get(&host);
            let volume = place.map_or(0, |place| place.volumes);
            if let Some(why) = &live.broken
                && place.is_some_and(|place| !place.corrupted)
            {
                return Some(format!(
                    "{host}: its data is broken without an injected fault: {why}"
                ));
            }
            self.sample_node(sim, &host, &live, volume)
                .or_else(|| check_bounds(sim, &host, &live, steps))
        })
    }

    /// Checks the pods and claims that the operator has deleted, before the deletions take effect.
    pub fn look_at_ends(&mut self, sim: &Simulation, kube: &Kube) -> Option<String> {
        let running: BTreeMap<String, MemberId> = sim
            .registry
            .shared()
            .into_iter()
            .filter_map(|(host, live)| Some((host, live.consensus.as_ref().and(live.member)?)))
            .collect();
        let now = sim.elapsed();
        let voters = self.members.voters();
        let members = running.values().copied().collect();
        self.quorum.look(now, voters, &members);
        let objects = kube.objects();
        let wanted = objects.set_replicas.unwrap_or(0);
        let pods = objects.pods.iter().map(|(ordinal, pod)| {
            let ends = pod.terminating || *ordinal >= wanted;
            (ordinal, &pod.uid, ends)
        });
        let claims = objects.claims.iter();
        let claims = claims.map(|(ordinal, claim)| (ordinal, &claim.uid, claim.terminating));
        let mut ended = pods.chain(claims).filter(|(.., ends)| *ends);
        ended.find_map(|(ordinal, uid, _)| {
            let member = running.get(&host(*ordinal))?;
            self.quorum.ends(now, uid, *member, voters)
        })
    }

    /// States that were reached.
    pub fn reached(&self) -> BTreeMap<&'static str, u64> {
        let mut reached = self.coverage.clone();
        let changes = self.leaders.count().saturating_sub(1) as u64;
        let removed = self.members.removed() as u64;
        let replaced = self.apps.len().saturating_sub(1) as u64;
        for (state, count) in [
            ("leader changed", changes),
            ("member removed", removed),
            ("deployment replaced", replaced),
            ("quorum lost and back", self.quorum.back()),
        ] {
            if count > 0 {
                reached.insert(state, count);
            }
        }
        reached
    }

    /// Tracks whether an application is being backfilled.
    fn sample_deployments(&mut self, view: &dyn View) -> bool {
        let active = deploy::active(view).ok().flatten();
        self.apps.extend(active.map(|(hash, ..)| hash));
        let newest = deploy::newest(view).ok().flatten();
        self.deployed = self.deployed.max(newest);
        let owner = prepare::owner(view).ok().flatten();
        self.generation = self
            .generation
            .max(owner.map_or(0, |owner| owner.generation));
        matches!(deploy::pending(view), Ok(Some(_)))
    }

    fn sample_node(
        &mut self,
        sim: &Simulation,
        host: &str,
        live: &Live,
        volume: u64,
    ) -> Option<String> {
        let steps = self.steps;
        if let Some(member) = live.member
            && let Some(why) = self.members.lives(member, host, volume)
        {
            return Some(why);
        }
        let consensus = live.consensus.as_ref()?;
        let lead = *consensus.leadership().borrow();
        if let Some(lead) = lead
            && let Some(why) = self.leaders.see(host, lead.member(), lead.term())
        {
            return Some(why);
        }
        let view = consensus.view();
        let position = view.applied()?;
        let before = self.last_index.get(host).copied();
        if before != Some(position.index) {
            self.last_index.insert(host.to_owned(), position.index);
            // This looks up every key of the write buffer, and on a cold disk each would miss.
            let checksum = sim.places[host].disk.without_latency(|| view.checksum());
            if let Some(why) = self.states.see(host, position, checksum) {
                return Some(why);
            }
        }
        // Reports cost more; configurations change rarely.
        if steps.is_multiple_of(16) && consensus.lifecycle() == Lifecycle::Member {
            live.member.inspect(|member| self.members.hears(*member));
            let report = consensus.report();
            let positions = report.positions;
            let disk = consensus.disk();
            let building = self.sample_deployments(&*view);
            for (state, reached) in [
                ("deployment built", building),
                ("volume without room", disk.free_bytes < disk.reserve_bytes),
                ("image received", report.images_received > 0),
                ("log purged", positions.purged > 0),
                ("log replayed on start", report.replayed_entries > 0),
            ] {
                if reached {
                    self.coverage.insert(state, 1);
                }
            }
            let configuration = report.configuration?;
            if configuration.committed {
                let intact = |host: &str, volume: u64| {
                    let place = sim.places.get(host);
                    place.is_some_and(|place| place.volumes == volume && !place.corrupted)
                };
                return self.members.configured(&configuration, &intact);
            }
        }
        None
    }
}

/// Periodically checks a node's resource bounds.
fn check_bounds(sim: &Simulation, host: &str, live: &Live, steps: u64) -> Option<String> {
    let consensus = live
        .consensus
        .as_ref()
        .filter(|_| steps.is_multiple_of(64))?;
    let (log, state) = (consensus.log_stats(), consensus.state_stats());
    let service = live.service.as_ref();
    let held = Held {
        queued: service.map_or(0, |service| service.group.router.writer().queued()),
        waiting: service.map_or(0, |service| service.group.workers.waiting()),
        log_tail: log.tail_bytes,
        log_pages: log.page_cache_bytes,
        pages: state.page_cache.bytes,
        values: state.value_cache.bytes,
        volume: sim.places.get(host).map_or(0, |place| place.disk.used()),
    };
    bounds::find_violation(host, &held, &sim.limits)
}
