//! Two tenants run the standard workload and the job workload with identical keys, while they
//! move between two groups whose leaders fail. Each history must hold up as that of one database.

use std::{cell::Cell, rc::Rc, sync::atomic::Ordering, time::Duration};

use flower_api::{
    admin::AdminError,
    partitions::path,
    transport::{AdminRequest, AdminTransport, Patience},
};
use flower_engine::{
    import::is_empty,
    partition::{Partition, catalog::State},
};
use flower_load::{
    check::{Ending, judge},
    last::settle,
    watcher::{self, Watched},
    workload::{Clients, MONEY, Workload},
};
use flower_sim::{
    check::{derived, jobs::violation},
    cluster::{Cluster, endpoint},
    entropy,
    node::{ADMIN, CLIENT, NodeLimits},
    stage::HOSTS,
    world::{Shape, World},
};
use rand::{Rng, rngs::StdRng};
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
    let request = AdminRequest::with(&at, path, Patience::Long, &body)?;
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

fn start_tenant(world: &mut World, tenant: &'static str) -> (Clients, Watched) {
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
    world.script(|name, audit| async move {
        all.open(&Cluster::new(&name, &audit).in_partition(tenant))
            .await
    });
    for role in 0..6 {
        let name = format!("{tenant}-{role}");
        let (audit, rng) = (world.audit.clone(), world.seeds.child(&name).rng());
        let (clients, watched) = (clients.clone(), watched.clone());
        world.spawn(&name.clone(), async move {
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

fn leader(world: &World, group: usize) -> Option<&'static str> {
    let leads = |host: &&str| {
        world
            .registry
            .live(host)
            .and_then(|live| live.consensus?.elected())
            .is_some()
    };
    GROUPS[group].into_iter().find(leads)
}

fn state(world: &World, host: &str, tenant: &str) -> Option<State> {
    let view = world.registry.live(host)?.consensus?.view();
    Some(
        Partition::new(tenant)
            .unwrap()
            .tenancy(&*view)
            .unwrap()?
            .state,
    )
}

fn interrupt(world: &mut World, rng: &mut StdRng, stage: fn(&State) -> bool) {
    let leaders = world.until("a move reaches the stage", |world| {
        let leaders = [leader(world, 0)?, leader(world, 1)?];
        let mut states = leaders
            .into_iter()
            .flat_map(|host| TENANTS.map(|tenant| state(world, host, tenant)));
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
        0 => others().for_each(|other| world.net().partition(leaders[group], other)),
        1 => GROUPS[group]
            .iter()
            .for_each(|host| world.crash(host, power)),
        2 => leaders.iter().for_each(|host| world.crash(host, power)),
        _ => world.crash(leaders[group], power),
    }
    (0..rng.random_range(100..3_000)).for_each(|_| world.step().unwrap());
    others().for_each(|other| world.net().repair(leaders[group], other));
    GROUPS
        .into_iter()
        .flatten()
        .for_each(|host| world.start(host));
    (0..1_500).for_each(|_| world.step().unwrap());
}

/// Waits until one group serves the tenant and the other holds nothing of it.
fn check_storage(world: &mut World, tenant: &str) {
    let partition = Partition::new(tenant).unwrap();
    let view =
        |world: &World, host| Some(partition.view(world.registry.live(host)?.consensus?.view()));
    let owner = world.until("the move is finished or undone", |world| {
        let active = |host| matches!(state(world, host, tenant), Some(State::Active(_)));
        let gone = |host| {
            state(world, host, tenant).is_none_or(|state| state.is_tombstone())
                && view(world, host).is_some_and(|view| is_empty(&*view).unwrap())
        };
        (0..2).find(|group| {
            GROUPS[*group].into_iter().all(active) && GROUPS[1 - group].into_iter().all(gone)
        })
    });
    assert_eq!(
        derived::judge(&view(world, GROUPS[owner][0]).unwrap()),
        None
    );
}

fn simulate(seed: u64, reshapes: bool) {
    let hosts = names(GROUPS.as_flattened());
    let mut world = World::new(&Shape {
        seed,
        hosts,
        limits: NodeLimits::default(),
        latency_ms: 3,
        disk_bytes: 1 << 30,
    });
    world.script(|name, audit| async move { form(Cluster::new(&name, &audit)).await });
    let tenants = TENANTS.map(|tenant| (tenant, start_tenant(&mut world, tenant)));
    let moving = Rc::new(Cell::new(true));
    let (audit, rng, flag) = (
        world.audit.clone(),
        world.seeds.child("moves").rng(),
        moving.clone(),
    );
    world.spawn("mover", async move {
        keep_moving(Cluster::new("mover", &audit), rng, flag).await
    });
    if reshapes {
        let (audit, rng, flag) = (
            world.audit.clone(),
            world.seeds.child("groups").rng(),
            moving.clone(),
        );
        world.spawn("reshaper", async move {
            keep_reshaping(Cluster::new("reshaper", &audit), rng, flag).await
        });
    }
    let mut rng = world.seeds.child("faults").rng();
    for stage in STAGES {
        interrupt(&mut world, &mut rng, stage);
    }
    moving.set(false);
    if reshapes {
        world.script(|name, audit| async move { remove_group(Cluster::new(&name, &audit)).await });
    }
    check(&mut world, tenants);
}

fn check(world: &mut World, tenants: [(&'static str, (Clients, Watched)); 2]) {
    tenants
        .iter()
        .for_each(|(_, (clients, _))| clients.stop.store(true, Ordering::Relaxed));
    for (tenant, (clients, watched)) in tenants {
        world.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit).in_partition(tenant);
            assert_eq!(violation(&settled_events(&cluster).await, JOBS), None);
            while clients.history.ops().iter().any(|op| op.ended.is_none()) {
                sleep(100).await;
            }
            settle(&cluster, &clients, &watched).await.unwrap();
            let traces = cluster.traces(&clients.hosts).await;
            let ending = Ending {
                ops: &clients.history.ops(),
                traces: &traces,
                each: MONEY,
            };
            assert_eq!(judge(&ending).or(watched.wrong()), None);
            assert!(traces.len() > 10, "the clients made no progress");
        });
        check_storage(world, tenant);
    }
    for hosts in GROUPS {
        assert_eq!(
            hosts.map(|host| world.registry.take_exit(host)),
            [None, None, None]
        );
        world.same_state(&names(&hosts));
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
