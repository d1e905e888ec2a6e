//! Budgets that run out during a derived function. Except for the per-cell gas limit, they fail the
//! whole call with an error that names the derived value.

use std::sync::atomic::AtomicBool;

use super::*;

/// A pet's `n` selects the work that its cell does.
const USE: &str = "
import { derived, mutation, query, t, table } from '@flower/sdk';
const pets = table('pets', { n: t.int() }, { indexes: { byN: ['n'] } });
const used = derived('used', { pet: t.id(pets) }, t.int(), (db, { pet }) => {
  const n = db.pets.get(pet).n, kept = [];
  if (n === 1) for (;;) kept.push({ kept });
  if (n === 2) try { for (;;) kept.push({ kept }); } catch { kept.length = 0; }
  if (n === 3) for (;;);
  if (n === 4) return db.pets.byN.range({ n: 0 }).count();
  return n;
}, { materialize: { each: pets } });
export const add = mutation({}, (tx, { n }) => tx.pets.insert({ n }));
export const many = mutation({}, (tx, { ns }) => { for (const n of ns) tx.pets.insert({ n }); });
export const see = query({}, (db, { pet }) => db.get(used, { pet }));";

/// Asserts that `many` exhausts this setting's budget in a cell and stores nothing, and that the
/// next call succeeds.
fn uses_up(db: &mut TestDb, ns: &[u64], setting: &str) {
    let before = db.view.entries().count();
    let error = db.fails("many", json!({ "ns": ns }));
    let reported = (error.code.as_str(), error.setting.as_deref());
    assert_eq!(reported, ("budget", Some(setting)), "{ns:?}: {error}");
    let cell = "while evaluating used({\"pet\":\"";
    assert!(error.detail.contains(cell), "{ns:?}: {}", error.detail);
    assert_eq!(db.view.entries().count(), before, "{ns:?}");
    if db.isolate.must_recycle() {
        // Replace the isolate, as the node does.
        let deployment = Arc::clone(&db.deployment);
        db.isolate = Isolate::new(deployment, &Limits::default()).unwrap();
    }
    db.deadline = Deadline::never();
    let pet = db.mutate("add", json!({"n": 7}));
    assert_eq!(db.query("see", json!({ "pet": pet })), 7);
}

#[test]
fn a_derived_value_that_allocates_without_end_refuses_the_call() {
    let mut db = database(USE);
    for n in [1, 2] {
        uses_up(&mut db, &[0, n], "FLOWER_LIMIT_HEAP");
    }
}

#[test]
fn a_derived_value_that_meets_the_deadline_refuses_the_call() {
    let mut db = database(USE);
    db.deadline = Deadline::new(Arc::new(AtomicBool::new(true)));
    uses_up(&mut db, &[0, 3], "FLOWER_LIMIT_WALL_MS");
    // Without a deadline the per-cell gas limit stops it, and that error becomes its value.
    let pet = db.mutate("add", json!({"n": 3}));
    let error = db.query_fails("see", json!({ "pet": pet }));
    assert_eq!(error.setting.as_deref(), Some("FLOWER_LIMIT_GAS"));
}

#[test]
fn read_and_evaluation_limits_fail_the_call() {
    let limits = Limits {
        rows_read: 90,
        ..Limits::default()
    };
    let mut db = database_with(USE, limits);
    for _ in 0..10 {
        db.mutate("many", json!({ "ns": vec![0; 10] }));
    }
    uses_up(&mut db, &[4], "FLOWER_LIMIT_ROWS_READ");
    let limits = Limits {
        cells: 2,
        ..Limits::default()
    };
    let mut db = database_with(USE, limits);
    uses_up(&mut db, &[0, 0, 0], "FLOWER_LIMIT_CELLS");
}

#[test]
fn a_failed_call_reports_its_cost() {
    let limits = Limits {
        rows_read: 2,
        ..Limits::default()
    };
    let mut db = database_with(USE, limits);
    db.fails("many", json!({"ns": [0, 0, 0]}));
    let cost = db.isolate.failed_cost().unwrap();
    assert_eq!(cost.rows_read, 3);
    assert!(cost.rows_written > 0);
    assert!(db.mutate_raw("nobody", "{}").is_err());
    assert_eq!(db.isolate.failed_cost(), None, "the call never started");
}

#[test]
fn a_call_that_the_database_stops_keeps_its_isolate() {
    let limits = Limits {
        rows_read: 2,
        ..Limits::default()
    };
    let mut db = database_with(USE, limits);
    let error = db.fails("many", json!({"ns": [0, 0, 0]}));
    assert_eq!(
        error.setting.as_deref(),
        Some(crate::limits::setting::ROWS_READ)
    );
    assert!(!db.isolate.must_recycle());
}

/// An index entry that is inserted and deleted leaves nothing in the patch, but is still tracked
/// for open loops and for derived values that may have read it.
#[test]
fn tracked_transient_entries_count_against_the_write_limit() {
    let body = "
import { derived, mutation, t, table } from '@flower/sdk';
const notes = table('notes', { s: t.text() }, { indexes: { byS: ['s'] } });
export const turn = mutation({}, (tx, { loop }) => {
  const id = tx.notes.insert({ s: '' });
  const write = (n) => tx.notes.patch(id, { s: `${n}`.padEnd(1000, 'x') });
  if (!loop) for (let n = 0; n < 500; n++) write(n);
  if (loop) for (const _ of tx.notes.range()) for (let n = 0; n < 500; n++) write(n);
  return 'written';
});
";
    let value = "derived('one', { note: t.id(notes) }, t.int(), () => 1, { materialize: { each: notes } });";
    let limits = Limits {
        patch_bytes: 100_000,
        ..Limits::default()
    };
    let mut plain = database_with(body, limits);
    assert_eq!(plain.mutate("turn", json!({"loop": false})), "written");
    let mut with_value = database_with(&[body, value].concat(), limits);
    for error in [
        plain.fails("turn", json!({"loop": true})),
        with_value.fails("turn", json!({"loop": false})),
    ] {
        assert_eq!(error.setting.as_deref(), Some("FLOWER_LIMIT_BYTES_WRITTEN"));
    }
}
