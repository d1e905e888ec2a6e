//! Memory permits for request bodies.

use std::{fmt::Debug, sync::Arc};

use tokio::sync::OwnedSemaphorePermit;

use crate::memory::Reservation;

/// A memory permit, released when its last clone is dropped. Everything that holds a call's
/// arguments holds a clone, because they can stay in a queue or on a worker after the caller
/// disconnects.
#[derive(Debug, Clone, Default)]
pub struct MemoryPermit(#[allow(dead_code)] Option<Arc<dyn Debug + Send + Sync>>);

impl MemoryPermit {
    /// A permit that holds `reservation` until its last clone is dropped.
    pub fn of(reservation: Reservation) -> Self {
        Self(Some(Arc::new(reservation)))
    }
}

impl From<OwnedSemaphorePermit> for MemoryPermit {
    fn from(permit: OwnedSemaphorePermit) -> Self {
        Self(Some(Arc::new(permit)))
    }
}
