//! Services of one Raft group: assembly, deployments, exports and imports.

pub mod deploy;
pub mod explain;
pub mod export;
pub mod import;
pub mod service;
