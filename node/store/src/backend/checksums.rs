//! Gives a state file page checksums. They vouch for its pages, so redb's own checksums, which it
//! reads only on request, must first show that the file is intact.

use std::{io, sync::Arc};

use redb::{Builder, ReadableDatabase, ReadableTable, StorageBackend};

use super::open_copy;
use crate::{
    damage::{self, Finding},
    disk::{Disk, FileName},
    pages::PageFile,
    tables::{OWN, own},
};

/// Adds checksums to a file that has never had any. One that fails verification stays without them,
/// and `damage` says why. On a full disk, the next start tries again.
pub(super) fn add(
    disk: &dyn Disk,
    file: FileName,
    pages: &Arc<PageFile>,
    has_data: bool,
    damage: &Finding,
) -> Result<(), redb::Error> {
    if disk.checksum_files().is_none() {
        return Ok(());
    }
    if has_data {
        let bytes = pages.len()?;
        tracing::info!(
            bytes,
            "verifying the state file to give it page checksums; this reads it twice"
        );
        match damage::contain(|| verify(pages)) {
            Ok(()) => {}
            Err(error) if damage.record_error(&error) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
    match pages.add_checksums(disk, file) {
        Err(error) if has_data && error.kind() == io::ErrorKind::StorageFull => {
            tracing::warn!(%error, "the state file has no page checksums; free some disk space and restart the node");
            Ok(())
        }
        added => Ok(added.map(drop)?),
    }
}

/// Replaces a missing file of checksums.
pub(super) fn rebuild(disk: &dyn Disk, file: FileName) -> Result<(), redb::Error> {
    if PageFile::finds_checksums(disk, file)? {
        return Ok(());
    }
    let pages = Arc::new(PageFile::open(disk, file, false)?);
    if open_copy(Builder::new(), &pages, &Arc::default())?.check_integrity()? {
        pages.add_checksums(disk, file)?;
    }
    Ok(())
}

/// Also fails for damage that was found earlier: writes may have copied it into intact pages.
fn verify(pages: &Arc<PageFile>) -> Result<(), redb::Error> {
    let mut db = open_copy(Builder::new(), pages, &Arc::default())?;
    if let Some(why) = db.begin_read()?.open_table(OWN)?.get(own::DAMAGE)? {
        return Err(redb::Error::Corrupted(
            String::from_utf8_lossy(why.value()).into(),
        ));
    }
    match db.check_integrity()? {
        true => Ok(()),
        false => Err(redb::Error::Corrupted(
            "its pages do not match redb's checksums".into(),
        )),
    }
}
