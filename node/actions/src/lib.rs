//! Actions and HTTP endpoints: JavaScript that may wait, with its fetches, streams and cryptography.
//!
//! It uses `flower-cluster` and the crates below that. An action's queries and mutations go through
//! [`actions::Gateway`], which the HTTP front end implements, so they are treated like a client's.
//!
//! ```text
//! call, due job ──► slot ──► driver ──► a step of JavaScript ──► reply
//!                              ▲                │ requests
//!                              └── responses ◄──┴──► fetch, timers, files, crypto, Gateway
//! ```
//!
//! This crate is an implementation detail. Its API is not offered, and may change in any release;
//! `flower-server` re-exports the paths that are.

#![allow(missing_docs, reason = "most public items only serve the crates above")]

#[macro_use]
extern crate flower_runtime;

pub mod actions;
