//! Routing and retries.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use http::StatusCode;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::OnceCell;

use super::settings::{QueryRouting, Routing, Settings};
use crate::http::{Route, endpoint::Endpoint, http2::Connection};

/// A response.
#[derive(Clone)]
pub struct Reply {
    /// The status.
    pub status: StatusCode,
    /// Whether it came from a receipt.
    pub replayed: bool,
    /// The body.
    pub body: Bytes,
}

impl Reply {
    /// The result of a successful call.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T> {
        ensure!(self.status.is_success(), "{self}");
        serde_json::from_slice(&self.body).with_context(|| format!("unexpected response {self}"))
    }

    /// Whether the call was rejected because of its lease.
    pub fn is_stale_lease(&self) -> bool {
        self.status == StatusCode::CONFLICT && self.problem()["code"] == "stale-lease"
    }

    fn is_final(&self) -> bool {
        self.status.is_success() || {
            let problem = self.problem();
            problem["retryable"] == false && problem["code"] != "building"
        }
    }

    fn problem(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

impl std::fmt::Display for Reply {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            formatter,
            "{}: {}",
            self.status,
            String::from_utf8_lossy(&self.body)
        )
    }
}

/// One logical call. All its attempts are identical.
pub struct Request<'a> {
    /// The function.
    pub route: &'a Route,
    /// The group that holds the tenant.
    pub group: usize,
    /// The idempotency key of a mutation.
    pub key: Option<String>,
    /// The arguments.
    pub body: Bytes,
}

/// The connections to one node. They open on first use and after an error.
pub struct Node {
    /// Its address.
    pub endpoint: Endpoint,
    connections: Vec<Mutex<Arc<OnceCell<Connection>>>>,
    /// Requests sent.
    pub attempts: AtomicU64,
    /// Requests that ended in a temporary error.
    pub failures: AtomicU64,
    /// Requests that it passed to another group.
    pub proxied: AtomicU64,
}

impl Node {
    async fn send(&self, request: &Request<'_>, timeout: Duration) -> Result<Reply> {
        let turn = self.attempts.fetch_add(1, Relaxed) as usize;
        let slot = &self.connections[turn % self.connections.len()];
        let cell = slot.lock().clone();
        let exchange = async {
            let mut connection = cell
                .get_or_try_init(|| self.endpoint.connect())
                .await?
                .clone();
            connection
                .exchange(request.route, request.key.as_deref(), request.body.clone())
                .await
        };
        let result = tokio::time::timeout(timeout, exchange).await;
        let result = result.unwrap_or_else(|_| Err(anyhow!("{} did not respond", self.endpoint)));
        let (head, body) = result.inspect_err(|_| {
            let mut current = slot.lock();
            if Arc::ptr_eq(&current, &cell) {
                *current = Arc::default();
            }
        })?;
        self.proxied
            .fetch_add(head.headers.contains_key("flower-group").into(), Relaxed);
        let replayed = head
            .headers
            .get("flower-replayed")
            .is_some_and(|value| value == "true");
        Ok(Reply {
            status: head.status,
            replayed,
            body,
        })
    }
}

/// The driver's view of a group.
#[derive(Default)]
pub struct GroupState {
    /// The leader's index within the group.
    pub leader: AtomicUsize,
    /// Set from a leader kill until the killed node has caught up.
    pub failing_over: AtomicBool,
    turn: AtomicUsize,
}

/// A client of the whole cluster.
pub struct Client {
    /// The nodes, ordered by group.
    pub nodes: Vec<Node>,
    /// The groups.
    pub groups: Vec<GroupState>,
    settings: Settings,
}

impl Client {
    /// A client with `connections` connections to each node.
    pub fn new(endpoints: Vec<Endpoint>, connections: usize, settings: &Settings) -> Self {
        let node = |endpoint| Node {
            endpoint,
            connections: (0..connections).map(|_| Mutex::default()).collect(),
            attempts: 0.into(),
            failures: 0.into(),
            proxied: 0.into(),
        };
        Self {
            nodes: endpoints.into_iter().map(node).collect(),
            groups: (0..settings.groups)
                .map(|_| GroupState::default())
                .collect(),
            settings: settings.clone(),
        }
    }

    /// Sends a request, moving to the next node after each temporary error.
    pub async fn send(&self, request: &Request<'_>) -> Result<Reply> {
        let settings = &self.settings;
        let (nodes, first) = self.candidates(request);
        let deadline = Instant::now() + Duration::from_millis(settings.retry_budget_ms);
        let timeout = Duration::from_millis(settings.request_timeout_ms);
        let mut attempt = 0;
        loop {
            let node = &nodes[(first + attempt) % nodes.len()];
            let error = match node.send(request, timeout).await {
                Ok(reply) if reply.is_final() => return Ok(reply),
                Ok(reply) => anyhow!("{reply}"),
                Err(error) => error,
            };
            node.failures.fetch_add(1, Relaxed);
            if Instant::now() >= deadline {
                return Err(error);
            }
            tokio::time::sleep(Duration::from_millis(5 << attempt.min(5))).await;
            attempt += 1;
        }
    }

    /// The nodes that may receive a request, and the one to try first.
    fn candidates(&self, request: &Request<'_>) -> (&[Node], usize) {
        let Settings {
            nodes,
            routing,
            query_routing,
            ..
        } = self.settings;
        let group = &self.groups[request.group];
        let next = || group.turn.fetch_add(1, Relaxed);
        if routing == Routing::Proxied {
            return (&self.nodes, next());
        }
        let to_leader = request.key.is_some() || query_routing == QueryRouting::Leader;
        let first = if to_leader {
            group.leader.load(Relaxed)
        } else {
            next()
        };
        (&self.nodes[request.group * nodes..][..nodes], first)
    }
}
