//! Types shared by nodes, the operator and tools: identifiers, the client and admin APIs, memory
//! sizing, limits and manifests. The crate does no I/O and does not depend on tokio.
#![forbid(unsafe_code)]

pub mod access;
pub mod ending;
pub mod errors;
pub mod expiry;
pub mod growth;
pub mod human;
pub mod request;
// A table, in which `rustfmt` would give each attribute of a route a line.
#[rustfmt::skip]
pub mod requests;
pub mod actions;
pub mod admin;
pub mod backup;
pub mod capacity;
pub mod clock;
pub mod egress;
pub mod explain;
pub mod export;
pub mod features;
pub mod files;
pub mod formation;
pub mod ids;
pub mod integrity;
pub mod jobs;
pub mod limits;
pub mod logs;
pub mod manifest;
pub mod migrations;
pub mod partitions;
pub mod plain;
pub mod ports;
pub mod report;
pub mod schedule;
pub mod settings;
pub mod sizing;
pub mod staging;
pub mod tls;
pub mod tokens;
pub mod transport;
pub mod watch;
pub mod wire;

pub use ids::{ClusterId, GroupId, MemberId, PartitionId, Revision};

/// Log targets whose verbose levels print request headers, and therefore tokens. Nodes and the
/// operator never log them below `info`, regardless of the configured filter.
pub const HEADER_LOG_TARGETS: [&str; 3] = ["h2", "hyper", "hyper_util"];
