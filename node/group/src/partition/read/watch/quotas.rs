//! Divides a limited resource, such as watch slots, among groups of end users. A group may grow
//! only while it leaves a fraction of its size free, so it never takes all of the resource.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use flower_api::{access::Caller, internal::errors, wire::Problem};
use flower_engine::partition::Partition;
use parking_lot::Mutex;

/// A partition's users may hold this many times what remains free, and so may its anonymous callers.
const PARTITION_RATIO: u64 = 7;
/// The same for the anonymous callers of all partitions together.
const ANONYMOUS_RATIO: u64 = 15;
/// One part in this many is reserved for the client token and the admin token.
const RESERVED_PART: u64 = 128;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Users(String),
    Visitors(String),
    AllVisitors,
}

/// The amounts that groups hold of one resource.
pub struct Quotas {
    limit: Arc<AtomicU64>,
    held: Arc<Mutex<BTreeMap<Group, u64>>>,
}

/// The amount that one watch or transfer holds until it is dropped.
pub struct Claim {
    held: Arc<Mutex<BTreeMap<Group, u64>>>,
    groups: Vec<Group>,
    limit: Arc<AtomicU64>,
    amount: u64,
}

impl Quotas {
    pub fn new(limit: u64) -> Self {
        let (limit, held) = (Arc::new(AtomicU64::new(limit)), Arc::default());
        Self { limit, held }
    }

    pub fn limit(&self) -> u64 {
        self.limit.load(Relaxed)
    }

    pub fn set_limit(&self, limit: u64) {
        self.limit.store(limit, Relaxed);
    }

    /// An empty claim. Those of callers other than end users are never refused.
    pub fn claim(&self, partition: &Partition, caller: &Caller) -> Claim {
        let name = || partition.name().to_owned();
        Claim {
            held: self.held.clone(),
            groups: match caller {
                Caller::Service | Caller::Admin | Caller::Action => Vec::new(),
                Caller::Anonymous => vec![Group::Visitors(name()), Group::AllVisitors],
                Caller::User(_) | Caller::AnyUser => vec![Group::Users(name())],
            },
            limit: self.limit.clone(),
            amount: 0,
        }
    }
}

impl Claim {
    /// Adds `amount`, given that all callers together hold `used`.
    pub fn grow(&mut self, amount: u64, used: u64) -> Result<(), Box<Problem>> {
        let limit = self.limit.load(Relaxed);
        let left = limit.saturating_sub(used + amount);
        let held = self.held.lock();
        let fits = |group: &Group| {
            let ratio = match group {
                Group::AllVisitors => ANONYMOUS_RATIO,
                _ => PARTITION_RATIO,
            };
            left >= limit / RESERVED_PART && held.get(group).is_none_or(|n| *n <= ratio * left)
        };
        if amount > 0 && !self.groups.iter().all(fits) {
            let detail = "these callers have used their share of this node's watches; retry shortly \
                          or use another node";
            let problem = errors::OVERLOADED.problem(detail);
            return Err(Box::new(
                problem.retryable().setting("FLOWER_LIMIT_WATCHES"),
            ));
        }
        drop(held);
        self.set(self.amount + amount);
        Ok(())
    }

    pub fn shrink(&mut self, amount: u64) {
        self.set(self.amount.saturating_sub(amount));
    }

    fn set(&mut self, amount: u64) {
        let mut held = self.held.lock();
        for group in &self.groups {
            let total = held.remove(group).unwrap_or(0) + amount - self.amount;
            if total > 0 {
                held.insert(group.clone(), total);
            }
        }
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
    fn fill(quotas: &Quotas, all: &mut Vec<Claim>, partition: &str, caller: &Caller) -> usize {
        let before = all.len();
        while (all.len() as u64) < quotas.limit() {
            let mut claim = quotas.claim(&Partition::new(partition).unwrap(), caller);
            if claim.grow(1, all.len() as u64).is_err() {
                break;
            }
            all.push(claim);
        }
        all.len() - before
    }

    #[test]
    fn every_group_leaves_room_for_the_next() {
        let (quotas, mut all) = (Quotas::new(1_024), Vec::new());
        let user = Caller::User("{}".into());
        assert_eq!(fill(&quotas, &mut all, "a", &Caller::Anonymous), 896);
        assert_eq!(fill(&quotas, &mut all, "b", &Caller::Anonymous), 64);
        assert_eq!(fill(&quotas, &mut all, "c", &Caller::Anonymous), 0);
        all.truncate(896);
        assert_eq!(fill(&quotas, &mut all, "a", &user), 112);
        assert_eq!(fill(&quotas, &mut all, "b", &user), 8);
        assert_eq!(fill(&quotas, &mut all, "a", &Caller::Service), 8);
        all.clear();
        assert!(quotas.held.lock().is_empty());
    }
}
