//! What a mutation had written at earlier moments: a loop over a range goes on over what was
//! there when it began, whatever is written meanwhile. Without that, a loop that moves rows
//! ahead would meet them again (known as the Halloween problem). Reads no view.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    iter,
    ops::Bound,
};

use bytes::Bytes;

use crate::data::{
    key::Space,
    range::ROW_TAIL,
    view::{self, Direction, PatchBuilder},
};

/// When a loop began, as its transaction counts.
pub(crate) type Moment = u64;

/// The state as it is, all writes included.
pub(crate) const NOW: Moment = Moment::MAX;

/// What a transaction has written under a key: nothing, a deletion, or a value.
type Written<T> = Option<Option<T>>;

/// What had been written under a key before: until which moment, and what; ascending.
type Past = Vec<(Moment, Written<Bytes>)>;

/// The writes that loops must not see undone, while they last.
#[derive(Debug, Default)]
pub(crate) struct Moments {
    last: Moment,
    open: BTreeSet<Moment>,
    past: BTreeMap<(Space, Bytes), Past>,
    bytes: u64,
}

impl Moments {
    /// Begins a moment that can be read until it is closed.
    pub fn open(&mut self) -> Moment {
        self.last += 1;
        self.open.insert(self.last);
        self.last
    }

    /// Ends a moment; one that has ended, or `NOW`, may be ended again.
    pub fn close(&mut self, moment: Moment) {
        self.open.remove(&moment);
        if self.open.is_empty() {
            self.past.clear();
            self.bytes = 0;
        }
    }

    /// Bytes of keys and values that are kept only for loops.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Gives up what no loop can read any more.
    pub fn trim(&mut self) {
        let (open, mut bytes) = (&self.open, 0);
        self.past.retain(|(_, key), known| {
            prune(known, open);
            bytes += size(key, known);
            !known.is_empty()
        });
        self.bytes = bytes;
    }

    /// To be called before each write under `key`: keeps what loops that go on may still read.
    pub fn keep(&mut self, space: Space, key: &[u8], patch: &PatchBuilder) {
        let Some(newest) = self.open.last().copied() else {
            return;
        };
        // Ranges go over rows and entries; they step over the cells beside rows.
        if space != Space::Index && !(space == Space::Data && key.ends_with(ROW_TAIL)) {
            return;
        }
        let known = self.past.entry((space, Bytes::copy_from_slice(key)));
        let known = known.or_default();
        if known.last().is_some_and(|(until, _)| *until >= newest) {
            return;
        }
        let before = size(key, known);
        prune(known, &self.open);
        known.push((
            newest,
            patch.get(space, key).map(|written| written.cloned()),
        ));
        self.bytes = self.bytes + size(key, known) - before;
    }

    /// What had been written under a key at a moment.
    pub fn get<'a>(
        &'a self,
        moment: Moment,
        space: Space,
        key: &[u8],
        patch: &'a PatchBuilder,
    ) -> Written<&'a Bytes> {
        let past = match self.past.is_empty() {
            true => None,
            false => self.past.get(&(space, Bytes::copy_from_slice(key))),
        };
        match past.and_then(|states| at(states, moment)) {
            Some(written) => written,
            None => patch.get(space, key),
        }
    }

    /// What had been written between the bounds at a moment, in the order of a scan. The bounds
    /// must not be the wrong way round.
    pub fn range<'a>(
        &'a self,
        moment: Moment,
        patch: &'a PatchBuilder,
        space: Space,
        (from, to): (Bound<&[u8]>, Bound<&[u8]>),
        direction: Direction,
    ) -> impl Iterator<Item = (&'a [u8], Option<&'a Bytes>)> {
        let past = (!self.past.is_empty()).then(|| self.past.range(view::bounds(space, from, to)));
        let past = ordered(past.into_iter().flatten(), direction);
        let mut past = past
            .map(move |((_, key), states)| (&key[..], at(states, moment)))
            .peekable();
        let now = ordered(patch.range(space, from, to), direction);
        let mut now = now
            .map(|((_, key), value)| (&key[..], value.as_ref()))
            .peekable();
        iter::from_fn(move || {
            loop {
                let order = match (now.peek(), past.peek()) {
                    (None, None) => return None,
                    (Some(_), None) => Ordering::Less,
                    (None, Some(_)) => Ordering::Greater,
                    (Some((a, _)), Some((b, _))) => match direction {
                        Direction::Forward => a.cmp(b),
                        Direction::Backward => b.cmp(a),
                    },
                };
                let is = now.next_if(|_| order.is_le());
                let was = past.next_if(|_| order.is_ge());
                let found = match was {
                    Some((key, Some(written))) => written.map(|value| (key, value)),
                    _ => is,
                };
                if found.is_some() {
                    return found;
                }
            }
        })
    }
}

fn size(key: &[u8], known: &Past) -> u64 {
    let values = known.iter().map(|(_, written)| written.iter().flatten());
    let bytes = values.map(|value| key.len() + value.map(Bytes::len).sum::<usize>());
    bytes.sum::<usize>() as u64
}

/// Leaves out what no open moment reads.
fn prune(known: &mut Past, open: &BTreeSet<Moment>) {
    let mut from = 0;
    known.retain(|(until, _)| {
        let needed = open.range(from + 1..=*until).next().is_some();
        from = *until;
        needed
    });
}

/// What was written at a moment, when something else is now.
fn at(states: &[(Moment, Written<Bytes>)], moment: Moment) -> Option<Written<&Bytes>> {
    let after = states.partition_point(|(until, _)| *until < moment);
    let (_, written) = states.get(after)?;
    Some(written.as_ref().map(Option::as_ref))
}

fn ordered<T>(
    mut all: impl DoubleEndedIterator<Item = T>,
    direction: Direction,
) -> impl Iterator<Item = T> {
    iter::from_fn(move || match direction {
        Direction::Forward => all.next(),
        Direction::Backward => all.next_back(),
    })
}
