//! The heap of a freshly loaded bundle, from which the whole runtime can be restored in place.
//!
//! QuickJS keeps all of its state in its blocks, the runtime's own structure included. Those that
//! exist after loading are never moved or freed, so restoring their pages and freeing all later
//! blocks makes every pointer in them valid again.

use std::{alloc, iter, ptr};

use super::{
    ALIGN, Blocks, Header,
    mapping::PAGE,
    pages::{Difference, SavedPages},
};

/// How far a heap that may be short of memory grows between two looks at its written pages.
const LOOK_EVERY: u64 = 256 << 10;

/// A heap that was set aside: how it differs from the snapshot, and the blocks allocated since.
pub(in crate::js) struct Suspended {
    difference: Difference,
    first: *mut Header,
    /// The size of those blocks, once the meter no longer counts them.
    allocated: usize,
    retired: usize,
}

impl Suspended {
    pub fn bytes(&self) -> usize {
        self.difference.bytes() + self.allocated
    }
}

impl Drop for Suspended {
    fn drop(&mut self) {
        for block in list(self.first) {
            // SAFETY: this value owns the blocks, which came from the global allocator.
            unsafe {
                let layout = alloc::Layout::from_size_align_unchecked((*block).whole, ALIGN);
                alloc::dealloc(block.cast(), layout);
            }
        }
    }
}

/// The blocks of a list. The caller may free the one that it was last given.
fn list(mut next: *mut Header) -> impl Iterator<Item = *mut Header> {
    iter::from_fn(move || {
        let block = next;
        // SAFETY: by a list's invariant, a link is null or points to a live block.
        next = unsafe { block.as_ref() }?.next;
        Some(block)
    })
}

impl Blocks {
    /// Ends the loading, and saves the heap unless that would exceed its limit.
    pub fn take_snapshot(&self) {
        let range = self.range.borrow();
        // SAFETY: the blocks are live.
        let blocks = || list(self.first.get()).map(|block| (block.addr(), unsafe { &*block }));
        let is_packed = blocks().all(|(_, header)| header.in_arena);
        let Some(range) = range
            .as_ref()
            .filter(|_| is_packed && self.arena.borrow().is_some())
        else {
            return;
        };
        let mut used: Vec<usize> = blocks()
            .map(|(address, header)| (address - range.base.addr(), header.whole))
            .flat_map(|(start, bytes)| start / *PAGE..(start + bytes).div_ceil(*PAGE))
            .collect();
        used.sort_unstable();
        used.dedup();
        self.saved
            .set(blocks().map(|(_, header)| header.whole).sum());
        self.first.set(ptr::null_mut());
        self.arena.take();
        // SAFETY: the pages are those of all live blocks, and the arena allocates no others. The
        // range is released after the snapshot, and this type stays on its thread.
        let pages = unsafe { SavedPages::new(range, used) };
        self.snapshot.replace(pages.ok());
        self.make_room(0);
    }

    /// Keeps the snapshot, if there is one, however large the heap grows.
    pub fn keep_snapshot(&self) {
        self.keeps_snapshot.set(true);
    }

    /// The memory that the snapshot adds to the metered heap, with `written` bytes of copied pages.
    fn overhead(&self, pages: &SavedPages, written: usize) -> usize {
        pages.saved_bytes() + written + self.retired.get() - self.saved.get()
    }

    /// Discards the snapshot if the heap needs its memory to grow by `more` bytes. The two share
    /// one limit. Returns false if the snapshot must stay, and the heap cannot grow.
    pub(super) fn make_room(&self, more: usize) -> bool {
        let mut snapshot = self.snapshot.borrow_mut();
        let Some(pages) = snapshot.as_mut() else {
            return true;
        };
        let fits = |pages: &SavedPages, written| {
            self.meter
                .fits(more.saturating_add(self.overhead(pages, written)))
        };
        if fits(pages, pages.saved_bytes()) {
            return true;
        }
        let heap = self.meter.heap() + more as u64;
        if heap >= self.look_at.get() {
            self.look_at.set(heap + LOOK_EVERY);
            pages.look();
        }
        if fits(pages, pages.written_bytes()) {
            return true;
        }
        if self.keeps_snapshot.get() {
            // A stopped script still gets the memory for its exception.
            return !self.meter.exhaust_heap();
        }
        snapshot.take().into_iter().for_each(SavedPages::discard);
        true
    }

