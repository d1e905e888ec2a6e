//! A failure of any allocation must fail the call rather than the process, and leak no memory.

use std::sync::atomic::AtomicBool;

use serde_json::json;

use super::*;
use crate::js::meter::Stop;

const BUSY: &str = "
import { mutation, t, table } from '@flower/sdk';
table('rows', { n: t.int(), s: t.text() }, { indexes: { byN: ['n'] } });
export const f = mutation({}, (tx) => {
  const ids = [];
  for (let i = 0; i < 80; i++) ids.push(tx.rows.insert({ n: i % 7, s: 'x'.repeat(i * 10) }));
  const m = new Map(ids.map((id) => [id, tx.rows.get(id)]));
  for (const row of tx.rows.byN.range({ n: 3 })) tx.rows.patch(row.id, { n: 9 });
  const found = [...'abcabc'.matchAll(/b(c)/g)].map((x) => x[1]);
  class Odd extends Error { constructor(m) { super(m); this.name = 'Odd'; } }
  try { throw new Odd('x') } catch (e) { found.push(String(e)) }
  found.push(`${10n ** 400n}`.length, JSON.stringify([...m.values()]).length);
  return { found, sorted: [...ids].sort().length, n: tx.rows.byN.range({ n: 9 }).count() };
});";

/// Fails all allocations from the nth on, for increasing n until the run needs fewer. Tries every
/// small n and samples the larger ones.
fn fail_everywhere(mut run: impl FnMut(u64) -> bool) -> u64 {
    let (mut n, mut failed) = (0, 0);
    while run(n) {
        failed += 1;
        n += 1 + n / 12;
        assert!(n < 1_000_000, "the run never succeeds");
    }
    failed
}

/// Runs `f` with all allocations from the nth on failing, then drops the isolate and checks for
/// leaks.
fn fail_at(app: &Arc<Deployment>, n: u64, why: Stop) -> (Result<Evaluated, CallError>, bool) {
    let mut db = database_of(app, &Limits::default());
    db.isolate.meter().fail_from(Some((n, why)));
    let result = db.mutate_raw("f", "{}");
    let recycle = db.isolate.must_recycle();
    let meter = db.isolate.meter_handle();
    meter.fail_from(None);
    drop(db.isolate);
    assert_eq!(meter.heap(), 0, "all memory is freed after failing at {n}");
    (result, recycle)
}

#[test]
fn any_allocation_may_fail() {
    let app = database(BUSY).deployment;
    for (why, setting) in [
        (Stop::Heap, "FLOWER_LIMIT_HEAP"),
        // Large allocations are denied after the deadline.
        (Stop::Time, "FLOWER_LIMIT_WALL_MS"),
    ] {
        let failed = fail_everywhere(|n| {
            let (result, recycle) = fail_at(&app, n, why);
            let failed = result.is_err();
            if failed {
                assert_eq!(problem(result).setting.as_deref(), Some(setting), "{n}");
                assert!(recycle);
            }
            failed
        });
        assert!(failed > 5, "only {failed} allocations could fail");
    }
}

/// Scripts that need large blocks, which QuickJS allocates one by one.
const GREEDY: &[&str] = &[
    "return new TextDecoder().decode(structuredClone(new TextEncoder().encode(btoa('é'.repeat(9000)))).sort())",
    "return Object.keys(new Proxy([...new URL('a:?' + 'b'.repeat(9000)).searchParams], { ownKeys: Reflect.ownKeys }))",
    "return JSON.stringify(JSON.parse('[' + '{\"a\":[1,\"x\"]},'.repeat(3000) + '1]'))",
    "return 'ab'.repeat(9000).split('b').sort().join('-').replaceAll('a', 'xyz').toUpperCase()",
    "return 'abc'.repeat(3000).replace(/b(c)/g, (m, x) => x + x).match(/(?:c+)a?/g).length",
    "return `${(3n ** 50000n) * (7n ** 9000n) % 1000007n}`",
    "class A { #x = 1; get x() { return this.#x } } \
     return new Array(5000).fill(0).map(() => new A()).reduce((n, a) => n + a.x, 0)",
    "const m = new Map(), s = new Set(); for (let i = 0; i < 5000; i++) { m.set(`k${i}`, i); s.add({}) } \
     return [...m.entries()].flat().length + s.size",
    "function* g(n) { if (n > 0) { yield n; yield* g(n - 1) } } return [...g(40)].length",
    "const o = {}; for (let i = 0; i < 3000; i++) o[`k${i}`] = { i, o: [i] }; \
     return Object.entries({ ...o }).map(([k, v]) => k + v.i).join().length",
    "try { null.x } catch (e) { return e.stack.length + new Error('x'.repeat(9999)).message.length }",
    "return 'e\\u0301'.repeat(5000).normalize('NFC').length + encodeURIComponent('\\u00e9'.repeat(9000)).length",
    "const a = []; for (let i = 0; i < 3000; i++) a.push(() => a); return a.length",
    "return [...'x'.repeat(5000)].map((x, i) => new Date(i).toISOString()).length",
];

