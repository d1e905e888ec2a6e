//! Actions and HTTP endpoints: JavaScript that may wait, with its fetches, streams and cryptography.
//!
//! It uses `flower-cluster` and the crates below that. An action's queries and mutations go through
//! the same dispatcher as a client's.
//!
//! ```text
//! call, due job ──► slot ──► driver ──► a step of JavaScript ──► reply
//!                              ▲                │ requests
//!                              └── responses ◄──┴──► fetch, timers, files, crypto, calls
//! ```

#[macro_use]
extern crate flower_runtime;

pub mod actions;
mod context;
mod crypto;
mod driver;
pub mod endpoint;
mod fetch;
mod handlers;
mod journal;
mod memory;
mod passwords;
mod principal;
mod problems;
mod run;
mod scheduled;
mod slots;
pub mod streams;
pub mod wire;

pub use actions::{Actions, Invocation, Node, Users};
