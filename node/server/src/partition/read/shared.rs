//! State shared by queries and watches.

pub mod cache;
mod doorkeeper;
pub(crate) mod evaluation;
pub mod hub;
pub mod index;
pub mod key;
pub mod registry;
