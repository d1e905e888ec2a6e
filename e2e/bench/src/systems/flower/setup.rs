//! Starts Flower nodes, forms their group and deploys an application.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use flower_api::ClusterId;
use flower_api::formation::{Addresses, Formation};
use flower_api::report::Role;
use http::Method;
use serde_json::{Value, json};

use super::admin::{self, Loopback, report};
use crate::host::{cgroup::Cgroup, free_port, process};
use crate::http::once;
use crate::options::Options;
use crate::systems::{Group, System};

/// The configuration of a group.
#[derive(Clone)]
pub struct Setup<'a> {
    options: &'a Options,
    application: &'a str,
    group: usize,
    /// The `flower` binary.
    pub program: PathBuf,
    /// The number of nodes.
    pub nodes: usize,
    /// Environment variables; `--env` overrides them.
    pub settings: &'a [(&'a str, &'a str)],
    /// One cgroup for each node, or none.
    pub cgroups: &'a [Cgroup],
}

impl<'a> Setup<'a> {
    /// Three nodes with default settings.
    pub fn new(options: &'a Options, application: &'a str) -> Result<Self> {
        Ok(Self {
            options,
            application,
            group: 0,
            program: options.flower()?,
            nodes: 3,
            settings: &[],
            cgroups: &[],
        })
    }

    /// Starts the nodes, forms the group and deploys the application.
    pub async fn start(&self) -> Result<Group> {
        let group = self.form().await?;
        deploy(&group, self.application).await?;
        group.leader().await?;
        Ok(group)
    }

    /// Starts a cluster of `count` groups.
    pub async fn start_groups(&self, count: usize) -> Result<Vec<Group>> {
        let mut groups = vec![self.start().await?];
        if count == 1 {
            return Ok(groups);
        }
        let others: Vec<_> = (1..count)
            .map(|group| Self {
                group,
                ..self.clone()
            })
            .collect();
        groups.extend(futures::future::try_join_all(others.iter().map(Self::form)).await?);
        let addresses: Vec<_> = groups.iter().enumerate().map(addresses).collect();
        let request = json!({ "fence": {}, "groups": addresses });
        let register = async || {
            let port = groups[0].admin_ports[leader(&groups[0]).await?];
            admin::post(port, "groups", &request).await
        };
        groups[0]
            .wait("registration of the groups", register)
            .await?;
        for group in &groups {
            group.leader().await?;
        }
        Ok(groups)
    }

    /// Starts the nodes and forms the group, without an application.
    pub async fn form(&self) -> Result<Group> {
        let mut group = Group::empty(System::Flower, self.options)?;
        for _ in 0..self.nodes {
            self.start_node(&mut group).await?;
        }
        let cluster = ClusterId("bench".into());
        let form = async || Ok(formation(&group).form(&cluster).await?);
        group.wait("formation", form).await?;
        Ok(group)
    }

    /// Starts an empty node.
    pub async fn start_node(&self, group: &mut Group) -> Result<()> {
        let node = group.ports.len();
        let (client, peer, admin) = (free_port()?, free_port()?, free_port()?);
        let address = format!("127.0.0.1:{peer}");
        // These clients do not reconnect, and have no load balancer. Older nodes lack the setting.
        let help = process::output(process::command(&self.program).args(["serve", "--help"]))?;
        let age = help
            .contains("--connection-age-ms")
            .then_some(("FLOWER_CONNECTION_AGE_MS", "0"));
        let mut command = process::command(&self.program);
        command
            .args(["serve", "--listen", "127.0.0.1", "--advertise", &address])
            .arg(format!("--name=node-{node}"))
            .arg(format!("--client-port={client}"))
            .arg(format!("--peer-port={peer}"))
            .arg(format!("--admin-port={admin}"))
            .arg("--data")
            .arg(group.data_directory(node))
            .env("FLOWER_GROUP", self.group.to_string())
            .envs((self.group > 0).then_some(("FLOWER_JOIN_CLUSTER", "true")))
            .envs(age)
            .envs(self.settings.iter().copied())
            .envs(self.options.env.iter().cloned());
        if let Some(cgroup) = self.cgroups.get(node) {
            cgroup.confine(&mut command)?;
        }
        group.admin_ports.push(admin);
        group.peers.push(address);
        group.add(command, client).await
    }
}

fn formation(group: &Group) -> Formation<'static, Loopback> {
    let nodes = group.admin_ports.iter().zip(&group.peers);
    let nodes = nodes.map(|(port, peer)| Addresses {
        admin: admin::endpoint(*port),
        peer: peer.clone(),
    });
    Formation {
        admin: &Loopback,
        nodes: nodes.collect(),
    }
}

/// Makes the nodes that were started after the formation voters.
pub async fn join(group: &Group) -> Result<()> {
    let attempt = async || Ok(formation(group).join().await?);
    group.wait_long("the new member", attempt).await
}

/// Deploys an application through the first node, and waits for its backfill.
pub async fn deploy(group: &Group, source: &str) -> Result<()> {
    let port = group.admin_ports[0];
    let version = report(port).await?.configuration.map(|known| known.version);
    let request = json!({ "fence": { "configuration": version }, "source": source });
    admin::post(port, "deploy", &request).await?;
    let active = async || {
        let body = once(port, Method::GET, "/v1/admin/deployments", String::new()).await?;
        let deployments: Value = serde_json::from_slice(&body)?;
        ensure!(deployments["pending"].is_null(), "a backfill is running");
        Ok(())
    };
    group.wait("the deployment", active).await
}

fn addresses((index, group): (usize, &Group)) -> Value {
    let local = |port| format!("127.0.0.1:{port}");
    let node = |(client, admin)| json!({ "client": local(client), "admin": local(admin) });
    let nodes: Vec<_> = group
        .ports
        .iter()
        .zip(&group.admin_ports)
        .map(node)
        .collect();
    json!({ "group": index, "nodes": nodes })
}

/// The leader's index; fails unless all nodes are ready and have applied the same entries.
pub async fn leader(group: &Group) -> Result<usize> {
    let mut reports = Vec::new();
    for port in &group.admin_ports {
        once(*port, Method::GET, "/readyz", String::new()).await?;
        reports.push(report(*port).await?);
    }
    let leader = reports.iter().position(|node| node.role == Role::Leader);
    let leader = leader.context("no node is the leader")?;
    for report in &reports {
        ensure!(
            report.leader == reports[leader].leader,
            "the nodes disagree on the leader"
        );
        ensure!(
            report.positions.applied >= reports[leader].positions.applied,
            "a follower is behind"
        );
    }
    Ok(leader)
}
