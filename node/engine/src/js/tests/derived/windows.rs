//! A cell that reads an index window is invalidated by writes inside the window, and by no others.

use super::*;

const WINDOWS: &str = "
import { derived, mutation, query, t, table } from '@flower/sdk';
table('visits', { shop: t.text(), day: t.int(), paid: t.bool() },
  { indexes: { byShop: ['shop', 'day'], byPaid: ['paid'] } });
table('doors', { open: t.bool() }, { indexes: { byOpen: ['open'] } });
const open = (db) => db.doors.byOpen.range({ open: true }).first() !== null;
const week = derived('week', { shop: t.text(), from: t.int() }, t.int(),
  (db, { shop, from }) =>
    open(db) ? db.visits.byShop.range({ shop, day: { gte: from, lt: from + 7 } }).count() : 0,
  { materialize: 'always' });
const last = derived('last', { shop: t.text() }, t.int().optional(),
  (db, { shop }) => open(db) ? db.visits.byShop.range({ shop }).desc().first()?.day : undefined,
  { materialize: 'always' });
const late = derived('late', { from: t.text(), paid: t.bool() }, t.record({ n: t.int(), p: t.int() }),
  (db, { from, paid }) => open(db)
    ? { n: db.visits.byShop.range({ shop: { gte: from } }).count(), p: db.visits.byPaid.range({ paid }).count() }
    : { n: 0, p: 0 }, { materialize: 'always' });
export const keep = mutation({}, (tx) => {
  tx.doors.insert({ open: true });
  tx.get(week, { shop: 'a', from: 0 });
  tx.get(week, { from: 7, shop: 'a' });
  tx.get(last, { shop: 'a' });
  tx.get(late, { from: 'm', paid: true });
});
export const visit = mutation({}, (tx, { shop, day, paid = false }) => tx.visits.insert({ shop, day, paid }));
export const move = mutation({}, (tx, { id, day }) => tx.visits.patch(id, { day }));
export const blink = mutation({}, (tx) => {
  const { id } = tx.doors.byOpen.range({ open: true }).first();
  tx.doors.patch(id, { open: false });
  const shut = tx.get(late, { from: 'm', paid: true }).n;
  tx.doors.patch(id, { open: true });
  return shut;
});
export const clear = mutation({}, (tx) => {
  for (const { id } of tx.visits.byShop.range()) tx.visits.delete(id);
  for (const { id } of tx.doors.byOpen.range()) tx.doors.delete(id);
});
export const see = query({}, (db) => [db.get(week, { shop: 'a', from: 0 }),
  db.get(week, { shop: 'a', from: 7 }), db.get(last, { shop: 'a' }) ?? null,
  db.get(late, { from: 'm', paid: true }).n, db.get(late, { from: 'm', paid: true }).p]);
";

#[test]
fn windows_are_invalidated_only_by_writes_inside_them() {
    let mut db = database(WINDOWS);
    let visit = |db: &mut TestDb, shop: &str, day: i64| {
        let args = json!({"shop": shop, "day": day}).to_string();
        let done = db.mutate_raw("visit", &args).unwrap();
        let id: Value = serde_json::from_str(&done.result).unwrap();
        (done.cost, id)
    };
    visit(&mut db, "a", 3);
    db.mutate("keep", json!({}));
    assert_eq!(db.query("see", json!({})), json!([1, 0, 3, 0, 0]));
    let cells = visit(&mut db, "a", 4).0.cells;
    assert_eq!(cells, 2, "the week and the last");
    let cells = visit(&mut db, "a", 2).0.cells;
    assert_eq!(cells, 1, "before the last: the week only");
    assert_eq!(visit(&mut db, "b", 3).0.cells, 0);
    let (cost, id) = visit(&mut db, "a", 9);
    assert_eq!(cost.cells, 2);
    assert_eq!(cost.spans, 0, "the window over later shops is not examined");
    assert_eq!(db.query("see", json!({})), json!([3, 1, 9, 0, 0]));
    let cost = db.cost("move", json!({"id": id, "day": 5}));
    assert_eq!(cost.cells, 3);
    assert_eq!(cost.spans, 0);
    assert_eq!(db.query("see", json!({})), json!([4, 0, 5, 0, 0]));
    let cost = visit(&mut db, "z", 1).0;
    assert_eq!(
        (cost.cells, cost.spans),
        (1, 1),
        "the entry is in the window"
    );
    db.mutate("visit", json!({"shop": "b", "day": 1, "paid": true}));
    assert_eq!(db.query("see", json!({})), json!([4, 0, 5, 1, 1]));
}

#[test]
fn counting_an_inverted_range_loses_no_other_dependency() {
    let mut db = database(
        "import { derived, mutation, query, t, table } from '@flower/sdk';
        table('visits', { shop: t.text() }, { indexes: { byShop: { on: ['shop'], count: true } } });
        const count = (db, gte, lt) => db.visits.byShop.range({ shop: { gte, lt } }).count();
        const both = derived('both', { at: t.text() }, t.int(), (db, { at }) => count(db, 'x', at) + count(db, at, 'f'),
          { materialize: 'always' });
        export const visit = mutation({}, (tx, { shop }) => {
          tx.visits.insert({ shop });
          tx.get(both, { at: 'c' });
        });
        export const see = query({}, (db) => db.get(both, { at: 'c' }));",
    );
    for visits in 1..=2 {
        db.mutate("visit", json!({"shop": "d"}));
        assert_eq!(db.query("see", json!({})), json!(visits));
    }
}

