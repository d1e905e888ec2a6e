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
    // Some versions of Node put a narrow no-break space before AM and PM.
    let text = String::from_utf8(output.stdout)
        .unwrap()
        .replace('\u{202f}', " ");
    let expected: Vec<Value> = serde_json::from_str(&text).unwrap();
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
        ("[1.5].toLocaleString('de-DE')", "locale 'de-DE'"),
        (
            "(1).toLocaleString('en', { style: 'currency', currency: 'CHF' })",
            "currency 'CHF'",
        ),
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
