//! An isolate's allocator, which lets the [`Meter`] count and deny allocations. It takes blocks from
//! an arena while the bundle loads, and from the global allocator afterwards. It also tracks every
//! block, so that it can free those that QuickJS leaks after a failed allocation.

mod arena;
mod mapping;
mod pages;
mod shared_memory;
mod snapshot;

use std::{
    alloc::{self, Layout},
    cell::{Cell, RefCell},
    ptr,
    rc::Rc,
};

use rquickjs::allocator::Allocator;

use self::{arena::Arena, mapping::Mapping, pages::SavedPages};
use super::meter::Meter;

#[cfg(test)]
pub(super) use pages::UNTRACKED;
pub use pages::tracks_heap_pages;
pub use shared_memory::shared_heap_bytes;
pub(super) use snapshot::Suspended;

/// The header of every block. It has 32 bytes, so that the payload is aligned for any C type.
#[repr(C, align(16))]
struct Header {
    previous: *mut Header,
    next: *mut Header,
    /// The size of the block, including the header.
    whole: usize,
    in_arena: bool,
}

const HEADER: usize = size_of::<Header>();
const ALIGN: usize = align_of::<Header>();
const _: () = assert!(HEADER == 32 && ALIGN == 16);

/// The blocks of a heap.
pub(super) struct Blocks {
    meter: Rc<Meter>,
    /// The newest block. Invariant: the list contains all live blocks but the saved ones.
    first: Cell<*mut Header>,
    /// Present while the bundle loads. Its blocks are saved afterwards.
    arena: RefCell<Option<Arena>>,
    snapshot: RefCell<Option<SavedPages>>,
    /// Whether an allocation fails rather than take the snapshot's memory.
    keeps_snapshot: Cell<bool>,
    /// The addresses of the arena.
    range: RefCell<Option<Mapping>>,
    /// Bytes of the saved blocks, and of those among them that QuickJS has freed since.
    saved: Cell<usize>,
    retired: Cell<usize>,
    /// The size of the heap at which its written pages are next counted.
    look_at: Cell<u64>,
    failed: Cell<bool>,
}

/// The allocator that QuickJS uses.
pub(super) struct Heap(Rc<Blocks>);

/// The layout of a block with a payload of `size` bytes; `None` on overflow.
fn layout(size: usize) -> Option<Layout> {
    let whole = size.checked_next_multiple_of(ALIGN)?.checked_add(HEADER)?;
    Layout::from_size_align(whole, ALIGN).ok()
}

impl Heap {
    pub fn new(blocks: &Rc<Blocks>) -> Self {
        Self(Rc::clone(blocks))
    }
}

impl Blocks {
    pub fn new(meter: Rc<Meter>) -> Rc<Self> {
        // Only addresses are reserved. The factor leaves room for the gaps that compiling leaves.
        let reserved = (4 * meter.heap_limit() as usize).next_multiple_of(1 << 20) + (4 << 20);
        let range = Mapping::new(reserved, libc::PROT_NONE, None).ok();
        Rc::new(Self {
            meter,
            first: Cell::default(),
            // SAFETY: the range is new, and `release` frees it last.
            arena: RefCell::new(range.as_ref().map(|range| unsafe { Arena::new(range) })),
            snapshot: RefCell::default(),
            keeps_snapshot: Cell::new(false),
            range: RefCell::new(range),
            saved: Cell::new(0),
            retired: Cell::new(0),
            look_at: Cell::new(0),
            failed: Cell::new(false),
        })
    }

    /// Whether an allocation ever failed, for whatever reason.
    pub fn has_failed(&self) -> bool {
        self.failed.get()
    }

    /// Records whether an allocation failed, and passes its result through.
    fn track_failure(&self, pointer: *mut u8) -> *mut u8 {
        self.failed.set(self.failed.get() || pointer.is_null());
        pointer
    }

    /// Whether the heap may grow by `more` bytes.
    fn admit(&self, more: usize) -> bool {
        self.meter.admit(more) && self.make_room(more)
    }

    /// Whether the block must keep its address and size.
    fn is_saved(&self, header: &Header) -> bool {
        header.in_arena && self.arena.borrow().is_none()
    }

    fn make(&self, size: usize, zeroed: bool) -> *mut u8 {
        match layout(size).filter(|layout| self.admit(layout.size())) {
            Some(layout) => self.allocate(layout, zeroed),
            None => ptr::null_mut(),
        }
    }

    /// `layout` comes from [`layout`].
    fn allocate(&self, layout: Layout, zeroed: bool) -> *mut u8 {
        let packed = (self.arena.borrow_mut().as_mut()).map(|arena| arena.allocate(layout, zeroed));
        if let Some(block) = packed.filter(|block| !block.is_null()) {
            // SAFETY: the block is new, has the layout's size and alignment, and is in no list.
            return unsafe { self.link(block.cast(), layout.size(), true) };
        }
        // SAFETY: the layout's size is at least HEADER, so it is not zero.
        let block = unsafe {
            if zeroed {
                alloc::alloc_zeroed(layout)
            } else {
                alloc::alloc(layout)
            }
        };
        if block.is_null() {
            return block;
        }
        // SAFETY: the block is new, has the layout's size and alignment, and is in no list.
        unsafe { self.link(block.cast(), layout.size(), false) }
    }

