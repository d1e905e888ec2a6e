//! Tests of cache validity and eviction order.

use flower_api::Revision;
use flower_engine::{Entry as LogEntry, EntryKind, PatchBuilder, ReadSetBuilder, Space};
use flower_raft::storage::recent::Written;

use super::*;

fn key(name: &str) -> Key {
    Key {
        caller: Default::default(),
        name: name.into(),
        args: "{}".into(),
    }
}

fn outcome(key: &Key, result: &str, read: &[u8]) -> Arc<QueryOutcome> {
    let mut reads = ReadSetBuilder::default();
    reads.record(Space::Data, read);
    Arc::new(QueryOutcome::new(
        key,
        Ok(result.into()),
        Some(reads.finish()),
    ))
}

fn write(ring: &mut Ring, index: u64, written: &[u8]) {
    let mut patch = PatchBuilder::new();
    patch.delete(Space::Data, written.to_vec());
    let entry = LogEntry {
        kind: EntryKind::Mutations,
        revision: Revision(index),
        stamp_ms: 0,
        patches: vec![Arc::new(patch.seal())],
    };
    ring.note(Written::of(index, &entry));
}

fn value(found: CacheLookup) -> Option<String> {
    match found {
        CacheLookup::Valid(outcome, _) => {
            let json = outcome.result.as_ref().unwrap();
            Some(String::from_utf8(json.to_vec()).unwrap())
        }
        CacheLookup::Newer => Some("newer".into()),
        CacheLookup::Nothing => None,
    }
}

/// The queries whose results are cached.
fn names(cache: &Cache) -> String {
    let mut names = Vec::from_iter(cache.entries.keys().map(|key| &*key.name));
    names.sort_unstable();
    names.join(" ")
}

#[test]
fn a_result_is_valid_until_its_read_set_is_written() {
    let mut ring = Ring::new(1 << 20, 10);
    let mut cache = Cache::new(1 << 20);
    let (q, live) = (key("q"), Arc::<str>::from("live"));
    cache.put(&q, &live, 10, &outcome(&q, "1", b"a"), false);
    assert_eq!(value(cache.find(&q, "live", 10, &ring)), Some("1".into()));
    assert_eq!(
        value(cache.find(&q, "live", 9, &ring)),
        Some("newer".into())
    );
    write(&mut ring, 11, b"b");
    ring.pass(12);
    assert_eq!(value(cache.find(&q, "live", 12, &ring)), Some("1".into()));
    write(&mut ring, 13, b"a");
    assert_eq!(value(cache.find(&q, "live", 12, &ring)), Some("1".into()));
    assert_eq!(value(cache.find(&q, "live", 13, &ring)), None);
    assert_eq!(cache.stats().bytes, 0, "an invalidated result is removed");
}

#[test]
fn another_deployment_or_evicted_history_is_a_miss() {
    let mut ring = Ring::new(1 << 20, 10);
    let mut cache = Cache::new(1 << 20);
    let (q, live) = (key("q"), Arc::<str>::from("live"));
    cache.put(&q, &live, 10, &outcome(&q, "1", b"a"), false);
    assert_eq!(value(cache.find(&q, "next", 10, &ring)), None);
    cache.put(&q, &live, 10, &outcome(&q, "1", b"a"), false);
    ring.reset(20);
    assert_eq!(value(cache.find(&q, "live", 20, &ring)), None);
    // The read set is unknown, or the result is too large.
    let untracked = Arc::new(QueryOutcome::new(&q, Ok("1".into()), None));
    cache.put(&q, &live, 20, &untracked, false);
    let large = outcome(&q, &"x".repeat(1 << 19), b"a");
    cache.put(&q, &live, 20, &large, false);
    assert_eq!(value(cache.find(&q, "live", 20, &ring)), None);
    // An older result does not replace a newer one.
    cache.put(&q, &live, 20, &outcome(&q, "2", b"a"), false);
    cache.put(&q, &live, 19, &outcome(&q, "1", b"a"), false);
    assert_eq!(value(cache.find(&q, "live", 20, &ring)), Some("2".into()));
}

#[test]
fn evicts_unwatched_results_first_in_lru_order() {
    let ring = Ring::new(1 << 20, 1);
    let mut cache = Cache::new(10_000);
    let live = Arc::<str>::from("live");
    let keys: Vec<Key> = ["a", "b", "c", "d", "e"].map(key).to_vec();
    let body = "x".repeat(2_000);
    let put = |cache: &mut Cache, k: &Key, watched| {
        cache.put(k, &live, 1, &outcome(k, &body, b"r"), watched)
    };
    put(&mut cache, &keys[0], true);
    for key in &keys[1..4] {
        put(&mut cache, key, false);
    }
    cache.find(&keys[1], "live", 1, &ring);
    cache.watch(&keys[2], true);
    put(&mut cache, &keys[4], false);
    assert_eq!(names(&cache), "a b c e");
    cache.watch(&keys[0], false);
    put(&mut cache, &keys[3], false);
    assert_eq!(names(&cache), "a c d e");
    put(&mut cache, &keys[1], false);
    assert_eq!(names(&cache), "a b c d");
    assert_eq!(cache.stats().evictions, 3);
    assert!(cache.stats().bytes <= 10_000);
}

#[test]
fn a_large_cache_admits_an_unwatched_query_on_its_second_miss() {
    let (ring, live) = (Ring::new(1 << 20, 1), Arc::<str>::from("live"));
    let mut cache = Cache::new(1 << 30);
    let mut cached = |name: &str, watched| {
        let query = key(name);
        cache.put(&query, &live, 1, &outcome(&query, "1", b"a"), watched);
        value(cache.find(&query, "live", 1, &ring)).is_some()
    };
    assert!((0..OPEN_ENTRIES).all(|n| cached(&n.to_string(), false)));
    assert!(!cached("repeated", false));
    assert!(cached("repeated", false));
    assert!(cached("watched", true));
}

#[test]
fn only_unused_and_unwatched_results_expire() {
    let ring = Ring::new(1 << 20, 10);
    let mut cache = Cache::new(1 << 20);
    let live = Arc::<str>::from("live");
    let [unused, used, watched] = ["unused", "used", "watched"].map(key);
    for key in [&unused, &used, &watched] {
        cache.put(key, &live, 10, &outcome(key, "1", b"a"), *key == watched);
    }
    let left_after = |cache: &mut Cache, now_ms| {
        cache.expire(now_ms);
        names(cache)
    };
    let all = "unused used watched";
    assert_eq!(left_after(&mut cache, EXPIRY_PERIOD_MS), all);
    assert!(value(cache.find(&used, "live", 10, &ring)).is_some());
    assert_eq!(left_after(&mut cache, 2 * EXPIRY_PERIOD_MS - 1), all);
    assert_eq!(left_after(&mut cache, 2 * EXPIRY_PERIOD_MS), "used watched");
    cache.watch(&watched, false);
    assert_eq!(left_after(&mut cache, 3 * EXPIRY_PERIOD_MS), "watched");
    assert_eq!(left_after(&mut cache, 4 * EXPIRY_PERIOD_MS), "");
    assert_eq!(cache.stats().bytes, 0);
}
