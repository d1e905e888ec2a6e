//! A queue in which partitions, and users within a partition, take turns by the time that their
//! calls use.
//!
//! This is start-time fair queueing on two levels, with the cost charged after each call. Every
//! flow has a virtual time, and the waiting flow with the lowest goes next. A flow that has been
//! idle starts at the level's clock, so it can neither save up time nor escape a recent charge.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use flower_api::{PartitionId, access::Caller};
use xxhash_rust::xxh3::xxh3_64;

/// The most by which one charge advances a clock, in nanoseconds. Without any advance, a steady
/// stream of new flows would starve one that has been charged.
const MAX_ADVANCE: u64 = 100_000;
/// An idle flow that is less than this ahead of the clock may be forgotten, in nanoseconds.
const NEGLIGIBLE: u64 = 1_000_000;
/// The number of flows below which none is forgotten.
const MIN_FLOWS: usize = 64;

/// A hash of a name; `None` for the default partition, and for callers with a server's token.
type Key = Option<u64>;

/// The partition and the user that are charged for a call. Anonymous callers share one account,
/// and so do servers and timers. The default is the servers' account in `_`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Account {
    partition: Key,
    user: Key,
}

impl Account {
    /// The account of a caller in a partition.
    pub fn new(partition: &str, caller: &Caller) -> Self {
        let user = match caller {
            Caller::Service | Caller::Admin | Caller::Action => None,
            Caller::Anonymous | Caller::AnyUser => Some(0),
            Caller::User(claims) => Some(xxh3_64(claims.id().unwrap_or(claims).as_bytes())),
        };
        Self {
            partition: (partition != PartitionId::ROOT).then(|| xxh3_64(partition.as_bytes())),
            user,
        }
    }

    /// The account of an endpoint. Its callers are unknown, so it takes turns like one user.
    pub fn of_endpoint(partition: &str, name: &str) -> Self {
        Self {
            user: Some(!xxh3_64(name.as_bytes())),
            ..Self::new(partition, &Caller::Anonymous)
        }
    }
}

/// The queue. Items of one account keep their order.
#[derive(Debug)]
pub struct FairQueue<T>(Level<Level<VecDeque<T>>>);

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self(Level::default())
    }
}

impl<T> FairQueue<T> {
    /// The number of queued items.
    pub fn len(&self) -> usize {
        self.0.len
    }

    /// Whether nothing is queued.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of items that an account has queued.
    pub fn queued(&self, account: Account) -> usize {
        let users = self.0.flows.get(&account.partition);
        users.map_or(0, |users| users.queue.queued(account.user))
    }

    /// The number of items that the account's partition has queued, if the account may add no more.
    ///
    /// `_` has `limit` places, and named partitions share as many again. A named partition or an
    /// end user may hold no more places than remain free, so busy ones always leave some for others.
    pub fn exhausted(&self, account: Account, limit: usize) -> Option<usize> {
        let partition = self.0.queued(account.partition);
        let named = account.partition.map(|_| self.len() - self.0.queued(None));
        let user = account.user.map(|_| self.queued(account));
        (partition + named.unwrap_or(0) + user.unwrap_or(0) >= limit).then_some(partition)
    }

    /// Adds an item behind the others of its account.
    pub fn push(&mut self, account: Account, item: T) {
        self.0.edit(account.partition, |users| {
            users.edit(account.user, |items| items.push_back(item));
        });
    }

    /// All items, beginning with the one whose turn it is.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.accounts().flat_map(|(_, items)| items)
    }

    /// Removes the first item that matches, and counts that as its account's turn.
    pub fn start(&mut self, matches: impl Fn(&T) -> bool) -> Option<(Account, T)> {
        let position =
            |(account, items): (_, &VecDeque<T>)| Some((account, items.iter().position(&matches)?));
        let (account, at) = self.accounts().find_map(position)?;
        let item = self.0.start(account.partition, |users| {
            users.start(account.user, |items| items.remove(at))
        });
        Some((account, item?))
    }

    /// Charges the time that an item took.
    pub fn charge(&mut self, account: Account, time: Duration) {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        self.0.charge(account.partition, nanos);
        self.0
            .edit(account.partition, |users| users.charge(account.user, nanos));
    }

    /// Removes all items that match, at no charge.
    pub fn remove(&mut self, matches: impl Fn(&T) -> bool) -> Vec<T> {
        let found = self.accounts().filter(|(_, all)| all.iter().any(&matches));
        let accounts: Vec<_> = found.map(|(account, _)| account).collect();
        let mut removed = Vec::new();
        for account in accounts {
            self.0.edit(account.partition, |users| {
                users.edit(account.user, |items| {
                    while let Some(at) = items.iter().position(&matches) {
                        removed.extend(items.remove(at));
                    }
                });
            });
        }
        removed
    }

    fn accounts(&self) -> impl Iterator<Item = (Account, &VecDeque<T>)> {
        self.0.waiting().flat_map(|(partition, users)| {
            let account = move |(user, items)| (Account { partition, user }, items);
            users.waiting().map(account)
        })
    }
}

