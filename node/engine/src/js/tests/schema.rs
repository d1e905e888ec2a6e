//! Unions, defaults, dates, pinned pages and the built-in table functions.

use flower_api::access::Caller;
use serde_json::json;

use super::*;

const APP: &str = "
import { mutation, query, t, table } from '@flower/sdk';
table('words', { text: t.text(), tags: t.list(t.int()).optional() },
  { indexes: { byText: { on: ['text'], unique: true }, byTag: ['tags'] } });
const card = t.record({ kind: t.oneOf('card'), digits: t.text(4) });
const cash = t.record({ kind: t.oneOf('cash'), cents: t.int(), change: t.int().default(0) });
export const pay = query({ args: { with: t.union(card, cash), at: t.time().default(new Date(5)) } }, (db, args) => args);
export const epoch = query({ returns: t.time() }, () => new Date(1000));
export const add = mutation({}, (tx, row) => tx.words.insert(row));
export const remove = mutation({}, (tx, key) => tx.words.delete(tx.words.byText.range(key).first().id));
export const list = query({}, (db, { skip, ...paging }) => {
  const range = db.words.byText.range();
  const { rows, cursor } = (skip ? range.filter(({ text }) => !text.match(skip)) : range).page(paging);
  return { words: rows.map(({ text }) => text).join(''), cursor };
});";

fn words(all: impl IntoIterator<Item = impl ToString>) -> TestDb {
    let mut db = database(APP);
    for text in all {
        db.mutate("add", json!({ "text": text.to_string() }));
    }
    db
}

#[test]
fn arguments_and_results_are_converted() {
    let mut db = database(APP);
    let paid = db.query("pay", json!({ "with": { "kind": "cash", "cents": 9 } }));
    assert_eq!(
        paid,
        json!({ "with": { "kind": "cash", "cents": 9, "change": 0 }, "at": 5 })
    );
    let card = json!({ "kind": "card", "digits": "1234" });
    let paid = db.query(
        "pay",
        json!({ "with": card, "at": "1970-01-01T01:00:02+01:00" }),
    );
    assert_eq!(paid["at"], 2000);
    assert_eq!(db.query("epoch", json!({})), 1000);
    let problem = db.query_fails(
        "pay",
        json!({ "with": { "kind": "cash", "cents": "9" }, "at": "1970-01-01" }),
    );
    let pointers: Vec<_> = problem
        .errors
        .iter()
        .map(|error| &error.pointer[..])
        .collect();
    assert_eq!(pointers, ["/with/cents", "/at"]);
    for (kind, error) in [
        ("cash", "/with/cents: is missing"),
        ("gold", "/with/kind: must be one of card, cash"),
    ] {
        let problem = db.query_fails("pay", json!({ "with": { "kind": kind } }));
        assert!(problem.detail.contains(error), "{problem:?}");
    }
}

#[test]
fn a_pinned_page_neither_loses_nor_repeats_rows() {
    let mut db = words("bcde".chars());
    let boundary = db.query("list", json!({ "size": 2 }))["cursor"].clone();
    let pages = |db: &mut TestDb| {
        let first = db.query("list", json!({ "size": 2, "endCursor": boundary }));
        let second = db.query("list", json!({ "size": 2, "cursor": first["cursor"] }));
        json!([first["words"], second["words"]])
    };
    assert_eq!(pages(&mut db), json!(["bc", "de"]));
    db.mutate("add", json!({ "text": "a" }));
    assert_eq!(pages(&mut db), json!(["abc", "de"]));
    db.mutate("remove", json!({ "text": "c" }));
    assert_eq!(pages(&mut db), json!(["ab", "de"]));
    assert_eq!(
        db.query_fails("list", json!({ "endCursor": "x" })).code,
        "invalid-args"
    );
}

#[test]
fn a_filtered_page_fills_across_chunks() {
    let mut db = words(100..400);
    let first = db.query("list", json!({ "skip": "[1-9].$|[1-9]$", "size": 2 }));
    assert_eq!(first["words"], "100200");
    let rest = db.query(
        "list",
        json!({ "skip": "[1-9].$|[1-9]$", "size": 2, "cursor": first["cursor"] }),
    );
    assert_eq!(rest, json!({ "words": "300", "cursor": null }));
}

#[test]
fn an_indexed_list_has_a_limit() {
    let problem = database(APP).fails("add", json!({ "text": "a", "tags": vec![1; 1001] }));
    assert_eq!(problem.status, 413);
    assert!(
        problem
            .detail
            .contains("the limit for an indexed list is 1000"),
        "{problem:?}"
    );
}

