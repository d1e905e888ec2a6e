//! The global allocator of `flower`.

pub use mimalloc::MiMalloc as Allocator;
