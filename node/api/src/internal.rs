//! Items that only Flower's own crates use. They may change in any release.

pub mod catch_up;
pub mod ending;
pub mod errors;
pub mod expiry;
pub mod files;
pub mod growth;
pub mod health;
pub mod human;
pub mod memory;
pub mod moved;
pub mod parts;
pub mod periods;
pub mod request;
// A table, in which `rustfmt` would give each attribute of a route a line.
#[rustfmt::skip]
pub mod requests;
pub mod wrapped;
