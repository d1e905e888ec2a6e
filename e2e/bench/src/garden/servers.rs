//! Measures the processes of a local group, and kills its leader.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use flower_api::report::Role;
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::actors::Shared;
use crate::host::{retry, usage};
use crate::systems::{Group, flower::admin::report};

/// A leader kill. Both durations start at the kill.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Failover {
    /// Seconds into the window.
    pub at_seconds: f64,
    /// The same moment in milliseconds since 1970.
    pub at_unix_ms: u64,
    /// The killed node.
    pub old_leader: usize,
    /// Its successor.
    pub new_leader: usize,
    /// Time until a linearizable read succeeded.
    pub serving_ms: u64,
    /// Time until the restarted node was ready and had caught up.
    pub caught_up_ms: u64,
}

impl Failover {
    /// Whether it overlaps an interval given in milliseconds since 1970.
    pub fn overlaps(&self, from: u64, to: u64) -> bool {
        to >= self.at_unix_ms && from <= self.at_unix_ms + self.caught_up_ms
    }
}

/// The resources that a group's nodes used.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    /// CPU time during the window.
    pub cpu_seconds: f64,
    /// Each node's highest resident memory.
    pub peak_mib: Vec<f64>,
    /// The size of all nodes' data files at the end.
    pub disk_mib: f64,
}

/// Accumulates a group's resource use across restarts.
pub struct Meter<'a> {
    group: &'a mut Group,
    cpu_seen: Vec<f64>,
    used: Resources,
}

impl<'a> Meter<'a> {
    /// Starts counting CPU time.
    pub fn start(group: &'a mut Group) -> Result<Self> {
        let zeros = vec![0.0; group.processes.len()];
        let used = Resources {
            cpu_seconds: 0.0,
            peak_mib: zeros.clone(),
            disk_mib: 0.0,
        };
        let mut meter = Self {
            group,
            cpu_seen: zeros,
            used,
        };
        meter.sample()?;
        meter.used.cpu_seconds = 0.0;
        Ok(meter)
    }

    fn sample(&mut self) -> Result<()> {
        for (node, process) in self.group.processes.iter().enumerate() {
            let peak = &mut self.used.peak_mib[node];
            *peak = peak.max(usage::status_mib(process, "VmHWM:")?);
            let cpu = usage::cpu_seconds(process.id()).context("cannot read a node's CPU clock")?;
            self.used.cpu_seconds += cpu - std::mem::replace(&mut self.cpu_seen[node], cpu);
        }
        Ok(())
    }

    /// Stops counting.
    pub fn finish(mut self) -> Result<Resources> {
        self.sample()?;
        self.used.disk_mib = usage::directory_mib(self.group.directory.path());
        Ok(self.used)
    }

    /// Kills the leader of group `index`, and restarts it once the others serve again.
    pub async fn kill_leader(&mut self, shared: &Shared, index: usize) -> Result<Failover> {
        let state = &shared.client.groups[index];
        let ports = self.group.admin_ports.clone();
        let old_leader = retry("a leader", async || leader(&ports, None).await).await?;
        self.sample()?;
        state.failing_over.store(true, Relaxed);
        self.group.processes[old_leader].signal(libc::SIGKILL);
        let (killed, at_unix_ms) = (Instant::now(), UNIX_EPOCH.elapsed()?.as_millis() as u64);

        let new_leader = retry("a new leader", async || {
            leader(&ports, Some(old_leader)).await
        })
        .await?;
        state.leader.store(new_leader, Relaxed);
        let tenant = &shared.tenants[index * shared.settings.tenants];
        tenant
            .fresh::<Value>(&shared.client, "ranking", "{}")
            .await?;
        let serving_ms = killed.elapsed().as_millis() as u64;

        self.group.processes[old_leader].restart()?;
        self.cpu_seen[old_leader] = 0.0;
        let caught_up = async || {
            let committed = report(ports[new_leader]).await?.positions.committed;
            // Under load, a healthy follower also trails the leader slightly.
            tokio::time::sleep(Duration::from_millis(50)).await;
            let node = report(ports[old_leader]).await?;
            ensure!(
                node.ready && node.positions.applied >= committed,
                "the node is behind"
            );
            Ok(())
        };
        self.group
            .wait("the killed node to catch up", caught_up)
            .await?;
        state.failing_over.store(false, Relaxed);
        Ok(Failover {
            at_seconds: (killed - shared.window.start).as_secs_f64(),
            at_unix_ms,
            old_leader,
            new_leader,
            serving_ms,
            caught_up_ms: killed.elapsed().as_millis() as u64,
        })
    }
}

async fn leader(admin_ports: &[u16], killed: Option<usize>) -> Result<usize> {
    for (node, port) in admin_ports.iter().enumerate() {
        if Some(node) != killed && report(*port).await?.role == Role::Leader {
            return Ok(node);
        }
    }
    bail!("no node is the leader")
}

/// Each replica's state checksum at a common log position.
pub async fn checksums(group: &Group) -> Result<Vec<String>> {
    let attempt = async || {
        let reports = try_join_all(group.admin_ports.iter().copied().map(report)).await?;
        let applied = reports[0].positions.applied;
        let is_level = reports.iter().all(|node| node.positions.applied == applied);
        ensure!(is_level, "a replica is behind");
        Ok(Vec::from_iter(
            reports.into_iter().map(|node| node.state_checksum),
        ))
    };
    group.wait("the replicas to converge", attempt).await
}
