//! Keeps the tokens of a deleted partition out of the next one with its name. Only the partition's
//! group knows when that happened, so the check follows routing.

use std::sync::Arc;

use axum::response::Response;
use flower_api::wire::Problem;
use flower_cluster::files::grant::PREDECESSOR_MS;
use flower_engine::partition::Partition;

use super::calls::Call;
use crate::http::{client::ClientPort, wire::names};

type Result<T> = std::result::Result<T, Box<Problem>>;

/// The check for one request to a named partition.
pub(crate) struct ReuseCheck {
    partition: Partition,
    issued_ms: Option<u64>,
    /// Whether the application makes the call, and may issue a file link from its response.
    is_action: bool,
}

impl ReuseCheck {
    /// `None` for a call that needs none.
    pub fn of(call: &Call) -> Option<Self> {
        let is_action = call.identity.is_action();
        let stated = || {
            call.parts
                .headers
                .get(names::ISSUED_MS)?
                .to_str()
                .ok()?
                .parse()
                .ok()
        };
        let issued_ms = match is_action {
            true => stated(),
            false => call.identity.issued_ms(),
        };
        (!call.partition.is_root() && (is_action || issued_ms.is_some())).then(|| Self {
            partition: call.partition.clone(),
            issued_ms,
            is_action,
        })
    }

    pub fn run(&self, port: &Arc<ClientPort>) -> Result<Option<u64>> {
        port.access.check_reuse(&self.partition, self.issued_ms)
    }

    /// A query is checked once it has run, because it may have brought this node up to date.
    pub fn after_query(&self, port: &Arc<ClientPort>, reply: Result<Response>) -> Result<Response> {
        let deleted_ms = self.run(port)?;
        let mut response = reply?;
        if let Some(deleted_ms) = deleted_ms.filter(|_| self.is_action) {
            response
                .headers_mut()
                .insert(PREDECESSOR_MS, deleted_ms.into());
        }
        Ok(response)
    }
}