#[test]
fn table_functions_need_the_admin_token_and_are_atomic() {
    let mut db = words(["a"]);
    let insert = |text| json!({ "op": "insert", "row": { "text": text } });
    let writes =
        |texts: [&'static str; 2]| json!({ "table": "words", "writes": texts.map(insert) });
    assert_eq!(db.fails("__tables.write", writes(["b", "c"])).status, 403);
    assert_eq!(
        db.query_fails("__tables.page", json!({ "table": "words" }))
            .status,
        403
    );
    db.isolate.set_caller(Caller::Admin);
    let problem = db.fails("__tables.write", writes(["b", "a"]));
    assert_eq!(
        (&problem.code[..], problem.data),
        ("fault:invalid-row", Some(json!({ "index": 1 })))
    );
    db.isolate.set_caller(Caller::Admin);
    db.mutate("__tables.write", writes(["b", "c"]));
    db.isolate.set_caller(Caller::Admin);
    let page = db.query(
        "__tables.page",
        json!({ "table": "words", "desc": true, "size": 1 }),
    );
    let id = &page["rows"][0]["id"];
    assert_eq!(page["rows"][0]["text"], "c");
    let patches = json!([
        { "op": "patch", "id": id, "row": { "tags": [1] } },
        { "op": "patch", "id": id, "row": { "text": "d" }, "remove": ["tags"] },
    ]);
    db.isolate.set_caller(Caller::Admin);
    db.mutate(
        "__tables.write",
        json!({ "table": "words", "writes": patches }),
    );
    assert_eq!(db.query("list", json!({}))["words"], "abd");
    db.isolate.set_caller(Caller::Admin);
    assert_eq!(
        db.query_fails("__tables.page", json!({ "table": "now" }))
            .status,
        404
    );
}

#[test]
fn new_declarations_are_validated() {
    let inspect = |field: &str, index: &str| {
        let source = format!(
            "import {{ query, t, table }} from '@flower/sdk';
             table('a', {{ n: t.int(), l: t.list(t.int()), x: {field} }}, {{ indexes: {{ i: {index} }} }});
             export const q = query(() => 1);"
        );
        inspect(&source, &Limits::default(), &Deadline::never())
    };
    for (field, index) in [
        ("t.int()", "{ on: ['x'], unique: true }"),
        ("t.int()", "{ on: ['x'], count: true }"),
        ("t.int()", "['l']"),
        ("t.union(t.int(), t.text())", "['x']"),
        ("t.record({ y: t.int().default(1) })", "['n']"),
    ] {
        assert!(inspect(field, index).is_ok(), "{field} {index}");
    }
    for (field, index, why) in [
        ("t.int().default('1')", "['n']", "invalid default"),
        ("t.int().default(() => 1)", "['n']", "takes a constant"),
        ("t.union(t.int())", "['n']", "2 to 32 types"),
        ("t.union(t.int(), t.json())", "['x']", "not sortable"),
        ("t.list(t.int())", "['x', 'l']", "several lists"),
        ("t.text()", "{ on: ['n'], sum: ['x'] }", "cannot sum 'x'"),
    ] {
        let error = inspect(field, index).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn table_filters_find_ids_and_objects_among_large_rows() {
    let mut db = database(
        "import { mutation, t, table } from '@flower/sdk';
         table('docs', { n: t.int(), text: t.text(10000), meta: t.json() });
         export const add = mutation({}, (tx, { from }) => Array.from({ length: 100 }, (_, i) =>
           tx.docs.insert({ n: from + i, text: 'x'.repeat(10000), meta: { city: 'Oslo', zip: [from + i] } })));",
    );
    let batches = (0..20).map(|batch| db.mutate("add", json!({ "from": 100 * batch })));
    let last_id = Vec::from_iter(batches)[19][99].clone();
    // The numbers of the rows that match, and of the pages that it took.
    let mut find = |field: &str, op: &str, value: Value| {
        let filter = json!([{ "field": field, "op": op, "value": value }]);
        let (mut args, mut found) = (json!({ "table": "docs", "where": filter }), Vec::new());
        for pages in 1.. {
            db.isolate.set_caller(Caller::Admin);
            let page = db.query("__tables.page", args.clone());
            let rows = page["rows"].as_array().unwrap().iter();
            found.extend(rows.map(|row| row["n"].as_u64().unwrap()));
            if page["cursor"].is_null() {
                return (found, pages);
            }
            args["cursor"] = page["cursor"].clone();
        }
        unreachable!()
    };
    assert_eq!(find("id", "eq", last_id), (vec![1999], 1));
    assert_eq!(find("id", "eq", json!("no id")), (vec![], 1));
    let reordered = serde_json::from_str(r#"{ "zip": [1500], "city": "Oslo" }"#).unwrap();
    assert_eq!(find("meta", "eq", reordered).0, [1500]);
    assert_eq!(find("meta", "contains", json!("[1234]")).0, [1234]);
}
