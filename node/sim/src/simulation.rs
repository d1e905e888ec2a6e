//! The simulated environment: hosts with their disks and processes, the network and the clock. It
//! follows its driver, and makes no decisions or checks.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use flower_api::MemberId;
use flower_runtime::{config::BackupSettings, env::SeedTree};
use flower_store::Latency;
use flower_store::{Disk, FileName, SimDisk, sabotage};
use rand::Rng;
use turmoil::Sim;

use crate::{
    audit::Audit,
    entropy,
    env::Controls,
    kube::Kube,
    node::{COLD_CACHE_BYTES, Live, NodeLimits, Program, Registry},
    operator, users,
};

const KEYS_FILE: &str = "backup-keys";

/// The disk of a node with a tiny page cache. Most reads miss, so calls are parked and repeated.
const COLD_DISK: Latency = Latency {
    read: Duration::from_millis(1),
    queue_depth: 4,
    cache_bytes: COLD_CACHE_BYTES,
};

/// The client token of every run.
pub const CLIENT_TOKEN: &str = "client-token-of-the-world";
/// The admin token of every run.
pub const ADMIN_TOKEN: &str = "admin-token-of-the-world";
const PEER_TOKEN: &str = "peer-token-of-the-world";

/// The parameters of a simulation.
#[derive(Debug, Clone)]
pub struct Shape {
    /// Determines the whole run.
    pub seed: u64,
    /// Hosts of nodes, by name.
    pub hosts: Vec<String>,
    /// Settings of every node.
    pub limits: NodeLimits,
    /// Largest delay of a message, milliseconds.
    pub latency_ms: u64,
    /// Size of each volume.
    pub disk_bytes: u64,
}

/// A node's host.
pub struct SimHost {
    /// Its volume.
    pub disk: SimDisk,
    /// Its fault controls.
    pub controls: Controls,
    /// Its process is running or starting.
    pub up: bool,
    /// Number of volumes that it has had.
    pub volumes: u64,
    /// The volume is corrupt, so the node may report broken data.
    pub corrupted: bool,
}

/// A simulation. Create and use it inside [`entropy::with_seed`].
pub struct Simulation {
    turmoil: Sim<'static>,
    /// Hosts of nodes.
    pub places: BTreeMap<String, SimHost>,
    /// Processes.
    pub registry: Registry,
    /// The hash and event log.
    pub audit: Audit,
    /// The run's seeds.
    pub seeds: SeedTree,
    /// Settings of every node.
    pub limits: NodeLimits,
    scripts: u32,
    auth: tempfile::TempDir,
}

impl Simulation {
    /// Creates a simulation whose processes all start at once.
    ///
    /// # Panics
    /// When there is no room for four small files.
    pub fn new(shape: &Shape) -> Self {
        let mut turmoil = turmoil::Builder::new()
            .simulation_duration(Duration::from_secs(24 * 3_600))
            .tick_duration(Duration::from_millis(1))
            .min_message_latency(Duration::from_micros(100))
            .max_message_latency(Duration::from_millis(shape.latency_ms.max(1)))
            .tcp_capacity(4_096)
            // For links broken by `Simulation::set_loss`.
            .repair_rate(0.2)
            .rng_seed(shape.seed)
            .build();
        let seeds = SeedTree::from_number(shape.seed);
        let auth = temporary_folder();
        write_tokens(auth.path());
        std::fs::write(auth.path().join(KEYS_FILE), "5a".repeat(32)).expect("room for a key");
        let (audit, registry) = (Audit::default(), Registry::default());
        let mut places = BTreeMap::new();
        for name in &shape.hosts {
            let disk = SimDisk::new(seeds.child(&format!("disk {name}")).rng().next_u64());
            disk.set_capacity(shape.disk_bytes);
            if shape.limits.page_cache_bytes <= COLD_CACHE_BYTES {
                disk.set_latency(COLD_DISK);
            }
            let controls = Controls::default();
            if !shape.limits.retains_log {
                controls.serve().log_retention_bytes = Some(0);
            }
            let program = Program {
                name: name.clone(),
                seeds: seeds.clone(),
                limits: shape.limits,
                disk: disk.clone(),
                auth: auth.path().to_owned(),
                controls: controls.clone(),
                audit: audit.clone(),
                registry: registry.clone(),
            };
            turmoil.host(name.as_str(), move || program.clone().run());
            let place = SimHost {
                disk,
                controls,
                up: true,
                volumes: 1,
                corrupted: false,
            };
            places.insert(name.clone(), place);
        }
        Self {
            turmoil,
            places,
            registry,
            audit,
            seeds,
            limits: shape.limits,
            scripts: 0,
            auth,
        }
    }

