//! A cache of values by space and key, bounded in bytes. An entry is valid from the view that
//! stored it onward. A write removes the entry and leaves a stamp, so that a reader of an older
//! view cannot put the old value back.

mod metadata;

use std::{
    hash::{BuildHasherDefault, Hash, Hasher},
    sync::atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use flower_engine::{Space, partition::metadata_owner};
use parking_lot::Mutex;
use quick_cache::{
    Equivalent, OptionsBuilder, Weighter,
    sync::{Cache, DefaultLifecycle},
};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Fixed, so that eviction does not depend on the number of cores.
const SHARDS: usize = 8;
const STRIPES: usize = 64;
const SLOTS: usize = 256;
/// The approximate size of an entry, excluding its key and value.
const OVERHEAD_BYTES: u64 = 112;
/// Larger bundles are not cached. The node keeps the text of those that it has loaded.
const MAX_BUNDLE_BYTES: usize = 64 << 10;

/// Statistics of the value cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ValueCacheStats {
    /// Bytes held.
    pub bytes: u64,
    /// Values held.
    pub values: u64,
    /// Reads served from the cache.
    pub hits: u64,
    /// Reads of cached spaces that went to the tables.
    pub misses: u64,
}

/// The value cache.
///
/// Views are numbered by `seq`, which increases with each applied entry. View `seq` may use an
/// entry stored by view `from` only if `from <= seq` and the key was not written in between. The
/// latter holds because a write removes the entry before its own view exists, and an insertion is
/// rejected once a write after `from` has been stamped. A key's stamp, removal and insertion all
/// happen under one lock.
pub(crate) struct ValueCache {
    entries: Option<Entries>,
    /// Last write of the keys that hash to a slot.
    stamps: Box<[Mutex<[u64; SLOTS]>]>,
    hits: AtomicU64,
    misses: AtomicU64,
    /// The hits outside the metadata, which every call reads. `hits` counts the others.
    row_hits: AtomicU64,
}

type Entries = Cache<
    CacheKey,
    CachedValue,
    Weight,
    BuildHasherDefault<Xxh3Hasher>,
    DefaultLifecycle<CacheKey, CachedValue>,
>;

impl ValueCache {
    /// Holds at most `capacity` bytes; none for 0.
    pub(crate) fn new(capacity: u64) -> Self {
        let options = OptionsBuilder::new()
            .shards(SHARDS)
            .estimated_items_capacity(usize::try_from(capacity / 512).unwrap_or(usize::MAX).max(1))
            .weight_capacity(capacity)
            .build();
        let entries = options.ok().filter(|_| capacity > 0).map(|options| {
            Cache::with_options(
                options,
                Weight,
                BuildHasherDefault::default(),
                DefaultLifecycle::default(),
            )
        });
        Self {
            entries,
            stamps: (0..STRIPES).map(|_| Mutex::new([0; SLOTS])).collect(),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
            row_hits: AtomicU64::new(0),
        }
    }

    /// An empty cache that continues this one's counters.
    pub(crate) fn successor(&self, capacity: u64) -> Self {
        let copy = |counter: &AtomicU64| counter.load(Ordering::Relaxed).into();
        Self {
            hits: copy(&self.hits),
            misses: copy(&self.misses),
            row_hits: copy(&self.row_hits),
            ..Self::new(capacity)
        }
    }

    /// Changes the capacity, evicting as needed. A disabled cache stays disabled.
    pub(crate) fn resize(&self, capacity: u64) {
        if let Some(entries) = &self.entries {
            entries.set_capacity(capacity);
        }
    }

    /// Whether values of `space` are kept. Index entries and receipts are read once or in runs.
    pub(crate) fn keeps(&self, space: Space) -> bool {
        self.entries.is_some()
            && matches!(
                space,
                Space::Meta | Space::Data | Space::Deploy | Space::Cells
            )
    }

