//! The memory for actions that have a heap of their own. Such an action needs no replay, so the node
//! keeps none of its responses.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use flower_engine::partition::Partition;
use parking_lot::Mutex;

use crate::workers::ActionWorkers;

/// The reserved bytes of each partition that has such heaps.
#[derive(Default)]
struct Ledger(BTreeMap<Partition, u64>);

impl Ledger {
    fn total(&self) -> u64 {
        self.0.values().sum()
    }

    /// Whether a partition may add a heap. It may hold no more than remains free, but the only heap
    /// always fits.
    fn admits(&self, partition: &Partition, bytes: u64, limit: u64) -> bool {
        let held = self.0.get(partition).copied().unwrap_or(0);
        self.0.is_empty() || held + self.total() + 2 * bytes <= limit
    }

    fn change(&mut self, partition: &Partition, from: u64, to: u64) {
        let held = self.0.remove(partition).unwrap_or(0) + to - from;
        if held > 0 {
            self.0.insert(partition.clone(), held);
        }
    }
}

pub(super) struct OwnHeaps {
    ledger: Arc<Mutex<Ledger>>,
    workers: ActionWorkers,
    heap_limit: u64,
    body_limit: u64,
}

/// The right to a heap. Dropping it frees the heap.
pub(super) struct OwnHeap {
    key: Option<Arc<()>>,
    ledger: Arc<Mutex<Ledger>>,
    workers: ActionWorkers,
    partition: Partition,
    reserved: u64,
    /// The heap's first size, which bounds the pages that its snapshot adds.
    first_bytes: u64,
    heap_limit: u64,
}

impl OwnHeaps {
    pub fn new(workers: &ActionWorkers, heap_limit: u64, body_limit: u64) -> Self {
        Self {
            ledger: Arc::default(),
            workers: workers.clone(),
            heap_limit,
            body_limit,
        }
    }

    /// Reserves memory for a heap that now has `bytes`, with room for its snapshot and a response.
    pub fn reserve(&self, partition: &Partition, bytes: u64, limit: u64) -> Option<OwnHeap> {
        let reserved = (2 * bytes + self.body_limit).min(self.heap_limit);
        let mut ledger = self.ledger.lock();
        ledger.admits(partition, reserved, limit).then(|| {
            ledger.change(partition, 0, reserved);
            OwnHeap {
                key: Some(Arc::default()),
                ledger: self.ledger.clone(),
                workers: self.workers.clone(),
                partition: partition.clone(),
                reserved,
                first_bytes: bytes,
                heap_limit: self.heap_limit,
            }
        })
    }
}

impl OwnHeap {
    /// Identifies the heap to its thread.
    pub fn key(&self) -> Weak<()> {
        self.key.as_ref().map(Arc::downgrade).unwrap_or_default()
    }

    /// Accounts for the heap's new size; false if it has outgrown the free memory.
    pub fn grow(&mut self, bytes: u64, limit: u64) -> bool {
        let needed = (bytes + self.first_bytes).clamp(self.reserved, self.heap_limit);
        let mut ledger = self.ledger.lock();
        let total = ledger.total() + needed - self.reserved;
        let fits = needed == self.reserved || total <= limit.max(self.heap_limit);
        if fits {
            ledger.change(&self.partition, self.reserved, needed);
            self.reserved = needed;
        }
        fits
    }
}

impl Drop for OwnHeap {
    fn drop(&mut self) {
        self.key = None;
        self.workers.sweep();
        self.ledger.lock().change(&self.partition, self.reserved, 0);
    }
}