#[test]
fn any_large_allocation_may_fail() {
    for body in GREEDY {
        println!("{body}");
        let app = function(body).deployment;
        fail_everywhere(|n| fail_at(&app, n, Stop::Time).0.is_err());
    }
}

#[test]
fn a_dropped_isolate_gives_back_its_memory() {
    let mut db = database(BUSY);
    db.mutate("f", json!({}));
    let meter = db.isolate.meter_handle();
    assert!(meter.heap() > 100_000);
    drop(db.isolate);
    assert_eq!(meter.heap(), 0);
    assert_eq!(std::rc::Rc::strong_count(&meter), 1, "nothing is abandoned");
}

#[test]
fn a_heap_too_small_for_the_engine_is_reported() {
    for heap_bytes in [0, 1 << 10, 100 << 10, 500 << 10] {
        let limits = Limits {
            heap_bytes,
            ..Limits::default()
        };
        let error = inspect(BUSY, &limits, &Deadline::never()).expect_err("too small");
        assert!(error.to_string().contains("FLOWER_LIMIT_HEAP"), "{error}");
    }
}

#[test]
fn the_heap_does_not_grow_from_call_to_call() {
    let mut db = database(BUSY);
    for _ in 0..20 {
        db.mutate("f", json!({}));
    }
    let before = db.isolate.heap_bytes();
    for _ in 0..200 {
        db.mutate("f", json!({}));
    }
    let after = db.isolate.heap_bytes();
    assert!(after < before + (256 << 10), "{before} then {after}");
}

/// Garbage collection can coincide with the failure, in a range that the other tests skip.
#[test]
fn each_single_allocation_may_fail() {
    let app = database(BUSY).deployment;
    let failing = (0..)
        .find(|&n| fail_at(&app, n, Stop::Heap).0.is_ok())
        .expect("one that no longer fails");
    assert!(failing > 100, "only {failing} allocations could fail");
}

/// Allocates `args.n` small objects.
const FILL: &str = "let l; for (let i = 0; i < args.n; i++) l = { l };";

/// After the deadline, large allocations are denied, and small ones are carved from large blocks.
/// Varies the number of earlier small allocations up to the first that is denied, so that some call
/// runs out at the critical point of `body`.
fn when_the_time_is_up(body: &str) {
    let app = function(&format!("{FILL} if (args.probes) return; {body}")).deployment;
    let call = |n: usize, probes: bool| {
        let mut db = database_of(&app, &Limits::default());
        db.deadline = Deadline::new(Arc::new(AtomicBool::new(true)));
        let result = db.mutate_raw("f", &json!({ "n": n, "probes": probes }).to_string());
        (db, result)
    };
    let denied = Vec::from_iter(0..10_000).partition_point(|n| call(*n, true).1.is_ok());
    let mut ended = 0;
    for n in denied.saturating_sub(199)..=denied {
        let (db, result) = call(n, false);
        if result.is_err() {
            let setting = problem(result).setting;
            assert_eq!(setting.as_deref(), Some("FLOWER_LIMIT_WALL_MS"), "{n}");
            ended += 1;
        }
        let meter = db.isolate.meter_handle();
        drop(db.isolate);
        assert_eq!(meter.heap(), 0, "all memory is freed after {n}");
    }
    assert!(ended > 0, "memory was never refused");
}

#[test]
fn denied_allocations_after_the_deadline_do_not_abort() {
    when_the_time_is_up("return JSON.stringify([{}, {}, {}])");
}

/// QuickJS stops a script by throwing an error. Without memory for it, QuickJS throws a catchable
/// value instead, and aborts the process where it expects the error.
#[test]
fn memory_is_reserved_for_the_deadline_interrupt() {
    when_the_time_is_up("async function f() { for (;;) {} } f(); for (;;) {}");
}
