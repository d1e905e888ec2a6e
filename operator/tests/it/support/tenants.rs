//! The partition routes of the fake nodes, and a harness that runs the FlowerPartition controller
//! against them.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use async_trait::async_trait;
use flower_api::{
    admin::{self, AdminError, Endpoint},
    partitions::{DECLARED_PATH, Quota, SPACE_SETTING, SetQuota, Usage, code, path},
    report::Disk,
    transport::{AdminRequest, AdminResponse, AdminTransport},
    wire,
};
use flower_operator::{
    context::{Connect, Trust},
    controller::resources::partitions,
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::{task::JoinHandle, time::sleep};

use super::{admin::refuse, fake::Fake, test_env::TestEnv};

/// One partition on the nodes.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Partition {
    pub group: u32,
    pub moving_to: Option<u32>,
    pub quota: Quota,
    pub usage: Usage,
}

/// The partitions of the fake cluster.
#[derive(Debug, Default)]
pub struct Catalog {
    pub partitions: BTreeMap<String, Partition>,
    /// The names that the application cannot delete.
    pub declared: Vec<String>,
    /// Groups that do not respond.
    pub down: Vec<u32>,
    /// Moves last until the test ends them.
    pub slow_moves: bool,
    /// The free space that the members of a group report. That of other groups is unknown, unless
    /// the test has given the members data.
    pub free_bytes: BTreeMap<u32, u64>,
    /// The nodes find no room for any move, whatever they report.
    pub refuses_moves: bool,
    /// The call that makes `log` this long is executed, but never answered.
    pub hang_at: Option<usize>,
    /// Mutating calls, in order.
    pub log: Vec<String>,
    /// Number of lists served.
    pub lists: usize,
    pub operations: super::operations::Operations,
}

impl Catalog {
    fn list(&mut self) -> Value {
        self.lists += 1;
        let mut rows = Vec::new();
        for (name, one) in &self.partitions {
            let states = match one.moving_to {
                Some(to) => vec![(to, "incoming"), (one.group, "outgoing")],
                None => vec![(one.group, "active")],
            };
            for (group, state) in states {
                if !self.down.contains(&group) {
                    let usage = if state == "incoming" {
                        Usage::default()
                    } else {
                        one.usage
                    };
                    rows.push(json!({
                        "name": name, "group": group, "state": state, "deployment": null,
                        "quota": one.quota, "usage": usage,
                    }));
                }
            }
        }
        json!({ "partitions": rows, "unavailable": self.down })
    }

    fn change(&mut self, route: &str, call: Value) -> Result<Value, AdminError> {
        let name = call["name"].as_str().expect("a name").to_owned();
        let wanted = call["group"].as_u64().map(|group| group as u32);
        let verb = route.rsplit('/').next().expect("a route");
        let verb = verb.replace("partitions", "create");
        self.log.push(format!("{verb} {name}"));
        let new = route == path::PARTITIONS && !self.partitions.contains_key(&name);
        if new {
            let partition = Partition {
                group: wanted.unwrap_or(0),
                ..Partition::default()
            };
            self.partitions.insert(name.clone(), partition);
        }
        let one = self.partitions.get_mut(&name);
        let one = one.ok_or_else(|| refuse(wire::code::UNKNOWN_PARTITION, "it does not exist"))?;
        let group = wanted.unwrap_or(one.group);
        if self.down.contains(&one.group) || self.down.contains(&group) {
            return Err(refuse(code::GROUP_UNAVAILABLE, "no node responded"));
        }
        match route {
            path::QUOTA => {
                let call: SetQuota = serde_json::from_value(call).expect("a quota");
                one.quota = Quota {
                    file_bytes: one.quota.file_bytes,
                    ..call.quota()
                };
            }
            flower_api::files::path::QUOTA => one.quota.file_bytes = call["fileBytes"].as_u64(),
            path::MOVE if self.refuses_moves => {
                let detail = "the move was undone: not enough disk space";
                let problem = wire::Problem::new(409, code::MOVE_FAILED, "Move failed", detail);
                return Err(AdminError::Refused(Box::new(
                    problem.setting(SPACE_SETTING),
                )));
            }
            path::MOVE if self.slow_moves => {
                one.moving_to = wanted;
                return Err(refuse(code::MOVING, "1 batch copied"));
            }
            path::MOVE => one.group = group,
            path::DELETE => {
                assert_eq!(call["confirm"], name);
                self.partitions.remove(&name);
            }
            _ => assert_eq!(route, path::PARTITIONS),
        }
        let changed = new || route != path::PARTITIONS;
        Ok(json!({ "name": name, "group": group, "changed": changed }))
    }
}

