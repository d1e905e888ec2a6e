//! Injects and heals faults. The plan decides when they occur, and the checkers validate the
//! outcome.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use flower_operator::names::Ordinal;
use flower_store::{FileName, sabotage, sim_disk::Fault as DiskFault};
use rand::{Rng, RngExt, rngs::StdRng};

use crate::{
    bundle::bundle,
    clocks::{Clocks, Jump, true_ms},
    fault::{Fault, FaultTarget},
    kube::Kube,
    kubelet,
    network::{Link, Network},
    operator::host,
    plan::NODES_MAX,
    simulation::Simulation,
    whole::may_lose,
};

/// A power cut that waits for a disk operation happens anyway after this time.
const CUT_AFTER: Duration = Duration::from_millis(500);

/// An action that heals a fault.
#[derive(Debug, Clone)]
enum Undo {
    Cuts(Vec<Link>),
    Hold(String),
    Latency,
    Loss,
    Slow(String),
    SlowLog(String),
    Capacity(String),
}

/// The active faults.
pub struct Faults {
    rng: StdRng,
    disk_bytes: u64,
    network: Network,
    undo: BTreeMap<(Duration, u64), Undo>,
    count: u64,
    /// Nodes whose disk has failed since their last start, and which may therefore exit.
    pub bad_disks: BTreeSet<String>,
    /// Nodes that will lose power at an upcoming disk operation or at a deadline, with their
    /// downtime.
    cutting: BTreeMap<String, (Duration, u64)>,
    /// The leader will lose power when this host starts.
    crash_leader_on_start: Option<String>,
    /// A pending power loss on all hosts, triggered by an election in a later term, with its
    /// downtime.
    blackout_on_election: Option<(Option<u64>, u64)>,
    /// A pending power loss for the next snapshot's sender (if true) or receiver, with its
    /// downtime.
    cut_snapshot: Option<(bool, u64)>,
    pub(crate) clocks: Clocks,
}

impl Faults {
    /// Starts with no active faults.
    pub fn new(rng: StdRng, latency_ms: u64, disk_bytes: u64, others: Vec<String>) -> Self {
        Self {
            rng,
            disk_bytes,
            network: Network::new(latency_ms, others),
            undo: BTreeMap::new(),
            count: 0,
            bad_disks: BTreeSet::new(),
            cutting: BTreeMap::new(),
            crash_leader_on_start: None,
            blackout_on_election: None,
            cut_snapshot: None,
            clocks: Clocks::default(),
        }
    }

    fn heal_after(&mut self, sim: &Simulation, ms: u64, undo: Undo) {
        self.count += 1;
        let at = sim.elapsed() + Duration::from_millis(ms);
        self.undo.insert((at, self.count), undo);
    }

    /// Heals expired faults, and triggers those that wait for a host to start.
    pub fn turn(&mut self, sim: &mut Simulation, kube: &Kube) {
        while let Some(entry) = self.undo.first_entry() {
            if entry.key().0 > sim.elapsed() {
                break;
            }
            let undo = entry.remove();
            self.end(sim, undo);
        }
        self.cut_power(sim, kube);
        if let Some(name) = &self.crash_leader_on_start
            && sim.registry.live(name).is_some()
        {
            self.crash_leader_on_start = None;
            if let Some(leader) = sim.leader() {
                self.crash(sim, kube, &leader, true, 3_000);
                self.end_cuts(sim);
            }
        }
        if let Some((before, ms)) = self.blackout_on_election
            && sim.term() > before
        {
            self.blackout_on_election = None;
            self.blackout(sim, kube, ms);
        }
        if let Some((is_sender, ms)) = self.cut_snapshot
            && let Some((sender, receiver)) = sim.snapshot_transfer()
        {
            self.cut_snapshot = None;
            let name = if is_sender { sender } else { receiver };
            self.crash(sim, kube, &name, true, ms);
        }
    }