    /// The result of a lookup in the view `seq`, if it is cached.
    pub(crate) fn get(&self, space: Space, key: &[u8], seq: u64) -> Option<Option<Bytes>> {
        let entry = KeyRef::of(space, key);
        let held = self.entries.as_ref()?.get(&entry);
        let held = held.filter(|held| held.from <= seq);
        let found = held.and_then(|held| match entry.space {
            Some(_) => Some(held.value),
            None => metadata::get(held.value?, space, key),
        });
        let counter = match (&found, space) {
            (Some(_), Space::Data | Space::Cells) => &self.row_hits,
            (Some(_), _) => &self.hits,
            (None, _) => &self.misses,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        found
    }

    /// Caches a lookup in the view `seq`, unless the key was written since. Absence is cached only
    /// for metadata, where every call checks the same few keys.
    pub(crate) fn put(&self, space: Space, key: &[u8], value: Option<&Bytes>, seq: u64) {
        let wanted = match value {
            Some(value) => space != Space::Deploy || value.len() <= MAX_BUNDLE_BYTES,
            None => space == Space::Meta,
        };
        let Some(entries) = self.entries.as_ref().filter(|_| wanted) else {
            return;
        };
        let entry = KeyRef::of(space, key);
        let (stripe, slot) = self.slot(&entry);
        let stamps = stripe.lock();
        if stamps[slot] > seq {
            return;
        }
        let mut held = CachedValue {
            value: value.cloned(),
            from: seq,
        };
        if entry.space.is_none() {
            // None of the partition's metadata was written after either view.
            let before = entries.peek(&entry);
            held.from = before.as_ref().map_or(seq, |before| before.from.min(seq));
            let packed = before.and_then(|before| before.value).unwrap_or_default();
            held.value = metadata::with(&packed, space, key, value.map(|value| &value[..]));
            if held.value.is_none() {
                return;
            }
        }
        let key = CacheKey {
            space: entry.space,
            key: SmallVec::from(entry.key),
        };
        entries.insert(key, held);
    }

    /// Invalidates `key`, which is written in view `seq`. Call it before that view is published.
    pub(crate) fn written(&self, space: Space, key: &[u8], seq: u64) {
        let Some(entries) = self.entries.as_ref().filter(|_| self.keeps(space)) else {
            return;
        };
        let entry = KeyRef::of(space, key);
        let (stripe, slot) = self.slot(&entry);
        let mut stamps = stripe.lock();
        stamps[slot] = seq;
        entries.remove(&entry);
    }

    fn slot(&self, entry: &KeyRef<'_>) -> (&Mutex<[u64; SLOTS]>, usize) {
        let hash = entry.digest() as usize;
        (&self.stamps[hash % STRIPES], hash / STRIPES % SLOTS)
    }

    pub(crate) fn row_hits(&self) -> u64 {
        self.row_hits.load(Ordering::Relaxed)
    }

    pub(crate) fn stats(&self) -> ValueCacheStats {
        ValueCacheStats {
            bytes: self.entries.as_ref().map_or(0, Cache::weight),
            values: self.entries.as_ref().map_or(0, |e| e.len() as u64),
            hits: self.hits.load(Ordering::Relaxed) + self.row_hits(),
            misses: self.misses.load(Ordering::Relaxed),
        }
    }
}

#[derive(Clone, PartialEq, Eq)]
struct CacheKey {
    space: Option<Space>,
    /// Most partition names fit inline, which saves a CPU cache miss per lookup.
    key: SmallVec<u8, 22>,
}

/// The key of a cache entry. Without a space, it names the partition whose metadata the entry holds.
struct KeyRef<'a> {
    space: Option<Space>,
    key: &'a [u8],
}

impl<'a> KeyRef<'a> {
    fn of(space: Space, key: &'a [u8]) -> Self {
        let owner = metadata_owner(space, key);
        Self {
            space: owner.is_none().then_some(space),
            key: owner.unwrap_or(key),
        }
    }

    /// Has no random seed, so that simulations repeat.
    fn digest(&self) -> u64 {
        xxh3_64_with_seed(self.key, self.space.map_or(u64::MAX, |space| space as u64))
    }
}

impl Hash for CacheKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let (space, key) = (self.space, &self.key[..]);
        KeyRef { space, key }.hash(state);
    }
}

impl Hash for KeyRef<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.digest());
    }
}

impl Equivalent<CacheKey> for KeyRef<'_> {
    fn equivalent(&self, other: &CacheKey) -> bool {
        self.space == other.space && *self.key == *other.key
    }
}

#[derive(Clone)]
struct CachedValue {
    value: Option<Bytes>,
    from: u64,
}

