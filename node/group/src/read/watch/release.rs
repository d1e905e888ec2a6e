//! Sends watches to other nodes while this one cannot keep them current.

use std::time::Duration;

use flower_api::{errors, wire::Problem};
use flower_runtime::env::Mono;

use super::Watches;

/// How often a new watch looks for a contact with a quorum.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Watches {
    /// Waits out an election, because a client takes a watch's first results as current.
    pub async fn wait_for_quorum(&self, deadline: Mono) -> Result<(), Box<Problem>> {
        let health = self.0.consensus.health();
        let deadline = health.limit_wait(deadline);
        while health.verdict().ends_watches || !health.is_in_contact() {
            if self.now() >= deadline {
                let why = self.why_released();
                let why = why.as_deref().unwrap_or("no contact with a quorum");
                let detail =
                    format!("this node cannot keep a watch current: {why}; use another node");
                let problem = errors::NOT_READY.problem(detail);
                return Err(problem.retryable().into());
            }
            self.0.env.sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Tells the watches that this node serves to reconnect.
    pub fn end_own(&self) {
        let outboxes = self.0.outboxes.lock();
        outboxes.values().for_each(|(_, outbox)| outbox.evict());
    }

    /// Ends the watches that other groups serve.
    pub fn end_proxied(&self) {
        self.0.proxied_ended.notify_waiters();
    }

    /// Why this node's health ends its watches, if it does.
    pub(super) fn why_released(&self) -> Option<String> {
        let verdict = self.0.consensus.health().verdict();
        let fault = verdict.fault.as_ref().map(ToString::to_string);
        (verdict.not_ready.clone().or(fault)).filter(|_| verdict.ends_watches)
    }
}
