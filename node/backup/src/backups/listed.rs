//! Hands the kept snapshots' lists of files to the check of the file store, one at a time.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};

use crate::{
    archive::{
        format::Pair,
        kept_index::{KeptFolder, file_list_name},
    },
    backups::Backups,
    kept::{files::FileList, lists},
};

/// One document of a snapshot's list.
pub struct KeptList {
    /// The snapshot's name.
    pub snapshot: String,
    pub time_ms: u64,
    folder: Arc<KeptFolder>,
    id: Pair,
    group: usize,
    name: String,
}

impl KeptList {
    pub async fn read(&self) -> Result<FileList> {
        let list = lists::read(&self.folder, self.id, self.group, &self.name).await;
        list.with_context(|| format!("cannot check the kept snapshot '{}'", self.snapshot))
    }
}

impl Backups {
    /// The lists of the kept snapshots that are not released. Fails if one of those has vanished.
    pub async fn kept_lists(&self) -> Result<Vec<KeptList>> {
        let mut lists = Vec::new();
        let Some(archive) = &self.archive else {
            return Ok(lists);
        };
        let leader = self.leader().context("this node no longer leads")?;
        let folder = Arc::new(archive.kept().await?);
        for entry in leader.keeper.ledger.index().await?.entries {
            let mut pins = entry.pins.iter();
            let is_pinned = pins.any(|pin| !pin.released && pin.until_ms > archive.now_ms());
            if entry.is_released() && !is_pinned {
                continue;
            }
            ensure!(
                entry.record.is_some() && !entry.is_missing,
                "cannot check the kept snapshot '{}': {}",
                entry.name(),
                entry.damage.join("; ")
            );
            for (number, group) in entry.groups().iter().enumerate() {
                lists.extend((0..group.file_lists).map(|list| KeptList {
                    snapshot: entry.name(),
                    time_ms: entry.time_ms(),
                    folder: folder.clone(),
                    id: entry.id,
                    group: number,
                    name: file_list_name(list),
                }));
            }
        }
        Ok(lists)
    }
}
