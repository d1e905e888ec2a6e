//! One simulation run from start to verdict: the cluster forms, clients run while faults are
//! injected, the faults are healed, and all invariants are checked. A campaign runs many seeds.

mod phases;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    panic::{AssertUnwindSafe, catch_unwind},
    rc::Rc,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use flower_api::{Revision, backup::BackupStatus};
use flower_engine::View;
use flower_load::{
    history::{History, Op, Outcome},
    watcher::{self, Watched},
    workload::{Clients, MONEY},
};
use flower_store::{
    Disk,
    sabotage::{self, Bug},
};
use object_store::memory::InMemory;
use rand::rngs::StdRng;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    bucket::{Bucket, Service},
    bundle,
    check::{self, observer::Observer, restores::ArchiveCopy, rows::Rows},
    clocks::true_ms,
    cluster::Cluster,
    entropy,
    fault::Fault,
    faults::Faults,
    features::{Event, Features},
    kube::Kube,
    kubelet,
    node::Exit,
    operator::host,
    plan::{NODES_MAX, Plan},
    simulation::{Shape, Simulation},
    stale::{Current, Stale},
    users::{self, Users},
    watch,
    whole::{is_purged, is_same, is_whole},
};

/// Deadline for forming a cluster without faults.
const FORM_TIMEOUT: Duration = Duration::from_secs(60);
/// Deadline for converging after the faults.
pub const HEALS: Duration = Duration::from_secs(120);
/// Deadline for the clients' last calls.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Steps between turns of the simulated kubelet.
const KUBELET_EVERY: u64 = 20;

/// Exit messages that indicate a disk failure: EIO, ENOSPC, and the error that an open file returns
/// after either.
const DISK_ERRORS: [&str; 3] = ["os error 5", "os error 28", "Previous I/O error"];

/// Settings of one run.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// Determines the whole run.
    pub seed: u64,
    /// Simulated seconds of load under faults.
    pub seconds: u64,
    /// The injected bug, if any.
    pub broken: Option<Bug>,
    /// Write the nodes' logs to standard error.
    pub log: bool,
    /// Record all inputs of the hash.
    pub trace: bool,
}

/// The result of one run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RunResult {
    /// The seed.
    pub seed: u64,
    /// Hash of every frame, disk operation and job.
    pub hash: String,
    /// Number of inputs of the hash.
    pub hashed: u64,
    /// Simulated duration in milliseconds.
    pub world_ms: u64,
    /// Client calls.
    pub calls: usize,
    /// Acknowledged writes.
    pub written: usize,
    /// Writes with unknown outcome.
    pub unknown: usize,
    /// Successful reads.
    pub read: usize,
    /// States that were reached, and how often.
    pub reached: BTreeMap<String, u64>,
    /// The violation, if any.
    pub failure: Option<String>,
    /// The plan, if the run failed.
    pub plan: Vec<String>,
    /// The last events, if the run failed.
    pub events: Vec<String>,
    /// The hash after each step and the step's description, if tracing was enabled.
    #[serde(skip)]
    pub trace: Vec<(u64, String)>,
}

/// Runs one simulation. A process must run only one, because process-wide state in libraries would
/// make a second run diverge from its seed.
pub fn run(settings: Settings) -> RunResult {
    entropy::with_seed(settings.seed, || {
        sabotage::inject(settings.broken);
        sabotage::take_reached();
        let plan = Plan::from_seed(settings.seed, settings.seconds);
        let mut driver = Driver::new(plan);
        if settings.trace {
            driver.sim.audit.trace();
        }
        let _logs = watch::logs(&driver.sim.audit, settings.log);
        let ended = catch_unwind(AssertUnwindSafe(|| driver.run()));
        let failure = match ended {
            Ok(ended) => ended.err(),
            Err(_) => Some(format!("panic: {}", watch::last_panic())),
        };
        let verdict = driver.verdict(failure);
        // A simulation that panicked may panic again when it is dropped.
        let _ = catch_unwind(AssertUnwindSafe(move || drop(driver)));
        verdict
    })
}

enum TimelineEntry {
    Fault(Fault),
    Event(Event),
}

struct Driver {
    plan: Plan,
    sim: Simulation,
    kube: Kube,
    clients: Clients,
    watched: Watched,
    observer: Observer,
    faults: Faults,
    rng: StdRng,
    steps: u64,
    stale: Stale,
    features: Features,
    users: Users,
    bucket: Bucket,
    copies: Vec<ArchiveCopy>,
    /// The backup statuses that leaders have reported.
    statuses: Rc<RefCell<Vec<BackupStatus>>>,
    /// Some of the revisions at which log entries ended.
    revisions: BTreeSet<Revision>,
    /// The true time at which the faults began.
    began_ms: u64,
}

