//! The peer protocol.

pub(super) mod addresses;
pub(super) mod handshake;
pub(super) mod links;
pub(super) mod peers;
mod piggyback;
mod pipeline;
pub(super) mod relay;
pub(super) mod server;
pub(super) mod wire;
