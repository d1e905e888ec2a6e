//! The tokens of a JavaScript text: enough to see a call and not to see one in a comment, a
//! string or a regular expression. It never fails: what it does not understand is a token of
//! one character.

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

/// A word, a number's part, a string, a piece of a template, a regular expression, or one other
/// character.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Token<'a> {
    pub text: &'a str,
    /// Byte of the source at which it begins.
    pub at: usize,
}

/// The tokens of a source, without comments.
pub(crate) fn tokens(source: &str) -> Vec<Token<'_>> {
    let mut out: Vec<Token> = Vec::new();
    // Braces open within each `${` that is open.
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

/// Bytes of the white space or comment that a text begins with.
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

/// Whether a `/` after this token begins a regular expression and divides nothing.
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

/// Bytes up to the end of a string, or of its line.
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

/// Bytes of a regular expression, without its flags; absent when its line has no end of one.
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

/// Bytes of a template up to its end or to the next `${`, which is noted as open.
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
    fn what_is_no_code_is_no_word() {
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
    fn tokens_say_where_they_are() {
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
