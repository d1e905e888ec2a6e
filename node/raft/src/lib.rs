//! The replicated log of one Raft group: elections, membership, snapshots and a member's health.
//!
//! It uses `flower-runtime`, the store for its two files, and the engine's patches, which it
//! applies without running application code. It is the only crate that uses openraft.
//!
//! ```text
//! Proposal ──► propose ──► openraft ──► storage::log (synced) ──┐ committed by a majority
//!                             ▲  │                              ▼
//!                             │  └──► links ──► peers        storage::state ──► AppliedSignal
//! read index ─────────────────┘                                 │
//!                                                               └──► views, checkpoints, snapshots
//! ```
//!
//! The crates above use [`Consensus`].

#[macro_use]
extern crate flower_runtime;

mod addresses;
mod clock;
pub mod consensus;
mod damage;
mod elections;
mod failover;
mod health;
mod heartbeats;
mod identity;
mod lag;
mod leadership;
mod links;
mod local;
mod members;
pub mod node;
mod pace;
mod propose;
mod read_index;
mod recovery;
mod report;
mod server;
mod settings;
mod snapshot;
mod status;
pub mod storage;
#[cfg(test)]
mod tests;
mod types;
pub mod upkeep;
mod voters;
mod wire;

pub use clock::MAX_SKEW_MS;
pub use consensus::Consensus;
pub use health::Lag;
pub use identity::{LocalMember, Note, Persist};
pub use leadership::Leadership;
pub use links::contact::Contact;
pub use links::relay::{Relay, RelayHandler, Relayed};
pub use members::rejoined::Rejoined;
pub use node::copy::{Copied, UNKNOWN_ADDRESS};
pub use propose::{AppliedSignal, FlushedSignal, Proposal, ProposeError};
pub use read_index::ReadIndexError;
pub use report::ConsensusReport;
pub use settings::{ConsensusSettings, Timing};
pub use snapshot::restore::{Detached, Founder};
pub use storage::{recent, space::Hold, state::AppliedAt};
pub use types::LeaderInfo;
pub use wire::handshake::{FixedSecrets, PeerSecrets};