#[derive(Clone)]
struct Nodes {
    members: Fake,
    catalog: Arc<Mutex<Catalog>>,
}

impl Connect for Nodes {
    fn connect(&self, _: &[String], _: Option<Trust>) -> Arc<dyn AdminTransport> {
        Arc::new(self.clone())
    }
}

#[async_trait]
impl AdminTransport for Nodes {
    async fn exchange(
        &self,
        at: &Endpoint,
        request: AdminRequest,
    ) -> Result<AdminResponse, AdminError> {
        if request.path != admin::path::REPORT
            && let Some(response) = self.members.serve(at, &request)
        {
            return response;
        }
        let mut report = self.members.report(at, &())?;
        let response = match request.body {
            None if request.path == admin::path::REPORT => {
                let group = report.identity.group.0;
                if let Some(&free_bytes) = self.catalog.lock().free_bytes.get(&group) {
                    report.disk = Disk {
                        capacity_bytes: 10 << 30,
                        free_bytes,
                        reserve_bytes: 512 << 20,
                    };
                } else if self.members.0.lock().data_bytes.is_none() {
                    report.disk = Disk::default();
                }
                json!(report)
            }
            None => self.catalog.lock().list(),
            Some(body) if request.path == DECLARED_PATH => {
                let mut catalog = self.catalog.lock();
                catalog.declared = serde_json::from_slice(&body).expect("names");
                Value::Null
            }
            Some(body) => {
                let (result, hangs) = {
                    let mut catalog = self.catalog.lock();
                    let call = serde_json::from_slice(&body).expect("JSON");
                    let result = catalog.operate(&self.members, request.path, &call);
                    let result = result.unwrap_or_else(|| catalog.change(request.path, call));
                    (result, catalog.hang_at == Some(catalog.log.len()))
                };
                if hangs {
                    std::future::pending::<()>().await;
                }
                result?
            }
        };
        let body = response.to_string().into_bytes();
        Ok(AdminResponse { status: 200, body })
    }
}

/// A cluster with a running FlowerPartition controller. Tests reconcile the FlowerCluster by hand.
pub struct Fleet {
    pub env: TestEnv,
    pub catalog: Arc<Mutex<Catalog>>,
    controller: Option<JoinHandle<Infallible>>,
}

impl Fleet {
    /// A ready cluster of single-replica groups.
    pub async fn with_groups(groups: u32) -> Self {
        let mut env = TestEnv::new(json!({ "replicas": 1 }));
        (1..groups).for_each(|_| env.add_group());
        env.settle().await;
        Self::start(env).await
    }

    pub async fn start(env: TestEnv) -> Self {
        let mut fleet = Self {
            env,
            catalog: Arc::default(),
            controller: None,
        };
        fleet.connect().await;
        fleet
    }

    async fn connect(&mut self) {
        let nodes = Nodes {
            members: self.env.nodes.clone(),
            catalog: Arc::clone(&self.catalog),
        };
        let ctx = Arc::get_mut(&mut self.env.ctx).expect("the one owner");
        ctx.connect = Arc::new(nodes);
        self.restart().await;
    }

    /// Starts an operator that remembers nothing.
    pub async fn restart_operator(&mut self) {
        self.env.restart_operator();
        self.connect().await;
    }

