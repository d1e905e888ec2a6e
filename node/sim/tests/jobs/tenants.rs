//! Two tenants run the standard workload and the job workload with identical keys, while they
//! move between two groups whose leaders fail. Each history must hold up as that of one database.

use std::{cell::Cell, rc::Rc, sync::atomic::Ordering, time::Duration};

use flower_api::{
    admin::AdminError,
    partitions::path,
    transport::{AdminRequest, AdminTransport, TimeoutClass},
};
use flower_engine::{
    admin::import::is_empty,
    partition::{Partition, catalog::State},
};
use flower_load::{
    check::{FinishedHistory, find_violation},
    last::settle,
    watcher::{self, Watched},
    workload::{Clients, MONEY, Workload},
};
use flower_sim::{
    check::{derived, jobs::violation},
    cluster::{Cluster, endpoint},
    entropy,
    node::{ADMIN, CLIENT, NodeLimits},
    simulation::{Shape, Simulation},
    stage::HOSTS,
};
use rand::{RngExt, rngs::StdRng};
use serde_json::{Value, json};

use super::{APP, JOBS, consume, produce, settled_events, sleep};

const GROUPS: [[&str; 3]; 2] = [HOSTS, ["g1-0", "g1-1", "g1-2"]];
const TENANTS: [&str; 2] = ["a", "ab"];
/// The stages of a move, each of which is interrupted in turn.
const STAGES: [fn(&State) -> bool; 4] = [
    |state| matches!(state, State::Outgoing(_)),
    |state| matches!(state, State::Incoming(1..)),
    |state| matches!(state, State::Frozen(_)),
    |state| matches!(state, State::Committed(..)),
];

fn names(hosts: &[&str]) -> Vec<String> {
    hosts.iter().map(ToString::to_string).collect()
}

async fn post(
    cluster: &Cluster,
    host: &str,
    path: &'static str,
    body: Value,
) -> Result<Value, AdminError> {
    let at = endpoint(host);
    let request = AdminRequest::with(&at, path, TimeoutClass::Long, &body)?;
    cluster.admin().exchange(&at, request).await?.decoded(&at)
}

fn registration() -> Value {
    let node =
        |host| json!({"client": format!("{host}:{CLIENT}"), "admin": format!("{host}:{ADMIN}")});
    let groups = [0, 1].map(|group| json!({"group": group, "nodes": GROUPS[group].map(node)}));
    json!({"fence": {}, "groups": groups})
}

fn source() -> String {
    flower_sim::APP.to_owned()
        + &APP.replace("mutation, query, queue, t, table, timer", "queue, timer")
}

async fn form(cluster: Cluster) {
    for hosts in GROUPS {
        cluster.form(&names(&hosts)).await;
    }
    for (path, body) in [
        (path::GROUPS, registration()),
        (path::PARTITIONS, json!({"name": TENANTS[0]})),
        (
            flower_api::admin::path::DEPLOY,
            json!({"fence": {}, "source": source()}),
        ),
        (path::PARTITIONS, json!({"name": TENANTS[1]})),
    ] {
        post(&cluster, HOSTS[1], path, body).await.unwrap();
    }
}

fn start_tenant(sim: &mut Simulation, tenant: &'static str) -> (Clients, Watched) {
    let clients = Clients {
        workload: Workload {
            clients: 2,
            watchers: 1,
            keys: 3,
            lists: 2,
            accounts: 3,
            think_ms: 80,
            tries: 20,
            writes: 50,
            append_until: 150,
        },
        hosts: names(GROUPS.as_flattened()),
        history: Default::default(),
        serial: Default::default(),
        stop: Default::default(),
    };
    let (all, watched) = (clients.clone(), Watched::default());
    sim.script(|name, audit| async move {
        all.open(&Cluster::new(&name, &audit).in_partition(tenant))
            .await
    });
    for role in 0..6 {
        let name = format!("{tenant}-{role}");
        let (audit, rng) = (sim.audit.clone(), sim.seeds.child(&name).rng());
        let (clients, watched) = (clients.clone(), watched.clone());
        sim.spawn(&name.clone(), async move {
            let cluster = Cluster::new(&name, &audit).in_partition(tenant);
            match role {
                0 => watcher::run(0, cluster, rng, clients, watched).await,
                1 | 2 => clients.run(role, cluster, rng).await,
                3 => produce(&cluster, rng).await,
                _ => consume(cluster, rng, Rc::default()).await,
            }
        });
    }
    (clients, watched)
}

