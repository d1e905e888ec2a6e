//! A minimal JavaScript tokenizer: enough to find calls while ignoring comments, strings and
//! regular expressions. It never fails; unrecognized input becomes single-character tokens.

/// Words after which a `/` begins a regular expression.
const BEFORE_PATTERN: [&str; 14] = [
    "return",
    "typeof",
    "case",
    "in",
    "of",
    "delete",
    "void",
    "throw",
    "new",
    "else",
    "do",
    "instanceof",
    "yield",
    "await",
];

/// A word, part of a number, a string, a template fragment, a regular expression, or any other
/// single character.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Token<'a> {
    pub text: &'a str,
    /// Its byte offset in the source.
    pub at: usize,
}

/// The tokens of a source, without comments.
pub(crate) fn tokens(source: &str) -> Vec<Token<'_>> {
    let mut out: Vec<Token> = Vec::new();
    // The brace depth inside each open `${`.
    let mut templates: Vec<usize> = Vec::new();
    let mut at = 0;
    while let Some(first) = source[at..].chars().next() {
        let rest = &source[at..];
        if let Some(size) = blank(rest, first) {
            at += size;
            continue;
        }
        let size = match first {
            '\'' | '"' => string(rest, first),
            '/' if begins_pattern(out.last()) => pattern(rest).unwrap_or(1),
            '`' => template(rest, &mut templates),
            '}' if templates.last() == Some(&0) => {
                templates.pop();
                template(rest, &mut templates)
            }
            _ if is_word(first) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
            _ => {
                if let Some(open) = templates.last_mut() {
                    match first {
                        '{' => *open += 1,
                        '}' => *open -= 1,
                        _ => {}
                    }
                }
                first.len_utf8()
            }
        };
        let text = &rest[..size];
        out.push(Token { text, at });
        at += size;
    }
    out
}

pub(crate) fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == '$'
}

/// The length of the leading white space or comment.
fn blank(rest: &str, first: char) -> Option<usize> {
    if first.is_whitespace() {
        Some(first.len_utf8())
    } else if rest.starts_with("//") {
        Some(rest.find('\n').unwrap_or(rest.len()))
    } else {
        let body = rest.strip_prefix("/*")?;
        Some(body.find("*/").map_or(rest.len(), |end| end + 4))
    }
}

/// Whether a `/` after this token starts a regular expression rather than a division.
fn begins_pattern(last: Option<&Token>) -> bool {
    let Some(Token { text, .. }) = last else {
        return true;
    };
    match text.chars().next_back() {
        Some(c) if is_word(c) => BEFORE_PATTERN.contains(text),
        Some(c) => !")]}'\"`".contains(c),
        None => true,
    }
}

/// The length of a string literal. An unterminated one ends with its line.
fn string(rest: &str, quote: char) -> usize {
    let mut escaped = false;
    for (at, c) in rest.char_indices().skip(1) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '\n' => return at,
            _ if c == quote => return at + 1,
            _ => {}
        }
    }
    rest.len()
}

/// The length of a regular expression without its flags; `None` if it does not end on this line.
fn pattern(rest: &str) -> Option<usize> {
    let (mut escaped, mut class) = (false, false);
    for (at, c) in rest.char_indices().skip(1) {
        match c {
            '\n' => return None,
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '[' => class = true,
            ']' => class = false,
            '/' if !class => return Some(at + 1),
            _ => {}
        }
    }
    None
}

/// The length of a template up to its end or the next `${`, which is pushed onto `templates`.
fn template(rest: &str, templates: &mut Vec<usize>) -> usize {
    let (mut before, mut escaped) = (' ', false);
    for (at, c) in rest.char_indices().skip(1) {
        if escaped {
            (before, escaped) = (' ', false);
            continue;
        }
        match c {
            '\\' => escaped = true,
            '`' => return at + 1,
            '{' if before == '$' => {
                templates.push(0);
                return at + 1;
            }
            _ => {}
        }
        before = c;
    }
    rest.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(source: &str) -> Vec<&str> {
        tokens(source).into_iter().map(|t| t.text).collect()
    }

    #[test]
    fn comments_and_literals_yield_no_words() {
        for (source, expected) in [
            ("a // b.c\n d", vec!["a", "d"]),
            ("a /* b\n c */ d /* e", vec!["a", "d"]),
            (
                "'//' + \"\\\"x\" + y",
                vec!["'//'", "+", "\"\\\"x\"", "+", "y"],
            ),
            (
                "`a ${b + `${c}`} d` e",
                vec!["`a ${", "b", "+", "`${", "c", "}`", "} d`", "e"],
            ),
            (
                "`${{ a: 1 }}` b",
                vec!["`${", "{", "a", ":", "1", "}", "}`", "b"],
            ),
            (
                "x = /[/\"]\\//g.test(y)",
                vec!["x", "=", "/[/\"]\\//", "g", ".", "test", "(", "y", ")"],
            ),
            ("return /'/", vec!["return", "/'/"]),
            ("`\\${a}` b", vec!["`\\${a}`", "b"]),
            ("(a) / b / c", vec!["(", "a", ")", "/", "b", "/", "c"]),
            ("a = b\n / 'c", vec!["a", "=", "b", "/", "'c"]),
            ("= / 2\n'", vec!["=", "/", "2", "'"]),
            ("ä.é\u{2028}§", vec!["ä", ".", "é", "§"]),
        ] {
            assert_eq!(texts(source), expected, "{source}");
        }
    }

    #[test]
    fn tokens_have_source_offsets() {
        let source = "é /* ü */ b";
        let last = tokens(source).pop();
        assert_eq!(
            last,
            Some(Token {
                text: "b",
                at: source.len() - 1
            })
        );
    }
}
