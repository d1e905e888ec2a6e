//! The memory of an action that has a heap of its own. Such an action needs no replay, so the node
//! keeps none of its responses.

use std::sync::{Arc, Weak};

use flower_engine::partition::Partition;
use flower_group::{group::Group, workers::ActionWorkers};
use flower_runtime::memory::{Owner, Reservation};

/// The right to a heap. Dropping it frees the heap.
pub(crate) struct OwnHeap {
    key: Option<Arc<()>>,
    workers: ActionWorkers,
    memory: Reservation,
    /// The heap's first size, which bounds the pages that its snapshot adds.
    first_bytes: u64,
    heap_limit: u64,
}

impl OwnHeap {
    /// Reserves memory for a heap that now has `bytes`, with room for its snapshot and a response.
    /// `ceiling` is the memory for all such heaps.
    pub fn reserve(group: &Group, partition: &Partition, bytes: u64, ceiling: u64) -> Option<Self> {
        let account = group.env.memory();
        let heap_limit = group.settings.limits.heap_bytes;
        let needed = (2 * bytes + group.settings.actions.body_bytes as u64).min(heap_limit);
        account.set_ceiling(Owner::OwnHeaps, ceiling);
        Some(Self {
            memory: account.try_reserve(Owner::OwnHeaps, Some(partition), needed)?,
            key: Some(Arc::default()),
            workers: group.action_workers.clone(),
            first_bytes: bytes,
            heap_limit,
        })
    }

    /// Identifies the heap to its thread.
    pub fn key(&self) -> Weak<()> {
        self.key.as_ref().map(Arc::downgrade).unwrap_or_default()
    }

    /// Accounts for the heap's new size; false if all such heaps have outgrown `ceiling`. The action
    /// has been admitted, so other kinds of work give way to it.
    pub fn grow(&mut self, group: &Group, bytes: u64, ceiling: u64) -> bool {
        let reserved = self.memory.bytes();
        let needed = (bytes + self.first_bytes).clamp(reserved, self.heap_limit);
        let balance = group.env.memory().balance();
        let total = balance.reserved[Owner::OwnHeaps] + needed - reserved;
        let has_memory = total <= ceiling && balance.excess() == 0;
        let fits = needed == reserved || total <= self.heap_limit || has_memory;
        if fits {
            self.memory.set(needed);
        }
        fits
    }
}

impl Drop for OwnHeap {
    fn drop(&mut self) {
        self.key = None;
        self.workers.sweep();
    }
}
