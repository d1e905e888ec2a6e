//! Kept snapshots; see `docs/backup/retention.md`.
//!
//! A kept snapshot is the state of all groups at one time. The leader of group 0 builds it by
//! restoring each group from the archive. It lies beside the groups' folders and needs no log, so
//! nothing that reads or expires a timeline sees it, in this release or an older one.

mod builder;
pub(crate) mod files;
pub(crate) mod keeper;
pub(crate) mod ledger;
pub(crate) mod lists;
mod pins;
mod placement;
pub(crate) mod policy;

use anyhow::Result;
use flower_api::{ClusterId, backup::kept::KeptSnapshot};

use crate::archive::{kept_index::KeptFolder, store::Folder};

/// The kept snapshots of a cluster, oldest first. It lists their objects, to report lost and cold ones.
pub async fn list(root: &Folder, cluster: &ClusterId) -> Result<Vec<KeptSnapshot>> {
    let folder = KeptFolder::of(root, cluster);
    let mut index = folder.read().await?;
    folder.audit(&mut index).await?;
    let mut snapshots = Vec::new();
    for entry in &index.entries {
        let mut snapshot = entry.summary();
        if folder.is_cold(entry).await {
            snapshot.warnings.push(format!(
                "it is in an archive storage class; thaw the objects under {}/ before a restore",
                folder.data_path(entry.id)
            ));
        }
        snapshots.push(snapshot);
    }
    Ok(snapshots)
}
