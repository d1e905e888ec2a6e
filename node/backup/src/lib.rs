//! Backups of a group: archiving, retention, copies, drills, restores and standbys.
//!
//! It uses `flower-group` and the crates below that. [`objects`] is the client of object stores,
//! which the file store shares.
//!
//! ```text
//! leader:   log ──► segments ──┐                ┌──► retention, kept backups, copies
//!                              ├──► the archive ┤
//!           state ──► snapshot ┘                └──► plan ──► restore, drill
//! standby:  the archive ──► reader ──► decide ──► its own log
//! ```
//!
//! All progress is recorded in the archive, so a new leader continues where the last one stopped.
//!
//! This crate is an implementation detail. Its API is not offered, and may change in any release;
//! `flower-server` re-exports the paths that are.

#![allow(missing_docs, reason = "most public items only serve the crates above")]

#[macro_use]
extern crate flower_runtime;

pub mod backup;
pub mod objects;