impl Driver {
    fn new(mut plan: Plan) -> Self {
        let features = Features::of(&plan);
        if features.outvoted {
            plan.faults.clear();
        }
        let mut sim = Simulation::new(&Shape {
            seed: plan.seed,
            hosts: (0..NODES_MAX).map(host).collect(),
            limits: plan.limits,
            latency_ms: plan.latency_ms,
            disk_bytes: plan.disk_bytes,
        });
        for ordinal in 0..NODES_MAX {
            sim.crash(&host(ordinal), false);
        }
        let keys_file = sim.backup_keys_file();
        sim.configure(features.backup.map(|backup| backup.settings(keys_file)));
        let rng = sim.seeds.child("store").rng();
        let bucket = Bucket::new(InMemory::new(), rng, Service::HEALTHY);
        bucket.install();
        let kube = Kube::default();
        {
            let mut objects = kube.objects();
            objects.replicas = plan.replicas;
            objects.generation = 1;
            objects.bundle = bundle::first();
            objects.set_replicas = Some(plan.replicas);
        }
        sim.spawn_operator(&kube);
        let clients = Clients {
            workload: plan.workload.clone(),
            // Includes hosts that do not exist yet, because a client may know them in advance.
            hosts: (0..plan.most_replicas()).map(host).collect(),
            history: History::default(),
            serial: Arc::new(AtomicU64::new(0)),
            stop: Arc::new(AtomicBool::new(false)),
        };
        let mut others = vec!["op".to_owned(), users::HOST.to_owned()];
        others.extend((0..plan.workload.clients).map(client));
        others.extend((0..plan.workload.watchers).map(watcher));
        let rng = sim.seeds.child("faults").rng();
        let mut faults = Faults::new(rng, plan.latency_ms, plan.disk_bytes, others);
        faults.clocks.outvoted = features.outvoted;
        Self {
            rng: sim.seeds.child("driver").rng(),
            plan,
            sim,
            kube,
            clients,
            watched: Watched::default(),
            observer: Observer::default(),
            faults,
            steps: 0,
            stale: Stale::default(),
            features,
            users: Users::default(),
            bucket,
            copies: Vec::new(),
            statuses: Rc::default(),
            revisions: BTreeSet::new(),
            began_ms: 0,
        }
    }

    /// Runs all phases.
    fn run(&mut self) -> Result<(), String> {
        self.until("the cluster is formed", FORM_TIMEOUT, |driver| {
            is_whole(&driver.sim, &driver.kube)
        })?;
        for number in 0..self.plan.workload.clients {
            let name = client(number);
            let (all, audit) = (self.clients.clone(), self.sim.audit.clone());
            let seeds = self.sim.seeds.clone();
            let at = name.clone();
            self.sim.spawn(&name, async move {
                if number == 0 {
                    all.clone().open(&Cluster::new(&at, &audit)).await;
                }
                let number = number + 1;
                let rng = seeds.child(&format!("client {number}")).rng();
                all.run(number, Cluster::new(&at, &audit), rng).await;
            });
        }
        self.spawn_watchers();
        self.spawn_users();
        let accounts = self.plan.workload.accounts as usize;
        self.until("accounts are open", FORM_TIMEOUT, |driver| {
            let ops = driver.clients.history.ops();
            let open = |op: &&Op| op.client == 0 && op.ended.is_some();
            ops.iter().filter(open).count() == accounts
        })?;
        self.inject_faults()?;
        self.faults.heal(&mut self.sim, &self.kube);
        self.bucket.set_service(Service::HEALTHY);
        self.recover()?;
        self.check()
    }

    fn spawn_watchers(&mut self) {
        for number in 0..self.plan.workload.watchers {
            let (name, audit) = (watcher(number), self.sim.audit.clone());
            let rng = self.sim.seeds.child(&name).rng();
            let (clients, watched) = (self.clients.clone(), self.watched.clone());
            let at = name.clone();
            self.sim.spawn(&name, async move {
                let target = Cluster::new(&at, &audit);
                watcher::run(number, target, rng, clients, watched).await;
            });
        }
    }

