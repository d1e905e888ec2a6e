//! Tracks the keys that this leader writes in a partition while it is being moved.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use flower_engine::{Entry, Space, partition::Partition};
use parking_lot::Mutex;

use super::Writer;

/// Memory for keys that have not been taken, and the overhead of each.
const MAX_BYTES: usize = 16 << 20;
const KEY_OVERHEAD: usize = 64;

/// Written keys, with their key spaces.
pub type Keys = Vec<(Space, Bytes)>;

#[derive(Default)]
pub(super) struct Tracker {
    partition: Partition,
    keys: BTreeSet<(Space, Bytes)>,
    bytes: usize,
    /// Why writes may have been missed.
    pub incomplete: Option<&'static str>,
}

impl Tracker {
    pub fn note(&mut self, entry: &Entry) {
        for write in entry.patches.iter().flat_map(|patch| patch.writes()) {
            if self.bytes > MAX_BYTES {
                self.incomplete =
                    Some("it is written faster than it can be copied; retry under less load");
            } else if self.partition.owns(write.space, &write.key)
                && self.keys.insert((write.space, write.key.clone()))
            {
                self.bytes += write.key.len() + KEY_OVERHEAD;
            }
        }
    }
}

/// Tracking continues until this is dropped.
pub struct Tracking(Arc<Mutex<Tracker>>);

impl Writer {
    /// Starts tracking with the next proposal. Only one partition can be tracked at a time.
    pub fn track(&self, partition: &Partition) -> Tracking {
        let tracker = Arc::new(Mutex::new(Tracker {
            partition: partition.clone(),
            ..Tracker::default()
        }));
        if let Some(driver) = self.0.driver.lock().as_mut() {
            driver.tracker = Arc::downgrade(&tracker);
        }
        Tracking(tracker)
    }
}

impl Tracking {
    /// The number of keys that have yet to be copied again.
    pub fn backlog(&self) -> usize {
        self.0.lock().keys.len()
    }

    /// The keys written since the last call, or why they are not all known.
    pub fn take(&self) -> Result<Keys, &'static str> {
        let mut tracker = self.0.lock();
        tracker.bytes = 0;
        let keys = std::mem::take(&mut tracker.keys);
        tracker
            .incomplete
            .map_or_else(|| Ok(Vec::from_iter(keys)), Err)
    }
}
