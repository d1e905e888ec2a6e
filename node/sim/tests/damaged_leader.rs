//! A leader with damage in its state file. It must leave mutations to a sound member: without page
//! checksums, one that it ran would store wrong values on the others.

use std::{ops::Range, time::Duration};

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{integrity::Scrub, wire::code};
use flower_load::target::AttemptResult;
use flower_sim::{
    cluster::{Cluster, endpoint},
    entropy,
    node::NodeLimits,
    simulation::{Shape, Simulation},
};
use flower_store::FileName;
use serde_json::{Value, json};

/// Part of the first register's name, and of no other record.
const MARK: &str = "q7Zx1KpW9mVb";

fn hosts() -> Vec<String> {
    ["a", "b", "c"].map(Into::into).to_vec()
}

fn put(serial: u64) -> Value {
    let key = if serial == 0 { MARK } else { "other" };
    json!({ "key": key, "serial": serial })
}

fn write(sim: &mut Simulation, serials: Range<u64>) {
    sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        for serial in serials {
            let key = format!("key-{serial}");
            cluster.write(&hosts(), "put", &key, &put(serial)).await;
        }
    });
}

fn serves(sim: &Simulation, host: &str) -> bool {
    let service = sim.registry.live(host).and_then(|live| live.service);
    service.is_some_and(|one| one.group.takes_part().is_ok())
}

fn pass(sim: &mut Simulation, seconds: u64) {
    let end = sim.elapsed() + Duration::from_secs(seconds);
    sim.until("time passes", |sim| (sim.elapsed() > end).then_some(()));
}

/// Forms a group with some rows on disk, and returns its hosts, the leader first.
fn start(seed: u64, limits: NodeLimits) -> (Simulation, [String; 3]) {
    let mut sim = Simulation::new(&Shape {
        seed,
        hosts: hosts(),
        limits,
        latency_ms: 3,
        disk_bytes: 1 << 30,
    });
    sim.script(|name, audit| async move { Cluster::new(&name, &audit).form(&hosts()).await });
    write(&mut sim, 0..5);
    pass(&mut sim, 2);
    let leader = sim.until("there is one leader", Simulation::leader);
    let mut order = hosts();
    order.sort_by_key(|host| *host != leader);
    (sim, order.try_into().unwrap())
}

/// Flips a bit in each copy of the first register.
fn flip(sim: &Simulation, host: &str) {
    let disk = &sim.places[host].disk;
    let file = disk.contents(FileName::State).unwrap();
    for at in (0..file.len()).filter(|at| file[*at..].starts_with(MARK.as_bytes())) {
        disk.flip(FileName::State, 8 * at as u64);
    }
}

/// Flips those bits, and has a scrub find that.
fn damage(sim: &mut Simulation, host: &str) {
    flip(sim, host);
    let (at, member) = (endpoint(host), sim.node(host).member.unwrap());
    sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        requests::Scrub
            .send(cluster.admin(), &at, &Scrub { member })
            .await
            .unwrap();
    });
    let node = sim.node(host).consensus.unwrap();
    sim.until("it finds the damage", |_| node.view().damage().map(drop));
}

#[test]
fn the_call_that_finds_the_damage_succeeds_when_it_is_retried() {
    entropy::with_seed(1, || {
        let uncached = NodeLimits {
            page_cache_bytes: 0,
            ..NodeLimits::default()
        };
        let (mut sim, [leader, follower, _]) = start(1, uncached);
        flip(&sim, &leader);
        let (first, retried) = sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            let first = cluster.mutate(&follower, "put", "again", &put(0)).await;
            let retried = cluster.write(&[follower], "put", "again", &put(0)).await;
            (first, retried)
        });
        let AttemptResult::Problem(problem) = first else {
            panic!("the call did not read the damaged page: {first:?}");
        };
        assert_eq!(problem.code, code::STORAGE_DAMAGED);
        assert!(problem.retryable);
        assert_eq!(retried, (json!(2), false));
    });
}

#[test]
fn after_winning_an_election_it_serves_nothing_and_hands_over() {
    for seed in 1..=4 {
        entropy::with_seed(seed, move || {
            let (mut sim, [leader, damaged, sound]) = start(seed, NodeLimits::default());
            damage(&mut sim, &damaged);
            // It wins, because its log is the longer one.
            sim.crash(&sound, false);
            write(&mut sim, 5..10);
            sim.crash(&leader, false);
            sim.start(&sound);
            let node = sim.node(&damaged).consensus.unwrap();
            sim.until("it is elected", |_| node.elected());
            let elected = sim.elapsed();
            sim.until("the sound member leads", |sim| {
                assert!(!serves(sim, &damaged), "seed {seed}");
                sim.leader().filter(|host| *host == sound)
            });
            let took = sim.elapsed() - elected;
            assert!(took < Duration::from_millis(500), "seed {seed}: {took:?}");
        });
    }
}

#[test]
fn a_mutation_that_waits_for_a_quorum_runs_on_the_member_that_returns() {
    entropy::with_seed(1, || {
        let (mut sim, [damaged, sound, other]) = start(1, NodeLimits::default());
        sim.crash(&sound, false);
        sim.crash(&other, false);
        pass(&mut sim, 3);
        damage(&mut sim, &damaged);
        pass(&mut sim, 4);
        assert!(serves(&sim, &damaged));

        let node = sim.node(&damaged).consensus.unwrap();
        let revision = node.report().positions.revision;
        let cluster = Cluster::new("caller", &sim.audit);
        sim.spawn("caller", async move {
            cluster.write(&hosts(), "put", "key-5", &put(5)).await;
        });
        pass(&mut sim, 1);
        sim.start(&sound);
        sim.until("the mutation is applied", |_| {
            (node.report().positions.revision > revision).then_some(())
        });
        let author = node.view().applied().unwrap().leader;
        assert_eq!(author, sim.node(&sound).member.unwrap().0);
    });
}
