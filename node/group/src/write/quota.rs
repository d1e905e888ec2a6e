//! Refuses the writes that would take a partition above its quota of stored bytes.
//!
//! The check sees every write that was validated before the evaluation began. Mutations that are
//! evaluated at the same time do not see each other, so together they can exceed the quota.

use std::{slice, sync::Arc};

use flower_api::{errors, wire::Problem};
use flower_engine::{
    Patch, View, ViewError,
    jobs::{expiry, migration},
    partition::{Partition, quota},
    sequencer::{Command, Prepared},
};
use flower_store::StateView;
use serde_json::json;

use super::prepare::Outcome;
use crate::workers::Meters;

/// The state that a command of a named partition is evaluated in.
#[derive(Clone)]
pub(super) struct StorageCheck {
    applied: Arc<StateView>,
    /// The patches that are not applied yet.
    pending: Vec<Arc<Patch>>,
    meters: Meters,
}

impl StorageCheck {
    /// `None` if no quota applies to `command`. Backfills, migrations and moves are exempt, so that
    /// one tenant cannot hold up the cluster's administration, and so is expiry.
    pub fn of(
        command: &Command,
        applied: &Arc<StateView>,
        pending: &[Arc<Patch>],
        meters: &Meters,
    ) -> Option<Self> {
        let limited = match command.inner() {
            Command::Mutate(_) | Command::Import(_) => true,
            Command::Fire(due) => migration::name_of(due)
                .or(expiry::table_of(&due.name))
                .is_none(),
            _ => false,
        };
        (limited && command.partition() != Partition::ROOT.name()).then(|| Self {
            applied: applied.clone(),
            pending: pending.to_vec(),
            meters: meters.clone(),
        })
    }

    /// Replaces the outcome with a refusal if it exceeds the quota. `view` is the applied state
    /// with the pending patches.
    pub fn enforce(
        mut self,
        view: &dyn View,
        command: &Command,
        (prepared, reads): Outcome,
    ) -> Result<Outcome, ViewError> {
        if let Prepared::Commit { patch, .. } = &prepared
            && let Some(limit) = quota::of(view, command.partition())?.stored_bytes
            && let Ok(partition) = Partition::new(command.partition())
            && let Some(problem) = self.refusal(view, &partition, patch, limit)?
        {
            self.meters.write_refused(partition.name());
            return Ok((Prepared::Refuse(Box::new(problem)), reads));
        }
        Ok((prepared, reads))
    }

    fn refusal(
        &mut self,
        view: &dyn View,
        partition: &Partition,
        patch: &Arc<Patch>,
        limit: u64,
    ) -> Result<Option<Problem>, ViewError> {
        self.pending.push(patch.clone());
        let bound = self.applied.max_bytes_of(partition, &self.pending);
        if bound.is_none_or(|bytes| bytes <= limit) {
            return Ok(None);
        }
        let growth = partition.growth(view, slice::from_ref(patch))?;
        // A lease adds a few bytes, but without it a queue could not be drained.
        if growth <= 0 || partition.only_updates_jobs(view, patch)? {
            return Ok(None);
        }
        let after = self.applied.bytes_of(partition, &self.pending)?;
        Ok(after.filter(|after| *after > limit).map(|after| {
            let stored = after.saturating_add_signed(-growth);
            let detail = format!(
                "partition '{partition}' stores {stored} bytes and this write adds {growth}, but \
                 its quota is {limit}. Delete data, or raise the quota in its FlowerPartition \
                 or with `flower partition quota`"
            );
            Problem {
                data: Some(json!({ "storedBytes": stored, "addedBytes": growth, "quota": limit })),
                ..errors::STORAGE_QUOTA_EXCEEDED.problem(detail)
            }
        }))
    }
}
