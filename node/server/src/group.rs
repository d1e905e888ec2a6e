//! Services of one Raft group: assembly, deployments, exports and imports.

mod clock;
pub mod deploy;
pub mod explain;
pub mod export;
mod features;
pub mod import;
mod jobs;
pub mod service;
mod staging;
