//! Outgoing connections, request forwarding and request memory permits.

pub(crate) mod admission;
pub mod dial;
pub mod forward;
pub(crate) mod lifetime;
pub(crate) mod otlp;
pub mod permit;
pub(crate) mod problem;
pub(crate) mod scoped;
pub(crate) mod turns;
