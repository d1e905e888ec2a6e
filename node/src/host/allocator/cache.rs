//! A thread's recently freed small blocks.
//!
//! mimalloc cycles through a whole page before it reuses a block, so even short-lived allocations
//! miss the CPU cache. Reusing the last freed block first avoids that.

use std::{cell::Cell, ptr};

use super::mi_free;

/// The largest cached block.
const MAX_SIZE: usize = 4096;
/// Size classes step by this alignment up to [`LINEAR`], then by a quarter of a power of two.
pub(super) const ALIGN: usize = 16;
const LINEAR: usize = 128;
const CLASSES: usize = class(MAX_SIZE) + 1;
/// The capacity of each class, which limits a thread to 224 KiB.
const CLASS_BYTES: usize = 8 << 10;

/// The class of a size from 1 to [`MAX_SIZE`].
const fn class(size: usize) -> usize {
    let last = size - 1;
    if size <= LINEAR {
        return last / ALIGN;
    }
    let log = last.ilog2();
    4 + 4 * (log - LINEAR.ilog2()) as usize + (last >> (log - 2))
}

/// The size to allocate, so that a block can later serve any request of its class.
#[inline]
pub(super) fn padded(size: usize) -> usize {
    let last = size - 1;
    if size <= LINEAR {
        (last | (ALIGN - 1)) + 1
    } else if size <= MAX_SIZE {
        (last | ((1 << (last.ilog2() - 2)) - 1)) + 1
    } else {
        size
    }
}

/// A stack of free blocks, linked through their first word.
struct Stack {
    top: Cell<*mut u8>,
    bytes: Cell<usize>,
}

impl Stack {
    #[inline]
    fn pop(&self) -> Option<*mut u8> {
        let block = self.top.get();
        if block.is_null() {
            return None;
        }
        // SAFETY: the stack owns the block, and `give` wrote this link.
        self.top.set(unsafe { block.cast::<*mut u8>().read() });
        Some(block)
    }
}

impl Drop for Stack {
    fn drop(&mut self) {
        while let Some(block) = self.pop() {
            // SAFETY: the block came from mimalloc, and nothing else refers to it.
            unsafe { mi_free(block.cast()) };
        }
    }
}

thread_local! {
    static STACKS: [Stack; CLASSES] = const {
        [const { Stack { top: Cell::new(ptr::null_mut()), bytes: Cell::new(0) } }; CLASSES]
    };
}

/// A cached block of at least `size` bytes, which must not be zero.
#[inline]
pub(super) fn take(size: usize) -> Option<*mut u8> {
    if size > MAX_SIZE {
        return None;
    }
    let take = |stacks: &[Stack; CLASSES]| {
        let stack = &stacks[class(size)];
        let block = stack.pop()?;
        stack.bytes.set(stack.bytes.get() - padded(size));
        Some(block)
    };
    STACKS.try_with(take).ok().flatten()
}

/// Keeps a freed block; false if it is too large, its class is full or the thread is exiting.
///
/// # Safety
/// `block` is unused, and mimalloc allocated it with [`padded`]`(size)` bytes.
#[inline]
pub(super) unsafe fn give(block: *mut u8, size: usize) -> bool {
    let give = |stacks: &[Stack; CLASSES]| {
        let stack = &stacks[class(size)];
        let bytes = stack.bytes.get() + padded(size);
        if bytes > CLASS_BYTES {
            return false;
        }
        // SAFETY: the block is unused, and has the size and alignment of a pointer at least.
        unsafe { block.cast::<*mut u8>().write(stack.top.replace(block)) };
        stack.bytes.set(bytes);
        true
    };
    size <= MAX_SIZE && STACKS.try_with(give).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_share_a_class_exactly_when_their_blocks_are_equal() {
        assert_eq!((class(1), CLASSES * CLASS_BYTES), (0, 224 << 10));
        for size in 1..MAX_SIZE {
            assert!(padded(size) >= size && padded(size).is_multiple_of(ALIGN));
            let step = usize::from(padded(size + 1) != padded(size));
            assert_eq!(class(size + 1), class(size) + step, "{size}");
        }
    }
}
