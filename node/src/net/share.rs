//! A call's part of the memory for bodies.

use std::sync::Arc;

use tokio::sync::OwnedSemaphorePermit;

/// Given back when its last clone is dropped. Whatever keeps the arguments of a call keeps one: a
/// caller that went away leaves them behind, in a queue or with a worker.
#[derive(Debug, Clone, Default)]
pub struct Share(#[allow(dead_code)] Option<Arc<OwnedSemaphorePermit>>);

impl From<OwnedSemaphorePermit> for Share {
    fn from(permit: OwnedSemaphorePermit) -> Self {
        Self(Some(Arc::new(permit)))
    }
}
