//! Keeps one named partition from filling the query queue.

use std::sync::Arc;

use flower_api::wire::{Problem, code};
use flower_engine::partition::Partition;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

/// The evaluations that wait for a worker.
#[derive(Clone, Default)]
pub(super) struct Fairness(Arc<Mutex<Counts>>);

#[derive(Default)]
struct Counts {
    total: usize,
    each: FxHashMap<Partition, usize>,
}

/// A place in the queue, held until it is dropped.
pub(super) struct Place(Fairness, Partition);

impl Fairness {
    /// A named partition may hold no more of the `limit` places than remain free.
    pub fn enter(
        &self,
        partition: &Partition,
        limit: usize,
    ) -> Result<Option<Place>, Box<Problem>> {
        if partition.is_root() {
            return Ok(None);
        }
        let mut counts = self.0.lock();
        let own = counts.each.get(partition).copied().unwrap_or(0);
        if own + counts.total >= limit {
            let detail = format!(
                "partition '{partition}' has used its share of the query queue; retry shortly"
            );
            let problem = Problem::new(429, code::OVERLOADED, "Overloaded", detail);
            return Err(Box::new(problem.retryable().setting("FLOWER_LIMIT_QUEUE")));
        }
        counts.total += 1;
        counts.each.insert(partition.clone(), own + 1);
        Ok(Some(Place(self.clone(), partition.clone())))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut counts = self.0.0.lock();
        counts.total -= 1;
        match counts.each.get_mut(&self.1) {
            Some(own) if *own > 1 => *own -= 1,
            _ => drop(counts.each.remove(&self.1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_partition_leaves_room_for_others() {
        let fairness = Fairness::default();
        let fill = |name| -> Vec<_> {
            std::iter::from_fn(|| fairness.enter(&Partition::new(name).unwrap(), 8).ok()).collect()
        };
        let busy = fill("busy");
        assert_eq!((busy.len(), fill("quiet").len()), (4, 2));
        drop(busy);
        assert_eq!(fill("quiet").len(), 4);
    }
}
