//! The part of a run's plan that concerns backups and clock jumps. Pure. It has its own random
//! stream, so it does not change the other faults of a seed.

use std::time::Duration;

use flower_runtime::{config::BackupSettings, env::SeedTree};
use rand::{RngExt, rngs::StdRng};

use crate::{
    bucket::{Bucket, Service},
    clocks::{self, Jump},
    plan::{Plan, pick},
};

/// Something that happens at a planned time.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Event {
    /// The backup store changes its behavior.
    Store(Service),
    /// Wall clocks jump.
    Clock(Jump),
    /// The archive is copied, as if the whole cluster were lost now.
    CopyArchive,
}

/// How a run backs up.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BackupPlan {
    interval_ms: u64,
    snapshot_every_s: u64,
    pub retention_ms: u64,
    drills: bool,
    encrypted: bool,
}

impl BackupPlan {
    pub fn settings(&self, keys_file: String) -> BackupSettings {
        let every = |seconds: u64| {
            format!("*/{seconds} * * * * *")
                .parse()
                .expect("a schedule")
        };
        let mut store = Bucket::location();
        store.keys_file = self.encrypted.then_some(keys_file);
        BackupSettings {
            store,
            schedule: every(self.snapshot_every_s),
            drill_schedule: self.drills.then(|| every(10)),
            retention_ms: self.retention_ms,
            interval: Duration::from_millis(self.interval_ms),
        }
    }
}

/// The settings that a seed determines besides its [`Plan`].
#[derive(Debug, Clone)]
pub(crate) struct Features {
    pub backup: Option<BackupPlan>,
    /// Whether one wrong clock replaces the plan's faults, so that a majority always outvotes it.
    pub outvoted: bool,
    /// Events, with their times since the clients started.
    pub events: Vec<(u64, Event)>,
}

impl Features {
    pub fn of(plan: &Plan) -> Self {
        let rng = &mut SeedTree::from_number(plan.seed).child("features").rng();
        let backup = rng.random_bool(0.7).then(|| BackupPlan {
            interval_ms: *pick(rng, &[200, 500, 2_000]),
            snapshot_every_s: *pick(rng, &[3, 6, 30]),
            retention_ms: *pick(rng, &[4_000, 600_000]),
            drills: rng.random_bool(0.3),
            encrypted: plan.seed % 4 == 2,
        });
        let outvoted = plan.replicas >= 3 && rng.random_bool(0.07);
        let mut events = Vec::new();
        if outvoted || rng.random_bool(0.3) {
            let jumps = clocks::jumps(rng, plan.ends_ms, outvoted).into_iter();
            events.extend(jumps.map(|(at, jump)| (at, Event::Clock(jump))));
        }
        if backup.is_some() {
            events.extend(store_faults(rng, plan.ends_ms));
            events.push((rng.random_range(0..=plan.ends_ms), Event::CopyArchive));
            events.push((plan.ends_ms, Event::CopyArchive));
        }
        events.sort_by_key(|(at, _)| *at);
        Self {
            backup,
            outvoted,
            events,
        }
    }
}

fn store_faults(rng: &mut StdRng, end_ms: u64) -> Vec<(u64, Event)> {
    let (mut at, mut all) = (rng.random_range(0..3_000), Vec::new());
    while at < end_ms {
        let service = Service {
            failures: *pick(rng, &[0, 0, 5, 10, 30, 100]),
            delay_ms: *pick(rng, &[3, 10, 10, 50, 400]),
            late_ms: *pick(rng, &[0, 0, 3_000]),
        };
        all.push((at, Event::Store(service)));
        at += rng.random_range(500..4_000);
    }
    all
}
