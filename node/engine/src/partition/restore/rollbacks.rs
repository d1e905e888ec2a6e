//! The revisions that restores have rolled back, and their effect on receipts.
//!
//! A restore leaves receipts in place, and those of the calls that it has rolled back read as the fault
//! `rolled-back`. Actions and table imports repeat exactly those calls. They number their idempotency
//! keys, so they pass over such a receipt to the next number.
//! No receipt is overwritten, which lets an undo bring it back into force.

use std::{collections::BTreeMap, ops::Bound};

use flower_api::{Revision, errors};
use serde::{Deserialize, Serialize};

use super::{KEY, remember};
use crate::{
    Direction, Space, View, ViewError,
    data::codec,
    txn::receipt::{Ended, IdempotencyKey, Receipt, Scope},
};

/// The subject of the receipts of actions and endpoints.
pub(super) const ACTION_SUBJECT: &str = "action";
/// The mutation that `flower import --table` calls, and the prefix of its keys.
const TABLE_WRITE: &str = "__tables.write";
const TABLE_IMPORT: &str = "import-";

/// At revision `at`, the partition returned to its data of revision `to`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Rollback {
    at: Revision,
    to: Revision,
}

/// A partition's restores and undos, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollbacks(Vec<Rollback>);

/// Whether a mutation with this idempotency key is a batch of `flower import --table`.
pub fn is_table_import(mutation: &str, key: &str) -> bool {
    mutation == TABLE_WRITE && key.starts_with(TABLE_IMPORT)
}

impl Rollbacks {
    /// Those of the partition in `view`.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn of(view: &dyn View) -> Result<Self, ViewError> {
        let record = view.get(Space::Meta, KEY)?;
        let record = record.map(|json| super::Record::decode(view.partition(), &json));
        Ok(record.transpose()?.unwrap_or_default().rollbacks)
    }

    /// The revision of the last restore or undo.
    pub fn latest(&self) -> Option<Revision> {
        self.0.last().map(|rollback| rollback.at)
    }

    /// Whether the job with this id is older than the last restore or undo, which may thus have rolled
    /// back some of its calls.
    pub fn may_affect(&self, job: &str) -> bool {
        let first_unaffected = self.latest().and_then(|at| codec::mint_id(at, 0));
        first_unaffected.is_some_and(|id| job < id.as_str())
    }

    pub(super) fn push(&mut self, at: Revision, to: Revision) {
        remember(&mut self.0, Rollback { at, to });
    }

    /// Whether the writes of a revision are missing from the partition's present data.
    pub(super) fn covers(&self, revision: Revision) -> bool {
        let mut head = Revision(u64::MAX);
        for &Rollback { at, to } in self.0.iter().rev() {
            if at > head {
                // This rollback was itself rolled back.
                continue;
            }
            if revision > to {
                return revision <= at;
            }
            head = to;
        }
        false
    }

    /// The number, `first` or higher, that a job of the partition in `view` appends to `key` for its
    /// next call. It is that of a receipt that is in force, or else the first that is unused.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn job_key_number(
        &self,
        view: &dyn View,
        key: &IdempotencyKey,
        first: usize,
    ) -> Result<usize, ViewError> {
        if self.0.is_empty() {
            return Ok(first);
        }
        let scope = Scope {
            partition: view.partition().to_string(),
            subject: ACTION_SUBJECT.to_owned(),
        };
        let prefix = scope.record_key(key);
        let end = codec::after_prefix(&prefix).unwrap_or_default();
        let (from, to) = (Bound::Excluded(&prefix[..]), Bound::Excluded(&end[..]));
        let mut used = BTreeMap::new();
        let mut visit = |key: &[u8], value: &[u8]| {
            let number = String::from_utf8_lossy(&key[prefix.len()..]).parse::<usize>();
            let revision = value.first_chunk().copied().map(u64::from_be_bytes);
            used.extend(number.ok().zip(revision.map(Revision)));
            true
        };
        view.scan(Space::Receipts, from, to, Direction::Forward, &mut visit)?;
        // A receipt that was rolled back can expire before its successor, and leave a gap.
        let in_force = used.range(first..).find(|(_, at)| !self.covers(**at));
        let unused = || (first..).find(|number| !used.contains_key(number));
        Ok(in_force
            .map(|(number, _)| *number)
            .or_else(unused)
            .unwrap_or(first))
    }

    /// Presents a receipt as a failure if its call was rolled back.
    pub fn revise(&self, receipt: &mut Receipt) {
        if self.covers(receipt.revision) {
            let detail =
                "a restore of the partition has rolled this call back; to repeat it, use a new key";
            let problem = errors::ROLLED_BACK.problem(detail);
            receipt.ended = Ended::Fault(Box::new(problem));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Each step is a write, or a return to the data of an earlier revision.
        #[test]
        fn exactly_the_missing_writes_are_covered(
            steps in prop::collection::vec(prop::option::weighted(0.3, any::<usize>()), 0..40),
        ) {
            let mut states = vec![BTreeSet::new()];
            let mut rollbacks = Rollbacks::default();
            let mut writes = Vec::new();
            for step in steps {
                let revision = states.len();
                let source = step.map_or(revision - 1, |any| any % revision);
                let mut state = states[source].clone();
                if step.is_some() {
                    rollbacks.push(Revision(revision as u64), Revision(source as u64));
                } else {
                    state.insert(revision);
                    writes.push(revision);
                }
                for write in &writes {
                    let is_covered = rollbacks.covers(Revision(*write as u64));
                    prop_assert_eq!(is_covered, !state.contains(write));
                }
                states.push(state);
            }
        }
    }
}
