//! Who calls, what they may do, and the audit log.

pub(super) mod audit;
pub(super) mod callers;
pub(super) mod client_address;
pub(super) mod cors;
pub(super) mod guard;
pub(super) mod pages;
pub(super) mod policy;
pub(super) mod revocations;
pub(super) mod visitors;

use std::sync::Arc;

use parking_lot::Mutex;

use super::context::Context;
use audit::Throttle;
use callers::Callers;
use policy::Policy;
use revocations::RevocationFeed;

/// The state for authenticating, authorizing and auditing the requests of both ports.
pub(crate) struct Access {
    context: Arc<Context>,
    callers: Callers,
    policy: Policy,
    audit_throttle: Mutex<Throttle>,
    pub revocations: RevocationFeed,
}

impl Access {
    pub fn start(context: &Arc<Context>, policy: Policy) -> Self {
        let env = &context.env;
        Self {
            context: context.clone(),
            callers: Callers::start(env, &context.settings.users),
            policy,
            audit_throttle: Mutex::new(Throttle::new()),
            revocations: RevocationFeed::new(env, &context.metrics.revocations),
        }
    }
}
