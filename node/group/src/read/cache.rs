//! The cache of query results and their read sets, which queries and watches share.

mod dependencies;
mod doorkeeper;
pub mod evaluation;
pub mod hub;
mod index;
pub mod key;
pub(crate) mod read_sets;
pub mod registry;
pub mod results;
