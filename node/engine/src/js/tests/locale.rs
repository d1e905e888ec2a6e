//! Compares the locale-sensitive methods with Node.js, which must be on the PATH.

use std::process::Command;

use serde_json::{Value, json};

use super::function;

/// Runs a function body that returns an array in both engines.
fn assert_matches_node(body: &str) {
    let script = format!("JSON.stringify((() => {{ {body} }})())");
    let output = Command::new("node")
        .args(["-p", &script])
        .envs([("TZ", "UTC"), ("LC_ALL", "en_US.UTF-8")])
        .output()
        .expect("node is on the PATH");
    assert!(output.status.success(), "{output:?}");
    let expected: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
    let actual = function(body).f();
    assert_eq!(actual.as_array().unwrap().len(), expected.len());
    for (at, expected) in expected.iter().enumerate() {
        assert_eq!(&actual[at], expected, "case {at}");
    }
}

#[test]
fn collation_matches_node() {
    assert_matches_node(
        "const words = ['Zoe', 'adam', 'Adam', 'Ärger', 'af', 'åsa', 'émile', 'Emile', 'a10', 'a2', 'a-c',
           'ab', 'ñu', 'nz', 'chata', 'hora', 'ılık', 'ik', 'Яна', '张', '李', '', '😀', '_x'];
         const locales = [undefined, [], 'default', 'de', 'de-u-co-phonebk', ['sv', 'en'], 'es', 'cs', 'tr', 'da', 'zh', 'en-u-kn'];
         const options = [undefined, { numeric: true }, { caseFirst: 'upper' }, { ignorePunctuation: true },
           ...['base', 'accent', 'case'].map((sensitivity) => ({ sensitivity }))];
         return [...locales.flatMap((l) => options.map((o) => [l, o])), ['de', { collation: 'phonebk' }]]
           .map(([l, o]) => [l, o, words.toSorted((a, b) => a.localeCompare(b, l, o)).join()])",
    );
}

#[test]
fn comparisons_convert_their_arguments_as_node_does() {
    assert_matches_node(
        r"const values = ['\ud83d', '\ud83e', '\udc00', '😀', '한', 'z', 'é'.repeat(20000), 10, null, undefined, ['a']];
         const { compare } = new Intl.Collator();
         return values.flatMap((a) => values.map((b) => [compare(a, b), String(a).localeCompare(b)]))",
    );
}

#[test]
fn the_gas_of_a_comparison_does_not_depend_on_earlier_ones() {
    let mut db = function(
        "const text = 'x'.repeat(1000);
         for (let i = 0; i < 1000; i++) text.localeCompare('y', `de-x-${i % args.locales}`);",
    );
    let gas = [1, 1, 10].map(|locales| {
        let args = json!({ "locales": locales }).to_string();
        db.mutate_raw("f", &args).unwrap().cost.gas
    });
    assert_eq!(gas, [gas[0]; 3]);
    assert!((400..420).contains(&gas[0]), "{gas:?}");
}

#[test]
fn numbers_match_node() {
    assert_matches_node(
        "const values = [0, -0, 5, 1.005, 2.5, -1234.5678, 999999.9996, 1e21, 1.5e-7, NaN, -Infinity, 12345678901234567890n];
         const options = [undefined, { maximumFractionDigits: 0 }, { minimumFractionDigits: 5 },
           { useGrouping: false, minimumIntegerDigits: 2 }, { useGrouping: 'min2' },
           { style: 'currency', currency: 'USD', maximumFractionDigits: 0 },
           ...['USD', 'eur', 'GBP', 'JPY'].map((currency) => ({ style: 'currency', currency }))];
         return options.map((o) => values.toLocaleString(o && 'en-US', o))",
    );
}

#[test]
fn dates_and_casing_match_node() {
    assert_matches_node(
        "const dates = [0, 1709209805000, 1709251199999, -1e14, NaN].map((ms) => new Date(ms));
         return [
           ...dates.map((d) => [d.toLocaleString(), d.toLocaleDateString('en'), d.toLocaleTimeString([], { timeZone: 'UTC' })]),
           ...[undefined, 'de', 'tr-TR', 'az', 'lt'].map((l) => ['Iıiİß'.toLocaleUpperCase(l), 'Iıiİß'.toLocaleLowerCase(l)])]",
    );
}

#[test]
fn unsupported_locales_and_options_are_named() {
    for (call, cause) in [
        (
            "new Date(0).toLocaleString('en-US', { timeZone: 'Asia/Kyoto' })",
            "timeZone 'Asia/Kyoto'",
        ),
        (
            "new Date(0).toLocaleDateString('en', { timeZoneName: 'long' })",
            "timeZoneName 'long'",
        ),
        ("[1.5].toLocaleString('ar-EG')", "locale 'ar-EG'"),
        (
            "(1).toLocaleString('de', { notation: 'compact' })",
            "notation 'compact'",
        ),
        (
            "new Date(0).toLocaleString('de', { timeZoneName: 'short' })",
            "timeZoneName 'short'",
        ),
        (
            "new Intl.Collator('de', { usage: 'search' })",
            "Intl.Collator: usage 'search'",
        ),
        (
            "''.localeCompare('é'.repeat(20001))",
            "20001 characters; the limit is 20000",
        ),
        ("''.localeCompare('', 'a'.repeat(300))", "256 bytes"),
        ("'ά'.toLocaleUpperCase('el')", "locale 'el'"),
        ("'a'.localeCompare('b', 'en_US')", "locale 'en_US'"),
        (
            "'a'.localeCompare('b', 'en', { sensitivity: 'x' })",
            "sensitivity 'x'",
        ),
    ] {
        let detail = function(call).fails("f", json!({})).detail;
        assert!(
            detail.starts_with("RangeError") && detail.contains(cause),
            "{detail}"
        );
    }
}
