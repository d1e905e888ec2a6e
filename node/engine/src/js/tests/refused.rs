//! Tests of the errors for invalid bundles and arguments.

use serde_json::json;

use super::*;

fn why_not(source: &str) -> String {
    let limits = Limits {
        gas: 200,
        ..Limits::default()
    };
    let error = inspect(source, &limits, &Deadline::never()).expect_err(source);
    error.problems.join("\n")
}

fn with_sdk(body: &str) -> String {
    format!("import {{ table, t, query, mutation, fault }} from '@flower/sdk';\n{body}")
}

/// Bundles without their SDK import, and the expected error.
const BUNDLES: &[(&str, &str)] = &[
    ("export const x = ;", "SyntaxError"),
    ("export const x = 1;", "exports no functions"),
    (
        "import y from './y.js'; export const q = query({}, () => y);",
        "npx esbuild app.js",
    ),
    (
        "import y from 'lodash'; export const q = query({}, () => y);",
        "'lodash'",
    ),
    ("throw new Error('at load');", "at load"),
    (
        "await Promise.resolve(); export const q = query({}, () => 1);",
        "top-level await",
    ),
    (
        "for (;;) {} export const q = query({}, () => 1);",
        "FLOWER_LIMIT_GAS",
    ),
    (
        "const a = []; for (;;) a.push('x'.repeat(9999) + a.length);",
        "FLOWER_LIMIT_",
    ),
    ("export const q = query({}, async () => 1);", "'q' is async"),
    (
        "export const q = query({}, function* () {});",
        "a generator",
    ),
    ("export default query({}, () => 1);", "needs a name"),
    (
        "table('a', { n: t.int() }, { indexes: { byN: { on: ['n'], sparse: true } } });
         export const q = query({}, () => 1);",
        "unknown option 'sparse'",
    ),
    (
        "export const q = query({ arg: {} }, () => 1);",
        "unknown option 'arg'",
    ),
    (
        "export const q = query({ args: { x: 1 } }, () => 1);",
        "args.x is not a type",
    ),
    (
        "export const q = query({ args: t.int() }, () => 1);",
        "must be an object of types",
    ),
    (
        "export const q = query({ errors: { x: 200 } }, () => 1);",
        "status 200",
    ),
    (
        "export const q = query({ errors: { 'No!': 400 } }, () => 1);",
        "lower-case",
    ),
    (
        "export const q = query({ args: { x: t.id('no') } }, () => 1);",
        "not declared",
    ),
    (
        "export const q = query({ args: { x: t.int(3, 1) } }, () => 1);",
        "minimum above its maximum",
    ),
    (
        "export const q = query({ args: { x: t.int('a') } }, () => 1);",
        "args.x: t.int(\"a\") is not allowed: the bounds must be integers",
    ),
    (
        "table('rows', { note: t.text(-1) });",
        "table rows.note: t.text(-1) is not allowed: the maximum length must be a non-negative",
    ),
    (
        "table('rows', { note: t.text(1.5).optional() });",
        "table rows.note: t.text(1.5) is not allowed",
    ),
    (
        "table('rows', { kind: t.oneOf({}) });",
        "table rows.kind: t.oneOf({}) is not allowed: pass one or more strings",
    ),
    (
        "table('rows', { tags: t.list(t.text(), -1) });",
        "table rows.tags: t.list(…, -1) is not allowed: the maximum length",
    ),
    (
        "table('rows', { deep: t.record({ in: t.list(t.text(-2)) }) });",
        "table rows.deep: in: t.text(-2) is not allowed",
    ),
    (
        "table('a', { x: t.int() }, { indexes: { 'i i': ['x'] } });",
        "is not a valid name for an index",
    ),
    (
        "table('a', { x: t.int() }, { indexes: { all: ['x'] } });",
        "an index cannot be called 'all'",
    ),
    ("table('a b', {}); ", "not a valid name for a table"),
    ("table('now', {}); ", "the name is reserved"),
    ("table('a', {}); table('a', {});", "declared twice"),
    ("table('a', { id: t.int() });", "added automatically"),
    (
        "table('a', { x: t.int() }, { index: {} });",
        "unknown option 'index'",
    ),
    (
        "table('a', { x: t.int() }, { indexes: { all: ['x'] } });",
        "the name is reserved",
    ),
    (
        "table('a', { x: t.int() }, { indexes: { i: ['y'] } });",
        "no field 'y'",
    ),
    (
        "table('a', { x: t.json() }, { indexes: { i: ['x'] } });",
        "are not sortable",
    ),
    (
        "table('a', { x: t.int() }, { indexes: { i: ['x', 'x'] } });",
        "names 'x' twice",
    ),
    (
        "table('a', { x: t.int() }, { indexes: { i: [] } });",
        "1 to 16 fields",
    ),
    (
        "table('a', { x: t.int() }, { indexes: { i: 'x' } });",
        "array of field names",
    ),
    ("table('a', { x: t.oneOf() });", "one or more strings"),
];

