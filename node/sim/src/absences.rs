//! Absences of any length on volumes of any fullness, in a group that the operator manages.
//!
//! Retained log never brings a member below its reserve, and is given back. Once the absent member
//! has returned, the group regains its three voters with every acknowledged write.

use std::{cell::Cell, ops::Range, rc::Rc, time::Duration};

use flower_api::{
    limits::{KIB, MIB},
    report::{Report, catch_up::Method},
};
use flower_store::{Disk, FileName};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::json;

use crate::{
    cluster::Cluster,
    entropy,
    kube::Kube,
    kubelet,
    managed::{self, DISK_BYTES, hosts},
    node::NodeLimits,
    simulation::Simulation,
    whole::{is_same, is_whole},
};

/// `put` writes a row of 20 KiB, and counts its writes.
const APP: &str = r#"
import { mutation, query, t, table } from "@flower/sdk";
table("rows", { key: t.int(), writes: t.int(), text: t.text(30000) }, { indexes: { byKey: ["key"] } });
export const put = mutation({ args: { key: t.int() } }, (tx, { key }) => {
  const text = Math.random().toString(36).slice(2, 12).padEnd(10, "x").repeat(2048);
  const row = tx.rows.byKey.range({ key }).first();
  if (row) tx.rows.patch(row.id, { writes: row.writes + 1, text });
  else tx.rows.insert({ key, writes: 1, text });
});
export const writes = query((db) => db.rows.range().all().reduce((sum, row) => sum + row.writes, 0));
"#;
/// The rows in the database. Members retain the log of about twice as many writes.
const ROWS: u64 = 150;
const RESERVE: u64 = 64 * MIB;
/// The size of the log's file after it has been given back.
const SMALL_FILE: u64 = 3 * MIB;
const AMPLE: u64 = 500 * MIB;

#[derive(Debug, Clone, Copy)]
struct Absence {
    /// The writes that the member misses.
    writes: u64,
    /// The free space of the others.
    free_bytes: u64,
    /// The member's own free space when it returns.
    own_free_bytes: u64,
    /// Whether the leader is restarted after half of the writes, and again before the return.
    changes_leader: bool,
}

const SHORT: Absence = Absence {
    writes: 200,
    free_bytes: AMPLE,
    own_free_bytes: AMPLE,
    changes_leader: false,
};

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Replay,
    Snapshot,
    Replacement,
}

struct Run {
    sim: Simulation,
    kube: Kube,
    acknowledged: Rc<Cell<u64>>,
    absent: String,
}

impl Run {
    fn until(&mut self, goal: &str, is_met: impl Fn(&Self) -> bool) -> Result<(), String> {
        let limit = self.sim.elapsed() + Duration::from_secs(400);
        while !is_met(self) {
            managed::advance(&mut self.sim, &self.kube)?;
            for host in self.others() {
                // The margin shows that the log gave way well before writes would stop.
                let free = self.sim.places[&host].disk.space().unwrap().free;
                if free < RESERVE + RESERVE / 2 {
                    return Err(format!("{host} has only {free} bytes free"));
                }
            }
            if self.sim.elapsed() > limit {
                return Err(format!("never: {goal}"));
            }
        }
        Ok(())
    }

    fn others(&self) -> Vec<String> {
        hosts()
            .into_iter()
            .filter(|host| *host != self.absent)
            .collect()
    }

    fn write(&mut self, count: u64) -> Result<(), String> {
        let first = self.acknowledged.get();
        let name = format!("client{first}");
        let cluster = Cluster::new(&name, &self.sim.audit);
        let serials = first..first + count;
        let writes = client(cluster, self.others(), serials, self.acknowledged.clone());
        self.sim.spawn(&name, writes);
        self.until("the writes are acknowledged", |run| {
            run.acknowledged.get() == first + count
        })
    }

    fn leave_free(&self, host: &str, bytes: u64) {
        let disk = &self.sim.places[host].disk;
        disk.set_ballast(DISK_BYTES - disk.used() - bytes);
    }

    fn report(&mut self, host: String) -> Report {
        self.sim.script(|name, audit| async move {
            Cluster::new(&name, &audit).report(&host, |_| true).await
        })
    }

    fn leader(&mut self) -> Result<String, String> {
        self.until("there is a leader", |run| run.sim.leader().is_some())?;
        Ok(self.sim.leader().unwrap())
    }

    /// Writes during the absence, and returns the method that the leader then announces.
    fn miss(&mut self, absence: Absence) -> Result<Option<Method>, String> {
        for _ in 0..2 {
            self.write(absence.writes / 2)?;
            if absence.changes_leader {
                let leader = self.leader()?;
                self.sim.crash(&leader, true);
            }
        }
        let settled = self.sim.elapsed() + Duration::from_secs(6);
        self.until("time passes", |run| run.sim.elapsed() >= settled)?;
        let leader = self.leader()?;
        let followers = self.report(leader).catch_up.unwrap().followers;
        Ok(followers.first().map(|follower| follower.method))
    }

