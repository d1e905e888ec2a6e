//! Tests of the restrictions on derived functions.

use super::*;
use crate::js::heap::UNTRACKED;

fn app(body: &str, options: &str) -> String {
    format!(
        "import {{ derived, fault, mutation, query, t, table }} from '@flower/sdk';
         table('pets', {{ owner: t.text(), n: t.int() }}, {{ indexes: {{ byOwner: ['owner'] }} }});
         let leaked;
         const d = derived('d', {{ owner: t.text() }}, t.int().optional(), (db, key, get) => {{ {body} }},
           {{ materialize: 'always' {options} }});
         const above = derived('above', {{ owner: t.text() }}, t.json(), (db, key, get) => get(d, key),
           {{ materialize: 'always' }});
         export const pet = mutation({{}}, (tx, {{ owner, n }}) => {{ tx.pets.insert({{ owner, n }}); }});
         export const change = mutation({{}}, (tx, {{ owner, n }}) => {{
           tx.pets.patch(tx.pets.byOwner.range({{ owner }}).first().id, {{ n }}); }});
         export const keep = mutation({{ errors: {{ sold: 410 }} }}, (tx, {{ owner }}) => {{
           leaked = tx;
           try {{ return tx.get(d, {{ owner }}) ?? 'absent' }} catch (e) {{
             if (e.code !== undefined) throw e;
             return `${{e.name}}: ${{e.message}}` }} }});
         export const top = mutation({{}}, (tx, key) => {{
           try {{ return tx.get(above, key) }} catch (e) {{ return e.message }} }});
         export const bare = mutation({{}}, (tx, key) => tx.get(above, key));
         export const see = query({{}}, (db, key) => {{
           try {{ return db.get(d, key) ?? 'absent' }} catch (e) {{ return `${{e.name}}: ${{e.message}}` }} }});
         export const wrong = query({{}}, (db, {{ key }}) => {{
           try {{ return db.d.get(key) }} catch (e) {{ return `${{e.name}}: ${{e.message}}` }} }});
         export const odd = query({{}}, (db) => db.get({{ name: 'd' }}, {{ owner: 'x' }}));"
    )
}

const KEY: &str = "d({\"owner\":\"ann\"})";

const MISTAKES: [(&str, &str); 24] = [
    (
        "return db.pets.count()",
        "pets.range: a derived value cannot scan a whole table",
    ),
    (
        "return db.pets.all().length",
        "pets.range: a derived value cannot scan a whole table",
    ),
    (
        "return db.pets.range().count()",
        "a derived value cannot scan a whole table",
    ),
    ("return leaked.pets.count()", "'pets' of undefined"),
    ("return db.now", "a derived value cannot use the clock"),
    ("return Date.now()", "a derived value cannot use the clock"),
    (
        "try { return Date.now() } catch { return 0 }",
        "a derived value cannot use the clock",
    ),
    (
        "try { Math.random() } catch { throw fault('sold') }",
        "a derived value cannot use random numbers",
    ),
    (
        "return new Date().getTime()",
        "a derived value cannot use the clock",
    ),
    (
        "return Math.random()",
        "a derived value cannot use random numbers",
    ),
    ("db.pets.insert({})", "a derived value cannot write"),
    ("return db.d.nope.range()", "undefined"),
    (
        "return 'text'",
        "d: the result does not match the declared type: must be an integer, not a string",
    ),
    (
        "return 1.5",
        "d: the result does not match the declared type: must be an integer",
    ),
    ("return () => 1", "the value is a function"),
    ("return 1n", "a bigint"),
    ("return Promise.resolve(1)", "the value is a promise"),
    ("throw null", "it threw null"),
    ("throw { get message() { throw 1 } }", "cannot be displayed"),
    (
        "for (;;);",
        "ran out of gas (limit 2000, a tenth of FLOWER_LIMIT_GAS)",
    ),
    (
        "try { for (;;); } catch { return 1 } finally { return 2 }",
        "FLOWER_LIMIT_GAS",
    ),
    (
        "for (;;) new Promise(() => { for (;;); })",
        "FLOWER_LIMIT_GAS",
    ),
    (
        "const f = () => f() + 1; return f()",
        "stack overflow (fixed limit of 524288 bytes)",
    ),
    (
        "return 'x'.repeat(300000)",
        "the limit is 262144 (FLOWER_LIMIT_RECORD)",
    ),
];

