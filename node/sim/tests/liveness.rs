//! Lasting faults: a few random plans, each fix with and without it, and the operator's part.

use flower_api::request::Request;
use flower_api::requests;
use std::time::Duration;

use flower_sim::{
    cluster::Cluster,
    entropy,
    env::{Barrier, SlowFile},
    kube::Kube,
    kubelet,
    liveness::{
        self, FIXES, Fault, Link, Plan,
        clients::{self, Clients},
    },
    node::{Exit, NodeLimits},
    operator::host,
    plan::NODES_MAX,
    simulation::{Shape, Simulation},
};
use flower_store::{Access, FileName, sabotage::Fix};

const HANG: Duration = Duration::from_secs(3_600);
const SILENT: Barrier = Barrier {
    refuses: false,
    spares_open: false,
};

fn slow_leader(file: FileName, access: Access, delay: Duration) -> Vec<Fault> {
    vec![Fault::File(
        0,
        SlowFile {
            file,
            access,
            delay,
        },
    )]
}

/// A plan that needs the fix, in a group of three.
fn plan_for(fix: Fix) -> Plan {
    let faults = match fix {
        Fix::IsolatedMemberReleases => [(1, 0), (0, 1), (1, 2), (2, 1)]
            .map(|(from, to)| Fault::Link(from, to, Link::Dropped))
            .to_vec(),
        Fix::StateFileWatched => slow_leader(FileName::State, Access::Write, HANG),
        Fix::UnreachableLeaderTold => vec![
            Fault::Link(1, 0, Link::Barred(SILENT)),
            Fault::Link(2, 0, Link::Barred(SILENT)),
            Fault::Clients(0, SILENT),
        ],
        Fix::DiskWaitsExcused => slow_leader(FileName::State, Access::Read, HANG),
        _ => slow_leader(FileName::Log, Access::Read, Duration::from_secs(3)),
    };
    Plan {
        seed: 1,
        groups: 1,
        members: 3,
        faults,
        returning: (fix == Fix::LogReadOffRaftThread).then_some(2),
        hides_cache: true,
        sync_time: None,
    }
}

fn assert_passes(plan: &Plan) {
    let result = liveness::run(plan, None, false);
    assert_eq!(
        result.failure,
        None,
        "{plan:?}\n{}",
        result.events.join("\n")
    );
}

#[test]
fn each_fix_is_needed_and_suffices() {
    let is_needless = |(name, fix): &(&str, Fix)| {
        let plan = plan_for(*fix);
        assert_passes(&plan);
        let result = liveness::run(&plan, Some(*fix), false);
        println!("without {name}: {:?}", result.failure);
        result.failure.is_none_or(|it| it.starts_with("panic"))
    };
    assert_eq!(Vec::from_iter(FIXES.into_iter().filter(is_needless)), []);
}

#[test]
fn clients_make_progress_under_random_lasting_faults() {
    // In seed 4, a new leader cannot read the log that its followers lack.
    (2..=4).for_each(|seed| assert_passes(&Plan::from_seed(seed)));
}

#[test]
fn a_group_whose_disks_are_all_slow_replaces_a_lost_leader() {
    // Even seeds kill the leader, and odd ones silence it.
    for (seed, members, sync_ms) in [(1, 3, 450), (2, 5, 1_700), (4, 3, 5_000)] {
        assert_passes(&Plan {
            seed,
            members,
            faults: Vec::new(),
            sync_time: Some(Duration::from_millis(sync_ms)),
            ..plan_for(Fix::StateFileWatched)
        });
    }
}

/// A group that the operator manages, with clients.
struct Managed {
    sim: Simulation,
    kube: Kube,
    clients: Clients,
}

