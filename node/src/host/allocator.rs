//! mimalloc behind a small cache in each thread.

mod cache;

use std::{
    alloc::{GlobalAlloc, Layout},
    ffi::c_void,
    ptr,
};

use mimalloc::MiMalloc;

// The crate's adapter always calls the slower aligned variants.
unsafe extern "C" {
    safe fn mi_malloc(size: usize) -> *mut c_void;
    safe fn mi_zalloc(size: usize) -> *mut c_void;
    fn mi_realloc(block: *mut c_void, size: usize) -> *mut c_void;
    fn mi_free(block: *mut c_void);
}

/// The global allocator of `flower`.
pub struct Allocator;

/// Whether any block suits `layout`. Blocks have at least 16 bytes, which mimalloc aligns to 16.
fn is_ordinary(layout: Layout) -> bool {
    layout.align() <= cache::ALIGN
}

// SAFETY: every block comes from mimalloc, with the alignment of its layout. An ordinary block has
// the padded size of its layout, which is the same for all layouts that the cache reuses it for.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if !is_ordinary(layout) {
            // SAFETY: the caller upholds the same contract.
            return unsafe { MiMalloc.alloc(layout) };
        }
        cache::take(layout.size()).unwrap_or_else(|| mi_malloc(cache::padded(layout.size())).cast())
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if !is_ordinary(layout) {
            // SAFETY: the caller upholds the same contract.
            return unsafe { MiMalloc.alloc_zeroed(layout) };
        }
        let Some(block) = cache::take(layout.size()) else {
            return mi_zalloc(cache::padded(layout.size())).cast();
        };
        // SAFETY: the block is ours, and has at least this size.
        unsafe { block.write_bytes(0, layout.size()) };
        block
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        if !is_ordinary(layout) {
            // SAFETY: the caller upholds the same contract.
            return unsafe { MiMalloc.realloc(block, layout, size) };
        }
        if cache::padded(size) == cache::padded(layout.size()) {
            return block;
        }
        // SAFETY: the caller hands over `block`, and the two blocks are distinct and large enough.
        unsafe {
            let Some(moved) = cache::take(size) else {
                return mi_realloc(block.cast(), cache::padded(size)).cast();
            };
            ptr::copy_nonoverlapping(block, moved, layout.size().min(size));
            self.dealloc(block, layout);
            moved
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller hands over a block that was allocated here with this layout.
        unsafe {
            if !(is_ordinary(layout) && cache::give(block, layout.size())) {
                mi_free(block.cast());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn blocks_stay_aligned_and_keep_their_contents(
            steps in prop::collection::vec((0..8_usize, 0..13_u32, 0..400_usize, 0..7_u32, 0..3), 1..300),
        ) {
            let mut slots: [Option<(*mut u8, Layout)>; 8] = [None; 8];
            for (slot, log, extra, align, operation) in steps {
                let mut new = Layout::from_size_align((1 << log) + extra % (1 << log), 1 << align)?;
                let mark = slot as u8 + 1;
                // SAFETY: each block is used within its layout, and freed once.
                unsafe {
                    let holds = |block, size, byte| {
                        std::slice::from_raw_parts(block, size).iter().all(|found| *found == byte)
                    };
                    let block = match (slots[slot].take(), operation) {
                        (None, 0) => Allocator.alloc(new),
                        (None, _) => {
                            let block = Allocator.alloc_zeroed(new);
                            prop_assert!(holds(block, new.size(), 0));
                            block
                        }
                        (Some((block, old)), 0) => {
                            new = Layout::from_size_align(new.size(), old.align())?;
                            let block = Allocator.realloc(block, old, new.size());
                            prop_assert!(holds(block, old.size().min(new.size()), mark));
                            block
                        }
                        (Some((block, old)), _) => {
                            prop_assert!(holds(block, old.size(), mark));
                            Allocator.dealloc(block, old);
                            continue;
                        }
                    };
                    prop_assert!(block.addr().is_multiple_of(new.align()));
                    block.write_bytes(mark, new.size());
                    slots[slot] = Some((block, new));
                }
            }
            for (block, layout) in slots.into_iter().flatten() {
                // SAFETY: the block is live, with this layout.
                unsafe { Allocator.dealloc(block, layout) };
            }
        }
    }
}