#[test]
fn forbidden_operations_become_the_cells_error() {
    for (body, expected) in MISTAKES {
        // The key has a row, so its cell is stored.
        let mut db = database(&app(
            &format!("db.pets.byOwner.range(key).first(); {body}"),
            "",
        ));
        db.mutate("pet", json!({"owner": "ann", "n": 1}));
        let kept = db.mutate("keep", json!({"owner": "ann"}));
        let text = kept.as_str().unwrap();
        assert!(
            text.starts_with(&format!("DerivedError: {KEY}: ")),
            "{body}: {text}"
        );
        assert!(text.contains(expected), "{body}: {text}");
        let seen = db.query("see", json!({"owner": "ann"}));
        assert_eq!(seen, kept, "{body}: as stored");
        assert_eq!(db.cells(), 1, "{body}: an error is stored");
    }
}

#[test]
fn a_limit_that_ends_a_cell_and_then_the_call_is_named() {
    for (body, limits, setting) in [
        ("for (;;);", Limits::default(), "FLOWER_LIMIT_GAS"),
        (
            "return 'x'.repeat(300000)",
            Limits::default(),
            "FLOWER_LIMIT_RECORD",
        ),
    ] {
        let mut db = database_with(&app(body, ""), limits);
        let error = db.fails("bare", json!({"owner": "ann"}));
        let reported = (error.status, error.code.as_str(), error.setting.as_deref());
        assert_eq!(reported, (500, "budget", Some(setting)), "{body}");
        assert!(error.detail.starts_with(KEY), "{body}: {}", error.detail);
    }
    // No setting is named if none would help, or if the application threw the error itself.
    for body in [
        "const f = () => f() + 1; return f()",
        "throw new Error('(FLOWER_LIMIT_GAS')",
    ] {
        let mut db = database(&app(body, ""));
        let error = db.fails("bare", json!({"owner": "ann"}));
        let reported = (error.status, error.code.as_str(), error.setting.as_deref());
        assert_eq!(reported, (500, "internal", None), "{body}");
    }
}

#[test]
fn allowed_operations_succeed() {
    for (body, expected) in [
        ("return undefined", json!("absent")),
        ("return null", json!("absent")),
        ("return new Date(5).getTime()", json!(5)),
        ("return Object.isFrozen(key) ? 1 : 0", json!(1)),
        (
            "return db.pets.get('0000000000000000') === null ? 1 : 0",
            json!(1),
        ),
        ("return [...db.pets.byOwner.range(key)].length", json!(0)),
        ("try { db.pets.count() } catch (e) { return 3 }", json!(3)),
    ] {
        let mut db = database(&app(body, ""));
        let kept = db.mutate("keep", json!({"owner": "ann"}));
        assert_eq!(kept, expected, "{body}");
    }
}

#[test]
fn a_function_that_fails_and_recovers() {
    let body = "const p = db.pets.byOwner.range(key).first();
        if (p?.n === 1) for (;;);
        if (p?.n === 2) throw fault('sold', { data: { n: 2 }, message: 'gone' });
        return p?.n";
    let mut db = database(&app(body, ""));
    db.mutate("pet", json!({"owner": "ann", "n": 1}));
    let gas = db.mutate("keep", json!({"owner": "ann"}));
    assert!(gas.as_str().unwrap().contains("FLOWER_LIMIT_GAS"));
    let above = db.mutate("top", json!({"owner": "ann"}));
    assert!(above.as_str().unwrap().starts_with(KEY), "{above}");
    // Its reads before it was stopped are recorded.
    let cost = db.cost("change", json!({"owner": "ann", "n": 2}));
    assert_eq!(cost.cells, 2);
    let error = db.fails("keep", json!({"owner": "ann"}));
    assert_eq!((error.status, error.code.as_str()), (410, "fault:sold"));
    let reported = (error.detail.as_str(), error.data);
    assert_eq!(reported, ("gone", Some(json!({"n": 2}))));
    db.mutate("change", json!({"owner": "ann", "n": 5}));
    assert_eq!(db.query("see", json!({"owner": "ann"})), 5);
}

