//! The global allocator of `flower`.

pub use mimalloc::MiMalloc as Allocator;

pub(super) fn collect() {
    unsafe extern "C" {
        safe fn mi_collect(force: bool);
    }
    mi_collect(true);
}
