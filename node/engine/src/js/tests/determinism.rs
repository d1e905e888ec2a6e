//! Tests of determinism: the clock and random numbers come from the stamp, and no state leaks from
//! one call to the next.

use serde_json::{Value, json};

use super::*;

#[test]
fn clock_and_random_numbers_come_from_the_stamp() {
    let body = "return [tx.now, Date.now(), new Date().getTime(), +new Date, Date(),
        Math.random(), tx.random(), tx.uuid(), new Date().getTimezoneOffset()]";
    let (mut one, mut two) = (function(body), function(body));
    let first = one.f();
    assert_eq!(first, two.f());
    assert_ne!(first, one.f());
    let now = 1_700_000_000_001u64;
    assert_eq!(
        [&first[0], &first[1], &first[2], &first[3]],
        [&json!(now); 4]
    );
    assert_eq!(
        first[4],
        "Tue Nov 14 2023 22:13:20 GMT+0000 (Coordinated Universal Time)"
    );
    let (x, y) = (first[5].as_f64().unwrap(), first[6].as_f64().unwrap());
    assert!(x != y && (0.0..1.0).contains(&x) && (0.0..1.0).contains(&y));
    let uuid: uuid::Uuid = first[7].as_str().unwrap().parse().unwrap();
    assert_eq!(uuid.get_version_num(), 4);
    assert_eq!(first[8], 0);
}

#[test]
fn a_uuid_does_not_follow_from_the_stamp() {
    let uuid = |entropy| {
        let mut db = function("return tx.uuid()");
        db.isolate.seed_crypto([entropy; 32]);
        db.f()
    };
    assert_ne!(uuid(1), uuid(2));
}

#[test]
fn dates_ignore_the_local_time_zone() {
    let mut db = function(
        "const d = new Date(2024, 1, 29, 12, 30);
         const e = new Date('2024-02-29T12:30');
         return [d.toISOString(), e.toISOString(), Date.parse('2024-02-29'),
           new Date('2024-02-29').getDate(), new Date(NaN).toString(), new Date(e).getHours(),
           new Date('2024-02-29T12:30:00+02:00').toISOString(), d.toLocaleTimeString(),
           new Date('2024 March').getMonth(), new Date('1 Mar 2024 1:00 PM').getHours(),
           d instanceof Date, d.constructor === Date, new (d.constructor)().getTime() === tx.now,
           Object.prototype.toString.call(d), JSON.stringify(d), new Date(0).getDay()]",
    );
    let day = 1_709_164_800_000u64;
    assert_eq!(
        db.f(),
        json!([
            "2024-02-29T12:30:00.000Z",
            "2024-02-29T12:30:00.000Z",
            day,
            29,
            "Invalid Date",
            12,
            "2024-02-29T10:30:00.000Z",
            "12:30:00 PM",
            2,
            13,
            true,
            true,
            true,
            "[object Date]",
            "\"2024-02-29T12:30:00.000Z\"",
            4
        ])
    );
}

#[test]
fn ambient_names_are_gone() {
    let mut db = function(
        "return ['eval', 'WeakRef', 'FinalizationRegistry', 'SharedArrayBuffer',
           'Atomics', 'performance', 'queueMicrotask', 'setTimeout',
           'DisposableStack', 'require', 'process', 'fetch', 'std', 'os', 'print'].filter((n) => n in globalThis)",
    );
    assert_eq!(db.f(), json!([]));
}

#[test]
fn changes_to_builtins_do_not_persist() {
    for attempt in [
        "globalThis.leak = 1",
        "Object.prototype.leak = 1",
        "Array.prototype.push = () => 0",
        "Array.leak = 1",
        "Math.random = () => 4",
        "Date.now = () => 0",
        "Error.prototype.name = 'x'",
        "Object.prototype.toString = null",
        "JSON.parse = null",
        "(function* () {}).constructor.prototype.leak = 1",
        "Object.getPrototypeOf([][Symbol.iterator]()).next = null",
        "Object.getPrototypeOf(new Map().entries()).next = null",
        "Object.getPrototypeOf(function* () {}()).next = null",
        "Object.getPrototypeOf(async function () {}).leak = 1",
        "Object.setPrototypeOf(Array.prototype, null)",
        "Object.defineProperty(Object.prototype, 'x', { get() { return 1 } })",
        "tx.rows = 1",
        "delete Map.prototype.get",
        "RegExp.prototype.exec = null",
        "Symbol.prototype.leak = 1",
        "tx.__proto__.leak = 1",
    ] {
        let mut db = function(&format!("{attempt}; return 'done'"));
        let error = db.fails("f", json!({}));
        assert_eq!(error.code, "internal", "{attempt}");
        assert!(
            error.detail.contains("TypeError"),
            "{attempt}: {}",
            error.detail
        );
    }
}