    fn check_recovery(&mut self) -> Result<(), String> {
        self.until("the group regains its voters", |run| {
            is_whole(&run.sim, &run.kube) && is_same(&run.sim)
        })?;
        self.until("the space is given back", |run| {
            run.others().iter().all(|host| {
                let bytes = run.sim.places[host].disk.allocated(FileName::Log);
                bytes.is_ok_and(|bytes| bytes < SMALL_FILE)
            })
        })?;
        let stored = self.sim.script(|name, audit| async move {
            Cluster::new(&name, &audit)
                .read(&hosts(), "writes", "fresh", &json!({}))
                .await
        });
        match stored == self.acknowledged.get() {
            true => Ok(()),
            false => Err(format!(
                "{stored} of {} writes are stored",
                self.acknowledged.get()
            )),
        }
    }
}

async fn client(
    cluster: Cluster,
    hosts: Vec<String>,
    serials: Range<u64>,
    acknowledged: Rc<Cell<u64>>,
) {
    for serial in serials {
        let args = json!({ "key": serial % ROWS });
        cluster
            .write(&hosts, "put", &format!("key-{serial}"), &args)
            .await;
        acknowledged.set(serial + 1);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn scenario(seed: u64, absence: Absence) -> Result<Outcome, String> {
    let limits = NodeLimits {
        snapshot_after_log_bytes: 384 * KIB,
        checkpoint_bytes: 256 * KIB,
        ..NodeLimits::default()
    };
    let (sim, kube) = managed::start(seed, limits, APP);
    let ordinal = (seed % 3) as u32;
    let absent = hosts().remove(ordinal as usize);
    let mut run = Run {
        sim,
        kube,
        acknowledged: Rc::default(),
        absent: absent.clone(),
    };
    run.until("the group forms", |run| is_whole(&run.sim, &run.kube))?;
    run.write(ROWS)?;
    let volumes = run.sim.places[&absent].volumes;
    run.sim.crash(&absent, true);
    kubelet::delay(&run.kube, ordinal, Duration::MAX);
    for host in run.others() {
        run.leave_free(&host, absence.free_bytes);
    }
    let announced = run.miss(absence)?;
    run.leave_free(&absent, absence.own_free_bytes);
    kubelet::delay(&run.kube, ordinal, Duration::ZERO);
    run.check_recovery()?;
    let outcome = match run.report(absent.clone()).images_received {
        _ if run.sim.places[&absent].volumes > volumes => Outcome::Replacement,
        0 => Outcome::Replay,
        _ => Outcome::Snapshot,
    };
    // A restarted leader cannot know how far an absent member had come.
    let is_right = (announced == Some(Method::Snapshot)) == (outcome != Outcome::Replay);
    match is_right || absence.changes_leader {
        true => Ok(outcome),
        false => Err(format!(
            "{announced:?} was announced, but it was {outcome:?}"
        )),
    }
}

fn play(seed: u64, absence: Absence) -> Result<Outcome, String> {
    entropy::with_seed(seed, move || scenario(seed, absence))
}

#[test]
fn a_member_replays_what_it_missed_even_from_a_new_leader() {
    let absence = Absence {
        changes_leader: true,
        ..SHORT
    };
    assert_eq!(play(1, absence), Ok(Outcome::Replay));
}

#[test]
fn retained_log_gives_way_on_a_filling_volume() {
    let absence = Absence {
        free_bytes: 2 * RESERVE + 7 * MIB,
        ..SHORT
    };
    assert_eq!(play(2, absence), Ok(Outcome::Snapshot));
}

#[test]
fn a_member_without_space_for_its_snapshot_is_replaced() {
    let absence = Absence {
        writes: 400,
        own_free_bytes: RESERVE,
        ..SHORT
    };
    assert_eq!(play(3, absence), Ok(Outcome::Replacement));
}

mod searches {
    use super::*;

    #[test]
    #[ignore = "a search; `cargo e2e test --part injected-bugs` runs it"]
    fn every_absence_ends_with_three_voters() {
        let first = std::env::var("ABSENCE_FIRST_SEED").map_or(4, |seed| seed.parse().unwrap());
        for seed in first..first + 20 {
            let rng = &mut StdRng::seed_from_u64(seed);
            let mut free =
                |tight: Range<u64>| *[rng.random_range(tight), AMPLE].choose(rng).unwrap();
            let absence = Absence {
                free_bytes: free(2 * RESERVE - 16 * MIB..2 * RESERVE + 24 * MIB),
                own_free_bytes: free(RESERVE / 2..RESERVE + 8 * MIB),
                writes: rng.random_range(2..700),
                changes_leader: rng.random(),
            };
            let outcome = play(seed, absence);
            println!("seed {seed}: {absence:?}: {outcome:?}");
            assert!(outcome.is_ok(), "ABSENCE_FIRST_SEED={seed}: {outcome:?}");
        }
    }
}
