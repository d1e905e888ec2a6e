//! Outgoing connections, request forwarding and request memory permits.

pub mod dial;
pub mod forward;
pub mod permit;
pub(crate) mod scoped;
