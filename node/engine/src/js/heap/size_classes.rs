//! Keeps the small objects of a call on few pages.
//!
//! QuickJS carves small objects from slabs of one size class each, and prefers the slab that last
//! went from full to not full. Loading a bundle leaves a few free slots in hundreds of slabs. A call
//! that used them would write to as many pages, and the next reset would have to copy them all.

use std::ffi::c_void;

use rquickjs::qjs;

use crate::js::meter::Meter;

/// The largest object in a slab.
const MAX_BYTES: usize = 504;
/// Enough for two more slabs of each class.
const HEADROOM_BYTES: usize = 512 << 10;

/// Gives each size class a nearly empty slab that is used first. The other free slots stay usable.
///
/// # Safety
/// `runtime` is live, `meter` counts its heap, and no script is running.
pub(in crate::js) unsafe fn add_empty_slabs(runtime: *mut qjs::JSRuntime, meter: &Meter) {
    // Allocates until that takes a new slab.
    let fill = |size: usize| {
        let (heap, mut slots) = (meter.heap(), Vec::<*mut c_void>::new());
        while meter.heap() == heap {
            // SAFETY: by the contract.
            slots.push(unsafe { qjs::js_malloc_rt(runtime, size as _) });
            if slots.last().is_some_and(|slot| slot.is_null()) {
                break;
            }
        }
        slots
    };
    let mut size = 1;
    while size <= MAX_BYTES && meter.fits(HEADROOM_BYTES) {
        let mut gaps = fill(size);
        // It stays allocated, because QuickJS frees an empty slab.
        let Some(anchor) = gaps.pop().filter(|anchor| !anchor.is_null()) else {
            return;
        };
        // The slot that is freed last is used first. It should share a page with the slab's header.
        let rest = fill(size).into_iter().rev();
        // SAFETY: all slots came from this runtime, and each is freed once.
        unsafe {
            for slot in gaps.into_iter().chain(rest) {
                qjs::js_free_rt(runtime, slot);
            }
            size = size.max(qjs::js_malloc_usable_size_rt(runtime, anchor) as usize) + 1;
        }
    }
}
