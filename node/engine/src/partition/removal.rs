//! The records and steps with which an empty group leaves its cluster.
//!
//! A closed group accepts no partition, so once it is empty it stays so. Its tombstones say which
//! names are deleted and which epochs are used, so group 0 inherits them before it unregisters it.

use flower_api::{GroupId, errors, wire::Problem};

use super::{
    catalog::{self, List, Reservation, State, Tenancy},
    command::Execution,
    lifecycle::busy,
};
use crate::{CallError, Space, View, ViewError, data::partition::Partition};

/// Present while the group accepts no partitions.
const CLOSED: &[u8] = b"#closed";
/// Present in group 0 once a group may have been removed.
const SHRUNK: &[u8] = b"#dropped";
/// In a group that may reuse a removed group's number, the history id of its group 0.
const SPONSOR: &[u8] = b"#joined";
/// The number of the first timeline of the group's archive, if it is not 0.
const FIRST_TIMELINE: &[u8] = b"#first_timeline";
/// Reservations that are read at a time.
const PAGE: usize = 1_000;

/// Whether the group accepts no partitions.
///
/// # Errors
/// If the state cannot be read.
pub fn is_closed(group: &dyn View) -> Result<bool, ViewError> {
    Ok(group.get(Space::Meta, CLOSED)?.is_some())
}

/// Whether this group 0 may have removed a group.
///
/// # Errors
/// If the state cannot be read.
pub fn has_shrunk(group: &dyn View) -> Result<bool, ViewError> {
    Ok(group.get(Space::Meta, SHRUNK)?.is_some())
}

/// The history id of the group 0 that has let this group succeed a removed one.
///
/// # Errors
/// If the state cannot be read.
pub fn sponsor(group: &dyn View) -> Result<Option<String>, ViewError> {
    catalog::read(group, SPONSOR)
}

/// The number of the first timeline of the group's archive. Earlier ones are a removed group's.
///
/// # Errors
/// If the state cannot be read.
pub fn first_timeline(group: &dyn View) -> Result<u32, ViewError> {
    Ok(catalog::read(group, FIRST_TIMELINE)?.unwrap_or(0))
}

/// The error for a partition that is sent to a closed group.
pub fn closed() -> Problem {
    let detail = "the group is being removed and accepts no partitions; choose another group";
    errors::GROUP_CLOSED.problem(detail)
}

impl Execution<'_> {
    pub fn set_closed(&mut self, closed: bool) -> Result<(), ViewError> {
        match (is_closed(self.view)?, closed) {
            (false, true) => self.patch.put(Space::Meta, CLOSED, catalog::encode(&())),
            (true, false) => self.patch.delete(Space::Meta, CLOSED),
            _ => {}
        }
        Ok(())
    }

    pub fn succeed(&mut self, sponsor: &str) -> Result<(), ViewError> {
        self.patch
            .put(Space::Meta, SPONSOR, catalog::encode(&sponsor));
        self.set_closed(false)
    }

    pub(crate) fn set_first_timeline(&mut self, number: u32) {
        self.patch
            .put(Space::Meta, FIRST_TIMELINE, catalog::encode(&number));
    }

    /// Stores the tombstones that are newer than this group's own records.
    pub fn inherit(&mut self, tombstones: &[(Partition, Tenancy)]) -> Result<(), CallError> {
        for (partition, theirs) in tombstones {
            if partition.is_root() || !theirs.state.is_tombstone() {
                return Err(busy(partition, "has not left its group"));
            }
            match partition.tenancy(self.view)? {
                Some(ours) if ours.epoch > theirs.epoch => {}
                Some(ours) if ours.epoch == theirs.epoch && ours.state.serves() => {}
                Some(ours) if !ours.state.is_tombstone() => {
                    return Err(busy(partition, "is being moved"));
                }
                Some(ours) if ours.epoch == theirs.epoch && !is_first_deletion(&ours, theirs) => {}
                _ => List::Tenancies.put(&mut self.patch, partition, theirs),
            }
        }
        Ok(())
    }

    /// Unregisters the groups numbered `count` and above. Their tombstones must have been inherited.
    pub fn shrink(&mut self, count: u32) -> Result<(), ViewError> {
        if !has_shrunk(self.view)? {
            self.patch.put(Space::Meta, SHRUNK, catalog::encode(&()));
        }
        let mut config = self.config()?;
        if config.groups.len() <= count.max(1) as usize {
            return Ok(());
        }
        for removed in config.groups.drain(count.max(1) as usize..) {
            self.enroll(removed.group, None);
        }
        self.release_names(GroupId(count.max(1)))?;
        self.roll_out(config, false)
    }

    /// Frees the names that were reserved in groups from `first` on, but never created there.
    fn release_names(&mut self, first: GroupId) -> Result<(), ViewError> {
        let mut next = Some(String::new());
        while let Some(after) = next {
            let page = List::Reservations.page::<Reservation>(self.view, &after, PAGE)?;
            next = page.last().map(|(partition, _)| partition.to_string());
            for (partition, reserved) in page.iter().filter(|(_, one)| one.group >= first) {
                let ours = partition.tenancy(self.view)?;
                if ours.is_none_or(|ours| ours.epoch < reserved.epoch && ours.state.is_tombstone())
                {
                    List::Tenancies.put(&mut self.patch, partition, &reserved.tombstone());
                }
            }
        }
        Ok(())
    }
}

