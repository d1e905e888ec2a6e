//! Authentication: the node's own tokens, end users' tokens and signing keys, and per-caller limits.

mod claims;
mod crypto;
pub mod dev;
pub mod grants;
pub mod hop;
mod keys;
pub mod quota;
pub mod revocations;
mod source;
pub mod tokens;
mod verify;

pub use claims::ClaimRules;
pub use source::Issuer;
pub use verify::{User, outdated};

pub use grants::issue_token;
