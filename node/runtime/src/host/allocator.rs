//! The global allocator of `flower`.

use std::{
    alloc::{GlobalAlloc, Layout},
    cell::Cell,
    ffi::{c_int, c_long},
    sync::atomic::{AtomicIsize, Ordering::Relaxed},
};

pub use mimalloc::MiMalloc as Allocator;

/// A thread publishes its allocations once they add up to this much, either way.
const BATCH_BYTES: usize = 64 << 10;
/// `mi_option_purge_delay`.
const PURGE_DELAY: c_int = 15;
/// With no delay, each large call faults its pages in again, which costs a fifth more CPU time.
const PURGE_DELAY_MS: c_long = 10;
/// `mi_option_arena_purge_mult`, a factor for the delay.
const PURGE_FACTOR: c_int = 24;

unsafe extern "C" {
    safe fn mi_collect(force: bool);
    fn mi_option_set_default(option: c_int, value: c_long);
}

static LIVE_BYTES: AtomicIsize = AtomicIsize::new(0);

/// A thread's part of the live bytes that is not in [`LIVE_BYTES`] yet.
struct Unpublished(Cell<isize>);

impl Drop for Unpublished {
    fn drop(&mut self) {
        LIVE_BYTES.fetch_add(self.0.get(), Relaxed);
    }
}

thread_local! {
    static UNPUBLISHED: Unpublished = const { Unpublished(Cell::new(0)) };
}

#[inline]
fn count(change: isize) {
    let due = UNPUBLISHED.try_with(|Unpublished(bytes)| {
        bytes.set(bytes.get() + change);
        (bytes.get().unsigned_abs() >= BATCH_BYTES).then(|| bytes.take())
    });
    if let Some(bytes) = due.unwrap_or(Some(change)) {
        LIVE_BYTES.fetch_add(bytes, Relaxed);
    }
}

/// Counts an allocation if it has succeeded.
#[inline]
fn counted(block: *mut u8, change: isize) -> *mut u8 {
    if !block.is_null() {
        count(change);
    }
    block
}

/// The size of all live allocations; `None` unless [`Metered`] is the global allocator.
pub(super) fn live_bytes() -> Option<u64> {
    let bytes = LIVE_BYTES.load(Relaxed);
    (bytes > 0).then_some(bytes as u64)
}

pub(super) fn collect() {
    mi_collect(true);
}

/// mimalloc, with a count of the live bytes.
pub struct Metered;

/// Makes the allocator return free pages promptly, unless `MIMALLOC_PURGE_DELAY` is set.
///
/// # Safety
/// No other thread is running.
pub unsafe fn purge_eagerly() {
    // SAFETY: by the contract, nothing reads the options meanwhile.
    unsafe {
        mi_option_set_default(PURGE_DELAY, PURGE_DELAY_MS);
        mi_option_set_default(PURGE_FACTOR, 1);
    }
}

// SAFETY: every method passes its arguments on unchanged, under the caller's own contract. Counting
// neither allocates nor panics.
unsafe impl GlobalAlloc for Metered {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see above.
        counted(unsafe { Allocator.alloc(layout) }, layout.size() as isize)
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see above.
        let block = unsafe { Allocator.alloc_zeroed(layout) };
        counted(block, layout.size() as isize)
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: see above.
        let block = unsafe { Allocator.realloc(block, layout, size) };
        counted(block, size as isize - layout.size() as isize)
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        // SAFETY: see above.
        unsafe { Allocator.dealloc(block, layout) }
    }
}
