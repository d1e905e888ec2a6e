//! Tests of the database API that handlers use.

use serde_json::{Value, json};

use super::*;

const APP: &str = "
import { mutation, query, t, table } from '@flower/sdk';
table('pets', { owner: t.text(), age: t.int().optional(), tags: t.list(t.text()).optional() },
  { indexes: { byOwner: ['owner', 'age'] } });
export const run = mutation({}, (tx, { code }) => handlers[code](tx));
export const look = query({}, (db, { code }) => handlers[code](db));
const names = (rows) => [...rows].map((r) => `${r.owner}${r.age ?? '-'}`);
const handlers = {
  fill(tx) {
    return ['b', 'a', 'c'].flatMap((owner) =>
      [3, 1, 2, undefined].map((age) => tx.pets.insert({ owner, age })));
  },
  write: (tx) => tx.pets.insert({ owner: 'x' }),
  prefix: (db) => names(db.pets.byOwner.range({ owner: 'a' })),
  range: (db) => names(db.pets.byOwner.range({ owner: 'a', age: { gte: 1, lt: 3 } })),
  present: (db) => names(db.pets.byOwner.range({ owner: 'a', age: { gt: null } })),
  absent: (db) => names(db.pets.byOwner.range({ owner: 'a', age: null })),
  desc: (db) => names(db.pets.byOwner.range({ owner: 'a' }).desc().take(2)),
  first: (db) => names([db.pets.byOwner.range({ owner: 'b' }).first()]),
  none: (db) => db.pets.byOwner.range({ owner: 'zz' }).first(),
  empty: (db) => names(db.pets.byOwner.range({ owner: 'a', age: { gt: 5, lt: 2 } })),
  counts: (db) => [db.pets.count(), db.pets.byOwner.range({ owner: { gt: 'a' } }).count(),
    db.pets.byOwner.range().take(5).count(), db.pets.byOwner.range().take(0).all().length],
  sums: (db) => [db.pets.byOwner.range().sum('age'), db.pets.byOwner.range({ owner: 'a' }).sum((p) => p.age ?? 10),
    db.pets.byOwner.range().desc().take(2).sum('age')],
  frozen(db) {
    const row = db.pets.byOwner.range().first();
    row.age = 5;
  },
  undef: (db) => db.pets.byOwner.range({ owner: undefined }).all(),
  nan: (tx) => tx.pets.insert({ owner: 'x', age: NaN }),
  gap: (db) => db.pets.byOwner.range({ age: 3 }).all(),
  unknown: (db) => db.pets.byOwner.range({ name: 3 }).all(),
  badop: (db) => db.pets.byOwner.range({ owner: { above: 3 } }).all(),
  badtype: (db) => db.pets.byOwner.range({ owner: 3 }).all(),
  missing: (tx) => tx.pets.patch('0000000000000000', { age: 1 }),
  badid: (db) => [db.pets.get(''), db.pets.get('x\\0y'), db.pets.get('no')],
  ids: (db) => {
    const all = db.pets.all().map((p) => p.id);
    return db.pets.range({ id: { gt: all[2], lte: all[5] } }).all().map((p) => all.indexOf(p.id));
  },
  edit(tx) {
    const id = tx.pets.insert({ owner: 'e', age: 1, tags: ['x'] });
    tx.pets.patch(id, { age: null, owner: 'f' });
    const one = tx.pets.get(id);
    tx.pets.replace(id, { ...one, age: 9, tags: undefined });
    const two = tx.pets.get(id);
    const gone = [tx.pets.delete(id), tx.pets.delete(id), tx.pets.get(id)];
    return [one.owner, one.age ?? 'absent', one.tags, two, id === two.id, gone,
      tx.pets.byOwner.range({ owner: 'f' }).count()];
  },
  own(tx) {
    const seen = [];
    for (const pet of tx.pets.byOwner.range({ owner: 'own' })) seen.push(pet.age);
    for (let i = 0; i < 3; i++) tx.pets.insert({ owner: 'own', age: i });
    for (const pet of tx.pets.byOwner.range({ owner: 'own' })) {
      seen.push(pet.age);
      if (pet.age === 0) {
        tx.pets.delete(tx.pets.byOwner.range({ owner: 'own', age: 1 }).first().id);
        tx.pets.insert({ owner: 'own', age: 7 });
      }
    }
    return seen;
  },
  badcursor: (db) => db.pets.byOwner.range({ owner: 'a' }).page({ cursor: 'AAAA' }),
  caught: (db) => { try { return handlers.badcursor(db) } catch (e) { return e.name } },
  pages(db) {
    const out = [];
    let cursor;
    do {
      const page = db.pets.byOwner.range({ owner: { gte: 'a', lte: 'b' } }).desc().page({ cursor, size: 3 });
      out.push(names(page.rows).join(' '));
      cursor = page.cursor;
    } while (cursor);
    return out;
  },
  log: () => { console.log('hello', { a: 1 }); console.error(new Error('x')); return 1 },
};
";

