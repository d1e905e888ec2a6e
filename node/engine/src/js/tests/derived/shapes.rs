//! Tests of graph shapes: chains, diamonds, cycles, transient cells and reads of own writes.

use flower_api::limits;

use super::*;
use crate::data::{
    cell::{Cell, CellId, Generation, target::cell as cell_target},
    view::{PatchBuilder, View},
};

/// A spreadsheet whose cells refer to each other by name.
pub(super) const SHEET: &str = "
import { derived, mutation, query, t, table } from '@flower/sdk';
table('sheet', { name: t.text(), text: t.text() }, { indexes: { byName: ['name'] } });
const value = derived('value', { name: t.text() }, t.number().optional(), (db, { name }, get) => {
  const cell = db.sheet.byName.range({ name }).first();
  if (cell === null) return undefined;
  let sum = 0;
  for (const part of cell.text.split('+')) {
    if (part.startsWith('!')) throw new Error(part);
    sum += part.startsWith('?') ? tried(get, part.slice(1))
      : part === '' || !isNaN(part) ? Number(part) : get(value, { name: part }) ?? 0;
  }
  return sum;
}, { materialize: 'always', index: 'byValue', onError: 'store' });
const tried = (get, name) => { try { return get(value, { name }) ?? 0 } catch { return -1 } };
export const set = mutation({}, (tx, cells) => {
  for (const name of Object.keys(cells)) {
    const row = tx.sheet.byName.range({ name }).first();
    if (cells[name] === null) row && tx.sheet.delete(row.id);
    else if (row === null) tx.sheet.insert({ name, text: cells[name] });
    else tx.sheet.patch(row.id, { text: cells[name] });
  }
});
export const keep = mutation({}, (tx, { names }) => names.map((name) => tx.get(value, { name })));
export const see = query({}, (db, { names }) => names.map((name) => db.get(value, { name })));
export const rank = query({}, (db) => db.value.byValue.range().all().map((r) => r.name));
";

fn sheet(cells: Value) -> TestDb {
    let mut db = database(SHEET);
    db.mutate("set", cells);
    db
}

fn see(db: &mut TestDb, names: Value) -> Value {
    db.query("see", json!({ "names": names }))
}

#[test]
fn a_diamond_evaluates_each_cell_once() {
    let mut db = sheet(json!({"a": "1", "b": "a+10", "c": "a+100", "d": "b+c"}));
    assert_eq!(db.mutate("keep", json!({"names": ["d"]})), json!([112]));
    assert_eq!(db.cells(), 4);
    let cost = db.cost("set", json!({"a": "2"}));
    assert_eq!(cost.cells, 4);
    let seen = see(&mut db, json!(["a", "b", "c", "d"]));
    assert_eq!(seen, json!([2, 12, 102, 114]));
    // A different formula with the same value does not touch the readers of `a`.
    assert_eq!(db.cost("set", json!({"a": "1+1"})).cells, 1);
    let ranked = db.query("rank", json!({}));
    assert_eq!(ranked, json!(["a", "b", "c", "d"]));
}

#[test]
fn cells_appear_and_vanish_with_their_readers() {
    let mut db = sheet(json!({"a": "1", "b": "a", "c": "b", "d": "1"}));
    db.mutate("keep", json!({"names": ["c"]}));
    assert_eq!(db.cells(), 3);
    db.mutate("set", json!({"c": "d"}));
    assert_eq!(db.cells(), 2, "b and a have no reader");
    db.mutate("set", json!({"c": "d+x"}));
    assert_eq!(db.cells(), 3, "a cell without a row is a cell");
    assert_eq!(see(&mut db, json!(["x", "c"])), json!([null, 1]));
    db.mutate("set", json!({"x": "5"}));
    assert_eq!(see(&mut db, json!(["x", "c"])), json!([5, 6]));
    db.mutate("set", json!({"c": null}));
    assert_eq!(db.cells(), 0, "its inputs are deleted");
    assert_eq!(db.count(Space::Readers), 0);
    assert_eq!(db.query("rank", json!({})), json!([]));
}

