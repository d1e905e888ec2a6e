//! Uploads and sweeps of files, among moves, restores, pins, a promotion, failures and other clusters
//! on the same store. Every row that is live, or restorable from the first store, a pin or an undo,
//! must have its bytes.

mod administrator;
mod model;
mod plan;
mod site;
mod tests;

use std::{cell::Cell, collections::BTreeMap, rc::Rc, sync::mpsc, time::Duration};

use flower_runtime::config::{BackupSettings, Config, RawSettings};
use flower_store::sabotage::{self, Bug};
use object_store::memory::InMemory;

use crate::{
    bucket::{Bucket, Service},
    entropy,
    node::NodeLimits,
    simulation::{Shape, Simulation},
};
use administrator::Administrator;
use plan::Plan;

const HOST: &str = "administrator";
/// The prefix of the file store in the bucket.
const UPLOADS: &str = "uploads";
/// As in production, it exceeds the time that an upload takes.
const GRACE_MS: u64 = 4_000;
const RETENTION_MS: u64 = 6_000;
const DOWNTIME: Duration = Duration::from_millis(500);

/// How often a run reached each state.
type Coverage = BTreeMap<&'static str, u64>;

/// An error starts with the name of its check.
fn run(plan: &Plan, bug: Option<Bug>) -> Result<Coverage, String> {
    entropy::with_seed(plan.seed, || {
        sabotage::inject(bug);
        let mut sim = Simulation::new(&Shape {
            seed: plan.seed,
            hosts: plan.hosts(),
            limits: NodeLimits::default(),
            latency_ms: 3,
            disk_bytes: 1 << 30,
        });
        drive(&mut sim, plan).map_err(|why| {
            let events = sim.audit.last(80).join("\n");
            format!("{why}\nseed {}, after:\n{events}", plan.seed)
        })?;
        Ok(sabotage::take_reached())
    })
}

fn connect(sim: &Simulation) -> Bucket {
    sim.configure(Some(BackupSettings {
        store: Bucket::location(),
        schedule: "*/4 * * * * *".parse().unwrap(),
        drill_schedule: None,
        retention_ms: RETENTION_MS,
        interval: Duration::from_millis(200),
    }));
    for place in sim.places.values() {
        let given = RawSettings::of([
            ("listen", "127.0.0.1".into()),
            ("files-url", format!("s3://backups/{UPLOADS}")),
            ("files-credentials-dir", "/nonexistent".into()),
            ("files-grace-ms", GRACE_MS.to_string()),
        ]);
        place.controls.serve().files = Config::from_given(&given, "")
            .expect("valid settings")
            .files;
    }
    let rng = sim.seeds.child("bucket").rng();
    let bucket = Bucket::new(InMemory::new(), rng, Service::HEALTHY);
    bucket.install();
    bucket
}

fn drive(sim: &mut Simulation, plan: &Plan) -> Result<(), String> {
    let bucket = connect(sim);
    let (power_cuts, requested) = mpsc::channel();
    let outcome = Rc::new(Cell::new(None));
    sim.spawn(HOST, {
        let audit = sim.audit.clone();
        let bucket = bucket.clone();
        let plan = plan.clone();
        let outcome = outcome.clone();
        async move {
            let administrator = Administrator::new(audit, bucket, power_cuts, &plan);
            outcome.set(Some(administrator.run(&plan.operations).await));
        }
    });
    let hosts = plan.hosts();
    let mut cuts = Vec::<(Duration, String)>::new();
    let mut starts = Vec::new();
    loop {
        sim.step()?;
        bucket.deliver();
        let now = sim.elapsed();
        cuts.extend(requested.try_iter());
        for (_, host) in cuts.extract_if(.., |(at, _)| *at <= now) {
            if sim.places[&host].up {
                sim.crash(&host, true);
                starts.push((now + DOWNTIME, host));
            }
        }
        for (_, host) in starts.extract_if(.., |(at, _)| *at <= now) {
            sim.start(&host);
        }
        if let Some(exit) = hosts.iter().find_map(|host| sim.registry.take_exit(host)) {
            return Err(format!("processes: a node exited: {exit:?}"));
        }
        if let Some(result) = outcome.take() {
            return result;
        }
    }
}
