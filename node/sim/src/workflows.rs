//! Scheduled actions, timers, migrations and tenant restores, in combination with moves, rollbacks,
//! kills and flipped bits. A seed or a test supplies the plan, and every run is checked against the same model.

mod administrator;
mod model;
mod outages;
mod plan;
mod services;
mod tests;

use std::{cell::Cell, collections::BTreeMap, rc::Rc, time::Duration};

use flower_runtime::config::BackupSettings;
use flower_store::sabotage::{self, Fix};
use object_store::memory::InMemory;

use crate::{
    bucket::{Bucket, Service},
    entropy,
    node::NodeLimits,
    simulation::{Shape, Simulation},
};
use administrator::Administrator;
use outages::Outages;
use plan::Plan;
use services::Services;

const HOST: &str = "administrator";
const RUN_LIMIT: Duration = Duration::from_secs(20 * 60);
/// The events that the report of a violation includes.
const SHOWN_EVENTS: usize = 80;

/// How often a run reached each state.
type Coverage = BTreeMap<&'static str, u64>;

/// Runs a plan, with a fix reverted if one is given. An error starts with the name of its checker.
fn run(plan: &Plan, reverted: Option<Fix>) -> Result<Coverage, String> {
    entropy::with_seed(plan.seed, || {
        sabotage::revert(reverted);
        let groups = [0, 1].map(|group| {
            Vec::from_iter((0..plan.replicas).map(|ordinal| format!("g{group}-{ordinal}")))
        });
        let mut sim = Simulation::new(&Shape {
            seed: plan.seed,
            hosts: groups.concat(),
            limits: NodeLimits::default(),
            latency_ms: 3,
            disk_bytes: 1 << 30,
        });
        match drive(&mut sim, plan, &groups) {
            Ok(()) => Ok(sabotage::take_reached()),
            Err(why) => Err(format!(
                "{why}\nseed {}, at {:?}, after:\n{}",
                plan.seed,
                sim.elapsed(),
                sim.audit.last(SHOWN_EVENTS).join("\n")
            )),
        }
    })
}

/// Connects the nodes to a backup store and to the outside services.
fn connect(sim: &Simulation) -> Services {
    sim.configure(Some(BackupSettings {
        store: Bucket::location(),
        schedule: "0 2 * * *".parse().unwrap(),
        drill_schedule: None,
        retention_ms: 3_600_000,
        interval: Duration::from_millis(200),
    }));
    let rng = sim.seeds.child("bucket").rng();
    Bucket::new(InMemory::new(), rng, Service::HEALTHY).install();
    let services = Services::new(sim.seeds.child("services").rng());
    for (host, place) in &sim.places {
        place.controls.set_external(services.at(host));
    }
    services
}

fn drive(sim: &mut Simulation, plan: &Plan, groups: &[Vec<String>]) -> Result<(), String> {
    let services = connect(sim);
    let outages = Outages::default();
    let outcome = Rc::new(Cell::new(None));
    sim.spawn(HOST, {
        let audit = sim.audit.clone();
        let groups = groups.to_vec();
        let operations = plan.operations.clone();
        let outages = outages.clone();
        let outcome = outcome.clone();
        async move {
            let started = Administrator::start(HOST, audit, &groups, services, outages);
            let result = async { started.await?.run(&operations).await };
            outcome.set(Some(result.await));
        }
    });
    let mut is_done = false;
    while !(is_done && outages.are_over()) {
        sim.step()?;
        outages.apply(sim, groups);
        is_done |= outcome.take().transpose()?.is_some();
        for host in groups.iter().flatten() {
            if let Some(exit) = sim.registry.take_exit(host) {
                return Err(format!("processes: {host} exited: {exit:?}"));
            }
        }
        if sim.elapsed() > RUN_LIMIT {
            return Err("liveness: the run does not end".into());
        }
    }
    for mut hosts in groups.iter().cloned() {
        let is_damaged = |host: &String| {
            let node = sim.registry.consensus(host);
            node.is_some_and(|node| node.view().damage().is_some())
        };
        if hosts.iter().any(is_damaged) {
            sabotage::reach("member damaged");
        }
        hosts.retain(|host| !outages.has_damaged(host));
        sim.same_state(&hosts);
    }
    Ok(())
}
