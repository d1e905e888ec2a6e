//! The handlers of the client API.

pub(super) mod actions;
pub(super) mod args;
pub(super) mod batch;
pub(super) mod calls;
pub(super) mod endpoints;
pub(super) mod files;
pub(super) mod mounts;
pub(super) mod mutation;
pub(super) mod query;
pub(super) mod queues;
pub(super) mod traces;
pub(super) mod watch;

use std::sync::{Arc, OnceLock, Weak};

use flower_actions::Actions;
use flower_runtime::net::otlp::Tracer;

use super::{access::Access, context::Context, health::Health};
use crate::service::Service;

/// The state of the client API's handlers.
pub(crate) struct ClientPort {
    pub context: Arc<Context>,
    pub access: Arc<Access>,
    pub health: Arc<Health>,
    /// Weak, because a task owns them, and ends them when the node stops.
    actions: OnceLock<Weak<Actions>>,
    tracer: OnceLock<Arc<Tracer>>,
}

impl ClientPort {
    pub fn new(context: &Arc<Context>, access: &Arc<Access>, health: &Arc<Health>) -> Self {
        Self {
            context: context.clone(),
            access: access.clone(),
            health: health.clone(),
            actions: OnceLock::new(),
            tracer: OnceLock::new(),
        }
    }

    /// Starts the work that makes calls of its own: actions, and the sweeps of files.
    pub fn start(self: &Arc<Self>, service: &Service) {
        if let Some(tracer) = service.group.workers.observer().tracer() {
            self.tracer.get_or_init(|| tracer.clone());
        }
        actions::start(self, service);
        if let Some(files) = service.files.clone() {
            let sweeps = files.keep_up();
            self.context.env.tasks.spawn("file sweep", sweeps);
        }
    }

    pub fn actions(&self) -> Option<Arc<Actions>> {
        self.actions.get()?.upgrade()
    }
}