    /// Makes all nodes accept end users, and back up with these settings, from their next start.
    pub(crate) fn configure(&self, backup: Option<BackupSettings>) {
        let users = users::settings(self.auth.path());
        for place in self.places.values() {
            let mut serve = place.controls.serve();
            (serve.users, serve.backup) = (users.clone(), backup.clone());
        }
    }

    /// A file with a key for backups, which is the same in every simulation.
    pub(crate) fn backup_keys_file(&self) -> String {
        self.auth.path().join(KEYS_FILE).display().to_string()
    }

    /// Simulated time since the start.
    pub fn elapsed(&self) -> Duration {
        self.turmoil.elapsed()
    }

    /// Advances time by one millisecond.
    ///
    /// # Errors
    /// When a script fails.
    pub fn step(&mut self) -> Result<(), String> {
        self.turmoil.step().map_err(|e| e.to_string())?;
        entropy::set_clock(self.turmoil.elapsed());
        Ok(())
    }

    /// Starts a script on its own host, `name`.
    pub fn spawn(&mut self, name: &str, work: impl Future<Output = ()> + 'static) {
        self.turmoil.client(name, async move {
            work.await;
            Ok(())
        });
    }

    /// Starts the operator on its host, `op`.
    pub fn spawn_operator(&mut self, kube: &Kube) {
        let (kube, audit) = (kube.clone(), self.audit.clone());
        self.turmoil.host("op", move || {
            let (kube, audit) = (kube.clone(), audit.clone());
            async move {
                operator::run("op".into(), kube, audit).await;
                Ok(())
            }
        });
    }

    /// Kills the operator at an arbitrary point and restarts it.
    pub fn restart_operator(&mut self) {
        self.turmoil.crash("op");
        self.turmoil.bounce("op");
    }

    /// Runs a script on its own host, and advances the simulation until it finishes.
    ///
    /// # Panics
    /// If it fails or takes more than ten simulated minutes.
    pub fn script<T: 'static, F: Future<Output = T> + 'static>(
        &mut self,
        work: impl FnOnce(String, Audit) -> F,
    ) -> T {
        self.scripts += 1;
        let name = format!("script{}", self.scripts);
        let done = Arc::new(Mutex::new(None));
        let slot = done.clone();
        let work = work(name.clone(), self.audit.clone());
        self.spawn(&name, async move {
            let value = work.await;
            *slot.lock().expect("one thread") = Some(value);
        });
        let limit = self.elapsed() + Duration::from_secs(600);
        loop {
            if let Some(value) = done.lock().expect("one thread").take() {
                return value;
            }
            assert!(
                self.elapsed() < limit,
                "a script takes more than ten minutes"
            );
            self.step().unwrap_or_else(|e| panic!("{e}"));
        }
    }

    /// Advances the simulation until `met` returns a value.
    ///
    /// # Panics
    /// After two simulated minutes.
    pub fn until<T>(&mut self, what: &str, mut met: impl FnMut(&Self) -> Option<T>) -> T {
        let limit = self.elapsed() + Duration::from_secs(120);
        loop {
            if let Some(found) = met(self) {
                return found;
            }
            assert!(self.elapsed() < limit, "waited two minutes until {what}");
            self.step().unwrap_or_else(|e| panic!("{what}: {e}"));
        }
    }

    /// Advances the simulation until the nodes of these hosts have the same state.
    ///
    /// # Panics
    /// As [`Simulation::until`].
    pub fn same_state(&mut self, hosts: &[String]) {
        self.until("all nodes have the same state", |sim| {
            let states: Vec<_> = hosts
                .iter()
                .map(|name| {
                    let view = sim.registry.consensus(name)?.view();
                    Some((view.applied()?, view.checksum()))
                })
                .collect::<Option<_>>()?;
            states.windows(2).all(|w| w[0] == w[1]).then_some(())
        });
    }

    /// The node on a host, once it runs.
    pub fn node(&mut self, name: &str) -> Live {
        self.until("a node runs", |sim| sim.registry.live(name))
    }

