//! The rules for plaintext HTTP connections to a node that has TLS.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use flower_api::{admin::path, errors, tls::Mode, wire::Problem};
use flower_group::users::tokens::Api;
use flower_runtime::env::tls::Tls;

/// A plaintext connection. Its requests carry this as an extension.
#[derive(Clone)]
pub(crate) struct Plaintext {
    tls: Tls,
    api: Api,
    loopback: bool,
    opened_in: Mode,
}

impl Plaintext {
    pub fn new(tls: &Tls, api: Api, from: SocketAddr) -> Self {
        Self {
            tls: tls.clone(),
            api,
            loopback: from.ip().to_canonical().is_loopback(),
            opened_in: tls.mode(),
        }
    }

    fn forbidden_from(&self) -> Mode {
        match self.api {
            Api::Admin if !self.loopback => Mode::Require,
            // A port forward arrives on loopback, and has crossed the network encrypted.
            Api::Admin | Api::Client => Mode::RequireAll,
        }
    }

    /// Refuses a request that needs TLS. Connections that predate the requirement are drained
    /// instead, so that no request in flight fails.
    pub fn refusal(&self, path: &str) -> Option<Problem> {
        let exempt = matches!(path, "/livez" | "/readyz" | "/metrics")
            || (self.loopback && path == path::PREPARE_STOP);
        let forbidden = self.opened_in.min(self.tls.mode()) >= self.forbidden_from();
        let why = "this port requires TLS; use an https:// URL";
        (forbidden && !exempt).then(|| errors::TLS_REQUIRED.problem(why))
    }

    /// Resolves when a change of mode calls for closing the connection.
    pub async fn outdated(&self, http2: &AtomicBool) {
        if self.opened_in >= self.forbidden_from() {
            return std::future::pending().await;
        }
        // Nodes pool HTTP/2 connections to each other's client ports, and must redial with TLS.
        self.tls.reaches(Mode::Require).await;
        if self.opened_in >= Mode::Require || !http2.load(Relaxed) {
            self.tls.reaches(self.forbidden_from()).await;
        }
    }
}
