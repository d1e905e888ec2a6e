//! Memory permits for request bodies.

use std::sync::Arc;

use tokio::sync::OwnedSemaphorePermit;

/// A memory permit, released when its last clone is dropped. Everything that holds a call's
/// arguments holds a clone, because they can stay in a queue or on a worker after the caller
/// disconnects.
#[derive(Debug, Clone, Default)]
pub struct MemoryPermit(#[allow(dead_code)] Option<Arc<OwnedSemaphorePermit>>);

impl From<OwnedSemaphorePermit> for MemoryPermit {
    fn from(permit: OwnedSemaphorePermit) -> Self {
        Self(Some(Arc::new(permit)))
    }
}
