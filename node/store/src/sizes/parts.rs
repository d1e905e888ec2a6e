//! The sizes of the tables, indexes and derived values. They are saved under a key that earlier
//! releases ignore, so they are measured again if one of those has changed the state.

use flower_engine::{View, ViewError, data::parts::PartSizes, partition::quota::COUNTED};
use redb::{ReadTransaction, ReadableTable, WriteTransaction};
use serde::{Deserialize, Serialize};

use super::Cursor;
use crate::{
    tables::{OWN, own},
    view::Totals,
};

/// The default describes an empty state.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Parts {
    pub sizes: PartSizes,
    pub next: Cursor,
}

impl Parts {
    pub(super) fn load(txn: &ReadTransaction, totals: &Totals) -> Result<Self, redb::Error> {
        let table = txn.open_table(OWN)?;
        let saved = table.get(own::PARTS)?;
        let saved = saved.and_then(|raw| postcard::from_bytes::<(u128, Self)>(raw.value()).ok());
        Ok(match saved {
            _ if COUNTED.iter().all(|space| totals.records_in(*space) == 0) => Self::default(),
            Some((of, parts)) if of == totals.checksum => parts,
            _ => Self::unmeasured(),
        })
    }

    pub(super) fn unmeasured() -> Self {
        Self {
            sizes: PartSizes::default(),
            next: Cursor::START,
        }
    }

    pub fn save(&self, txn: &WriteTransaction, checksum: u128) -> Result<(), redb::Error> {
        let bytes = postcard::to_vec(&(checksum, self))
            .map_err(|e| redb::Error::Corrupted(format!("cannot encode the sizes: {e}")))?;
        txn.open_table(OWN)?.insert(own::PARTS, &bytes[..])?;
        Ok(())
    }

    pub(super) fn step(&self, committed: &dyn View) -> Result<Self, ViewError> {
        let mut sizes = self.sizes.clone();
        let visit = |space, key: &[u8], value: &[u8]| sizes.insert(space, key, value);
        let next = self.next.step(committed, b""..b"", visit)?;
        Ok(Self { sizes, next })
    }
}