    /// Injects each fault at its planned time.
    fn inject_faults(&mut self) -> Result<(), String> {
        let begin = self.sim.elapsed();
        self.began_ms = true_ms();
        let faults = self.plan.faults.iter();
        let mut steps: Vec<_> = faults
            .map(|(at, fault)| (*at, TimelineEntry::Fault(fault.clone())))
            .collect();
        steps.extend(
            self.features
                .events
                .iter()
                .map(|(at, event)| (*at, TimelineEntry::Event(*event))),
        );
        steps.sort_by_key(|(at, _)| *at);
        for (at, step) in steps {
            self.advance_to(begin + Duration::from_millis(at))?;
            match step {
                TimelineEntry::Fault(Fault::StaleCall) => self.stale_call(),
                TimelineEntry::Fault(fault) => self.faults.begin(&mut self.sim, &self.kube, &fault),
                TimelineEntry::Event(event) => self.begin_event(event),
            }
        }
        self.advance_to(begin + Duration::from_millis(self.plan.ends_ms))
    }

    /// Checks liveness: the cluster matches its spec and accepts writes within the deadline.
    fn recover(&mut self) -> Result<(), String> {
        let before = self.clients.history.ops().len();
        self.await_spec()?;
        self.until("a write is acknowledged", HEALS, |driver| {
            let ops = driver.clients.history.ops();
            let written = |op: &Op| matches!(op.outcome, Outcome::Written { .. });
            ops.iter().skip(before).any(written)
        })?;
        self.clients.stop.store(true, Ordering::Relaxed);
        self.correct_clocks()?;
        self.await_archive()?;
        self.users.stop();
        self.until("clients end", DRAIN_TIMEOUT, |driver| {
            let ops = driver.clients.history.ops();
            ops.iter().all(|op| op.ended.is_some()) && driver.users.is_idle()
        })?;
        self.until("all nodes hold the same state", HEALS, |driver| {
            is_same(&driver.sim) && is_whole(&driver.sim, &driver.kube)
        })?;
        self.until("logs are purged", HEALS, |driver| is_purged(&driver.sim))?;
        self.await_final_updates()
    }

    /// Checks that every watch receives the final state.
    fn await_final_updates(&mut self) -> Result<(), String> {
        let hosts = self.clients.hosts.clone();
        let last = self.script("last", move |cluster| async move {
            let key = json!({ "key": watcher::KEY });
            let register = cluster.read(&hosts, "get", "fresh", &key).await;
            let lists = cluster.read(&hosts, "catalogue", "fresh", &json!({})).await;
            (register, lists)
        })?;
        let part = |name: &str| last.0[name].as_u64().unwrap_or(u64::MAX);
        let last = watcher::Current {
            register: Some((part("serial"), part("version"))),
            lists: serde_json::from_value(last.1).ok(),
        };
        self.until("every watch has the final state", HEALS, |driver| {
            let current = driver.watched.current();
            current.iter().all(|state| *state == last)
        })
    }

    fn check(&mut self) -> Result<(), String> {
        let hosts = self.clients.hosts.clone();
        let traces = self.script("final-read", move |cluster| async move {
            cluster.traces(&hosts).await
        })?;
        let mut rows = Rows::default();
        for (name, live) in self.sim.registry.running() {
            let Some(consensus) = live.consensus else {
                continue;
            };
            let view = consensus.view();
            let recount = view.recount().map_err(|e| format!("{name}: {e}"))?;
            if recount.checksum != view.checksum() {
                return Err(format!("{name}: the checksum does not match the records"));
            }
            let view: Arc<dyn View> = view;
            if let Some(wrong) = check::derived::find_violation(&view) {
                return Err(format!("{name}: {wrong}"));
            }
            rows = Rows::of(&view)?;
        }
        let ops = self.clients.history.ops();
        let history = flower_load::check::FinishedHistory {
            ops: &ops,
            traces: &traces,
            each: MONEY,
        };
        flower_load::check::find_violation(&history).map_or(Ok(()), Err)?;
        self.check_features(&rows)
    }

    /// Runs a script on its own host while the simulation continues.
    fn script<T: 'static, F: Future<Output = T> + 'static>(
        &mut self,
        name: &str,
        work: impl FnOnce(Cluster) -> F,
    ) -> Result<T, String> {
        let done = Arc::new(Mutex::new(None));
        let slot = done.clone();
        let work = work(Cluster::new(name, &self.sim.audit));
        self.sim.spawn(name, async move {
            let value = work.await;
            *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
        });
        self.until("a script finishes", HEALS, |_| {
            done.lock()
                .unwrap_or_else(PoisonError::into_inner)
                .is_some()
        })?;
        let value = done.lock().unwrap_or_else(PoisonError::into_inner).take();
        value.ok_or_else(|| "the script has no result".to_owned())
    }

    fn advance_to(&mut self, until: Duration) -> Result<(), String> {
        while self.sim.elapsed() < until {
            self.step()?;
        }
        Ok(())
    }

