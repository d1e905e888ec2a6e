//! Tokens for the client and admin APIs, and the peer secrets. They are read from the files
//! `client`, `admin` and `peer`, one token per line, and reloaded when those change. Named
//! and end-user tokens are verified by the sibling modules.

use std::{path::PathBuf, sync::Arc};

use arc_swap::ArcSwap;
use flower_runtime::host::Host;
use http::HeaderValue;
use sha2::{Digest, Sha256};
use subtle::{Choice, ConstantTimeEq};
use tokio::sync::Notify;

pub use flower_api::tokens::parse as tokens;

use super::grants::{Grant, Grants, PREFIX};

/// The peer secret on loopback when no token directory is set. It need not be secret, because any
/// local process can reach the ports anyway.
const LOOPBACK_SECRET: &str = "flower-loopback-without-tokens";

/// The API that a token grants access to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Api {
    /// Queries and mutations.
    Client,
    /// Everything under `/v1/admin`.
    Admin,
}

/// The authenticated caller. All tokens of one kind share a subject, so that rotation does not
/// change the scope of idempotency keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject(pub &'static str);

/// Why the tokens cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("tokens in {} (FLOWER_AUTH_DIR): {why}", dir.display())]
pub struct BadTokens {
    dir: PathBuf,
    why: String,
}

/// The request has no valid token for this API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unauthenticated {
    /// No `Authorization: Bearer` header.
    #[error("send a token in the header 'Authorization: Bearer <token>'")]
    Missing,
    /// The token is not valid for this API.
    #[error("invalid token for this API; use one of the tokens in the node's FLOWER_AUTH_DIR")]
    Wrong,
}

/// A token's SHA-256. Comparing fixed-length hashes does not leak the token's length.
type Hash = [u8; 32];

#[derive(Default, PartialEq, Eq)]
struct Sets {
    client: Vec<Hash>,
    admin: Vec<Hash>,
    /// No client or admin token is longer. It is rounded up, so that timing does not reveal a length.
    max_bytes: usize,
    /// The admin tokens themselves, for requests to other nodes.
    own: Vec<String>,
    peer: Vec<Arc<str>>,
}

/// Shows only the number of tokens, never their values.
impl std::fmt::Debug for Sets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sets")
            .field("client", &self.client.len())
            .field("admin", &self.admin.len())
            .field("peer", &self.peer.len())
            .finish()
    }
}

/// The current tokens, and the options for end users' tokens.
#[derive(Debug)]
pub struct Tokens {
    host: Host,
    dir: Option<PathBuf>,
    sets: ArcSwap<Sets>,
    grants: Grants,
    peers_changed: Notify,
}

impl Tokens {
    /// Disables authentication. Only for a node that listens on loopback.
    pub fn off() -> Self {
        let peer = vec![LOOPBACK_SECRET.into()];
        let sets = ArcSwap::from_pointee(Sets {
            peer,
            ..Sets::default()
        });
        Self {
            host: Host::default(),
            dir: None,
            grants: Grants::default(),
            peers_changed: Notify::new(),
            sets,
        }
    }

    /// Reads the tokens in `dir`.
    ///
    /// # Errors
    /// `BadTokens` if a file is missing or empty, or holds an invalid token.
    pub fn open(host: Host, dir: impl Into<PathBuf>) -> Result<Self, BadTokens> {
        let dir = dir.into();
        let sets = ArcSwap::from_pointee(read(&host, &dir)?);
        let grants = Grants::default();
        grants.reload(&host, &dir);
        Ok(Self {
            host,
            dir: Some(dir),
            grants,
            peers_changed: Notify::new(),
            sets,
        })
    }

    /// Whether authentication is disabled.
    pub fn are_off(&self) -> bool {
        self.dir.is_none()
    }

    /// Rereads the files, and returns whether the shared tokens changed. Poll this every second: a
    /// mounted Secret is updated by swapping a symbolic link, which most file watchers miss.
    ///
    /// # Errors
    /// `BadTokens`. The previous shared tokens stay valid, and named ones are reloaded regardless.
    pub fn reload(&self) -> Result<bool, BadTokens> {
        let Some(dir) = &self.dir else {
            return Ok(false);
        };
        self.grants.reload(&self.host, dir);
        let sets = read(&self.host, dir)?;
        let changed = sets != **self.sets.load();
        if changed && self.sets.swap(Arc::new(sets)).peer != self.sets.load().peer {
            self.peers_changed.notify_one();
        }
        Ok(changed)
    }

