//! The handlers of the admin API. `flower_api::requests` declares their requests.
//!
//! Every request that changes something has two preconditions (in `fence`): the FlowerCluster that
//! it acts for, which the sequencer stores, and the configuration that it was planned against,
//! which consensus checks.

mod backup;
mod call;
mod capacity;
mod console;
mod contents;
mod exports;
mod logs;
mod membership;
mod partitions;
mod probes;
mod staging;
mod summary;

use std::sync::{Arc, OnceLock};

use flower_raft::Copied;

use super::{client::ClientPort, context::Context, health::Health};
pub(super) use call::{finish, json};

type Table = super::table::Table<Arc<AdminPort>>;

/// The state of the admin API's handlers.
pub(crate) struct AdminPort {
    context: Arc<Context>,
    health: Arc<Health>,
    /// The admin port also serves the client routes.
    pub client: Arc<ClientPort>,
    /// Present if the node started on a copy, which enables the fork route.
    pub copied: OnceLock<Arc<Copied>>,
}

impl AdminPort {
    pub fn new(client: &Arc<ClientPort>) -> Self {
        Self {
            context: client.context.clone(),
            health: client.health.clone(),
            client: client.clone(),
            copied: OnceLock::new(),
        }
    }
}

pub(super) fn routes(table: &mut Table) {
    backup::routes(table);
    capacity::routes(table);
    console::routes(table);
    contents::routes(table);
    exports::routes(table);
    logs::routes(table);
    membership::routes(table);
    partitions::routes(table);
    probes::routes(table);
    staging::routes(table);
}
