//! The replicated log of one Raft group: elections, membership, snapshots and a member's health.
//!
//! It uses `flower-runtime`, the store for its two files, and the engine's patches, which it
//! applies without running application code. It is the only crate that uses openraft.
//!
//! ```text
//! Proposal ──► propose ──► openraft ──► storage::log (synced) ──┐ committed by a majority
//!                             ▲  │                              ▼
//!                             │  └──► transport ──► peers    storage::state ──► AppliedSignal
//! read index ─────────────────┘                                 │
//!                                                               └──► views, checkpoints, snapshots
//! ```
//!
//! [`consensus::Consensus`] is the facade that the crates above use.
//!
//! This crate is an implementation detail. Its API is not offered, and may change in any release;
//! `flower-server` re-exports the paths that are.

#![allow(missing_docs, reason = "most public items only serve the crates above")]

#[macro_use]
extern crate flower_runtime;

pub mod consensus;
