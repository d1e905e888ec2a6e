//! The restores of deleted partitions. A partition that is created under the same name starts with
//! them, so that none runs again.

use std::ops::Bound;

use flower_api::Revision;
use serde::{Deserialize, Serialize};

use super::{PastRestore, Record, remember};
use crate::{
    CallError, Direction, Space, View, ViewError,
    data::partition::Partition,
    partition::{Change, catalog, command::Execution},
};

/// The bounds of the group's keys that hold a [`History`].
const START: &[u8] = b"#z\0";
const END: &[u8] = b"#z\x01";

/// The restores that must not run again under a partition's name, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    ran: Vec<PastRestore>,
    cancelled: Vec<String>,
}

/// The creation of a partition whose name has a [`History`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Recreation {
    /// Its first epoch.
    pub epoch: u64,
    /// Its revisions start above this one.
    pub above: Revision,
    /// The migrations that count as finished; `None` leaves it without an application.
    pub migrated: Option<Vec<String>>,
    /// The restores of its predecessors.
    pub history: History,
}

fn key(name: &str) -> Vec<u8> {
    [START, name.as_bytes()].concat()
}

impl History {
    /// This group's record of the deleted partitions with this name.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn of(group: &dyn View, partition: &Partition) -> Result<Self, ViewError> {
        Ok(catalog::read(group, &key(partition.name()))?.unwrap_or_default())
    }

    /// Up to `limit` of the group's histories whose names sort after `after`.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn page(
        group: &dyn View,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(Partition, Self)>, ViewError> {
        let (after, mut page) = (key(after), Vec::new());
        let [from, to] = [&after[..], END].map(Bound::Excluded);
        group.scan(
            Space::Meta,
            from,
            to,
            Direction::Forward,
            &mut |key, value| {
                let name = String::from_utf8_lossy(&key[START.len()..]);
                let partition = Partition::new(&name).map_err(ViewError);
                page.push(partition.and_then(|partition| Ok((partition, catalog::decode(value)?))));
                page.len() < limit
            },
        )?;
        page.into_iter().collect()
    }

    /// Whether it has no restore.
    pub fn is_empty(&self) -> bool {
        self.ran.is_empty() && self.cancelled.is_empty()
    }

    /// The ids of all its restores.
    pub fn ids(&self) -> impl Iterator<Item = &String> {
        self.ran.iter().map(|past| &past.id).chain(&self.cancelled)
    }

    /// Adds the restores of a later history.
    pub fn extend(&mut self, later: &Self) {
        self.ran.retain(|past| later.ids().all(|id| *id != past.id));
        self.cancelled.retain(|own| later.ids().all(|id| id != own));
        for past in &later.ran {
            remember(&mut self.ran, past.clone());
        }
        for id in &later.cancelled {
            remember(&mut self.cancelled, id.clone());
        }
    }
}

impl Execution<'_> {
    /// Keeps the restores of a partition that is being deleted.
    pub(crate) fn keep_history(&mut self, partition: &Partition) -> Result<(), ViewError> {
        let record = Record::of(self.view, partition)?;
        let history = History {
            ran: record.history,
            cancelled: record.cancelled,
        };
        self.extend_history(partition, &history)
    }

    pub(crate) fn extend_history(
        &mut self,
        partition: &Partition,
        later: &History,
    ) -> Result<(), ViewError> {
        if !later.is_empty() {
            let mut history = History::of(self.view, partition)?;
            history.extend(later);
            self.patch.put(
                Space::Meta,
                key(partition.name()),
                catalog::encode(&history),
            );
        }
        Ok(())
    }

    pub fn recreate(&mut self, partition: &Partition, new: &Recreation) -> Result<(), CallError> {
        let old = partition.tenancy(self.view)?;
        if old.is_some_and(|old| old.epoch >= new.epoch) {
            return Ok(());
        }
        match &new.migrated {
            Some(names) => self.create_migrated(partition, new.epoch, new.above, names)?,
            None => {
                let create = Change::Create {
                    above: new.above,
                    deploy: false,
                };
                self.change(partition, new.epoch, &create)?;
            }
        }
        let record = Record {
            history: new.history.ran.clone(),
            cancelled: new.history.cancelled.clone(),
            ..Record::default()
        };
        if !new.history.is_empty() {
            self.save(partition, &record);
        }
        Ok(())
    }
}
