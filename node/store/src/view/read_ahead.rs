//! Requests the leaves that lie ahead of a scan which waits for the disk. The kernel's readahead
//! cannot, because updates scatter a table's leaves over the file.
//!
//! The window doubles with each wait, so a short scan reads little that it does not need. Exports,
//! backups, backfills, scrubs and moves scan in steps, and each step continues with the last window.

use std::{
    cell::RefCell,
    cmp::Ordering,
    collections::VecDeque,
    ops::{Bound, Range, RangeBounds},
};

use flower_engine::{Direction, Space};
use parking_lot::Mutex;
use redb::{ReadTransaction, ReadableTable, TableDefinition, TableHandle, TypeName};

use super::prefetch::IN_FLIGHT;
use crate::{
    misses::{self, Mode},
    pages::PageFile,
    tables,
};

/// The first and the largest window, in bytes of leaves.
const FIRST_WINDOW: u64 = 8 << 10;
const MAX_WINDOW: u64 = 512 << 10;
/// Leaves that are this close are read as one: a network volume limits requests before bytes.
const MAX_GAP: u64 = 32 << 10;
/// A leaf that redb has in memory takes one lookup for each of its entries.
const MAX_LOOKUPS: usize = 512;
/// The number of scans whose windows are remembered.
const STREAMS: usize = 16;

type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// The last read-ahead of a scan.
struct Stream {
    space: Space,
    direction: Direction,
    /// The lowest and the highest key that it covers.
    keys: [Vec<u8>; 2],
    window: u64,
    requested: Vec<Range<u64>>,
}

/// The scans of one file that have recently waited, the oldest first.
#[derive(Default)]
pub(crate) struct Streams(Mutex<VecDeque<Stream>>);

/// The read-ahead of one scan.
pub(super) struct ReadAhead<'a> {
    pub txn: &'a ReadTransaction,
    pub pages: Option<&'a PageFile>,
    pub space: Space,
    pub bounds: Bounds<'a>,
    pub direction: Direction,
    /// A wait on the way to the first record is that of any lookup.
    pub has_begun: bool,
}

impl ReadAhead<'_> {
    /// Called for each key that the scan reaches.
    #[inline]
    pub fn reach(&mut self, key: &[u8]) {
        let has_begun = std::mem::replace(&mut self.has_begun, true);
        if let Some(offset) = misses::take_waited_for()
            && let Some(pages) = self.pages.filter(|_| has_begun)
        {
            self.after_wait(pages, key, offset);
        }
    }

    #[cold]
    fn after_wait(&self, pages: &PageFile, key: &[u8], offset: u64) {
        let window = {
            let mut streams = pages.streams.0.lock();
            let found = streams.iter().rposition(|old| self.continues(old, key));
            let is_requested = |old: &Stream| old.requested.iter().any(|run| run.contains(&offset));
            if found.is_some_and(|at| is_requested(&streams[at])) {
                return;
            }
            let old = found.and_then(|at| streams.remove(at));
            old.map_or(FIRST_WINDOW, |old| MAX_WINDOW.min(2 * old.window))
        };
        let (requested, end) = self.locate(key, window);
        requested.iter().for_each(|run| pages.request(run.clone()));
        let mut keys = [key.to_vec(), end];
        keys.sort();
        let mut streams = pages.streams.0.lock();
        if streams.len() == STREAMS {
            streams.pop_front();
        }
        streams.push_back(Stream {
            space: self.space,
            direction: self.direction,
            keys,
            window,
            requested,
        });
    }

    /// Whether this scan has passed through the stream's keys on its way to `key`.
    fn continues(&self, stream: &Stream, key: &[u8]) -> bool {
        let [low, high] = stream.keys.each_ref().map(Vec::as_slice);
        let overlaps = match self.direction {
            Direction::Forward => low <= key && is_within((self.bounds.0, Bound::Unbounded), high),
            Direction::Backward => key <= high && is_within((Bound::Unbounded, self.bounds.1), low),
        };
        overlaps && (stream.space, stream.direction) == (self.space, self.direction)
    }

    /// The places in the file of the pages that follow `key`, and the key up to which they reach.
    fn locate(&self, key: &[u8], window: u64) -> (Vec<Range<u64>>, Vec<u8>) {
        let (mut runs, mut bytes, mut key) = (Vec::new(), 0, key.to_vec());
        let stored = tables::of_space(self.space);
        let definition = TableDefinition::<Observed, &[u8]>::new(stored.name());
        let mut table = None;
        misses::probe(Mode::Read, || {
            table = Some(self.txn.open_table(definition)?);
            Ok(())
        });
        for _ in 0..MAX_LOOKUPS {
            let Some(table) = table.as_ref().filter(|_| is_within(self.bounds, &key)) else {
                break;
            };
            NEIGHBOUR.set(Some(Neighbour::of(&key, self.direction)));
            let page = misses::probe(Mode::Locate, || Ok(table.get(&key[..]).map(drop)?));
            if let Some(page) = page {
                bytes += page.end - page.start;
                add_to_runs(&mut runs, page);
            }
            let Some(next) = NEIGHBOUR.take().and_then(Neighbour::next_key) else {
                break;
            };
            key = next;
            if bytes >= window || runs.len() >= IN_FLIGHT {
                break;
            }
        }
        (runs, key)
    }
}

