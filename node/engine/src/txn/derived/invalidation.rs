//! Invalidation: finds the cells that read a call's writes and marks them dirty.
//!
//! It scans one prefix of reader records per row, per cell and per number of leading fields of an
//! index entry, and searches the spanning windows. Unaffected cells are never loaded.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    data::{
        cell::{CellId, spans, target},
        key::Space,
        range::KeyRange,
        view::Direction,
    },
    deploy::is_injected,
    txn::{
        indexes::IndexChange,
        transaction::{Result, Transaction},
    },
};

/// The key suffixes of changed index entries, grouped by the key prefix of their readers.
type EntriesByPrefix = BTreeMap<Vec<u8>, BTreeSet<Vec<u8>>>;

impl Transaction {
    /// Records a changed row and its index entries, whose readers are marked later.
    pub(crate) fn row_changed(&mut self, table: &str, id: &str, changes: &[IndexChange]) {
        self.graph.memo.clear();
        self.graph.clean.clear();
        let row = (table.to_owned(), id.to_owned());
        self.graph.changed_rows.insert(row);
        for change in changes {
            for key in change.affected() {
                if self
                    .graph
                    .changed_entries
                    .insert((change.name(), key.clone()))
                {
                    self.graph.changed_bytes += key.len() as u64;
                }
            }
        }
    }

    /// Marks the readers of all writes since the last call.
    pub(super) fn mark_changes(&mut self) -> Result<()> {
        for (table, id) in std::mem::take(&mut self.graph.changed_rows) {
            for reader in self.readers(&target::row(&table, &id))? {
                self.mark(reader)?;
            }
        }
        self.graph.changed_bytes = 0;
        // Scan each prefix once, however many of its entries changed.
        let (mut sharing, mut spanning) = (EntriesByPrefix::new(), EntriesByPrefix::new());
        for (index, key) in std::mem::take(&mut self.graph.changed_entries) {
            for (n, (begin, left_out)) in index.around(&key).into_iter().enumerate() {
                let prefix = target::readers_of(self.deployment.reader_generation(), &begin);
                let stretches = if n == 0 { &mut spanning } else { &mut sharing };
                let entries = stretches.entry(prefix).or_default();
                entries.insert(key[left_out..].to_vec());
            }
        }
        if is_injected!(self.deployment, IgnoredWindow) {
            spanning.clear();
        }
        for (prefix, entries) in spanning {
            let found = self.spanning_readers(&prefix, &entries)?;
            for reader in self.maintained(found) {
                self.mark(reader)?;
            }
        }
        for (prefix, entries) in sharing {
            let mut found = Vec::new();
            self.scan_prefix(Space::Readers, &prefix, &mut |stored| {
                let tail = &stored[prefix.len()..];
                if let Some((true, reader)) = target::window_reader(tail, &entries) {
                    found.extend(CellId::from_bytes(reader));
                }
                true
            })?;
            for reader in self.maintained(found) {
                self.mark(reader)?;
            }
        }
        Ok(())
    }

    /// The readers of spanning windows that contain one of the entries.
    fn spanning_readers(
        &mut self,
        begin: &[u8],
        entries: &BTreeSet<Vec<u8>>,
    ) -> Result<BTreeSet<CellId>> {
        let (mut found, mut first) = (BTreeSet::new(), None);
        // Whole-index and legacy records sort first. The scan stops at the first record of another
        // kind.
        self.scan_prefix(Space::Readers, begin, &mut |stored| {
            let tail = &stored[begin.len()..];
            let kind = tail.first().copied();
            first = kind.filter(|kind| matches!(*kind, spans::OPEN | spans::FORK));
            if let Some((true, reader)) = target::window_reader(tail, entries) {
                found.extend(CellId::from_bytes(reader));
            }
            first.is_none()
        })?;
        if first == Some(spans::OPEN)
            && let Some(last) = entries.last()
        {
            self.take_readers(begin, &spans::open(begin, last), &mut found)?;
        }
        if first.is_some() {
            self.forks(begin, entries, &mut found)?;
        }
        self.cost.spans += found.len() as u64;
        Ok(found)
    }

    /// Finds the readers of windows with two bounds that contain one of the entries.
    fn forks(
        &mut self,
        begin: &[u8],
        entries: &BTreeSet<Vec<u8>>,
        found: &mut BTreeSet<CellId>,
    ) -> Result<()> {
        let mut search = spans::Search::new(begin, entries);
        loop {
            let mut last = None;
            let (range, back) = (search.next().clone(), Direction::Backward);
            self.scan(Space::Readers, &range, back, 1, &mut |key, _| {
                last = Some(key.to_vec());
                false
            })?;
            let Some(last) = last else { return Ok(()) };
            for range in search.found(&last) {
                self.take_readers(begin, &range, found)?;
            }
        }
    }

    fn take_readers(
        &mut self,
        begin: &[u8],
        range: &KeyRange,
        found: &mut BTreeSet<CellId>,
    ) -> Result<()> {
        let (forward, all) = (Direction::Forward, u64::MAX);
        self.scan(Space::Readers, range, forward, all, &mut |key, _| {
            found.extend(spans::reader(&key[begin.len()..]));
            true
        })?;
        Ok(())
    }

    /// Marks a stored cell dirty.
    pub(super) fn mark(&mut self, id: CellId) -> Result<()> {
        self.load(&id)?;
        if self.record(&id).is_some() {
            // The cycle that it hit in an earlier batch may be gone, as may cycles through
            // dependencies that it no longer has.
            if self.graph.deferred.get(&id).is_some_and(Option::is_none) {
                self.graph.deferred.remove(&id);
            }
            let height = self.height(&id);
            self.graph.dirty.insert((height, id));
        }
        Ok(())
    }
}