    /// Validates an `Authorization` header.
    ///
    /// # Errors
    /// `Unauthenticated`, which reveals nothing about the valid tokens.
    pub fn authenticate(
        &self,
        api: Api,
        header: Option<&[u8]>,
    ) -> Result<Subject, Unauthenticated> {
        let subject = Subject(match api {
            Api::Client => "client",
            Api::Admin => "admin",
        });
        if self.are_off() {
            return Ok(subject);
        }
        let token = header.and_then(bearer).ok_or(Unauthenticated::Missing)?;
        let sets = self.sets.load();
        // End users' tokens are long, and come here on every call.
        if token.len() > sets.max_bytes {
            return Err(Unauthenticated::Wrong);
        }
        let presented = hash(token);
        let known = match api {
            Api::Client => &sets.client,
            Api::Admin => &sets.admin,
        };
        // Compare all tokens, so that timing does not reveal which one matched.
        let fits = known
            .iter()
            .fold(Choice::from(0), |any, token| any | token.ct_eq(&presented));
        if bool::from(fits) {
            Ok(subject)
        } else {
            Err(Unauthenticated::Wrong)
        }
    }

    /// The grant of a named token, or that of the shared admin token on its own port.
    pub fn grant(&self, port: Api, header: Option<&[u8]>) -> Result<Arc<Grant>, Unauthenticated> {
        if port == Api::Admin && self.authenticate(port, header).is_ok() {
            return Ok(Arc::new(Grant::shared()));
        }
        header.and_then(bearer).ok_or(Unauthenticated::Missing)?;
        let grant = header
            .and_then(named)
            .and_then(|token| self.grants.find(token));
        grant.ok_or(Unauthenticated::Wrong)
    }

    /// The `Authorization` header with one of the admin tokens; `index` wraps around.
    pub fn admin_header(&self, index: usize) -> Option<HeaderValue> {
        let sets = self.sets.load();
        let token = sets.own.iter().cycle().nth(index)?;
        let mut header = HeaderValue::try_from(format!("Bearer {token}")).ok()?;
        header.set_sensitive(true);
        Some(header)
    }

    /// The accepted peer secrets. This node authenticates with the first.
    pub fn peer_secrets(&self) -> Vec<Arc<str>> {
        self.sets.load().peer.clone()
    }

    /// Resolves if they have changed since this last did. Only one task may wait.
    pub(crate) async fn peer_secrets_changed(&self) {
        self.peers_changed.notified().await;
    }
}

impl flower_raft::PeerSecrets for Tokens {
    fn tokens(&self) -> Vec<Arc<str>> {
        self.peer_secrets()
    }
}

/// The token of a `Bearer` header; the scheme's case does not matter (RFC 9110).
pub fn bearer(header: &[u8]) -> Option<&[u8]> {
    let (scheme, token) = header.split_at_checked(7)?;
    scheme
        .eq_ignore_ascii_case(b"bearer ")
        .then(|| token.trim_ascii())
}

/// The token of a `Bearer` header, if it has the form of a named token.
pub fn named(header: &[u8]) -> Option<&[u8]> {
    bearer(header).filter(|token| token.starts_with(PREFIX.as_bytes()))
}

fn hash(token: &[u8]) -> Hash {
    Sha256::digest(token).into()
}

fn read(host: &Host, dir: &std::path::Path) -> Result<Sets, BadTokens> {
    let lines = |file: &str| -> Result<Vec<String>, BadTokens> {
        let bad = |why: String| BadTokens {
            dir: dir.to_owned(),
            why: format!("file '{file}' {why}"),
        };
        let text = host
            .read(dir.join(file))
            .map_err(|e| bad(format!("cannot be read: {e}")))?;
        tokens(&text).map_err(bad)
    };
    let hashes = |lines: &[String]| lines.iter().map(|line| hash(line.as_bytes())).collect();
    let client = lines("client")?;
    let admin = lines("admin")?;
    let longest = client.iter().chain(&admin).map(String::len).max();
    Ok(Sets {
        client: hashes(&client),
        admin: hashes(&admin),
        max_bytes: longest.unwrap_or(0).next_multiple_of(128),
        own: admin,
        peer: lines("peer")?.into_iter().map(Into::into).collect(),
    })
}

#[cfg(test)]
mod tests;
