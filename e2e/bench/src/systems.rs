//! The measured systems behind one interface.

pub mod bank;
pub mod echo;
pub mod etcd;
pub mod flower;
pub mod notes;
pub mod postgres;
pub mod records;
pub mod redis;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;
use tempfile::TempDir;

use crate::host::cgroup::{Cgroup, CpuQuota};
use crate::host::process::{self, Process};
use crate::host::slow_disk;
use crate::http::{Http, Protocol, socket::Socket};
use crate::options::Options;
use crate::workload::Call;
use flower::sharded::{KEYS_PER_SHARD, Shard};

/// A measured system.
#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum System {
    /// Flower
    Flower,
    /// PostgreSQL with two quorum standbys
    Postgres,
    /// Three Node servers in front of that, in the notes benchmark
    Node,
    /// etcd
    Etcd,
    /// Redis, in the density benchmark
    Redis,
    /// workerd with Durable Objects, in the workerd benchmark
    Workerd,
    /// An axum server that returns the request body
    Echo,
}

impl System {
    /// The systems that Flower is compared with.
    pub const PEERS: [Self; 5] = [
        Self::Postgres,
        Self::Node,
        Self::Etcd,
        Self::Redis,
        Self::Workerd,
    ];

    /// The name in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Flower => "Flower",
            Self::Postgres => "PostgreSQL",
            Self::Node => "Node with PostgreSQL",
            Self::Etcd => "etcd",
            Self::Redis => "Redis",
            Self::Workerd => "workerd",
            Self::Echo => "axum echo",
        }
    }

    /// Whether it is measured over each HTTP version.
    pub fn has_protocols(self) -> bool {
        matches!(self, Self::Flower | Self::Echo)
    }

    /// The name with the protocol, if there is a choice.
    pub fn label(self, protocol: Protocol) -> String {
        match protocol {
            _ if !self.has_protocols() => self.name().into(),
            Protocol::Http1 => format!("{} HTTP/1.1", self.name()),
            Protocol::H2c => format!("{} h2c", self.name()),
        }
    }

    /// The name and version of the installed program.
    pub fn version(self, options: &Options) -> Result<String> {
        let program = match self {
            Self::Flower => options.flower()?,
            Self::Postgres => postgres::programs(options)?.join("postgres"),
            Self::Node => return Ok(format!("Node {}", process::version("node".as_ref())?)),
            Self::Etcd => options.etcd.clone(),
            Self::Redis => options.redis.clone(),
            Self::Workerd => notes::workerd::program()?,
            Self::Echo => return Ok(self.name().into()),
        };
        Ok(format!("{} {}", self.name(), process::version(&program)?))
    }
}

/// Cumulative counters of one node; `None` if the node does not report one.
#[derive(Default)]
pub struct Counters {
    /// Calls of fsync and fdatasync.
    pub fsyncs: Option<f64>,
    /// Heap allocations.
    pub allocations: Option<f64>,
    /// Log entries with mutations.
    pub entries: Option<f64>,
    /// Mutations in those entries.
    pub mutations: Option<f64>,
    /// Query cache hits.
    pub cache_hits: Option<f64>,
}

/// The running nodes of one system. Dropping it stops them and removes their data.
pub struct Group {
    /// The system.
    pub system: System,
    /// The server of each node. Declared before the directory, so that they stop first.
    pub processes: Vec<Process>,
    /// The client port of each node.
    pub ports: Vec<u16>,
    /// The admin port of each Flower node.
    pub admin_ports: Vec<u16>,
    /// The peer address of each Flower node.
    pub peers: Vec<String>,
    /// Holds the data and logs.
    pub directory: TempDir,
    /// Other directories that the nodes read.
    files: Vec<TempDir>,
    fsync_delay_micros: Option<u32>,
    /// The cores that the nodes may use.
    cpu_quota: Option<CpuQuota>,
    /// The cgroups that enforce it.
    quotas: Vec<Cgroup>,
}