    /// Crashes nodes that lost power during a disk operation, before they can send anything more.
    fn cut_power(&mut self, sim: &mut Simulation, kube: &Kube) {
        let now = sim.elapsed();
        let due = self.cutting.iter().filter_map(|(name, (at, ms))| {
            let dead = sim.places[name].disk.is_dead();
            (dead || *at <= now).then(|| (name.clone(), *ms, dead))
        });
        for (name, ms, dead) in due.collect::<Vec<_>>() {
            self.cutting.remove(&name);
            if dead {
                sabotage::reach("power cut while writing");
            }
            if sim.places[&name].up {
                self.crash(sim, kube, &name, true, ms);
            }
        }
    }

    /// Heals all network partitions early.
    fn end_cuts(&mut self, sim: &mut Simulation) {
        let due = self.undo.iter();
        let cuts = due.filter(|(_, undo)| matches!(undo, Undo::Cuts(_)));
        let keys: Vec<_> = cuts.map(|(key, _)| *key).collect();
        for key in keys {
            if let Some(undo) = self.undo.remove(&key) {
                self.end(sim, undo);
            }
        }
    }

    fn blackout(&mut self, sim: &mut Simulation, kube: &Kube, ms: u64) {
        for (at, name) in (0..NODES_MAX).map(host).enumerate() {
            if sim.places[&name].up {
                let late = self.rng.random_range(0..=400 * at as u64);
                self.crash(sim, kube, &name, true, ms + late);
            }
        }
    }

    /// Heals all faults.
    pub fn heal(&mut self, sim: &mut Simulation, kube: &Kube) {
        for undo in std::mem::take(&mut self.undo).into_values() {
            self.end(sim, undo);
        }
        (
            self.crash_leader_on_start,
            self.blackout_on_election,
            self.cut_snapshot,
        ) = (None, None, None);
        self.cutting.clear();
        let now = sim.elapsed();
        for pod in kube.objects().pods.values_mut() {
            if !pod.terminating {
                pod.due = pod.due.map(|due| due.min(now));
            }
        }
        for place in sim.places.values() {
            place.disk.heal();
            place.controls.set_drift(1_000);
        }
        sim.audit.log("healed");
    }

    fn end(&mut self, sim: &mut Simulation, undo: Undo) {
        match undo {
            Undo::Cuts(ways) => self.network.heal_links(sim, ways),
            Undo::Hold(name) => self.network.release(sim, &name),
            Undo::Latency => self.network.end_delay(sim),
            Undo::Loss => self.network.end_loss(sim),
            Undo::Slow(name) => sim.places[&name].controls.set_slow(0),
            Undo::SlowLog(name) => sim.places[&name].controls.set_slow_log(0),
            Undo::Capacity(name) => {
                sim.places[&name].disk.set_capacity(self.disk_bytes);
                // A write may have failed already, even if the node has restarted since the fault.
                self.bad_disks.insert(name);
            }
        }
    }

    fn cut(&mut self, sim: &Simulation, ways: Vec<Link>, ms: u64) {
        self.network.cut(sim, &ways);
        self.heal_after(sim, ms, Undo::Cuts(ways));
    }

    fn target(&mut self, sim: &Simulation, target: FaultTarget) -> Option<String> {
        let running: Vec<String> = sim
            .registry
            .running()
            .into_iter()
            .map(|(name, _)| name)
            .collect();
        match target {
            FaultTarget::Node(ordinal) => Some(host(ordinal)).filter(|name| running.contains(name)),
            FaultTarget::Leader => sim.leader(),
            FaultTarget::Follower | FaultTarget::Near => {
                let leader = sim.leader();
                let mut rest = running;
                rest.retain(|name| Some(name) != leader.as_ref());
                if target == FaultTarget::Near {
                    let is_cut = |name: &String| self.network.is_cut(name);
                    rest.retain(|name| leader.as_ref().is_some_and(is_cut) || !is_cut(name));
                }
                let at = self.rng.random_range(0..rest.len().max(1));
                rest.get(at).cloned()
            }
        }
    }