#[test]
fn objects_may_shadow_inherited_builtins() {
    let mut db = function(
        "class Sold extends Error { constructor() { super('sold'); this.name = 'Sold'; } }
         const e = new Sold(); e.message = 'out';
         const o = {}; o.toString = () => 'mine'; o.constructor = 1;
         class List extends Array { last() { return this[this.length - 1]; } }
         const l = new List(); l.push(1, 2);
         return [`${e}`, `${o}`, o.constructor, l.last(), l.map((x) => x * 2).last(),
           e instanceof Sold, e instanceof Error, l instanceof Array, [] instanceof Array,
           (() => 1) instanceof Function, new Set([1, 1, 2]).size]",
    );
    assert_eq!(
        db.f(),
        json!([
            "Sold: out",
            "mine",
            1,
            2,
            4,
            true,
            true,
            true,
            true,
            true,
            2
        ])
    );
}

#[test]
fn long_strings_are_found_regardless_of_representation() {
    let mut db = function(
        "const made = (i) => 'a' + 'x'.repeat(600 + i);
         const whole = (text) => JSON.parse(JSON.stringify(text));
         const range = Array.from({ length: 50 }, (_, i) => i);
         const set = new Set(range.map((i) => whole(made(i))));
         const map = new Map(range.map((i) => [made(i), i]));
         const groups = Map.groupBy(range, (i) => i % 2 ? made(i % 8) : whole(made(i % 8)));
         return [range.filter((i) => set.has(made(i))).length,
           range.filter((i) => map.get(whole(made(i))) === i).length, groups.size,
           set.add(made(1)).size, map.set(whole(made(1)), 2).size, set.delete(made(2)),
           new Set([made(1)]).isSubsetOf(set), new Map([[1, 2]]).get(1), new Set([NaN]).has(NaN)]",
    );
    assert_eq!(db.f(), json!([50, 50, 8, 50, 50, true, true, 2, true]));
}

#[test]
fn set_methods_reject_operands_without_a_size() {
    let mut db = function(
        "const set = new Set(['admin']);
         const ways = ['union', 'intersection', 'difference', 'symmetricDifference',
           'isSubsetOf', 'isSupersetOf', 'isDisjointFrom'];
         return [ways.map((way) => {
           try { set[way](['admin']); return 'taken'; } catch (e) { return e.name; }
         }), set.isDisjointFrom(new Map([['admin', 1]])), set.union(new Set([1])).size];",
    );
    let reported = db.f();
    assert_eq!(reported, json!([vec!["TypeError"; 7], false, 2]));
}

/// Builtins that the prelude replaces still follow the language specification.
#[test]
fn replaced_builtins_keep_their_meaning() {
    for (code, expected) in texts().into_iter().chain(lists()) {
        assert_eq!(function(&format!("return {code}")).f(), expected, "{code}");
    }
}

fn texts() -> Vec<(&'static str, Value)> {
    vec![
        ("'abcabc'.indexOf('c', 3)", json!(5)),
        ("'abc'.indexOf('', 9)", json!(3)),
        ("'abc'.indexOf('b', -5)", json!(1)),
        ("'abcabc'.lastIndexOf('b')", json!(4)),
        ("'abcabc'.lastIndexOf('b', 3)", json!(1)),
        ("'abc'.lastIndexOf('')", json!(3)),
        ("'undefined'.indexOf()", json!(0)),
        ("'abc'.includes('b', 2)", json!(false)),
        ("'a-b-c'.split('-', 2)", json!(["a", "b"])),
        ("'abc'.split('')", json!(["a", "b", "c"])),
        ("'a1b2'.split(/\\d/)", json!(["a", "b", ""])),
        ("'abc'.split()", json!(["abc"])),
        ("'a1b1'.split(1)", json!(["a", "b", ""])),
        ("'aXbX'.replace('X', '[$&]')", json!("a[X]bX")),
        ("'aXbX'.replaceAll('X', (m, at) => at)", json!("a1b3")),
        ("'a1b2'.replace(/\\d/g, (d) => d * 2)", json!("a2b4")),
        ("'a1b2'.match(/\\d/g)", json!(["1", "2"])),
        ("[...'a1b2'.matchAll('[0-9]')].length", json!(2)),
        ("'a1'.search('1')", json!(1)),
        (
            "'ab'.repeat(2) + 'x'.padStart(3, '-') + 'x'.padEnd(2)",
            json!("abab--xx "),
        ),
        (
            "[3, 1, 10, undefined, 2].sort()",
            json!([1, 10, 2, 3, null]),
        ),
        ("[3, 1, 10].toSorted((a, b) => a - b)", json!([1, 3, 10])),
    ]
}