fn is_first_deletion(ours: &Tenancy, theirs: &Tenancy) -> bool {
    theirs.state == State::Deleted && ours.state != State::Deleted
}

impl Reservation {
    /// The record that ends a reservation which was never used.
    pub fn tombstone(&self) -> Tenancy {
        Tenancy {
            epoch: self.epoch,
            revision: self.above,
            state: State::Deleted,
        }
    }
}

#[cfg(test)]
mod tests {
    use flower_api::{ClusterId, Revision, partitions::GroupAddresses};

    use super::*;
    use crate::{
        data::view::MemoryView,
        partition::{
            Change, Command,
            tests::{CREATE, change, named, run, state},
        },
    };

    fn inherit(group: &mut MemoryView, epoch: u64, state: State) -> bool {
        let revision = Revision(1);
        run(
            group,
            &Command::Inherit(vec![(
                named("a"),
                Tenancy {
                    epoch,
                    revision,
                    state,
                },
            )]),
        )
    }

    #[test]
    fn a_closed_group_takes_no_partition_until_it_is_opened() {
        let mut group = MemoryView::default();
        assert!(run(&mut group, &Command::SetClosed(true)));
        assert!(!change(&mut group, 1, CREATE) && !change(&mut group, 1, Change::Offer));
        assert!(run(&mut group, &Command::Succeed(String::new())));
        assert!(change(&mut group, 1, CREATE));
    }

    #[test]
    fn an_inherited_tombstone_never_hides_a_newer_record() {
        let mut group = MemoryView::default();
        assert!(inherit(&mut group, 2, State::Elsewhere) && inherit(&mut group, 2, State::Deleted));
        assert!(inherit(&mut group, 2, State::Elsewhere) && change(&mut group, 2, Change::Discard));
        assert_eq!(state(&group), State::Deleted);
        assert!(change(&mut group, 3, Change::Offer));
        assert!(
            !inherit(&mut group, 4, State::Deleted),
            "a move is unfinished"
        );
        assert!(change(&mut group, 3, Change::Activate(Default::default())));
        assert!(inherit(&mut group, 2, State::Deleted) && inherit(&mut group, 3, State::Elsewhere));
        assert_eq!(state(&group), State::Active(None));
    }

    #[test]
    fn only_names_that_a_removed_group_never_created_are_released() {
        let mut group = MemoryView::default();
        let addresses = (0..3).map(|group| GroupAddresses {
            group: GroupId(group),
            nodes: Vec::new(),
        });
        assert!(run(
            &mut group,
            &Command::SetGroups(ClusterId("c".into()), addresses.collect())
        ));
        let reserve = |name, group| {
            let reservation = Reservation {
                epoch: 1,
                group: GroupId(group),
                above: Revision(0),
            };
            Command::Reserve(named(name), reservation)
        };
        for (name, number) in [("a", 2), ("unused", 2), ("elsewhere", 1)] {
            assert!(run(&mut group, &reserve(name, number)));
        }
        assert!(inherit(&mut group, 2, State::Elsewhere) && run(&mut group, &Command::Shrink(2)));
        let states = ["a", "unused", "elsewhere"]
            .map(|name| named(name).tenancy(&group).unwrap().map(|one| one.state));
        assert_eq!(states, [Some(State::Elsewhere), Some(State::Deleted), None]);
        assert!(!run(&mut group, &reserve("late", 2)) && run(&mut group, &reserve("late", 1)));
    }
}
