//! Notes the backup archives that a cluster has used, so that the sweep spares the files of those
//! that it has left. Nothing expires such an archive, and its snapshots may be pinned for years.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{
    Files,
    maintenance::{Failure, Result},
    store::Store,
};

const FOLDER: &str = "archives";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Note {
    url: String,
    /// When the archive was first found not to be in use.
    left_ms: Option<u64>,
}

/// An archive that the cluster no longer writes to.
pub(super) struct EarlierArchive {
    pub url: String,
    /// It refers to no file that was uploaded after this time.
    pub left_ms: u64,
    /// The key of its note.
    pub key: String,
}

impl Files {
    /// Notes the archive in use, and returns the others.
    pub(super) async fn note_archives(&self, store: &Store) -> Result<Vec<EarlierArchive>> {
        let put = async |key: &str, url: &str, left_ms| {
            let url = url.to_owned();
            let json = serde_json::to_vec(&Note { url, left_ms }).unwrap_or_default();
            store.put(key, json).await
        };
        let folder = self.sweep_key(FOLDER)?;
        let mut current = self.group.settings.backup.as_ref().map(|backup| {
            let url = backup.store.url.trim_end_matches('/');
            let endpoint = backup.store.endpoint.as_deref().unwrap_or_default();
            let hash = hex::encode(Sha256::digest(format!("{url} {endpoint}")));
            (format!("{folder}/{hash:.16}"), url)
        });
        let (mut listing, mut earlier) = (store.list(&folder), Vec::new());
        while let Some(entry) = listing.next().await? {
            let key = format!("{folder}/{}", entry.name);
            let Some(json) = store.get(&key).await? else {
                continue;
            };
            let note = serde_json::from_slice::<Note>(&json);
            if current.as_ref().is_some_and(|(own, _)| *own == key) {
                current.take_if(|_| note.is_ok_and(|note| note.left_ms.is_none()));
                continue;
            }
            let Note { url, left_ms } = note.map_err(|why| {
                Failure::Error(format!(
                    "{key} is corrupt ({why}); delete it if no earlier backup archive needs its files"
                ))
            })?;
            let now_ms = self.now_ms();
            if left_ms.is_none() {
                put(&key, &url, Some(now_ms)).await?;
            }
            let left_ms = left_ms.unwrap_or(now_ms);
            earlier.push(EarlierArchive { url, left_ms, key });
        }
        if let Some((key, url)) = current {
            put(&key, url, None).await?;
        }
        Ok(earlier)
    }
}