/// Only a bundle that is too large for a snapshot lets a derived function see its reader's state.
#[test]
fn a_leaked_transaction_gives_a_derived_function_no_rights() {
    let limits = Limits {
        heap_bytes: 8 << 20,
        ..Limits::default()
    };
    UNTRACKED.set(true);
    for (body, expected) in [
        ("leaked.pets.count()", "cannot scan a whole table"),
        ("leaked.now", "cannot use the clock"),
        ("leaked.uuid()", "cannot use random numbers"),
        ("leaked.pets.insert({ owner: 'x', n: 1 })", "cannot write"),
    ] {
        let source = app(body, "") + "const large = new Uint8Array(4 << 20);";
        let kept = database_with(&source, limits).mutate("keep", json!({"owner": "ann"}));
        assert!(kept.as_str().unwrap().contains(expected), "{body}: {kept}");
    }
    UNTRACKED.set(false);
}

#[test]
fn an_error_of_quickjs_itself_is_stored_like_another() {
    // No script can catch the second one.
    for body in [
        "for (let s = 'x'; ; ) s += s",
        "throw new InternalError('string too long')",
    ] {
        let mut db = database(&app(body, ""));
        let stored = db.mutate("keep", json!({"owner": "ann"}));
        assert_eq!(stored, format!("DerivedError: {KEY}: string too long"));
        assert_eq!(db.query("see", json!({"owner": "ann"})), stored);
    }
}

#[test]
fn an_error_can_refuse_the_mutation() {
    let body = "const n = db.pets.byOwner.range(key).sum('n');
        if (n > 9) throw new Error('too much'); return n";
    let mut db = database(&app(body, ", onError: 'reject'"));
    db.mutate("pet", json!({"owner": "ann", "n": 5}));
    db.mutate("keep", json!({"owner": "ann"}));
    db.mutate("pet", json!({"owner": "ann", "n": 4}));
    let before = db.view.entries().count();
    let error = db.fails("pet", json!({"owner": "ann", "n": 1}));
    let reported = (error.status, error.code.as_str());
    assert_eq!(reported, (409, "derived-rejected"));
    assert_eq!(error.detail, format!("{KEY}: too much"));
    assert_eq!(db.view.entries().count(), before);
    // Both on creation and when a handler reads it, whether or not the handler catches the error.
    db.mutate("pet", json!({"owner": "bob", "n": 50}));
    for name in ["keep", "top"] {
        let error = db.fails(name, json!({"owner": "bob"}));
        assert_eq!(error.code, "derived-rejected", "{name}");
        assert_eq!(error.detail, "d({\"owner\":\"bob\"}): too much");
    }
    let seen = db.query("see", json!({"owner": "bob"}));
    assert_eq!(seen, "DerivedError: d({\"owner\":\"bob\"}): too much");
}

/// An application with a total that may not exceed 9, and a derived value that reads it.
fn strict(total: &str, above: &str) -> TestDb {
    database(&format!(
        "import {{ derived, mutation, t, table }} from '@flower/sdk';
         const owners = table('owners', {{}});
         table('pets', {{ owner: t.id(owners), n: t.int() }}, {{ indexes: {{ byOwner: ['owner'] }} }});
         const total = derived('total', {{ owner: t.id(owners) }}, t.int(), (db, key) => {{
           const n = db.pets.byOwner.range(key).sum('n');
           if (n > 9) throw new Error('too much');
           return n }}, {{ onError: 'reject' {total} }});
         derived('above', {{ owner: t.id(owners) }}, t.int(), (db, key, get) => get(total, key),
           {{ {above} }});
         export const come = mutation({{}}, (tx) => tx.owners.insert({{}}));
         export const pet = mutation({{}}, (tx, {{ owner, n }}) => {{ tx.pets.insert({{ owner, n }}) }});
         export const read = mutation({{}}, (tx, key) => tx.get(total, key));"
    ))
}

#[test]
fn only_stored_cells_can_reject_a_write() {
    let (always, each) = ("materialize: 'always'", "materialize: { each: owners }");
    for (total, above, read_before, refused) in [
        (always, "", false, false),
        (always, "", true, true),
        (each, "", false, true),
        ("", each, false, true),
    ] {
        let comma = if total.is_empty() { "" } else { ", " };
        let mut db = strict(&format!("{comma}{total}"), above);
        let owner = db.mutate("come", json!({}));
        db.mutate("pet", json!({"owner": owner, "n": 5}));
        if read_before {
            db.mutate("read", json!({ "owner": owner }));
        }
        let args = json!({"owner": owner, "n": 5}).to_string();
        let written = db.mutate_raw("pet", &args);
        assert_eq!(written.is_err(), refused, "{total} {above} {read_before}");
        // A mutation that reads it is always rejected.
        if !refused {
            let error = db.fails("read", json!({ "owner": owner }));
            assert_eq!(error.code, "derived-rejected");
        }
    }
}

