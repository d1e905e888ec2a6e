//! The size and ports of a local cluster, which are recorded in its data directory.

use std::path::Path;

use clap::{
    Args,
    builder::{PossibleValuesParser, TypedValueParser},
};
use flower_runtime::config::Ports;
use serde::{Deserialize, Serialize};

use crate::DevArgs;

const FILE: &str = "cluster.json";
const PORTS_PER_NODE: u16 = 3;

#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct Size {
    /// Nodes per group, each with three ports from --port upward [default: 1, or as in --data].
    #[arg(long, value_name = "N", value_parser = PossibleValuesParser::new(["1", "3", "5", "7"]).try_map(|n| n.parse::<u16>()))]
    replicas: Option<u16>,
    /// Raft groups, at most 8 [default: 1, or as in --data].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=8))]
    groups: Option<u16>,
}

/// A cluster of more than one node.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Layout {
    replicas: u16,
    groups: u16,
    port: u16,
}

/// One node of a [`Layout`].
pub(super) struct Node {
    /// Also the name of its data directory.
    pub(super) name: String,
    pub(super) group: u16,
    pub(super) ports: Ports,
}

impl Layout {
    /// Combines the flags with the layout in `--data`. Returns `None` for a single node.
    pub(super) fn choose(args: &DevArgs, size: Size) -> Result<Option<Self>, String> {
        let stored = args.data.as_deref().map(Self::load).transpose()?.flatten();
        let layout = Self {
            replicas: size
                .replicas
                .or(stored.map(|old| old.replicas))
                .unwrap_or(1),
            groups: size.groups.or(stored.map(|old| old.groups)).unwrap_or(1),
            port: args.port,
        };
        // Members know each other by address, and a node at a new address treats its data as a copy.
        if let Some(Self {
            replicas,
            groups,
            port,
        }) = stored
            && (layout.replicas != replicas || layout.groups < groups || layout.port != port)
        {
            return Err(format!(
                "the --data directory belongs to a cluster with --replicas {replicas} --groups {groups} \
                 --port {port}; only --groups can grow. Use these flags or another directory"
            ));
        }
        let nodes = layout.replicas * layout.groups;
        if nodes == 1 {
            return Ok(None);
        }
        if args
            .data
            .iter()
            .any(|data| data.join("state.redb").exists())
        {
            return Err("the --data directory belongs to a single node; use another directory, and move the \
                        data with `flower export` and `flower import`".into());
        }
        let highest = u16::MAX - (nodes * PORTS_PER_NODE - 1);
        if !(1..=highest).contains(&layout.port) {
            return Err(format!(
                "--port must be from 1 to {highest} for {nodes} nodes"
            ));
        }
        Ok(Some(layout))
    }

    fn load(data: &Path) -> Result<Option<Self>, String> {
        let path = data.join(FILE);
        let read =
            || -> std::io::Result<Self> { Ok(serde_json::from_slice(&std::fs::read(&path)?)?) };
        path.exists()
            .then(read)
            .transpose()
            .map_err(|e| format!("cannot read {}: {e}", path.display()))
    }

    /// Records the layout for the next start.
    pub(super) fn save(&self, data: &Path) -> Result<(), String> {
        let write = || -> std::io::Result<()> {
            std::fs::create_dir_all(data)?;
            let file = tempfile::NamedTempFile::new_in(data)?;
            serde_json::to_writer(&file, self)?;
            file.as_file().sync_all()?;
            file.persist(data.join(FILE))?;
            Ok(())
        };
        write().map_err(|e| format!("cannot write to {}: {e}", data.display()))
    }

    /// All nodes, ordered by group.
    pub(super) fn nodes(&self) -> Vec<Node> {
        let node = |index| {
            let (group, client) = (index / self.replicas, self.port + index * PORTS_PER_NODE);
            Node {
                name: format!("g{group}-{}", index % self.replicas),
                group,
                ports: Ports {
                    client,
                    peer: client + 1,
                    admin: client + 2,
                },
            }
        };
        (0..self.groups * self.replicas).map(node).collect()
    }
}
