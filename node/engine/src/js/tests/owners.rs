//! Module state never passes from one partition or user to another.

use std::sync::Arc;

use flower_api::access::Caller;
use proptest::prelude::*;
use serde_json::json;

use super::{TestDb, database, database_with};
use crate::{
    Isolate, Limits, PatchBuilder, Space,
    data::{key::meta, partition::Partition},
    js::heap::UNTRACKED,
};

/// `step` returns all state, then changes one part of it. The parts cover the ways to hold state,
/// and the ways to free, grow or move a block that the loaded bundle had.
const APP: &str = r#"
import { mutation } from "@flower/sdk";
let variable = "none", text = "x".repeat(3000), big = 1n;
const list = [0], map = new Map([[0, 0]]), weak = new WeakMap(), pattern = /a/g;
const object = { first: 0 }, bytes = new Uint8Array(2000);
let rows = Array.from({ length: 300 }, (_, id) => ({ id, name: `row ${id}` }));
const once = ((value) => (next) => (value ??= next))();
class Registry { static #last; static swap(next) { const last = this.#last; this.#last = next; return last; } }
const numbers = (function* () { for (let n = 0; ; n++) yield n; })();
const changes = [
  (n) => (variable = `secret ${n}`),
  (n) => (text += `${n}`.repeat(n)).length,
  (n) => String((big *= BigInt(n + 2) ** 9n)).length,
  (n) => list.push(...Array(n).fill(n)),
  (n) => { for (let i = 0; i < n; i++) map.set(`key ${n} ${i}`, i); },
  (n) => [weak.get(object), weak.set(object, n) && 0],
  () => pattern.test("aaaa"),
  (n) => { for (let i = 0; i < n; i++) object[`field ${n} ${i}`] = i; delete object.first; },
  (n) => (bytes[n] = 1),
  (n) => (rows = rows.slice(n)).length,
  (n) => once(n),
  (n) => Registry.swap(n),
  () => numbers.next().value,
  (n) => Symbol.keyFor(Symbol.for(`symbol ${n}`)),
  (n) => { for (let i = 0; i < 20 * n; i++) { const cycle = { list }; cycle.self = cycle; } },
  (n) => [new URL(`https://example.com/${n}`).pathname, "a".localeCompare("B"), new TextEncoder().encode("é").length],
  (n) => { variable = n; throw new Error(`failure ${n}`); },
  (n) => { variable = n; Promise.reject(new Error("unhandled")); },
];
export const step = mutation({ allow: "anyone" }, (tx, { change, n }) => {
  const state = [variable, text.length, list.length, map.size, pattern.lastIndex, Object.keys(object).length,
    bytes.indexOf(1), rows.length, rows.at(-1)];
  return [state, changes[change](n) ?? null];
});
export const allocate = mutation({}, (tx, { kib }) => new Uint8Array(kib << 10).length);
export const random = mutation({ allow: "anyone" }, () => crypto.randomUUID());
"#;
const CHANGES: usize = 18;

fn user(name: &str) -> Caller {
    Caller::User(json!({ "sub": name }).to_string().into())
}

/// The result or the exception of a call.
fn step(db: &mut TestDb, partition: &str, caller: &Caller, change: usize, n: u32) -> String {
    let partition = Partition::new(partition).unwrap();
    let (view, stamp) = (partition.view(Arc::new(db.view.clone())), db.stamp());
    let args = json!({ "change": change, "n": n }).to_string();
    db.isolate.set_caller(caller.clone());
    let done = (db.isolate).mutate("step", &args, view, stamp, &db.deadline);
    done.map_or_else(
        |_| db.isolate.thrown().unwrap().to_owned(),
        |done| done.result,
    )
}

fn sees_secret(db: &mut TestDb, partition: &str, caller: &Caller) -> bool {
    step(db, partition, caller, 0, 1).contains(r#"[["secret"#)
}

#[test]
fn state_lasts_only_while_the_partition_and_the_user_stay_the_same() {
    let mut db = database(APP);
    let owners = [
        ("_", Caller::Service, true),
        ("acme", Caller::Service, true),
        ("globex", Caller::Service, true),
        ("globex", user("ann"), true),
        ("globex", user("bob"), true),
        ("_", user("bob"), true),
        ("_", Caller::Anonymous, false),
        ("_", Caller::AnyUser, false),
        ("_", Caller::Action, false),
        ("_", Caller::Admin, true),
    ];
    for (partition, caller, lasts) in owners {
        let seen = [(); 2].map(|()| sees_secret(&mut db, partition, &caller));
        assert_eq!(seen, [false, lasts], "{partition} {caller:?}");
    }
}

#[test]
fn a_new_partition_does_not_inherit_the_state_of_a_deleted_one() {
    let mut db = database(APP);
    for revision in ["1", "2"] {
        let mut patch = PatchBuilder::new();
        patch.put(Space::Meta, meta::ACTIVE, revision.as_bytes().to_vec());
        let patch = Partition::new("acme")
            .unwrap()
            .patch(&db.view, &patch.seal())
            .unwrap();
        db.view.apply(&patch);
        assert!(!sees_secret(&mut db, "acme", &Caller::Service));
    }
}

#[test]
fn a_reset_does_not_repeat_random_numbers() {
    let mut db = database(APP);
    db.isolate.seed_crypto([7; 32]);
    let [first, second] = [(); 2].map(|()| {
        db.isolate.set_caller(Caller::Anonymous);
        db.mutate("random", json!({}))
    });
    assert_ne!(first, second);
}

#[test]
fn the_snapshot_yields_its_memory_to_a_call_and_the_isolate_is_then_replaced() {
    let heap_bytes = 8 << 20;
    let limits = Limits {
        heap_bytes,
        ..Limits::default()
    };
    let mut db = database_with(APP, limits);
    db.mutate("allocate", json!({ "kib": 1024 }));
    assert!(!db.isolate.must_recycle());
    assert!(db.isolate.memory_bytes() > db.isolate.heap_bytes());

    let free = heap_bytes - db.isolate.heap_bytes() - (128 << 10);
    db.mutate("allocate", json!({ "kib": free >> 10 }));
    assert!(db.isolate.must_recycle());
    db.isolate.set_caller(Caller::Admin);
    let problem = db.fails("allocate", json!({ "kib": 1 }));
    assert!(problem.detail.contains("cannot be reset"), "{problem}");
}

/// [`APP`] with about `mib` MiB of objects that no call changes.
fn with_library(mib: usize) -> String {
    let items = mib << 10;
    format!(
        "{APP} const library = Array.from({{ length: {items} }}, () => new Uint8Array(900).fill(1));
         export const size = mutation({{}}, () => library.length);"
    )
}

#[test]
#[cfg(target_os = "linux")]
fn a_large_bundle_shares_its_pages_with_the_snapshot_and_is_not_reloaded() {
    let limits = Limits {
        heap_bytes: 8 << 20,
        ..Limits::default()
    };
    let mut db = database_with(&with_library(4), limits);
    assert!(db.isolate.heap_bytes() > limits.heap_bytes / 2);
    for n in 0..2_500 {
        let caller = user(&n.to_string());
        assert!(!sees_secret(&mut db, "_", &caller));
        assert!(!db.isolate.must_recycle(), "after {n} calls");
    }
    let extra = db.isolate.memory_bytes() - db.isolate.heap_bytes();
    assert!(extra < 1 << 20, "{extra}");
}

#[test]
#[cfg(target_os = "linux")]
fn garbage_beside_a_large_bundle_does_not_cause_a_reload() {
    let limits = Limits {
        heap_bytes: 8 << 20,
        ..Limits::default()
    };
    let litter = "export const litter = mutation({}, () => {
        const cycle = { bytes: new Uint8Array(100_000) };
        cycle.self = cycle;
    });";
    let mut db = database_with(&(with_library(3) + litter), limits);
    for n in 0..100 {
        db.mutate("litter", json!({}));
        assert!(!db.isolate.must_recycle(), "after {n} calls");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn a_reset_isolate_behaves_like_a_freshly_loaded_one(
        owners in prop::collection::vec(prop::collection::vec((0..CHANGES, 0..400_u32), 1..12), 8),
        untracked: bool,
    ) {
        UNTRACKED.set(untracked);
        let (mut reused, mut fresh) = (database(APP), database(APP));
        for (owner, calls) in owners.into_iter().enumerate() {
            fresh.isolate = Isolate::new(fresh.deployment.clone(), &Limits::default()).unwrap();
            let caller = user(&owner.to_string());
            for (change, n) in calls {
                let expected = step(&mut fresh, "_", &caller, change, n);
                prop_assert_eq!(step(&mut reused, "_", &caller, change, n), expected);
                prop_assert_eq!(reused.isolate.heap_bytes(), fresh.isolate.heap_bytes());
            }
        }
        let meter = reused.isolate.meter_handle();
        drop(reused);
        prop_assert_eq!(meter.heap(), 0);
    }
}

#[test]
fn gaps_in_a_loaded_heap_do_not_spread_a_calls_writes() {
    let written = |gap_every: u32| {
        let mut db = database(&format!(
            "import {{ mutation }} from '@flower/sdk';
             const objects = (length) => Array.from({{ length }}, (_, id) => ({{ id }}));
             const kept = objects(20000).filter(({{ id }}) => id % {gap_every});
             export const f = mutation({{}}, () => objects(30).length + Math.sign(kept.length));"
        ));
        let loaded = db.isolate.memory_bytes();
        for caller in [Caller::Service, Caller::Admin] {
            db.isolate.set_caller(caller);
            assert_eq!(db.f(), 31);
        }
        db.isolate.memory_bytes() - loaded
    };
    let (packed, fragmented) = (written(20_000), written(200));
    assert!(fragmented <= packed + packed / 4, "{packed} {fragmented}");
}
