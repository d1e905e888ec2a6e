//! Checks progress while a fault lasts. A seed picks a healthy majority in each group, and gives
//! the other members a fault that never ends. No operator helps. Or all members have slow disks, and
//! a leader is lost.
//!
//! The invariant: within [`LIMIT`], or twenty slow syncs, every client completes its calls and has a current watch, and
//! leadership then stays put.

pub mod clients;
mod plan;

use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

use flower_api::{
    admin,
    partitions::path,
    transport::{AdminRequest, AdminTransport, TimeoutClass},
};
use flower_store::{
    FileName,
    sabotage::{self, Fix},
};
use serde_json::json;

use self::clients::Clients;
pub use self::plan::{Fault, Link, Plan};
use crate::{
    campaign::RunResult,
    cluster::{Cluster, endpoint},
    entropy,
    node::{ADMIN, CLIENT, Exit},
    simulation::{Shape, Simulation},
    watch,
};

/// The time for a client's round of calls, and for leadership to settle.
pub const LIMIT: Duration = Duration::from_secs(30);
/// With slow disks, the limit is at least this many syncs.
const LIMIT_SYNCS: u32 = 20;
/// How long leadership is watched after that.
const STABLE: Duration = Duration::from_secs(15);
/// The time in which the followers apply the clients' application.
const DEPLOYMENT: Duration = Duration::from_secs(2);
/// The load before the faults begin.
const WARM_UP: Duration = Duration::from_secs(4);
/// Simulated milliseconds between checks.
const CHECK_EVERY: u32 = 10;
/// The events that the report of a violation includes.
const SHOWN_EVENTS: usize = 120;
/// A partition of each group.
const PARTITIONS: [&str; 2] = ["_", "far"];

/// The fixes whose absence a run can detect, by their names on the command line.
pub const FIXES: [(&str, Fix); 5] = [
    ("isolated-member-releases", Fix::IsolatedMemberReleases),
    ("state-file-watched", Fix::StateFileWatched),
    ("unreachable-leader-told", Fix::UnreachableLeaderTold),
    ("disk-waits-excused", Fix::DiskWaitsExcused),
    ("log-read-off-raft-thread", Fix::LogReadOffRaftThread),
];

/// Runs a plan, with a fix reverted if one is given. With `log`, nodes log to standard error.
pub fn run(plan: &Plan, reverted: Option<Fix>, log: bool) -> RunResult {
    entropy::with_seed(plan.seed, || {
        sabotage::revert(reverted);
        sabotage::take_reached();
        let mut run = Run::new(plan);
        let _logs = watch::logs(&run.sim.audit, log);
        let failure = match catch_unwind(AssertUnwindSafe(|| run.drive())) {
            Ok(ended) => ended.err(),
            Err(_) => Some(format!("panic: {}", watch::last_panic())),
        };
        let ((hash, hashed), progress) = (run.sim.audit.hash(), run.clients.progress());
        let reached = sabotage::take_reached().into_iter();
        let shown = if failure.is_some() { SHOWN_EVENTS } else { 0 };
        let result = RunResult {
            seed: plan.seed,
            hash: format!("{hash:016x}"),
            hashed,
            world_ms: run.sim.elapsed().as_millis() as u64,
            calls: progress.calls,
            written: progress.written,
            read: progress.read,
            reached: reached.map(|(state, n)| (state.to_owned(), n)).collect(),
            plan: Vec::from_iter(failure.as_ref().map(|_| format!("{plan:?}"))),
            events: run.sim.audit.last(shown),
            failure,
            ..RunResult::default()
        };
        drop(progress);
        // A simulation that panicked may panic again when it is dropped.
        let _ = catch_unwind(AssertUnwindSafe(move || drop(run)));
        result
    })
}

struct Run<'a> {
    plan: &'a Plan,
    sim: Simulation,
    /// The hosts of each group. Once the faults have begun, its leader at that time is the first.
    groups: Vec<Vec<String>>,
    clients: Clients,
    /// The processes that wait for a slow file outside a dedicated thread, and until when.
    paused: BTreeMap<String, Duration>,
}

impl<'a> Run<'a> {
    fn new(plan: &'a Plan) -> Self {
        let hosts = |group| (0..plan.members).map(move |member| format!("g{group}-{member}"));
        let groups = Vec::from_iter((0..plan.groups).map(|group| Vec::from_iter(hosts(group))));
        let sim = Simulation::new(&Shape {
            seed: plan.seed,
            hosts: groups.concat(),
            limits: plan.limits(),
            latency_ms: 3,
            disk_bytes: 1 << 30,
        });
        Self {
            clients: Clients::new(&sim, &groups.concat()),
            plan,
            sim,
            groups,
            paused: BTreeMap::new(),
        }
    }

