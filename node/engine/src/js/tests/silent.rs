//! Ordinary JavaScript either gives the right result or fails with an error that names the cause.

use serde_json::{Value, json};

use super::inspect;
use super::{TestDb, database, function, problem};
use crate::js::{Deadline, Limits, Origin};

const HEAD: &str = "import { derived, fault, mutation, query, t, table } from '@flower/sdk';
    table('notes', { text: t.text(), j: t.json().optional() }, { indexes: { byText: ['text'] } });";

/// An application whose mutation `f` inserts the row `id` and then runs `body`.
fn app(body: &str) -> TestDb {
    database(&format!(
        "{HEAD} export const f = mutation({{ errors: {{ no: 409 }} }}, (tx, args) => {{
           const id = tx.notes.insert({{ text: 'é' }}), range = tx.notes.range(); {body}
         }});"
    ))
}

fn assert_fails(body: &str, cause: &str) {
    let detail = app(body).fails("f", json!({})).detail;
    assert!(detail.contains(cause), "{body}: {detail}");
}

/// QuickJS keeps a long concatenation as a tree of its parts, which not every operator expects.
#[test]
fn a_long_template_literal_equals_its_stored_copy() {
    let mut db = app("const part = 'x'.repeat(args.length), made = `a:${part}`;
         const stored = tx.notes.get(tx.notes.insert({ text: '', j: made })).j;
         return [made == stored, stored != made, made === stored, 'a:' + part === stored]");
    for length in [512, 513, 10_000] {
        let compared = db.mutate("f", json!({ "length": length }));
        assert_eq!(compared, json!([true, false, true, true]), "{length}");
    }
}

#[test]
fn unfinished_asynchronous_work_fails_the_call() {
    let mut db = database(include_str!("apps/async-helper.js"));
    let half = db.fails("half", json!({})).detail;
    assert!(half.contains("still pending"), "{half}");
    let guarded = db.fails("guarded", json!({})).detail;
    assert!(
        guarded.contains("rejection: Error: not allowed"),
        "{guarded}"
    );
    assert_eq!(db.query("all", json!({})), json!([]));
    assert_fails(
        "return range.all().map(async (r) => r.text)",
        "element 0 is a promise",
    );
    assert_fails(
        "(async () => { await new Promise(() => {}) })()",
        "still pending",
    );
    for waits in [
        "new Promise(() => {}).then(() => {})",
        "new (class extends Promise {})(() => {}).then(() => {})",
        "(async () => { await new (class extends Promise {})(() => {}) })()",
        "(async () => { await { then() {} } })()",
        "(async () => new Promise(() => {}))()",
        "Promise.all([new Promise(() => {})])",
        "(async function* () { yield 1; })().next()",
    ] {
        assert_fails(waits, "still pending");
    }
    assert_fails("Promise.reject(1).catch(() => {})", "synchronous");
    assert_fails(
        "(async () => { await 1 })(); throw fault('no')",
        "still pending",
    );
}

#[test]
fn an_async_helper_fails_the_call_even_if_it_never_waits() {
    for body in [
        "const isOwner = async () => false; if (!isOwner()) throw fault('no')",
        "const isOwner = async () => false, ok = isOwner(); if (!ok) throw fault('no')",
        "try { ({ async save() { tx.notes.delete(id) } }).save() } catch {}",
        "[id].forEach(async (one) => tx.notes.delete(one)); throw fault('no')",
    ] {
        assert_fails(body, "it called an async function at app.js:");
    }
}

#[test]
fn an_empty_object_is_no_range() {
    for read in [
        "range({ text: {} }).first()",
        "merge([{ text: {} }]).all()",
        "range({ text: 'é', id: {} }).count()",
    ] {
        assert_fails(
            &format!("return tx.notes.byText.{read}"),
            "is an empty object",
        );
    }
}

#[test]
fn async_predicates_and_indexing_a_range_fail_the_call() {
    for method in ["filter", "find", "some", "every", "sort"] {
        assert_fails(
            &format!("range.all().{method}(async () => false)"),
            "given an async function",
        );
    }
    assert_fails("return range[0]", "call .first()");
}

#[test]
fn a_derived_function_gets_the_error_instead_of_its_reader() {
    for (body, cause) in [
        ("(async () => { await 1 })(); return 1", "still pending"),
        (
            "(async () => { throw new Error('lost') })(); return 1",
            "Error: lost",
        ),
        ("return (async () => false)() ? 1 : 2", "an async function"),
        ("return { mean: 0 / 0 }", "'mean' is NaN"),
        ("throw fault('no', { data: new Set() })", "a Set"),
        ("return db.notes.find(1)", "db.notes.find is not a function"),
    ] {
        let mut db = database(&format!(
            "{HEAD} derived('d', {{ n: t.int() }}, t.json(), (db) => {{ {body} }}, {{ materialize: 'always' }});
             export const f = mutation((tx) => {{ try {{ tx.d.get({{ n: 1 }}) }} catch (e) {{ return e.message }} }});"
        ));
        let message = db.f().to_string();
        assert!(message.contains(cause), "{body}: {message}");
    }
}

#[test]
fn lossy_values_are_rejected_wherever_they_leave_a_handler() {
    for (value, cause) in [
        ("new Set(['x'])", "is a Set"),
        ("new Map([['k', 1]])", "is a Map"),
        ("NaN", "is NaN"),
        ("[1 / 0]", "element 0 is Infinity"),
        ("new Date('x')", "an invalid Date"),
        ("fault('no')", "an Error"),
        ("/x/", "RegExp"),
        ("new Map().keys()", "an iterator"),
        ("new (class Money { #cents = 1 })()", "Money"),
        ("range.count", "a function"),
        ("1n", "a bigint"),
        ("range", "call .all()"),
    ] {
        for usage in [
            "return v",
            "tx.notes.insert({ text: 'a', j: { v } })",
            "tx.notes.patch(id, { j: v })",
            "tx.notes.replace(id, { text: 'a', j: [v] })",
            "throw fault('no', { data: { v } })",
        ] {
            assert_fails(&format!("const v = {value}; {usage}"), cause);
        }
    }
    assert_fails("tx.notes.byText.range({ text: new Set(['x']) })", "a Set");
}

#[test]
fn unsupported_arguments_are_rejected() {
    for (body, cause) in [
        ("range.first((r) => false)", "first() takes no"),
        ("range.count((r) => false)", "count() takes no"),
        ("range.all({ text: 'z' })", "all() takes no"),
        ("range.desc('text')", "desc() takes no"),
        ("range.take(1, 2)", "take() takes one"),
        ("range.sum((r) => 1, 5)", "sum() takes one"),
        ("range.sum((r) => r.text)", "must return a number"),
        ("range.sum((r) => r.missing)", "must return a number"),
        ("range.page(2)", "takes an object"),
        ("range.page({ size: 10, offset: 10 })", "'offset'"),
        ("range.page({ sise: 10 })", "'sise'"),
        ("range.length > 0", "no length"),
        ("tx.notes.count({ text: 'z' })", "notes.count() takes no"),
        ("tx.notes.all((r) => false)", "notes.all() takes no"),
        ("tx.notes.byText.range({}, { limit: 1 })", "takes one"),
        ("tx.notes.insert({ text: 'a' }, { text: 'b' })", "takes one"),
        ("tx.notes.delete(id, id, id)", "takes one"),
        ("tx.notes.patch(id, {}, { upsert: true })", "takes two"),
        ("tx.random(1, 6)", "takes no"),
    ] {
        assert_fails(body, cause);
    }
}

#[test]
fn correct_code_keeps_working() {
    for (body, expected) in [
        ("[id].map(tx.notes.get)[0].text", json!("é")),
        ("Array.from([id], tx.notes.get).length", json!(1)),
        (
            "new Set([id]).forEach(tx.notes.delete), range.count()",
            json!(0),
        ),
        ("['a'].map(tx.uuid)[0].length", json!(36)),
        ("range.page({ ...args, size: 5 }).rows.length", json!(1)),
        ("Array.from(range).length", json!(1)),
        ("new Date(0)", json!("1970-01-01T00:00:00.000Z")),
        ("new (class { x = 1; m() {} })()", json!({ "x": 1 })),
        (
            "{ a: undefined, b: [undefined, Object.create(null)] }",
            json!({ "b": [null, {}] }),
        ),
        ("{ toJSON: () => 7 }", json!(7)),
        ("JSON.stringify([NaN, new Set()])", json!("[null,{}]")),
    ] {
        let result: Value = app(&format!("return {body}")).mutate("f", json!({ "customer": 1 }));
        assert_eq!(result, expected, "{body}");
    }
}

#[test]
fn ignored_declaration_arguments_fail_only_new_deployments() {
    let with = |code| format!("{HEAD} {code}; export const q = query(() => 1);");
    for (source, cause) in [
        (
            include_str!("apps/silent.js").to_owned(),
            "t.number() takes no",
        ),
        (with("t.text(1, 80)"), "t.text(max)"),
        (with("t.list(t.int(), 1, 5)"), "t.list(item, max)"),
        (with("t.bool().optional(false)"), ".optional()"),
        (with("t.id('notes', { cascade: true })"), "t.id(table)"),
        (with("table('b', {}, {}, { indexes: {} })"), "at most 3"),
        (
            with("table('b', { note: t.id('notes', { ondelete: 'cascade' }) })"),
            "takes { onDelete",
        ),
        (
            with("table('b', { r: t.record({ note: t.id('notes', { onDelete: 'cascade' }) }) })"),
            "not within records",
        ),
        (with("table('b', new Map())"), "plain object"),
        (with("query({}, () => 1, { errors: {} })"), "at most 2"),
    ] {
        let (limits, never) = (Limits::default(), Deadline::never());
        let error = inspect(&source, &limits, &never).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
        let stored = crate::js::inspect(&source, &limits, &never, Origin::Stored)
            .unwrap()
            .manifest;
        assert!(stored.tables.contains_key("notes"));
    }
}

#[test]
fn integers_are_kept_or_rejected() {
    let mut db = app("tx.notes.patch(id, { j: args }); return tx.notes.get(id).j");
    for n in [
        "1234567890123456789",
        "-9007199254740993",
        "123456789012345678901234",
    ] {
        let refused = problem(db.mutate_raw("f", &format!(r#"{{"a\\":[{n}]}}"#)));
        assert_eq!(refused.code, "invalid-args");
        assert!(refused.detail.contains(n), "{refused}");
    }
    for n in [
        "9007199254740992",
        "1152921504606847000",
        "100000000000000000000",
        "0.30000000000000004",
        r#""\"1234567890123456789""#,
    ] {
        let args = format!(r#"{{"n":{n}}}"#);
        assert_eq!(db.mutate_raw("f", &args).unwrap().result, args);
    }
}

#[test]
fn not_a_function_names_the_callee() {
    for (body, name) in [
        ("tx.notes.update(id, { text: 'a' + id })", "tx.notes.update"),
        (
            "return tx.notes\n.range()\n.map((r) => r.text)",
            "tx.notes.range(…).map",
        ),
        ("if (id) range.toArray()", "range.toArray"),
        ("range.reduce((a, b) => a + b, id)", "range.reduce"),
        ("[1].map((n) => n.trim())", "n.trim"),
        ("return [...id('x')]", "id"),
        ("return `a ${args?.x(1)}`", "args?.x"),
        ("tx.save(String(id))", "String or tx.save"),
        ("range.all().map(args.f)", "an argument of range.all(…).map"),
    ] {
        assert_fails(body, &format!("TypeError: {name} is not a function"));
    }
    let source = format!("{HEAD} const name = t.string();");
    let error = inspect(&source, &Limits::default(), &Deadline::never()).unwrap_err();
    assert!(
        error.to_string().contains("t.string is not a function"),
        "{error}"
    );
}

/// Node.js leaves such an array as it is, which the standard allows too.
#[test]
fn a_comparator_that_returns_a_boolean_sorts() {
    for length in [3, 500] {
        let body = format!(
            "return Array.from({{ length: {length} }}, (_, n) => n * 7 % {length}).sort((a, b) => a > b)"
        );
        assert_eq!(function(&body).f(), json!(Vec::from_iter(0..length)));
    }
}
