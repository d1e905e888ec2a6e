//! Replaces a named partition's data with an earlier copy, and keeps the replaced data for an undo.
//!
//! The copy is staged among the partition's own metadata while it serves. The partition then pauses,
//! and [`swap`] exchanges the two in batches. An undo exchanges them again. Every step is recorded
//! in the state, so a new leader continues it, and a move or deletion includes the kept data.

mod history;
mod overdue;
pub mod rollbacks;
pub mod swap;
#[cfg(test)]
mod tests;

use flower_api::{Revision, errors, wire::Problem};
use serde::{Deserialize, Serialize};

use super::{
    catalog::State,
    command::{Execution, conflict},
    flag::Flag,
    lifecycle::busy,
};
use crate::{CallError, Space, View, ViewError, data::partition::Partition};

pub use history::{History, Recreation};
pub use overdue::{OverdueJob, overdue_jobs};
pub use rollbacks::Rollbacks;
pub use swap::Batch;

/// The key of the [`Record`] in a partition's metadata.
pub(super) const KEY: &[u8] = crate::data::key::meta::RESTORE;
/// Restores that a partition remembers, so that they do not run again.
const HISTORY: usize = 100;

/// A step of a restore. Groups exchange these as postcard, so only append variants.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// Start staging a copy, in place of any other that is staged. The text describes its source.
    Begin(String),
    /// Add the batch with this sequence number, counted from 0.
    Stage(u64, Batch),
    /// End the copy.
    Seal {
        /// Its number of batches.
        batches: u64,
        /// Its last revision, which must not be assigned again.
        revision: Revision,
        /// Reported with the result.
        warnings: Vec<String>,
    },
    /// Pause the partition and exchange its data with the sealed copy.
    Swap,
    /// Exchange it back.
    Undo,
    /// Drop the staged copy or the replaced data.
    Discard,
    /// Drop the staged copy, and never run the restore. It has no effect on one that has run.
    Cancel,
}

/// A partition's restores, stored as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Record {
    /// The restores that have run, oldest first.
    pub history: Vec<PastRestore>,
    /// The ids of the cancelled restores, oldest first.
    cancelled: Vec<String>,
    /// The copy for a restore that has not run yet.
    pub staged: Option<Spare>,
    /// The data that the last restore replaced.
    pub kept: Option<Spare>,
    /// The last key that the exchange in progress has passed.
    cursor: Vec<u8>,
    rollbacks: Rollbacks,
}

/// A restore that has run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastRestore {
    /// Its id.
    pub id: String,
    /// The text of [`Change::Begin`].
    pub source: String,
    /// Whether it was undone.
    pub undone: bool,
}

/// A set of records beside the partition's own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spare {
    /// Its restore.
    pub id: String,
    /// The text of [`Change::Begin`].
    pub source: String,
    /// Whether all batches have arrived.
    pub sealed: bool,
    /// The size of its keys and values.
    pub bytes: u64,
    /// Reported with the result.
    pub warnings: Vec<String>,
    /// Part of its keys: the revision at which it began.
    slot: u64,
    batches: u64,
    /// The last revision of its records. Older releases omit it.
    #[serde(default)]
    revision: Option<Revision>,
}

impl Record {
    /// The record of a partition; empty if it was never restored.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn of(group: &dyn View, partition: &Partition) -> Result<Self, ViewError> {
        let Some(json) = group.get(Space::Meta, &partition.prefixed(Space::Meta, KEY))? else {
            return Ok(Self::default());
        };
        Self::decode(partition, &json)
    }

    fn decode(partition: &Partition, json: &[u8]) -> Result<Self, ViewError> {
        serde_json::from_slice(json).map_err(|why| {
            ViewError(format!(
                "the restore record of '{partition}' is corrupt: {why}"
            ))
        })
    }

    /// The restore with this id, if it has run.
    pub fn past(&self, id: &str) -> Option<&PastRestore> {
        self.history.iter().find(|past| past.id == id)
    }

    /// Whether the restore with this id was cancelled.
    pub fn is_cancelled(&self, id: &str) -> bool {
        self.cancelled.iter().any(|cancelled| cancelled == id)
    }

    /// The size of the staged and the replaced data.
    pub fn spare_bytes(&self) -> u64 {
        self.spares().map(|spare| spare.bytes).sum()
    }

    fn spares(&self) -> impl Iterator<Item = &Spare> {
        self.staged.iter().chain(&self.kept)
    }

    /// Notes that the partition exchanges its data with the kept records at this revision.
    fn note_exchange(&mut self, at: Revision) {
        let kept = self.kept.as_mut();
        let last = Revision(at.0.saturating_sub(1));
        if let Some(to) = kept.and_then(|spare| spare.revision.replace(last)) {
            self.rollbacks.push(at, to);
        }
    }

    fn staging(&mut self, partition: &Partition, id: &str) -> Result<&mut Spare, CallError> {
        let staged = self.staged.as_mut().filter(|spare| spare.id == id);
        staged.ok_or_else(|| busy(partition, "has begun another restore"))
    }
}

/// The error for a restore that the partition does not remember.
pub fn unknown(partition: &Partition, id: Option<&str>) -> Problem {
    let detail = match id {
        Some(id) => format!("no restore '{id:.300}' has run in partition '{partition}'"),
        None => format!("partition '{partition}' has not been restored"),
    };
    errors::UNKNOWN_RESTORE.problem(detail)
}

