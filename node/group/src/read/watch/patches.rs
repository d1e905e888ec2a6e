//! The recent versions of large results, and the patches between them. Watches share both.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;

use super::diff::diff;
use crate::read::cache::key::{Etag, Key, QueryOutcome};

/// Smaller results are always sent whole.
pub(super) const MIN_BYTES: u64 = 4 << 10;
/// Versions kept of each query. A client that is further behind gets the whole result.
const VERSIONS: usize = 4;

/// A JSON Patch to the result with the ETag `base`.
#[derive(Debug, Clone)]
pub struct Patch {
    pub base: Etag,
    pub operations: Bytes,
}

struct Version {
    etag: Etag,
    json: Bytes,
    /// The patches that lead here; `None` where the whole result is better.
    from: Vec<(Etag, Option<Bytes>)>,
}

#[derive(Default)]
struct History {
    versions: VecDeque<Version>,
    /// Its position in [`Cache::by_age`].
    changed: u64,
    bytes: u64,
}

#[derive(Default)]
struct Cache {
    /// By query, so that no client can name another's result as its base.
    histories: BTreeMap<Key, History>,
    by_age: BTreeMap<u64, Key>,
    changes: u64,
    bytes: u64,
}

pub(super) struct Patches {
    limit: u64,
    cache: Mutex<Cache>,
}

impl Patches {
    /// Keeps up to `limit` bytes.
    pub fn new(limit: u64) -> Self {
        let cache = Mutex::default();
        Self { limit, cache }
    }

    /// Records a result that is about to be sent, and returns the patch from `base` to it.
    pub fn between(&self, key: &Key, base: Option<Etag>, outcome: &QueryOutcome) -> Option<Patch> {
        let (etag, json) = (outcome.etag, outcome.result.as_ref().ok()?);
        let patch = |operations| {
            Some(Patch {
                base: base?,
                operations,
            })
        };
        let (known, old) = {
            let cache = self.cache.lock();
            let known = cache.version(key, etag);
            let mut patches = known.into_iter().flat_map(|version| &version.from);
            if let Some((_, operations)) = patches.find(|(from, _)| Some(*from) == base) {
                return patch(operations.clone()?);
            }
            let old = base.and_then(|base| cache.version(key, base));
            (known.is_some(), old.map(|old| (old.etag, old.json.clone())))
        };
        let from = old.map(|(base, old)| (base, diff(&old, json).map(Bytes::from)));
        if !known || from.is_some() {
            let (json, from) = (json.clone(), from.clone().into_iter().collect());
            let version = Version { etag, json, from };
            self.cache.lock().add(key, version, self.limit);
        }
        patch(from?.1?)
    }
}

impl Cache {
    fn version(&self, key: &Key, etag: Etag) -> Option<&Version> {
        let mut versions = self.histories.get(key)?.versions.iter();
        versions.find(|version| version.etag == etag)
    }

    fn add(&mut self, key: &Key, mut version: Version, limit: u64) {
        let mut history = self.remove(key).unwrap_or_default();
        let same = history
            .versions
            .iter()
            .position(|old| old.etag == version.etag);
        if let Some(same) = same.and_then(|at| history.versions.remove(at)) {
            version.from.extend(same.from.into_iter().take(VERSIONS));
        }
        history.versions.push_front(version);
        history.versions.truncate(VERSIONS);
        let size = |history: &History| {
            let patches = history.versions.iter().flat_map(|version| &version.from);
            let patches = patches.filter_map(|(_, operations)| operations.as_ref());
            let all = patches.chain(history.versions.iter().map(|version| &version.json));
            key.bytes() + all.map(|bytes| bytes.len() as u64).sum::<u64>()
        };
        while size(&history) > limit / 2 && history.versions.len() > 1 {
            history.versions.pop_back();
        }
        self.changes += 1;
        (history.changed, history.bytes) = (self.changes, size(&history));
        self.bytes += history.bytes;
        self.by_age.insert(history.changed, key.clone());
        self.histories.insert(key.clone(), history);
        while self.bytes > limit
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.remove(&oldest);
        }
    }

    fn remove(&mut self, key: &Key) -> Option<History> {
        let history = self.histories.remove(key)?;
        self.by_age.remove(&history.changed);
        self.bytes -= history.bytes;
        Some(history)
    }
}

#[cfg(test)]
mod tests {
    use flower_engine::partition::Partition;

    use super::*;

    fn query(name: &str) -> Key {
        Key::new(&Partition::ROOT, name, "{}".to_owned())
    }

    fn result(key: &Key, count: u32) -> QueryOutcome {
        let json = format!(r#"{{"count":{count},"text":"{}"}}"#, "x".repeat(5_000));
        QueryOutcome::new(key, Ok(json), None)
    }

    #[test]
    fn a_patch_needs_a_recent_version_of_the_same_query() {
        let (patches, own, other) = (Patches::new(1 << 20), query("own"), query("other"));
        let between = |base: &QueryOutcome, count| {
            let patch = patches.between(&own, Some(base.etag), &result(&own, count));
            patch.map(|patch| patch.operations)
        };
        assert!(patches.between(&own, None, &result(&own, 0)).is_none());
        assert!(patches.between(&other, None, &result(&other, 0)).is_none());
        assert_eq!(between(&result(&other, 0), 1), None);
        for count in [1, 1, 2, 3, 4] {
            let expected = format!(r#"[{{"op":"replace","path":"/count","value":{count}}}]"#);
            assert_eq!(between(&result(&own, 0), count).unwrap(), expected);
        }
        assert_eq!(between(&result(&own, 0), 5), None);
    }

    #[test]
    fn the_cache_keeps_to_its_limit() {
        let patches = Patches::new(20_000);
        for count in 0..50 {
            let key = query(&format!("q{}", count % 7));
            patches.between(&key, None, &result(&key, count));
            let cache = patches.cache.lock();
            assert!((5_000..=20_000).contains(&cache.bytes));
            assert_eq!(cache.by_age.len(), cache.histories.len());
        }
    }
}
