//! An allocation counter for performance budgets. Not part of release builds.

use std::{
    alloc::{GlobalAlloc, Layout},
    sync::atomic::{AtomicU64, Ordering},
};

static COUNT: AtomicU64 = AtomicU64::new(0);

/// Wraps an allocator and counts its allocations.
pub struct Counting<A>(pub A);

// SAFETY: every method passes its arguments on to the wrapped allocator unchanged.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Counting<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        COUNT.fetch_add(1, Ordering::Relaxed);
        // SAFETY: the caller upholds the same contract.
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        COUNT.fetch_add(1, Ordering::Relaxed);
        // SAFETY: the caller upholds the same contract.
        unsafe { self.0.realloc(block, layout, size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds the same contract.
        unsafe { self.0.dealloc(block, layout) }
    }
}

/// The counter in the Prometheus text format; empty unless [`Counting`] is the global allocator.
pub fn metric() -> String {
    match COUNT.load(Ordering::Relaxed) {
        0 => String::new(),
        count => format!(
            "# HELP flower_allocations_total Heap allocations.\n\
             # TYPE flower_allocations_total counter\nflower_allocations_total {count}\n"
        ),
    }
}
