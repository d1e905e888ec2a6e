//! The peer protocol.

pub(super) mod addresses;
pub(super) mod handshake;
pub(super) mod links;
pub(super) mod peers;
pub(super) mod server;
pub(super) mod wire;