#[test]
fn long_chains_need_no_deep_stack() {
    let mut cells = json!({"c0": "1"});
    for n in 1..128 {
        cells[format!("c{n}")] = json!(format!("c{}+1", n - 1));
    }
    let mut db = sheet(cells);
    assert_eq!(see(&mut db, json!(["c127"])), json!([128]));
    let kept = db.mutate("keep", json!({"names": ["c127"]}));
    assert_eq!(kept, json!([128]));
    assert_eq!(db.cells(), 128);
    let cost = db.cost("set", json!({"c0": "2"}));
    assert_eq!(cost.cells, 128);
    assert_eq!(see(&mut db, json!(["c127"])), json!([129]));
}

#[test]
fn a_path_that_is_too_long_is_refused_with_its_cells() {
    let mut cells = json!({"c0": "1"});
    for n in 1..130 {
        cells[format!("c{n}")] = json!(format!("c{}", n - 1));
    }
    let mut db = sheet(cells);
    let refused = |db: &mut TestDb, name: &str, args: Value| {
        let result = match name {
            "see" => db.query_raw(name, &args.to_string()),
            _ => db.mutate_raw(name, &args.to_string()),
        };
        let error = problem(result);
        assert_eq!((error.status, error.code.as_str()), (409, "derived-depth"));
        error.detail
    };
    let detail = refused(&mut db, "keep", json!({"names": ["c128"]}));
    let path = detail.split(": ").nth(1).unwrap();
    assert!(path.starts_with("value({\"name\":\"c128\"}"), "{detail}");
    assert!(detail.contains("… 117 more …"), "{detail}");
    assert!(detail.ends_with("value({\"name\":\"c0\"})"), "{detail}");
    refused(&mut db, "see", json!({"names": ["c129"]}));
    // When the chain grows from below, the only reader evaluated is the one that exceeds the limit.
    db.mutate("keep", json!({"names": ["c127"]}));
    let detail = refused(&mut db, "set", json!({"c0": "z"}));
    assert!(detail.ends_with("value({\"name\":\"z\"})"), "{detail}");
}

#[test]
fn a_cycle_error_lists_its_cells() {
    let mut db = sheet(json!({"a": "1", "b": "a", "c": "b"}));
    db.mutate("keep", json!({"names": ["c"]}));
    for cells in [
        json!({"a": "c"}),
        json!({"a": "?c"}),
        json!({"a": "a"}),
        json!({"b": "x", "x": "c"}),
    ] {
        let error = db.fails("set", cells.clone());
        let reported = (error.status, error.code.as_str());
        assert_eq!(reported, (409, "derived-cycle"), "{cells}");
        let path = error.detail.split(": ").nth(1).unwrap();
        let path: Vec<&str> = path.split(" → ").collect();
        assert_eq!(path.first(), path.last(), "{}", error.detail);
    }
    // Reversing the references forms a cycle only together with the old ones.
    db.mutate("set", json!({"a": "c", "b": "a", "c": "1"}));
    let kept = db.mutate("keep", json!({"names": ["b"]}));
    assert_eq!(kept, json!([1]));
    assert_eq!(see(&mut db, json!(["a", "b", "c"])), json!([1, 1, 1]));
    let mut db = sheet(json!({"a": "b", "b": "a"}));
    let error = db.query_fails("see", json!({"names": ["a"]}));
    assert_eq!(error.code, "derived-cycle");
    let path = "value({\"name\":\"a\"}) → value({\"name\":\"b\"}) → value({\"name\":\"a\"})";
    assert!(error.detail.ends_with(path), "{}", error.detail);
}

/// The cycle is longer than the nesting limit, and the error lists all its cells in order.
#[test]
fn a_cycle_error_lists_all_ten_cells() {
    let ring: Value = (0..10)
        .map(|n| (format!("r{n}"), json!(format!("r{}", (n + 1) % 10))))
        .collect::<serde_json::Map<_, _>>()
        .into();
    let whole = |detail: &str| {
        let path = detail.split(": ").nth(1).unwrap().split(" → ");
        let path: Vec<u8> = path
            .map(|cell| cell.as_bytes()[cell.len() - 4] - b'0')
            .collect();
        assert_eq!(path.len(), 11, "{detail}");
        assert!(path.windows(2).all(|w| w[1] == (w[0] + 1) % 10), "{detail}");
    };
    // The first read finds it, from any cell.
    let mut db = sheet(ring.clone());
    whole(&db.query_fails("see", json!({"names": ["r4"]})).detail);
    whole(&db.fails("keep", json!({"names": ["r0"]})).detail);
    // A write below stored cells closes it, and they are re-evaluated at once.
    db.mutate("set", json!({"r9": "1"}));
    db.mutate("keep", json!({"names": ["r0"]}));
    whole(&db.fails("set", json!({"r9": "r0"})).detail);
    whole(&db.fails("set", ring).detail);
}

