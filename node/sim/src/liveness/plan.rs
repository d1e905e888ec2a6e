//! The shape and the lasting faults of a run. Pure.

use std::time::Duration;

use flower_runtime::env::SeedTree;
use flower_store::{Access, FileName};
use rand::{RngExt, rngs::StdRng, seq::SliceRandom};

use crate::{
    env::{Barrier, SlowFile},
    node::{COLD_CACHE_BYTES, NodeLimits},
    plan::pick,
};

/// The delays of a slow file. The last outlasts any run.
const DELAYS_MS: [u64; 8] = [100, 700, 1_500, 3_000, 8_000, HANG_MS, HANG_MS, HANG_MS];
const HANG_MS: u64 = 3_600_000;
/// The times of a sync when all members are slow.
const SYNCS_MS: [u64; 7] = [100, 250, 450, 800, 1_700, 3_000, 5_000];

/// What is wrong with the way from one host to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// No packet takes it, whichever end has opened the connection.
    Dropped,
    /// The connections that the first host opens fail.
    Barred(Barrier),
}

/// A lasting fault. Hosts are numbered through all groups, beginning with each group's leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// From one host to another.
    Link(usize, usize, Link),
    /// Clients and their balancer cannot connect to the host.
    Clients(usize, Barrier),
    /// A file of the host is slow, or hangs.
    File(usize, SlowFile),
}

/// One run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Determines everything else that is random.
    pub seed: u64,
    /// One or two.
    pub groups: usize,
    /// The size of each group.
    pub members: usize,
    /// The faults, which all begin at once.
    pub faults: Vec<Fault>,
    /// A healthy follower that returns from an absence at that time, and needs old log.
    pub returning: Option<usize>,
    /// Whether calls cannot park on a slow file, because its file system does not tell what it caches.
    /// The few records that request threads read then stay cached, or the node would stop first.
    pub hides_cache: bool,
    /// The average time of a sync on all members, whose first group then loses its leader.
    pub sync_time: Option<Duration>,
}

impl Plan {
    /// Seeds take turns with a group of three, a group of five, and two groups of three. In every
    /// fifth, all members are slow instead of some being faulty.
    pub fn from_seed(seed: u64) -> Self {
        let rng = &mut SeedTree::from_number(seed).child("liveness").rng();
        let (groups, members) = [(1, 3), (1, 5), (2, 3)][(seed % 3) as usize];
        let mut plan = Self {
            seed,
            groups,
            members,
            faults: Vec::new(),
            returning: None,
            hides_cache: seed.is_multiple_of(2),
            sync_time: None,
        };
        if seed.is_multiple_of(5) {
            plan.sync_time = Some(Duration::from_millis(*pick(rng, &SYNCS_MS)));
            return plan;
        }
        let spared = rng.random_range(0..4).max(usize::from(groups == 1));
        for group in (0..groups).filter(|group| *group != spared) {
            let mut hosts = Vec::from_iter(group * members..(group + 1) * members);
            // The leader is the more interesting victim.
            let fixed = usize::from(rng.random_bool(0.6));
            hosts[fixed..].shuffle(rng);
            let (faulty, healthy) = hosts.split_at(rng.random_range(1..=members / 2));
            for host in faulty {
                plan.add_fault(rng, *host);
            }
            let reads_log = |host: &usize| plan.has_slow(*host, FileName::Log, Access::Read);
            if faulty.iter().any(reads_log) {
                plan.returning = healthy.iter().copied().find(|host| host % members != 0);
            }
        }
        plan
    }

    fn add_fault(&mut self, rng: &mut StdRng, host: usize) {
        let others = (0..self.groups * self.members).filter(|other| *other != host);
        let (barrier, link) = (barrier(rng), link(rng));
        let faults = &mut self.faults;
        match rng.random_range(0..10) {
            0 => {
                let both = |other| {
                    [
                        Fault::Link(host, other, link),
                        Fault::Link(other, host, link),
                    ]
                };
                faults.extend(others.flat_map(both));
            }
            1 => {
                faults.extend(others.map(|other| Fault::Link(other, host, Link::Barred(barrier))));
                faults.extend(
                    rng.random_bool(0.5)
                        .then_some(Fault::Clients(host, barrier)),
                );
            }
            2 => faults.extend(others.map(|other| Fault::Link(host, other, link))),
            3..5 => {
                for (from, to) in others.flat_map(|other| [(host, other), (other, host)]) {
                    let link = self::link(rng);
                    faults.extend(rng.random_bool(0.4).then_some(Fault::Link(from, to, link)));
                }
            }
            _ => {
                use {Access::*, FileName::*};
                // Only a start reads the journal.
                let files = [
                    (Log, Read),
                    (Log, Write),
                    (Journal, Write),
                    (State, Read),
                    (State, Write),
                ];
                let (file, access) = *pick(rng, &files);
                let delay = Duration::from_millis(*pick(rng, &DELAYS_MS));
                faults.push(Fault::File(
                    host,
                    SlowFile {
                        file,
                        access,
                        delay,
                    },
                ));
            }
        }
    }

    fn has_slow(&self, host: usize, file: FileName, access: Access) -> bool {
        self.faults.iter().any(|fault| {
            matches!(fault, Fault::File(at, slow) if (*at, slow.file, slow.access) == (host, file, access))
        })
    }

    /// The nodes' settings. A file whose reads are slow gets a tiny cache, so that it is read.
    pub(super) fn limits(&self) -> NodeLimits {
        let is_read = |file| {
            (0..self.groups * self.members).any(|host| self.has_slow(host, file, Access::Read))
        };
        let usual = NodeLimits::default();
        NodeLimits {
            page_cache_bytes: match is_read(FileName::State) {
                true => COLD_CACHE_BYTES,
                false => usual.page_cache_bytes,
            },
            log_tail_bytes: match is_read(FileName::Log) {
                true => 4 << 10,
                false => usual.log_tail_bytes,
            },
            snapshot_after_log_bytes: 8 << 20,
            checkpoint_bytes: 1 << 20,
            checkpoint_ms: 3_000,
            ..usual
        }
    }
}

fn barrier(rng: &mut StdRng) -> Barrier {
    Barrier {
        refuses: rng.random_bool(0.5),
        spares_open: rng.random_bool(0.25),
    }
}

fn link(rng: &mut StdRng) -> Link {
    match rng.random_bool(0.35) {
        true => Link::Dropped,
        false => Link::Barred(barrier(rng)),
    }
}