/// The contents of a flow.
trait Backlog: Default {
    fn count(&self) -> usize;
}

impl<T> Backlog for VecDeque<T> {
    fn count(&self) -> usize {
        self.len()
    }
}

impl<Q: Backlog> Backlog for Level<Q> {
    fn count(&self) -> usize {
        self.len
    }
}

/// A virtual time, and a sequence number that breaks ties in order of arrival.
type Rank = (u64, u64);

#[derive(Debug, Default)]
struct Flow<Q> {
    rank: Rank,
    queue: Q,
}

/// The partitions of a queue, or the users of a partition.
#[derive(Debug, Default)]
struct Level<Q> {
    flows: BTreeMap<Key, Flow<Q>>,
    /// Exactly the flows that have items.
    ranks: BTreeMap<Rank, Key>,
    clock: u64,
    sequence: u64,
    len: usize,
    /// The number of flows that the last sweep kept.
    kept: usize,
}

impl<Q: Backlog> Level<Q> {
    fn queued(&self, key: Key) -> usize {
        self.flows.get(&key).map_or(0, |flow| flow.queue.count())
    }

    fn waiting(&self) -> impl Iterator<Item = (Key, &Q)> {
        self.ranks
            .values()
            .map(|key| (*key, &self.flows[key].queue))
    }

    /// Changes a flow's items. A flow that already waits keeps its place.
    fn edit<R>(&mut self, key: Key, change: impl FnOnce(&mut Q) -> R) -> R {
        self.sweep();
        let flow = self.flows.entry(key).or_default();
        let before = flow.queue.count();
        let result = change(&mut flow.queue);
        let after = flow.queue.count();
        self.len = self.len + after - before;
        if before == 0 && after > 0 {
            self.sequence += 1;
            flow.rank = (flow.rank.0.max(self.clock), self.sequence);
            self.ranks.insert(flow.rank, key);
        } else if before > 0 && after == 0 {
            self.ranks.remove(&flow.rank);
        }
        result
    }

    /// Gives a flow its turn. The nominal charge moves it behind its equals.
    fn start<R>(&mut self, key: Key, take: impl FnOnce(&mut Q) -> R) -> R {
        self.clock = self.clock.max(self.flows[&key].rank.0);
        let taken = self.edit(key, take);
        self.delay(key, 1);
        taken
    }

    fn charge(&mut self, key: Key, nanos: u64) {
        self.delay(key, nanos);
        self.clock += nanos.min(MAX_ADVANCE) / (self.ranks.len() as u64).max(1);
    }

    fn delay(&mut self, key: Key, nanos: u64) {
        let flow = self.flows.entry(key).or_default();
        let waits = flow.queue.count() > 0;
        let from = match waits {
            true => flow.rank.0,
            false => flow.rank.0.max(self.clock),
        };
        self.sequence += 1;
        let rank = (from.saturating_add(nanos), self.sequence);
        if waits {
            self.ranks.remove(&flow.rank);
            self.ranks.insert(rank, key);
        }
        flow.rank = rank;
    }

    /// Forgets idle flows, whenever their number has doubled.
    fn sweep(&mut self) {
        if self.flows.len() >= MIN_FLOWS.max(2 * self.kept) {
            let settled = self.clock.saturating_add(NEGLIGIBLE);
            self.flows
                .retain(|_, flow| flow.queue.count() > 0 || flow.rank.0 > settled);
            self.kept = self.flows.len();
        }
    }
}

#[cfg(test)]
mod tests;
