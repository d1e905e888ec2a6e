//! Kept snapshots; see `docs/backup/retention.md`.
//!
//! A kept snapshot is the state of all groups at one time. The leader of group 0 builds it by
//! restoring each group from the archive. It lies beside the groups' folders and needs no log, so
//! nothing that reads or expires a timeline sees it, in this release or an older one.

mod builder;
pub(super) mod files;
pub(super) mod index;
pub(super) mod keeper;
mod ledger;
mod listed;
mod lists;
mod pins;
mod placement;
pub(super) mod policy;

use anyhow::{Result, bail, ensure};
use flower_api::{
    ClusterId,
    backup::{
        Restore, Target,
        encryption::{NeededKey, PLAINTEXT},
        kept::KeptSnapshot,
    },
};

use super::store::Folder;
use index::{Entry, KeptFolder};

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

/// The time of the kept snapshot with this name.
pub async fn time_of(root: &Folder, cluster: &ClusterId, name: &str) -> Result<u64> {
    let index = KeptFolder::of(root, cluster).read().await?;
    if let Some(entry) = index.find(name) {
        return Ok(entry.time_ms());
    }
    let newest = Vec::from_iter(index.entries.iter().rev().take(5).map(Entry::name));
    ensure!(
        !newest.is_empty(),
        "cluster {cluster} has no kept snapshots at this URL"
    );
    bail!(
        "cluster {cluster} has no kept snapshot named '{name:.253}'; the newest are {}, and \
         `flower backup list` shows all",
        newest.join(", ")
    )
}

/// The target of a restore, or the time of the kept snapshot that it names instead.
pub(super) async fn resolve(root: &Folder, cluster: &ClusterId, call: &Restore) -> Result<Target> {
    let target = call.target;
    let Some(name) = &call.kept_snapshot else {
        return Ok(target);
    };
    ensure!(
        target == Target::Latest,
        "a kept snapshot cannot be combined with a time or a revision"
    );
    Ok(Target::TimeMs(time_of(root, cluster, name).await?))
}

/// The encryption keys that restores from kept snapshots need.
pub(super) async fn needed_keys(root: &Folder, cluster: &ClusterId) -> Result<Vec<NeededKey>> {
    let mut needed = Vec::new();
    for entry in KeptFolder::of(root, cluster).read().await?.entries {
        let mut ids = entry.summary().keys;
        if entry
            .groups()
            .iter()
            .any(|group| group.snapshot.keys.is_empty())
        {
            ids.push(PLAINTEXT.to_owned());
        }
        let last_used_ms = entry.time_ms();
        needed.extend(ids.into_iter().map(|id| NeededKey { id, last_used_ms }));
    }
    Ok(needed)
}
