//! Forms a Flower group through the admin API, in the same steps as the operator.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use http::Method;
use serde_json::{Value, json};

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
        let register = async || {
            let port = groups[0].admin_ports[leader(&groups[0]).await?];
            admin(port, "groups", json!({ "fence": {}, "groups": addresses })).await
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
        for node in 0..self.nodes {
            let address = self.start_node(&mut group, node).await?;
            self.join(&group, node, &address).await?;
        }
        let port = group.admin_ports[0];
        group
            .wait("formation", async || {
                admin(port, "formed", fence(port).await?).await
            })
            .await?;
        Ok(group)
    }

    /// Starts an empty node and returns its peer address.
    pub async fn start_node(&self, group: &mut Group, node: usize) -> Result<String> {
        let (client, peer, admin) = (free_port()?, free_port()?, free_port()?);
        let address = format!("127.0.0.1:{peer}");
        let mut command = process::command(&self.program);
        command
            .args(["serve", "--listen", "127.0.0.1", "--advertise", &address])
            .arg(format!("--name=node-{node}"))
            .arg(format!("--client-port={client}"))
            .arg(format!("--peer-port={peer}"))
            .arg(format!("--admin-port={admin}"))
            .arg("--data")
            .arg(group.directory.path().join(node.to_string()))
            .env("FLOWER_GROUP", self.group.to_string())
            .envs((self.group > 0).then_some(("FLOWER_JOIN_CLUSTER", "true")))
            .envs(self.settings.iter().copied())
            .envs(self.options.env.iter().cloned());
        if let Some(cgroup) = self.cgroups.get(node) {
            cgroup.confine(&mut command)?;
        }
        group.admin_ports.push(admin);
        group.add(command, client).await?;
        Ok(address)
    }

    /// Makes a started node a voter.
    pub async fn join(&self, group: &Group, node: usize, address: &str) -> Result<()> {
        let member = member(group, node).await?;
        let steps = match node {
            0 => vec![(
                "bootstrap",
                json!({ "cluster": "bench", "group": self.group, "address": address, "size": self.nodes }),
            )],
            _ => vec![
                ("add-learner", json!({ "address": address })),
                ("promote", json!({})),
            ],
        };
        for (action, fields) in steps {
            let attempt = async || {
                let mut body = fields.clone();
                body["member"] = member.clone();
                body["fence"] = fence(group.admin_ports[0]).await?;
                admin(group.admin_ports[0], action, body).await
            };
            group.wait_long(action, attempt).await?;
        }
        Ok(())
    }
}

/// Deploys an application through the first node, and waits for its backfill.
pub async fn deploy(group: &Group, source: &str) -> Result<()> {
    let port = group.admin_ports[0];
    admin(
        port,
        "deploy",
        json!({ "fence": fence(port).await?, "source": source }),
    )
    .await?;
    let active = async || {
        let body = once(port, Method::GET, "/v1/admin/deployments", String::new()).await?;
        let deployments: Value = serde_json::from_slice(&body)?;
        ensure!(deployments["pending"].is_null(), "a backfill is running");
        Ok(())
    };
    group.wait("the deployment", active).await
}

/// The member id of a node, once it has started.
pub async fn member(group: &Group, node: usize) -> Result<Value> {
    let identify = async || {
        let member = report(group.admin_ports[node]).await?["identity"]["member"].take();
        ensure!(!member.is_null(), "the node has no member id");
        Ok(member)
    };
    group.wait("startup", identify).await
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

/// Posts to the admin API.
async fn admin(port: u16, action: &str, body: Value) -> Result<()> {
    once(
        port,
        Method::POST,
        &format!("/v1/admin/{action}"),
        body.to_string(),
    )
    .await
    .map(drop)
}

/// A node's report.
pub async fn report(port: u16) -> Result<Value> {
    let body = once(port, Method::GET, "/v1/admin/report", String::new()).await?;
    Ok(serde_json::from_slice(&body)?)
}

/// The precondition for an admin request under the current membership.
async fn fence(port: u16) -> Result<Value> {
    Ok(json!({ "configuration": report(port).await?["configuration"]["version"] }))
}

/// The leader's index; fails unless all nodes are ready and have applied the same entries.
pub async fn leader(group: &Group) -> Result<usize> {
    let mut reports = Vec::new();
    for port in &group.admin_ports {
        once(*port, Method::GET, "/readyz", String::new()).await?;
        reports.push(report(*port).await?);
    }
    let leader = reports.iter().position(|report| report["role"] == "leader");
    let leader = leader.context("no node is the leader")?;
    let applied = |report: &Value| {
        report["positions"]["applied"]
            .as_u64()
            .context("the report has no applied index")
    };
    for report in &reports {
        ensure!(
            report["leader"] == reports[leader]["leader"],
            "the nodes disagree on the leader"
        );
        ensure!(
            applied(report)? >= applied(&reports[leader])?,
            "a follower is behind"
        );
    }
    Ok(leader)
}
