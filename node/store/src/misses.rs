//! What a thread does when a page of the state file is in no cache.
//!
//! redb has only blocking reads. To keep many in flight, a lookup that misses requests its page and
//! unwinds to [`damage::contain`], which returns an error that is no damage. The lookup is repeated
//! once the page has arrived. Prefetching does that with many keys, and a worker with many calls.

use std::{
    cell::{Cell, RefCell},
    io,
    ops::Range,
    panic::resume_unwind,
    sync::Arc,
    time::{Duration, Instant},
};

use redb::StorageBackend;
use smallvec::SmallVec;

use crate::{
    damage,
    disk::cache::{Cached, FileCache},
};

/// The payload of a lookup that unwinds instead of waiting.
pub(crate) struct Abandoned;

/// How a lookup treats the pages that redb does not have in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Reads them, and waits if necessary.
    Read,
    /// Waits only for the page at this offset. It requests any other that is missing, and ends.
    Request { awaited: Option<u64> },
    /// Ends at the first one, without any I/O.
    Locate,
}

/// The scheduler of a call, which decides how the call waits for the disk.
pub trait Scheduler {
    /// The call has missed a page. Returns whether it waits now; if `can_defer`, it need not.
    /// `is_quick` tells that recent reads took less time than repeating a call would.
    fn begin_wait(&self, can_defer: bool, is_quick: bool) -> bool;
    /// The page has arrived.
    fn end_wait(&self);
    /// The call has waited, on a file system that could not tell in advance.
    fn add_wait(&self, time: Duration);
}

/// The reads for which a deferred call waits. They are in progress.
#[derive(Default)]
pub struct PendingRead(SmallVec<Request, 2>);

struct Request {
    cache: Arc<dyn FileCache>,
    bytes: Range<u64>,
    /// Only for the statistics of waits.
    made: Instant,
}

impl PendingRead {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn is_quick(&self) -> bool {
        self.0.iter().all(|request| request.cache.is_quick())
    }

    fn start(&mut self, cache: &Arc<dyn FileCache>, bytes: Range<u64>) {
        cache.request(bytes.clone());
        self.0.push(Request {
            cache: cache.clone(),
            bytes,
            made: Instant::now(),
        });
    }

    /// Blocks until they have ended. Only the repeated call reports an error.
    pub fn wait(self) {
        for request in self.0 {
            request.cache.wait(request.bytes, request.made);
        }
    }
}

/// A read that has been tried without waiting.
pub(crate) enum Read<'a> {
    Done,
    Requested(&'a dyn FileCache, u64, &'a mut [u8]),
    Untried(&'a dyn StorageBackend, u64, &'a mut [u8]),
}

impl<'a> Read<'a> {
    pub fn start(
        file: &'a dyn StorageBackend,
        cache: Option<&'a Arc<dyn FileCache>>,
        offset: u64,
        out: &'a mut [u8],
        pending: &mut PendingRead,
    ) -> Self {
        match cache.map(|cache| (cache, cache.try_read(offset, out))) {
            Some((_, Cached::Hit)) => Self::Done,
            Some((cache, Cached::Miss)) => {
                pending.start(cache, offset..offset + out.len() as u64);
                Self::Requested(&**cache, offset, out)
            }
            _ => Self::Untried(file, offset, out),
        }
    }

    pub fn finish(self) -> io::Result<()> {
        match self {
            Self::Done => Ok(()),
            Self::Requested(cache, offset, out) => cache.read(offset, out),
            Self::Untried(file, offset, out) => Ok(file.read(offset, out)?),
        }
    }
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::Read) };
    /// The page at which the last lookup of another mode ended.
    static ENDED_AT: Cell<Option<Range<u64>>> = const { Cell::new(None) };
    /// The offset of the last page that was waited for, until a scan takes it.
    static WAITED_FOR: Cell<Option<u64>> = const { Cell::new(None) };
    /// Whether the current call has missed any page.
    static IS_COLD: Cell<bool> = const { Cell::new(false) };
    static SCHEDULER: RefCell<Option<Arc<dyn Scheduler>>> = const { RefCell::new(None) };
    static CAN_DEFER: Cell<bool> = const { Cell::new(false) };
    static DEFERRED: RefCell<Option<PendingRead>> = const { RefCell::new(None) };
}

