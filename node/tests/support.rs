//! In-process nodes on loopback, and a small HTTP client.
#![allow(dead_code)]

// The paths are explicit because `flower-load` includes this file.
#[path = "support/group.rs"]
pub mod group;
#[path = "support/ports.rs"]
pub mod ports;
#[path = "support/watch.rs"]
mod watch;

use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use flower_api::{
    ClusterId, GroupId,
    admin::{Bootstrap, Deploy, Preconditions, path},
    report::{Identity, Report},
    wire::Problem,
};
use flower_group::{metrics::Metrics, users::tokens::Tokens};
use flower_raft::{ConsensusSettings, FixedSecrets, Timing, node::NodeSettings};
use flower_runtime::{
    config::ServeSettings,
    env::Env,
    host::{Host, footprint::Meter},
};
use flower_server::server::run::{Parts, Running};
use flower_store::{DirSettings, RealDisk};
use http::{HeaderMap, Method, Request, StatusCode, request::Builder};
use http_body_util::{BodyExt, Full};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use serde_json::{Value, json};

#[allow(unused_imports)]
pub use watch::{Event, Watch};

/// The timeout for anything that must happen. Only a failing test waits this long.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// A node with its own data directory.
pub struct TestNode {
    pub running: Running,
    pub dir: Arc<tempfile::TempDir>,
    pub env: Env,
    pub http: Http,
    pub tokens: Arc<Tokens>,
}

/// An HTTP response.
#[derive(Debug)]
pub struct HttpResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl HttpResponse {
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|e| panic!("{e}: {}", String::from_utf8_lossy(&self.body)))
    }
    pub fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .map_or("", |value| value.to_str().unwrap())
    }
    /// The status and code of a problem response, which must be well-formed.
    pub fn problem(&self) -> (u16, String) {
        assert_eq!(self.header("content-type"), "application/problem+json");
        let problem: Problem = serde_json::from_slice(&self.body).unwrap();
        assert_eq!(problem.status, self.status.as_u16());
        assert_eq!(problem.request_id, self.header("flower-request-id"));
        assert!(!problem.detail.is_empty() && !problem.request_id.is_empty());
        (problem.status, problem.code)
    }
    pub fn ok(&self) -> Value {
        assert_eq!(
            self.status,
            StatusCode::OK,
            "{}",
            String::from_utf8_lossy(&self.body)
        );
        self.json()
    }
}

/// An HTTP client for one node.
#[derive(Clone)]
pub struct Http {
    client: Client<HttpConnector, Full<Bytes>>,
    pub calls: SocketAddr,
    pub admin: SocketAddr,
    /// The bearer token sent with every request.
    pub token: Option<&'static str>,
}

impl Http {
    pub fn new(calls: SocketAddr, admin: SocketAddr, h2: bool) -> Self {
        Self {
            client: Client::builder(TokioExecutor::new())
                .http2_only(h2)
                .build_http(),
            calls,
            admin,
            token: None,
        }
    }

    fn request(&self, method: Method, url: String, headers: &[(&str, &str)]) -> Builder {
        let mut request = Request::builder().method(method).uri(url);
        if let Some(token) = self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request
    }

