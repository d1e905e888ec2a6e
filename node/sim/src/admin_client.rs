//! The admin requests of scripted administrators, which outlast failures.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::Duration,
};

use flower_api::partitions::{PartitionRestore, RestorePhase, path};
use flower_load::target::AttemptResult;
use http::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    audit::Audit,
    http::Http,
    node::{ADMIN, CLIENT},
    simulation::ADMIN_TOKEN,
};

pub const POLL: Duration = Duration::from_millis(100);
/// A deployment that may leave partitions behind, and migrations unfinished.
pub const DEPLOY_PARTIAL: &str = "/v1/admin/deploy?partial=true&acceptUnmigrated=true";
/// The same for a stored bundle.
pub const ACTIVATE_PARTIAL: &str =
    "/v1/admin/deployments/activate?partial=true&acceptUnmigrated=true";
pub const REQUEST_LIMIT: Duration = Duration::from_secs(12);

/// Sends admin requests to one node after another.
#[derive(Clone)]
pub struct AdminClient {
    http: Http,
    pub hosts: Vec<String>,
    turn: Rc<Cell<usize>>,
    /// The latest reason for waiting, which explains a timeout.
    pub obstacle: Rc<RefCell<String>>,
}

impl AdminClient {
    pub fn new(host: &str, audit: &Audit, groups: &[Vec<String>]) -> Self {
        Self {
            http: Http::new(host, audit, ADMIN_TOKEN, true),
            hosts: groups.concat(),
            turn: Rc::default(),
            obstacle: Rc::default(),
        }
    }

    /// A client that asks only these hosts.
    pub fn at(&self, hosts: &[String]) -> Self {
        Self {
            hosts: hosts.to_vec(),
            ..self.clone()
        }
    }

    pub async fn register(&self, groups: &[Vec<String>]) {
        let mut addresses = Vec::new();
        for (group, hosts) in groups.iter().enumerate() {
            let nodes = hosts.iter().map(|host| {
                let client = format!("{host}:{CLIENT}");
                json!({ "client": client, "admin": format!("{host}:{ADMIN}") })
            });
            addresses.push(json!({ "group": group, "nodes": Vec::from_iter(nodes) }));
        }
        let register = json!({ "fence": {}, "groups": addresses });
        let _: Value = self.request(path::GROUPS, Some(register)).await;
    }

    pub async fn attempt(&self, path: &str, body: Option<&Value>) -> AttemptResult {
        let turn = self.turn.replace(self.turn.get() + 1);
        let at = format!("{}:{ADMIN}", self.hosts[turn % self.hosts.len()]);
        let method = body.map_or(Method::GET, |_| Method::POST);
        let body = body.map(Value::to_string).unwrap_or_default();
        let sent = self.http.send(&at, method, path, &[], body, REQUEST_LIMIT);
        sent.await
            .map_or_else(AttemptResult::None, |response| AttemptResult::of(&response))
    }

    pub async fn wait_for(&self, obstacle: String) {
        self.obstacle.replace(obstacle);
        sleep(POLL).await;
    }

    /// Repeats a request until it succeeds.
    pub async fn request<T: DeserializeOwned>(&self, path: &str, body: Option<Value>) -> T {
        loop {
            match self.attempt(path, body.as_ref()).await {
                AttemptResult::Result { value, .. } => {
                    return serde_json::from_value(value).unwrap();
                }
                other => self.wait_for(format!("{path}: {other:?}")).await,
            }
        }
    }

    pub async fn await_restore(&self, path: &str, call: Value) -> PartitionRestore {
        use RestorePhase::{Preparing, Swapping, Undoing};
        loop {
            let restore: PartitionRestore = self.request(path, Some(call.clone())).await;
            if !matches!(restore.phase, Preparing | Swapping | Undoing) {
                return restore;
            }
            self.wait_for(format!("{restore:?}")).await;
        }
    }
}