/// A call can see such cells if another leader wrote concurrently. It is then retried, so it only
/// has to terminate.
#[test]
fn stored_cells_that_read_each_other_are_refused() {
    let mut db = sheet(json!({"a": "1", "b": "a", "c": "1", "e": "b"}));
    db.mutate("keep", json!({"names": ["b", "c"]}));
    let declared = &db.deployment.manifest.derived["value"];
    let id = |name: &str| CellId::new("value", declared, &json!({ "name": name }).to_string());
    let mut patch = PatchBuilder::new();
    for (name, reads) in [("a", "b"), ("b", "a")] {
        let (space, key) = id(name).unwrap().location(declared, Generation(0));
        let stored = db.view.get(space, &key).unwrap().unwrap();
        let mut cell = Cell::decode(&stored).unwrap();
        cell.height = limits::HEIGHT as u8;
        cell.deps = vec![cell_target(&id(reads).unwrap()).into()];
        patch.put(space, key, cell.encode(Revision(1)));
    }
    db.view.apply(&patch.seal());
    let error = db.fails("set", json!({"c": "b"}));
    assert_eq!(error.code, "derived-cycle");
    let path = "value({\"name\":\"b\"}) → value({\"name\":\"a\"}) → value({\"name\":\"b\"})";
    assert!(error.detail.ends_with(path), "{}", error.detail);
    let error = db.fails("keep", json!({"names": ["e"]}));
    assert_eq!(error.code, "derived-depth");
}

#[test]
fn heights_follow_edges_up_without_evaluating() {
    let mut db = sheet(json!({"a": "0", "b": "a", "c": "b", "x": "y", "y": "0"}));
    db.mutate("keep", json!({"names": ["c"]}));
    // The value of `a` stays but its dependencies change. The fixture checks the heights.
    assert_eq!(db.cost("set", json!({"a": "x"})).cells, 3);
    assert_eq!(db.cost("set", json!({"a": "0"})).cells, 1);
}

/// One chain is attached to another and loses its upper half, so no path has their combined length.
#[test]
fn a_path_that_is_cut_in_the_same_mutation_is_never_too_long() {
    let mut cells = json!({"p1": "1", "q1": "1"});
    for (chain, length) in [("p", 60), ("q", 80)] {
        for n in 2..=length {
            cells[format!("{chain}{n}")] = json!(format!("{chain}{}", n - 1));
        }
    }
    let mut db = sheet(cells);
    db.mutate("keep", json!({"names": ["p29", "p60", "q80"]}));
    // The values do not change, so only heights propagate from `p1`.
    db.mutate("set", json!({"p1": "q80", "p30": "1"}));
    assert_eq!(db.cells(), 140);
    let error = db.fails("set", json!({"p30": "p29"}));
    assert_eq!(error.code, "derived-depth");
}

/// As above, but the cut becomes visible only after another value is recomputed.
#[test]
fn a_path_that_a_value_cuts_in_the_same_mutation_is_never_too_long() {
    let either = "const [on, name2] = cell.text.split(' and ');
        if (name2) return get(value, { name: on }) ? get(value, { name: name2 }) : 1;
        let sum = 0;";
    let mut db = database(&SHEET.replace("let sum = 0;", either));
    let mut cells = json!({"p1": "1", "q1": "1", "s": "1"});
    for (chain, length) in [("p", 60), ("q", 80)] {
        for n in 2..=length {
            cells[format!("{chain}{n}")] = json!(format!("{chain}{}", n - 1));
        }
    }
    cells["p30"] = json!("s and p29");
    db.mutate("set", cells);
    db.mutate("keep", json!({"names": ["p60", "q80"]}));
    db.mutate("set", json!({"p1": "q80", "s": "0"}));
    let error = db.fails("set", json!({"s": "1"}));
    assert_eq!(error.code, "derived-depth");
}

