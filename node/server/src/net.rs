//! Outgoing connections, request forwarding and request memory permits.

pub mod dial;
pub mod forward;
pub(crate) mod scoped;
pub mod share;
