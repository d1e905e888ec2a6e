//! mimalloc with its fast path. The crate's adapter always calls the slower aligned functions.

use std::{
    alloc::{GlobalAlloc, Layout},
    ffi::c_void,
};

use mimalloc::MiMalloc;

unsafe extern "C" {
    safe fn mi_malloc(size: usize) -> *mut c_void;
    safe fn mi_zalloc(size: usize) -> *mut c_void;
}

/// The global allocator of `flower`.
pub struct Allocator;

/// Whether any block suits `layout`. Like `malloc`, mimalloc aligns blocks of 16 bytes or more to 16.
fn is_naturally_aligned(layout: Layout) -> bool {
    layout.align() <= layout.size().min(16)
}

// SAFETY: every block comes from mimalloc, with at least the size and alignment of its layout.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match is_naturally_aligned(layout) {
            true => mi_malloc(layout.size()).cast(),
            // SAFETY: the caller upholds the same contract.
            false => unsafe { MiMalloc.alloc(layout) },
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        match is_naturally_aligned(layout) {
            true => mi_zalloc(layout.size()).cast(),
            // SAFETY: the caller upholds the same contract.
            false => unsafe { MiMalloc.alloc_zeroed(layout) },
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller upholds the same contract.
        unsafe { MiMalloc.realloc(block, layout, size) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds the same contract.
        unsafe { MiMalloc.dealloc(block, layout) }
    }
}