fn filled() -> TestDb {
    let mut db = database(APP);
    let ids = db.mutate("run", json!({"code": "fill"}));
    assert_eq!(ids.as_array().unwrap().len(), 12);
    db
}

fn look(db: &mut TestDb, code: &str) -> Value {
    db.query("look", json!({ "code": code }))
}

#[test]
fn ranges_return_the_expected_rows() {
    let mut db = filled();
    for (code, expected) in [
        ("prefix", json!(["a-", "a1", "a2", "a3"])),
        ("range", json!(["a1", "a2"])),
        ("present", json!(["a1", "a2", "a3"])),
        ("absent", json!(["a-"])),
        ("desc", json!(["a3", "a2"])),
        ("first", json!(["b-"])),
        ("none", json!(null)),
        ("empty", json!([])),
        ("counts", json!([12, 8, 5, 0])),
        ("sums", json!([18, 16, 5])),
        ("ids", json!([3, 4, 5])),
        ("badid", json!([null, null, null])),
        ("pages", json!(["b3 b2 b1", "b- a3 a2", "a1 a-"])),
        ("caught", json!("RangeError")),
        ("log", json!(1)),
    ] {
        assert_eq!(look(&mut db, code), expected, "{code}");
    }
}

#[test]
fn api_misuse_is_reported() {
    let mut db = filled();
    for (code, expected) in [
        ("undef", "'owner' is undefined"),
        ("gap", "a prefix of the fields owner, age, id"),
        ("unknown", "unknown range field 'name'"),
        ("badop", "unknown operator 'above'"),
        ("badtype", "'owner' must be a string"),
        ("frozen", "TypeError"),
        ("write", "a query cannot write"),
    ] {
        let error = db.query_fails("look", json!({ "code": code }));
        assert_eq!(error.code, "internal");
        assert!(error.detail.contains(expected), "{code}: {}", error.detail);
    }
    for (code, expected) in [("missing", "pets has no row"), ("nan", "'age' is NaN")] {
        let error = db.fails("run", json!({ "code": code }));
        assert!(error.detail.contains(expected), "{code}: {}", error.detail);
    }
    let error = problem(db.query_raw("look", "{\"code\":\"badcursor\"}"));
    assert_eq!((error.status, error.code.as_str()), (400, "invalid-args"));
}

#[test]
fn any_invalid_cursor_is_reported() {
    let source = "
        import { query, table } from '@flower/sdk';
        table('pets', {});
        export const page = query({}, (db, { cursor }) => db.pets.range().page({ cursor }));";
    let mut db = database(source);
    for cursor in ["AAAA", "\0", "a\0b", &"\u{1f331}".repeat(64)] {
        let error = db.query_fails("page", json!({ "cursor": cursor }));
        assert_eq!(error.code, "invalid-args", "{cursor:?}: {}", error.detail);
    }
}

#[test]
fn rows_change_and_iteration_sees_own_writes() {
    let mut db = filled();
    let before = db.view.entries().count();
    let edit = db.mutate("run", json!({"code": "edit"}));
    assert_eq!(edit[0], "f");
    assert_eq!(edit[1], "absent");
    assert_eq!(edit[2], json!(["x"]));
    assert_eq!(edit[3]["age"], 9);
    assert_eq!(edit[3].get("tags"), None);
    assert_eq!(
        [&edit[4], &edit[5], &edit[6]],
        [&json!(true), &json!([true, false, null]), &json!(0)]
    );
    assert_eq!(db.view.entries().count(), before);
    assert_eq!(db.mutate("run", json!({"code": "own"})), json!([0, 1, 2]));
}

