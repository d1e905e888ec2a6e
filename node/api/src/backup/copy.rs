//! The second store, which receives a copy of the archive.

use serde::{Deserialize, Serialize};

use super::{Provider, Store};

/// How far a group's archive has been copied to the second store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct CopyStatus {
    /// Upper bound on the age of the oldest write that only the first store can restore; 0 if the
    /// copy is up to date.
    pub lag_ms: u64,
    /// The latest time that the copy can restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copied_to_ms: Option<u64>,
    /// Snapshots that are still to be copied, including kept ones; absent until that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending_snapshots: Option<u64>,
    /// Why copying is failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl Store {
    /// Whether the settings show that two stores are the same, or that one contains the other.
    pub fn overlaps(&self, other: &Self) -> bool {
        let (Ok(ours), Ok(theirs)) = (self.check(), other.check()) else {
            return false;
        };
        let endpoint = |store: &Self| {
            let url = store.endpoint.as_deref().unwrap_or_default();
            url.trim_end_matches('/').to_lowercase()
        };
        let is_same_service = match ours.0 {
            Provider::Directory => true,
            // The storage account is among the credentials.
            Provider::Azure if self.credentials_dir != other.credentials_dir => false,
            _ => endpoint(self) == endpoint(other),
        };
        let mut segments = ours
            .2
            .split_terminator('/')
            .zip(theirs.2.split_terminator('/'));
        (ours.0, ours.1) == (theirs.0, theirs.1) && is_same_service && segments.all(|(a, b)| a == b)
    }
}
