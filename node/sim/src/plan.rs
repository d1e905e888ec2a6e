//! Derives a run's plan from its seed: the cluster, the workload, and the faults with their times.
//! Pure. The plan is printed when a run fails.

use std::fmt;

use flower_runtime::env::SeedTree;
use rand::{RngExt, rngs::StdRng, seq::SliceRandom};

use flower_load::workload::Workload;

use crate::{
    fault::{Fault, FaultTarget},
    node::NodeLimits,
    scenes::{THEMES, themed},
};

/// Maximum number of nodes in a run.
pub const NODES_MAX: u32 = 5;

/// Everything that a seed determines in advance.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// Initial `spec.replicas`.
    pub replicas: u32,
    /// Settings of nodes.
    pub limits: NodeLimits,
    /// Largest delay of a message, milliseconds.
    pub latency_ms: u64,
    /// Size of each volume.
    pub disk_bytes: u64,
    /// The client workload.
    pub workload: Workload,
    /// Faults, with their times since the clients started.
    pub faults: Vec<(u64, Fault)>,
    /// When the last fault ends, in milliseconds.
    pub ends_ms: u64,
}

impl Plan {
    /// The plan for a seed, with about `seconds` of simulated load under faults.
    pub fn from_seed(seed: u64, seconds: u64) -> Self {
        let seeds = SeedTree::from_number(seed).child("plan");
        let rng = &mut seeds.rng();
        let replicas = *pick(rng, &[3, 3, 3, 3, 5, 1]);
        let mut limits = NodeLimits {
            snapshot_after_log_bytes: *pick(rng, &[8 << 10, 32 << 10, 256 << 10]),
            checkpoint_bytes: *pick(rng, &[4 << 10, 32 << 10, 1 << 20]),
            checkpoint_ms: *pick(rng, &[50, 300, 1_000, 5_000]),
            page_cache_bytes: *pick(rng, &[1 << 20, 4 << 20]),
            log_tail_bytes: *pick(rng, &[4 << 10, 64 << 10, 1 << 20]),
            // A run writes too little to exceed the retention, so the others exercise snapshots.
            retains_log: seeds.child("retention").rng().random_bool(0.5),
            ..NodeLimits::default()
        };
        if seeds.child("cold").rng().random_bool(0.25) {
            limits.page_cache_bytes = crate::node::COLD_CACHE_BYTES;
        }
        let workload = Workload {
            clients: rng.random_range(2..=6),
            watchers: rng.random_range(1..=2),
            keys: rng.random_range(1..=6),
            lists: rng.random_range(1..=3),
            accounts: rng.random_range(2..=5),
            think_ms: *pick(rng, &[2, 60, 200]),
            tries: *pick(rng, &[1, 4, 20]),
            writes: *pick(rng, &[30, 50, 80]),
            append_until: u64::MAX,
        };
        let latency_ms = *pick(rng, &[1, 3, 10, 40]);
        let (mut faults, ends_ms) = faults(rng, replicas, seconds * 1_000);
        faults.splice(0..0, interrupt_snapshot(seed));
        Self {
            seed,
            replicas,
            limits,
            latency_ms,
            disk_bytes: 1 << 30,
            workload,
            faults,
            ends_ms,
        }
    }

    /// The highest replica count in the plan.
    pub fn most_replicas(&self) -> u32 {
        let requested = self.faults.iter().filter_map(|(_, fault)| match fault {
            Fault::Scale { replicas } => Some(*replicas),
            _ => None,
        });
        requested.fold(self.replicas, u32::max)
    }
}

/// Picks a random element.
pub fn pick<'a, T>(rng: &mut StdRng, from: &'a [T]) -> &'a T {
    &from[rng.random_range(0..from.len())]
}

fn faults(rng: &mut StdRng, replicas: u32, end_ms: u64) -> (Vec<(u64, Fault)>, u64) {
    if rng.random_bool(0.6) {
        let theme = rng.random_range(0..THEMES);
        return (themed(rng, theme, replicas, end_ms), end_ms);
    }
    // A run has many faults of a few kinds. One of every kind would hide bugs that only repeated
    // faults reveal.
    let mut kinds: Vec<u32> = (0..KINDS).collect();
    kinds.shuffle(rng);
    kinds.truncate(rng.random_range(2..=6));
    let pace = *pick(rng, &[400, 1_500, 4_000]);
    let (mut at, mut all) = (500, Vec::new());
    while at < end_ms {
        let kind = *pick(rng, &kinds);
        all.push((at, fault(rng, kind, replicas)));
        at += rng.random_range(pace / 4..=pace * 2);
    }
    (all, end_ms)
}