const SPANS: &str = "
import { derived, mutation, query, t, table } from '@flower/sdk';
table('visits', { day: t.int() }, { indexes: { byDay: ['day'] } });
const weeks = table('weeks', { from: t.int() }, { indexes: { byFrom: ['from'] } });
const days = table('days', { day: t.int() });
const week = derived('week', { week: t.id(weeks) }, t.int(), (db, { week }) => {
  const { from } = db.weeks.get(week);
  return db.visits.byDay.range({ day: { gte: from, lt: from + 7 } }).count();
}, { materialize: { each: weeks } });
derived('since', { day: t.id(days) }, t.int(), (db, { day }) =>
  db.visits.byDay.range({ day: { gte: db.days.get(day).day } }).count(), { materialize: { each: days } });
export const visit = mutation({}, (tx, { day }) => tx.visits.insert({ day }));
export const visits = mutation({}, (tx, { count, days }) => {
  for (let n = 0; n < count; n++) tx.visits.insert({ day: n % days });
});
export const keep = mutation({}, (tx, { froms }) => {
  for (const from of froms) tx.weeks.insert({ from });
});
export const keepSince = mutation({}, (tx, { days }) => {
  for (const day of days) tx.days.insert({ day });
});
export const counts = query({}, (db, { froms }) => froms.map((from) =>
  db.get(week, { week: db.weeks.byFrom.range({ from }).first().id })));
";

/// A write examines only the windows that contain its entry.
#[test]
fn spanning_windows_that_do_not_hold_an_entry_cost_nothing() {
    let mut db = database(SPANS);
    for day in [1000, 1007, 7000] {
        db.mutate("visit", json!({ "day": day }));
    }
    let before = db.cost("visit", json!({"day": 1003}));
    assert_eq!((before.cells, before.spans), (0, 0));
    let mut read = Vec::new();
    for part in 0..5 {
        let froms: Vec<u32> = (0..200).map(|n| part * 1400 + n * 7).collect();
        db.mutate("keep", json!({ "froms": froms }));
        let days: Vec<u32> = (0..50).map(|n| 20_000 + part * 100 + n).collect();
        db.mutate("keepSince", json!({ "days": days }));
        let cost = db.cost("visit", json!({"day": 1003}));
        assert_eq!((cost.cells, cost.spans), (1, 1), "its week");
        read.push(cost.rows_read);
    }
    assert!(read[4] <= read[0] + 12, "{read:?}");
    let froms = json!([994, 1001, 1008, 6993]);
    let counts = db.query("counts", json!({ "froms": froms }));
    assert_eq!(counts, json!([1, 7, 0, 0]));
    let wrong = crate::derived::check(&db.view, &db.deployment);
    assert_eq!(wrong, Vec::<String>::new());
}

/// The maximum number of writes, with a window for each week of seven years. The windows are
/// examined once, not once per write.
#[test]
fn as_many_writes_as_a_call_may_make_fit_under_spanning_windows() {
    for weeks in [1, 365] {
        let mut db = database(SPANS);
        let froms: Vec<u32> = (0..weeks).map(|n| n * 7).collect();
        db.mutate("keep", json!({ "froms": froms }));
        let count = flower_api::limits::ROWS_WRITTEN;
        let cost = db.cost("visits", json!({"count": count, "days": weeks * 7}));
        let weeks = u64::from(weeks);
        assert_eq!((cost.cells, cost.spans), (weeks, weeks));
        // Each evaluation counts its visits; the remainder is the cost of finding the windows.
        let rest = cost.rows_read - count;
        assert!(rest <= 12 * weeks, "{rest} for {weeks}");
    }
}

/// Reader records in the legacy format are found, and deleted when obsolete.
#[test]
fn legacy_reader_records_still_work() {
    let mut db = database(WINDOWS);
    db.mutate("visit", json!({"shop": "z", "day": 3}));
    db.mutate("keep", json!({}));
    let late = |db: &mut TestDb| db.query("see", json!({}))[3].clone();
    assert_eq!(late(&mut db), 1);
    let before = db.count(Space::Readers);
    let old = crate::derived::to_old_readers(&db.view, db.deployment.generation);
    assert!(!old.is_empty());
    db.view.apply(&old);
    assert!(crate::derived::check(&db.view, &db.deployment).is_empty());
    db.mutate("visit", json!({"shop": "z", "day": 3}));
    assert_eq!(late(&mut db), 2);
    // One call evaluates it twice, and reads the window only the second time.
    assert_eq!(db.mutate("blink", json!({})), 0);
    assert!(crate::derived::check(&db.view, &db.deployment).is_empty());
    db.mutate("visit", json!({"shop": "z", "day": 3}));
    assert_eq!(late(&mut db), 3);
    let old = crate::derived::to_old_readers(&db.view, db.deployment.generation);
    db.view.apply(&old);
    // Deleting the rows deletes the roots and their reader records in both formats.
    let cells = db.cells();
    db.mutate("clear", json!({}));
    assert!(db.cells() < cells);
    assert!(db.count(Space::Readers) < before);
    assert!(crate::derived::check(&db.view, &db.deployment).is_empty());
}
