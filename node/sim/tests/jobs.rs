//! Timers and leases under power cuts, partitions and clock steps, which begin while the feature
//! level is being raised. `JOB_SEEDS=N` runs more seeds, from `JOB_FIRST_SEED`.

mod expiry;
mod tenants;

use std::{cell::Cell, rc::Rc, time::Duration};

use flower_api::admin::Deploy;
use flower_api::request::Request;
use flower_api::requests;
use flower_load::target::AttemptResult;
use flower_sim::{
    check::jobs::{Event, violation},
    cluster::{Cluster, endpoint, preconditions},
    entropy,
    node::NodeLimits,
    stage::{HOSTS, Stage, hosts},
};
use rand::{RngExt, rngs::StdRng};
use serde_json::json;

const APP: &str = include_str!("../../tests/jobs/app.js");
const JOBS: u64 = 150;

async fn sleep(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

async fn deploy(cluster: &Cluster) {
    loop {
        let (leader, report) = cluster.leader(&hosts()).await;
        let call = Deploy {
            fence: preconditions(&report),
            source: APP.into(),
            managed_by: None,
        };
        if requests::Deploy
            .send(cluster.admin(), &endpoint(&leader), &call)
            .await
            .is_ok()
        {
            return;
        }
        sleep(100).await;
    }
}

/// Sets timers three at a time, and races a cancellation against one of them.
async fn produce(cluster: &Cluster, mut rng: StdRng) {
    for n in (0..JOBS).step_by(3) {
        let args = json!({"from": n, "to": n + 3, "afterMs": rng.random_range(0..400)});
        cluster
            .write(&hosts(), "start", &format!("start-{n}"), &args)
            .await;
        sleep(rng.random_range(0..300)).await;
        cluster
            .write(
                &hosts(),
                "cancel",
                &format!("cancel-{n}"),
                &json!({ "n": n }),
            )
            .await;
    }
}

/// Claims messages, and sometimes abandons, releases, extends or outlives the lease.
async fn consume(cluster: Cluster, mut rng: StdRng, stale: Rc<Cell<u64>>) {
    loop {
        sleep(50).await;
        let (host, key) = (
            HOSTS[rng.random_range(0..3)],
            rng.random::<u64>().to_string(),
        );
        let claim = cluster
            .mutate(host, "claim", &key, &json!({"leaseMs": 300}))
            .await;
        let args = match claim {
            AttemptResult::Result { value, .. } if value[0].is_object() => {
                json!({"lease": value[0]["lease"]})
            }
            _ => continue,
        };
        let (first, last) = (format!("{key}-1"), format!("{key}-2"));
        match rng.random_range(0..10) {
            0 => continue,
            1 => drop(cluster.mutate(host, "mail.release", &first, &args).await),
            2 => drop(cluster.mutate(host, "mail.extend", &first, &args).await),
            3 | 4 => sleep(rng.random_range(250..600)).await,
            _ => {}
        }
        if let AttemptResult::Problem(problem) = cluster.mutate(host, "finish", &last, &args).await
        {
            assert!(
                problem.retryable || problem.code == "stale-lease",
                "{problem}"
            );
            stale.set(stale.get() + u64::from(!problem.retryable));
        }
    }
}

fn pass(stage: &mut Stage, ms: u64) {
    stage.pass(Duration::from_millis(ms), |_| false).unwrap();
}

fn inject_fault(stage: &mut Stage, rng: &mut StdRng) {
    let leader = stage.leader();
    let others: Vec<&str> = HOSTS.into_iter().filter(|host| *host != leader).collect();
    match rng.random_range(0..5) {
        0 => stage.cut(&leader, &others),
        1 => stage.sim.places[&leader]
            .controls
            .set_wall(rng.random_range(-2_000..2_000)),
        2 => HOSTS.iter().for_each(|host| stage.sim.crash(host, true)),
        _ => stage.sim.crash(&leader, rng.random()),
    }
    pass(stage, rng.random_range(100..2_000));
    stage.reach(&leader, &others);
    HOSTS.iter().for_each(|host| stage.sim.start(host));
    pass(stage, rng.random_range(1_000..3_000));
}

/// All events, once they are complete or two minutes have passed.
async fn settled_events(cluster: &Cluster) -> Vec<Event> {
    let mut events = Vec::new();
    for _ in 0..120 {
        let rows = cluster.read(&hosts(), "events", "fresh", &json!({})).await;
        events = serde_json::from_value(rows).unwrap();
        if violation(&events, JOBS).is_none() {
            break;
        }
        sleep(1_000).await;
    }
    events
}

fn seeds() -> std::ops::Range<u64> {
    let setting = |name| std::env::var(name).map_or(1, |n| n.parse().unwrap());
    let first = setting("JOB_FIRST_SEED");
    first..first + setting("JOB_SEEDS")
}

fn simulate(seed: u64) -> Vec<Event> {
    let mut stage = Stage::with(seed, NodeLimits::small_log());
    let (produced, stale) = (Rc::new(Cell::new(false)), Rc::new(Cell::new(0)));
    for name in ["producer", "worker1", "worker2", "worker3"] {
        let (audit, rng) = (stage.sim.audit.clone(), stage.sim.seeds.child(name).rng());
        let (produced, stale) = (produced.clone(), stale.clone());
        stage.sim.spawn(name, async move {
            let cluster = Cluster::new(name, &audit);
            if name != "producer" {
                return consume(cluster, rng, stale).await;
            }
            deploy(&cluster).await;
            produce(&cluster, rng).await;
            produced.set(true);
        });
    }
    let mut rng = stage.sim.seeds.child("faults").rng();
    pass(&mut stage, rng.random_range(10..150));
    for _ in 0..20 {
        if !produced.get() {
            inject_fault(&mut stage, &mut rng);
        }
    }
    let events = stage
        .sim
        .script(|name, audit| async move { settled_events(&Cluster::new(&name, &audit)).await });
    stage.sim.same_state(&hosts());
    assert!(stale.get() > 0, "seed {seed} never used a stale lease");
    events
}

/// Runs one seed and checks its events.
pub fn assert_jobs_take_effect_once(seed: u64) {
    let events = entropy::with_seed(seed, move || simulate(seed));
    assert_eq!(violation(&events, JOBS), None, "seed {seed}");

    // The checker must notice a lost event, a repeated event and a stale token.
    let at = |kind| events.iter().position(|event| event.kind == kind).unwrap();
    let [mut lost, mut repeated, mut stale] = [(); 3].map(|()| events.clone());
    lost.remove(at("finished"));
    repeated.insert(0, events[at("fired")].clone());
    stale[at("finished")].token = Some(0);
    assert!(
        [lost, repeated, stale]
            .iter()
            .all(|bad| violation(bad, JOBS).is_some())
    );
}

#[test]
fn every_job_takes_effect_once() {
    seeds().for_each(assert_jobs_take_effect_once);
}