    fn drive(&mut self) -> Result<(), String> {
        let groups = self.groups.clone();
        let partitions = (self.sim).script(|name, audit| form(Cluster::new(&name, &audit), groups));
        self.pass(DEPLOYMENT)?;
        self.clients.start(&mut self.sim, &partitions);
        self.pass(WARM_UP)?;
        self.begin_faults()?;
        if let Some(time) = self.plan.sync_time {
            self.lose_slow_leader(time)?;
        }
        let begun = self.sim.elapsed();
        self.pass(self.limit())?;
        sabotage::reach(match self.clients.longest_round().as_secs() {
            0..5 => "longest round under 5 s",
            5..15 => "longest round under 15 s",
            _ => "longest round under 30 s",
        });
        let (mut settled, mut leaders) = (self.sim.elapsed(), self.leaders());
        let mut excused = Vec::new();
        while self.sim.elapsed() < settled + STABLE || !self.clients.have_worked_since(settled) {
            self.advance()?;
            // A slow file may first matter at a later checkpoint, so its member may hand over late.
            if let Some(host) = self.deposed_with_slow_file(&leaders)
                && !excused.contains(&host)
            {
                sabotage::reach("late handover");
                excused.push(host);
                self.pass(LIMIT)?;
                (settled, leaders) = (self.sim.elapsed(), self.leaders());
            }
            let now = self.leaders();
            if now != leaders || now.contains(&None) {
                let after = (self.sim.elapsed() - begun).as_secs();
                return Err(format!(
                    "leadership: {leaders:?} became {now:?}, {after} s after the faults began"
                ));
            }
        }
        Ok(())
    }

    fn limit(&self) -> Duration {
        LIMIT.max(self.plan.sync_time.unwrap_or_default() * LIMIT_SYNCS)
    }

    /// Slows all disks, which must move no leader. Then one is killed, or falls silent.
    fn lose_slow_leader(&mut self, sync_time: Duration) -> Result<(), String> {
        let (hosts, leaders) = (self.groups.concat(), self.leaders());
        for host in &hosts {
            self.sim.places[host].controls.set_sync_time(sync_time);
        }
        self.pass(self.limit())?;
        if self.leaders() != leaders {
            return Err(format!(
                "leadership: equal disks have deposed one of {leaders:?}"
            ));
        }
        self.clients.restart_rounds(self.sim.elapsed());
        if self.plan.seed.is_multiple_of(2) {
            self.sim.crash(&hosts[0], false);
            return Ok(());
        }
        let others = hosts[1..].iter().map(String::as_str).chain([clients::HOST]);
        others.for_each(|other| self.sim.net().partition(&*hosts[0], other));
        Ok(())
    }

    /// One of these leaders that has a slow file, and leads no longer.
    fn deposed_with_slow_file(&self, leaders: &[Option<(u64, String)>]) -> Option<String> {
        let now = self.leaders();
        let deposed = leaders.iter().filter(|leader| !now.contains(leader));
        let mut hosts = deposed.flatten().map(|(_, host)| host.clone());
        hosts.find(|host| self.sim.places[host].controls.slow_file().is_some())
    }

    /// The latest term of each group, and its leader.
    fn leaders(&self) -> Vec<Option<(u64, String)>> {
        let led = |host: &String| {
            let term = self.sim.registry.consensus(host)?.elected()?;
            Some((term, host.clone()))
        };
        let leader = |hosts: &Vec<String>| hosts.iter().filter_map(led).max();
        self.groups.iter().map(leader).collect()
    }

    fn begin_faults(&mut self) -> Result<(), String> {
        for (hosts, leader) in self.leaders().into_iter().enumerate() {
            let (_, leader) = leader.ok_or("setup: a group has no leader")?;
            self.groups[hosts].sort_by_key(|host| *host != leader);
        }
        let hosts = self.groups.concat();
        if let Some(absent) = self.plan.returning {
            self.sim.crash(&hosts[absent], false);
            self.pass(WARM_UP)?;
            let group = absent / self.plan.members;
            let hosts_of_group = self.groups[group].clone();
            self.sim.script(|name, audit| {
                let cluster = Cluster::new(&name, &audit).in_partition(PARTITIONS[group]);
                outgrow_log_cache(cluster, hosts_of_group)
            });
            self.sim.start(&hosts[absent]);
        }
        self.clients.leave_home();
        self.sim.audit.log(format!("the faults begin on {hosts:?}"));
        for fault in &self.plan.faults {
            match *fault {
                Fault::File(host, slow) => {
                    let place = &self.sim.places[&hosts[host]];
                    place.controls.set_slow_file(&place.disk, slow);
                    if self.plan.hides_cache {
                        place.disk.hide_cache();
                    }
                }
                Fault::Link(from, to, Link::Barred(barrier)) => {
                    (self.sim.places[&hosts[from]].controls).set_barrier(&hosts[to], barrier);
                }
                Fault::Clients(to, barrier) => {
                    self.clients.controls.set_barrier(&hosts[to], barrier)
                }
                Fault::Link(_, _, Link::Dropped) => {}
            }
        }
        self.drop_packets();
        Ok(())
    }