fn lists() -> Vec<(&'static str, Value)> {
    vec![
        ("[1, [2, [3, [4]]]].flat(2)", json!([1, 2, 3, [4]])),
        ("[1, 2].flatMap((x) => [x, [x]])", json!([1, [1], 2, [2]])),
        ("[1].concat([2], 3, [[4]])", json!([1, 2, 3, [4]])),
        ("[1, null, 2].join('-') + [1, [2, 3]]", json!("1--21,2,3")),
        ("Array.prototype.slice.call('abc', 1)", json!(["b", "c"])),
        (
            "(function () { return Array.prototype.slice.call(arguments, 1) })(1, 2)",
            json!([2]),
        ),
        ("Array.from({ length: 2 }, (_, i) => i)", json!([0, 1])),
        (
            "Array(3).length + new Array(1, 2).length + Array.of(7).length",
            json!(6),
        ),
        (
            "new RegExp('A', 'i').test('a') && RegExp(/x/) instanceof RegExp",
            json!(true),
        ),
        (
            "new RegExp(/a/g, 'i').flags + /a/y.constructor.name",
            json!("iRegExp"),
        ),
        ("[...new Set([1, 2]).union(new Set([3]))]", json!([1, 2, 3])),
        ("new Set([1]).isSubsetOf(new Map([[1, 2]]))", json!(true)),
        (
            "[...[1, 2, 3].values().drop(1).map((x) => x * 2)]",
            json!([4, 6]),
        ),
        ("String.raw`a${1}\\n`", json!("a1\\n")),
        (
            "JSON.stringify({ a: 1, b: [undefined, NaN] })",
            json!("{\"a\":1,\"b\":[null,null]}"),
        ),
        ("JSON.parse('[1]', (k, v) => v === 1 ? 2 : v)", json!([2])),
        (
            "'e\\u0301'.normalize('NFC').length + 'a'.localeCompare('b')",
            json!(0),
        ),
        ("class extends Array {}.name", json!("")),
        (
            "Object.prototype.toString.call(new Date()) + typeof Date()",
            json!("[object Date]string"),
        ),
    ]
}

#[test]
fn code_from_text_is_not_run() {
    for attempt in [
        "eval('1')",
        "new Function('return 1')()",
        "Function('return 1')()",
        "(() => 1).constructor('return 1')()",
        "(async () => 1).constructor('return 1')()",
        "(function* () {}).constructor('yield 1')()",
        "(async function* () {}).constructor('yield 1')()",
        "(0, globalThis['ev' + 'al'])('1')",
    ] {
        let error = function(&format!("return {attempt}")).fails("f", json!({}));
        assert_eq!(error.code, "internal", "{attempt}");
    }
}

#[test]
fn promises_are_refused_and_their_jobs_never_run() {
    let mut db = function("return Promise.resolve(1)");
    assert!(db.fails("f", json!({})).detail.contains("synchronous"));
    let mut db = function("if (args.waits) Promise.resolve().then(() => tx.now); return 1");
    let error = db.fails("f", json!({ "waits": true }));
    assert!(error.detail.contains("pending"));
    assert!(!db.isolate.must_recycle(), "the reset drops the job");
    assert_eq!(db.f(), 1);
    let mut db = function("import('x').catch(() => 0); return 2");
    assert!(db.fails("f", json!({})).detail.contains("pending"));
}

/// Libraries queue promise jobs while they load. Those run during loading and are not blamed on a
/// call.
#[test]
fn promise_jobs_of_a_module_run_during_loading() {
    let source = |first: &str| {
        format!(
            "import {{ mutation }} from '@flower/sdk';
             let ready = 0;
             const later = () => Promise.resolve().then({first});
             later();
             export const f = mutation({{}}, () => ready);"
        )
    };
    let mut db = database(&source("() => { ready += 1 }"));
    assert_eq!([db.f(), db.f()], [1, 1]);
    assert!(!db.isolate.must_recycle());
    let tight = Limits {
        gas: 200,
        ..Limits::default()
    };
    let endless = inspect(&source("() => { later() }"), &tight, &Deadline::never());
    let error = endless.expect_err("it never ends").to_string();
    assert!(error.contains("FLOWER_LIMIT_GAS"), "{error}");
}

