//! The read sets of watched queries. A query keeps its own for as long as it is watched, because
//! without one it would run again after every write. Equal read sets are kept once, and each holds a
//! reservation from the memory account. One that does not fit is kept in a coarse form.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use flower_api::limits::KIB;
use flower_engine::{ReadSet, Space};
use flower_runtime::memory::{Account, Owner, Reservation};

use super::{
    dependencies::Dependencies,
    index::{Index, Match, SetId},
    key::Key,
};

/// Identifies a query.
pub(super) type Id = u64;

/// The memory of a read set beside its contents.
const SET_BYTES: u64 = 384;
/// A read set may always grow by this much at once, about 200 rows. The admission of its watch
/// covers that, and a coarse form would save little.
const FREE_GROWTH_BYTES: u64 = 4 * KIB;
/// Read sets above this size, about 3,200 rows, are large.
const LARGE_BYTES: u64 = 64 * KIB;
/// Together, they may take the budget divided by this. A single watch can have a thousand.
const LARGE_PART: u64 = 8;

/// The totals of all read sets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadSetStats {
    pub bytes: u64,
    /// The part in large ones.
    large_bytes: u64,
    /// The number of coarse ones.
    pub coarse: u64,
}

#[derive(Default)]
pub(super) struct ReadSets {
    account: Account,
    sets: BTreeMap<SetId, Set>,
    by_contents: BTreeMap<Arc<Dependencies>, SetId>,
    of_query: BTreeMap<Id, SetId>,
    readers: BTreeSet<(SetId, Id)>,
    index: Index,
    last_id: SetId,
    /// The set that was kept last. The users of a shared query often come one after another.
    last_kept: SetId,
    stats: ReadSetStats,
}

struct Set {
    form: Form,
    /// The read set from which it was last made. It spares hashing that again.
    source: Weak<ReadSet>,
    memory: Reservation,
}

#[derive(Default)]
struct Form {
    dependencies: Arc<Dependencies>,
    /// The coarse form of a large set, for when memory is exhausted.
    fallback: Option<Box<Dependencies>>,
    /// The bytes that the account denied to the exact form, unless that is large.
    denied_bytes: u64,
}

impl Form {
    fn of(dependencies: Dependencies) -> Self {
        Self {
            dependencies: Arc::new(dependencies),
            ..Self::default()
        }
    }

    fn stats(&self) -> ReadSetStats {
        let fallback = self.fallback.as_deref().map(Dependencies::bytes);
        let bytes = SET_BYTES + self.dependencies.bytes() + fallback.unwrap_or(0);
        ReadSetStats {
            bytes,
            large_bytes: fallback.map_or(0, |_| bytes),
            coarse: self.dependencies.is_coarse().into(),
        }
    }
}

impl ReadSets {
    pub fn new(account: Account) -> Self {
        Self {
            account,
            ..Self::default()
        }
    }

    pub fn stats(&self) -> ReadSetStats {
        self.stats
    }

    pub fn has(&self, query: Id) -> bool {
        self.of_query.contains_key(&query)
    }

    /// The bytes for lack of which a query's read set is coarse, if it is of an ordinary size.
    pub(crate) fn denied_bytes(&self, query: Id) -> u64 {
        self.set_of(query).map_or(0, |set| set.form.denied_bytes)
    }

    fn set_of(&self, query: Id) -> Option<&Set> {
        self.sets.get(self.of_query.get(&query)?)
    }

    /// Makes `reads` the read set of a query. Returns whether it is known to be the same as before.
    pub fn keep(&mut self, query: Id, key: &Key, reads: &Arc<ReadSet>) -> bool {
        let own = self.of_query.get(&query).copied();
        let is_made_from_it = |id: &SetId| {
            let set = self.sets.get(id).filter(|set| set.form.denied_bytes == 0);
            set.is_some_and(|set| set.source.as_ptr() == Arc::as_ptr(reads))
        };
        let known = own
            .into_iter()
            .chain([self.last_kept])
            .find(is_made_from_it);
        let found = known.map_or_else(|| self.find(query, key, reads), Ok);
        let is_own = found.as_ref().ok() == own.as_ref() && own.is_some();
        let id = found.unwrap_or_else(|form| self.store(query, key, form));
        if own != Some(id) {
            self.remove(query);
            self.of_query.insert(query, id);
            self.readers.insert((id, query));
        }
        self.last_kept = id;
        self.sets.get_mut(&id).is_some_and(|set| {
            set.source = Arc::downgrade(reads);
            is_own && !set.form.dependencies.is_coarse()
        })
    }

    /// The set that stands for `reads`, or else the form that a new one should have.
    fn find(&self, query: Id, key: &Key, reads: &ReadSet) -> Result<SetId, Form> {
        let exact = Dependencies::exact(reads);
        if let Some(id) = self.by_contents.get(&exact) {
            return Ok(*id);
        }
        let form = self.choose_form(query, key, reads, exact);
        let equal = self.by_contents.get(&form.dependencies);
        equal.copied().ok_or(form)
    }

