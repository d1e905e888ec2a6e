//! Hostile scripts must fail their call and release the isolate's thread. Builtins that QuickJS
//! cannot interrupt must return by themselves, within their caps.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use serde_json::json;

use super::*;
use crate::limits::setting;
use Outcome::{Gas, Heap, Returns, Throws, Time};

/// Enough to build the cases' inputs.
const GAS: u64 = 300;
const UNLIMITED_GAS: u64 = 1 << 40;

fn tight() -> Limits {
    Limits {
        gas: GAS,
        heap_bytes: 16 << 20,
        ..Limits::default()
    }
}

/// How a call ends: at a limit, with the first line of an exception, or with a result in JSON.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Outcome<'a> {
    Gas,
    Heap,
    Time,
    Throws(&'a str),
    Returns(&'a str),
}

/// Runs a body, which must end as expected. Only `Time` involves a clock, and such a body never ends
/// by itself. For the others, the deadline only keeps a broken limit from hanging the test.
fn check(gas: u64, body: &str, expected: Outcome) {
    let mut limits = Limits { gas, ..tight() };
    // The inputs need more memory under AddressSanitizer, where each small object is its own block.
    if expected != Heap {
        limits.heap_bytes *= 2;
    }
    let mut db = function_with(body, limits);
    let flag = Arc::new(AtomicBool::new(false));
    db.deadline = Deadline::new(Arc::clone(&flag));
    let time = match expected {
        Time => Duration::from_millis(250),
        _ => Duration::from_secs(120),
    };
    thread::spawn(move || {
        thread::sleep(time);
        flag.store(true, Ordering::Relaxed);
    });
    let ended = match db.mutate_raw("f", "{}") {
        Err(CallError::Refused(problem)) => Err(db.with_thrown(problem)),
        other => Ok(other
            .unwrap_or_else(|error| panic!("{body}: {error}"))
            .result),
    };
    let outcome = match &ended {
        Ok(result) => Returns(result),
        Err(problem) => match problem.setting.as_deref() {
            Some(setting::GAS) => Gas,
            Some(setting::HEAP) => Heap,
            Some(setting::WALL_MS) => Time,
            _ => Throws(problem.detail.lines().next().unwrap()),
        },
    };
    assert_eq!(outcome, expected, "{body}");
    if matches!(outcome, Gas | Heap | Time) {
        assert!(db.isolate.must_recycle(), "{body}");
    }
}

fn all_end(gas: u64, expected: Outcome, bodies: &[&str]) {
    for body in bodies {
        check(gas, body, expected);
    }
}

fn each_ends(gas: u64, cases: &[(&str, Outcome)]) {
    for (body, expected) in cases {
        check(gas, body, *expected);
    }
}

#[test]
fn endless_loops_run_out_of_gas() {
    all_end(
        10,
        Gas,
        &[
            "for (;;) {}",
            "while (true) { try { for (;;) {} } catch {} finally { for (;;) {} } }",
            "for (;;) { try { null.x } catch {} }",
            "const f = () => { try { f() } finally { f() } }; for (;;) { try { f() } catch {} }",
            "function* g() { for (;;) yield 1 } for (const x of g()) {}",
            "new Array(1000).fill(0).forEach(() => { for (;;) {} })",
            "const a = { get x() { return this.x } }; for (;;) { try { a.x } catch {} }",
            "const o = { toString() { for (;;) {} } }; return `${o}`",
            "return { toJSON() { for (;;) {} } }",
            "throw { get message() { for (;;) {} } }",
            "let a = 1; for (;;) a = { a }",
        ],
    );
}

/// Some builtins catch the interrupt exception and let the script continue.
#[test]
fn an_interrupted_script_cannot_resume() {
    all_end(
        GAS,
        Gas,
        &[
            "for (;;) new Promise(() => { for (;;) {} })",
            "for (;;) { try { new Promise(() => { for (;;) {} }) } catch {} }",
            "for (;;) new Promise(() => { /(x+x+)+y/.test('x'.repeat(60)) })",
            "for (;;) Promise.try(() => { for (;;) {} })",
            "const o = { get then() { for (;;) {} } }; for (;;) Promise.resolve(o)",
            "const o = { [Symbol.iterator]() { for (;;) {} } }; for (;;) Promise.all(o)",
            "const o = { toString() { for (;;) {} } }; for (;;) import(o)",
            "async function f() { for (;;) {} } for (;;) f()",
            "async function* f() { for (;;) {} } for (;;) f().next()",
            "const o = { *[Symbol.iterator]() { try { yield 1 } finally { for (;;) {} } } }; \
             for (;;) { try { for (const x of o) throw x } catch {} }",
            "const o = { [Symbol.dispose]() { for (;;) {} } }; \
             for (;;) { try { using a = o, b = o } catch {} }",
        ],
    );
    each_ends(
        GAS,
        &[
            ("async function f() { for (;;) await 1 } for (;;) f()", Heap),
            // No memory is left for the interrupt exception.
            (
                "let l; try { for (;;) l = { l } } catch {} for (;;) { try { for (;;) {} } catch {} }",
                Heap,
            ),
        ],
    );
}

#[test]
fn scripts_cannot_change_error_reporting() {
    // Regression test: a value set here leaked, and dropping the isolate aborted the process.
    let mut db = database(
        "import { mutation } from '@flower/sdk';
         Error.stackTraceLimit = {}; Error.stackTraceLimit = {};
         Error.prepareStackTrace = (error, sites) => sites;
         export const f = mutation({}, () => new Error('x').stack);",
    );
    let stack = db.f();
    assert!(stack.as_str().unwrap().contains("app.js:4"), "{stack}");
}

#[test]
fn the_deadline_stops_scripts_that_have_gas_left() {
    let flag = Arc::new(AtomicBool::new(false));
    let mut db = function("for (;;) {}");
    db.deadline = Deadline::new(Arc::clone(&flag));
    flag.store(true, Ordering::Relaxed);
    let error = db.fails("f", json!({}));
    assert_eq!(error.setting.as_deref(), Some("FLOWER_LIMIT_WALL_MS"));
    assert!(db.isolate.must_recycle());
    // Growing a result also checks the deadline.
    for body in [
        "return 'x'.repeat(1e6).split('')",
        "return new Array(1e5).fill(1).join()",
        "const big = (1n << 40000n) - 1n; for (;;) String(big)",
    ] {
        let mut db = function(body);
        db.deadline = Deadline::new(Arc::clone(&flag));
        let error = db.fails("f", json!({}));
        let setting = error.setting.as_deref();
        assert_eq!(setting, Some("FLOWER_LIMIT_WALL_MS"), "{body}");
    }
}

#[test]
fn recursion_ends_as_an_error() {
    all_end(
        GAS,
        Throws("RangeError: Maximum call stack size exceeded"),
        &[
            "const f = () => f() + 1; return f()",
            "const o = { toString: () => `${o}` }; return `${o}`",
            "let a = []; for (let i = 0; i < 1e5; i++) a = [a]; return JSON.stringify(a)",
            "return JSON.parse('['.repeat(1e5))",
            "let a = []; for (let i = 0; i < 1e5; i++) a = [a]; return a.flat(Infinity)",
            "let a = []; for (let i = 0; i < 1e4; i++) a = [a]; return String(a)",
            "class A { static #x = 1; static f() { return [1].map(A.f) } } return A.f()",
            "return [3, 2, 1].sort(function c(a, b) { return [a, b].sort(c).length })",
        ],
    );
    each_ends(
        GAS,
        &[(
            "return new RegExp('('.repeat(1e5) + ')'.repeat(1e5)).test('x')",
            Throws("RangeError: the regular expression has 200000 characters; the limit is 10000"),
        )],
    );
}

#[test]
fn allocation_ends_at_the_heap() {
    all_end(
        10 * GAS,
        Heap,
        &[
            "const a = []; for (;;) a.push({ a })",
            "let s = 'x'; for (;;) { s += s; s.charCodeAt(5); }",
            "const m = new Map(); for (let i = 0; ; i++) m.set(i, i)",
            "const a = []; for (;;) a.push('x'.repeat(1e5) + a.length)",
            "const a = []; for (;;) { try { a.push(new Array(1e6).fill(a.length)) } catch {} }",
            "return [...Array(1e6).keys()].map((x) => ({ x }))",
            "const a = []; a.length = 4e9; return JSON.stringify(a)",
            "const a = []; a.length = 4e9; return [...a]",
            "return Object.fromEntries(new Array(4e5).fill(0).map((_, i) => [i, {}])) && \
         (() => { const a = []; for (;;) a.push({}) })()",
        ],
    );
    each_ends(
        10 * GAS,
        &[
            (
                "let s = 'x'; for (;;) s += s; ",
                Throws("RangeError: string too long"),
            ),
            ("return 'x'.repeat(1e9)", Gas),
            ("return 'x'.padStart(1e9)", Gas),
            (
                "return Array.from({ length: 1e9 })",
                Throws(
                    "RangeError: an array of 1000000000 elements is too long; the limit is 1000000",
                ),
            ),
            (
                "return String.raw({ raw: { length: 1e15 } }, 1)",
                Throws(
                    "RangeError: an array of 1000000000000000 elements is too long; the limit is 1000000",
                ),
            ),
            (
                "const r = /(?:a?){100}/; return r.test('a'.repeat(1e6)) && (() => { for (;;) {} })()",
                Gas,
            ),
        ],
    );
}

#[test]
fn catastrophic_expressions_are_interrupted() {
    all_end(
        GAS,
        Gas,
        &[
            "return /^(a+)+$/.test('a'.repeat(40) + 'b')",
            "return /(a*)*b/.exec('a'.repeat(100000))",
            "return /(x+x+)+y/.test('x'.repeat(60))",
            "return 'a'.repeat(1e5).replace(/(a+)+b/g, '')",
            "return [...'a'.repeat(3e5).matchAll(/a{2000}b/g)]",
            "return 'a'.repeat(1e6).search(/a{3000}b/)",
            "return 'a'.repeat(3e5).replace(/.*?.*?.*?b/y, '')",
            "return new RegExp('(?:a{1000}){1000}').test('a'.repeat(2e6)) && (() => { for (;;) {} })()",
        ],
    );
    each_ends(
        GAS,
        &[
            ("return 'a'.repeat(1e6).match(/(?=(a+))\\1b/g)", Heap),
            (
                "const r = /a/g; r.exec = () => ({ index: 0, 0: '' }); return 'x'.replace(r, 'y')",
                Throws("TypeError: 'exec' is read-only"),
            ),
        ],
    );
}

/// Unchecked, a quadratic substring search takes minutes.
const CHARGED: &[&str] = &[
    "const h = 'a'.repeat(4e6), n = { toString: () => 'a'.repeat(4000) + 'b' }; return h.split(n)",
    "const h = 'a'.repeat(4e6), n = { toString: () => 'a'.repeat(4000) + 'b' }; return h.replaceAll(n, '')",
    "const h = 'a'.repeat(4e6), n = { toString: () => 'a'.repeat(4000) + 'b' }; return h.replace(n, '')",
    "const h = 'a'.repeat(4e6), n = { toString: () => 'a'.repeat(4000) + 'b' }; return h.indexOf(n)",
    "const a = []; a.length = 4e9; return a.keys().reduce((n, x) => n + x, 0)",
    "for (;;) new RegExp('a{1000}'.repeat(1000))",
    "const s = 'x,'.repeat(5e4); for (;;) s.split(',')",
    "for (let i = 0; ; i++) Symbol(`s${i}`.repeat(1e4))",
    "for (let i = 0; ; i++) Symbol.for(`s${i}`)",
    "class A { static { for (;;) {} } }",
    "const a = new Array(1e5).fill(0); for (;;) a.includes(1)",
    "const a = new Array(1e5).fill(0); for (;;) new Set(a)",
    "const a = new Array(1e5).fill([1, 2]); for (;;) new Map(a)",
    "const a = new Array(1e5).fill(0); for (;;) a.unshift(1)",
    "const a = new Array(1e5).fill(0); for (;;) a.splice(0, 1, 5)",
    "const d = new Date(0); for (;;) d.toLocaleString()",
    "for (;;) (1e300).toString(2).padStart(1e6)",
    "const h = 'a'.repeat(4e6), n = 'a'.repeat(4000) + 'b'; return h.indexOf(n)",
    "const h = 'a'.repeat(4e6), n = 'a'.repeat(4000) + 'b'; return h.includes(n)",
    "const h = 'a'.repeat(4e6), n = 'b' + 'a'.repeat(4000); return h.lastIndexOf(n)",
    "const h = 'a'.repeat(4e6), n = 'a'.repeat(4000) + 'b'; return h.split(n)",
    "const h = 'a'.repeat(4e6), n = 'a'.repeat(4000) + 'b'; return h.replaceAll(n, '')",
    "const h = 'a'.repeat(4e6), n = 'a'.repeat(4000) + 'b'; return h.replace(n, () => '')",
    "const h = 'a'.repeat(4e6); for (;;) h.indexOf('b')",
    "const h = 'a'.repeat(4e6); for (;;) h.endsWith(h)",
    "const h = 'a'.repeat(4e6); for (;;) h.trim()",
    "const a = []; a.length = 4e9; return a.reduce((x) => x, 0), a.some((x) => x), (() => { for (;;) {} })()",
    "const a = []; a.length = 4e9; return a.at(-1) ?? new Set(a)",
    "const a = []; a.length = 4e9; return new Set([1]).union({ size: 1, has: () => true, keys: () => a.values() })",
    "const a = []; a.length = 4e9; return a.values().drop(3e9).next()",
    "const a = []; a.length = 4e9; return a.values().includes(1)",
    "const a = []; a.length = 4e9; return a.values().join('')",
    "const a = []; a.length = 4e9; return a.flat()",
    "const a = []; a.length = 4e9; return [a].flat()",
    "const a = []; a.length = 4e9; return [1].flatMap(() => a)",
    "return Array.prototype.every.call({ length: 2 ** 53 - 1 }, () => true)",
    "return Array.prototype.findLast.call({ length: 2 ** 53 - 1 }, () => false)",
    "const a = new Array(1e5).fill('x'); for (;;) a.sort()",
    "const a = new Array(1e5).fill('x'); for (;;) a.join()",
    "const a = new Array(1e5).fill('x'); for (;;) a.indexOf('y')",
    "const a = new Array(1e5).fill('x'); for (;;) { a.shift(); a.push(1) }",
    "const a = new Array(1e5).fill('x'); for (;;) a.slice()",
    "const x = 'x'.repeat(2e6); const a = [...'ab'].flatMap((c) => new Array(50).fill(x + c)); for (;;) a.sort()",
    "const s = 'a' + '\\u0316\\u0301'.repeat(9000); for (;;) s.localeCompare(s)",
    "const s = '[' + '1,'.repeat(1e5) + '1]'; for (;;) JSON.parse(s)",
    "const s = 'x'.repeat(1e6); for (;;) s.toUpperCase()",
    "const m = new Map(); for (let i = 0; i < 5e4; i++) m.set(i, i); for (;;) m.forEach(() => {})",
];

/// These take longer per unit of gas.
const CHARGED_AND_SLOW: &[&str] = &[
    "const s = new Set(Array(1e5).keys()); for (;;) s.union(s)",
    "const s = '\\u03a3.'.repeat(5e5); for (;;) s.toLowerCase()",
    "const a = []; a.length = 4e9; return new Set([undefined]).isSupersetOf({ size: 1, has: () => true, keys: () => a.values() })",
    "const s = 'a' + '\\u0316\\u0301'.repeat(9000); for (;;) s.normalize('NFD')",
];

#[test]
fn builtins_that_ignore_interrupts_are_charged() {
    for (gas, bodies) in [(GAS, CHARGED), (GAS / 3, CHARGED_AND_SLOW)] {
        all_end(gas, Gas, bodies);
        // The work must use up the gas, not the declarations before it.
        for body in bodies {
            let split = body
                .split_once("; for (;;)")
                .or(body.split_once("; return"));
            if let Some((declarations, _)) = split {
                check(gas, declarations, Returns("null"));
            }
        }
    }
}

/// A sparse array costs no memory.
#[test]
fn builtins_that_ignore_interrupts_are_capped() {
    all_end(
        GAS,
        Throws("RangeError: an array of 4000000000 elements is too long; the limit is 1000000"),
        &[
            "const a = []; a.length = 4e9; return a.join()",
            "const a = []; a.length = 4e9; return a.fill(0)",
            "const a = []; a.length = 4e9; return a.reverse()",
            "const a = []; a.length = 4e9; return a.sort()",
            "const a = []; a.length = 4e9; return a.indexOf(1)",
            "const a = []; a.length = 4e9; return a.includes(1)",
            "const a = []; a.length = 4e9; return a.map((x) => x)",
            "const a = []; a.length = 4e9; return a.concat([1])",
            "const a = []; a.length = 4e9; return a.slice()",
            "const a = []; a.length = 4e9; return a.splice(1)",
            "const a = []; a.length = 4e9; a[5] = 1; return a.unshift(1)",
            "const a = []; a.length = 4e9; a[5] = 1; return a.shift()",
            "const a = []; a.length = 4e9; return a.copyWithin(0, 1)",
            "const a = []; a.length = 4e9; return a.toSorted()",
            "const a = []; a.length = 4e9; return a.with(0, 1)",
            "const a = []; a.length = 4e9; return a.lastIndexOf(1)",
        ],
    );
    each_ends(GAS, CAPPED);
}

const CAPPED: &[(&str, Outcome)] = &[
    (
        "const a = []; a.length = 4e9; a.length = 0; return a.length",
        Returns("0"),
    ),
    (
        "const a = []; a[4e9] = 1; a[5] = 1; a.length = 3; return a.length",
        Returns("3"),
    ),
    (
        "const a = []; a.length = 4e9; return Object.keys(a).length",
        Returns("0"),
    ),
    (
        "const a = []; a.length = 4e9; for (const x in a) {} return 1",
        Returns("1"),
    ),
    (
        "const a = []; a.length = 4e9; return Object.freeze(a).length",
        Returns("4000000000"),
    ),
    (
        "const a = []; a.length = 4e9; return Array.from(a.keys()).length",
        Heap,
    ),
    (
        "const a = []; a.length = 4e9; return Object.fromEntries(a.entries())",
        Heap,
    ),
    (
        "const a = []; a.length = 4e9; return Object.assign({}, a)",
        Returns("{}"),
    ),
    (
        "return new RegExp('[' + 'a-z'.repeat(3e5) + ']', 'iu').test('x')",
        Throws("RangeError: the regular expression has 900002 characters; the limit is 10000"),
    ),
    (
        "return new RegExp('[\\u{1}-\\u{10ffff}]'.repeat(3e3), 'iu').test('x')",
        Throws("RangeError: the regular expression has 18000 characters; the limit is 10000"),
    ),
    (
        "return new RegExp('\\\\p{L}'.repeat(3e3), 'iu').test('x')",
        Throws("RangeError: the regular expression has 15000 characters; the limit is 10000"),
    ),
    (
        "const s = 'x'.repeat(1e6); for (;;) new Function.prototype.constructor(s)",
        Throws(
            "EvalError: code generation from strings is disabled; include the code in the bundle",
        ),
    ),
    (
        "const k = 'x'.repeat(1e6); const o = {}; for (let i = 0; ; i++) o[k + i] = 1",
        Heap,
    ),
    (
        "return new Array(3e8) + ''",
        Throws("RangeError: an array of 300000000 elements is too long; the limit is 1000000"),
    ),
    (
        "const a = []; a.length = 3e8; return a + ''",
        Throws("RangeError: an array of 300000000 elements is too long; the limit is 1000000"),
    ),
    (
        "return [].concat({ length: 4e9, [Symbol.isConcatSpreadable]: true })",
        Throws("TypeError: concat can only spread arrays"),
    ),
    (
        "const a = []; a.length = 4e9; const [x, ...y] = a; return y",
        Heap,
    ),
    (
        "const a = []; a.length = 4e9; return JSON.stringify({}, a)",
        Throws("RangeError: JSON.stringify: the replacer array is limited to 1000 names"),
    ),
    (
        "return Array.prototype.indexOf.call({ length: 2 ** 53 - 1 }, 1)",
        Throws(
            "RangeError: an array of 9007199254740991 elements is too long; the limit is 1000000",
        ),
    ),
    (
        "return Array.prototype.join.call({ get length() { return 2 ** 53 - 1 } })",
        Throws("TypeError: this array method must be called on an array"),
    ),
    (
        "return Array.prototype.slice.call({ length: 2 ** 53 - 1 }, 5)",
        Throws(
            "RangeError: an array of 9007199254740991 elements is too long; the limit is 1000000",
        ),
    ),
    (
        "return Math.max.apply(null, { length: 2 ** 32 })",
        Throws("TypeError: invalid result: the value is -Infinity; numbers must be finite"),
    ),
    (
        "return Reflect.construct(Array, { length: 2 ** 32 })",
        Returns("[]"),
    ),
    (
        "return ('a' + '\\u0316\\u0301'.repeat(2e6)).normalize('NFD')",
        Throws("RangeError: normalize: the string has 4000001 characters; the limit is 20000"),
    ),
    (
        "let x = 3n; for (;;) x = x * x",
        Throws("RangeError: BigInt is too large to allocate"),
    ),
    (
        "return 2n ** (2n ** 64n)",
        Throws("RangeError: BigInt is too large"),
    ),
];

#[test]
fn the_deadline_stops_loops_of_uncharged_builtins() {
    all_end(
        UNLIMITED_GAS,
        Time,
        &[
            "const s = 'x'.repeat(1e5); for (;;) Object.keys(s)",
            "const a = new Array(1e5).fill(0); for (;;) [...a]",
            "const x = 3n ** 300000n; for (;;) x * x",
            "const x = 3n ** 600000n; for (;;) String(x)",
            "const x = 7n ** 300000n, y = 3n ** 200000n; for (;;) x / y",
            "const s = '9'.repeat(300000); for (;;) BigInt(s)",
            "const a = JSON.parse('[' + '1,'.repeat(1e5) + '1]'); for (;;) JSON.stringify(a)",
            "const s = 'x'.repeat(1e6); for (;;) encodeURIComponent(s)",
            "const s = 'x'.repeat(1e5); for (;;) [...s]",
            "const s = '1'.repeat(1e6); for (;;) parseInt(s)",
            "const s = '1'.repeat(1e6); for (;;) Number(s)",
            "const o = {}; for (let i = 0; i < 5e4; i++) o[`k${i}`] = i; for (;;) Object.keys(o)",
            "const o = {}; for (let i = 0; i < 5e4; i++) o[`k${i}`] = i; for (;;) ({ ...o })",
            "const m = new Map(); for (let i = 0; i < 5e4; i++) m.set(i, i); for (;;) new Map(m)",
            "const s = 'a'.repeat(1e6); for (;;) s.split(/a{3000}b/)",
        ],
    );
}

/// There is no deadline here, and a hundred iterations alone would use no gas.
#[test]
fn typed_arrays_proxies_and_web_apis_use_gas() {
    let setup = "const a = new Uint8Array(1e6), s = 'a'.repeat(9e4);
        const liar = () => { let n = 0; return new Proxy([], {
          get get() { return n++ > 1 ? undefined : (list) => { list.length = 4e9; return 1 } } }) };";
    for work in [
        "a.fill(1)",
        "a.fill(1, -1e6, { valueOf: () => 1e6 })",
        "a.copyWithin(1, 0)",
        "a.reverse()",
        "a.sort()",
        "a.slice()",
        "a.indexOf(1)",
        "a.includes(1)",
        "a.set(a)",
        "a.set({ length: 1e6 })",
        "String(a)",
        "a.toHex()",
        "a.forEach(Math.abs)",
        "Object.defineProperty(a, 'length', { value: 0 }).fill(1)",
        "[].reverse.call(a)",
        "new a.constructor(1e6)",
        "new Uint8Array({ length: 1e6 })",
        "Uint8Array.from({ length: 1e6 })",
        "a.buffer.slice()",
        "new ArrayBuffer(0, { maxByteLength: 1e6 }).resize(1e6)",
        "const p = liar(); p.x; [].reverse.call(p)",
        "const p = liar(); p.x; [].sort.call(p)",
        "const p = new Proxy({}, { getPrototypeOf: () => p }); p instanceof Array",
        "Object.keys(new Proxy({}, { ownKeys: () => Object.keys(a.subarray(0, 2e4)) }))",
        "Object.keys(new Proxy({}, { ownKeys: () => ({ length: 4e9 }) }))",
        "new TextDecoder().decode(a)",
        "new TextEncoder().encode(s)",
        "atob(s)",
        "structuredClone(a)",
        "new URL('a:' + s)",
        "new URLSearchParams(s)",
        "crypto.getRandomValues(a.subarray(0, 65536))",
    ] {
        let body = format!("{setup} for (let i = 0; i < 100; i++) try {{ {work} }} catch {{}}");
        let mut db = function_with(
            &body,
            Limits {
                gas: 100,
                ..tight()
            },
        );
        db.isolate.seed_crypto([0; 32]);
        println!("{work}");
        assert_eq!(
            db.fails("f", json!({})).setting.as_deref(),
            Some("FLOWER_LIMIT_GAS")
        );
    }
}

#[test]
fn typed_arrays_proxies_and_web_apis_stay_within_heap_and_stack() {
    each_ends(
        10 * GAS,
        &[
            ("new Float64Array(4e6)", Heap),
            (
                "const all = []; for (;;) all.push(new TextEncoder().encode('x'.repeat(1e6)))",
                Heap,
            ),
            (
                "const a = new Uint8Array(8e6); for (;;) try { a.indexOf(1) } catch {}",
                Gas,
            ),
            (
                "class Long extends Uint8Array { get length() { return 2 ** 50 } } [].reverse.call(new Long())",
                Throws("TypeError: this array method must be called on an array"),
            ),
            (
                "let p = []; for (let i = 0; i < 2e4; i++) p = new Proxy(p, {}); return p.x",
                Throws("RangeError: Maximum call stack size exceeded"),
            ),
            (
                "let a = []; for (let i = 0; i < 2e4; i++) a = [a]; structuredClone(a)",
                Throws("RangeError: Maximum call stack size exceeded"),
            ),
            (
                "new URL('https://' + 'é'.repeat(1e6))",
                Throws("RangeError: the URL has 1000008 characters; the limit is 100000"),
            ),
            (
                "throw new URL('blob:'.repeat(19000)).origin",
                Throws("Error: it threw null"),
            ),
        ],
    );
}

#[test]
fn a_script_that_catches_its_budget_fails_all_the_same() {
    let source = "
        import { mutation, query, t, table } from '@flower/sdk';
        table('rows', { n: t.int() });
        export const add = mutation({}, (tx) => {
          for (let i = 0; i < 50; i++) { try { tx.rows.insert({ n: i }) } catch {} }
          return 'fine';
        });
        export const scan = query({}, (db) => {
          for (;;) { try { db.rows.count(); } catch {} }
        });
        export const ranges = query({}, (db) => {
          for (let i = 0; i < 20; i++) { try { db.rows.all() } catch {} }
        });";
    let limits = Limits {
        rows_written: 10,
        rows_read: 9,
        ranges: 5,
        gas: 200,
        ..Limits::default()
    };
    let mut db = database_with(source, limits);
    let error = db.fails("add", json!({}));
    assert_eq!(error.setting.as_deref(), Some("FLOWER_LIMIT_ROWS_WRITTEN"));
    assert_eq!(db.view.entries().count(), 0);
    let error = problem(db.query_raw("ranges", "{}"));
    assert_eq!(error.setting.as_deref(), Some("FLOWER_LIMIT_RANGES"));
    let error = problem(db.query_raw("scan", "{}"));
    assert_eq!(error.code, "budget");
}

#[test]
fn a_long_scan_checks_the_deadline() {
    let source = "
        import { mutation, query, t, table } from '@flower/sdk';
        table('rows', { n: t.int() });
        export const fill = mutation({}, (tx) => {
          for (let i = 0; i < 600; i++) tx.rows.insert({ n: i });
        });
        export const count = query({}, (db) => db.rows.count());";
    let mut db = database(source);
    db.mutate("fill", json!({}));
    assert_eq!(db.query("count", json!({})), 600);
    db.deadline = Deadline::new(Arc::new(AtomicBool::new(true)));
    let error = problem(db.query_raw("count", "{}"));
    assert_eq!(error.setting.as_deref(), Some("FLOWER_LIMIT_WALL_MS"));
}

#[test]
fn prototype_tampering_has_no_effect() {
    for (body, expected) in [
        (
            "return Object.keys(tx)",
            json!(["now", "get", "hasPassed", "random", "uuid"]),
        ),
        ("return tx.constructor", json!(null)),
        ("return tx.__proto__", json!(null)),
        (
            "return JSON.parse('{\"__proto__\": {\"x\": 1}}').x",
            json!(null),
        ),
        (
            "const o = JSON.parse('{\"__proto__\": 1}'); return Object.keys({ ...o })",
            json!(["__proto__"]),
        ),
        ("return this === undefined", json!(true)),
        (
            "return (function () { return this })() === undefined",
            json!(true),
        ),
        (
            "try { (function f() { return f.caller })() } catch (e) { return e.name }",
            json!("TypeError"),
        ),
        (
            "return typeof Function.prototype.constructor",
            json!("function"),
        ),
    ] {
        assert_eq!(function(body).f(), expected, "{body}");
    }
}

#[test]
fn many_calls_neither_grow_an_isolate_nor_reload_it() {
    let mut db = function("return 1");
    let mut heaps = Vec::new();
    for _ in 0..100_001 {
        db.mutate_raw("f", "{}").unwrap();
        heaps.push(db.isolate.heap_bytes());
    }
    assert_eq!(heaps[1_000], heaps[100_000]);
    assert!(!db.isolate.must_recycle());
}