fn is_within(bounds: Bounds<'_>, key: &[u8]) -> bool {
    RangeBounds::<[u8]>::contains(&bounds, key)
}

/// Adds a page, and joins the runs that it comes close to.
fn add_to_runs(runs: &mut Vec<Range<u64>>, mut new: Range<u64>) {
    runs.retain(|run| {
        let is_close = run.start <= new.end + MAX_GAP && new.start <= run.end + MAX_GAP;
        if is_close {
            new = new.start.min(run.start)..new.end.max(run.end);
        }
        !is_close
    });
    runs.push(new);
}

/// The nearest key in one direction that a lookup has compared with its own. If the lookup ends
/// before a page, that is the border between this page and the next.
struct Neighbour {
    key: Vec<u8>,
    direction: Direction,
    nearest: Option<Vec<u8>>,
}

thread_local! {
    static NEIGHBOUR: RefCell<Option<Neighbour>> = const { RefCell::new(None) };
}

impl Neighbour {
    fn of(key: &[u8], direction: Direction) -> Self {
        Self {
            key: key.to_vec(),
            direction,
            nearest: None,
        }
    }

    fn consider(&mut self, other: &[u8]) {
        let beyond = match self.direction {
            Direction::Forward => Ordering::Greater,
            Direction::Backward => Ordering::Less,
        };
        let is_nearer =
            (self.nearest.as_deref()).is_none_or(|nearest| nearest.cmp(other) == beyond);
        if is_nearer && other.cmp(&self.key) == beyond {
            other.clone_into(self.nearest.get_or_insert_default());
        }
    }

    /// A key on the other side of the border, which itself belongs to the lower page.
    fn next_key(self) -> Option<Vec<u8>> {
        let mut key = self.nearest?;
        key.extend((self.direction == Direction::Forward).then_some(0));
        Some(key)
    }
}

/// The tables' key type, with comparisons that report to [`NEIGHBOUR`]. This finds the borders of
/// leaves without reading them, and without knowing the layout of redb's pages.
#[derive(Debug)]
struct Observed;

impl redb::Value for Observed {
    type SelfType<'a> = &'a [u8];
    type AsBytes<'a> = &'a [u8];

    fn fixed_width() -> Option<usize> {
        None
    }

    fn from_bytes<'a>(data: &'a [u8]) -> &'a [u8]
    where
        Self: 'a,
    {
        data
    }

    fn as_bytes<'a, 'b: 'a>(value: &'a &'b [u8]) -> &'a [u8]
    where
        Self: 'b,
    {
        value
    }

    fn type_name() -> TypeName {
        <&[u8]>::type_name()
    }
}

impl redb::Key for Observed {
    fn compare(left: &[u8], right: &[u8]) -> Ordering {
        NEIGHBOUR.with_borrow_mut(|neighbour| {
            if let Some(neighbour) = neighbour {
                neighbour.consider(left);
                neighbour.consider(right);
            }
        });
        // An exact match would end the search before it has passed the next border.
        left.cmp(right).then(Ordering::Less)
    }
}