/// Interrupts the first snapshot transfer in half of the runs. It uses a separate random stream, so
/// runs without snapshots are unaffected.
fn interrupt_snapshot(seed: u64) -> Option<(u64, Fault)> {
    let rng = &mut SeedTree::from_number(seed).child("image").rng();
    let sender = rng.random_bool(0.5);
    let ms = *pick(rng, &[0, 300, 3_000]);
    let cut = rng.random_bool(0.5);
    cut.then_some((0, Fault::CutImage { sender, ms }))
}

const KINDS: u32 = 22;

fn fault(rng: &mut StdRng, kind: u32, replicas: u32) -> Fault {
    let target = match rng.random_range(0..5) {
        0 | 1 => FaultTarget::Leader,
        2 => FaultTarget::Follower,
        _ => FaultTarget::Node(rng.random_range(0..replicas)),
    };
    let ms = *pick(rng, &[50, 300, 1_200, 3_000, 8_000]);
    match kind {
        0 | 1 => Fault::Isolate {
            target,
            wholly: rng.random_bool(0.5),
            ms,
        },
        2 => Fault::OneWay {
            target,
            deaf: rng.random_bool(0.5),
            ms,
        },
        3 => Fault::Pair {
            a: rng.random_range(0..replicas),
            b: rng.random_range(0..replicas),
            ms,
        },
        4 => Fault::Delay {
            latency_ms: *pick(rng, &[20, 100, 400]),
            ms,
        },
        5 | 6 => Fault::Crash {
            target,
            power: rng.random_bool(0.7),
            ms,
        },
        7 => Fault::Blackout { ms },
        8 => Fault::Restart { target },
        9 => Fault::Pause { target, ms },
        10 => Fault::SlowDisk {
            target,
            by_ms: *pick(rng, &[10, 80, 600]),
            ms,
        },
        11 => Fault::FullDisk { target, ms },
        12 => Fault::BadDisk { target },
        13 | 14 => Fault::Wipe {
            target,
            ms,
            then_leader: rng.random_bool(0.5),
        },
        15 => match rng.random_range(0..3) {
            0 => Fault::Rot { target },
            _ => Fault::Clock {
                target,
                by_ms: rng.random_range(-4_000_000..=4_000_000),
            },
        },
        16 => Fault::Scale {
            replicas: match replicas {
                1 => *pick(rng, &[1, 3]),
                _ => *pick(rng, &[3, 5]),
            },
        },
        17 => Fault::Rollout,
        18 => Fault::OperatorDies,
        19 => Fault::Deploy {
            number: rng.random_range(0..1_000),
        },
        20 => Fault::Loss {
            of_10_000: *pick(rng, &[5, 50]),
            ms,
        },
        _ => Fault::StaleCall,
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "seed {}: {} replicas, latency up to {} ms, volumes of {} MiB",
            self.seed,
            self.replicas,
            self.latency_ms,
            self.disk_bytes >> 20
        )?;
        writeln!(f, "  {:?}", self.limits)?;
        writeln!(f, "  {:?}", self.workload)?;
        for (at, fault) in &self.faults {
            writeln!(f, "  {:>7.3} s {fault:?}", *at as f64 / 1_000.0)?;
        }
        write!(f, "  {:>7.3} s heal", self.ends_ms as f64 / 1_000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_has_one_plan_and_all_kinds_of_faults_occur() {
        let text = |seed| Plan::from_seed(seed, 20).to_string();
        assert_eq!(text(7), text(7));
        assert_ne!(text(7), text(8));
        let all: String = (0..300).map(text).collect();
        for kind in [
            "Isolate",
            "OneWay",
            "Pair",
            "Delay",
            "Crash",
            "Blackout",
            "Restart",
            "Pause",
            "SlowDisk",
            "SlowLog",
            "Usurp",
            "CutImage",
            "Drift",
            "FullDisk",
            "BadDisk",
            "Wipe",
            "Rot",
            "Clock",
            "Scale",
            "Rollout",
            "OperatorDies",
            "StaleCall",
            "Deploy",
        ] {
            assert!(all.contains(kind), "{kind}");
        }
    }
}
