//! Paths, headers, bodies and problems, as they appear on the wire.

pub(super) mod body;
pub(super) mod envelope;
pub(super) mod path;
pub(super) mod problem;
pub(super) mod query;

pub(crate) use flower_runtime::net::names;
