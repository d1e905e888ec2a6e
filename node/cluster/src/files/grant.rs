//! Grants, which let a URL stand in for its caller's token when it reads one file.
//!
//! A grant holds the caller's claims, so it is encrypted. The same grant gives the same URL, which a
//! browser can cache.

use flower_api::{access::forbidden, wire::Problem};
use flower_engine::{Space, View, data::key::meta, partition::Partition, sealing::SealingKey};
use flower_group::users::revocations::Position;
use flower_runtime::net::problem::malformed;
use percent_encoding::utf8_percent_encode;
use serde::{Deserialize, Serialize};

use super::{ESCAPED, FileCaller, Files, Result};

/// How long a link works unless its caller says otherwise.
pub const DEFAULT_LIFETIME_MS: u64 = 3_600_000;
const LIFETIME_MS: std::ops::RangeInclusive<u64> = 1_000..=7 * 86_400_000;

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

impl Files {
    /// The keys of the peer secrets. The first seals, and all open, so that URLs survive a rotation.
    fn keys(&self) -> impl Iterator<Item = SealingKey> {
        let secrets = self.group.tokens.peer_secrets().into_iter();
        secrets.map(|secret| SealingKey::new(&secret, "file grant"))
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
        let key = self.keys().next().ok_or_else(Self::disabled)?;
        let grant = key.seal(&scope, contents);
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
        let open = |folder: String| {
            let scope = format!("{folder}{path}");
            let contents = self.keys().find_map(|key| key.open(&scope, grant))?;
            serde_json::from_slice(&contents).ok()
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
