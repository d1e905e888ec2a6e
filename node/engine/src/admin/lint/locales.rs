//! Finds the application's calls that take a literal locale, and rewrites each so that it can be
//! tried alone.

use super::{before, is};
use crate::js::{source_map::is_library, tokens::Token};

/// The options that throw whatever the others are.
const INDEPENDENT: [&str; 3] = ["style", "currency", "timeZone"];

/// A call with a literal locale, or with none.
pub(super) struct Call {
    /// Its byte offset in the source.
    pub at: usize,
    /// Statements that make the call with its literal arguments.
    pub trial: String,
}

/// A file that declares its own `Intl` is left out.
pub(super) fn calls(tokens: &[Token], files: &[Option<&str>]) -> Vec<Call> {
    let declaring = (0..tokens.len()).filter(|n| declares_intl(tokens, *n));
    let declaring: Vec<_> = declaring.map(|n| files[n]).collect();
    let is_own = |n: &usize| {
        files[*n].is_some_and(|file| !is_library(file)) && !declaring.contains(&files[*n])
    };
    let own = (0..tokens.len()).filter(is_own);
    own.filter_map(|n| call(tokens, n)).collect()
}

pub(super) fn declares_intl(tokens: &[Token], n: usize) -> bool {
    tokens[n].text == "Intl" && ["let", "var", "const", "class"].contains(&before(tokens, n))
}

fn call(tokens: &[Token], n: usize) -> Option<Call> {
    if before(tokens, n) != "." || !is(tokens, n + 1, &["("]) {
        return None;
    }
    let name = tokens[n].text;
    let (receiver, locale_at) = match name {
        "Collator" | "DateTimeFormat" | "NumberFormat" if before(tokens, n - 1) == "Intl" => {
            ("new Intl", 0)
        }
        "toLocaleString" | "toLocaleDateString" | "toLocaleTimeString" => ("new Date(0)", 0),
        "localeCompare" => ("''", 1),
        _ => return None,
    };
    let arguments = items(&tokens[n + 1..]);
    let locale = literal(arguments.get(locale_at)?)?;
    let options = arguments.get(locale_at + 1).map(|object| options(object));
    let options = options.unwrap_or_default();
    let options = options
        .iter()
        .map(|(key, value)| format!("{key}: {value},"));
    let options: String = options.collect();
    let other = "'', ".repeat(locale_at);
    let trial = |receiver: &str| format!("{receiver}.{name}({other}{locale}, {{ {options} }});");
    // Numbers and dates have the same locales, and each ignores the other's options.
    let for_number = (name == "toLocaleString").then(|| trial("(0)"));
    Some(Call {
        at: tokens[n].at,
        trial: for_number.unwrap_or_default() + &trial(receiver),
    })
}

/// The items between the bracket that starts `tokens` and its match.
fn items<'a, 't>(tokens: &'a [Token<'t>]) -> Vec<&'a [Token<'t>]> {
    let (mut depth, mut start, mut items) = (0, 1, Vec::new());
    for (n, token) in tokens.iter().enumerate() {
        match token.text {
            "(" | "[" | "{" => depth += 1,
            ")" | "]" | "}" => depth -= 1,
            _ => {}
        }
        if depth == 0 || (depth == 1 && token.text == ",") {
            items.extend(tokens.get(start..n).filter(|item| !item.is_empty()));
            start = n + 1;
        }
        if depth == 0 {
            break;
        }
    }
    items
}

/// The text of an expression that holds only constants.
fn literal(tokens: &[Token]) -> Option<String> {
    let is_constant = |token: &Token| {
        let starts_constant = |first: char| matches!(first, '"' | '\'' | '0'..='9');
        token.text.starts_with(starts_constant)
            || ["[", "]", ",", "true", "false", "undefined", "void"].contains(&token.text)
    };
    let texts = tokens
        .iter()
        .map(|token| is_constant(token).then_some(token.text));
    Some(texts.collect::<Option<Vec<_>>>()?.join(" "))
}

/// The literal properties of an object. If it has others too, only the independent ones.
fn options<'t>(object: &[Token<'t>]) -> Vec<(&'t str, String)> {
    if !is(object, 0, &["{"]) {
        return Vec::new();
    }
    let properties = items(object);
    let literals = properties.iter().filter_map(|property| match property {
        [key, colon, value @ ..] if colon.text == ":" => Some((key.text, literal(value)?)),
        _ => None,
    });
    let mut literals: Vec<_> = literals.collect();
    if literals.len() < properties.len() {
        literals.retain(|(key, _)| INDEPENDENT.contains(key));
    }
    literals
}
