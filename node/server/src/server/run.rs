//! Starts and stops a whole node. The ports open first, so that health checks work while the data
//! loads. Consensus and the client services follow.

use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use flower_api::sizing::MemoryPlan;
use flower_engine::js::heap::tracks_heap_pages;
use flower_group::{
    capacity::limits::{self, Policy},
    group::Group,
    metrics::Metrics,
    users::tokens::{Api, Tokens},
};
use flower_raft::node::{Node, NodeSettings};
use flower_runtime::{
    config::ServeSettings,
    env::{Env, Fatal, Fut},
    host::{Host, footprint::Meter},
};

use crate::{http::Frontend, service::Service};

/// How long calls may still run once the ports are closing.
const CLOSE_LIMIT: Duration = Duration::from_secs(10);
/// How long running actions may take once a shutdown has begun. A pod has 60 seconds in all.
const ACTIONS_LIMIT: Duration = Duration::from_secs(45);
/// The part of the stop grace period that counts toward that. A pod with a longer one has more time.
const COUNTED_GRACE: Duration = Duration::from_secs(5);

/// The inputs for starting a node.
pub struct Parts {
    /// The node's environment.
    pub env: Env,
    /// Directory, peer and name settings. Without a client address, the node advertises the client
    /// port's bound address.
    pub node: NodeSettings,
    /// Settings for serving clients.
    pub serve: ServeSettings,
    /// Where the client port listens.
    pub client: SocketAddr,
    /// Where the admin port listens.
    pub admin: SocketAddr,
    /// The accepted tokens.
    pub tokens: Arc<Tokens>,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// Measures the process.
    pub meter: Meter,
    /// How the memory limit was split, if there is one.
    pub plan: Option<MemoryPlan>,
    /// The directory that keeps the revocations of logins across restarts; `None` for a disk that is
    /// not a real one.
    pub revocations_dir: Option<PathBuf>,
}

/// A running node.
pub struct Running {
    env: Env,
    frontend: Frontend,
    node: Node,
    service: Option<Arc<Service>>,
    client: SocketAddr,
    admin: SocketAddr,
}

impl Running {
    /// Starts a node, and returns once its data directory is open. Whether it serves depends on the
    /// directory's state.
    ///
    /// # Errors
    /// When a port is taken, the disk fails, or the directory is of another group or version.
    // An async function is compiled in each crate that awaits it. The box keeps this one, and with
    // it all of Raft, in this crate and at its optimization level.
    #[inline(never)]
    pub fn start(parts: Parts) -> Fut<'static, Result<Self, Fatal>> {
        Box::pin(Self::open(parts))
    }

    async fn open(mut parts: Parts) -> Result<Self, Fatal> {
        parts.env.probe = parts.metrics.clone();
        let env = &parts.env.clone();
        let frontend = Frontend::new(
            env,
            parts.tokens.clone(),
            parts.metrics.clone(),
            parts.serve.clone(),
        );
        if let Some(age) = parts.serve.connection_age {
            frontend.limit_connection_age(age, parts.serve.rebalances_http2);
        }
        let admin = frontend.listen(Api::Admin, parts.admin).await?;
        let client = frontend.listen(Api::Client, parts.client).await?;
        let name = parts.node.name.clone();
        if parts.node.client_address.is_empty() {
            parts.node.client_address = client.to_string();
        }
        if let Some(data) = parts.revocations_dir {
            frontend.open_revocations(data).await;
        }
        let node = Node::open(env, parts.node).await?;
        let service = node.consensus().map(|consensus| {
            consensus
                .retained_log()
                .set_limit(parts.serve.log_retention_bytes);
            let group = Group::start(
                env,
                consensus,
                parts.serve,
                &name,
                &parts.metrics,
                parts.tokens,
            );
            Arc::new(Service::start(group, parts.meter, parts.plan))
        });
        if let Some(copied) = node.copied() {
            frontend.allow_fork(copied.clone());
        }
        match &service {
            Some(service) => frontend.run(service.clone()),
            None => frontend.set_broken(node.identity()),
        }
        // Other systems never track pages, so their users could do nothing about it.
        if cfg!(target_os = "linux") && !tracks_heap_pages() {
            warn!(
                "/proc/self/pagemap or memfd_create is unavailable, so the whole JavaScript heap \
                 is copied for every call, which makes calls several times slower; \
                 run the node outside gVisor, from a readable binary without setcap or setuid"
            );
        }
        info!(%client, %admin, name, "listening");
        Ok(Self {
            env: parts.env,
            frontend,
            node,
            service,
            client,
            admin,
        })
    }

    /// The node's HTTP front end.
    pub fn frontend(&self) -> &Frontend {
        &self.frontend
    }

    /// The node.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// The client services; `None` if the data directory is broken.
    pub fn service(&self) -> Option<&Arc<Service>> {
        self.service.as_ref()
    }

    /// Where the client port listens.
    pub fn client(&self) -> SocketAddr {
        self.client
    }

    /// Where the admin port listens.
    pub fn admin(&self) -> SocketAddr {
        self.admin
    }

    /// Keeps the node within the memory limit. Returns when that takes a restart.
    pub async fn follow_limits(&self, host: &Host, policy: Policy) {
        if policy.exempts_watch_connections() {
            self.frontend.exempt_watch_connections();
        }
        match &self.service {
            Some(service) => limits::follow(&service.capacity, host, policy).await,
            None => std::future::pending().await,
        }
    }

    /// Shuts down gracefully: transfers leadership, drains clients and calls, then makes all
    /// applied entries durable.
    ///
    /// # Errors
    /// When the node had failed, or the disk fails at the end.
    pub async fn stop(self) -> Result<(), Fatal> {
        self.frontend.prepare_stop().await;
        let frontend = &self.frontend;
        let limit =
            ACTIONS_LIMIT.saturating_sub(frontend.stop_grace().min(COUNTED_GRACE) + CLOSE_LIMIT);
        frontend.drain_actions(limit).await;
        tokio::join!(
            frontend.close(CLOSE_LIMIT),
            frontend.drain_actions(CLOSE_LIMIT)
        );
        frontend.save_revocations().await;
        if let Some(service) = &self.service {
            service.backups.flush().await;
        }
        match self.node.consensus() {
            Some(consensus) => consensus.shutdown().await?,
            None => self.env.tasks.stop(),
        }
        self.env.tasks.failure().map_or(Ok(()), Err)
    }
}
