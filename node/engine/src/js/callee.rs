//! Names the callee in QuickJS's "not a function" errors, from the stack and the bundle's source.
//!
//! QuickJS reports the last position that it recorded before the call: the start of the argument
//! list, or the last variable, operator or call inside it. In `f(g(x))` both calls have the
//! position of `x`, so the message names both.

use super::{
    scripts::BUNDLE_NAME,
    tokens::{Token, is_word, tokens},
};

/// QuickJS's message.
pub(super) const NOT_A_FUNCTION: &str = "not a function";
/// Keywords that can precede a parenthesis without making it a call.
const KEYWORDS: [&str; 14] = [
    "if", "while", "for", "switch", "return", "throw", "typeof", "void", "of", "in", "else",
    "case", "await", "yield",
];
/// The longest name shown, in tokens.
const NAME_TOKENS: usize = 24;

/// The innermost position in the bundle that a stack mentions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Site {
    line: usize,
    column: usize,
    /// A built-in function threw the error, so an argument is at fault and not the callee.
    in_builtin: bool,
}

impl Site {
    pub fn of(stack: &str) -> Option<Self> {
        stack.lines().enumerate().find_map(|(depth, frame)| {
            let (_, position) = frame.trim_end_matches(')').rsplit_once(BUNDLE_NAME)?;
            let (line, column) = position.strip_prefix(':')?.split_once(':')?;
            Some(Self {
                line: line.parse().ok()?,
                column: column.parse().ok()?,
                in_builtin: depth > 0,
            })
        })
    }
}

/// The improved message, or the original one if no call is found at the site.
pub(super) fn message(source: &str, site: Option<Site>) -> String {
    let Some(site) = site else {
        return NOT_A_FUNCTION.to_owned();
    };
    let lines = source
        .split_inclusive('\n')
        .take(site.line.saturating_sub(1));
    let offset = lines
        .map(str::len)
        .sum::<usize>()
        .saturating_add(site.column.saturating_sub(1));
    let tokens = tokens(source);
    let at = tokens.partition_point(|token| token.at < offset);
    match enclosing_calls(&tokens, first_argument(&tokens, at)).join(" or ") {
        names if names.is_empty() => NOT_A_FUNCTION.to_owned(),
        names if site.in_builtin => format!("an argument of {names} is {NOT_A_FUNCTION}"),
        names => format!("{names} is {NOT_A_FUNCTION}"),
    }
}

/// QuickJS advances the column only at identifiers and white space, so `f(1)` is reported at `f`.
/// Moves such a position into the argument list.
fn first_argument(tokens: &[Token], at: usize) -> usize {
    let is_identifier = |token: &Token| {
        token
            .text
            .starts_with(|c: char| is_word(c) && !c.is_ascii_digit())
    };
    tokens[at..]
        .windows(2)
        .take_while(|pair| {
            pair[0].at + pair[0].text.len() == pair[1].at && !is_identifier(&pair[1])
        })
        .position(|pair| pair[0].text == "(")
        .map_or(at, |open| at + open + 1)
}

/// The callees of up to three calls around token `at` in the same statement, innermost first.
fn enclosing_calls(tokens: &[Token], mut at: usize) -> Vec<String> {
    let mut names = Vec::new();
    // After a comma, an arrow belongs to an earlier argument and not to the enclosing function.
    let mut earlier_argument = false;
    while at > 1 && names.len() < 3 {
        at -= 1;
        match (tokens[at - 1].text, tokens[at].text) {
            (_, ")" | "]" | "}") => at = opening(tokens, at),
            (_, ",") => earlier_argument = true,
            (_, ";") | (")" | ">", "{") => break,
            ("=", ">") if !earlier_argument => break,
            (_, "(") => {
                names.extend(name_before(tokens, at));
                earlier_argument = false;
            }
            (_, "[" | "{") => earlier_argument = false,
            _ => {}
        }
    }
    names
}

/// The index of the bracket that matches the closing one at `close`.
fn opening(tokens: &[Token], close: usize) -> usize {
    let mut depth = 0;
    let found = tokens[..=close].iter().rposition(|token| {
        match token.text {
            ")" | "]" | "}" => depth += 1,
            "(" | "[" | "{" => depth -= 1,
            _ => {}
        }
        depth == 0
    });
    found.unwrap_or(0)
}

/// The member expression that ends before token `at`, such as `db.notes.range(…).map`.
fn name_before(tokens: &[Token], mut at: usize) -> Option<String> {
    let mut parts: Vec<&str> = Vec::new();
    while at > 0 && parts.len() < NAME_TOKENS {
        at -= 1;
        let text = tokens[at].text;
        let is_property = at > 0 && tokens[at - 1].text == ".";
        let before_word = parts.last().is_some_and(|next| next.starts_with(is_word));
        parts.push(match text {
            "." if !is_property => text,
            "?" if parts.last() == Some(&".") => text,
            _ if before_word => break,
            ")" | "]" => {
                at = opening(tokens, at);
                if text == ")" { "(…)" } else { "[…]" }
            }
            _ if text.starts_with(is_word) && (is_property || !KEYWORDS.contains(&text)) => text,
            _ => break,
        });
    }
    (!parts.is_empty()).then(|| parts.into_iter().rev().collect())
}
