//! The database node: runs the effects that the engine decides.

pub mod backup;
mod capacity;
pub mod cli;
mod cluster;
pub mod config;
pub mod consensus;
pub mod env;
pub mod group;
pub mod host;
pub mod http;
pub mod metrics;
pub mod net;
pub mod partition;
pub mod server;
pub mod users;
pub mod workers;

// Module paths of the first release. `tests/released/paths.rs` checks that they resolve.
pub use self::{
    cli::{admin_client, client, dev, serve},
    consensus::storage::recent,
    group::{deploy, explain, export, import, service},
    host::{cgroup, footprint},
    http::auth,
    net::{dial, forward, share},
    partition::{
        read::{self, query, watch},
        write::{self, prepare, route},
    },
    server::{lifecycle as node, logging, run},
};
