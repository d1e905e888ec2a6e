//! State transitions of a partition: creation, deletion and both sides of a move.
//!
//! The source coordinates a move, and [`State::Committed`] is its commit point. At most one group
//! serves a partition at a time, and epochs make delayed requests harmless.

use flower_api::{errors, partitions::MAX_PER_GROUP};

use super::{
    Change, Floor,
    catalog::{self, List, Reservation, State, Tenancy},
    command::{Execution, conflict},
    flag::Flag,
    removal, restore,
};
use crate::{
    CallError, Space, ViewError,
    data::{key::meta, partition::Partition},
    txn::receipt::trimmed_ms,
};

impl Execution<'_> {
    pub fn reserve(&mut self, partition: &Partition, new: &Reservation) -> Result<(), CallError> {
        let config = self.config()?;
        if removal::has_shrunk(self.view)? && new.group.0 as usize >= config.groups.len().max(1) {
            return Err(CallError::Refused(removal::closed()));
        }
        let old: Option<Reservation> = List::Reservations.get(self.view, partition)?;
        if old.is_none_or(|old| old.epoch < new.epoch) {
            List::Reservations.put(&mut self.patch, partition, new);
        }
        Ok(self.roll_out(config, false)?)
    }

    pub fn change(
        &mut self,
        partition: &Partition,
        epoch: u64,
        change: &Change,
    ) -> Result<(), CallError> {
        let stored = partition.tenancy(self.view)?;
        let (current, old) = stored.map_or((0, State::Elsewhere), |t| (t.epoch, t.state));
        let (epoch, new) = match (change, &old) {
            (Change::Discarded(group), _) => {
                if List::Abandoned(*group).get(self.view, partition)? == Some(epoch) {
                    List::Abandoned(*group).set(&mut self.patch, partition, false);
                }
                return Ok(());
            }
            (Change::Create { .. }, _) if epoch <= current => return Ok(()),
            (Change::Activate(_), _) if epoch < current => return Ok(()),
            (Change::Activate(floor), _)
                if epoch > current || matches!(old, State::Incoming(n) if n != floor.batches) =>
            {
                let detail = format!("the copy of partition '{partition}' is incomplete");
                return Err(CallError::Refused(errors::MOVE_FAILED.problem(detail)));
            }
            (Change::Create { .. } | Change::Offer, _) if epoch > current => {
                self.check_vacant(partition, &old)?;
                match change {
                    Change::Offer => (epoch, State::Incoming(0)),
                    Change::Create { deploy: false, .. } => (epoch, State::Active(None)),
                    _ => {
                        self.deploy_first(partition)?;
                        (epoch, State::Active(None))
                    }
                }
            }
            (Change::Discard, State::Deleted) if epoch == current => return Ok(()),
            // Raising the epoch also rejects an offer that is still in flight.
            (Change::Discard, State::Incoming(_) | State::Elsewhere | State::Deleted)
                if epoch >= current =>
            {
                (epoch, State::Elsewhere)
            }
            (Change::Discard, _) => return Ok(()),
            _ if epoch != current => return Err(busy(partition, "was changed by another request")),
            (Change::Restart, State::Outgoing(to) | State::Frozen(to)) => {
                (epoch + 1, State::Outgoing(*to))
            }
            _ => (epoch, self.advance(partition, epoch, &old, change)?),
        };
        Ok(self.store(partition, epoch, &old, new)?)
    }

    /// The next state within an epoch.
    fn advance(
        &mut self,
        partition: &Partition,
        epoch: u64,
        old: &State,
        change: &Change,
    ) -> Result<State, CallError> {
        Ok(match (change, old) {
            (Change::Delete, State::Active(_)) => {
                self.keep_history(partition)?;
                self.record_deletion(partition, epoch);
                State::Deleted
            }
            (Change::Delete, State::Deleted) => State::Deleted,
            (Change::Move(to), State::Active(_)) => State::Outgoing(*to),
            (Change::Move(to), _) if old.destination() == Some(*to) => old.clone(),
            (Change::Barrier, State::Outgoing(_)) | (Change::Offer, State::Incoming(_)) => {
                old.clone()
            }
            (Change::Freeze, State::Outgoing(to) | State::Frozen(to)) => State::Frozen(*to),
            (Change::Commit(batches), State::Frozen(to)) => {
                State::Committed(*to, self.floor(*batches)?)
            }
            (Change::Reopen, State::Committed(to, _)) => State::Outgoing(*to),
            (Change::Finish, State::Committed(..)) => State::Elsewhere,
            (Change::Abort(why), State::Outgoing(to) | State::Frozen(to)) => {
                List::Abandoned(*to).put(&mut self.patch, partition, &epoch);
                State::Active(Some(why.clone()))
            }
            (Change::Receive(number, _), State::Incoming(next)) if number < next => old.clone(),
            (Change::Receive(number, records), State::Incoming(next)) if number == next => {
                self.receive(partition, records)?;
                State::Incoming(next + 1)
            }
            (Change::Activate(floor), State::Incoming(_)) => {
                if let Some(ms) = floor.trimmed_ms.max(trimmed_ms(self.view)?) {
                    self.patch
                        .put(Space::Meta, meta::TRIMMED, ms.to_be_bytes().to_vec());
                }
                let current = self.config()?.rollout >= floor.rollout;
                List::Outdated.set(&mut self.patch, partition, current);
                State::Active(None)
            }
            (Change::Activate(_), State::Active(_) | State::Outgoing(_) | State::Deleted) => {
                old.clone()
            }
            _ => return Err(busy(partition, "is being moved or restored")),
        })
    }

    fn floor(&self, batches: u64) -> Result<Floor, ViewError> {
        Ok(Floor {
            batches,
            revision: self.assigned.revision,
            stamp_ms: self.assigned.now_ms,
            trimmed_ms: trimmed_ms(self.view)?,
            rollout: self.config()?.rollout,
        })
    }

    fn check_vacant(&self, partition: &Partition, state: &State) -> Result<(), CallError> {
        if state.serves() {
            return Err(conflict(format!(
                "the group already has a partition '{partition}'"
            )));
        }
        if removal::is_closed(self.view)? {
            return Err(CallError::Refused(removal::closed()));
        }
        if !state.is_tombstone() || List::Unpurged.get::<()>(self.view, partition)?.is_some() {
            return Err(busy(
                partition,
                "has an earlier copy that is still being removed",
            ));
        }
        if catalog::count(self.view)? >= MAX_PER_GROUP {
            return Err(conflict(format!(
                "the group has reached its limit of {MAX_PER_GROUP} partitions; move some to another group"
            )));
        }
        Ok(())
    }

    /// Stores a transition, and updates the lists and the count.
    pub fn store(
        &mut self,
        partition: &Partition,
        epoch: u64,
        old: &State,
        state: State,
    ) -> Result<(), ViewError> {
        let patch = &mut self.patch;
        if old.is_tombstone() != state.is_tombstone() {
            let change = if state.is_tombstone() { -1 } else { 1 };
            let count = catalog::count(self.view)?.saturating_add_signed(change);
            patch.put(Space::Meta, catalog::COUNT, catalog::encode(&count));
            List::Unpurged.set(patch, partition, state.is_tombstone());
        }
        if old.serves() != state.serves() {
            // Every query reads this key, so rewriting it alerts watches, and the scheduler too.
            let key = partition.prefixed(Space::Meta, meta::ACTIVE);
            if let Some(active) = self.view.get(Space::Meta, &key)? {
                patch.put(Space::Meta, key, active);
                List::Unswept.set(patch, partition, true);
            }
        }
        if !old.serves() && state.serves() {
            // Dropped data of a restore is removed only while the partition serves.
            let key = partition.prefixed(Space::Meta, restore::KEY);
            if self.view.get(Space::Meta, &key)?.is_some() {
                Flag::Restoring.set(patch, partition, true);
            }
        }
        if matches!(old, State::Frozen(_) | State::Committed(..)) && state.serves() {
            // A rollout skips frozen partitions.
            List::Outdated.set(patch, partition, true);
        }
        List::Leaving.set(patch, partition, state.destination().is_some());
        let revision = self.assigned.revision;
        List::Tenancies.put(
            patch,
            partition,
            &Tenancy {
                epoch,
                revision,
                state,
            },
        );
        Ok(())
    }
}

pub(super) fn busy(partition: &Partition, why: &str) -> CallError {
    let detail = format!("partition '{partition}' {why}; retry shortly");
    CallError::Refused(errors::PARTITION_BUSY.problem(detail).retryable())
}