    /// Adds a block to the list and returns its payload.
    ///
    /// # Safety
    /// `block` has `whole` (at least `HEADER`) bytes, is aligned to `ALIGN`, and is in no list.
    unsafe fn link(&self, block: *mut Header, whole: usize, in_arena: bool) -> *mut u8 {
        self.meter.allocated(whole);
        let header = Header {
            previous: ptr::null_mut(),
            next: self.first.get(),
            whole,
            in_arena,
        };
        // SAFETY: by the contract, the header fits at `block` and the payload is within the block.
        // By the list invariant, `first` is null or a live block.
        unsafe {
            block.write(header);
            if !self.first.get().is_null() {
                (*self.first.get()).previous = block;
            }
            self.first.set(block);
            block.cast::<u8>().add(HEADER)
        }
    }

    /// Resizes a block. On failure, returns null and leaves the block unchanged.
    ///
    /// # Safety
    /// `pointer` came from [`Blocks::link`], and its block is live.
    unsafe fn resize(&self, pointer: *mut u8, new_size: usize) -> *mut u8 {
        let Some(new) = layout(new_size) else {
            return ptr::null_mut();
        };
        // SAFETY: by the contract, the block is saved or in the list. It is unlinked while it may
        // move, and the surviving block is then linked with its size. `new.size()` is not zero and
        // does not overflow.
        unsafe {
            let block = block_of(pointer);
            let Header {
                whole, in_arena, ..
            } = *block;
            if new.size() > whole && !self.admit(new.size() - whole) {
                return ptr::null_mut();
            }
            if self.is_saved(&*block) {
                let copy = self.allocate(new, false);
                if !copy.is_null() {
                    ptr::copy_nonoverlapping(pointer, copy, whole.min(new.size()) - HEADER);
                    self.retire(whole);
                }
                return copy;
            }
            let old = self.unlink(block);
            let moved = match self.arena.borrow_mut().as_mut().filter(|_| in_arena) {
                Some(arena) => arena.resize(block.cast(), old, new.size()),
                None => alloc::realloc(block.cast(), old, new.size()),
            };
            if moved.is_null() {
                self.link(block, whole, in_arena);
                return ptr::null_mut();
            }
            self.link(moved.cast(), new.size(), in_arena)
        }
    }

    /// Removes a block from the list and returns its layout.
    ///
    /// # Safety
    /// `block` is in this list.
    unsafe fn unlink(&self, block: *mut Header) -> Layout {
        // SAFETY: by the contract, `block` is live, and so are its non-null neighbours. The size
        // and alignment are those of its allocation.
        unsafe {
            let Header {
                previous,
                next,
                whole,
                ..
            } = block.read();
            if previous.is_null() {
                self.first.set(next);
            } else {
                (*previous).next = next;
            }
            if !next.is_null() {
                (*next).previous = previous;
            }
            self.meter.freed(whole);
            Layout::from_size_align_unchecked(whole, ALIGN)
        }
    }

    /// Returns a block to its allocator.
    ///
    /// # Safety
    /// `block` is in this list, and nothing uses it any more.
    unsafe fn free(&self, block: *mut Header) {
        // SAFETY: by the contract; `unlink` returns the layout that the block was allocated with.
        unsafe {
            let (in_arena, layout) = ((*block).in_arena, self.unlink(block));
            match self.arena.borrow_mut().as_mut().filter(|_| in_arena) {
                Some(arena) => arena.free(block.cast(), layout),
                None => alloc::dealloc(block.cast(), layout),
            }
        }
    }
}

/// The block that holds `pointer`.
///
/// # Safety
/// `pointer` came from [`Blocks::link`].
unsafe fn block_of(pointer: *mut u8) -> *mut Header {
    // SAFETY: by the contract HEADER bytes lie before `pointer`, in the same block.
    unsafe { pointer.sub(HEADER).cast() }
}

impl Blocks {
    /// Frees all blocks.
    ///
    /// # Safety
    /// Nothing uses any of them any more.
    pub unsafe fn release(&self) {
        while !self.first.get().is_null() {
            // SAFETY: by the invariant the block is in the list, and by the contract it is unused.
            unsafe { self.free(self.first.get()) }
        }
        self.meter.freed(self.saved.take() - self.retired.take());
        self.arena.take();
        self.snapshot.take();
        self.range.take();
    }
}

impl Drop for Heap {
    fn drop(&mut self) {
        // SAFETY: the runtime is freed before its allocator, so nothing uses what it leaked.
        unsafe { self.0.release() }
    }
}

// SAFETY: blocks are aligned to `ALIGN` (16), and have at least the
// requested size after the header. `usable_size` reads that size from the header.
unsafe impl Allocator for Heap {
    fn alloc(&mut self, size: usize) -> *mut u8 {
        self.0.track_failure(self.0.make(size, false))
    }

    fn calloc(&mut self, count: usize, size: usize) -> *mut u8 {
        let total = count.checked_mul(size);
        let made = total.map_or(ptr::null_mut(), |total| self.0.make(total, true));
        self.0.track_failure(made)
    }

    unsafe fn dealloc(&mut self, pointer: *mut u8) {
        // SAFETY: the caller passes a pointer from this allocator, so its block is live.
        unsafe {
            let block = block_of(pointer);
            match self.0.is_saved(&*block) {
                true => self.0.retire((*block).whole),
                false => self.0.free(block),
            }
        }
    }

    unsafe fn realloc(&mut self, pointer: *mut u8, new_size: usize) -> *mut u8 {
        // SAFETY: the caller passes a pointer from this allocator, so its block is live.
        self.0
            .track_failure(unsafe { self.0.resize(pointer, new_size) })
    }

    unsafe fn usable_size(pointer: *mut u8) -> usize {
        // SAFETY: the caller passes a pointer from this allocator.
        unsafe { (*block_of(pointer)).whole - HEADER }
    }
}
