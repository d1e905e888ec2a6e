//! TLS modes, file names and status.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// Files in `FLOWER_TLS_DIR`.
pub mod file {
    /// The node's certificate, followed by any intermediates.
    pub const CERTIFICATE: &str = "tls.crt";
    /// Its private key.
    pub const KEY: &str = "tls.key";
    /// The CAs that sign the certificates of nodes.
    pub const CA: &str = "ca.crt";
    /// The [`Mode`](super::Mode).
    pub const MODE: &str = "mode";
}

/// Error code for a plaintext request to a port that requires TLS.
pub const REQUIRED: &str = "tls-required";

/// The stages of enabling TLS. Nodes in adjacent stages can communicate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// Serves TLS and plaintext, and dials in plaintext.
    Accept,
    /// Serves both, and dials with TLS.
    Dial,
    /// Requires TLS on the peer and admin ports.
    Require,
    /// Requires TLS on the client port too.
    RequireAll,
}

impl Mode {
    /// All stages, in order.
    pub const ALL: [Self; 4] = [Self::Accept, Self::Dial, Self::Require, Self::RequireAll];

    /// The spelling in the `mode` file.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Dial => "dial",
            Self::Require => "require",
            Self::RequireAll => "require-all",
        }
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Mode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|mode| mode.as_str() == text);
        found.ok_or("expected accept, dial, require or require-all")
    }
}

/// The TLS files that a node has loaded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TlsStatus {
    /// The mode in effect.
    pub mode: Mode,
    /// SHA-256 of the bytes of `tls.crt`, in hex.
    pub certificate_sha256: String,
    /// SHA-256 of the bytes of `ca.crt`, in hex.
    pub ca_sha256: String,
    /// Earliest expiry in `tls.crt`, in Unix milliseconds.
    pub expires_at_ms: u64,
    /// Expiry of the CA that issued it, in Unix milliseconds.
    pub ca_expires_at_ms: u64,
    /// Failed handshakes since the node started, in both directions.
    pub handshake_failures: u64,
    /// Why the files now on disk were rejected, or why the loaded ones are no longer valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