#[test]
fn bundles_are_refused_with_the_reason() {
    let fine = "export const q = query({}, () => 1);";
    for (body, expected) in BUNDLES {
        let body = if body.contains("query(") || body.contains("= ;") || body.contains("x = 1;") {
            (*body).to_owned()
        } else {
            format!("{body}\n{fine}")
        };
        let why = why_not(&with_sdk(&body));
        assert!(
            why.contains(expected),
            "{body}\n  expected: {expected}\n  got: {why}"
        );
    }
    let long = format!("table('{}', {{}}); {fine}", "n".repeat(5_000));
    let why = why_not(&with_sdk(&long));
    assert!(why.contains("n…' is not a valid name for a table"), "{why}");
    assert!(why.len() < 300, "{why}");
    let large = " ".repeat(2 * flower_api::limits::BUNDLE_BYTES as usize + 1);
    assert!(why_not(&large).contains("FLOWER_LIMIT_BUNDLE"));
}

#[test]
fn load_errors_have_a_source_location() {
    let why = why_not("import '@flower/sdk';\n\n\nnull.x;");
    assert!(why.contains("app.js:4"), "{why}");
}

#[test]
fn a_fault_that_no_receipt_can_keep_is_refused() {
    let mut db = database(
        "import { fault, mutation, t } from '@flower/sdk';
        export const f = mutation({ args: { n: t.int(0) }, errors: { big: 409 } },
          (tx, { n }) => { throw fault('big', { data: 'x'.repeat(n) }); });",
    );
    assert_eq!(db.fails("f", json!({ "n": 60_000 })).code, "fault:big");
    let refused = db.fails("f", json!({ "n": 65_536 }));
    assert_eq!((refused.status, &refused.code[..]), (413, "too-large"));
    assert!(refused.detail.contains("the limit is 65536"), "{refused}");
}

const TYPED: &str = "
import { mutation, query, t, table } from '@flower/sdk';
table('rows', { n: t.int(0, 9), s: t.text(3).optional() });
export const put = mutation({ args: { n: t.int(0, 9), list: t.list(t.bool()).optional() } },
  (tx, { n }) => tx.rows.insert({ n }));
export const any = mutation({}, (tx, args) => Object.keys(args));
export const wrong = query({ returns: t.record({ x: t.int() }) }, () => ({ x: 'no' }));
export const store = mutation({ args: { row: t.json() } }, (tx, { row }) => tx.rows.insert(row));
";

#[test]
fn arguments_are_checked_with_pointers() {
    let mut db = database(TYPED);
    let bad = db.fails("put", json!({"n": 10, "list": [true, 1], "x": 0}));
    assert_eq!((bad.status, bad.code.as_str()), (400, "invalid-args"));
    let pointers: Vec<_> = bad.errors.iter().map(|e| e.pointer.as_str()).collect();
    assert_eq!(pointers, ["/n", "/list/1", "/x"]);
    let half = db.fails("put", json!({"n": 1.5}));
    assert_eq!(half.errors[0].detail, "must be an integer from 0 to 9");
    for text in [
        "",
        "[]",
        "nonsense",
        "{\"n\":1e999}",
        "{\"n\":\"\\ud800\"}",
        "null",
    ] {
        let error = problem(db.mutate_raw("put", text));
        assert_eq!(error.code, "invalid-args", "{text}");
    }
    let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    assert_eq!(
        problem(db.mutate_raw("any", &format!("{{\"a\":{deep}}}"))).code,
        "invalid-args"
    );
    assert_eq!(
        db.mutate("any", json!({"__proto__": 1, "b": 2})),
        json!(["__proto__", "b"])
    );
    let large = format!("{{\"s\":\"{}\"}}", "x".repeat(2 << 20));
    let error = problem(db.mutate_raw("any", &large));
    assert_eq!(
        (error.status, error.setting.as_deref()),
        (413, Some("FLOWER_LIMIT_ARGS"))
    );
}

#[test]
fn arguments_of_too_many_values_are_refused() {
    let mut db = database(TYPED);
    let most = flower_api::limits::ARGS_VALUES;
    let args = |items: usize| format!("{{\"a\":[0{}]}}", ",0".repeat(items - 1));
    // The object and the list are values too.
    assert!(db.mutate_raw("any", &args(most - 2)).is_ok());
    let error = problem(db.mutate_raw("any", &args(most - 1)));
    assert_eq!(error.code, "invalid-args");
    assert!(error.detail.contains("100000 values"), "{}", error.detail);
}