    fn crash(&mut self, sim: &mut Simulation, kube: &Kube, name: &str, power: bool, ms: u64) {
        sim.crash(name, power);
        self.bad_disks.remove(name);
        self.cutting.remove(name);
        let due = sim.elapsed() + Duration::from_millis(ms);
        if let Some(ordinal) = ordinal(name) {
            kubelet::delay(kube, ordinal, due);
        }
    }

    /// Injects a fault. It is skipped if it has no target or would lose data permanently.
    pub fn begin(&mut self, sim: &mut Simulation, kube: &Kube, fault: &Fault) {
        let name = match fault.target() {
            Some(target) => match self.target(sim, target) {
                Some(name) => name,
                None => return,
            },
            None => String::new(),
        };
        sim.audit.log(format!("fault: {fault:?} {name}"));
        self.network(sim, fault, &name);
        self.disk(sim, fault, &name);
        self.process(sim, kube, fault, &name);
        self.administer(sim, kube, fault);
    }

    /// Sets wall clocks. The jump is skipped if it has no target.
    pub(crate) fn jump(&mut self, sim: &Simulation, jump: Jump) {
        let hosts = match jump.target {
            Some(target) => Vec::from_iter(self.target(sim, target)),
            None => sim.places.keys().cloned().collect(),
        };
        for name in hosts {
            self.set_wall(sim, &name, jump.offset_ms);
        }
    }

    fn set_wall(&mut self, sim: &Simulation, name: &str, offset_ms: i64) {
        sim.places[name].controls.set_wall(offset_ms);
        self.clocks.offsets.push((true_ms(), offset_ms));
        if offset_ms != 0 {
            sabotage::reach("clock jumped");
        }
    }

    fn network(&mut self, sim: &mut Simulation, fault: &Fault, name: &str) {
        let to = |other: String| (name.to_owned(), other);
        let from = |other: String| (other, name.to_owned());
        match fault {
            Fault::Isolate { wholly, ms, .. } => {
                let others = if *wholly {
                    self.network.everyone(name)
                } else {
                    self.network.nodes(name)
                };
                let both = others
                    .into_iter()
                    .flat_map(|other| [to(other.clone()), from(other)]);
                self.cut(sim, both.collect(), *ms);
            }
            Fault::OneWay { deaf, ms, .. } => {
                let others = self.network.nodes(name).into_iter();
                let pairs = if *deaf {
                    others.map(from).collect()
                } else {
                    others.map(to).collect()
                };
                self.cut(sim, pairs, *ms);
            }
            Fault::Pair { a, b, ms } if a != b => {
                let (a, b) = (host(*a), host(*b));
                self.cut(sim, vec![(a.clone(), b.clone()), (b, a)], *ms);
            }
            Fault::Delay { latency_ms, ms } => {
                sim.net()
                    .set_max_message_latency(Duration::from_millis(*latency_ms));
                self.heal_after(sim, *ms, Undo::Latency);
            }
            Fault::Loss { of_10_000, ms } => {
                sim.set_loss(*of_10_000);
                self.heal_after(sim, *ms, Undo::Loss);
            }
            Fault::Pause { ms, .. } if !self.network.is_held(name) => {
                self.network.hold(sim, name);
                let until = sim.elapsed() + Duration::from_millis(*ms);
                sim.places[name].controls.stall_until(until);
                self.heal_after(sim, *ms, Undo::Hold(name.to_owned()));
            }
            _ => {}
        }
    }