async fn keep_moving(cluster: Cluster, mut rng: StdRng, moving: Rc<Cell<bool>>) {
    while moving.get() {
        let body =
            json!({"name": TENANTS[rng.random_range(0..2)], "group": rng.random_range(0..2)});
        let host = GROUPS.as_flattened()[rng.random_range(0..6)];
        // Faults make these fail, and requests for the same tenant may overlap.
        let _ = tokio::time::timeout(
            Duration::from_secs(1),
            post(&cluster, host, path::MOVE, body),
        )
        .await;
        sleep(rng.random_range(0..400)).await;
    }
}

/// Closes, removes and readmits group 1, and starts and stops a canary, at random.
async fn keep_reshaping(cluster: Cluster, mut rng: StdRng, moving: Rc<Cell<bool>>) {
    let canary = json!({"fence": {}, "partitions": [TENANTS[0]], "source": source() + "// 2"});
    while moving.get() {
        let (path, body) = match rng.random_range(0..7) {
            0 | 1 => (path::SHRINK, json!({"fence": {}, "groups": 1})),
            2 => (path::SHRINK, json!({"fence": {}, "groups": 2})),
            3 | 4 => (path::GROUPS, registration()),
            5 => (path::START_CANARIES, canary.clone()),
            _ => (path::STOP_CANARIES, Value::Null),
        };
        let request = post(&cluster, HOSTS[rng.random_range(0..3)], path, body);
        let _ = tokio::time::timeout(Duration::from_secs(1), request).await;
        sleep(rng.random_range(0..800)).await;
    }
}

async fn remove_group(cluster: Cluster) {
    let shrink = || {
        post(
            &cluster,
            HOSTS[0],
            path::SHRINK,
            json!({"fence": {}, "groups": 1}),
        )
    };
    while !shrink().await.is_ok_and(|shrunk| shrunk["groups"] == 1) {
        for name in TENANTS {
            let _ = post(
                &cluster,
                HOSTS[0],
                path::MOVE,
                json!({"name": name, "group": 0}),
            )
            .await;
        }
        sleep(100).await;
    }
}

fn leader(sim: &Simulation, group: usize) -> Option<&'static str> {
    let leads = |host: &&str| {
        sim.registry
            .consensus(host)
            .and_then(|consensus| consensus.elected())
            .is_some()
    };
    GROUPS[group].into_iter().find(leads)
}

fn state(sim: &Simulation, host: &str, tenant: &str) -> Option<State> {
    let view = sim.registry.consensus(host)?.view();
    Some(
        Partition::new(tenant)
            .unwrap()
            .tenancy(&*view)
            .unwrap()?
            .state,
    )
}

fn interrupt(sim: &mut Simulation, rng: &mut StdRng, stage: fn(&State) -> bool) {
    let leaders = sim.until("a move reaches the stage", |sim| {
        let leaders = [leader(sim, 0)?, leader(sim, 1)?];
        let mut states = leaders
            .into_iter()
            .flat_map(|host| TENANTS.map(|tenant| state(sim, host, tenant)));
        states
            .any(|state| state.as_ref().is_some_and(stage))
            .then_some(leaders)
    });
    let (group, power) = (rng.random_range(0..2), rng.random());
    let others = || {
        GROUPS
            .into_iter()
            .flatten()
            .filter(|host| *host != leaders[group])
    };
    match rng.random_range(0..5) {
        0 => others().for_each(|other| sim.net().partition(leaders[group], other)),
        1 => GROUPS[group].iter().for_each(|host| sim.crash(host, power)),
        2 => leaders.iter().for_each(|host| sim.crash(host, power)),
        _ => sim.crash(leaders[group], power),
    }
    (0..rng.random_range(100..3_000)).for_each(|_| sim.step().unwrap());
    others().for_each(|other| sim.net().repair(leaders[group], other));
    GROUPS
        .into_iter()
        .flatten()
        .for_each(|host| sim.start(host));
    (0..1_500).for_each(|_| sim.step().unwrap());
}