    fn drop_packets(&self) {
        let hosts = self.groups.concat();
        for fault in &self.plan.faults {
            if let Fault::Link(from, to, Link::Dropped) = *fault {
                self.sim.net().partition_oneway(&*hosts[from], &*hosts[to]);
            }
        }
    }

    fn pass(&mut self, time: Duration) -> Result<(), String> {
        let until = self.sim.elapsed() + time;
        while self.sim.elapsed() < until {
            self.advance()?;
        }
        Ok(())
    }

    fn advance(&mut self) -> Result<(), String> {
        for _ in 0..CHECK_EVERY {
            self.sim.step()?;
        }
        for host in self.groups.concat() {
            match self.sim.registry.take_exit(&host) {
                // A leader whose log has hung for a minute exits on purpose.
                Some(Exit::Fatal(why)) if why.starts_with("the log has not been flushed") => {
                    self.sim.crash(&host, false);
                }
                Some(exit) => return Err(format!("processes: {host} exited: {exit:?}")),
                None => self.wait_for_disk(&host)?,
            }
        }
        for (host, live) in self.sim.registry.shared() {
            if (live.service.as_ref()).is_some_and(|service| service.group.workers.stuck() > 0) {
                return Err(format!("workers: {host} blames a call for its disk"));
            }
        }
        self.clients.check(self.limit())
    }

    /// A simulated node has one async thread, like one with a single CPU, so an operation on a slow
    /// file pauses all of it. Requests read a few records of the state there, but Raft reads none.
    fn wait_for_disk(&mut self, host: &String) -> Result<(), String> {
        let (place, now) = (&self.sim.places[host], self.sim.elapsed());
        let Some(slow) = place.controls.slow_file() else {
            return Ok(());
        };
        let operations = place.controls.take_inline_operations(&place.disk);
        if operations > 0 && slow.file != FileName::State {
            return Err(format!(
                "threads: Raft's thread on {host} waits for {}",
                slow.file
            ));
        }
        if self.plan.hides_cache {
            return Ok(());
        }
        let mut others = self.groups.concat();
        others.push(clients::HOST.to_owned());
        others.retain(|other| other != host);
        if operations > 0 {
            sabotage::reach("request thread waited for the disk");
            let until = self.paused.entry(host.clone()).or_insert(now);
            *until += slow.delay * operations;
            place.controls.stall_until(*until);
            others
                .iter()
                .for_each(|to| self.sim.net().hold(&**host, &**to));
        } else if self.paused.get(host).is_some_and(|until| *until <= now) {
            self.paused.remove(host);
            others.retain(|other| !self.paused.contains_key(other));
            others
                .iter()
                .for_each(|to| self.sim.net().release(&**host, &**to));
            self.drop_packets();
        }
        Ok(())
    }
}

/// Writes more log than a node caches, so that earlier entries come from its disk.
async fn outgrow_log_cache(cluster: Cluster, hosts: Vec<String>) {
    for n in 0..6 {
        let (key, args) = (format!("pad{n}"), json!({ "n": n }));
        cluster.write(&hosts, "pad", &key, &args).await;
    }
}

/// Forms the groups, and returns a partition of each.
async fn form(cluster: Cluster, groups: Vec<Vec<String>>) -> Vec<&'static str> {
    for hosts in &groups {
        cluster.form(hosts).await;
    }
    let node = |host: &String| json!({ "client": format!("{host}:{CLIENT}"), "admin": format!("{host}:{ADMIN}") });
    let addresses = groups.iter().enumerate().map(
        |(group, hosts)| json!({ "group": group, "nodes": Vec::from_iter(hosts.iter().map(node)) }),
    );
    let register = json!({ "fence": {}, "groups": Vec::from_iter(addresses) });
    let deploy = json!({ "fence": {}, "source": clients::APP });
    let mut requests = vec![(admin::path::DEPLOY, deploy)];
    let partitions = PARTITIONS[..groups.len()].to_vec();
    if let Some(name) = partitions.get(1) {
        requests.push((path::GROUPS, register));
        requests.push((path::PARTITIONS, json!({ "name": name, "group": 1 })));
    }
    let at = endpoint(&groups[0][0]);
    for (path, body) in requests {
        let request = AdminRequest::with(&at, path, TimeoutClass::Long, &body).expect("JSON");
        let response = cluster.admin().exchange(&at, request).await;
        (response.and_then(|response| response.accepted(&at))).expect("the request succeeds");
    }
    for partition in &partitions {
        let cluster = cluster.clone().in_partition(partition);
        cluster.write(&groups[0], "fill", "fill", &json!({})).await;
    }
    partitions
}
