//! Grants, which let a URL stand in for its caller's token when it reads one file.
//!
//! A grant holds the caller's claims, so it is encrypted. Its nonce is a hash of its contents: the
//! same grant then gives the same URL, which a browser can cache.

use aws_lc_rs::{aead, hmac};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use flower_api::{access::forbidden, wire::Problem};
use flower_engine::{Space, View, data::key::meta, partition::Partition};
use flower_group::users::revocations::Position;
use flower_runtime::net::problem::malformed;
use percent_encoding::utf8_percent_encode;
use serde::{Deserialize, Serialize};

use super::{ESCAPED, FileCaller, Files, Result};

/// How long a link works unless its caller says otherwise.
pub const DEFAULT_LIFETIME_MS: u64 = 3_600_000;
const LIFETIME_MS: std::ops::RangeInclusive<u64> = 1_000..=7 * 86_400_000;

/// The header of a query's response that says when the previous partition with its name was deleted.
pub const PREDECESSOR_MS: &str = "flower-predecessor-ms";

/// The state in which a grant was issued. It holds no time of its own, which would change the URL.
#[derive(Default, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Issue {
    /// Tells its partition from others of that name.
    pub predecessor_ms: Option<u64>,
    /// The last revocation that its user's token reflects, if that token can be revoked.
    pub seen: Option<Position>,
}

impl Issue {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The expiry, the caller and the issue. Without the last, older releases can read it.
#[derive(Serialize, Deserialize)]
struct Contents(
    u64,
    FileCaller,
    #[serde(default, skip_serializing_if = "Issue::is_empty")] Issue,
);

/// The address of a file, relative to the client port.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Link {
    /// The URL without its origin.
    pub path: String,
    /// `None` for a file that needs no grant.
    pub expires_at: Option<u64>,
}

/// `kind` and `id` are those of an existing file, so they need no escaping.
pub fn path(partition: &Partition, kind: &str, id: &str) -> String {
    format!("/v1/p/{partition}/files/{kind}/{id}")
}

fn mac(secret: &str, parts: &[&[u8]]) -> hmac::Tag {
    let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()));
    parts.iter().for_each(|part| mac.update(part));
    mac.sign()
}

fn cipher(secret: &str) -> Option<aead::LessSafeKey> {
    let key = mac(secret, &[b"file grant key"]);
    let key = aead::UnboundKey::new(&aead::AES_256_GCM, key.as_ref()).ok()?;
    Some(aead::LessSafeKey::new(key))
}

fn seal(secret: &str, scope: &str, mut contents: Vec<u8>) -> Option<String> {
    let hash = mac(
        secret,
        &[b"file grant nonce", scope.as_bytes(), b"\0", &contents],
    );
    let nonce = *hash.as_ref().first_chunk::<{ aead::NONCE_LEN }>()?;
    let (unique, scope) = (
        aead::Nonce::assume_unique_for_key(nonce),
        aead::Aad::from(scope),
    );
    let sealed = cipher(secret)?.seal_in_place_append_tag(unique, scope, &mut contents);
    sealed.ok()?;
    Some(URL_SAFE_NO_PAD.encode([&nonce[..], &contents].concat()))
}

fn unseal(secret: &str, scope: &str, grant: &str) -> Option<Contents> {
    let mut bytes = URL_SAFE_NO_PAD.decode(grant).ok()?;
    let (nonce, sealed) = bytes.split_first_chunk_mut::<{ aead::NONCE_LEN }>()?;
    let nonce = aead::Nonce::assume_unique_for_key(*nonce);
    let contents = cipher(secret)?.open_in_place(nonce, aead::Aad::from(scope), sealed);
    serde_json::from_slice(contents.ok()?).ok()
}

impl Files {
    /// The peer secrets. The first seals, and all unseal, so that URLs survive a rotation.
    fn secrets(&self) -> Vec<std::sync::Arc<str>> {
        let tokens = self.cluster.groups.tokens.get();
        tokens
            .map(|tokens| tokens.peer_secrets())
            .unwrap_or_default()
    }

    /// A link with which anyone reads the file at `path` as `who`, for nearly `lifetime_ms`.
    pub fn link(
        &self,
        path: &str,
        who: &FileCaller,
        issue: Issue,
        lifetime_ms: u64,
    ) -> Result<Link> {
        if !LIFETIME_MS.contains(&lifetime_ms) {
            let (least, most) = LIFETIME_MS.into_inner();
            let why = format!("expiresInMs must be from {least} to {most}");
            return Err(malformed(why));
        }
        let end_ms = self.now_ms() + lifetime_ms;
        let expires_at = end_ms - end_ms % (lifetime_ms / 8);
        let scope = format!("{}{path}", self.own_folder()?);
        let contents =
            serde_json::to_vec(&Contents(expires_at, who.clone(), issue)).unwrap_or_default();
        let secrets = self.secrets();
        let grant = secrets
            .first()
            .and_then(|secret| seal(secret, &scope, contents));
        let grant = grant.ok_or_else(Self::disabled)?;
        Ok(Link {
            path: format!("{path}?grant={grant}"),
            expires_at: Some(expires_at),
        })
    }

    /// The folder of the cluster that this one was promoted or restored from.
    fn source_scope(&self) -> Option<String> {
        let view = self.group.consensus.view();
        let record = view.get(Space::Meta, meta::RESTORED_FROM).ok()??;
        let source: serde_json::Value = serde_json::from_slice(&record).ok()?;
        Some(utf8_percent_encode(source["cluster"].as_str()?, ESCAPED).to_string())
    }

    /// The caller whom a grant for the file at `path` was issued to, by this cluster or its source.
    pub fn redeem(&self, path: &str, grant: &str) -> Result<(FileCaller, Issue)> {
        let secrets = self.secrets();
        let open = |folder: String| {
            let scope = format!("{folder}{path}");
            secrets
                .iter()
                .find_map(|secret| unseal(secret, &scope, grant))
        };
        match open(self.own_folder()?).or_else(|| open(self.source_scope()?)) {
            Some(Contents(expires_at, who, issue)) if self.now_ms() < expires_at => {
                Ok((who, issue))
            }
            Some(_) => Err(forbidden("this link has expired; ask for a new one").into()),
            None => Err(invalid()),
        }
    }
}

/// The error for a link that is forged, altered or meant for another file.
pub fn invalid() -> Box<Problem> {
    forbidden("this link is not valid for this file; ask for a new one").into()
}
