//! Moves, imports and restores of partitions on small volumes, and beside a slow or failing store.

mod archiving;
mod space;

use std::time::Duration;

use flower_api::{
    admin::{self, AdminError},
    limits::MIB,
    partitions::path,
    report::Report,
    transport::{AdminRequest, AdminTransport, TimeoutClass},
    wire::Problem,
};
use flower_engine::partition::{Partition, catalog::State};
use flower_runtime::config::BackupSettings;
use object_store::memory::InMemory;
use serde_json::{Value, json};

use crate::{
    bucket::{Bucket, Service},
    cluster::{Cluster, endpoint},
    node::{ADMIN, CLIENT, NodeLimits},
    simulation::{Shape, Simulation},
};

/// The reserve of a small volume.
const RESERVE: u64 = 64 * MIB;
/// The only node of group 0.
const FIRST: &str = "a";

/// `fill` adds about a quarter of a MiB that no encoding shrinks.
const APP: &str = r#"
import { mutation, query, t, table } from "@flower/sdk";
table("rows", { text: t.text() });
const noise = () => Math.random().toString(36).slice(2, 12).padEnd(10, "x");
export const fill = mutation({}, (tx) => {
  const text = Array.from({ length: 400 }, noise).join("");
  for (let i = 0; i < 170; i++) tx.rows.insert({ text: text.slice(i * 13, i * 13 + 1500) });
});
export const add = mutation({}, (tx) => (tx.rows.insert({ text: "" }), tx.now));
export const count = query((db) => db.rows.range().count());
"#;
const ROWS_PER_MIB: u64 = 4 * 170;

/// A cluster of several groups.
struct Scenario {
    sim: Simulation,
    bucket: Bucket,
    calls: u64,
}

async fn post(cluster: &Cluster, path: &'static str, body: &Value) -> Result<Value, Box<Problem>> {
    send(cluster, path, body.to_string()).await
}

async fn send(cluster: &Cluster, path: &'static str, body: String) -> Result<Value, Box<Problem>> {
    let at = endpoint(FIRST);
    let request = AdminRequest {
        body: Some(body.into_bytes()),
        ..AdminRequest::post(path, TimeoutClass::Long)
    };
    let response = cluster.admin().exchange(&at, request).await;
    match response.and_then(|response| response.decoded(&at)) {
        Ok(value) => Ok(value),
        Err(AdminError::Refused(problem)) => Err(problem),
        Err(error) => panic!("{path}: {error}"),
    }
}

/// Moves a partition, and waits for the outcome.
async fn relocate(cluster: &Cluster, name: &str, group: u32) -> Result<(), Box<Problem>> {
    loop {
        match post(cluster, path::MOVE, &json!({"name": name, "group": group})).await {
            Err(problem) if problem.retryable => {}
            result => return result.map(drop),
        }
    }
}

impl Scenario {
    /// `others` are the hosts of the groups from 1 on.
    fn new(others: &[&[&str]], limits: NodeLimits, backups: bool) -> Self {
        let groups = std::iter::once(&[FIRST][..]).chain(others.iter().copied());
        let groups: Vec<Vec<String>> = groups
            .map(|hosts| hosts.iter().map(ToString::to_string).collect())
            .collect();
        let sim = Simulation::new(&Shape {
            seed: 1,
            hosts: groups.concat(),
            limits,
            latency_ms: 1,
            disk_bytes: 1 << 30,
        });
        sim.configure(backups.then(|| BackupSettings {
            store: Bucket::location(),
            schedule: "0 2 * * *".parse().unwrap(),
            drill_schedule: None,
            retention_ms: 3_600_000,
            interval: Duration::from_secs(2),
        }));
        let rng = sim.seeds.child("bucket").rng();
        let bucket = Bucket::new(InMemory::new(), rng, Service::HEALTHY);
        bucket.install();
        let mut scenario = Self {
            sim,
            bucket,
            calls: 0,
        };
        scenario.run(async move |cluster| {
            let mut addresses = Vec::new();
            for (group, hosts) in groups.iter().enumerate() {
                cluster.form(hosts).await;
                let nodes = hosts.iter().map(|host| {
                    json!({"client": format!("{host}:{CLIENT}"), "admin": format!("{host}:{ADMIN}")})
                });
                addresses.push(json!({"group": group, "nodes": Vec::from_iter(nodes)}));
            }
            for (path, body) in [
                (path::GROUPS, json!({"fence": {}, "groups": addresses})),
                (admin::path::DEPLOY, json!({"fence": {}, "source": APP})),
            ] {
                post(&cluster, path, &body).await.unwrap();
            }
        });
        scenario
    }

    fn run<T: 'static>(&mut self, script: impl AsyncFnOnce(Cluster) -> T + 'static) -> T {
        self.sim
            .script(|name, audit| async move { script(Cluster::new(&name, &audit)).await })
    }

    fn post(&mut self, path: &'static str, body: Value) -> Result<Value, Box<Problem>> {
        self.run(async move |cluster| post(&cluster, path, &body).await)
    }

    fn create(&mut self, name: &'static str, group: u32, mib: u64) {
        let call = json!({"name": name, "group": group});
        self.post(path::PARTITIONS, call).unwrap();
        self.fill(name, mib);
    }

    fn fill(&mut self, partition: &'static str, mib: u64) {
        self.call(partition, "fill", 4 * mib);
    }

    /// Adds one row, and returns its time.
    fn add(&mut self, partition: &'static str) -> Value {
        self.call(partition, "add", 1)
    }

    /// Calls a mutation several times, and returns the last result.
    fn call(&mut self, partition: &'static str, mutation: &'static str, times: u64) -> Value {
        let serials = self.calls..self.calls + times;
        self.calls = serials.end;
        self.run(async move |cluster| {
            let cluster = cluster.in_partition(partition);
            let hosts = [FIRST.to_owned()];
            let mut result = Value::Null;
            for key in serials.map(|serial| format!("key-{serial}")) {
                result = cluster.write(&hosts, mutation, &key, &json!({})).await.0;
            }
            result
        })
    }

    fn count(&mut self, partition: &'static str) -> Value {
        self.run(async move |cluster| {
            let cluster = cluster.in_partition(partition);
            let hosts = [FIRST.to_owned()];
            cluster.read(&hosts, "count", "fresh", &json!({})).await
        })
    }

    fn relocate(&mut self, name: &'static str, group: u32) -> Result<(), Box<Problem>> {
        self.run(async move |cluster| relocate(&cluster, name, group).await)
    }

    fn report(&mut self, host: &'static str, fits: fn(&Report) -> bool) -> Report {
        self.run(async move |cluster| cluster.report(host, fits).await)
    }

    /// Sizes a volume so that copies can use this much of it.
    fn leave_for_copies(&self, host: &str, mib: u64) {
        let disk = &self.sim.places[host].disk;
        disk.set_capacity(disk.used() + 2 * RESERVE + mib * MIB);
    }
}

/// A partition's state on a host.
fn state(sim: &Simulation, host: &str, name: &str) -> Option<State> {
    let view = sim.registry.consensus(host)?.view();
    let tenancy = Partition::new(name).unwrap().tenancy(&*view).unwrap();
    Some(tenancy?.state)
}