    /// The leader's host, if there is exactly one leader.
    pub fn leader(&self) -> Option<String> {
        let mut leaders = self.registry.shared().into_iter().filter(|(_, live)| {
            let consensus = live.consensus.as_ref();
            consensus.is_some_and(|c| c.leadership().borrow().is_some())
        });
        let (name, _) = leaders.next()?;
        leaders.next().is_none().then_some(name)
    }

    /// The latest term in which a running node was elected and still considers itself the leader.
    pub fn term(&self) -> Option<u64> {
        let running = self.registry.shared();
        let terms = running
            .iter()
            .map(|(_, live)| live.consensus.as_ref()?.elected());
        terms.flatten().max()
    }

    /// The sender and receiver of a snapshot in transfer: the receiver has an incoming file, and
    /// the sender reports the transfer.
    pub fn snapshot_transfer(&self) -> Option<(String, String)> {
        let running = self.registry.shared();
        let mut receivers = running.iter().filter(|(name, _)| {
            let arriving = self.places[name].disk.len(FileName::Incoming);
            arriving.is_ok_and(|bytes| bytes.is_some())
        });
        receivers.find_map(|(receiver, to)| {
            let (sender, _) = running
                .iter()
                .find(|(_, live)| is_sending_snapshot(live, to.member))?;
            Some((sender.clone(), receiver.clone()))
        })
    }

    /// Kills a process. With `power`, the power is cut first, so that dropping the process writes
    /// nothing more and some unsynced writes are lost.
    pub fn crash(&mut self, name: &str, power: bool) {
        match self.snapshot_transfer() {
            Some((sender, _)) if sender == name => sabotage::reach("image lost its sender"),
            Some((_, receiver)) if receiver == name => sabotage::reach("image lost its receiver"),
            _ => {}
        }
        let Some(place) = self.places.get_mut(name) else {
            return;
        };
        if power {
            place.disk.cut_power();
        } else {
            place.disk.kill();
        }
        place.up = false;
        self.registry.forget(name);
        self.turmoil.crash(name);
        // The kernel of a killed process refuses connections; a host without power stays silent.
        self.set_refusing(name, !power);
        let how = if power { "power cut" } else { "killed" };
        self.audit.log(format!("{name}: {how}"));
    }

    /// Restarts the process of a host that is down.
    pub fn start(&mut self, name: &str) {
        if let Some(place) = self.places.get_mut(name)
            && !place.up
        {
            place.up = true;
            self.audit.log(format!("{name}: starts"));
            self.turmoil.bounce(name);
            self.set_refusing(name, false);
        }
    }

    fn set_refusing(&self, name: &str, refusing: bool) {
        for place in self.places.values() {
            place.controls.set_refused_by(name, refusing);
        }
    }

    /// Gives a host that is down an empty volume.
    pub fn wipe(&mut self, name: &str) {
        if let Some(place) = self.places.get_mut(name) {
            place.disk.wipe();
            place.volumes += 1;
            place.corrupted = false;
            self.audit.log(format!("{name}: has an empty volume"));
        }
    }

    /// Sets how many of 10,000 messages break their link, in both directions.
    pub fn set_loss(&mut self, of_10_000: u32) {
        self.turmoil.set_fail_rate(f64::from(of_10_000) / 10_000.0);
    }

    /// The network.
    pub fn net(&self) -> &Sim<'static> {
        &self.turmoil
    }
}

/// Whether a node reports that it is sending a snapshot to a member.
fn is_sending_snapshot(live: &Live, to: Option<MemberId>) -> bool {
    let followers = live.consensus.as_ref().map(|c| c.report().followers);
    let mut followers = followers.unwrap_or_default().into_iter();
    followers.any(|follower| Some(follower.member) == to && follower.image.is_some())
}

/// Creates the folder on another thread. On this one, the simulated clock would give every process
/// the same name, and collisions with other runs would draw from the seed's randomness.
fn temporary_folder() -> tempfile::TempDir {
    let created = std::thread::spawn(tempfile::tempdir).join();
    created.expect("no panic").expect("a temporary folder")
}

fn write_tokens(dir: &Path) {
    for (file, token) in [
        ("client", CLIENT_TOKEN),
        ("admin", ADMIN_TOKEN),
        ("peer", PEER_TOKEN),
    ] {
        let written = std::fs::write(dir.join(file), token);
        written.expect("room for a small file");
    }
}
