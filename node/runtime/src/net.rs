//! Outgoing connections, requests to other nodes and request memory permits.

pub mod dial;
pub mod lifetime;
pub mod names;
pub mod otlp;
pub mod peers;
pub mod permit;
pub mod problem;
pub mod scoped;
pub mod token_bucket;
pub mod turns;
