//! One node as a simulated process: the production components over the simulated `Env`. It
//! publishes its handles and its exit in the registry, for the driver and the checkers.

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use flower_api::sizing::Workload;
use flower_api::{GroupId, MemberId};
use flower_engine::Limits;
use flower_group::{metrics::Metrics, users::tokens::Tokens};
use flower_raft::{Consensus, ConsensusSettings, Timing, node::NodeSettings};
use flower_runtime::{
    config::ServeSettings,
    env::{Env, Fatal, SeedTree},
    host::{Host, footprint::Meter},
};
use flower_server::{
    server::run::{Parts, Running},
    service::Service,
};
use flower_store::{DirSettings, SimDisk};
use tokio::sync::mpsc;

use crate::{
    audit::Audit,
    env::{Controls, env},
};

/// The client port of every node.
pub const CLIENT: u16 = flower_api::ports::CLIENT;
/// The peer port.
pub const PEER: u16 = flower_api::ports::PEER;
/// The admin port.
pub const ADMIN: u16 = flower_api::ports::ADMIN;

/// The group of a host: N if its name starts with `gN-`, and otherwise 0.
pub fn group_of(host: &str) -> GroupId {
    let number = host
        .strip_prefix('g')
        .and_then(|rest| rest.split_once('-')?.0.parse().ok());
    GroupId(number.unwrap_or(0))
}

/// A node with this page cache also has a disk whose reads take time.
pub const COLD_CACHE_BYTES: u64 = 16 << 10;

/// Node settings that a plan randomizes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeLimits {
    /// `snapshot.afterLogBytes`.
    pub snapshot_after_log_bytes: u64,
    /// Whether members retain the log that an absent voter needs.
    pub retains_log: bool,
    /// Bytes between checkpoints.
    pub checkpoint_bytes: u64,
    /// Milliseconds between checkpoints.
    pub checkpoint_ms: u64,
    /// redb's page cache for the state.
    pub page_cache_bytes: u64,
    /// Bytes of log kept in memory.
    pub log_tail_bytes: u64,
    /// Queue capacity of the sequencer, and of the workers.
    pub queue: usize,
    /// Receipt retention.
    pub retention_ms: u64,
}

impl Default for NodeLimits {
    fn default() -> Self {
        Self {
            snapshot_after_log_bytes: 256 << 10,
            retains_log: true,
            checkpoint_bytes: 64 << 10,
            checkpoint_ms: 1_000,
            page_cache_bytes: 4 << 20,
            log_tail_bytes: 1 << 20,
            queue: flower_api::limits::QUEUE,
            retention_ms: flower_api::limits::RECEIPT_RETENTION_MS,
        }
    }
}

impl NodeLimits {
    /// Frequent checkpoints and purges, so that a member needs a snapshot after a brief absence.
    pub fn small_log() -> Self {
        Self {
            snapshot_after_log_bytes: 8 << 10,
            retains_log: false,
            checkpoint_bytes: 4 << 10,
            checkpoint_ms: 50,
            log_tail_bytes: 4 << 10,
            ..Self::default()
        }
    }
}

/// A node that has opened its data.
#[derive(Clone)]
pub struct Live {
    /// `None` if the data is broken.
    pub consensus: Option<Consensus>,
    /// `None` if the data is broken.
    pub service: Option<Arc<Service>>,
    /// Why it is broken.
    pub broken: Option<String>,
    /// The member id of its data directory.
    pub member: Option<MemberId>,
    stop: mpsc::UnboundedSender<()>,
}

impl Live {
    /// Requests a graceful stop, like SIGTERM.
    pub fn stop(&self) {
        let _ = self.stop.send(());
    }
}

/// How a process exited.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Exit {
    /// A fatal error.
    Fatal(String),
    /// A requested stop.
    Stopped,
}

/// The state of the processes, by host.
#[derive(Clone, Default)]
pub struct Registry(Arc<Mutex<BTreeMap<String, Entry>>>);

#[derive(Default)]
struct Entry {
    live: Option<Arc<Live>>,
    exit: Option<Exit>,
    starts: u64,
}

impl Registry {
    fn all(&self) -> MutexGuard<'_, BTreeMap<String, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// The node that runs on a host, once its data is open.
    pub fn live(&self, name: &str) -> Option<Live> {
        self.all().get(name)?.live.as_deref().cloned()
    }
    /// Like [`Registry::live`], for its consensus alone, which is much cheaper to clone.
    pub fn consensus(&self, name: &str) -> Option<Consensus> {
        self.all().get(name)?.live.as_ref()?.consensus.clone()
    }
    /// All running nodes.
    pub fn running(&self) -> Vec<(String, Live)> {
        let nodes = self.shared().into_iter();
        nodes
            .map(|(name, live)| (name, Live::clone(&live)))
            .collect()
    }
    /// Like [`Registry::running`], without cloning the nodes, which is too slow for every step.
    pub(crate) fn shared(&self) -> Vec<(String, Arc<Live>)> {
        let all = self.all();
        all.iter()
            .filter_map(|(name, entry)| Some((name.clone(), entry.live.clone()?)))
            .collect()
    }
    /// Takes the exit of a host's process, if it has exited.
    pub fn take_exit(&self, name: &str) -> Option<Exit> {
        let mut all = self.all();
        let entry = all.get_mut(name)?;
        let exit = entry.exit.take()?;
        entry.live = None;
        Some(exit)
    }
    /// Removes the process of a host.
    pub fn forget(&self, name: &str) {
        if let Some(entry) = self.all().get_mut(name) {
            (entry.live, entry.exit) = (None, None);
        }
    }
    fn begin(&self, name: &str) -> u64 {
        let mut all = self.all();
        let entry = all.entry(name.to_owned()).or_default();
        entry.starts += 1;
        entry.starts
    }
    fn set_live(&self, name: &str, live: Live) {
        self.all().entry(name.to_owned()).or_default().live = Some(Arc::new(live));
    }
    fn set_exit(&self, name: &str, exit: Exit) {
        self.all().entry(name.to_owned()).or_default().exit = Some(exit);
    }
}

