//! Writes to an index that is not complete yet, for backfills and imports.
//!
//! A backfill races with mutations, so either may reach a row first. An entry is therefore part
//! of the totals exactly when it exists, and adding it again changes nothing.

use bytes::Bytes;
use flower_api::Revision;

use crate::{
    data::{
        index::{Entries, StoredIndex},
        key::Space,
        range::KeyRange,
        reads::{ReadSetBuilder, window_of},
        record::{self, Row},
        view::{Direction, PatchBuilder, View, scan_merged},
    },
    error::ViewError,
};

/// Why a row was not indexed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FillError {
    /// The index cannot hold the row.
    #[error("{0}")]
    Misfit(String),
    #[error(transparent)]
    Storage(#[from] ViewError),
}

impl From<crate::error::Misfit> for FillError {
    fn from(why: crate::error::Misfit) -> Self {
        Self::Misfit(why.into())
    }
}

impl From<String> for FillError {
    fn from(why: String) -> Self {
        Self::Misfit(why)
    }
}

/// A patch under construction over a view.
pub(crate) struct Filler<'a> {
    view: &'a dyn View,
    patch: &'a mut PatchBuilder,
    /// The read set of a mutation. Batches run alone and need none.
    reads: Option<&'a mut ReadSetBuilder>,
    revision: Revision,
    /// Bytes written so far.
    pub bytes: usize,
}

impl<'a> Filler<'a> {
    pub fn new(
        view: &'a dyn View,
        patch: &'a mut PatchBuilder,
        reads: Option<&'a mut ReadSetBuilder>,
        revision: Revision,
    ) -> Self {
        Self {
            view,
            patch,
            reads,
            revision,
            bytes: 0,
        }
    }

    /// Replaces the entries of `old` with those of `new`. A duplicate is reported, but written
    /// all the same, because the mutation may still resolve it.
    pub fn row(
        &mut self,
        index: StoredIndex,
        id: &str,
        old: Option<&Row>,
        new: Option<&Row>,
    ) -> Result<(), FillError> {
        // A row that cannot be indexed has no entries to remove.
        let old = index.entries(old, id).unwrap_or_default();
        self.write(index, old, false)?;
        let new = index.entries(new, id)?;
        let mut other = None;
        for prefix in new.keys.iter().filter_map(|key| index.unique_prefix(key)) {
            other = other.or(self.other_row(prefix, id)?);
        }
        self.write(index, new, true)?;
        let Some(other) = other else { return Ok(()) };
        Err(FillError::Misfit(format!(
            "the unique index {} cannot be built: rows {other} and {id} have the same {}. Change or \
             delete one of them, then try again",
            index.name(),
            index.declared.on.join(", ")
        )))
    }

    fn write(
        &mut self,
        index: StoredIndex,
        mut entries: Entries,
        added: bool,
    ) -> Result<(), FillError> {
        if index.declared.has_totals() {
            for key in std::mem::take(&mut entries.keys) {
                if self.get(&key)?.is_some() != added {
                    entries.keys.push(key);
                }
            }
            let none = Entries::default();
            let (old, new) = if added {
                (&none, &entries)
            } else {
                (&entries, &none)
            };
            for (key, totals) in index.updated_totals(old, new, |key| self.get(key))? {
                self.put(key, totals.encode(self.revision));
            }
        }
        for key in entries.keys {
            self.put(key, added.then(|| record::value(self.revision, "")));
        }
        Ok(())
    }

    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, FillError> {
        if let Some(written) = self.patch.get(Space::Index, key) {
            return Ok(written.cloned());
        }
        if let Some(reads) = &mut self.reads {
            reads.record(Space::Index, key);
        }
        Ok(self.view.get(Space::Index, key)?)
    }

    fn put(&mut self, key: Vec<u8>, value: Option<Bytes>) {
        self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        match value {
            Some(value) => self.patch.put(Space::Index, key, value),
            None => self.patch.delete(Space::Index, key),
        }
    }

    /// The id of a row other than `id` that has an entry under `prefix`.
    fn other_row(&mut self, prefix: &[u8], id: &str) -> Result<Option<String>, ViewError> {
        let range = KeyRange::of_prefix(prefix);
        if let Some(reads) = &mut self.reads {
            reads.window(window_of(Space::Index, &range));
        }
        let from = range.from.as_ref().map(Vec::as_slice);
        let to = range.to.as_ref().map(Vec::as_slice);
        let written = self.patch.range(Space::Index, from, to);
        let written = written.map(|((_, key), value)| (&key[..], value.as_ref()));
        let mut other = None;
        scan_merged(
            self.view,
            written,
            Space::Index,
            from,
            to,
            Direction::Forward,
            &mut |key, _| {
                other = record::id_of_index_key(key)
                    .filter(|found| *found != id)
                    .map(str::to_owned);
                other.is_none()
            },
        )?;
        Ok(other)
    }
}