    /// Kills the controller wherever it is.
    pub fn kill(&mut self) {
        if let Some(controller) = self.controller.take() {
            controller.abort();
        }
    }

    pub async fn restart(&mut self) {
        self.kill();
        let run = partitions::run(Arc::clone(&self.env.ctx), None);
        self.controller = Some(tokio::spawn(run));
        // The fake API server sends a watch only the changes after its start.
        sleep(Duration::from_millis(50)).await;
    }

    /// Creates a FlowerPartition of the cluster, unless `spec` names another.
    pub fn declare(&self, name: &str, mut spec: Value) {
        if spec["clusterName"].is_null() {
            spec["clusterName"] = json!(super::test_env::NAME);
        }
        let object = json!({
            "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerPartition",
            "metadata": { "name": name, "namespace": "shop" }, "spec": spec,
        });
        self.env.api.put(&key(name), object);
    }

    pub fn edit(&self, name: &str, field: &str, value: Value) {
        self.env
            .change(&key(name), |object| object["spec"][field] = value);
    }

    /// Deletes a FlowerPartition as the API server does, which waits for finalizers.
    pub fn delete(&self, name: &str) {
        if self.is_held(name) {
            self.env.change(&key(name), |object| {
                object["metadata"]["deletionTimestamp"] = json!("2026-01-03T00:00:00Z");
            });
        } else {
            self.env.delete(&key(name));
        }
    }

    pub fn object(&self, name: &str) -> Value {
        self.env.api.get(&key(name)).expect("the FlowerPartition")
    }

    /// Whether a FlowerPartition has a finalizer.
    pub fn is_held(&self, name: &str) -> bool {
        self.object(name)["metadata"]["finalizers"][0].is_string()
    }

    /// The state, and the reason of `Ready`, at the current generation.
    pub fn summary(&self, name: &str) -> String {
        let object = self.object(name);
        let status = &object["status"];
        assert_eq!(
            status["observedGeneration"], object["metadata"]["generation"],
            "{object}"
        );
        let text = |value: &Value| value.as_str().expect("text").to_owned();
        assert_eq!(status["conditions"][0]["type"], "Ready");
        let reason = text(&status["conditions"][0]["reason"]);
        format!("{} {reason}", text(&status["state"]))
    }

    /// Adds a partition directly on the nodes.
    pub fn create(&self, name: &str, group: u32, stored_bytes: u64) {
        let mut partition = Partition {
            group,
            ..Partition::default()
        };
        partition.usage.stored_bytes = Some(stored_bytes);
        let mut catalog = self.catalog.lock();
        catalog.partitions.insert(name.to_owned(), partition);
    }

    pub fn partition(&self, name: &str) -> Option<Partition> {
        self.catalog.lock().partitions.get(name).cloned()
    }

    /// Changes a partition directly on the nodes.
    pub fn alter(&self, name: &str, change: impl FnOnce(&mut Partition)) {
        let mut catalog = self.catalog.lock();
        change(catalog.partitions.get_mut(name).expect("the partition"));
    }

    /// The mutating calls so far.
    pub fn calls(&self) -> Vec<String> {
        self.catalog.lock().log.clone()
    }

    /// The reasons and notes of the events that mention a partition.
    pub fn events(&self) -> Vec<String> {
        let state = self.env.api.0.lock();
        let events = state.objects.iter();
        events
            .filter(|(key, _)| key.starts_with("events.k8s.io/"))
            .filter_map(|(_, event)| Some((event["reason"].as_str()?, event["note"].as_str()?)))
            .filter(|(_, note)| note.contains("partition '"))
            .map(|(reason, note)| format!("{reason}: {note}"))
            .collect()
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Key of a FlowerPartition.
pub fn key(name: &str) -> String {
    format!("flowerdb.dev/v1alpha1/namespaces/shop/flowerpartitions/{name}")
}

/// Lets the controller run.
pub async fn wait(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}