/// Waits until one group serves the tenant and the other holds nothing of it.
fn check_storage(sim: &mut Simulation, tenant: &str) {
    let partition = Partition::new(tenant).unwrap();
    let view = |sim: &Simulation, host| Some(partition.view(sim.registry.consensus(host)?.view()));
    let owner = sim.until("the move is finished or undone", |sim| {
        let active = |host| matches!(state(sim, host, tenant), Some(State::Active(_)));
        let gone = |host| {
            state(sim, host, tenant).is_none_or(|state| state.is_tombstone())
                && view(sim, host).is_some_and(|view| is_empty(&*view).unwrap())
        };
        (0..2).find(|group| {
            GROUPS[*group].into_iter().all(active) && GROUPS[1 - group].into_iter().all(gone)
        })
    });
    assert_eq!(
        derived::find_violation(&view(sim, GROUPS[owner][0]).unwrap()),
        None
    );
}

fn simulate(seed: u64, reshapes: bool) {
    let hosts = names(GROUPS.as_flattened());
    let mut sim = Simulation::new(&Shape {
        seed,
        hosts,
        limits: NodeLimits::default(),
        latency_ms: 3,
        disk_bytes: 1 << 30,
    });
    sim.script(|name, audit| async move { form(Cluster::new(&name, &audit)).await });
    let tenants = TENANTS.map(|tenant| (tenant, start_tenant(&mut sim, tenant)));
    let moving = Rc::new(Cell::new(true));
    let (audit, rng, flag) = (
        sim.audit.clone(),
        sim.seeds.child("moves").rng(),
        moving.clone(),
    );
    sim.spawn("mover", async move {
        keep_moving(Cluster::new("mover", &audit), rng, flag).await
    });
    if reshapes {
        let (audit, rng, flag) = (
            sim.audit.clone(),
            sim.seeds.child("groups").rng(),
            moving.clone(),
        );
        sim.spawn("reshaper", async move {
            keep_reshaping(Cluster::new("reshaper", &audit), rng, flag).await
        });
    }
    let mut rng = sim.seeds.child("faults").rng();
    for stage in STAGES {
        interrupt(&mut sim, &mut rng, stage);
    }
    moving.set(false);
    if reshapes {
        sim.script(|name, audit| async move { remove_group(Cluster::new(&name, &audit)).await });
    }
    check(&mut sim, tenants);
}

fn check(sim: &mut Simulation, tenants: [(&'static str, (Clients, Watched)); 2]) {
    tenants
        .iter()
        .for_each(|(_, (clients, _))| clients.stop.store(true, Ordering::Relaxed));
    for (tenant, (clients, watched)) in tenants {
        sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit).in_partition(tenant);
            assert_eq!(violation(&settled_events(&cluster).await, JOBS), None);
            while clients.history.ops().iter().any(|op| op.ended.is_none()) {
                sleep(100).await;
            }
            settle(&cluster, &clients, &watched).await.unwrap();
            let traces = cluster.traces(&clients.hosts).await;
            let history = FinishedHistory {
                ops: &clients.history.ops(),
                traces: &traces,
                each: MONEY,
            };
            assert_eq!(find_violation(&history).or(watched.wrong()), None);
            assert!(traces.len() > 10, "the clients made no progress");
        });
        check_storage(sim, tenant);
    }
    for hosts in GROUPS {
        assert_eq!(
            hosts.map(|host| sim.registry.take_exit(host)),
            [None, None, None]
        );
        sim.same_state(&names(&hosts));
    }
}

#[test]
fn tenants_stay_consistent_while_moves_are_interrupted() {
    for seed in crate::jobs::seeds() {
        println!("seed {seed}");
        entropy::with_seed(seed, move || simulate(seed, false));
    }
}

#[test]
fn tenants_stay_consistent_while_a_group_leaves_and_returns() {
    for seed in crate::jobs::seeds() {
        println!("seed {seed}");
        entropy::with_seed(seed, move || simulate(seed, true));
    }
}
