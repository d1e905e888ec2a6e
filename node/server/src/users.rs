//! Authentication: the node's own tokens, end users' tokens and signing keys, and per-caller limits.

mod claims;
mod crypto;
pub mod dev;
pub(crate) mod grants;
mod keys;
pub(crate) mod quota;
pub(crate) mod revocations;
mod source;
pub mod tokens;
mod verify;

pub(crate) use claims::ClaimRules;
pub(crate) use source::Issuer;
pub(crate) use verify::{User, outdated};

#[doc(hidden)]
pub mod internal {
    pub use super::grants::issue_token;
}