/// A loop must not visit rows that it moves or inserts ahead of its position.
#[test]
fn a_loop_sees_the_rows_as_of_its_start() {
    let mut db = database(
        "
import { derived, mutation, query, t, table } from '@flower/sdk';
table('items', { pos: t.int() }, { indexes: { byPos: ['pos'] } });
const twice = derived('twice', { id: t.id('items') }, t.int(),
  (db, { id }) => 2 * db.items.get(id).pos, { materialize: { each: 'items' }, index: 'byValue' });
export const add = mutation({}, (tx, { many }) => {
  for (let pos = 0; pos < many; pos++) tx.items.insert({ pos });
});
export const shift = mutation({}, (tx, { by }) => {
  for (const { id, pos } of tx.items.byPos.range({ pos: { gte: 1 } })) {
    tx.items.patch(id, { pos: pos + by });
  }
});
export const double = mutation({}, (tx) => {
  for (const { pos } of tx.items.range()) tx.items.insert({ pos });
});
export const ranked = mutation({}, (tx) => {
  const met = [];
  for (const { id, value } of tx.twice.byValue.range()) {
    tx.items.patch(id, { pos: value });
    met.push(value);
  }
  return met;
});
export const taken = mutation({}, (tx) => {
  for (const { id } of tx.items.byPos.range().desc().take(2)) tx.items.delete(id);
  for (const { id } of tx.items.byPos.range()) { tx.items.delete(id); break; }
  const [first] = tx.items.byPos.range();
  return first.pos;
});
export const list = query({}, (db) => db.items.byPos.range().all().map(({ pos }) => pos));
",
    );
    db.mutate("add", json!({"many": 40}));
    db.mutate("shift", json!({"by": 100}));
    let moved: Vec<i64> = [0].into_iter().chain(101..140).collect();
    assert_eq!(db.query("list", json!({})), json!(moved));
    db.mutate("shift", json!({"by": -100}));
    let back: Vec<i64> = (0..40).collect();
    assert_eq!(db.query("list", json!({})), json!(back));
    let met: Vec<i64> = (0..40).map(|pos| 2 * pos).collect();
    assert_eq!(db.mutate("ranked", json!({})), json!(met));
    assert_eq!(db.query("list", json!({})), json!(met));
    db.mutate("double", json!({}));
    assert_eq!(db.mutate("taken", json!({})), 0);
    let rest = db.query("list", json!({}));
    assert_eq!(rest.as_array().unwrap().len(), 77);
}

#[test]
fn a_count_is_charged_for_its_range() {
    let mut db = filled();
    let done = db.query_raw("look", "{\"code\":\"counts\"}").unwrap();
    assert_eq!(done.cost.rows_read, 12 + 8 + 5);
    assert_eq!(done.cost.ranges, 4);
    assert!(done.patch.is_none());
    let limits = Limits {
        rows_read: 24,
        ..Limits::default()
    };
    let (view, revision) = (db.view, db.revision);
    let mut db = database_with(APP, limits);
    (db.view, db.revision) = (view, revision);
    let error = problem(db.query_raw("look", "{\"code\":\"counts\"}"));
    assert_eq!(error.setting.as_deref(), Some("FLOWER_LIMIT_ROWS_READ"));
}

#[test]
fn ranges_do_not_retain_long_bounds() {
    let mut db = database(
        "import { query, t, table } from '@flower/sdk';
        table('items', { shop: t.int(), name: t.text() }, { indexes: { byShop: ['shop', 'name'] } });
        export const find = query({}, (db, { name }) => {
          let found = 0;
          for (let shop = 0; shop < 100; shop++) {
            found += db.items.byShop.range({ shop, name }).all().length;
            found += db.items.byShop.range({ shop, name: { gt: name } }).all().length;
          }
          return found;
        });",
    );
    let args = format!("{{\"name\":\"{}\"}}", "x".repeat(500_000));
    let done = db.query_raw("find", &args).unwrap();
    assert_eq!(done.result, "0");
    assert!(done.reads.bytes() < 4 << 20, "{}", done.reads.bytes());
}

/// A row's numbers are parsed again whenever it changes. If one parsed differently, its old index
/// entry would be left behind.
#[test]
fn numbers_are_stable_across_rereads() {
    let mut db = database(
        "import { mutation, t, table } from '@flower/sdk';
        table('points', { n: t.number() }, { indexes: { byN: ['n'] } });
        export const go = mutation({}, (tx, { n }) => {
          const id = tx.points.insert({ n });
          return [id, tx.points.get(id).n === n];
        });
        export const end = mutation({}, (tx, { id }) => {
          tx.points.delete(id);
          return tx.points.byN.range().all();
        });",
    );
    for text in [
        "2.3841857910156176e-7",
        "1.9000000000000001",
        "4.940656458412465e-320",
        "1.7976931348623155e+307",
        "8.589973e+39",
    ] {
        let done = db.mutate_raw("go", &format!("{{\"n\":{text}}}")).unwrap();
        let reported: Value = serde_json::from_str(&done.result).unwrap();
        db.view.apply(&done.patch.unwrap().seal());
        assert_eq!(reported[1], true, "{text}");
        let left = db.mutate("end", json!({ "id": reported[0] }));
        assert_eq!(left, json!([]), "{text}");
    }
}

#[test]
fn writing_to_each_row_that_is_read_reads_each_twice() {
    let mut db = database(
        "import { mutation, t, table } from '@flower/sdk';
        table('points', { n: t.int() });
        export const fill = mutation({}, (tx) => {
          for (let n = 0; n < 500; n++) tx.points.insert({ n });
        });
        export const raise = mutation({}, (tx) => {
          for (const { id, n } of tx.points.range()) tx.points.patch(id, { n: n + 1 });
          return tx.points.range().sum('n');
        });",
    );
    db.mutate("fill", json!({}));
    let done = db.mutate_raw("raise", "{}").unwrap();
    assert_eq!(done.result, (500 * 501 / 2).to_string());
    assert_eq!(
        done.cost.rows_read,
        3 * 500,
        "the loop, the patches, and the sum"
    );
}
