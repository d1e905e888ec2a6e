//! Servers that each have a volume with a copy of the data, and a memory limit.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use flower_api::MemberId;
use serde_json::{Map, Value};

use super::traffic::CLIENTS;
use crate::host::volume::{Speed, Volume, evict_directory};
use crate::host::{cgroup::Cgroup, process};
use crate::options::Options;
use crate::systems::flower::{self, Setup};
use crate::systems::records::{APPLICATION, Client, Table};
use crate::systems::{Group, System, postgres};

const LIMIT_MIB: u64 = 256;
/// Buffers that leave room for 64 backends, and the usual settings for an SSD.
const POSTGRES_SETTINGS: [&str; 4] = [
    "--shared_buffers=48MB",
    "--random_page_cost=1.1",
    "--effective_io_concurrency=32",
    "--jit=off",
];

/// The servers of one system. The group is declared first, so that it stops before the rest goes.
pub struct Servers {
    /// The processes.
    pub group: Group,
    /// The shape of their data.
    pub table: Table,
    cgroups: Vec<Cgroup>,
    /// The volume of each node; none on the local disk.
    pub volumes: Vec<Volume>,
    disk: Disk,
}

/// Where the servers keep their data.
#[derive(Clone, Copy, PartialEq)]
pub enum Disk {
    Local,
    Volume,
}

impl Servers {
    /// Starts one server on a copy of `data`, with an empty file cache.
    pub async fn start(
        options: &Options,
        system: System,
        table: Table,
        data: &Path,
        disk: Disk,
    ) -> Result<Self> {
        let mut servers = Self {
            group: Group::empty(system, options)?,
            table,
            cgroups: Vec::new(),
            volumes: Vec::new(),
            disk,
        };
        servers.add_volume(options, Some(data)).await?;
        if system == System::Flower {
            let started = async {
                servers.start_flower(options).await?;
                servers.group.leader().await
            };
            started.await.with_context(|| {
                format!(
                    "cannot serve {}; delete it if a newer version wrote it",
                    data.display()
                )
            })?;
        } else {
            let cgroup = servers.cgroups.first();
            postgres::start_alone(options, &mut servers.group, &POSTGRES_SETTINGS, cgroup).await?;
        }
        Ok(servers)
    }

    /// Makes a single Flower node a group of three.
    ///
    /// The followers start on copies of its directory under new member ids. A snapshot would give
    /// them files without scattered pages, which members that have long been running do not have.
    pub async fn add_followers(&mut self, options: &Options) -> Result<()> {
        self.set_speed(Speed::Unlimited)?;
        checkpoint(&self.group, 0).await?;
        self.group.processes[0].stop();
        let source = self.data_directory(0).canonicalize()?;
        for node in 1..3 {
            self.add_volume(options, Some(&source)).await?;
            assign_member_id(&self.data_directory(node), MemberId(node as u64))?;
        }
        self.evict(0, Speed::Unlimited)?;
        self.group.processes[0].restart()?;
        for _ in 1..3 {
            self.start_flower(options).await?;
        }
        flower::join(&self.group).await
    }

    /// Provides for the next node: a cgroup, and a new volume with an uncached copy of any `data`.
    pub async fn add_volume(&mut self, options: &Options, data: Option<&Path>) -> Result<()> {
        let node = self.cgroups.len();
        self.cgroups.push(Cgroup::create(LIMIT_MIB)?);
        let mut directory = self.data_directory(node);
        if self.disk == Disk::Volume {
            self.volumes.push(Volume::create(&options.data_dir).await?);
            let link = std::mem::replace(&mut directory, self.volumes[node].path().join("data"));
            std::os::unix::fs::symlink(&directory, link)?;
        }
        match data {
            Some(data) => copy(data, &directory)?,
            None => std::fs::create_dir(directory)?,
        }
        // Pages that the copy left in the cache would not count toward the server's limit.
        self.evict(node, Speed::Unlimited)
    }

    /// Empties a node's file cache, and then sets the speed of its volume.
    pub fn evict(&self, node: usize, then: Speed) -> Result<()> {
        match self.disk {
            Disk::Volume => self.volumes[node].evict(then),
            Disk::Local => evict_directory(&self.data_directory(node)),
        }
    }

    fn data_directory(&self, node: usize) -> PathBuf {
        self.group.directory.path().join(node.to_string())
    }

    /// Starts the next Flower node. Without a volume, it is empty, local and has no memory limit.
    pub async fn start_flower(&mut self, options: &Options) -> Result<()> {
        let mut setup = Setup::new(options, APPLICATION)?;
        setup.cgroups = &self.cgroups;
        setup.start_node(&mut self.group).await
    }

    /// Sets the speed of all volumes.
    pub fn set_speed(&self, speed: Speed) -> Result<()> {
        let mut volumes = self.volumes.iter();
        volumes.try_for_each(|volume| volume.set_speed(speed))
    }

    /// Connects the clients of a full load to a node.
    pub async fn connect(&self, node: usize) -> Result<Vec<Client>> {
        Client::connect_many(&self.group, node, self.table, CLIENTS).await
    }

    /// Fails if a server was killed for exceeding its memory limit.
    pub fn check_memory(&self) -> Result<()> {
        self.cgroups.iter().try_for_each(Cgroup::check)
    }
}

/// Makes a node write all its changes to its data files.
pub async fn checkpoint(group: &Group, node: usize) -> Result<()> {
    if group.system == System::Flower {
        return flower::admin::checkpoint(group.admin_ports[node]).await;
    }
    let mut session = postgres::Session::open(group.ports[node]).await?;
    session.query("CHECKPOINT").await.map(drop)
}

/// Copies a directory with its owners.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    let mut command = process::command("cp".as_ref());
    process::output(command.arg("-a").args([from, to])).map(drop)
}

/// Without its source's address, the directory is not recognized as a copy.
fn assign_member_id(directory: &Path, member: MemberId) -> Result<()> {
    let path = directory.join("identity.json");
    let mut identity: Map<String, Value> = serde_json::from_slice(&std::fs::read(&path)?)?;
    identity.insert("member".into(), serde_json::to_value(member)?);
    identity.remove("advertised");
    Ok(std::fs::write(path, serde_json::to_vec(&identity)?)?)
}