#[test]
fn handlers_cannot_make_declarations() {
    let source = "import { mutation, table } from '@flower/sdk';
        export const f = mutation({}, () => { table('late', {}); });";
    let error = database(source).fails("f", json!({}));
    assert!(
        error.detail.contains("at the top level"),
        "{}",
        error.detail
    );
}

#[test]
fn values_without_a_json_form_are_reported() {
    assert_eq!(function("").f(), Value::Null);
    assert!(
        function("return () => 1")
            .fails("f", json!({}))
            .detail
            .contains("function")
    );
    assert!(
        function("return 1n")
            .fails("f", json!({}))
            .detail
            .contains("a bigint")
    );
    assert!(
        function("const a = []; a[0] = a; return a")
            .fails("f", json!({}))
            .code
            == "internal"
    );
    assert!(
        function("throw null")
            .fails("f", json!({}))
            .detail
            .contains("it threw null")
    );
    let odd = "throw { get message() { throw 1 } }";
    assert!(
        function(odd)
            .fails("f", json!({}))
            .detail
            .contains("cannot be displayed")
    );
    let at = function("\n\nnull.x").fails("f", json!({}));
    assert!(at.detail.contains("app.js:4"), "{}", at.detail);
}

/// A result that depends on the clock or a random number is flagged, because it goes stale without
/// any write.
#[test]
fn reading_the_clock_or_a_random_number_is_recorded() {
    for (code, expected) in [
        ("db.now", true),
        ("Date.now()", true),
        ("new Date().getTime()", true),
        ("Date()", true),
        ("Math.random()", true),
        ("new Date(5).getTime()", false),
        ("Date.UTC(2020, 1)", false),
        ("1", false),
    ] {
        let source = format!(
            "import {{ query }} from '@flower/sdk';
             export const q = query({{}}, (db) => {code});"
        );
        let mut db = database(&source);
        for _ in 0..2 {
            let done = db.query_raw("q", "{}").unwrap();
            assert_eq!(done.reads.clock, expected, "{code}");
        }
    }
}

#[test]
fn a_failed_call_reports_its_read_set() {
    let source = "import { mutation, fault, table } from '@flower/sdk';
        table('pets', {});
        export const f = mutation({ errors: { gone: 404 } }, (tx, { id }) => {
          tx.pets.get(id) ?? fault.throw('gone');
        });";
    let mut db = database(source);
    let id = "0".repeat(16);
    let error = db.fails("f", json!({ "id": id }));
    assert_eq!(error.code, "fault:gone");
    let reads = db.isolate.take_failed_reads().unwrap();
    let row = crate::data::record::row_key("pets", &id);
    assert!(reads.touched_by_key(crate::data::key::Space::Data, &row));
}

#[test]
fn a_date_keeps_the_zone_that_it_names() {
    let mut db = function(
        "return ['2024-01-02 10:00:00+02:00', 'Tue, 02 Jan 2024 10:00:00 +0200',
           'Tue Jan 02 2024 10:00:00 GMT+0200 (CEST)', '2024-01-02T10:00:00.5+02:00',
           '2024-01-02 8:00:00 AM', 'Jan 2 2024 08:00', 'Tue Jan 02 08:00:00 2024',
           '2024-01-02T08:00:00Z', 'Tue, 02 Jan 2024 03:00:00 EST']
           .map((text) => new Date(text).getUTCHours())",
    );
    assert_eq!(db.f(), json!([8, 8, 8, 8, 8, 8, 8, 8, 8]));
}

#[test]
fn an_unpaired_surrogate_in_a_message_does_not_fail_the_call() {
    let mut db = function("console.log('a\u{1f331}'.slice(0, 2)); return 1");
    assert_eq!(db.f(), json!(1));
    let mut db = database_with_fault();
    let error = db.fails("f", json!({}));
    assert_eq!((error.status, &*error.detail), (409, "a\u{fffd}"));
    assert_eq!(error.data, Some(json!({ "title": "\u{fffd}" })));
}

fn database_with_fault() -> TestDb {
    database(
        "import { fault, mutation } from '@flower/sdk';
        export const f = mutation({ errors: { bad: 409 } }, () => {
          throw fault('bad', { message: 'a\\u{1f331}'.slice(0, 2), data: { title: '\\ud83c' } });
        });",
    )
}
