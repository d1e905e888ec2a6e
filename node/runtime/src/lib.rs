//! The base of a node: its settings, its effects, its memory account and its log macros.
//!
//! It uses the API types, the engine and the store, and knows nothing of Raft or of requests. The
//! crates above perform the effects of replicated behaviour through [`env::Env`], which the
//! simulator replaces.
//!
//! ```text
//! flags, variables ──► config ──► settings of every layer
//!
//!                            ┌──► clock, randomness, threads, tasks, network, disk
//! crates above ──► env::Env ─┤
//!                            └──► memory::Account ◄── the cgroup's limit, read by `host`
//! ```
//!
//! `net` has outgoing HTTP, and `shares` counts the slots that each tenant holds.

#[macro_use]
pub mod log;

pub mod config;
pub mod env;
pub mod host;
pub mod memory;
pub mod net;
pub mod shares;
