//! End users: token verification, signing keys and per-caller limits.

mod claims;
mod crypto;
pub mod dev;
mod keys;
pub(crate) mod quota;
mod source;
mod verify;

use std::path::PathBuf;

pub(crate) use claims::ClaimRules;
pub(crate) use source::Issuer;
pub(crate) use verify::User;

/// Settings for callers that hold neither the client token nor the admin token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserSettings {
    /// The accepted tokens; `None` accepts none.
    pub jwt: Option<JwtSettings>,
    /// The claim that names a user's partitions.
    pub partition_claim: String,
    /// Whether requests without a token may call functions that allow anyone.
    pub anonymous: bool,
    /// The header in which a reverse proxy reports the client's address.
    pub address_header: Option<http::HeaderName>,
    /// Requests per second for each caller.
    pub rate: u64,
    /// Open watch streams for each caller.
    pub watches: u64,
}

/// Adaptations to an identity provider's tokens and to the proxies in front of the node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProviderOptions {
    /// The claim that must hold the audience.
    pub audience_claim: String,
    /// Audiences that are accepted besides [`JwtSettings::audience`].
    pub extra_audiences: Vec<String>,
    /// Whether the partition claim holds tenant ids, which are escaped to give partition names.
    pub escape_partitions: bool,
    /// The position of the client's address in its header, counted from the end.
    pub address_hops: usize,
}

impl Default for ProviderOptions {
    fn default() -> Self {
        Self {
            audience_claim: "aud".into(),
            extra_audiences: Vec::new(),
            escape_partitions: false,
            address_hops: 1,
        }
    }
}

impl Default for UserSettings {
    fn default() -> Self {
        Self {
            jwt: None,
            partition_claim: "partition".into(),
            anonymous: false,
            address_header: None,
            rate: 100,
            watches: 100,
        }
    }
}

/// An identity provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtSettings {
    /// The required `iss` claim.
    pub issuer: String,
    /// The required `aud` claim.
    pub audience: String,
    /// The location of its keys.
    pub keys: KeySource,
}

/// The location of verification keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeySource {
    /// A JWKS endpoint.
    Url(reqwest::Url),
    /// A file with a JWKS or with PEM public keys.
    File(PathBuf),
}
