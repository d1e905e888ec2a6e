//! Promotions of a standby while tenants move between two groups. The standby reads a replica of
//! the bucket, in which objects arrive out of order.

use std::{cell::Cell, collections::BTreeMap, rc::Rc, time::Duration};

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    ClusterId, GroupId, Revision,
    admin::{AdminError, Bootstrap},
    backup::{
        self, Phase, Restore, Store, Target,
        standby::{Cut, Follow, FollowerStatus, PromotionKind},
    },
    partitions::path,
    transport::{AdminRequest, AdminTransport, TimeoutClass},
    wire::code,
};
use flower_load::target::AttemptResult;
use flower_runtime::config::BackupSettings;
use flower_store::sabotage::{self, Fix};
use futures::future::join_all;
use object_store::memory::InMemory;
use rand::{RngExt, rngs::StdRng};
use serde_json::{Value, json};

use crate::{
    bucket::{Bucket, Service},
    cluster::{Cluster, endpoint, peer, preconditions},
    entropy,
    node::{ADMIN, CLIENT, NodeLimits},
    simulation::{Shape, Simulation},
};

type Groups = [&'static [&'static str]; 2];

const SOURCE: Groups = [&["a", "b", "c"], &["g1-a"]];
const WEST: Groups = [&["west"], &["g1-west"]];
const NORTH: Groups = [&["north"], &["g1-north"]];
const TENANTS: [&str; 2] = ["acme", "zeta"];
const PREFIXES: [&str; 2] = ["simulated/", "replica/"];

/// The way in which the standby takes over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scenario {
    /// With a failover of the source, a restart of a follower, and a cancelled first attempt.
    Planned,
    /// The source is lost together with the objects that it has yet to replicate.
    RegionLost,
    /// The same, and the replica of the bucket is lost too.
    BucketLost,
    /// The standby is created after the loss, and only one group's last snapshots were replicated.
    Late,
    /// Two standbys of a running source are forced at once.
    Rivals,
}

struct Run {
    sim: Simulation,
    bucket: Bucket,
    rng: StdRng,
    /// The last acknowledged serial of each tenant.
    acknowledged: [Rc<Cell<u64>>; 2],
    is_running: Rc<Cell<bool>>,
}

fn hosts(groups: Groups) -> Vec<String> {
    groups.concat().into_iter().map(String::from).collect()
}

