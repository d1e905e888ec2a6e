//! Upgrades files from older formats in one durable transaction, so a power cut leaves either the
//! old or the new format.

use flower_engine::Space;
use redb::{ReadableTable, WriteTransaction};
use serde::Deserialize;

use crate::{
    disk::FileName,
    record::LogPosition,
    state,
    tables::{self, FIRST_FORMAT, FORMAT, OWN, own},
    view::{StateMetadata, Totals},
};

/// Spaces of format 1.
const OLD_SPACES: usize = 6;

/// [`StateMetadata`] of format 1.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
struct OldMetadata {
    applied: Option<LogPosition>,
    revision: u64,
    checksum: u128,
    records: [u64; OLD_SPACES],
    bytes: [u64; OLD_SPACES],
    installed: Option<LogPosition>,
    images: u64,
}

impl From<OldMetadata> for StateMetadata {
    fn from(old: OldMetadata) -> Self {
        let mut totals = Totals {
            checksum: old.checksum,
            ..Totals::default()
        };
        totals.records[..OLD_SPACES].copy_from_slice(&old.records);
        totals.bytes[..OLD_SPACES].copy_from_slice(&old.bytes);
        Self {
            applied: old.applied,
            revision: old.revision,
            totals,
            installed: old.installed,
            images: old.images,
        }
    }
}

/// Format 1 had no derived values, so their spaces are added empty. Format 2 needs no data changes,
/// because the engine still reads its reader records; the new number only locks out releases that
/// cannot read the current ones.
pub(crate) fn from_old(db: &redb::Database, file: FileName, old: u64) -> Result<(), redb::Error> {
    let mut txn = db.begin_write()?;
    txn.set_quick_repair(true);
    if file == FileName::State && old == FIRST_FORMAT {
        carry_over(&txn)?;
    }
    txn.open_table(OWN)?
        .insert(own::FORMAT, &FORMAT.to_be_bytes()[..])?;
    txn.commit()?;
    Ok(())
}

fn carry_over(txn: &WriteTransaction) -> Result<(), redb::Error> {
    for space in Space::ALL {
        txn.open_table(tables::of_space(space))?;
    }
    let old = match txn.open_table(OWN)?.get(own::STANDING)? {
        Some(raw) => postcard::from_bytes::<OldMetadata>(raw.value())
            .map_err(|_| redb::Error::Corrupted("the state metadata is damaged".into()))?,
        None => return Ok(()),
    };
    state::put_metadata(txn, &old.into())
}

#[cfg(test)]
mod tests {
    use redb::{ReadableDatabase, ReadableTableMetadata};

    use super::*;

    #[test]
    fn upgrading_a_file_preserves_its_contents() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let db = redb::Database::create(file.path()).unwrap();
        let position = LogPosition {
            index: 70_000,
            ..LogPosition::default()
        };
        let old = OldMetadata {
            applied: Some(position),
            revision: 900,
            checksum: 1 << 100,
            records: [1, 2, 3, 4, 5, 6],
            bytes: [10, 20, 30, 40, 50, 60],
            installed: Some(position),
            images: 3,
        };
        let txn = db.begin_write().unwrap();
        for space in &Space::ALL[..OLD_SPACES] {
            let mut table = txn.open_table(tables::of_space(*space)).unwrap();
            table.insert(&b"k"[..], &b"v"[..]).unwrap();
        }
        let bytes = postcard::to_vec(&old).unwrap();
        let mut table = txn.open_table(OWN).unwrap();
        table.insert(own::STANDING, &bytes[..]).unwrap();
        drop(table);
        txn.commit().unwrap();
        from_old(&db, FileName::State, FIRST_FORMAT).unwrap();
        let txn = db.begin_read().unwrap();
        for space in Space::ALL {
            let table = txn.open_table(tables::of_space(space)).unwrap();
            let kept = u64::from((space as usize) < OLD_SPACES);
            assert_eq!(table.len().unwrap(), kept, "{space}");
        }
        let table = txn.open_table(OWN).unwrap();
        let raw = table.get(own::STANDING).unwrap().unwrap();
        let metadata: StateMetadata = postcard::from_bytes(raw.value()).unwrap();
        assert_eq!(metadata, StateMetadata::from(old));
        assert_eq!(metadata.totals.records, [1, 2, 3, 4, 5, 6, 0, 0]);
        let format = table.get(own::FORMAT).unwrap().unwrap();
        assert_eq!(format.value(), FORMAT.to_be_bytes());
        drop((table, txn));
        from_old(&db, FileName::State, 2).unwrap();
        let txn = db.begin_read().unwrap();
        let table = txn.open_table(OWN).unwrap();
        let raw = table.get(own::STANDING).unwrap().unwrap();
        let kept: StateMetadata = postcard::from_bytes(raw.value()).unwrap();
        assert_eq!(kept, metadata);
    }
}
