//! Finds module variables that handlers modify. Their values are reset after every call.

use std::collections::BTreeSet;

use super::{is, source::Source};
use crate::js::tokens::{Token, is_word, tokens};

const DECLARATIONS: [&str; 3] = ["let", "var", "const"];
const MUTATORS: [&str; 9] = [
    "set", "add", "delete", "clear", "push", "pop", "shift", "unshift", "splice",
];

/// A warning for each such variable in `code`. `functions` are names and source texts.
pub(super) fn warnings<'a>(
    source: &Source,
    code: &str,
    functions: impl Iterator<Item = &'a (String, String)>,
) -> Vec<String> {
    let (mut variables, mut warnings) = (module_variables(&tokens(code)), Vec::new());
    for (function, text) in functions {
        let tokens = tokens(text);
        let is_local = |name| {
            tokens
                .windows(2)
                .any(|pair| DECLARATIONS.contains(&pair[0].text) && pair[1].text == name)
        };
        for (at, Token { text: name, .. }) in tokens.iter().enumerate().skip(2) {
            if variables.contains(name) && is_modified(&tokens, at) && !is_local(*name) {
                variables.remove(name);
                let place =
                    source.location(code.find(text).map_or(0, |begin| begin + tokens[at].at));
                warnings.push(format!(
                    "{place}: {function} modifies the module variable {name}, which is reset after every \
                     call; store its value in a table"
                ));
            }
        }
    }
    warnings
}

/// Top-level variables, and constants that hold an object, an array or a collection.
fn module_variables<'a>(tokens: &[Token<'a>]) -> BTreeSet<&'a str> {
    let (mut depth, mut names) = (0, BTreeSet::new());
    for window in tokens.windows(4) {
        match [0, 1, 3].map(|at| window[at].text) {
            ["{" | "(", ..] => depth += 1,
            ["}" | ")", ..] => depth -= 1,
            ["let" | "var", name, _] | ["const", name, "{" | "[" | "new"]
                if depth == 0 && name.starts_with(is_word) =>
            {
                names.insert(name);
            }
            _ => {}
        }
    }
    names
}

/// Whether the name at `at`, or a property of it, is assigned to or mutated.
fn is_modified(tokens: &[Token], at: usize) -> bool {
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text);
    let counts = |at| is(tokens, at, &["+", "+"]) || is(tokens, at, &["-", "-"]);
    if text(at - 1) == "." {
        return false;
    }
    let mut next = at + 1;
    loop {
        match text(next) {
            "." if text(next + 2) == "(" => {
                // Timers and tables have such methods too, but take the transaction.
                return MUTATORS.contains(&text(next + 1))
                    && Some(text(next + 3)) != super::first_parameter(tokens);
            }
            "." => next += 2,
            "[" => {
                next += 1 + tokens[next..]
                    .iter()
                    .take_while(|token| token.text != "]")
                    .count()
            }
            _ => break,
        }
    }
    let operator = |at: &usize| ["+", "-", "*", "/", "%", "|", "&", "?"].contains(&text(*at));
    let equals = next + (next..next + 2).take_while(operator).count();
    counts(at - 2)
        || counts(next)
        || (text(equals) == "=" && !["=", ">"].contains(&text(equals + 1)))
}

#[cfg(test)]
mod tests {
    #[test]
    fn writes_are_reported_and_reads_are_not() {
        let found = |body: &str| {
            let function = ("f".to_owned(), format!("(tx, {{ k }}) => {{ {body}; }}"));
            let source = format!(
                "let n = 0; const cache = new Map(); var ring = timer(); mutation({});",
                function.1
            );
            super::warnings(
                &super::Source::new(&source),
                &source,
                [&function].into_iter(),
            )
            .len()
        };
        for write in [
            "n++",
            "return ++n",
            "n += 1",
            "n ??= k",
            "cache.set(k, 1)",
            "cache[k] = 1",
            "cache.a.push(k)",
        ] {
            assert_eq!(found(write), 1, "{write}");
        }
        for read in [
            "n === 1",
            "n <= 2",
            "cache.get(k)",
            "k.n = n",
            "let n = 1; n++",
            "k.map(n => n)",
            "ring.set(tx, {})",
        ] {
            assert_eq!(found(read), 0, "{read}");
        }
    }
}
