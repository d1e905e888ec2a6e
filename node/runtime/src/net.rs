//! Outgoing connections, request forwarding and request memory permits.

pub mod dial;
pub mod forward;
pub mod lifetime;
pub mod otlp;
pub mod permit;
pub mod problem;
pub mod scoped;
pub mod token_bucket;
pub mod turns;