    fn choose_form(&self, query: Id, key: &Key, reads: &ReadSet, exact: Dependencies) -> Form {
        let bytes = SET_BYTES + exact.bytes();
        let held = self.set_of(query).map(|set| set.form.stats());
        let held = held.unwrap_or_default();
        let growth = bytes.saturating_sub(held.bytes);
        let is_granted = || {
            let ask = || (self.account).try_reserve(Owner::Watches, key.share().as_ref(), growth);
            growth <= FREE_GROWTH_BYTES || ask().is_some()
        };
        if bytes <= LARGE_BYTES {
            return match is_granted() {
                true => Form::of(exact),
                false => Form {
                    denied_bytes: growth,
                    ..Form::of(Dependencies::coarse(reads))
                },
            };
        }
        let coarse = Dependencies::coarse(reads);
        let share = self.account.balance().limits.budget / LARGE_PART;
        match self.stats.large_bytes - held.large_bytes + bytes <= share && is_granted() {
            true => Form {
                fallback: Some(Box::new(coarse)),
                ..Form::of(exact)
            },
            false => Form::of(coarse),
        }
    }

    /// Stores a new form. It takes the place of the query's old one unless others share that,
    /// because most of their entries in the index are the same.
    fn store(&mut self, query: Id, key: &Key, form: Form) -> SetId {
        let own = self.of_query.get(&query).copied();
        let id = match own.filter(|id| self.readers_of(*id).nth(1).is_none()) {
            Some(id) => id,
            None => self.create(key),
        };
        self.replace(id, form);
        id
    }

    fn create(&mut self, key: &Key) -> SetId {
        while self.sets.contains_key(&self.last_id) {
            self.last_id = self.last_id.wrapping_add(1);
        }
        let set = Set {
            form: Form::default(),
            source: Weak::new(),
            memory: self.account.open(Owner::Watches, key.share().as_ref()),
        };
        self.stats.bytes += SET_BYTES;
        self.sets.insert(self.last_id, set);
        self.last_id
    }

    fn replace(&mut self, id: SetId, form: Form) {
        let Some(set) = self.sets.get_mut(&id) else {
            return;
        };
        let old = std::mem::replace(&mut set.form, form);
        let (before, after) = (old.stats(), set.form.stats());
        set.memory.set(after.bytes);
        let total = &mut self.stats;
        total.bytes = total.bytes + after.bytes - before.bytes;
        total.large_bytes = total.large_bytes + after.large_bytes - before.large_bytes;
        total.coarse = total.coarse + after.coarse - before.coarse;
        let new = &set.form.dependencies;
        self.index.replace(id, &old.dependencies, new);
        if self.by_contents.get(&old.dependencies) == Some(&id) {
            self.by_contents.remove(&old.dependencies);
        }
        if **new != Dependencies::default() {
            self.by_contents.entry(new.clone()).or_insert(id);
        }
    }

    pub fn remove(&mut self, query: Id) {
        let Some(id) = self.of_query.remove(&query) else {
            return;
        };
        self.readers.remove(&(id, query));
        if self.readers_of(id).next().is_none() {
            self.replace(id, Form::default());
            self.sets.remove(&id);
            self.stats.bytes -= SET_BYTES;
        }
    }

    /// Makes the large sets coarse, and returns their number.
    pub(crate) fn coarsen_large(&mut self) -> usize {
        let large = self
            .sets
            .iter()
            .filter(|(_, set)| set.form.fallback.is_some());
        let large = Vec::from_iter(large.map(|(id, _)| *id));
        for id in &large {
            let fallback = self.sets.get(id).and_then(|set| set.form.fallback.clone());
            self.replace(*id, Form::of(*fallback.unwrap_or_default()));
        }
        large.len()
    }

    fn readers_of(&self, id: SetId) -> impl Iterator<Item = Id> {
        let readers = self.readers.range((id, 0)..=(id, Id::MAX));
        readers.map(|(_, query)| *query)
    }

    /// The queries that a write of these sorted keys may affect.
    pub fn touched(&self, keys: &[(Space, Bytes)]) -> Vec<Id> {
        let mut touched = BTreeSet::new();
        self.index.find(keys, |id, found| {
            let has =
                |run| (self.sets.get(&id)).is_some_and(|it| it.form.dependencies.has_in_range(run));
            match found {
                Match::Prefix(run) if touched.contains(&id) || !has(run) => {}
                _ => drop(touched.insert(id)),
            }
        });
        Vec::from_iter(touched.into_iter().flat_map(|id| self.readers_of(id)))
    }

    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        let maps = [self.sets.len(), self.by_contents.len(), self.readers.len()];
        maps == [0; 3] && self.index.is_empty() && self.stats == ReadSetStats::default()
    }
}

impl fmt::Debug for ReadSets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.stats.fmt(f)
    }
}

#[cfg(test)]
mod tests;
