//! The database server: the HTTP front end, and the assembly of a node from the crates below.
//!
//! Each crate uses only those after it: `flower-actions`, `flower-cluster`, `flower-backup`,
//! `flower-group`, `flower-raft`, `flower-runtime`. They are implementation details. This crate
//! re-exports those of their items that releases have offered, under the released paths.
//!
//! ```text
//! server::run ──► service: starts Group, Backups, Coordinator, Files and Actions
//!      │                                      ▲
//!      └──► http: connection ──► access ──► client, admin ──► forward ──► another node
//! ```

#[macro_use]
extern crate flower_runtime;

pub mod http;
mod released;
pub mod server;
pub mod service;

pub use released::*;
