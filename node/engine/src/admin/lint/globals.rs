//! Finds uses of Node.js and browser globals that the runtime lacks. Libraries are included,
//! because one that catches the `ReferenceError` returns a wrong result silently.

use std::collections::{BTreeMap, BTreeSet};

use super::{before, is, source::Source};
use crate::js::tokens::{Token, tokens};

fn remedy(global: &str) -> Option<&'static str> {
    Some(match global {
        "setTimeout" | "setInterval" | "setImmediate" | "queueMicrotask" => {
            "declare a timer to run code later"
        }
        "fetch" | "Request" | "Response" | "Headers" | "AbortController" | "FormData" => {
            "call outside services from an action"
        }
        "Buffer" | "Blob" | "ReadableStream" | "SharedArrayBuffer" => {
            "use Uint8Array and TextEncoder"
        }
        "process" => "declare a variable() or a secret(), and read it in an action",
        "localStorage" | "sessionStorage" => "keep state in a table",
        "XMLHttpRequest" | "WebSocket" | "EventSource" => "use fetch in an action",
        "performance" => "use Date",
        "Temporal" => "use Date, or import it from temporal-polyfill",
        "require" => "use import",
        "window" | "global" => "use globalThis",
        "document"
        | "navigator"
        | "DOMParser"
        | "CompressionStream"
        | "FileReader"
        | "MessageChannel"
        | "EventTarget"
        | "WebAssembly"
        | "WeakRef"
        | "FinalizationRegistry"
        | "Atomics"
        | "eval" => "a call that reaches this code will fail",
        _ => return None,
    })
}

/// A warning for each global and file, unless the file declares the name or tests it with
/// `typeof`. A file that names `Deno`, or has `typeof globalThis[…]`, is taken to detect what its
/// runtime has. `exists` says whether the loaded bundle has defined a global.
pub(super) fn warnings(source: &Source, exists: impl Fn(&str) -> bool) -> Vec<String> {
    let tokens = tokens(source.text);
    let files = source.files(&tokens);
    let mut mentions = BTreeMap::<_, Vec<usize>>::new();
    let mut detect_runtime = BTreeSet::new();
    for (n, token) in tokens.iter().enumerate() {
        let file = files[n];
        if token.text == "Deno" || is(&tokens, n, &["typeof", "globalThis", "["]) {
            detect_runtime.extend(file);
        }
        if let (Some(file), Some(remedy)) = (file, remedy(token.text))
            && before(&tokens, n) != "."
        {
            mentions
                .entry((file, token.text, remedy))
                .or_default()
                .push(n);
        }
    }
    mentions.retain(|(file, name, _), all| {
        let is_guarded =
            detect_runtime.contains(file) || all.iter().any(|n| is_bound_or_tested(&tokens, *n));
        !exists(name) && !is_guarded
    });
    let warnings = mentions.iter().filter_map(|((_, name, remedy), all)| {
        let first = all.iter().find(|n| is_use(&tokens, **n))?;
        Some(format!(
            "{}: {name} is not available in Flower; {remedy}",
            source.location(tokens[*first].at)
        ))
    });
    warnings.collect()
}

fn is_bound_or_tested(tokens: &[Token], n: usize) -> bool {
    ["typeof", "let", "var", "const", "function", "class"].contains(&before(tokens, n))
        || [",", ")", "}", "]", "="]
            .iter()
            .any(|next| is(tokens, n + 1, &[next]))
}

/// Whether the name is called or has a property read. `name(…) {` defines a method.
fn is_use(tokens: &[Token], n: usize) -> bool {
    if !is(tokens, n + 1, &["("]) {
        return is(tokens, n + 1, &["."]) || is(tokens, n + 1, &["?", "."]);
    }
    let mut depth = 0;
    let close = (n + 1..tokens.len()).find(|at| {
        depth += i32::from(tokens[*at].text == "(") - i32::from(tokens[*at].text == ")");
        depth == 0
    });
    close.is_some_and(|close| !is(tokens, close + 1, &["{"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unguarded_uses_of_missing_globals_are_reported() {
        let count = |code| warnings(&Source::new(code), |name| name == "Buffer").len();
        for code in [
            "fetch(a); fetch(b)",
            "if (process.env.X) {}",
            "new WeakRef(x)",
            "window?.x",
        ] {
            assert_eq!(count(code), 1, "{code}");
        }
        for code in [
            "typeof process === 'object' && process.env",
            "isDeno ? Deno.version : process.version",
            "if (typeof globalThis[name] !== 'undefined') new CompressionStream()",
            "rows.map((document) => document.id)",
            "function process(x) {} process(1)",
            "class A { fetch(x = f()) {} } a.fetch(1)",
            "x = { window: 'fetch(a)' }",
            "Buffer.from(x)",
        ] {
            assert_eq!(count(code), 0, "{code}");
        }
    }
}
