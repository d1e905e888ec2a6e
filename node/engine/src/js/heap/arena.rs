//! The allocator for the blocks of a bundle that is loading. It packs them into one range of
//! addresses, so that they can be saved and restored by the page.

use std::{alloc::Layout, cell::Cell, ptr};

use dlmalloc::{Allocator, Dlmalloc};

use super::mapping::{Mapping, PAGE, WRITABLE};

pub(super) struct Arena(Dlmalloc<Reserve>);

/// Hands out a reserved range from its start, and never takes any of it back.
struct Reserve {
    next: Cell<usize>,
    end: usize,
}

impl Arena {
    /// # Safety
    /// Nothing else uses `range`, and it outlives this value and its blocks.
    pub unsafe fn new(range: &Mapping) -> Self {
        let start = range.base.expose_provenance();
        Self(Dlmalloc::new_with_allocator(Reserve {
            next: Cell::new(start),
            end: start + range.bytes,
        }))
    }

    /// Null if the range is used up.
    pub fn allocate(&mut self, layout: Layout, zeroed: bool) -> *mut u8 {
        // SAFETY: a layout's alignment is a power of two.
        unsafe {
            match zeroed {
                true => self.0.calloc(layout.size(), layout.align()),
                false => self.0.malloc(layout.size(), layout.align()),
            }
        }
    }

    /// # Safety
    /// `block` came from this arena with `layout`.
    pub unsafe fn resize(&mut self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: by the contract.
        unsafe { self.0.realloc(block, layout.size(), layout.align(), size) }
    }

    /// # Safety
    /// As for [`Self::resize`], and nothing uses the block any more.
    pub unsafe fn free(&mut self, block: *mut u8, layout: Layout) {
        // SAFETY: by the contract.
        unsafe { self.0.free(block, layout.size(), layout.align()) }
    }
}

// SAFETY: each part of the range is handed out once, as writable zeros.
unsafe impl Allocator for Reserve {
    fn alloc(&self, size: usize) -> (*mut u8, usize, u32) {
        let (start, size) = (self.next.get(), size.next_multiple_of(*PAGE));
        let part = ptr::with_exposed_provenance_mut::<u8>(start);
        // SAFETY: the part lies within the reserved range.
        if size > self.end - start || unsafe { libc::mprotect(part.cast(), size, WRITABLE) } != 0 {
            return (ptr::null_mut(), 0, 0);
        }
        self.next.set(start + size);
        (part, size, 0)
    }

    fn remap(&self, _: *mut u8, _: usize, _: usize, _: bool) -> *mut u8 {
        ptr::null_mut()
    }

    fn free_part(&self, _: *mut u8, _: usize, _: usize) -> bool {
        false
    }

    fn free(&self, _: *mut u8, _: usize) -> bool {
        false
    }

    fn can_release_part(&self, _: u32) -> bool {
        false
    }

    fn allocates_zeros(&self) -> bool {
        true
    }

    fn page_size(&self) -> usize {
        *PAGE
    }
}