/// Everything that a host needs to start and restart its process.
#[derive(Clone)]
pub struct Program {
    /// Name of the host and node.
    pub name: String,
    /// The run's seeds.
    pub seeds: SeedTree,
    /// Settings.
    pub limits: NodeLimits,
    /// The volume.
    pub disk: SimDisk,
    /// Directory of the tokens.
    pub auth: PathBuf,
    /// Fault controls.
    pub controls: Controls,
    /// The run's audit.
    pub audit: Audit,
    /// The run's registry.
    pub registry: Registry,
}

impl Program {
    /// Runs one process to its exit. It then stays until the driver takes it down, because the
    /// driver decides which writes survive a power cut.
    pub async fn run(self) -> turmoil::Result {
        let start = self.registry.begin(&self.name);
        let seeds = self.seeds.child(&format!("{} {start}", self.name));
        let env = env(seeds, &self.name, &self.disk, &self.audit, &self.controls);
        let exit = match self.serve(&env).await {
            Ok(()) => Exit::Stopped,
            Err(fatal) => Exit::Fatal(fatal.to_string()),
        };
        self.audit.log(format!("{}: exited: {exit:?}", self.name));
        self.registry.set_exit(&self.name, exit);
        std::future::pending().await
    }

    async fn serve(&self, env: &Env) -> Result<(), Fatal> {
        let tasks = env.tasks.clone();
        let running = tokio::select! {
            running = Running::start(self.parts(env)?) => running?,
            fatal = tasks.fatal() => return Err(fatal),
        };
        let (stop, mut stop_requests) = mpsc::unbounded_channel();
        let live = Live {
            consensus: running.node().consensus().cloned(),
            service: running.service().cloned(),
            broken: running.node().broken().map(ToOwned::to_owned),
            member: running.node().identity().member,
            stop,
        };
        let member = live.member.map_or_else(|| "none".into(), |m| m.to_string());
        let broken = live.broken.as_deref().unwrap_or("");
        self.audit
            .log(format!("{}: running, member {member} {broken}", self.name));
        self.registry.set_live(&self.name, live);
        tokio::select! {
            _ = stop_requests.recv() => {}
            fatal = tasks.fatal() => return Err(fatal),
        }
        tokio::select! {
            stopped = running.stop() => stopped,
            fatal = tasks.fatal() => Err(fatal),
        }
    }

    /// Elections use their own timers, which run at the host clock's rate when the process starts.
    fn timing(&self) -> Timing {
        let usual = Timing::default();
        Timing {
            heartbeat: self.controls.truly(usual.heartbeat),
            election_min: self.controls.truly(usual.election_min),
            election_max: self.controls.truly(usual.election_max),
        }
    }

    fn parts(&self, env: &Env) -> Result<Parts, Fatal> {
        let at = |port| (Ipv4Addr::UNSPECIFIED, port).into();
        let host = Host::below(&self.auth);
        let tokens = Tokens::open(host.clone(), "/").map_err(|e| Fatal::new(e.to_string()))?;
        let tokens = Arc::new(tokens);
        let limits = &self.limits;
        let node = NodeSettings {
            name: self.name.clone(),
            client_address: format!("{}:{CLIENT}", self.name),
            directory: DirSettings {
                log_cache_bytes: 1 << 20,
                log_tail_bytes: limits.log_tail_bytes,
                page_cache_bytes: limits.page_cache_bytes,
                value_cache_bytes: 1 << 20,
                group: group_of(&self.name),
            },
            consensus: ConsensusSettings {
                snapshot_after_log_bytes: limits.snapshot_after_log_bytes,
                checkpoint_bytes: limits.checkpoint_bytes,
                checkpoint_every: Duration::from_millis(limits.checkpoint_ms),
                timing: self.timing(),
                ..ConsensusSettings::new(at(PEER), tokens.clone())
            },
        };
        Ok(Parts {
            env: env.clone(),
            node,
            revocations_dir: None,
            serve: ServeSettings {
                limits: Limits::default(),
                retention_ms: limits.retention_ms,
                queue: limits.queue,
                join_cluster: true,
                // The default worker count. With fewer, mutations would never be prepared
                // concurrently.
                workers: Workload::default().workers,
                ..self.controls.serve().clone()
            },
            client: at(CLIENT),
            admin: at(ADMIN),
            tokens,
            metrics: Arc::new(Metrics::new()),
            // The real machine's memory must not affect the simulation.
            meter: Meter::simulated(host),
            plan: None,
        })
    }
}
