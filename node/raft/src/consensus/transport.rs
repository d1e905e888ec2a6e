//! The peer protocol.

pub(super) mod addresses;
pub(super) mod handshake;
pub(super) mod large;
pub(super) mod links;
pub(super) mod message;
pub(super) mod peers;
mod piggyback;
pub(super) mod relay;
pub(super) mod server;
pub(super) mod wire;
