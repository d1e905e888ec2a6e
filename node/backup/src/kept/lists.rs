//! Reads the file lists of a kept snapshot. They lie beside its parts, which a lifecycle rule may move
//! to an archive class, so each has a duplicate under another prefix.

use anyhow::{Result, bail, ensure};

use super::files::FileList;
use crate::{
    archive::{
        catalog::Document,
        chunk::Damaged,
        format::{self, Pair},
        kept_index::{Entry, FILES, KeptFolder, file_list_name},
    },
    objects::ErrorKind,
};

/// Fails with [`Damaged`], or with [`ErrorKind::Cold`] if it has no duplicate.
pub(crate) async fn read(
    folder: &KeptFolder,
    id: Pair,
    group: usize,
    name: &str,
) -> Result<FileList> {
    match Document::read(&folder.group(id, group).child(FILES), name).await {
        Ok(Document::Found(list, _)) => Ok(list),
        Ok(Document::Missing(why) | Document::Corrupt(why)) => bail!(Damaged(why)),
        Err(error) if ErrorKind::Cold.caused(&error) => {
            let duplicate = Document::read(&folder.duplicate_lists(id, group), name).await?;
            duplicate.found().ok_or(error)
        }
        Err(error) => Err(error),
    }
}

/// Passes every list of a snapshot to `visit`. A missing snapshot has none.
pub(crate) async fn read_all(
    folder: &KeptFolder,
    entry: &Entry,
    mut visit: impl FnMut(FileList),
) -> Result<()> {
    ensure!(entry.record.is_some(), Damaged(entry.damage.join("; ")));
    for (number, group) in entry.groups().iter().enumerate() {
        let mut files = 0;
        for name in (0..group.file_lists).map(file_list_name) {
            let list = read(folder, entry.id, number, &name).await?;
            files += list.objects.len() as u64;
            visit(list);
        }
        let why = format!("group {number} lists {files} files, not {}", group.files);
        ensure!(files == group.files, Damaged(why));
    }
    Ok(())
}

/// Writes the duplicates that a snapshot lacks.
pub(super) async fn duplicate(folder: &KeptFolder, entry: &Entry) -> Result<()> {
    for (number, group) in entry.groups().iter().enumerate() {
        if group.file_lists == 0 {
            continue;
        }
        let duplicates = folder.duplicate_lists(entry.id, number);
        let present = duplicates.objects().await?;
        for name in (0..group.file_lists).map(file_list_name) {
            if !present.contains(&name) {
                let list = read(folder, entry.id, number, &name).await?;
                duplicates.put(&name, format::encode(&list)?).await?;
            }
        }
    }
    Ok(())
}