async fn sleep(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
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

async fn register(cluster: &Cluster, groups: Groups) -> Result<Value, AdminError> {
    let node =
        |host| json!({"client": format!("{host}:{CLIENT}"), "admin": format!("{host}:{ADMIN}")});
    let all = [0, 1].map(
        |group| json!({"group": group, "nodes": Vec::from_iter(groups[group].iter().map(node))}),
    );
    post(
        cluster,
        groups[0][0],
        path::GROUPS,
        json!({"fence": {}, "groups": all}),
    )
    .await
}

fn put(serial: u64) -> (String, Value) {
    (
        format!("key-{serial}"),
        json!({"key": "k", "serial": serial}),
    )
}

fn follow(
    standby: Groups,
    group: usize,
    store: &Store,
    promotion: Option<PromotionKind>,
) -> Follow {
    Follow {
        cluster: ClusterId(standby[0][0].into()),
        group: GroupId(group as u32),
        store: store.clone(),
        source: Some(ClusterId("simulated".into())),
        followers: Vec::from(standby.map(|hosts| format!("{}:{ADMIN}", hosts[0]))),
        promotion,
    }
}

fn replica() -> Store {
    Store {
        url: "s3://backups/replica".into(),
        ..Bucket::location()
    }
}

impl Run {
    fn start(seed: u64, scenario: Scenario) -> Self {
        let mut sim = Simulation::new(&Shape {
            seed,
            hosts: [SOURCE, WEST, NORTH].map(hosts).concat(),
            limits: NodeLimits::default(),
            latency_ms: 3,
            disk_bytes: 1 << 30,
        });
        let schedule = if scenario == Scenario::Late {
            "* * * * * *"
        } else {
            "0 2 * * *"
        };
        sim.configure(Some(BackupSettings {
            store: Bucket::location(),
            schedule: schedule.parse().unwrap(),
            drill_schedule: None,
            retention_ms: 3_600_000,
            interval: Duration::from_millis(200),
        }));
        let bucket = Bucket::new(
            InMemory::new(),
            sim.seeds.child("bucket").rng(),
            Service::HEALTHY,
        );
        bucket.install();
        bucket.set_replication(Some((PREFIXES, 1_500)));
        sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            for group in SOURCE {
                cluster.form(&hosts([group, &[]])).await;
            }
            register(&cluster, SOURCE).await.unwrap();
            for name in TENANTS {
                post(&cluster, "a", path::PARTITIONS, json!({"name": name}))
                    .await
                    .unwrap();
            }
        });
        let mut run = Self {
            rng: sim.seeds.child("faults").rng(),
            sim,
            bucket,
            acknowledged: Default::default(),
            is_running: Rc::new(Cell::new(true)),
        };
        run.wait(3_000);
        run.start_clients();
        run
    }

    /// One client for each tenant, which writes consecutive serials, and one that moves them.
    fn start_clients(&mut self) {
        for (tenant, acknowledged) in TENANTS.into_iter().zip(self.acknowledged.clone()) {
            let (audit, is_running) = (self.sim.audit.clone(), self.is_running.clone());
            self.sim.spawn(tenant, async move {
                let cluster = Cluster::new(tenant, &audit).in_partition(tenant);
                for host in hosts(SOURCE)
                    .iter()
                    .cycle()
                    .take_while(|_| is_running.get())
                {
                    let (key, args) = put(acknowledged.get() + 1);
                    if let AttemptResult::Result { .. } =
                        cluster.mutate(host, "put", &key, &args).await
                    {
                        acknowledged.set(acknowledged.get() + 1);
                    }
                    sleep(100).await;
                }
            });
        }
        let (audit, is_running) = (self.sim.audit.clone(), self.is_running.clone());
        let mut rng = self.sim.seeds.child("moves").rng();
        self.sim.spawn("mover", async move {
            let cluster = Cluster::new("mover", &audit);
            while is_running.get() {
                let body = json!({"name": TENANTS[rng.random_range(0..2)], "group": rng.random_range(0..2)});
                let request = post(&cluster, "g1-a", path::MOVE, body);
                let _ = tokio::time::timeout(Duration::from_secs(1), request).await;
                sleep(rng.random_range(0..300)).await;
            }
        });
    }

    fn wait(&mut self, ms: u64) {
        for _ in 0..ms {
            self.sim.step().unwrap();
            self.bucket.deliver();
        }
    }

    /// Runs a script while the bucket delivers its objects.
    fn script<T: 'static, F: Future<Output = T> + 'static>(
        &mut self,
        work: impl FnOnce(Cluster) -> F + 'static,
    ) -> T {
        let bucket = self.bucket.clone();
        self.sim.script(|name, audit| async move {
            let deliver = async {
                loop {
                    bucket.deliver();
                    sleep(10).await;
                }
            };
            tokio::select! {
                biased;
                result = work(Cluster::new(&name, &audit)) => result,
                never = deliver => never,
            }
        })
    }

    /// Polls the followers of each standby, as the operator does, until `is_done`.
    fn poll<const N: usize>(
        &mut self,
        (standbys, store): ([Groups; N], Store),
        promotion: Option<PromotionKind>,
        is_done: impl Fn(&[Vec<FollowerStatus>]) -> bool + 'static,
    ) -> Vec<Vec<FollowerStatus>> {
        self.script(move |cluster| async move {
            let ask = async |standby: Groups, group: usize| {
                let call = follow(standby, group, &store, promotion);
                requests::Follow
                    .send(cluster.admin(), &endpoint(standby[group][0]), &call)
                    .await
                    .unwrap_or_default()
            };
            let mut all = Vec::new();
            for _ in 0..2_000 {
                all = join_all(standbys.map(|one| join_all([ask(one, 0), ask(one, 1)]))).await;
                if is_done(&all) {
                    return all;
                }
                sleep(100).await;
            }
            panic!("the followers are stuck: {all:?}")
        })
    }

    fn follow<const N: usize>(&mut self, standbys: ([Groups; N], Store)) {
        self.poll(standbys, None, |all| {
            all.iter().flatten().all(|one| one.revision.is_some())
        });
        let ms = self.rng.random_range(500..3_000);
        self.wait(ms);
    }

    fn cut(&mut self, kind: PromotionKind) -> Vec<Revision> {
        let all = self.poll(([WEST], replica()), Some(kind), |all| {
            Cut::revisions(&all[0]).is_some()
        });
        Cut::revisions(&all[0]).unwrap()
    }

    fn restart_one(&mut self, hosts: &[&str]) {
        let host = hosts[self.rng.random_range(0..hosts.len())];
        self.sim.crash(host, self.rng.random());
        self.wait(50);
        self.sim.start(host);
    }

    fn lose_source(&mut self) {
        self.is_running.set(false);
        hosts(SOURCE)
            .iter()
            .for_each(|host| self.sim.crash(host, true));
        self.bucket.set_replication(None);
    }

    /// Waits until the source accepts or refuses mutations in both groups' tenants.
    fn await_source(&mut self, is_superseded: bool) {
        self.sim.until("the source has read the promotion", {
            let bucket = self.bucket.clone();
            move |sim| {
                bucket.deliver();
                let has_read = |host: &String| {
                    let view = sim.registry.consensus(host)?.view();
                    Some(
                        flower_engine::partition::Successor::of(&*view)
                            .unwrap()
                            .is_some(),
                    )
                };
                hosts(SOURCE)
                    .iter()
                    .all(|host| has_read(host) == Some(is_superseded))
                    .then_some(())
            }
        });
        let (key, args) = put(self.rng.random_range(1 << 20..1 << 30));
        let ended = self.script(move |cluster| async move {
            loop {
                match cluster.mutate("g1-a", "put", &key, &args).await {
                    AttemptResult::Result { .. } => return None,
                    AttemptResult::Problem(problem) if problem.code == code::SUPERSEDED => {
                        return Some(problem);
                    }
                    _ => sleep(100).await,
                }
            }
        });
        assert_eq!(ended.is_some(), is_superseded);
    }

    /// Promotes the groups, and returns how many writes of each tenant are there.
    fn install(
        &mut self,
        (standby, store): (Groups, Store),
        revisions: Vec<Revision>,
    ) -> Result<Vec<u64>, String> {
        self.is_running.set(false);
        self.script(move |cluster| async move {
            for (group, revision) in revisions.into_iter().enumerate() {
                let host = standby[group][0];
                let report = cluster
                    .report(host, |one| one.identity.member.is_some())
                    .await;
                let follow = follow(standby, group, &store, None);
                let call = Restore {
                    bootstrap: Bootstrap {
                        fence: preconditions(&report),
                        cluster: follow.cluster,
                        group: follow.group,
                        member: report.identity.member.unwrap(),
                        address: peer(host),
                        size: 1,
                    },
                    store: follow.store,
                    source: follow.source,
                    target: Target::Revision(revision),
                    kept_snapshot: None,
                    groups: 2,
                };
                let at = endpoint(host);
                let job = loop {
                    match requests::PromoteStandby
                        .send(cluster.admin(), &at, &call)
                        .await
                        .unwrap()
                    {
                        job if job.phase == Phase::Running => sleep(50).await,
                        job => break job,
                    }
                };
                assert_eq!(
                    (job.error, job.restored.map(|one| one.revision)),
                    (None, Some(revision))
                );
            }
            register(&cluster, standby)
                .await
                .map_err(|why| why.to_string())?;
            let mut counts = Vec::new();
            for tenant in TENANTS {
                let (cluster, hosts) = (cluster.clone().in_partition(tenant), hosts(standby));
                let mut serials = cluster.traces(&hosts).await;
                serials.sort_unstable();
                let count = serials.len() as u64;
                assert_eq!(
                    serials,
                    Vec::from_iter(1..=count),
                    "only a suffix may be lost"
                );
                for (serial, is_stored) in [(count, true), (count + 1, false)]
                    .into_iter()
                    .filter(|one| one.0 > 0)
                {
                    let (key, args) = put(serial);
                    assert_eq!(cluster.write(&hosts, "put", &key, &args).await.1, is_stored);
                }
                counts.push(count);
            }
            Ok(counts)
        })
    }

    fn switch(&mut self) -> Result<(), String> {
        let planned = Some(PromotionKind::Planned);
        self.follow(([WEST], replica()));
        self.poll(([WEST], replica()), planned, |all| {
            all[0][0].waiting.is_some()
        });
        self.await_source(true);
        self.restart_one(&WEST.concat());
        self.follow(([WEST], replica()));
        self.await_source(false);
        self.wait(1_000);
        self.poll(([WEST], replica()), planned, |all| {
            all[0][0].waiting.is_some()
        });
        let ms = self.rng.random_range(0..2_000);
        self.wait(ms);
        self.restart_one(&SOURCE.concat());
        let revisions = self.cut(PromotionKind::Planned);
        self.restart_one(&WEST.concat());
        self.restart_one(&SOURCE.concat());
        self.await_source(true);
        let counts = self.install((WEST, replica()), revisions)?;
        for (count, acknowledged) in counts.into_iter().zip(&self.acknowledged) {
            assert!(acknowledged.get() > 5, "the client made no progress");
            assert!(
                count >= acknowledged.get(),
                "an acknowledged write was lost"
            );
        }
        Ok(())
    }

    fn force(&mut self, scenario: Scenario) -> Result<(), String> {
        if scenario != Scenario::Late {
            self.follow(([WEST], replica()));
        }
        // Everything up to here is replicated by the time of the loss.
        let replicated = self.acknowledged.each_ref().map(|one| one.get());
        let ms = self.rng.random_range(4_000..5_000);
        self.wait(ms);
        if scenario == Scenario::Late {
            let group = ["simulated/simulated/g1/", "replica/simulated/g1/"];
            self.bucket.set_replication(Some((group, 10)));
            self.wait(2_500);
        }
        self.lose_source();
        match scenario {
            Scenario::BucketLost => self.bucket.set_service(Service {
                failures: 100,
                ..Service::HEALTHY
            }),
            Scenario::Late => self.follow(([WEST], replica())),
            _ => {}
        }
        let revisions = self.cut(PromotionKind::Forced);
        if scenario != Scenario::BucketLost {
            self.restart_one(&WEST.concat());
        }
        let counts = self.install((WEST, replica()), revisions)?;
        if scenario == Scenario::RegionLost {
            assert!(
                counts[0] >= replicated[0] && counts[1] >= replicated[1],
                "{counts:?} of {replicated:?}"
            );
        }
        Ok(())
    }

    fn compete(&mut self) -> Result<(), String> {
        let both = || ([WEST, NORTH], Bucket::location());
        self.bucket.set_replication(None);
        self.follow(both());
        let has_lost = |followers: &[FollowerStatus]| {
            followers[0]
                .error
                .as_ref()
                .is_some_and(|why| why.contains("has been promoted"))
        };
        let all = self.poll(both(), Some(PromotionKind::Forced), move |all| {
            let cuts = all.iter().filter_map(|one| Cut::revisions(one)).count();
            assert!(cuts < 2, "both were promoted");
            cuts == 1 && all.iter().any(|one| has_lost(one))
        });
        let winner = usize::from(has_lost(&all[0]));
        let revisions = Cut::revisions(&all[winner]).unwrap();
        self.await_source(true);
        self.install((both().0[winner], both().1), revisions)?;
        // The source's administrator can overrule the promotion, once the standbys are gone.
        [WEST, NORTH]
            .map(hosts)
            .concat()
            .iter()
            .for_each(|host| self.sim.crash(host, false));
        self.script(|cluster| async move {
            let cancel = post(&cluster, "a", backup::path::CANCEL_PROMOTION, Value::Null);
            cancel.await.unwrap();
        });
        self.await_source(false);
        Ok(())
    }
}

