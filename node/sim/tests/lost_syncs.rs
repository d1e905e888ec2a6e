//! A disk that acknowledges flushes without performing them and then loses power, so that the
//! member lacks entries that it has acknowledged. Either the node detects this when it opens its
//! data, or the leader's record of its progress reveals it. The member then stops participating,
//! and no acknowledged write is lost.

use std::{collections::BTreeMap, time::Duration};

use flower_api::report::Lifecycle;
use flower_sim::{
    cluster::Cluster,
    entropy,
    node::{Exit, NodeLimits},
    simulation::{Shape, Simulation},
};
use serde_json::json;

const HOSTS: [&str; 3] = ["a", "b", "c"];
const SEEDS: u64 = 16;

fn hosts() -> Vec<String> {
    HOSTS.map(Into::into).to_vec()
}

fn write(sim: &mut Simulation, serials: std::ops::RangeInclusive<u64>) {
    sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        for serial in serials {
            let args = json!({ "key": format!("k{}", serial % 7), "serial": serial });
            let key = format!("key-{serial}");
            cluster.write(&hosts(), "put", &key, &args).await;
        }
    });
}

fn traces(sim: &mut Simulation) -> Vec<u64> {
    sim.script(|name, audit| async move { Cluster::new(&name, &audit).traces(&hosts()).await })
}

/// Waits for the member on `host` to report broken data, restarting its process whenever it exits.
/// Returns `None` if the member serves normally instead.
fn detected(sim: &mut Simulation, host: &str) -> Option<String> {
    let until = sim.elapsed() + Duration::from_secs(30);
    while sim.elapsed() < until {
        sim.step().unwrap();
        if let Some(Exit::Fatal(_)) = sim.registry.take_exit(host) {
            sim.crash(host, false);
            sim.start(host);
        }
        let broken = sim.registry.live(host).and_then(|live| live.broken);
        if broken.is_some() {
            return broken;
        }
    }
    None
}

/// Classifies how the loss was detected.
fn kind(why: Option<&str>) -> &'static str {
    match why {
        None => "it kept everything",
        Some(why) if why.contains("acknowledged the log up to") => "reported by the leader",
        Some(why) if why.contains("synced writes were lost") => "state ahead of the log",
        Some(_) => "damaged files",
    }
}

fn scenario(seed: u64) -> &'static str {
    let mut sim = Simulation::new(&Shape {
        seed,
        hosts: hosts(),
        limits: NodeLimits {
            checkpoint_ms: if seed.is_multiple_of(2) { 50 } else { 60_000 },
            ..NodeLimits::default()
        },
        latency_ms: 3,
        disk_bytes: 1 << 30,
    });
    sim.script(|name, audit| async move { Cluster::new(&name, &audit).form(&hosts()).await });
    write(&mut sim, 1..=15);
    sim.same_state(&hosts());
    let leader = sim.until("there is one leader", |sim| sim.leader());
    let liar = hosts().into_iter().find(|host| *host != leader).unwrap();
    sim.places[&liar].disk.lie_about_syncs(true);
    write(&mut sim, 16..=40);
    sim.same_state(&hosts());
    sim.crash(&liar, true);
    sim.places[&liar].disk.lie_about_syncs(false);
    sim.start(&liar);
    let why = detected(&mut sim, &liar);
    if why.is_some() {
        let host = liar.clone();
        let report = sim.script(|name, audit| async move {
            Cluster::new(&name, &audit).report(&host, |_| true).await
        });
        assert_eq!(report.identity.lifecycle, Lifecycle::Broken);
        assert_eq!(report.identity.broken, why);
        // The others continue, and a new member replaces it.
        write(&mut sim, 41..=50);
        sim.crash(&liar, true);
        sim.wipe(&liar);
        sim.start(&liar);
        let member = sim.node(&liar).member.unwrap();
        let host = liar.clone();
        sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            cluster.add(&hosts(), &host, member).await;
            cluster.promote(&hosts(), member).await;
        });
    } else {
        write(&mut sim, 41..=50);
    }
    sim.same_state(&hosts());
    let all: Vec<u64> = (1..=50).collect();
    assert_eq!(traces(&mut sim), all, "seed {seed}: each exactly once");
    kind(why.as_deref())
}

#[test]
fn a_disk_that_drops_flushes_is_detected() {
    let mut found = BTreeMap::<&str, u64>::new();
    for seed in 1..=SEEDS {
        *found
            .entry(entropy::with_seed(seed, || scenario(seed)))
            .or_default() += 1;
    }
    println!("{found:?}");
    for kind in ["reported by the leader", "damaged files"] {
        assert!(found.contains_key(kind), "{kind}: {found:?}");
    }
}
