//! The database server: runs the effects that the engine decides.
//!
//! Each module imports only those after it: `server`, `http`, `actions`, `service`, `files`,
//! `cluster`, `backup`, `capacity`, `group`, `users`, `partition`, `consensus`, `workers`, `metrics`, `net`,
//! `objects`, `env`, `memory`, `host`, `config`, `log`.

#[macro_use]
#[doc(hidden)]
pub mod log;

mod actions;
pub mod backup;
pub mod capacity;
mod cluster;
pub mod config;
pub mod consensus;
pub mod env;
mod files;
pub mod group;
pub mod host;
pub mod http;
mod memory;
pub mod metrics;
pub mod net;
mod objects;
pub mod partition;
pub mod server;
pub mod service;
pub mod users;
pub mod workers;