/// Returns the error of the promoted cluster's registration, or else the states that were reached.
fn simulate(
    seed: u64,
    scenario: Scenario,
    reverted: Option<Fix>,
) -> Result<BTreeMap<&'static str, u64>, String> {
    entropy::with_seed(seed, move || {
        sabotage::revert(reverted);
        let mut run = Run::start(seed, scenario);
        match scenario {
            Scenario::Planned => run.switch(),
            Scenario::Rivals => run.compete(),
            _ => run.force(scenario),
        }?;
        Ok(sabotage::take_reached())
    })
}

/// `STANDBY_SEEDS` and `STANDBY_FIRST_SEED` replace the default seed.
fn check(scenario: Scenario, seed: u64, expected: &[&str]) {
    let setting = |name| {
        std::env::var(name)
            .ok()
            .map(|text| text.parse::<u64>().unwrap())
    };
    let first = setting("STANDBY_FIRST_SEED");
    for seed in (first.unwrap_or(seed)..).take(setting("STANDBY_SEEDS").unwrap_or(1) as usize) {
        eprintln!("{scenario:?} with seed {seed}");
        let reached = simulate(seed, scenario, None).unwrap();
        eprintln!(
            "{:?}",
            Vec::from_iter(reached.iter().filter(|one| one.0.starts_with("standby")))
        );
        for state in expected.iter().filter(|_| first.is_none()) {
            assert!(reached.contains_key(state), "not reached: {state}");
        }
    }
}