impl Group {
    /// A group without nodes.
    pub fn empty(system: System, options: &Options) -> Result<Self> {
        let directory = crate::host::scratch(&options.data_dir)?;
        Ok(Self {
            system,
            processes: Vec::new(),
            ports: Vec::new(),
            admin_ports: Vec::new(),
            peers: Vec::new(),
            directory,
            files: Vec::new(),
            fsync_delay_micros: options.fsync_delay_micros,
            cpu_quota: options.cpu_quota,
            quotas: Vec::new(),
        })
    }

    /// The data directory of a node of Flower or workerd.
    pub fn data_directory(&self, node: usize) -> PathBuf {
        self.directory.path().join(node.to_string())
    }

    /// Leaves the data and logs behind if `--keep-data` is set.
    pub fn keep_data(&mut self, options: &Options) {
        if options.target.keep_data {
            self.directory.disable_cleanup(true);
            eprintln!("  keeping {}", self.directory.path().display());
        }
    }

    /// Starts a node and waits until it accepts connections on `port`.
    async fn add(&mut self, mut command: std::process::Command, port: u16) -> Result<()> {
        match (self.cpu_quota, self.quotas.is_empty()) {
            (Some(CpuQuota::Each(cores)), _) | (Some(CpuQuota::Shared(cores)), true) => {
                self.quotas.push(Cgroup::with_cpu_quota(cores)?);
            }
            _ => {}
        }
        if let Some(cgroup) = self.quotas.last() {
            cgroup.confine(&mut command)?;
        }
        if let Some(micros) = self.fsync_delay_micros {
            slow_disk::delay_fsyncs(&mut command, self.directory.path(), micros)?;
        }
        let log = self
            .directory
            .path()
            .join(format!("{}.log", self.ports.len()));
        // SIGQUIT makes PostgreSQL stop its children and release its shared memory.
        let signal = if self.system == System::Postgres {
            libc::SIGQUIT
        } else {
            libc::SIGKILL
        };
        self.processes.push(Process::start(command, log, signal)?);
        self.ports.push(port);
        self.wait("the client port", async || {
            Socket::connect(port).await.map(drop)
        })
        .await
    }

    /// Starts a system with an empty key-value table.
    pub async fn start(system: System, options: &Options) -> Result<Self> {
        match system {
            System::Flower => flower::Setup::new(options, flower::KV)?.start().await,
            System::Postgres => postgres::start(options).await,
            System::Node | System::Workerd => {
                anyhow::bail!("{} serves only the notes", system.name())
            }
            System::Etcd => etcd::start(options).await,
            System::Redis => redis::start(options).await,
            System::Echo => echo::start(options).await,
        }
    }

    /// Repeats `attempt` until it succeeds; fails at once if a node has exited.
    pub async fn wait<T>(&self, goal: &str, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
        crate::host::retry(&format!("{goal} ({})", self.system.name()), async || {
            self.processes.iter().try_for_each(Process::check)?;
            attempt().await
        })
        .await
    }

    /// Like [`Self::wait`], for work whose time grows with the data. It waits ten times as long.
    pub async fn wait_long<T>(
        &self,
        goal: &str,
        attempt: impl AsyncFn() -> Result<T>,
    ) -> Result<T> {
        for _ in 1..10 {
            if let Ok(done) = self.wait(goal, &attempt).await {
                return Ok(done);
            }
        }
        self.wait(goal, attempt).await
    }

    /// Loads `keys` keys and verifies their number.
    pub async fn fill(&self, keys: u32) -> Result<()> {
        let port = self.ports[self.leader().await?];
        let stored = match self.system {
            System::Flower => flower::fill(self, keys).await?,
            System::Postgres | System::Node => postgres::fill(port, keys).await?,
            System::Etcd => etcd::fill(port, keys).await?,
            System::Redis => redis::fill(port, keys, false).await?,
            System::Workerd => anyhow::bail!("workerd serves only the notes"),
            System::Echo => return Ok(()),
        };
        anyhow::ensure!(
            stored == keys,
            "{} holds {stored} keys instead of {keys}",
            self.system.name()
        );
        Ok(())
    }

