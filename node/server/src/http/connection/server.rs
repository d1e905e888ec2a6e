//! Accepts a bounded number of connections, serves HTTP/1.1 or HTTP/2 on each, and drains them at
//! shutdown.

mod memory;
mod port;
mod release;
mod serving;
mod timed_stream;
mod watches;

use std::{
    net::IpAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::{body::Body, response::Response};
use flower_group::users::tokens::Api;
use flower_runtime::{
    config::ServeSettings,
    env::{Env, Fatal, Fut, Listener},
    net::lifetime,
};
use http::Request;
use parking_lot::Mutex;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::unread::Unread;
use port::Port;
pub(crate) use release::Release;
use release::Tie;
use serving::{Connection, Usage};

type Serving = Fut<'static, Result<(), tower::BoxError>>;

/// Responds to the requests of one port.
pub(crate) type Handler =
    Arc<dyn Fn(Request<Body>, IpAddr) -> Fut<'static, Response> + Send + Sync>;

/// The connections of both ports.
pub(crate) struct Connections {
    closing: CancellationToken,
    open: TaskTracker,
    /// The age by which clients are asked to reconnect, if that is set before their port opens.
    pub(crate) max_age: OnceLock<Duration>,
    pub(crate) expires_http2: AtomicBool,
    /// A connection that reads nothing for this long is closed.
    stall: Duration,
    /// How long an idle HTTP/1.1 connection stays open.
    idle_timeout: Duration,
    /// Concurrent connections per port.
    connections: usize,
    pub(crate) exempts_watches: Arc<AtomicBool>,
    pub(crate) release: Arc<Release>,
    unread: Arc<Unread>,
}

impl Connections {
    pub(crate) fn new(env: &Env, settings: &ServeSettings) -> Self {
        Self {
            stall: Duration::from_millis(settings.watches.stall_ms),
            idle_timeout: settings.http_idle_timeout,
            connections: settings.connections,
            exempts_watches: Arc::default(),
            release: Arc::default(),
            unread: Unread::new(settings.unread_bytes, env.clock.clone(), env.memory()),
            closing: CancellationToken::new(),
            open: TaskTracker::new(),
            max_age: OnceLock::new(),
            expires_http2: AtomicBool::new(false),
        }
    }

    /// Serves a port until the node closes.
    pub(crate) fn serve(
        &self,
        env: &Env,
        api: Api,
        mut listener: Box<dyn Listener>,
        handler: Handler,
    ) {
        let closing = self.closing.clone();
        let open = self.open.clone();
        let stall = self.stall;
        let idle_timeout = self.idle_timeout;
        let role = match api {
            Api::Client => "client port",
            Api::Admin => "admin port",
        };
        let port = Port::new(env, api, self.connections);
        let max_age = self.max_age.get().copied().filter(|_| api == Api::Client);
        let expires_http2 = self.expires_http2.load(Relaxed);
        let mut rng = env.seeds.child(role).rng();
        let unread = Arc::clone(&self.unread);
        let exempts_watches = self.exempts_watches.clone();
        let release = (api == Api::Client).then(|| self.release.clone());
        env.tasks.spawn(role, async move {
            let env = &port.env;
            loop {
                let token = open.token();
                let arrival = tokio::select! {
                    biased;
                    () = env.tasks.stopping() => return Ok::<(), Fatal>(()),
                    () = closing.cancelled() => break,
                    arrival = port.accept(&mut *listener) => arrival,
                };
                let reader = unread.reader();
                let slot = port.table.enter();
                let permit = Arc::new(Mutex::new(Some(arrival.permit)));
                let connection = Arc::new(Connection {
                    port: port.clone(),
                    permit: exempts_watches.load(Relaxed).then(|| permit.clone()),
                    memory: arrival.memory,
                    from: arrival.from,
                    stall,
                    idle_timeout,
                    expiry: max_age.map(|age| env.clock.mono() + lifetime::draw(age, &mut rng)),
                    expires_http2,
                    tie: release.as_ref().map(|it| Tie::new(it, env.clock.mono())),
                    handler: handler.clone(),
                    reader: reader.clone(),
                    slot: slot.clone(),
                    closing: closing.clone(),
                    usage: Usage::default(),
                });
                let connection = connection.accept(arrival.stream);
                env.tasks.spawn_brief("connection", async move {
                    if let Some(Err(error)) = slot.run(connection, reader.refused()).await {
                        debug!(%error, "connection closed with an error");
                    }
                    permit.lock().take();
                    drop(token);
                });
            }
            // Dropping the listener closes the port, but the task must not return before shutdown.
            drop(listener);
            env.tasks.stopping().await;
            Ok(())
        });
    }

    /// See `Frontend::close`.
    pub(crate) async fn close(&self, env: &Env, limit: Duration) {
        self.closing.cancel();
        self.open.close();
        if env.within(limit, self.open.wait()).await.is_none() {
            warn!("requests were still running at the shutdown deadline");
        }
    }
}