#[test]
fn a_planned_switch_loses_no_acknowledged_write() {
    check(
        Scenario::Planned,
        1,
        &[
            "standby waited for a segment",
            "standby waited for another group",
        ],
    );
}

#[test]
fn a_forced_promotion_loses_only_a_suffix_and_no_tenant() {
    check(
        Scenario::RegionLost,
        1,
        &["standby waited for another group"],
    );
}

#[test]
fn a_standby_is_promoted_without_its_bucket() {
    check(
        Scenario::BucketLost,
        1,
        &["standby promoted without the end of its archive"],
    );
}

#[test]
fn a_snapshot_that_is_ahead_of_another_group_is_replaced() {
    check(
        Scenario::Late,
        2,
        &["standby went back to an earlier snapshot"],
    );
}

#[test]
fn only_one_of_two_standbys_is_promoted() {
    check(Scenario::Rivals, 1, &[]);
}

#[test]
fn followers_that_ignore_each_other_lose_or_double_a_tenant() {
    let reverted = Some(Fix::StandbyKeepsMoveOrder);
    let why = (1..=20).find_map(|seed| simulate(seed, Scenario::RegionLost, reverted).err());
    let why = why.expect("the bug is detected");
    assert!(
        why.contains("is in no group") || why.contains("is in two groups"),
        "{why}"
    );
}