    /// The memory that the snapshot adds to the heap, if there is one.
    pub fn snapshot_bytes(&self) -> Option<u64> {
        let snapshot = self.snapshot.borrow();
        let pages = snapshot.as_ref()?;
        Some(self.overhead(pages, pages.written_bytes()) as u64)
    }

    /// The size of the heap when it was saved.
    pub fn loaded_bytes(&self) -> u64 {
        self.saved.get() as u64
    }

    /// Frees the newer blocks and overwrites the others; false if there is no snapshot.
    /// No finalizer runs.
    ///
    /// # Safety
    /// No script goes on in the heap's present state. Everything outside the heap that is still used
    /// and refers into it, or that it owns, is as it was when the snapshot was taken.
    pub unsafe fn restore_snapshot(&self) -> bool {
        let Some(pages) = &mut *self.snapshot.borrow_mut() else {
            return false;
        };
        for block in list(self.first.get()) {
            // SAFETY: the block is live, and nothing in the snapshot refers to it.
            unsafe { self.free(block) };
        }
        self.meter.allocated(self.retired.take());
        self.look_at.set(self.meter.heap() + LOOK_EVERY);
        // Half of the free memory is left to the next call.
        let free = (self.meter.heap_limit() as usize).saturating_sub(pages.saved_bytes());
        // SAFETY: by the contract.
        unsafe { pages.restore(free / 2) };
        true
    }

    /// Sets the heap's state aside and restores the snapshot. The state's memory still counts toward
    /// the heap limit. Returns `None` without a snapshot.
    ///
    /// # Safety
    /// As for [`Self::restore_snapshot`].
    pub unsafe fn set_aside(&self) -> Option<Suspended> {
        let difference = self.snapshot.borrow_mut().as_mut()?.difference();
        self.meter.allocated(difference.bytes());
        let state = Suspended {
            difference,
            first: self.first.replace(ptr::null_mut()),
            allocated: 0,
            retired: self.retired.get(),
        };
        // SAFETY: by the contract.
        unsafe { self.restore_snapshot() }.then_some(state)
    }

    /// Replaces the heap's state with one that was set aside; false if the snapshot is gone.
    ///
    /// # Safety
    /// As for [`Self::restore_snapshot`], and `state` came from this heap.
    pub unsafe fn put_back(&self, mut state: Suspended) -> bool {
        self.meter.freed(state.difference.bytes());
        // SAFETY: by the contract.
        if !unsafe { self.restore_snapshot() } {
            return false;
        }
        for pages in self.snapshot.borrow().iter() {
            // SAFETY: by the contract, and the heap has just been restored.
            unsafe { pages.apply(&state.difference) };
        }
        self.first.set(std::mem::take(&mut state.first));
        self.retired.set(state.retired);
        self.meter.freed(state.retired);
        true
    }

    /// Like [`Self::set_aside`], but the state's memory no longer counts toward the heap limit.
    ///
    /// # Safety
    /// As for [`Self::restore_snapshot`], and no other state is set aside.
    pub unsafe fn suspend(&self) -> Option<Suspended> {
        let allocated = self.meter.heap() as usize + self.retired.get() - self.saved.get();
        // SAFETY: by the contract.
        let mut state = unsafe { self.set_aside() }?;
        state.allocated = allocated;
        self.meter.freed(state.bytes());
        Some(state)
    }

    /// Like [`Self::put_back`], for a state from [`Self::suspend`].
    ///
    /// # Safety
    /// As for [`Self::put_back`].
    pub unsafe fn resume(&self, state: Suspended) -> bool {
        if self.snapshot.borrow().is_none() {
            return false;
        }
        self.meter.allocated(state.bytes());
        // SAFETY: by the contract.
        unsafe { self.put_back(state) }
    }

    /// Accounts for a saved block that QuickJS has freed. It stays for the next restore.
    pub(super) fn retire(&self, whole: usize) {
        self.meter.freed(whole);
        self.retired.set(self.retired.get() + whole);
    }
}