impl Managed {
    fn start(replicas: u32) -> Self {
        let mut sim = Simulation::new(&Shape {
            seed: 1,
            hosts: (0..NODES_MAX).map(host).collect(),
            limits: NodeLimits::default(),
            latency_ms: 3,
            disk_bytes: 1 << 30,
        });
        (0..NODES_MAX).for_each(|ordinal| sim.crash(&host(ordinal), false));
        let kube = Kube::default();
        let mut objects = kube.objects();
        (objects.replicas, objects.set_replicas) = (replicas, Some(replicas));
        (objects.generation, objects.bundle) = (1, clients::APP.to_owned());
        drop(objects);
        sim.spawn_operator(&kube);
        let clients = Clients::new(&sim, &Vec::from_iter((0..replicas).map(host)));
        let mut managed = Self { sim, kube, clients };
        managed.until("all pods serve", |it| {
            let reports = (0..replicas).map(|at| {
                it.sim
                    .registry
                    .live(&host(at))?
                    .service?
                    .status
                    .blocking_report(None)
                    .ok()
            });
            reports
                .into_iter()
                .all(|report| report.is_some_and(|it| it.deployment.is_some()))
        });
        managed.pass(1);
        managed
    }

    fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let limit = self.sim.elapsed() + liveness::LIMIT;
        while !holds(self) {
            let events = || self.sim.audit.last(40).join("\n");
            assert!(self.sim.elapsed() < limit, "never: {what}\n{}", events());
            (0..20).for_each(|_| self.sim.step().unwrap());
            let exits = kubelet::turn(&mut self.sim, &self.kube);
            assert!(
                exits.iter().all(|(_, exit)| *exit == Exit::Stopped),
                "{exits:?}"
            );
            self.clients.check(Duration::from_secs(15)).unwrap();
        }
    }

    fn pass(&mut self, seconds: u64) {
        let end = self.sim.elapsed() + Duration::from_secs(seconds);
        self.until("time passes", |it| it.sim.elapsed() >= end);
    }

    fn ready(&mut self) -> Vec<bool> {
        self.sim.script(|name, audit| async move {
            let (cluster, mut ready) = (Cluster::new(&name, &audit), Vec::new());
            for ordinal in 0..3 {
                ready.push(cluster.report(&host(ordinal), |_| true).await.ready);
            }
            ready
        })
    }
}

#[test]
fn no_call_fails_while_a_group_shrinks_under_a_surplus_leader() {
    for (from, to, leader) in [(3, 1, 1), (5, 3, 3)] {
        entropy::with_seed(1, || {
            let mut managed = Managed::start(from);
            let member = managed.sim.node(&host(leader)).member.unwrap();
            managed.sim.script(|name, audit| async move {
                use flower_api::admin::OfMember;
                let cluster = Cluster::new(&name, &audit);
                let (at, _) = cluster.leader(&[host(0)]).await;
                let (at, fence) = (flower_sim::cluster::endpoint(&at), Default::default());
                let transfer = OfMember { fence, member };
                requests::Transfer
                    .send(cluster.admin(), &at, &transfer)
                    .await
                    .unwrap();
            });
            managed.clients.start(&mut managed.sim, &["_"]);
            managed.pass(3);
            managed.clients.leave_home();
            let mut objects = managed.kube.objects();
            (objects.replicas, objects.generation) = (to, 2);
            drop(objects);
            managed.until("the pods are gone", |it| {
                it.kube.objects().pods.len() == to as usize
            });
            let end = managed.sim.elapsed();
            managed.until("all clients work", |it| it.clients.have_worked_since(end));
            assert_eq!(
                managed.clients.progress().failures,
                [""; 0],
                "{from} to {to}"
            );
        });
    }
}

#[test]
fn the_operator_withdraws_an_isolated_member_but_never_all() {
    entropy::with_seed(1, || {
        let mut managed = Managed::start(3);
        managed.clients.start(&mut managed.sim, &["_"]);
        managed.pass(2);
        managed.clients.leave_home();
        for other in [1, 2] {
            managed.sim.net().partition(host(0), host(other));
        }
        managed.pass(20);
        assert_eq!(managed.ready(), [false, true, true]);

        managed.sim.net().partition(host(1), host(2));
        let end = managed.sim.elapsed() + Duration::from_secs(20);
        managed.sim.until("the withdrawal lapses", |sim| {
            (sim.elapsed() > end).then_some(())
        });
        assert_eq!(managed.ready(), [true; 3]);
    });
}
