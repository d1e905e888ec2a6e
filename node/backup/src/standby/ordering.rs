//! Keeps the groups of a standby from overtaking each other in a move. Pure.
//!
//! The groups' archives end at different times. If each follower applied all of its own, the
//! source of a move could drop a partition that the destination has yet to activate, or both could
//! serve it. A follower therefore applies a step only after the other group's step that caused it.
//! Their states are then always those of a cluster whose nodes all stopped at once.

use flower_api::{GroupId, Revision};
use flower_engine::partition::catalog::{State, Tenancy};
use serde::{Deserialize, Serialize};

/// The part of a [`Tenancy`] that orders it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    epoch: u64,
    pub revision: Revision,
    role: Role,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Role {
    /// It has a copy that it serves, or may serve again by its own decision.
    Holder,
    /// It has committed a move to this group.
    Sender(GroupId),
    /// It has deleted the partition.
    Deleter,
    /// It has a partial copy.
    Receiver,
    /// It relies on another group to have the partition.
    Absent,
}

impl From<&Tenancy> for Record {
    fn from(tenancy: &Tenancy) -> Self {
        let role = match tenancy.state {
            State::Active(_) | State::Outgoing(_) | State::Frozen(_) | State::Swapping => {
                Role::Holder
            }
            State::Committed(to, _) => Role::Sender(to),
            State::Deleted => Role::Deleter,
            State::Incoming(_) => Role::Receiver,
            State::Elsewhere => Role::Absent,
        };
        Self {
            epoch: tenancy.epoch,
            revision: tenancy.revision,
            role,
        }
    }
}

impl Record {
    /// Whether the step from `old` can have been caused by another group.
    pub fn may_depend(&self, old: Option<&Self>) -> bool {
        match (old.map(|old| (old.role, old.epoch)), self.role) {
            (Some(old), Role::Receiver | Role::Absent) => old != (self.role, self.epoch),
            (Some((Role::Holder, _)), _) => false,
            _ => true,
        }
    }

    /// Whether this record must wait for a step in another group. `all` has the record of each
    /// group, including this one.
    ///
    /// A destination's revisions start above those of its source, so epoch and revision order the
    /// holders of a partition.
    pub fn is_premature(&self, all: &[Option<Self>]) -> bool {
        let mut records = all.iter().flatten();
        match self.role {
            // Another group may be far ahead, because a restarted follower begins at a snapshot.
            Role::Receiver => !records.any(|record| {
                record.has_reached(self.epoch)
                    || (record.role, record.epoch) == (Role::Absent, self.epoch)
            }),
            Role::Absent => !records.any(|record| record.has_reached(self.epoch)),
            _ => records.any(|record| match record.role {
                Role::Holder => (record.epoch, record.revision) < (self.epoch, self.revision),
                // An unfinished move would bring back a partition whose name has been reused.
                Role::Sender(to) if record.epoch < self.epoch => {
                    let theirs = all.get(to.0 as usize).copied().flatten();
                    !theirs.is_some_and(|theirs| theirs.has_reached(record.epoch))
                }
                _ => false,
            }),
        }
    }

    /// Whether the group has held the partition in this epoch, or knows of a later one.
    fn has_reached(&self, epoch: u64) -> bool {
        let has_held = !matches!(self.role, Role::Receiver | Role::Absent);
        self.epoch > epoch || (self.epoch == epoch && has_held)
    }
}

#[cfg(test)]
mod tests {
    use flower_engine::partition::Floor;

    use super::*;

    /// The records that one name gets, in order: it moves from group 0 to 1 at the second attempt,
    /// is deleted there, is created again in group 2, and moves on to group 0.
    fn history() -> Vec<(usize, Record)> {
        let to = GroupId(1);
        let steps = [
            (0, 1, State::Active(None)),
            (0, 1, State::Outgoing(to)),
            (0, 2, State::Outgoing(to)),
            (1, 1, State::Elsewhere),
            (1, 2, State::Incoming(0)),
            (0, 3, State::Outgoing(to)),
            (1, 2, State::Elsewhere),
            (1, 3, State::Incoming(0)),
            (0, 3, State::Frozen(to)),
            (1, 3, State::Incoming(1)),
            (0, 3, State::Committed(to, Floor::default())),
            (1, 3, State::Active(None)),
            (0, 3, State::Elsewhere),
            (1, 3, State::Deleted),
            (2, 4, State::Active(None)),
            (2, 5, State::Outgoing(GroupId(0))),
            (0, 4, State::Elsewhere),
            (0, 5, State::Incoming(0)),
            (2, 5, State::Committed(GroupId(0), Floor::default())),
            (0, 5, State::Active(None)),
            (2, 5, State::Elsewhere),
        ];
        let record = |((group, epoch, state), number)| {
            let revision = Revision(number);
            (
                group,
                Record::from(&Tenancy {
                    epoch,
                    revision,
                    state,
                }),
            )
        };
        steps.into_iter().zip(1..).map(record).collect()
    }

    /// Visits every state that the followers can reach from `applied` steps each.
    fn explore(logs: &[Vec<Record>], applied: [usize; 3], reached: &mut Vec<[usize; 3]>) {
        if reached.contains(&applied) {
            return;
        }
        reached.push(applied);
        let current = [0, 1, 2].map(|group| logs[group][..applied[group]].last().copied());
        let mut can_advance = false;
        for group in 0..3 {
            let Some(next) = logs[group].get(applied[group]) else {
                continue;
            };
            let mut all = current;
            all[group] = Some(*next);
            if !next.may_depend(current[group].as_ref()) || !next.is_premature(&all) {
                let mut further = applied;
                further[group] += 1;
                can_advance = true;
                explore(logs, further, reached);
            }
        }
        let is_done = (0..3).all(|group| applied[group] == logs[group].len());
        assert!(can_advance || is_done, "deadlock at {applied:?}");
    }

    #[test]
    fn followers_neither_lose_nor_double_a_partition_and_never_deadlock() {
        let of = |group| history().into_iter().filter(move |step| step.0 == group);
        let logs = [0, 1, 2].map(|group| Vec::from_iter(of(group).map(|step| step.1)));
        let mut reached = Vec::new();
        explore(&logs, [1, 0, 0], &mut reached);
        for [source, destination, recreated] in &reached {
            let (is_committed, is_dropped) = (*source >= 6, *source >= 7);
            let (is_active, is_deleted) = (*destination >= 6, *destination == 7);
            assert!(is_committed || !is_active, "served twice");
            assert!(is_active || !is_dropped, "lost");
            assert!(is_deleted || *recreated == 0, "created beside the old one");
        }
        assert!(reached.contains(&[10, 7, 4]) && reached.len() > history().len());
        // Snapshots can start each follower anywhere.
        for start in 0..11 * 8 * 5 {
            explore(
                &logs,
                [start % 11, start / 11 % 8, start / 88],
                &mut reached,
            );
        }
    }
}