    fn until(
        &mut self,
        what: &str,
        limit: Duration,
        met: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let end = self.sim.elapsed() + limit;
        loop {
            // The check is expensive, so it does not run every millisecond.
            if self.steps.is_multiple_of(KUBELET_EVERY) && met(self) {
                return Ok(());
            }
            if self.sim.elapsed() >= end {
                let seconds = limit.as_secs();
                return Err(format!("liveness: waited {seconds} s until {what}"));
            }
            self.step()?;
        }
    }

    fn step(&mut self) -> Result<(), String> {
        self.steps += 1;
        self.sim.step()?;
        self.bucket.deliver();
        self.faults.turn(&mut self.sim, &self.kube);
        if self.steps.is_multiple_of(KUBELET_EVERY) {
            let nodes = self.sim.registry.shared().into_iter();
            let views = nodes.filter_map(|(_, live)| Some(live.consensus.as_ref()?.view()));
            self.revisions.extend(views.map(|view| view.revision()));
            if let Some(why) = self.observer.look_at_ends(&self.sim, &self.kube) {
                return Err(why);
            }
            for (name, exit) in kubelet::turn(&mut self.sim, &self.kube) {
                self.handle_exit(&name, &exit)?;
            }
        }
        if let Some(why) = self.observer.look(&self.sim) {
            return Err(why);
        }
        if let Some(why) = self.watched.wrong().or_else(sabotage::vote_forgotten) {
            return Err(why);
        }
        self.stale.accepted().map_or(Ok(()), Err)
    }

    /// Handles a process that exited on its own. Only a reported, injected disk failure excuses
    /// that.
    fn handle_exit(&mut self, name: &str, exit: &Exit) -> Result<(), String> {
        let Exit::Fatal(why) = exit else {
            return Ok(());
        };
        let disk = &self.sim.places[name].disk;
        let full = disk.space().is_ok_and(|space| space.free < 64 << 20);
        let bad = self.faults.bad_disks.remove(name);
        match DISK_ERRORS.iter().any(|error| why.contains(error)) {
            true if full => sabotage::reach("ended by a full disk"),
            true if bad => sabotage::reach("ended by a bad disk"),
            _ => return Err(format!("{name} exited unexpectedly: {why}")),
        }
        Ok(())
    }

    /// Replays an old admin call, if there is a leader.
    fn stale_call(&mut self) {
        let Some(ordinal) = (0..NODES_MAX).find(|o| Some(host(*o)) == self.sim.leader()) else {
            return;
        };
        let current = Current {
            configuration: self.observer.members.version(),
            deployed: self.observer.deployed,
            generation: self.observer.generation,
        };
        let (sim, rng) = (&mut self.sim, &mut self.rng);
        self.stale.deliver(sim, &self.kube, rng, ordinal, current);
    }

    fn verdict(&mut self, failure: Option<String>) -> RunResult {
        let ops = self.clients.history.ops();
        let count = |fits: &dyn Fn(&Op) -> bool| ops.iter().filter(|op| fits(op)).count();
        let mut states = sabotage::take_reached();
        states.extend(self.observer.reached());
        let watched = self.watched.reached();
        states.extend(watched.into_iter().filter(|(_, count)| *count > 0));
        if ops.iter().any(|op| op.replays > 0) {
            states.insert("receipt replayed", 1);
        }
        let named = states.into_iter();
        let reached = named.map(|(state, count)| (state.to_owned(), count));
        let mut digests = Vec::new();
        for place in self.sim.places.values() {
            digests.extend(place.disk.digest().to_le_bytes());
        }
        self.sim.audit.record("disks", "", &digests);
        let (hash, hashed) = self.sim.audit.hash();
        let writes = |op: &Op| op.call.serial().is_some();
        let (mut plan, mut events) = (Vec::new(), Vec::new());
        if failure.is_some() {
            plan.extend(self.plan.to_string().lines().map(ToOwned::to_owned));
            plan.push(format!("  {:?}", self.features));
            events = self.sim.audit.last(60);
        }
        RunResult {
            seed: self.plan.seed,
            hash: format!("{hash:016x}"),
            hashed,
            world_ms: self.sim.elapsed().as_millis() as u64,
            calls: ops.len(),
            written: count(&|op| writes(op) && matches!(op.outcome, Outcome::Written { .. })),
            unknown: count(&|op| writes(op) && op.outcome == Outcome::Unknown),
            read: count(&|op| {
                let class = op.call.class();
                class.is_some() && op.ended.is_some() && op.outcome != Outcome::None
            }),
            reached: reached.collect(),
            failure,
            plan,
            events,
            trace: self.sim.audit.take_trace(),
        }
    }
}

fn watcher(number: u32) -> String {
    format!("watcher{number}")
}

fn client(number: u32) -> String {
    format!("client{number}")
}
