//! Counts what tenants hold of a limited resource, such as slots, so that none takes all of it.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use flower_api::{access::Caller, errors, wire::Problem};
use flower_engine::partition::Partition;
use parking_lot::Mutex;

/// A partition's users may hold this many times what remains free, and so may its anonymous callers.
const PARTITION_RATIO: u64 = 7;
/// The same for the anonymous callers of all partitions together.
const ANONYMOUS_RATIO: u64 = 15;
/// One part in this many is reserved for the client token and the admin token.
const RESERVED_PART: u64 = 128;

/// Something whose total is counted. One claim can count for several.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holder {
    /// Everything together.
    All,
    /// Scheduled jobs.
    Scheduler,
    /// One partition.
    Partition(Partition),
    /// The signed-in users of a partition.
    Users(Partition),
    /// The anonymous callers of a partition.
    Visitors(Partition),
    /// The anonymous callers of all partitions.
    AllVisitors,
}

/// The total of each holder.
#[derive(Default)]
pub struct Held(BTreeMap<Holder, u64>);

impl Held {
    /// The total of one holder.
    pub fn by(&self, holder: &Holder) -> u64 {
        self.0.get(holder).copied().unwrap_or(0)
    }

    /// Whether one more slot fits, if a named partition must leave half of them to the others.
    pub fn has_slot_for(&self, partition: &Partition, limit: u64) -> bool {
        let own = self.by(&Holder::Partition(partition.clone()));
        self.by(&Holder::All) < limit && (own < limit / 2 || partition.is_root())
    }

    fn change(&mut self, holders: &[Holder], from: u64, to: u64) {
        for holder in holders {
            match self.by(holder) + to - from {
                0 => self.0.remove(holder),
                total => self.0.insert(holder.clone(), total),
            };
        }
    }
}

/// The amounts that are held of one resource.
#[derive(Default, Clone)]
pub struct Counter {
    held: Arc<Mutex<Held>>,
    limit: Arc<AtomicU64>,
}

/// An amount that is held until this is dropped.
pub struct Claim {
    counter: Counter,
    holders: Vec<Holder>,
    amount: u64,
}

impl Counter {
    /// Starts with nothing held.
    pub fn new(limit: u64) -> Self {
        let counter = Self::default();
        counter.set_limit(limit);
        counter
    }

    /// The size of the resource.
    pub fn limit(&self) -> u64 {
        self.limit.load(Relaxed)
    }

    /// Changes the size. Existing claims stay.
    pub fn set_limit(&self, limit: u64) {
        self.limit.store(limit, Relaxed);
    }

    /// The total of one holder.
    pub fn held_by(&self, holder: &Holder) -> u64 {
        self.held.lock().by(holder)
    }

    /// Takes one slot, unless `check` refuses it. No other claim changes in between.
    pub fn take(
        &self,
        holders: Vec<Holder>,
        check: impl FnOnce(&Held) -> Result<(), Box<Problem>>,
    ) -> Result<Claim, Box<Problem>> {
        let mut held = self.held.lock();
        check(&held)?;
        held.change(&holders, 0, 1);
        Ok(Claim {
            counter: self.clone(),
            holders,
            amount: 1,
        })
    }

    /// An empty claim, for [`Claim::grow`]. Those of callers other than end users are never refused.
    pub fn claim(&self, partition: &Partition, caller: &Caller) -> Claim {
        let holders = match caller {
            Caller::Service | Caller::Admin | Caller::Action => Vec::new(),
            Caller::Anonymous => vec![Holder::Visitors(partition.clone()), Holder::AllVisitors],
            Caller::User(_) | Caller::AnyUser => vec![Holder::Users(partition.clone())],
        };
        Claim {
            counter: self.clone(),
            holders,
            amount: 0,
        }
    }
}

impl Claim {
    /// Adds `amount`, given that all callers together hold `used`. A group of end users may grow
    /// only while it leaves a fraction of its size free.
    pub fn grow(&mut self, amount: u64, used: u64) -> Result<(), Box<Problem>> {
        let limit = self.counter.limit();
        let left = limit.saturating_sub(used + amount);
        let fits = |holder: &Holder| {
            let ratio = match holder {
                Holder::AllVisitors => ANONYMOUS_RATIO,
                _ => PARTITION_RATIO,
            };
            left >= limit / RESERVED_PART && self.counter.held_by(holder) <= ratio * left
        };
        if amount > 0 && !self.holders.iter().all(fits) {
            let detail = "these callers have used their share of this node's watches; retry shortly \
                          or use another node";
            let problem = errors::OVERLOADED.problem(detail).retryable();
            return Err(Box::new(problem.setting("FLOWER_LIMIT_WATCHES")));
        }
        self.set(self.amount + amount);
        Ok(())
    }

    /// Gives back a part.
    pub fn shrink(&mut self, amount: u64) {
        self.set(self.amount.saturating_sub(amount));
    }

    fn set(&mut self, amount: u64) {
        let mut held = self.counter.held.lock();
        held.change(&self.holders, self.amount, amount);
        self.amount = amount;
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes slots until one is refused, and returns their number.
    fn fill(counter: &Counter, all: &mut Vec<Claim>, partition: &str, caller: &Caller) -> usize {
        let before = all.len();
        while (all.len() as u64) < counter.limit() {
            let mut claim = counter.claim(&Partition::new(partition).unwrap(), caller);
            if claim.grow(1, all.len() as u64).is_err() {
                break;
            }
            all.push(claim);
        }
        all.len() - before
    }

    #[test]
    fn every_group_leaves_room_for_the_next() {
        let (counter, mut all) = (Counter::new(1_024), Vec::new());
        let user = Caller::User("{}".into());
        assert_eq!(fill(&counter, &mut all, "a", &Caller::Anonymous), 896);
        assert_eq!(fill(&counter, &mut all, "b", &Caller::Anonymous), 64);
        assert_eq!(fill(&counter, &mut all, "c", &Caller::Anonymous), 0);
        all.truncate(896);
        assert_eq!(fill(&counter, &mut all, "a", &user), 112);
        assert_eq!(fill(&counter, &mut all, "b", &user), 8);
        assert_eq!(fill(&counter, &mut all, "a", &Caller::Service), 8);
        all.clear();
        assert!(counter.held.lock().0.is_empty());
    }
}
