//! The optional globals. `node/tests/project` compares their results with those of Node.js.

use serde_json::json;

use super::*;

#[test]
fn each_global_works_when_it_is_the_only_one_named() {
    let plain = function("return 1").isolate.heap_bytes();
    for (expression, expected) in [
        ("new Int16Array(2).byteLength", json!(4)),
        ("new Proxy({}, { get: () => 7 }).x", json!(7)),
        (
            "new URL('b', 'https://a.example')",
            json!("https://a.example/b"),
        ),
        ("new TextEncoder().encode('é').toHex()", json!("c3a9")),
        ("structuredClone([new Date(3)])[0].getTime()", json!(3)),
        ("btoa('a')", json!("YQ==")),
        ("self['at' + 'ob']('YQ==')", json!("a")),
    ] {
        assert_eq!(function(&format!("return {expression}")).f(), expected);
    }
    assert!(function("self").isolate.heap_bytes() > plain + (50 << 10));
}

#[test]
fn work_on_part_of_a_typed_array_is_charged_for_that_part() {
    let mut db = function(
        "const a = new Uint8Array(1e6);
         for (let i = 0; i < 200; i++) a.fill(1, i, i + 1).set(a.slice(-4), a.indexOf(1, i));",
    );
    assert!(db.mutate_raw("f", "{}").unwrap().cost.gas < 30);
}

#[test]
fn everything_reachable_from_the_global_object_is_frozen() {
    let body = "
        const seen = new Set([globalThis, Uint8Array.from, Uint8Array.prototype.fill, Object.prototype.toString]);
        for (const object of seen) {
          const own = Reflect.ownKeys(object).flatMap((key) => Object.values(Reflect.getOwnPropertyDescriptor(object, key)));
          for (const value of [Object.getPrototypeOf(object), ...own]) if (Object(value) === value) seen.add(value);
        }
        return [...seen].filter((object) => !Object.isFrozen(object)).map(String)";
    assert_eq!(function(body).f(), json!([]));
}

#[test]
fn crypto_depends_on_its_own_seed_and_not_on_the_stamp() {
    let body = "return crypto.randomUUID()";
    let draw = |seed| {
        let mut db = function(body);
        db.isolate.seed_crypto([seed; 32]);
        [db.f(), db.f()]
    };
    // The ChaCha20 key stream for a zero key, with the version and variant bits set.
    assert_eq!(
        draw(0),
        [
            "76b8e0ad-a0f1-4d90-805d-6ae55386bd28",
            "bdd219b8-a08d-4d1a-a836-efcc8b770dc7"
        ]
    );
    assert_ne!(draw(0), draw(1));
    let mut db = function(body);
    db.isolate = crate::js::Isolate::new(db.deployment.clone(), &Default::default()).unwrap();
    assert!((db.fails("f", json!({})).detail).contains("no source of entropy"));
}

#[test]
fn crypto_is_refused_in_derived_values_and_while_loading() {
    let mut db = database(
        "import { derived, mutation, query, t } from '@flower/sdk';
         const d = derived('d', { n: t.int() }, t.text(), () => crypto.randomUUID());
         export const q = query({}, () => crypto.randomUUID());
         export const m = mutation({}, (tx) => tx.get(d, { n: 1 }));",
    );
    db.isolate.seed_crypto([1; 32]);
    assert_ne!(db.query("q", json!({})), db.query("q", json!({})));
    assert!(
        db.fails("m", json!({}))
            .detail
            .contains("cannot use random numbers")
    );
    let loaded = inspect(
        "crypto.randomUUID()",
        &Limits::default(),
        &Deadline::never(),
    );
    assert!(
        loaded
            .unwrap_err()
            .to_string()
            .contains("only available in a function")
    );
}

#[test]
fn proxies_encode_as_json_and_binary_data_is_refused() {
    let proxies = "return { a: new Proxy([1], {}), b: new Proxy({ n: 1 }, { get: () => 2 }) }";
    assert_eq!(function(proxies).f(), json!({ "a": [1], "b": { "n": 2 } }));
    for (body, message) in [
        (
            "return [new Proxy({}, { getPrototypeOf() { throw new Error('trap') } })]",
            "trap",
        ),
        (
            "const { proxy, revoke } = Proxy.revocable({}, {}); revoke(); return proxy",
            "revoked",
        ),
        ("return { bytes: new Uint8Array(2) }", "binary data"),
        ("return new ArrayBuffer(2)", "ArrayBuffer"),
    ] {
        let detail = function(body).fails("f", json!({})).detail;
        assert!(detail.contains(message), "{body}: {detail}");
    }
}

#[test]
fn a_broken_source_map_leaves_the_stack_as_it_is() {
    let mut db = database(
        "import { mutation } from '@flower/sdk';\nexport const f = mutation({}, () => missing());\n\
         //# sourceMappingURL=data:application/json;base64,e3",
    );
    assert!(db.fails("f", json!({})).detail.contains("app.js:2:"));
}
