//! Every call and every derived function starts from the heap of the loaded bundle.

use std::{
    ops::Bound,
    panic::{self, AssertUnwindSafe},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use flower_api::access::Caller;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{TestDb, database, database_with};
use crate::{Direction, Limits, Space, View, ViewError, js::heap::UNTRACKED};

const APP: &str = include_str!("apps/module-state.js");

fn with_derived_values() -> String {
    format!("{APP} export const read = declareDerivedValues();")
}

fn user(name: &str) -> Caller {
    Caller::User(json!({ "sub": name }).to_string().into())
}

/// Whether a call sees what an earlier one has stored in the module. It stores that too.
fn sees_secret(db: &mut TestDb, caller: &Caller) -> bool {
    db.isolate.set_caller(caller.clone());
    db.mutate("peek", json!({})).as_bool().unwrap()
}

#[test]
fn no_caller_sees_the_state_of_its_own_earlier_call() {
    let mut db = database(APP);
    for caller in [
        Caller::Service,
        Caller::Admin,
        user("ann"),
        Caller::Anonymous,
        Caller::AnyUser,
        Caller::Action,
    ] {
        let seen = [(); 2].map(|()| sees_secret(&mut db, &caller));
        assert_eq!(seen, [false; 2], "{caller:?}");
    }
}

#[test]
fn the_state_of_a_failed_mutation_does_not_reach_the_next() {
    let mut db = database(APP);
    for rejects in [false, true] {
        db.fails("fail", json!({ "rejects": rejects }));
        assert!(!sees_secret(&mut db, &Caller::Service));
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
    let rewrite = "export const rewrite = mutation({}, (_, { kib }) =>
        library.map((bytes) => bytes.fill(2)).length + new Uint8Array(kib << 10).length);";
    let mut db = database_with(&(with_library(1) + rewrite), limits);
    db.mutate("rewrite", json!({ "kib": 1024 }));
    assert!(!db.isolate.must_recycle());
    assert!(db.isolate.memory_bytes() > db.isolate.heap_bytes());

    let free = heap_bytes - db.isolate.heap_bytes() - (128 << 10);
    db.mutate("rewrite", json!({ "kib": free >> 10 }));
    assert!(db.isolate.must_recycle());
    let problem = db.fails("allocate", json!({ "kib": 1 }));
    assert!(problem.detail.contains("cannot be reset"), "{problem}");
}

#[test]
fn a_bundle_with_derived_values_keeps_its_snapshot() {
    let heap_bytes = 8 << 20;
    let limits = Limits {
        heap_bytes,
        ..Limits::default()
    };
    // An untracked snapshot is as large as the loaded heap.
    UNTRACKED.set(true);
    let mut db = database_with(&with_derived_values(), limits);
    UNTRACKED.set(false);
    let free = heap_bytes - db.isolate.heap_bytes() - (256 << 10);
    let problem = db.fails("allocate", json!({ "kib": free >> 10 }));
    assert_eq!(problem.setting.as_deref(), Some("FLOWER_LIMIT_HEAP"));
    assert!(db.isolate.memory_bytes() > db.isolate.heap_bytes());
}

/// An empty database whose reads fail once there have been enough of them.
struct Failing {
    reads_left: AtomicU64,
    panics: bool,
}

impl Failing {
    fn read(&self) -> Result<(), ViewError> {
        match (self.reads_left.fetch_sub(1, Relaxed), self.panics) {
            (0, true) => panic::resume_unwind(Box::new(())),
            (0, false) => Err(ViewError("the page is not in memory".into())),
            _ => Ok(()),
        }
    }
}

impl View for Failing {
    fn get(&self, _: Space, _: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.read().map(|()| None)
    }

    fn scan(
        &self,
        _: Space,
        _: Bound<&[u8]>,
        _: Bound<&[u8]>,
        _: Direction,
        _: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ViewError> {
        self.read()
    }
}

#[test]
fn a_failed_read_at_any_depth_of_derived_functions_leaves_the_isolate_usable() {
    let mut db = database(&with_derived_values());
    let args = json!({ "plan": [[0, 1], [8, 50]] }).to_string();
    let mut read = |reads: u64, panics| {
        let reads_left = reads.into();
        let (view, stamp) = (Arc::new(Failing { reads_left, panics }), db.stamp());
        let call = || (db.isolate).mutate("read", &args, view, stamp, &db.deadline);
        Some(
            panic::catch_unwind(AssertUnwindSafe(call))
                .ok()?
                .ok()?
                .result,
        )
    };
    let expected = read(u64::MAX, false).unwrap();
    for panics in [false, true] {
        let mut reads = 0;
        while read(reads, panics).is_none() {
            assert_eq!(read(u64::MAX, false).as_ref(), Some(&expected), "{reads}");
            reads += 1;
        }
        assert!(reads > 3, "{reads}");
    }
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
        assert!(!sees_secret(&mut db, &caller));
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

/// Changes for the application's `step`, each with its argument.
fn plans() -> impl Strategy<Value = Value> {
    prop::collection::vec((0..1_000_u32, 0..400_u32), 1..12).prop_map(|plan| json!(plan))
}

/// The reports of a plan that runs while the bundle loads, before its heap is sealed.
fn unsealed(plan: &Value) -> Value {
    let source = format!(
        "{APP} const reports = change({plan}); export const f = mutation({{}}, () => reports);"
    );
    database(&source).f()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn a_reset_isolate_behaves_like_one_that_was_never_sealed(
        plans in prop::collection::vec(plans(), 6),
        untracked: bool,
    ) {
        UNTRACKED.set(untracked);
        let mut db = database(APP);
        let loaded = db.isolate.heap_bytes();
        for plan in plans {
            prop_assert_eq!(db.mutate("step", json!({ "plan": plan })), unsealed(&plan));
            prop_assert_eq!(db.isolate.heap_bytes(), loaded);
        }
        let meter = db.isolate.meter_handle();
        drop(db);
        prop_assert_eq!(meter.heap(), 0);
    }

    #[test]
    fn derived_functions_share_no_state_with_their_readers_or_each_other(
        plan in plans(),
        untracked: bool,
    ) {
        UNTRACKED.set(untracked);
        let reports = unsealed(&plan);
        let after = [reports.as_array().unwrap().last().unwrap()];
        let cell = json!({ "before": reports, "inner": [false, false], "after": after });
        let expected = json!({ "before": reports, "cells": [cell, cell, cell], "after": after });
        let mut db = database(&with_derived_values());
        let loaded = db.isolate.heap_bytes();
        prop_assert_eq!(db.mutate("read", json!({ "plan": plan })), expected);
        prop_assert_eq!(db.isolate.heap_bytes(), loaded);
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
        assert_eq!(db.f(), 31);
        db.isolate.memory_bytes() - loaded
    };
    let (packed, fragmented) = (written(20_000), written(200));
    assert!(fragmented <= packed + packed / 4, "{packed} {fragmented}");
}

#[test]
fn each_call_sees_its_own_caller_whole() {
    let mut db = database(
        "import { mutation } from '@flower/sdk';
         export const f = mutation({ allow: 'anyone' }, (tx) => {
           const { caller } = tx;
           return [caller, { ...caller }, caller.claims === tx.caller.claims,
             Object.isFrozen(caller) && Object.isFrozen(caller.claims)];
         });",
    );
    let of_user = |id| json!({ "kind": "user", "id": id, "claims": { "sub": id } });
    let of_other = |kind| json!({ "kind": kind, "id": null, "claims": {} });
    for (caller, seen) in [
        (user("ann"), of_user("ann")),
        (Caller::Service, of_other("service")),
        (user("bea"), of_user("bea")),
        (Caller::Anonymous, of_other("anonymous")),
    ] {
        db.isolate.set_caller(caller);
        assert_eq!(db.f(), json!([seen, seen, true, true]));
    }
}
