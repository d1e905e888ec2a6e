//! Counts the memory files of saved heaps. The kernel's resident set counts their pages once for each
//! mapping, and its exact figures take a walk of all page tables.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

static BYTES: AtomicUsize = AtomicUsize::new(0);

/// The shared memory of all saved JavaScript heaps in this process.
pub fn shared_heap_bytes() -> u64 {
    BYTES.load(Relaxed) as u64
}

/// Counts a file until it is dropped.
pub(super) struct SharedMemory(usize);

impl SharedMemory {
    pub fn new(bytes: usize) -> Self {
        BYTES.fetch_add(bytes, Relaxed);
        Self(bytes)
    }
}

impl Drop for SharedMemory {
    fn drop(&mut self) {
        BYTES.fetch_sub(self.0, Relaxed);
    }
}
