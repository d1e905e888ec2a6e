//! The work that spans Raft groups: placing, moving and restoring partitions, deployments and files.
//!
//! It uses `flower-backup`, for restores and object stores, and the crates below that. Groups call
//! each other on the admin port; `cluster::requests` declares each request with its handler.
//!
//! ```text
//!                                ┌──► locate ──► the group that has the partition
//! admin request ──► Coordinator ─┼──► mover, restorer ──► rpc ──► other groups
//!                                └──► Deployer: validate ──► stage ──► roll out
//! upload, download ──► Files ──► object store, and the file's row in its group
//! ```
//!
//! This crate is an implementation detail. Its API is not offered, and may change in any release;
//! `flower-server` re-exports the paths that are.

#![allow(missing_docs, reason = "most public items only serve the crates above")]

#[macro_use]
extern crate flower_runtime;

pub mod cluster;
pub mod files;
