//! Flipped bits in the state files of a group that the operator manages, among kills and power cuts.
//!
//! No member may return a wrong value or exit, and writes must go on. One damaged member is
//! replaced. With two, nothing is deleted.

use std::{cell::RefCell, rc::Rc, time::Duration};

use flower_store::{
    FileName,
    sabotage::{self, Fix},
};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    APP,
    cluster::Cluster,
    entropy,
    kube::Kube,
    managed::{self, hosts},
    node::NodeLimits,
    simulation::Simulation,
    whole::is_whole,
};

const PAGE: usize = 4_096;
/// The writes before the first flip, and in all.
const WRITES: (u64, u64) = (150, 190);

#[derive(Default)]
struct History {
    acknowledged: u64,
    violation: Option<String>,
}

struct Run {
    sim: Simulation,
    kube: Kube,
    rng: StdRng,
    history: Rc<RefCell<History>>,
}

/// A register whose name is long and unlike the others, so that few fit in a page.
fn register(serial: u64) -> String {
    let noise = (u128::from(serial) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    format!("{serial:03}-{noise:032x}")
}

/// Sets a new register with each write, and reads all of them from every member in between.
async fn client(cluster: Cluster, history: Rc<RefCell<History>>, serials: std::ops::Range<u64>) {
    for serial in serials {
        let args = json!({ "key": register(serial), "serial": serial });
        let key = format!("key-{serial}");
        cluster.write(&hosts(), "put", &key, &args).await;
        history.borrow_mut().acknowledged = serial + 1;
        if serial < WRITES.0 {
            continue;
        }
        let expected: Value = (0..=serial).map(|n| json!([register(n), n, 1])).collect();
        for host in hosts() {
            if let Ok((value, _)) = cluster.query(&host, "snapshot", "fresh", &json!({})).await
                && value["registers"] != expected
            {
                history.borrow_mut().violation = Some(format!("{host} returned wrong rows"));
            }
        }
        sleep(Duration::from_millis(200)).await;
    }
}

impl Run {
    fn new(seed: u64) -> Self {
        let limits = NodeLimits {
            page_cache_bytes: 16 << 10,
            ..NodeLimits::small_log()
        };
        let (sim, kube) = managed::start(seed, limits, APP);
        Self {
            rng: sim.seeds.child("flips").rng(),
            sim,
            kube,
            history: Rc::default(),
        }
    }

    /// Advances until `met`, for at most a minute.
    fn until(&mut self, what: &str, met: impl Fn(&Self) -> bool) -> Result<(), String> {
        let limit = self.sim.elapsed() + Duration::from_secs(60);
        while !met(self) {
            managed::advance(&mut self.sim, &self.kube)?;
            if let Some(why) = self.history.borrow_mut().violation.take() {
                return Err(why);
            }
            if self.sim.elapsed() > limit {
                return Err(format!("never: {what}"));
            }
        }
        Ok(())
    }

    fn pass(&mut self, time: Duration) -> Result<(), String> {
        let end = self.sim.elapsed() + time;
        self.until("time passes", |run| run.sim.elapsed() >= end)
    }

    fn begin_writing(&mut self, serials: std::ops::Range<u64>) {
        let name = format!("client{}", serials.start);
        let cluster = Cluster::new(&name, &self.sim.audit);
        (self.sim).spawn(&name, client(cluster, self.history.clone(), serials));
    }

    fn written(&mut self, count: u64) -> Result<(), String> {
        self.until("the writes are acknowledged", |run| {
            run.history.borrow().acknowledged >= count
        })
    }

    /// Flips a bit in every copy of one of the older registers, whose pages no write replaces.
    fn flip(&mut self, host: &str) {
        let name = register(self.rng.random_range(20..WRITES.0 / 2));
        let disk = &self.sim.places[host].disk;
        let file = disk.contents(FileName::State).expect("a state file");
        let text = &name.as_bytes()[12..24];
        let places = (PAGE..file.len() - text.len()).filter(|at| file[*at..].starts_with(text));
        for at in places {
            disk.flip(FileName::State, 8 * at as u64 + self.rng.random_range(0..3));
        }
    }

    fn is_damaged(&self, host: &str) -> bool {
        let node = self.sim.registry.consensus(host);
        node.is_some_and(|node| node.view().damage().is_some())
    }

    fn volumes(&self) -> Vec<u64> {
        let places = hosts().into_iter().map(|host| &self.sim.places[&host]);
        places.map(|place| place.volumes).collect()
    }
}

fn scenario(seed: u64, victims: usize) -> Result<(), String> {
    let mut run = Run::new(seed);
    run.until("the group forms", |run| is_whole(&run.sim, &run.kube))?;
    run.begin_writing(0..WRITES.0);
    run.written(WRITES.0)?;
    run.pass(Duration::from_secs(2))?;
    let (before, leader) = (run.volumes(), run.sim.leader().ok_or("no leader")?);
    let mut order = hosts();
    order.sort_by_key(|host| (*host == leader) == seed.is_multiple_of(2));
    let damaged = &order[..victims];
    for host in damaged {
        run.flip(host);
    }
    run.begin_writing(WRITES.0..WRITES.1);
    for _ in 0..2 {
        let pause = run.rng.random_range(300..2_000);
        run.pass(Duration::from_millis(pause))?;
        let host = order.choose(&mut run.rng).ok_or("no host")?;
        run.sim.crash(host, run.rng.random());
    }
    run.written(WRITES.1)?;
    if victims == 1 {
        run.until("the damaged member is replaced", |run| {
            run.volumes() != before && is_whole(&run.sim, &run.kube)
        })?;
    } else {
        run.until("the sound member leads", |run| {
            damaged.iter().all(|host| run.is_damaged(host))
                && run.sim.leader().as_ref() == order.last()
        })?;
        run.pass(Duration::from_secs(10))?;
    }
    let is_replaced = |host: &String| u64::from(victims == 1 && damaged.contains(host));
    let expected: Vec<_> = (hosts().iter().zip(&before))
        .map(|(host, volumes)| volumes + is_replaced(host))
        .collect();
    match run.volumes() == expected {
        true => Ok(()),
        false => Err(format!(
            "the volumes are {:?}, not {expected:?}",
            run.volumes()
        )),
    }
}

fn play(seed: u64, victims: usize, reverted: Option<Fix>) -> Result<(), String> {
    entropy::with_seed(seed, move || {
        sabotage::revert(reverted);
        scenario(seed, victims)
    })
}

#[test]
fn one_damaged_member_is_replaced() {
    assert_eq!(play(1, 1, None), Ok(()));
}

#[test]
fn two_damaged_members_keep_their_volumes_and_the_quorum() {
    assert_eq!(play(2, 2, None), Ok(()));
}

mod searches {
    use super::*;

    #[test]
    #[ignore = "a search; `cargo e2e test --part injected-bugs` runs it"]
    fn damage_is_contained_under_many_seeds() {
        for seed in 3..33 {
            assert_eq!(
                play(seed, 1 + (seed / 2 % 2) as usize, None),
                Ok(()),
                "seed {seed}"
            );
        }
    }

    #[test]
    #[ignore = "a search; `cargo e2e test --part injected-bugs` runs it"]
    fn unverified_pages_and_a_damaged_leader_are_caught() {
        let found = |fix, victims| (1..9).find_map(|seed| play(seed, victims, Some(fix)).err());
        let wrong = found(Fix::PagesVerified, 1).expect("the bug is not found");
        assert!(
            wrong.contains("wrong rows") || wrong.contains("exited"),
            "{wrong}"
        );
        let stuck = found(Fix::DamagedMemberWithdraws, 2).expect("the bug is not found");
        assert!(stuck.starts_with("never"), "{stuck}");
    }
}