#[test]
fn keys_are_checked_where_they_are_read() {
    let mut db = database(&app("return 1", ""));
    for (key, expected) in [
        (
            json!({}),
            "invalid key: /owner: is missing; expected a string",
        ),
        (
            json!({"owner": 1}),
            "invalid key: /owner: must be a string, not a number",
        ),
        (
            json!({"owner": "x", "y": 1}),
            "invalid key: /y: unknown field; expected one of owner",
        ),
        (json!("x"), "the key must be an object"),
    ] {
        let reported = db.query("wrong", json!({ "key": key }));
        assert_eq!(reported, format!("TypeError: d: {expected}"));
    }
    assert_eq!(
        db.query("wrong", json!({ "key": {"owner": "x".repeat(5000)} })),
        "TooLargeError: d: the key has 5005 bytes; the limit is 4096"
    );
    let error = db.query_fails("odd", json!({}));
    let expected = "the first argument must be a value returned by derived(…)";
    assert!(error.detail.contains(expected), "{}", error.detail);
}

#[test]
fn evaluations_and_their_reads_are_charged() {
    let source = app("return db.pets.byOwner.range(key).count()", "").replace(
        "get(d, key)",
        "get(d, key) + get(d, { owner: key.owner + '2' })",
    );
    let cells = Limits {
        cells: 2,
        ..Limits::default()
    };
    let rows = Limits {
        rows_read: 8,
        ..Limits::default()
    };
    let named = [
        (cells, "FLOWER_LIMIT_CELLS"),
        (rows, "FLOWER_LIMIT_ROWS_READ"),
    ];
    for (limits, setting) in named {
        let mut db = database_with(&source, limits);
        for _ in 0..4 {
            db.mutate("pet", json!({"owner": "ann", "n": 1}));
        }
        db.mutate("keep", json!({"owner": "bob"}));
        let error = db.fails("top", json!({"owner": "ann"}));
        assert_eq!(error.setting.as_deref(), Some(setting));
    }
}

#[test]
fn declarations_are_checked() {
    for (declaration, expected) in [
        ("'pets', { a: t.int() }, t.int(), f", "share one namespace"),
        (
            "'get', { a: t.int() }, t.int(), f",
            "cannot be called 'get'",
        ),
        ("'x', {}, t.int(), f", "must have a key of 1 to 8 fields"),
        (
            "'x', { value: t.int() }, t.int(), f",
            "'value' is not a valid key field name",
        ),
        (
            "'x', { a: t.int().optional() }, t.int(), f",
            "key field 'a' must be",
        ),
        ("'x', { a: t.json() }, t.int(), f", "key field 'a' must be"),
        (
            "'x', { a: t.id('nope') }, t.int(), f",
            "names a table that is not declared",
        ),
        (
            "'x', { a: t.int() }, t.int(), f, { materialize: { each: pets } }",
            "its key must be one field",
        ),
        (
            "'x', { a: t.int() }, t.int(), f, { index: 'byValue' }",
            "has an index: materialize must be",
        ),
        (
            "'x', { a: t.int() }, t.json(), f, { index: 'i', materialize: 'always' }",
            "are not sortable",
        ),
        (
            "'x', { a: t.int() }, t.int(), f, { indexes: 'i' }",
            "unknown option 'indexes'",
        ),
        (
            "'x', { a: t.int() }, t.int(), f, { onError: 'ignore' }",
            "onError must be",
        ),
        (
            "'x', { a: t.int() }, t.int(), f, { materialize: 'sometimes' }",
            "materialize must be",
        ),
        ("'x', { a: t.int() }, t.int(), async () => 1", "is async"),
        (
            "'x', { a: t.int() }, t.int()",
            "derived(name, key, type, handler, options)",
        ),
        (
            "'x', { a: t.int() }, t.int(), f); derived('x', { a: t.int() }, t.int(), f",
            "declared twice",
        ),
    ] {
        let source = format!(
            "import {{ derived, query, t, table }} from '@flower/sdk';
             const pets = table('pets', {{}});
             const f = () => 1;
             derived({declaration});
             export const q = query({{}}, () => 1);"
        );
        let error = inspect(&source, &Limits::default(), &Deadline::never()).unwrap_err();
        let text = error.problems.join("; ");
        assert!(text.contains(expected), "{declaration}: {text}");
    }
}