#[test]
fn errors_are_values_that_are_thrown() {
    let mut db = sheet(json!({"a": "!no", "b": "a+1", "c": "b", "d": "?b+5"}));
    db.mutate("keep", json!({"names": ["d"]}));
    assert_eq!(see(&mut db, json!(["d"])), json!([4]));
    let error = db.query_fails("see", json!({"names": ["c"]}));
    let expected = "DerivedError: value({\"name\":\"a\"}): !no\n";
    assert!(error.detail.starts_with(expected), "{}", error.detail);
    let ranked = db.query("rank", json!({}));
    assert_eq!(ranked, json!(["d"]), "errors are not ranked");
    db.mutate("set", json!({"a": "7"}));
    assert_eq!(see(&mut db, json!(["c", "d"])), json!([8, 13]));
    // Halfway through a propagation.
    db.mutate("set", json!({"b": "a+!late"}));
    assert_eq!(see(&mut db, json!(["a", "d"])), json!([7, 4]));
    let error = db.query_fails("see", json!({"names": ["c"]}));
    let expected = "value({\"name\":\"b\"}): !late";
    assert!(error.detail.contains(expected), "{}", error.detail);
}

#[test]
fn a_query_on_demand_reads_rows_and_stores_nothing() {
    let mut db = sheet(json!({"a": "1", "b": "a"}));
    let args = json!({"names": ["b", "b"]}).to_string();
    let row = |db: &TestDb| {
        let mut entries = db.view.entries();
        let found = entries.find(|(s, ..)| *s == Space::Data);
        found.map(|(_, key, _)| key.clone()).unwrap()
    };
    let done = db.query_raw("see", &args).unwrap();
    assert_eq!(done.cost.cells, 2, "each once");
    assert!(done.reads.touched_by_key(Space::Data, &row(&db)));
    db.mutate("keep", json!({"names": ["b"]}));
    let done = db.query_raw("see", &args).unwrap();
    assert_eq!(done.cost.cells, 0, "read from its record");
    assert!(!done.reads.touched_by_key(Space::Data, &row(&db)));
}

const NOTES: &str = "
import { derived, mutation, query, t, table } from '@flower/sdk';
table('notes', { room: t.int() }, { indexes: { byRoom: ['room'] } });
const size = derived('size', { room: t.int() }, t.int(),
  (db, key) => db.notes.byRoom.range(key).count(), { materialize: 'always', index: 'byValue' });
export const ask = mutation({}, (tx, { room }) => tx.get(size, { room }));
export const add = mutation({}, (tx, { room }) => tx.notes.insert({ room }));
const clear = (tx, room) => {
  for (const { id } of tx.notes.byRoom.range({ room })) tx.notes.delete(id);
};
export const drop = mutation({}, (tx, { room }) => clear(tx, room));
export const flicker = mutation({}, (tx, { room }) => {
  tx.notes.insert({ room });
  const seen = tx.get(size, { room });
  clear(tx, room);
  return seen;
});
export const renew = mutation({}, (tx, { room }) => {
  clear(tx, room);
  const seen = tx.size.byValue.range({ value: 0 }).count();
  tx.notes.insert({ room });
  return seen;
});
";

/// Only the state at the end of a call counts.
#[test]
fn transient_rows_do_not_affect_roots() {
    let mut db = database(NOTES);
    let room = json!({"room": 1});
    let asked = db.mutate_raw("ask", &room.to_string()).unwrap();
    let (result, patch) = (asked.result.as_str(), asked.patch.unwrap());
    assert_eq!((result, patch.is_empty()), ("0", true), "{patch:?}");
    assert_eq!(db.mutate("flicker", room.clone()), 1);
    assert_eq!(db.count(Space::Cells), 0, "nothing is there");
    db.mutate("add", room.clone());
    assert_eq!(db.mutate("ask", room.clone()), 1);
    assert_eq!(db.mutate("renew", room.clone()), 1);
    assert_eq!(db.count(Space::Cells), 1, "something is there again");
    db.mutate("drop", room.clone());
    assert_eq!(db.count(Space::Cells), 0);
    assert_eq!(db.count(Space::Readers), 0);
    db.mutate("flicker", room);
    assert_eq!(db.count(Space::Cells), 0);
}

const COUNTS: &str = "
import { derived, mutation, t, table } from '@flower/sdk';
table('notes', { room: t.int() }, { indexes: { byRoom: ['room'] } });
const size = derived('size', { room: t.int() }, t.int(), (db, key) => db.notes.byRoom.range(key).count());
const half = derived('half', { room: t.int() }, t.int(), (db, key, get) => Math.floor(get(size, key) / 2));
const rooms = derived('rooms', { a: t.int(), b: t.int() }, t.int(),
  (db, { a, b }, get) => get(half, { room: a }) + get(half, { room: b }), { materialize: 'always' });