/// serde_json gives special meaning to an object with this field.
fn odd(text: &str) -> String {
    format!("{{\"$serde_json::private::RawValue\":\"{text}\"}}")
}

#[test]
fn scripts_get_the_value_that_was_validated_and_stored() {
    let mut typed = database(TYPED);
    let error = problem(typed.mutate_raw("put", &format!("{{\"n\":{}}}", odd("5"))));
    assert_eq!(error.errors[0].pointer, "/n", "{error}");
    let mut db = database(
        "import { fault, mutation, t, table } from '@flower/sdk';
        table('notes', { n: t.int(), body: t.json() });
        export const put = mutation({}, (tx, { body }) => tx.notes.insert({ n: 1, body }));
        export const touch = mutation({}, (tx, { id }) => {
          tx.notes.patch(id, { n: 2 });
          return tx.notes.get(id).body;
        });
        export const refuse = mutation({ errors: { no: 409 } }, (tx, { body }) => {
          throw fault('no', { data: body });
        });",
    );
    let lists = |n: usize, within: &str| format!("{}{within}{}", "[".repeat(n), "]".repeat(n));
    let body = lists(60, &odd(&lists(100, "")));
    let args = format!("{{\"body\":{body}}}");
    let id = db.mutate_raw("put", &args).unwrap().result;
    let touched = db.mutate_raw("touch", &format!("{{\"id\":{id}}}"));
    assert_eq!(touched.unwrap().result, body);
    let fault = problem(db.mutate_raw("refuse", &args));
    let kept = serde_json::to_string(&fault).unwrap();
    let read: Problem = serde_json::from_str(&kept).unwrap();
    assert_eq!(read.data.unwrap().to_string(), body);
}

#[test]
fn an_unpaired_surrogate_is_rejected_and_its_field_named() {
    let mut db = database(
        r"import { mutation, t, table } from '@flower/sdk';
        table('rows', { name: t.text(), more: t.json() });
        export const store = mutation({ args: {} }, (tx) => [
          { name: '\ud83d\ude00', more: '\\ud800' },
          { name: '\ud83d\ude00'.slice(0, 1), more: 1 },
          { name: '\\', more: { deep: ['a\ude00b'] } },
        ].map((row) => {
          try { tx.rows.insert(row); return 'stored'; } catch (e) { return e.message; }
        }));",
    );
    let reported = db.mutate("store", json!({}));
    assert_eq!(reported[0], "stored");
    for (at, field) in [(1, "name"), (2, "more")] {
        let text = reported[at].as_str().unwrap();
        let expected = format!(
            "a row of rows cannot be stored: field '{field}' contains an unpaired surrogate"
        );
        assert!(text.starts_with(&expected), "{text}");
    }
}

#[test]
fn unknown_functions_and_wrong_kinds_are_404() {
    let mut db = database(TYPED);
    let error = db.fails("nothing", json!({}));
    assert_eq!(
        (error.status, error.code.as_str()),
        (404, "unknown-function")
    );
    assert!(error.detail.contains("put"), "{}", error.detail);
    assert!(db.fails("wrong", json!({})).detail.contains("is a query"));
    assert_eq!(problem(db.query_raw("put", "{}")).code, "unknown-function");
    for name in ["__proto__", "constructor", "toString", ""] {
        assert_eq!(db.fails(name, json!({})).code, "unknown-function", "{name}");
    }
}

#[test]
fn results_and_rows_that_do_not_fit_are_the_applications_fault() {
    let mut db = database(TYPED);
    let error = db.query_fails("wrong", json!({}));
    assert_eq!((error.status, error.code.as_str()), (500, "internal"));
    assert!(
        error.detail.contains("/x: must be an integer"),
        "{}",
        error.detail
    );
    for (row, expected) in [
        (json!({"n": 10}), "/n: must be at most 9"),
        (json!({}), "/n: is missing"),
        (json!({"n": 1, "s": "long"}), "at most 3 characters"),
        (json!({"n": 1, "more": 1}), "/more: unknown field"),
        (json!({"n": 1, "id": "x"}), "ids are generated"),
        (json!([1]), "the row must be an object"),
    ] {
        let error = db.fails("store", json!({ "row": row }));
        assert_eq!(error.code, "internal");
        assert!(
            error.detail.contains(expected),
            "{expected}: {}",
            error.detail
        );
    }
    assert_eq!(db.view.entries().count(), 0);
}