#[derive(Clone)]
struct Weight;

impl Weighter<CacheKey, CachedValue> for Weight {
    fn weight(&self, key: &CacheKey, held: &CachedValue) -> u64 {
        (key.key.len() + held.value.as_ref().map_or(0, Bytes::len)) as u64 + OVERHEAD_BYTES
    }
}

/// Passes a key's digest through.
#[derive(Default)]
struct Xxh3Hasher(u64);

impl Hasher for Xxh3Hasher {
    fn finish(&self) -> u64 {
        self.0
    }
    fn write_u64(&mut self, digest: u64) {
        self.0 = digest;
    }
    fn write(&mut self, bytes: &[u8]) {
        self.0 = xxh3_64_with_seed(bytes, self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const K: &[u8] = b"k";

    fn get(cache: &ValueCache, seq: u64) -> Option<Bytes> {
        cache.get(Space::Data, K, seq).flatten()
    }

    #[test]
    fn an_older_view_never_sees_a_newer_value_nor_the_reverse() {
        let cache = ValueCache::new(1 << 20);
        let (old, new) = (Bytes::from_static(b"old"), Bytes::from_static(b"new"));
        cache.put(Space::Data, K, Some(&old), 5);
        assert_eq!(get(&cache, 4), None, "read by a later view");
        assert_eq!(get(&cache, 5), Some(old.clone()));
        assert_eq!(get(&cache, 9), Some(old.clone()), "not written since");

        cache.written(Space::Data, K, 10);
        assert_eq!(get(&cache, 10), None);
        cache.put(Space::Data, K, Some(&old), 9);
        assert_eq!(get(&cache, 10), None, "a late reader puts nothing back");
        cache.put(Space::Data, K, Some(&new), 10);
        assert_eq!(get(&cache, 10), Some(new));
        assert_eq!(get(&cache, 9), None);
    }

    #[test]
    fn absent_metadata_is_cached_until_it_is_written() {
        let cache = ValueCache::new(1 << 20);
        cache.put(Space::Meta, K, None, 5);
        cache.put(Space::Data, K, None, 5);
        assert_eq!(cache.get(Space::Meta, K, 6), Some(None));
        assert_eq!(cache.get(Space::Data, K, 6), None);
        cache.written(Space::Meta, K, 7);
        assert_eq!(cache.get(Space::Meta, K, 7), None);
    }

    #[test]
    fn a_write_to_a_partitions_metadata_evicts_all_of_it_and_no_other() {
        let cache = ValueCache::new(1 << 20);
        let keys: [(Space, &[u8]); 4] = [
            (Space::Meta, b"/a\0active"),
            (Space::Deploy, b"/a\0hash"),
            (Space::Meta, b"#t\0a"),
            (Space::Meta, b"/ab\0active"),
        ];
        let put = |seq| {
            for (space, key) in keys {
                cache.put(space, key, Some(&Bytes::from_static(key)), seq);
            }
        };
        let cached = |seq| keys.map(|(space, key)| cache.get(space, key, seq).flatten());
        let all = keys.map(|(_, key)| Some(Bytes::from_static(key)));
        put(5);
        assert_eq!((cached(5), cache.stats().values), (all.clone(), 2));
        assert_eq!(cached(4), [None, None, None, None]);

        cache.written(Space::Meta, b"#t\0a", 7);
        put(6);
        assert_eq!(cached(7), [None, None, None, all[3].clone()]);
        put(7);
        assert_eq!(cached(7), all);
        assert_eq!(cached(6), [None, None, None, all[3].clone()]);
    }

    #[test]
    fn it_stays_below_its_capacity_and_keeps_spaces_apart() {
        let cache = ValueCache::new(64 << 10);
        let value = Bytes::from(vec![7; 1000]);
        for n in 0..1000_u32 {
            cache.put(Space::Data, &n.to_be_bytes(), Some(&value), 1);
        }
        let stats = cache.stats();
        assert!(stats.bytes <= 64 << 10, "{stats:?}");
        assert!(stats.values > 10, "{stats:?}");
        cache.put(Space::Deploy, K, Some(&value), 1);
        assert_eq!(get(&cache, 1), None);
        assert!(!cache.keeps(Space::Receipts));
        assert!(!ValueCache::new(0).keeps(Space::Data));
    }
}