export const keep = mutation({}, (tx, key) => tx.get(rooms, key));
export const add = mutation({}, (tx, { room }) => tx.notes.insert({ room }));
export const drop = mutation({}, (tx, { id }) => tx.notes.delete(id));
";

/// A cell is hollow if its dependencies are, regardless of their values.
#[test]
fn a_count_over_no_rows_is_hollow() {
    let mut db = database(COUNTS);
    let key = json!({"a": 1, "b": 2});
    assert_eq!(db.mutate("keep", key.clone()), 0);
    assert_eq!(db.cells(), 0);
    let first = db.mutate("add", json!({"room": 1}));
    assert_eq!(db.mutate("keep", key), 0);
    assert_eq!(db.cells(), 5, "the value is 0, but it depends on a row");
    let second = db.mutate("add", json!({"room": 2}));
    db.mutate("drop", json!({ "id": first }));
    assert_eq!(db.cells(), 5, "the other room has one");
    db.mutate("drop", json!({ "id": second }));
    assert_eq!((db.cells(), db.count(Space::Readers)), (0, 0));
}

const LOOSE: &str = "
import { derived, mutation, query, t, table } from '@flower/sdk';
table('ends', { name: t.text(), on: t.text() }, { indexes: { byName: ['name'] } });
table('tops', { on: t.text().optional() });
const end = derived('end', { name: t.text() }, t.int(), (db, { name }, get) => {
  const found = db.ends.byName.range({ name }).first();
  return found ? 1 + get(end, { name: found.on }) : 0;
});
const top = derived('top', { id: t.id('tops') }, t.int(), (db, { id }, get) => {
  const { on } = db.tops.get(id);
  return on === undefined ? -1 : get(end, { name: on });
}, { materialize: { each: 'tops' } });
export const add = mutation({}, (tx, { name, on }) => tx.ends.insert({ name, on }));
export const watch = mutation({}, (tx, { on }) => tx.tops.insert({ on }));
export const close = mutation({}, (tx, { id, on, leave }) => {
  for (const row of tx.ends.byName.range({ name: on })) tx.ends.patch(row.id, { on: 'a' });
  if (leave === 'row') tx.tops.delete(id);
  if (leave === 'value') tx.tops.patch(id, { on: null });
});
";

/// Cells on a cycle that lose their last reader in the same mutation are removed without an error.
#[test]
fn a_cycle_that_loses_its_readers_is_not_an_error() {
    for leave in ["row", "value", "nothing"] {
        let mut db = database(LOOSE);
        db.mutate("add", json!({"name": "a", "on": "b"}));
        db.mutate("add", json!({"name": "b", "on": "c"}));
        let id = db.mutate("watch", json!({"on": "a"}));
        assert_eq!(db.count(Space::Cells), 3);
        let args = json!({"id": id, "on": "b", "leave": leave});
        if leave == "nothing" {
            let refused = db.fails("close", args);
            assert_eq!(refused.code, "derived-cycle");
            continue;
        }
        db.mutate("close", args);
        assert_eq!(db.count(Space::Cells), 0);
    }
}

const LATE: &str = "
import { derived, mutation, t, table } from '@flower/sdk';
table('links', { name: t.text(), on: t.text() }, { indexes: { byName: ['name'] } });
const end = derived('end', { name: t.text() }, t.text(), (db, key, get) => {
  const found = db.links.byName.range(key).first();
  return found ? get(end, { name: found.on }) : key.name;
}, { materialize: 'always' });
const top = derived('top', { name: t.text() }, t.text(), (db, key, get) => get(end, key), { materialize: 'always' });
export const link = mutation({}, (tx, { read, on }) => {
  tx[read].get({ name: 'a' });
  tx.links.insert({ name: 'a', on });
});
";

/// A root that found nothing when the handler read it still counts once a later write gives it data.
#[test]
fn a_cycle_below_a_root_that_was_hollow_is_an_error() {
    for (read, cells) in [("end", 2), ("top", 3)] {
        let mut db = database(LATE);
        let refused = db.fails("link", json!({"read": read, "on": "a"}));
        assert_eq!(refused.code, "derived-cycle");
        db.mutate("link", json!({"read": read, "on": "b"}));
        assert_eq!(db.count(Space::Cells), cells);
    }
}

