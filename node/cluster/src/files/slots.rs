//! Limits the number of a node's uploads and downloads.
//!
//! An open transfer needs little memory. It reserves more only while it talks to the store, and gives
//! that back while it waits for its client, so slow clients do not hold up the others.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use flower_api::{access::Caller, limits::KIB};
use flower_engine::partition::Partition;
use flower_runtime::shares::{Claim, Counter};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// The share of the budget that allows one more open download, or upload.
const DOWNLOAD_BYTES: u64 = 32 * KIB;
const UPLOAD_BYTES: u64 = 128 * KIB;
/// Each upload can hold two parts in temporary files.
const MAX_UPLOADS: u64 = 256;
/// The transfers of one end user or anonymous address.
const CALLER_DOWNLOADS: usize = 16;
const CALLER_UPLOADS: usize = 8;

/// A slot among the open transfers.
pub(super) struct Slot {
    _caller: Option<OwnedSemaphorePermit>,
    _node: OwnedSemaphorePermit,
    _share: Claim,
    /// Last, so that the others are free when it is dropped.
    _freed: NotifyOnDrop,
}

struct NotifyOnDrop(Arc<Notify>);

impl Drop for NotifyOnDrop {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

/// The open transfers in one direction.
pub(super) struct Slots {
    node: Arc<Semaphore>,
    shares: Counter,
    freed: Arc<Notify>,
    callers: Mutex<BTreeMap<String, Weak<Semaphore>>>,
    per_caller: usize,
}

impl Slots {
    fn new(count: u64, per_caller: usize) -> Self {
        Self {
            node: Arc::new(Semaphore::new(count as usize)),
            shares: Counter::new(count),
            freed: Arc::default(),
            callers: Mutex::default(),
            per_caller,
        }
    }

    fn of_caller(&self, caller: &str) -> Arc<Semaphore> {
        let mut callers = self.callers.lock();
        if let Some(known) = callers.get(caller).and_then(Weak::upgrade) {
            return known;
        }
        callers.retain(|_, slots| slots.strong_count() > 0);
        let slots = Arc::new(Semaphore::new(self.per_caller));
        callers.insert(caller.to_owned(), Arc::downgrade(&slots));
        slots
    }

    /// Waits for a slot. `caller` is `None` for backends, which have no limit of their own.
    pub async fn take(
        &self,
        partition: &Partition,
        caller: Option<&str>,
        is_anonymous: bool,
    ) -> Option<Slot> {
        let own = match caller {
            Some(caller) => Some(self.of_caller(caller).acquire_owned().await.ok()?),
            None => None,
        };
        let class = match caller {
            _ if is_anonymous => Caller::Anonymous,
            None if partition.is_root() => Caller::Service,
            // A tenant's actions and the links that they make serve its users too.
            _ => Caller::AnyUser,
        };
        loop {
            let freed = self.freed.notified();
            if let Some((share, node)) = self.try_take(partition, &class) {
                return Some(Slot {
                    _caller: own,
                    _node: node,
                    _share: share,
                    _freed: NotifyOnDrop(self.freed.clone()),
                });
            }
            freed.await;
        }
    }

    fn try_take(
        &self,
        partition: &Partition,
        class: &Caller,
    ) -> Option<(Claim, OwnedSemaphorePermit)> {
        let mut share = self.shares.claim(partition, class);
        let used = self.shares.limit() - self.node.available_permits() as u64;
        share.grow(1, used).ok()?;
        Some((share, self.node.clone().try_acquire_owned().ok()?))
    }
}

pub(super) struct TransferSlots {
    pub uploads: Slots,
    pub downloads: Slots,
}

impl TransferSlots {
    pub fn new(bytes: u64) -> Self {
        Self {
            uploads: Slots::new((bytes / UPLOAD_BYTES).min(MAX_UPLOADS), CALLER_UPLOADS),
            downloads: Slots::new(bytes / DOWNLOAD_BYTES, CALLER_DOWNLOADS),
        }
    }
}
