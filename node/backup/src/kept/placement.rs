//! Checks that the groups' states at one time have each partition exactly once. Pure.
//!
//! They may not if the groups' clocks differed while a partition moved. The registration of
//! restored groups applies the same rule, but that may be years too late.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use flower_engine::partition::{
    Partition,
    catalog::{State, Tenancy},
};

const MAX_WARNINGS: usize = 20;

#[derive(Default)]
pub(super) struct Placement(BTreeMap<Partition, Copies>);

#[derive(Default)]
struct Copies {
    /// The most recent record's epoch, and its standing within that.
    newest: (u64, Presence),
    /// The groups that would serve it.
    copies: u8,
    is_swapping: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Presence {
    #[default]
    Absent,
    Held,
    Deleted,
}

impl Placement {
    /// Adds one group's record.
    pub fn add(&mut self, partition: Partition, Tenancy { epoch, state, .. }: &Tenancy) {
        let found = self.0.entry(partition).or_default();
        let standing = match state {
            State::Elsewhere | State::Incoming(_) => Presence::Absent,
            State::Deleted => Presence::Deleted,
            _ => Presence::Held,
        };
        found.newest = found.newest.max((*epoch, standing));
        found.is_swapping |= *state == State::Swapping;
        let is_copy = state.serves() || matches!(state, State::Frozen(_) | State::Swapping);
        found.copies += u8::from(is_copy);
    }

    /// Returns warnings about the partitions that only a restore of all groups brings back.
    pub fn check(&self) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        for (partition, found) in &self.0 {
            let standing = found.newest.1;
            ensure!(
                found.copies <= 1 && standing != Presence::Absent,
                "partition '{partition}' would be restored in {}, because it moved at that time \
                 and the groups' clocks differ; choose another time",
                if found.copies > 1 {
                    "two groups"
                } else {
                    "no group"
                }
            );
            let is_paused = found.is_swapping || (standing == Presence::Held && found.copies == 0);
            if is_paused && warnings.len() < MAX_WARNINGS {
                warnings.push(format!(
                    "partition '{partition}' was being moved or restored, so it cannot be rolled \
                     back to this snapshot; restore all groups as a new cluster instead"
                ));
            }
        }
        Ok(warnings)
    }
}

#[cfg(test)]
mod tests {
    use flower_api::{GroupId, Revision};
    use flower_engine::partition::Floor;

    use super::*;

    #[test]
    fn only_states_of_a_move_with_one_complete_copy_pass() {
        let floor = Floor {
            batches: 1,
            revision: Revision(1),
            stamp_ms: 0,
            trimmed_ms: None,
            rollout: 0,
        };
        let to = GroupId(1);
        let sources = [
            (1, State::Active(None)),
            (2, State::Outgoing(to)),
            (2, State::Frozen(to)),
            (2, State::Committed(to, floor)),
            (2, State::Elsewhere),
        ];
        let destinations = [(2, State::Incoming(1)), (2, State::Active(None))];
        let expected = [
            ["no group", "two groups"],
            ["ok", "two groups"],
            ["ok", "two groups"],
            ["warning", "ok"],
            ["no group", "ok"],
        ];
        for (source, row) in sources.iter().zip(expected) {
            for (destination, expected) in destinations.iter().zip(row) {
                let mut placement = Placement::default();
                for (epoch, state) in [source.clone(), destination.clone()] {
                    let tenancy = Tenancy {
                        epoch,
                        revision: Revision(1),
                        state,
                    };
                    placement.add(Partition::new("acme").unwrap(), &tenancy);
                }
                let found = match placement.check() {
                    Ok(warnings) if warnings.is_empty() => "ok".to_owned(),
                    Ok(_) => "warning".to_owned(),
                    Err(error) => error.to_string(),
                };
                assert!(
                    found.contains(expected),
                    "{source:?} {destination:?}: {found}"
                );
            }
        }
    }
}
