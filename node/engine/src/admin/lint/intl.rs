//! Finds uses of the parts of `Intl` that the runtime lacks, and literal locales that would throw.
//! It asks the loaded bundle about both, so that polyfills count.

use std::collections::{BTreeMap, BTreeSet};

use super::{before, is, locales, source::Source};
use crate::js::{
    BundleError, Limits, Loaded,
    source_map::is_library,
    tokens::{Token, tokens},
};

const REMEDY: &str = "add a polyfill, as docs/guide/locales.md shows";
/// The most parts, and the most calls, that are tried.
const MOST_TRIALS: usize = 1_000;

pub(super) fn warnings(source: &Source, limits: &Limits) -> Result<Vec<String>, BundleError> {
    let tokens = tokens(source.text);
    let files = source.files(&tokens);
    let calls = locales::calls(&tokens, &files);
    if calls.is_empty() && !tokens.iter().any(|token| token.text == "Intl") {
        return Ok(Vec::new());
    }
    let loaded = Loaded::for_trials(source.text, limits)?;
    let mut warnings = Vec::from_iter(loaded.intl_error.iter().map(|error| {
        format!(
            "the bundle's top level fails with Intl, so it runs with less of it or none, and time \
             zones may be missing there: {}; {REMEDY}",
            error.problems.concat()
        )
    }));
    let parts = untested_parts(&tokens, &files);
    for (at, part) in parts.into_iter().take(MOST_TRIALS) {
        let test = format!("if (Intl.{part} === undefined) throw new Error();");
        if loaded.error_of(&test).is_some() {
            let place = source.location(at);
            warnings.push(format!(
                "{place}: Intl.{part} is not available in Flower; {REMEDY}"
            ));
        }
    }
    for call in calls.iter().take(MOST_TRIALS) {
        if let Some(error) = range_error(&loaded, &call.trial) {
            let place = source.location(call.at);
            warnings.push(format!("{place}: this call throws: {error}"));
        }
    }
    Ok(warnings)
}

/// The message of the `RangeError` that these statements throw.
fn range_error(loaded: &Loaded, statements: &str) -> Option<String> {
    // Without a stack, the error names no place.
    let error = loaded.error_of(&format!(
        "try {{ {statements} }} catch (error) {{
           throw Object.defineProperty(error, 'stack', {{ value: '' }});
         }}"
    ))?;
    Some(error.strip_prefix("RangeError: ")?.to_owned())
}

/// The offset and name of each file's first use of a part, unless the file tests for that part or
/// declares its own `Intl`. A library's folder counts as one file, and if it tests for `Intl` itself,
/// it is taken to detect what it needs.
fn untested_parts<'a>(tokens: &[Token<'a>], files: &[Option<&str>]) -> Vec<(usize, &'a str)> {
    let mut uses = BTreeMap::new();
    let mut tested = BTreeSet::new();
    let mut skipped = BTreeSet::new();
    for (n, token) in tokens.iter().enumerate() {
        let (Some(file), "Intl") = (files[n], token.text) else {
            continue;
        };
        let library = file.rsplit_once('/').filter(|_| is_library(file));
        let file = library.map_or(file, |(folder, _)| folder);
        let previous = before(tokens, n);
        if previous == "." && before(tokens, n - 1) != "globalThis" {
            continue;
        }
        if previous == "in" {
            tested.insert((file, before(tokens, n - 1).trim_matches(['"', '\''])));
        }
        let dot = n + 1 + usize::from(is(tokens, n + 1, &["?"]));
        let Some(part) = tokens.get(dot + 1).filter(|_| is(tokens, dot, &["."])) else {
            if locales::declares_intl(tokens, n) || (previous == "typeof" && library.is_some()) {
                skipped.insert(file);
            }
            continue;
        };
        if previous == "new" || is(tokens, dot + 2, &["("]) || is(tokens, dot + 2, &["."]) {
            uses.entry((file, part.text)).or_insert(token.at);
        } else {
            tested.insert((file, part.text));
        }
    }
    uses.retain(|key, _| !tested.contains(key) && !skipped.contains(key.0));
    uses.into_iter().map(|((_, part), at)| (at, part)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(body: &str) -> Vec<String> {
        let code = format!("export function f(x, y) {{ {body} }}");
        warnings(&Source::new(&code), &Limits::default()).unwrap()
    }

    #[test]
    fn names_missing_parts_and_literal_locales_that_throw() {
        for (body, cause) in [
            ("new Intl.Segmenter(); new Intl.Segmenter", "Intl.Segmenter"),
            (
                "typeof Intl !== 'undefined' && Intl.supportedValuesOf(x)",
                "Intl.supportedValuesOf is not",
            ),
            ("new Intl.NumberFormat('ar-EG', y)", "locale 'ar-EG'"),
            ("Intl.DateTimeFormat(['th', 'en'])", "locale 'th'"),
            ("x.toLocaleString('fa')", "locale 'fa'"),
            (
                "x.toLocaleDateString('en-UK', { timeZone: y })",
                "locale 'en-UK'",
            ),
            (
                "x.toLocaleString(void 0, { style: 'currency', currency: 'EURO', useGrouping: y })",
                "currency 'EURO'",
            ),
            (
                "x.toLocaleTimeString('en', { timeZone: 'Europe/Pariss' })",
                "timeZone 'Europe/Pariss'",
            ),
            (
                "x.toLocaleString('de', { notation: 'compact' })",
                "notation 'compact'",
            ),
            ("x.localeCompare(y(1, 2), 'en_US')", "locale 'en_US'"),
        ] {
            let found = found(body);
            assert_eq!(found.len(), 1, "{body}: {found:?}");
            assert!(
                found[0].starts_with("line 1: ") && found[0].contains(cause),
                "{found:?}"
            );
        }
    }

    #[test]
    fn tested_parts_and_supported_locales_are_not_reported() {
        for body in [
            "Intl.Segmenter && new Intl.Segmenter()",
            "if (typeof Intl.ListFormat === 'function') new Intl.ListFormat()",
            "if ('PluralRules' in Intl) new Intl.PluralRules(); Intl.supportedValuesOf?.(x)",
            "const Intl = x; new Intl.Segmenter(); x.Intl.other()",
            "new Intl.Collator('de', { numeric: true }); x.localeCompare(y, 'sv')",
            "x.toLocaleString(y); x.toLocaleString('en-US', { style: 'currency', currency: y })",
            "x.toLocaleDateString('en-GB'); x.toLocaleString('de', { style: 'percent' })",
            "x.toLocaleDateString('en', { year: 'numeric', day: 'numeric', ...y })",
        ] {
            assert_eq!(found(body), [""; 0], "{body}");
        }
    }
}