/// An error that a function catches does not affect a cycle that it hits later.
#[test]
fn a_caught_key_error_does_not_make_an_unread_cycle_fail() {
    let careless = "try { get(end, {}) } catch {}\n  const found =";
    let mut db = database(&LOOSE.replace("const found =", careless));
    db.mutate("add", json!({"name": "a", "on": "b"}));
    db.mutate("add", json!({"name": "b", "on": "c"}));
    let id = db.mutate("watch", json!({"on": "a"}));
    db.mutate("close", json!({"id": id, "on": "b", "leave": "row"}));
    assert_eq!(db.count(Space::Cells), 0);
}

const DEEP: &str = "
import { derived, mutation, query, t, table } from '@flower/sdk';
table('pets', { owner: t.text(), n: t.int() }, { indexes: { byOwner: ['owner'] } });
const down = (left, foot) => left > 0 ? down(left - 1, foot) : foot();
const sum = derived('sum', { owner: t.text() }, t.int(), (db, key) =>
  down(150, () => db.pets.byOwner.range(key).sum('n')));
const twice = derived('twice', { owner: t.text() }, t.int(), (db, key, get) =>
  down(150, () => 2 * get(sum, key)), { materialize: 'always' });
export const pet = mutation({}, (tx, { owner }) => tx.pets.insert({ owner, n: 0 }));
export const set = mutation({}, (tx, { id, owner, n, depth }) => {
  tx.pets.patch(id, { n });
  try { return down(depth, () => tx.get(twice, { owner })) } catch (e) { return e.message }
});
export const see = query({}, (db, { owner, depth }) => down(depth, () => db.get(twice, { owner })));
";

/// A value does not depend on its reader's stack depth, and a stack overflow leaves no trace.
#[test]
fn a_value_is_the_same_however_deep_its_reader_is() {
    let mut db = database(DEEP);
    let id = db.mutate("pet", json!({"owner": "ann"}));
    let mut n = 0;
    let mut set = |depth: u32| {
        n += 1;
        let args = json!({"id": id, "owner": "ann", "n": n, "depth": depth});
        let got = db.mutate("set", args);
        let seen = db.query("see", json!({"owner": "ann", "depth": 0}));
        assert_eq!(
            seen,
            json!(2 * n),
            "stored by a handler {depth} deep: {got}"
        );
        if got == seen {
            return true;
        }
        assert_eq!(got, "Maximum call stack size exceeded", "{depth} deep");
        false
    };
    let deepest = (0..).step_by(32).find(|&depth| !set(depth)).unwrap();
    assert!(deepest > 200, "{deepest}");
    let held = (deepest - 40..deepest + 10).filter(|&depth| set(depth));
    assert!(held.count() > 0);
}

#[test]
fn the_order_of_fields_within_a_row_counts() {
    let mut db = database(
        "import { derived, mutation, t, table } from '@flower/sdk';
        const docs = table('docs', { columns: t.json() });
        const names = derived('names', { doc: t.id('docs') }, t.text(),
          (db, { doc }) => Object.keys(db.docs.get(doc)?.columns ?? {}).join(),
          { materialize: { each: docs } });
        export const put = mutation({}, (tx, { columns }) => tx.docs.insert({ columns }));
        export const set = mutation({}, (tx, { doc, columns }) => {
          tx.docs.patch(doc, { columns });
          return tx.get(names, { doc });
        });",
    );
    let doc = db.mutate("put", json!({"columns": {"a": 1, "b": {"c": 1, "d": 1}}}));
    let turned = json!({"doc": doc, "columns": {"b": {"c": 1, "d": 1}, "a": 1}});
    assert_eq!(db.mutate("set", turned.clone()), "b,a");
    assert_eq!(db.cost("set", turned).cells, 0, "nothing has changed");
}

#[test]
fn a_fault_with_an_unpaired_surrogate_keeps_its_code() {
    let mut db = database(
        "import { derived, fault, mutation, t } from '@flower/sdk';
        const title = derived('title', { n: t.int() }, t.text(), () => {
          throw fault('long', { message: 'a\u{1f331}'.slice(0, 2) });
        });
        export const f = mutation({ errors: { long: 409 } }, (tx) => tx.get(title, { n: 1 }));",
    );
    let error = db.fails("f", json!({}));
    assert_eq!((error.status, &*error.detail), (409, "a\u{fffd}"));
}