    pub async fn send(
        &self,
        at: SocketAddr,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> HttpResponse {
        let sent = self.try_send(at, method, path, headers, body).await;
        sent.expect("an answer")
    }

    /// Sends a request. Returns `None` if the connection breaks.
    pub async fn try_send(
        &self,
        at: SocketAddr,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Option<HttpResponse> {
        let request = self.request(method, format!("http://{at}{path}"), headers);
        let request = request.body(Full::new(body.into())).unwrap();
        let (head, body) = self.client.request(request).await.ok()?.into_parts();
        Some(HttpResponse {
            status: head.status,
            headers: head.headers,
            body: body.collect().await.ok()?.to_bytes(),
        })
    }

    pub async fn mutate(&self, name: &str, key: &str, args: Value) -> HttpResponse {
        let path = format!("/v1/p/_/m/{name}");
        let key: &[_] = &[("idempotency-key", key)];
        let headers = if key[0].1.is_empty() { &[] } else { key };
        self.send(self.calls, Method::POST, &path, headers, args.to_string())
            .await
    }

    pub async fn query(&self, name: &str, class: &str, args: Value) -> HttpResponse {
        let path = format!("/v1/p/_/q/{name}");
        let class = [("flower-read", class)];
        self.send(self.calls, Method::POST, &path, &class, args.to_string())
            .await
    }

    pub async fn get(&self, path: &str) -> HttpResponse {
        self.send(self.calls, Method::GET, path, &[], "").await
    }

    pub async fn admin_get(&self, path: &str) -> HttpResponse {
        self.send(self.admin, Method::GET, path, &[], "").await
    }

    pub async fn admin_post(&self, path: &str, body: &impl serde::Serialize) -> HttpResponse {
        let body = serde_json::to_vec(body).unwrap();
        self.send(self.admin, Method::POST, path, &[], body).await
    }

    pub async fn report(&self) -> Report {
        serde_json::from_value(self.admin_get(path::REPORT).await.ok()).unwrap()
    }

    pub async fn identity(&self) -> Identity {
        serde_json::from_value(self.admin_get(path::IDENTITY).await.ok()).unwrap()
    }

    pub async fn deploy(&self, source: &str) -> HttpResponse {
        let call = Deploy {
            fence: no_preconditions(),
            source: source.to_owned(),
            managed_by: None,
        };
        self.admin_post(path::DEPLOY, &call).await
    }
}

pub fn no_preconditions() -> Preconditions {
    serde_json::from_value(json!({})).unwrap()
}

/// Settings for a node that stops at once, and whose time limits a busy machine does not reach.
pub fn quick() -> ServeSettings {
    let mut settings = ServeSettings {
        stop_grace: Duration::ZERO,
        deadline: PATIENCE,
        ..ServeSettings::default()
    };
    settings.limits.wall_ms = PATIENCE.as_millis() as u64;
    settings
}

impl TestNode {
    pub async fn start(dir: Arc<tempfile::TempDir>, serve: ServeSettings, tokens: Tokens) -> Self {
        let disk = Arc::new(RealDisk::open(dir.path()).unwrap());
        Self::start_in(Env::real(disk).unwrap(), dir, serve, tokens).await
    }

    pub async fn start_in(
        env: Env,
        dir: Arc<tempfile::TempDir>,
        serve: ServeSettings,
        tokens: Tokens,
    ) -> Self {
        Self::start_planned(env, dir, serve, tokens, None).await
    }

    pub async fn start_planned(
        env: Env,
        dir: Arc<tempfile::TempDir>,
        serve: ServeSettings,
        tokens: Tokens,
        plan: Option<flower_api::sizing::MemoryPlan>,
    ) -> Self {
        let tokens = Arc::new(tokens);
        let base = ports::reserve_ports();
        let [client, peer, admin] = [0, 1, 2].map(|n| SocketAddr::from(([127, 0, 0, 1], base + n)));
        let secrets = Arc::new(FixedSecrets(vec!["a secret of the tests".into()]));
        let mut consensus = ConsensusSettings::new(peer, secrets);
        // A busy machine must not cause an election. Transfers do not wait for these timeouts.
        consensus.timing = Timing {
            heartbeat: Duration::from_millis(50),
            election_min: Duration::from_secs(10),
            election_max: Duration::from_secs(12),
        };
        let running = Running::start(Parts {
            revocations_dir: Some(dir.path().to_owned()),
            env: env.clone(),
            node: NodeSettings {
                name: "test".into(),
                client_address: String::new(),
                directory: DirSettings {
                    log_cache_bytes: 4 << 20,
                    log_tail_bytes: 1 << 20,
                    page_cache_bytes: 8 << 20,
                    value_cache_bytes: 1 << 20,
                    group: GroupId(0),
                },
                consensus,
            },
            serve,
            client,
            admin,
            tokens: tokens.clone(),
            metrics: Arc::new(Metrics::new()),
            meter: Meter::new(Host::default(), None),
            plan,
        })
        .await
        .unwrap();
        let http = Http::new(running.client(), running.admin(), false);
        Self {
            running,
            dir,
            env,
            http,
            tokens,
        }
    }

    /// A node without a cluster.
    pub async fn fresh(serve: ServeSettings) -> Self {
        Self::start(Arc::new(tempfile::tempdir().unwrap()), serve, Tokens::off()).await
    }

    pub async fn bootstrap(&self, size: u32) -> HttpResponse {
        let service = self.running.service().unwrap();
        let call = Bootstrap {
            fence: no_preconditions(),
            cluster: ClusterId("cluster".into()),
            group: GroupId(0),
            member: service.group.consensus.me().member,
            address: service.group.consensus.listening().to_string(),
            size,
        };
        self.http.admin_post(path::BOOTSTRAP, &call).await
    }

    /// A group of one that runs `source`.
    pub async fn serving(source: &str, serve: ServeSettings) -> Self {
        let node = Self::fresh(serve).await;
        node.bootstrap(1).await.ok();
        node.http.deploy(source).await.ok();
        node
    }
}

/// Waits until `check` holds, and panics with `what` after a generous timeout.
pub async fn until(what: &str, mut check: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !check().await {
        assert!(start.elapsed() < PATIENCE, "did not happen: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
