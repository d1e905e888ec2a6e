//! The documents in a source's archive with which one standby takes its place.
//!
//! Not every store has conditional writes. A standby therefore writes a claim of its own, and wins
//! only if it then finds no other. Documents are cancelled instead of deleted, so that a lost one
//! is never taken for a cancellation.

use anyhow::{Result, bail};
use flower_api::ClusterId;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{catalog::Document, format, store::Folder};

const DOCUMENT: &str = "promoted.json";
const CLAIMS: &str = "promotions";

/// The contents of `promoted.json`, and of a claim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Promotion {
    /// The time at which it began, and greater than that of any earlier one.
    pub id: u64,
    pub standby: ClusterId,
    pub cancelled: bool,
}

/// Another standby has precedence.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rival {
    #[error(
        "the standby cluster {0} has been promoted in place of the source; to keep a standby, \
         create one that follows that cluster"
    )]
    Promoted(ClusterId),
    #[error(
        "the standby cluster {0} is being promoted too; set one of the two to Follow. If that one \
         no longer exists, delete its claim {1}"
    )]
    Claiming(ClusterId, String),
}

/// The promotion documents of one source.
pub(crate) struct Promotions(Folder);

impl Promotions {
    pub fn of(root: &Folder, source: &ClusterId) -> Self {
        Self(root.child(&source.0))
    }

    /// The latest promotion, even if it was cancelled. Its absence takes no listing to confirm.
    pub async fn latest(&self) -> Result<Option<Promotion>> {
        match self.0.modified_ms(DOCUMENT).await? {
            Some(_) => read(&self.0, DOCUMENT).await,
            None => Ok(None),
        }
    }

    /// The promotion in effect.
    pub async fn current(&self) -> Result<Option<Promotion>> {
        Ok(read(&self.0, DOCUMENT)
            .await?
            .filter(|promotion| !promotion.cancelled))
    }

    /// Promotes `standby`, or returns its promotion if that is in effect. Fails with a [`Rival`].
    pub async fn claim(&self, standby: &ClusterId, now_ms: u64) -> Result<Promotion> {
        let latest = read(&self.0, DOCUMENT).await?;
        match &latest {
            Some(one) if !one.cancelled && one.standby == *standby => return Ok(one.clone()),
            Some(one) if !one.cancelled => bail!(Rival::Promoted(one.standby.clone())),
            _ => {}
        }
        let own = Promotion {
            id: latest.map_or(now_ms, |latest| now_ms.max(latest.id.saturating_add(1))),
            standby: standby.clone(),
            cancelled: false,
        };
        let (claims, name) = (self.0.child(CLAIMS), claim_name(standby));
        claims.put(&name, format::encode(&own)?).await?;
        let mut others = self.claims().await?.into_iter();
        if let Some(other) = others.find(|other| other.standby != *standby) {
            cancel(&claims, &name, own).await?;
            let path = claims.path(&claim_name(&other.standby));
            bail!(Rival::Claiming(other.standby, path.to_string()));
        }
        self.0.put(DOCUMENT, format::encode(&own)?).await?;
        Ok(own)
    }

    /// Cancels whatever `standby` has claimed. Fails with a [`Rival`] if another was promoted.
    pub async fn withdraw(&self, standby: &ClusterId) -> Result<()> {
        let current = self.current().await?;
        if let Some(own) = current
            .clone()
            .filter(|promotion| promotion.standby == *standby)
        {
            cancel(&self.0, DOCUMENT, own).await?;
        }
        let (claims, name) = (self.0.child(CLAIMS), claim_name(standby));
        if let Some(own) = read(&claims, &name).await?.filter(|claim| !claim.cancelled) {
            cancel(&claims, &name, own).await?;
        }
        match current.filter(|promotion| promotion.standby != *standby) {
            Some(other) => bail!(Rival::Promoted(other.standby)),
            None => Ok(()),
        }
    }

    /// Cancels a promotion and all claims, on behalf of the source.
    pub async fn cancel_all(&self, promotion: Promotion) -> Result<()> {
        cancel(&self.0, DOCUMENT, promotion).await?;
        for claim in self.claims().await? {
            cancel(&self.0.child(CLAIMS), &claim_name(&claim.standby), claim).await?;
        }
        Ok(())
    }

    /// The claims that are not cancelled.
    async fn claims(&self) -> Result<Vec<Promotion>> {
        let (folder, mut claims) = (self.0.child(CLAIMS), Vec::new());
        let select = |name: &str, _| name.ends_with(".json").then(|| name.to_owned());
        for name in folder.list(None, select).await? {
            claims.extend(read(&folder, &name).await?.filter(|claim| !claim.cancelled));
        }
        Ok(claims)
    }
}

/// Hashed, because a cluster id can be any text.
fn claim_name(standby: &ClusterId) -> String {
    format!("{:.16}.json", hex::encode(Sha256::digest(&standby.0)))
}

async fn read(folder: &Folder, name: &str) -> Result<Option<Promotion>> {
    match Document::read(folder, name).await? {
        Document::Found(promotion, _) => Ok(Some(promotion)),
        Document::Missing(_) => Ok(None),
        Document::Corrupt(why) => bail!("{why}; delete it if no standby has been promoted"),
    }
}

async fn cancel(folder: &Folder, name: &str, mut promotion: Promotion) -> Result<()> {
    promotion.cancelled = true;
    folder.put(name, format::encode(&promotion)?).await
}