    fn disk(&mut self, sim: &mut Simulation, fault: &Fault, name: &str) {
        match fault {
            Fault::SlowDisk { by_ms, ms, .. } => {
                sim.places[name].controls.set_slow(*by_ms);
                self.heal_after(sim, *ms, Undo::Slow(name.to_owned()));
            }
            Fault::SlowLog { by_ms, ms, .. } => {
                sim.places[name].controls.set_slow_log(*by_ms);
                self.heal_after(sim, *ms, Undo::SlowLog(name.to_owned()));
            }
            Fault::Drift { permille, .. } => {
                self.clocks.drifted = true;
                sim.places[name].controls.set_drift(*permille);
            }
            Fault::FullDisk { ms, .. } => {
                let disk = &sim.places[name].disk;
                // Below the reserve, with a little room for writes in flight.
                let margin = self.rng.random_range(0..=1_u64) << 20;
                disk.set_capacity(disk.used() + margin);
                self.bad_disks.insert(name.to_owned());
                self.heal_after(sim, *ms, Undo::Capacity(name.to_owned()));
            }
            Fault::BadDisk { .. } => {
                let after = self.rng.random_range(0..40);
                sim.places[name].disk.fail_after(after, DiskFault::Eio);
                self.bad_disks.insert(name.to_owned());
            }
            Fault::Clock { by_ms, .. } => self.set_wall(sim, name, *by_ms),
            _ => {}
        }
    }

    fn process(&mut self, sim: &mut Simulation, kube: &Kube, fault: &Fault, name: &str) {
        match fault {
            Fault::Crash {
                power: true, ms, ..
            } if self.rng.random_bool(0.5) => {
                let after = self.rng.random_range(0..60);
                sim.places[name].disk.fail_after(after, DiskFault::PowerCut);
                let at = sim.elapsed() + CUT_AFTER;
                self.cutting.insert(name.to_owned(), (at, *ms));
            }
            Fault::Crash { power, ms, .. } => self.crash(sim, kube, name, *power, *ms),
            Fault::Blackout { ms } => self.blackout(sim, kube, *ms),
            Fault::Usurp { ms } => self.blackout_on_election = Some((sim.term(), *ms)),
            Fault::CutImage { sender, ms } => self.cut_snapshot = Some((*sender, *ms)),
            Fault::Restart { .. } => {
                if let Some(live) = sim.registry.live(name) {
                    live.stop();
                }
            }
            Fault::Wipe {
                ms, then_leader, ..
            } if may_lose(sim, name) => {
                self.crash(sim, kube, name, true, *ms);
                sim.wipe(name);
                sabotage::reach("volume wiped");
                if *then_leader && sim.leader().as_deref() != Some(name) {
                    self.crash_leader_on_start = Some(name.to_owned());
                }
            }
            Fault::Rot { .. } if may_lose(sim, name) => {
                self.crash(sim, kube, name, true, 500);
                let file = match self.rng.random_range(0..2) {
                    0 => FileName::Log,
                    _ => FileName::State,
                };
                let mut garbage = vec![0; 8_192];
                self.rng.fill_bytes(&mut garbage);
                if let Some(place) = sim.places.get_mut(name) {
                    place.disk.overwrite(file, garbage);
                    place.corrupted = true;
                }
                sabotage::reach("volume rotten");
            }
            _ => {}
        }
    }

    /// Applies administrative actions, such as spec changes.
    fn administer(&mut self, sim: &mut Simulation, kube: &Kube, fault: &Fault) {
        let mut objects = kube.objects();
        match fault {
            Fault::Scale { replicas } => {
                objects.replicas = *replicas;
                objects.generation += 1;
            }
            Fault::Rollout => {
                objects.template += 1;
                objects.generation += 1;
            }
            Fault::Deploy { number } => objects.bundle = bundle(*number),
            Fault::OperatorDies => {
                drop(objects);
                sim.restart_operator();
                sabotage::reach("operator killed");
            }
            _ => {}
        }
    }
}

fn ordinal(name: &str) -> Option<Ordinal> {
    (0..NODES_MAX).find(|ordinal| host(*ordinal) == name)
}
