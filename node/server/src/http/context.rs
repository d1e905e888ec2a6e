//! The state that every stage of the front end reads: the node's settings and startup stage.

use std::sync::Arc;

use arc_swap::ArcSwap;
use flower_api::{report::Identity, wire::Problem};
use flower_group::{metrics::Metrics, users::tokens::Tokens};
use flower_runtime::{
    config::ServeSettings,
    env::{Env, Mono},
};
use http::request::Parts;
use parking_lot::Mutex;
use rand::{Rng, rngs::StdRng};

use super::wire::{names, problem};
use crate::service::Service;

/// The node's startup stage, which determines the requests that it can serve.
pub enum Stage {
    /// The data directory is being opened.
    Opening,
    /// The data is unreadable. The node reports only its former identity and the reason.
    Broken(Box<Identity>),
    /// The node is serving.
    Running(Arc<Service>),
}

pub(crate) struct Context {
    pub env: Env,
    pub tokens: Arc<Tokens>,
    pub metrics: Arc<Metrics>,
    pub settings: ServeSettings,
    pub stage: ArcSwap<Stage>,
    ids: Mutex<StdRng>,
}

impl Context {
    pub fn new(
        env: &Env,
        tokens: Arc<Tokens>,
        metrics: Arc<Metrics>,
        settings: ServeSettings,
    ) -> Self {
        Self {
            env: env.clone(),
            tokens,
            metrics,
            settings,
            stage: ArcSwap::from_pointee(Stage::Opening),
            ids: Mutex::new(env.seeds.child("request ids").rng()),
        }
    }

    pub fn running(&self) -> Option<Arc<Service>> {
        match &**self.stage.load() {
            Stage::Running(service) => Some(service.clone()),
            _ => None,
        }
    }

    /// The running node's components, or why there are none.
    pub fn node(&self) -> Result<Arc<Service>, Box<Problem>> {
        match &**self.stage.load() {
            Stage::Running(service) => Ok(service.clone()),
            Stage::Opening => Err(problem::not_ready(
                "this node is opening its data; retry shortly or use another node",
            )),
            Stage::Broken(identity) => Err(problem::not_ready(format!(
                "this node cannot use its data: {}",
                identity.broken.as_deref().unwrap_or("unknown")
            ))),
        }
    }

    /// The request's own id if it is valid, and otherwise a new one.
    pub fn request_id(&self, parts: &Parts) -> Arc<str> {
        let given = parts.headers.get(names::REQUEST_ID);
        let good = given.and_then(|id| id.to_str().ok()).filter(|id| {
            let plain = |b: u8| b.is_ascii_alphanumeric() || b"-_.:".contains(&b);
            (1..=64).contains(&id.len()) && id.bytes().all(plain)
        });
        good.map_or_else(|| self.mint_id(), Arc::from)
    }

    /// Generates a UUIDv7.
    pub fn mint_id(&self) -> Arc<str> {
        let mut random = [0; 10];
        self.ids.lock().fill_bytes(&mut random);
        let wall_ms = self.env.clock.wall_ms();
        let id = uuid::Builder::from_unix_timestamp_millis(wall_ms, &random).into_uuid();
        Arc::from(
            &*id.hyphenated()
                .encode_lower(&mut uuid::Uuid::encode_buffer()),
        )
    }

    pub fn deadline(&self) -> Mono {
        self.env.clock.mono() + self.settings.deadline
    }
}
