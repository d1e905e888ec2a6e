//! Lets the node account for the memory of a mutation's writes while they grow.

use flower_api::limits::BATCH_BYTES;

/// The node sets memory aside for writes up to this size, so they ask for none.
pub const ORDINARY_WRITE_BYTES: u64 = 2 * BATCH_BYTES;

/// Grants memory to the call that is running.
pub trait WriteMemory: Send + Sync {
    /// Whether the call may hold `bytes` of writes. If not, it fails, even if it catches the error.
    fn allows(&self, bytes: u64) -> bool;
}
