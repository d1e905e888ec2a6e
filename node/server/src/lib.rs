//! The database server: the HTTP front end, and the assembly of a node from the crates below.
//!
//! Each crate uses only those after it: `flower-actions`, `flower-cluster`, `flower-backup`,
//! `flower-group`, `flower-raft`, `flower-runtime`.
//!
//! ```text
//! server::run ──► service: starts Group, Backups, Coordinator, Files and Actions
//!      │                                      ▲
//!      └──► http: connection ──► access ──► client, admin ──► forward ──► another node
//! ```

#[macro_use]
extern crate flower_runtime;

pub mod http;
pub mod server;
pub mod service;