/// Reports this thread's waits to a scheduler, until it is finished or dropped.
pub struct Scheduled(());

impl Scheduled {
    /// Begins a call. One that has been deferred before prefetches from its start.
    pub fn begin(scheduler: Arc<dyn Scheduler>, was_deferred: bool) -> Self {
        SCHEDULER.set(Some(scheduler));
        IS_COLD.set(was_deferred);
        WAITED_FOR.set(None);
        Self(())
    }

    /// Ends the call, and returns its reads if it was deferred.
    pub fn finish(self) -> Option<PendingRead> {
        DEFERRED.take()
    }
}

impl Drop for Scheduled {
    fn drop(&mut self) {
        SCHEDULER.set(None);
        DEFERRED.set(None);
        CAN_DEFER.set(false);
        IS_COLD.set(false);
    }
}

/// Runs the part of a call that only reads, and can be repeated. If the scheduler defers it, its
/// reads fail from then on, and whatever it makes of that is dropped.
pub fn deferrable<T>(read: impl FnOnce() -> T) -> Option<T> {
    CAN_DEFER.set(true);
    let result = read();
    CAN_DEFER.set(false);
    (!is_deferred()).then_some(result)
}

pub(crate) fn is_deferred() -> bool {
    DEFERRED.with_borrow(Option::is_some)
}

pub(crate) fn is_cold() -> bool {
    IS_COLD.get()
}

#[inline]
pub(crate) fn take_waited_for() -> Option<u64> {
    WAITED_FOR.take()
}

/// Runs a lookup for its side effects alone, and returns the page at which it ended early. Any
/// damage is left for the real read to find.
pub(crate) fn probe(
    mode: Mode,
    lookup: impl FnOnce() -> Result<(), redb::Error>,
) -> Option<Range<u64>> {
    let outer = MODE.replace(mode);
    let _ = damage::contain(lookup);
    MODE.set(outer);
    ENDED_AT.take()
}

/// Whether a read on this thread may unwind.
pub(crate) fn can_abandon() -> bool {
    damage::is_contained() && !std::thread::panicking()
}

/// Precedes each read of a page that may be abandoned.
pub(crate) fn before_read(page: &Range<u64>) {
    if MODE.get() == Mode::Locate {
        end_at(page);
    }
}

/// Handles a page that has been requested: runs `wait`, or unwinds.
pub(crate) fn on_miss<T>(page: &Range<u64>, pending: PendingRead, wait: impl FnOnce() -> T) -> T {
    IS_COLD.set(true);
    if matches!(MODE.get(), Mode::Request { awaited } if awaited != Some(page.start)) {
        end_at(page);
    }
    let scheduler = SCHEDULER.with_borrow(Clone::clone);
    let can_defer = CAN_DEFER.get();
    let waits = match &scheduler {
        _ if can_defer && is_deferred() => false,
        Some(scheduler) => scheduler.begin_wait(can_defer, pending.is_quick()),
        None => true,
    };
    if can_defer && !waits {
        DEFERRED.with_borrow_mut(|deferred| _ = deferred.get_or_insert(pending));
        resume_unwind(Box::new(Abandoned));
    }
    let result = wait();
    WAITED_FOR.set(Some(page.start));
    scheduler.inspect(|scheduler| scheduler.end_wait());
    result
}

/// Records an ordinary read that turned out to wait for the disk.
pub(crate) fn after_slow_read(offset: u64, time: Duration) {
    IS_COLD.set(true);
    WAITED_FOR.set(Some(offset));
    SCHEDULER.with_borrow(|scheduler| scheduler.iter().for_each(|it| it.add_wait(time)));
}

/// Whether this thread runs a call, which only reads.
pub(crate) fn is_in_call() -> bool {
    SCHEDULER.with_borrow(Option::is_some)
}

fn end_at(page: &Range<u64>) -> ! {
    ENDED_AT.set(Some(page.clone()));
    resume_unwind(Box::new(Abandoned))
}
