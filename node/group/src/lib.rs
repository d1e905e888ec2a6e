//! One Raft group as a node serves it: mutations, queries and watches, and the workers that run them.
//!
//! It uses `flower-raft`, `flower-runtime` and the engine, and knows no other group. It also owns
//! the node's metrics, the authentication of callers, and the sizes of the caches.
//!
//! ```text
//! mutation ──► route ──► sequencer ──► workers ──► proposer ──► Raft
//!                                         ▲                      │ applied
//! query ──► read index ──► cache ──miss───┘                      ▼
//! watch ◄── hub ◄───────── evaluate again ◄── read sets ◄── written keys
//! ```
//!
//! [`group::Group`] starts both paths, [`read`] and [`write`].

#[macro_use]
extern crate flower_runtime;

pub mod capacity;
pub mod group;
pub mod metrics;
pub mod partition;
mod quota;
pub mod read;
pub mod users;
pub mod workers;
pub mod write;