    /// The index of the leader, once all replicas are healthy.
    pub async fn leader(&self) -> Result<usize> {
        self.wait("a leader with healthy followers", async || {
            match self.system {
                System::Flower => flower::leader(self).await,
                System::Etcd => etcd::leader(self).await,
                System::Postgres | System::Node if self.ports.len() > 1 => {
                    postgres::check_standbys(self.ports[0]).await.map(|()| 0)
                }
                System::Postgres
                | System::Node
                | System::Redis
                | System::Workerd
                | System::Echo => Ok(0),
            }
        })
        .await
    }

    /// Suspends or resumes etcd, whose idle nodes would take CPU from the measured system.
    /// It counts ticks rather than time, so a pause causes no election.
    pub fn set_paused(&self, paused: bool) {
        if self.system == System::Etcd {
            for process in &self.processes {
                process.signal(if paused { libc::SIGSTOP } else { libc::SIGCONT });
            }
        }
    }

    /// Connects `count` clients to a node.
    pub async fn connect(
        &self,
        node: usize,
        protocol: Protocol,
        count: usize,
    ) -> Result<Vec<Client>> {
        let port = self.ports[node];
        let http = async |protocol, wrap: fn(Http) -> Client| {
            Ok(Http::connect_many(port, protocol, count)
                .await?
                .into_iter()
                .map(wrap)
                .collect())
        };
        let mut clients = Vec::new();
        for _ in 0..count {
            clients.push(match self.system {
                System::Flower | System::Workerd => return http(protocol, Client::Flower).await,
                System::Echo => return http(protocol, Client::Echo).await,
                System::Etcd => return http(Protocol::H2c, Client::Etcd).await,
                System::Postgres | System::Node => {
                    Client::Postgres(postgres::Session::prepared(port).await?)
                }
                System::Redis => Client::Redis(Socket::connect(port).await?),
            });
        }
        Ok(clients)
    }

    /// The counters of a node, including the work done for `clients`.
    pub async fn counters(&self, node: usize, clients: &mut [Client]) -> Result<Counters> {
        match self.system {
            System::Flower => flower::counters(self.admin_ports[node]).await,
            System::Etcd => etcd::counters(self.ports[node]).await,
            System::Postgres | System::Node => postgres::counters(self.ports[node], clients).await,
            System::Redis | System::Workerd | System::Echo => Ok(Counters::default()),
        }
    }
}

/// A client with one call in flight.
pub enum Client {
    /// JSON over HTTP.
    Flower(Http),
    /// The same, sent to each key's partition.
    Sharded(Http, Arc<[Shard]>),
    /// Local lookups with a sampled `traceparent` header.
    Traced(Http),
    /// The transactions of pgbench.
    Bank(bank::Teller),
    /// The calls of signed-in users.
    Notes(notes::Editor),
    /// The same, with a record of the writes.
    Audited(notes::Editor, notes::History),
    /// Lookups and updates of wide rows.
    Records(records::Client),
    /// Prepared statements.
    Postgres(postgres::Session),
    /// gRPC.
    Etcd(Http),
    /// RESP.
    Redis(Socket),
    /// Flower's requests, sent to the echo server.
    Echo(Http),
}

impl Client {
    /// Makes a call and checks the response.
    pub async fn call(&mut self, call: &Call) -> Result<()> {
        match self {
            Self::Flower(http) => flower::call(http, call).await,
            Self::Sharded(http, shards) => {
                shards[(call.index / KEYS_PER_SHARD) as usize]
                    .call(http, call)
                    .await
            }
            Self::Traced(http) => flower::traced_lookup(http, call).await,
            Self::Bank(teller) => teller.call(call).await,
            Self::Notes(editor) => editor.call(call).await,
            Self::Audited(editor, history) => history.call(editor, call).await,
            Self::Records(client) => client.call(call).await,
            Self::Postgres(session) => session.call(call).await,
            Self::Etcd(http) => etcd::call(http, call).await,
            Self::Redis(socket) => redis::call(socket, call).await,
            Self::Echo(http) => echo::call(http, call).await,
        }
    }
}