impl Execution<'_> {
    pub fn restore(
        &mut self,
        partition: &Partition,
        id: &str,
        change: &Change,
    ) -> Result<(), CallError> {
        let tenancy = partition.tenancy(self.view)?;
        let tenancy = tenancy.filter(|one| one.state != State::Deleted);
        let tenancy = tenancy.ok_or_else(|| CallError::Refused(*partition.unknown()))?;
        if !matches!(tenancy.state, State::Active(_)) {
            return Err(busy(partition, "is being moved or restored"));
        }
        let old = Record::of(self.view, partition)?;
        let mut record = old.clone();
        let swaps = match (change, old.past(id)) {
            (Change::Discard, _) => {
                record.staged.take_if(|spare| spare.id == id);
                record.kept.take_if(|spare| spare.id == id);
                false
            }
            (Change::Undo, None) => return Err(CallError::Refused(unknown(partition, Some(id)))),
            (Change::Undo, Some(past)) if !past.undone => {
                undo(&mut record, partition, id)?;
                true
            }
            (_, Some(_)) => false,
            (Change::Cancel, None) => {
                record.staged.take_if(|spare| spare.id == id);
                if !old.is_cancelled(id) {
                    remember(&mut record.cancelled, id.to_owned());
                }
                false
            }
            (_, None) if old.is_cancelled(id) => {
                return Err(busy(partition, "has cancelled this restore"));
            }
            (_, None) => self.prepare(&mut record, partition, id, change)?,
        };
        if swaps {
            record.note_exchange(self.assigned.revision);
        }
        if record != old {
            self.save(partition, &record);
            Flag::Restoring.set(&mut self.patch, partition, true);
        }
        if swaps {
            self.end_canary(partition)?;
            self.store(partition, tenancy.epoch, &tenancy.state, State::Swapping)?;
        }
        Ok(())
    }

    /// Applies a change to a restore that has not run. Returns whether the exchange begins.
    fn prepare(
        &mut self,
        record: &mut Record,
        partition: &Partition,
        id: &str,
        change: &Change,
    ) -> Result<bool, CallError> {
        if let Change::Begin(source) = change {
            record.staged = Some(Spare {
                id: id.to_owned(),
                source: source.clone(),
                sealed: false,
                bytes: 0,
                warnings: Vec::new(),
                slot: self.assigned.revision.0,
                batches: 0,
                revision: None,
            });
            return Ok(false);
        }
        let spare = record.staging(partition, id)?;
        match change {
            Change::Stage(number, batch) if *number == spare.batches && !spare.sealed => {
                self.put_spare(partition, spare, batch);
                spare.batches += 1;
            }
            Change::Seal {
                batches,
                revision,
                warnings,
            } if *batches == spare.batches => {
                spare.sealed = true;
                spare.revision = Some(*revision);
                spare.warnings.clone_from(warnings);
            }
            Change::Swap if spare.sealed => {
                let past = PastRestore {
                    id: id.to_owned(),
                    source: spare.source.clone(),
                    undone: false,
                };
                remember(&mut record.history, past);
                record.kept = record.staged.take();
                return Ok(true);
            }
            _ => return Err(busy(partition, "has an incomplete copy for this restore")),
        }
        Ok(false)
    }

    /// Does one batch of a partition's exchange, or else of the removal of dropped data.
    pub(crate) fn continue_restore(&mut self, partition: &Partition) -> Result<(), ViewError> {
        let mut record = Record::of(self.view, partition)?;
        let tenancy = partition.tenancy(self.view)?;
        let Some(tenancy) = tenancy.as_ref().filter(|one| one.state == State::Swapping) else {
            let serves = tenancy.is_some_and(|one| one.state.serves());
            let more = serves && self.remove_dropped(partition, &record)?;
            Flag::Restoring.set(&mut self.patch, partition, more);
            return Ok(());
        };
        if !self.swap(partition, &mut record)? {
            if record.history.last().is_some_and(|past| past.undone) {
                record.kept = None;
            }
            self.store(
                partition,
                tenancy.epoch,
                &tenancy.state,
                State::Active(None),
            )?;
            self.update_restored(partition)?;
        }
        self.save(partition, &record);
        Ok(())
    }

    fn save(&mut self, partition: &Partition, record: &Record) {
        let json = serde_json::to_vec(record).unwrap_or_default();
        self.patch
            .put(Space::Meta, partition.prefixed(Space::Meta, KEY), json);
    }
}

fn remember<T>(list: &mut Vec<T>, item: T) {
    list.push(item);
    list.drain(..list.len().saturating_sub(HISTORY));
}

fn undo(record: &mut Record, partition: &Partition, id: &str) -> Result<(), CallError> {
    let is_kept = record.kept.as_ref().is_some_and(|spare| spare.id == id);
    let last = record.history.last_mut().filter(|_| is_kept);
    let last = last.ok_or_else(|| {
        conflict(format!(
            "restore '{id}' cannot be undone, because its replaced data was discarded or a later \
             restore has run; restore partition '{partition}' to a time just before it instead"
        ))
    })?;
    last.undone = true;
    Ok(())
}
