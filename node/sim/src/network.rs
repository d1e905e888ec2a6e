//! Network faults: links that are cut, held or lossy, and how overlapping faults are healed.
//! `faults` decides when each starts and ends.

use std::{collections::BTreeSet, time::Duration};

use crate::{operator::host, plan::NODES_MAX, simulation::Simulation};

/// A directed link between two hosts.
pub type Link = (String, String);

/// The active network faults.
pub struct Network {
    latency_ms: u64,
    /// Hosts that are not nodes.
    others: Vec<String>,
    cuts: Vec<Link>,
    held: BTreeSet<String>,
}

impl Network {
    /// A network without faults.
    pub fn new(latency_ms: u64, others: Vec<String>) -> Self {
        Self {
            latency_ms,
            others,
            cuts: Vec::new(),
            held: BTreeSet::new(),
        }
    }

    /// All nodes but one.
    pub fn nodes(&self, but: &str) -> Vec<String> {
        let all = (0..NODES_MAX).map(host);
        all.filter(|name| name != but).collect()
    }

    /// All hosts but one.
    pub fn everyone(&self, but: &str) -> Vec<String> {
        let mut all = self.nodes(but);
        all.extend(self.others.iter().filter(|name| *name != but).cloned());
        all
    }

    /// Whether any link to or from a host is cut.
    pub fn is_cut(&self, name: &str) -> bool {
        self.cuts.iter().any(|cut| cut.0 == name)
    }

    /// Whether all traffic to and from a host is held.
    pub fn is_held(&self, name: &str) -> bool {
        self.held.contains(name)
    }

    fn holds(&self, (from, to): &Link) -> bool {
        self.is_held(from) || self.is_held(to)
    }

    /// Cuts links. Cuts are counted, so overlapping ones heal independently.
    pub fn cut(&mut self, sim: &Simulation, ways: &[Link]) {
        for way in ways {
            if !self.holds(way) {
                sim.net().partition_oneway(&*way.0, &*way.1);
            }
        }
        self.cuts.extend(ways.iter().cloned());
    }

    /// Removes one cut from each of these links.
    pub fn heal_links(&mut self, sim: &Simulation, ways: Vec<Link>) {
        for way in ways {
            if let Some(at) = self.cuts.iter().position(|cut| *cut == way) {
                self.cuts.remove(at);
            }
            if !self.cuts.contains(&way) && !self.holds(&way) {
                sim.net().repair_oneway(&*way.0, &*way.1);
            }
        }
    }

    /// Holds all traffic to and from a host.
    pub fn hold(&mut self, sim: &Simulation, name: &str) {
        self.held.insert(name.to_owned());
        for other in self.everyone(name) {
            sim.net().hold(name, &*other);
        }
    }

    /// Delivers the held traffic.
    pub fn release(&mut self, sim: &Simulation, name: &str) {
        self.held.remove(name);
        for other in self.everyone(name) {
            if !self.is_held(&other) {
                sim.net().release(name, &*other);
            }
        }
        for way in &self.cuts {
            if !self.holds(way) {
                sim.net().partition_oneway(&*way.0, &*way.1);
            }
        }
    }

    /// Restores the normal latency.
    pub fn end_delay(&self, sim: &Simulation) {
        let usual = Duration::from_millis(self.latency_ms);
        sim.net().set_max_message_latency(usual);
    }

    /// Stops random message loss, and repairs the links that it broke.
    pub fn end_loss(&self, sim: &mut Simulation) {
        sim.set_loss(0);
        for name in self.everyone("") {
            for other in self.everyone(&name) {
                let way = (name.clone(), other);
                if !self.cuts.contains(&way) && !self.holds(&way) {
                    sim.net().repair_oneway(&*way.0, &*way.1);
                }
            }
        }
    }
}
