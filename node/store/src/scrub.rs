//! The scrub: reads every record in steps, and compares their totals with those kept by commits.
//!
//! It holds no view between steps, so it pins no pages. Commits add their changes to the records
//! that it has read, and later steps find the others.

use std::{ops::Bound, sync::Arc};

use flower_engine::{Direction, Space, View, ViewError, Write};

use crate::{
    backend::{OpenFile, Uncached},
    damage,
    error::Fatal,
    view::{StateView, Totals},
};

/// Bytes of records that one step reads.
const STEP_BYTES: usize = 128 << 10;

/// The result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScrubProgress {
    /// The scrub has read this percentage of the state.
    Running(u8),
    /// The scrub is complete and found no damage.
    Passed,
    /// See [`StateView::damage`].
    Damaged,
}

/// A scrub in progress.
pub(crate) struct Scrub {
    /// The first key that has not been read; `None` once all have.
    next: Option<(Space, Vec<u8>)>,
    /// The totals of the committed records before it.
    totals: Totals,
    /// A reader of the checkpoint with this number, if one could be opened.
    uncached: Option<(u64, Option<Uncached>)>,
}

impl Scrub {
    fn new() -> Self {
        Self {
            next: Some((Space::ALL[0], Vec::new())),
            totals: Totals::default(),
            uncached: None,
        }
    }

    /// Whether the record's place has been read.
    pub fn has_read(&self, Write { space, key, .. }: &Write) -> bool {
        (self.next.as_ref()).is_none_or(|(at, next)| (*space, &key[..]) < (*at, &next[..]))
    }

    /// Accounts for writes to such records, which changed the state's totals in this way.
    pub fn adjust(&mut self, before: &Totals, after: &Totals) {
        let totals = &mut self.totals;
        totals.checksum ^= before.checksum ^ after.checksum;
        for at in 0..Space::ALL.len() {
            totals.records[at] =
                (totals.records[at] + after.records[at]).saturating_sub(before.records[at]);
            totals.bytes[at] =
                (totals.bytes[at] + after.bytes[at]).saturating_sub(before.bytes[at]);
        }
    }

    /// Reads further records. Without page checksums, only a lookup shows a wrong key in an inner
    /// node of the tree.
    fn read(&mut self, committed: &dyn View, look_up: bool) -> Result<(), ViewError> {
        let mut read = 0;
        while read < STEP_BYTES
            && let Some((space, from)) = self.next.take()
        {
            self.next = Space::from_number(space as u8 + 1).map(|next| (next, Vec::new()));
            let mut keys = Vec::new();
            let (start, end) = (Bound::Included(&from[..]), Bound::Unbounded);
            committed.scan(space, start, end, Direction::Forward, &mut |key, value| {
                keys.push(key.to_vec());
                if read >= STEP_BYTES {
                    self.next = Some((space, key.to_vec()));
                    return false;
                }
                read += 1 + key.len() + value.len();
                self.totals.add(space, key, value);
                true
            })?;
            let fail = |why: &str| Err(damage::view_error(&format!("table {space}: {why}")));
            if keys.first().is_some_and(|first| *first < from) || !keys.is_sorted_by(|a, b| a < b) {
                return fail("its keys are out of order");
            }
            for key in keys.iter().filter(|_| look_up) {
                if committed.get(space, key)?.is_none() {
                    return fail("a record cannot be found by its key");
                }
            }
        }
        Ok(())
    }
}

/// One step, from [`State::scrub_step`](crate::State::scrub_step). Run it before any commit is
/// written, checkpoint begins or snapshot is installed.
pub struct ScrubStep {
    pub(crate) open: Arc<OpenFile>,
    pub(crate) view: Arc<StateView>,
    /// The number of the last checkpoint, if that holds all commits.
    pub(crate) checkpoint: Option<u64>,
}

impl ScrubStep {
    /// Reads a further part of the state, of bounded size. `restart` begins a new scrub.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn run(&self, restart: bool) -> Result<ScrubProgress, Fatal> {
        let mut slot = self.open.scrub.lock();
        let mut scrub = slot.take().filter(|_| !restart).unwrap_or_else(Scrub::new);
        let expected = self.view.committed_totals();
        match self.read(&mut scrub) {
            Err(error) => match damage::reason(&error) {
                Some(why) => self.open.damage.record(why),
                None => return Err(Fatal::with(crate::FileName::State, "a scrub", error)),
            },
            Ok(()) if scrub.next.is_some() => {
                let percent = 100 * scrub.totals.stored_bytes() / expected.stored_bytes().max(1);
                *slot = Some(scrub);
                return Ok(ScrubProgress::Running(percent.min(99) as u8));
            }
            Ok(()) if scrub.totals != *expected => self.open.damage.record(damage::WRONG_TOTALS),
            Ok(()) => {}
        }
        Ok(match self.open.damage.get() {
            Some(_) => ScrubProgress::Damaged,
            None => ScrubProgress::Passed,
        })
    }

    /// Reads from the file where possible: the page cache would hide damage, and fill up.
    fn read(&self, scrub: &mut Scrub) -> Result<(), ViewError> {
        let current = |(number, _): &(u64, _)| Some(*number) == self.checkpoint;
        let uncached = (scrub.uncached.take().filter(current))
            .or_else(|| Some((self.checkpoint?, self.open.uncached())));
        let source: &dyn View = match &uncached {
            Some((_, Some(uncached))) => uncached.view(),
            _ => self.view.committed(),
        };
        let read = scrub.read(source, !self.view.has_checksums());
        scrub.uncached = uncached;
        read
    }
}
