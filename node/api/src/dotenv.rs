//! Parses `.env` files. Values are literal: `$NAME` is not expanded.

use std::collections::BTreeMap;

/// The variables of a file. A later assignment replaces an earlier one.
///
/// # Errors
/// The number of the first malformed line and the reason. It never includes a value.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    parse_with_warnings(text).map(|(variables, _)| variables)
}

/// Like [`parse`]. It also returns a warning, by name, for each unquoted value that seems to continue
/// on the next line. That line parses if it has a `=`, as the end of a Base64 key does.
///
/// # Errors
/// As [`parse`].
pub fn parse_with_warnings(text: &str) -> Result<(BTreeMap<String, String>, Warnings), String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let (mut variables, mut rest) = (BTreeMap::new(), text.trim_start());
    let mut warnings = Warnings::new();
    while !rest.is_empty() {
        if !rest.starts_with('#') {
            let line = text[..text.len() - rest.len()].matches('\n').count() + 1;
            let (name, value, after) =
                assignment(rest).map_err(|why| format!("line {line}: {why}"))?;
            if seems_cut(name, &value, rest) {
                let warning = format!(
                    "the value of {name} ends on line {line}, but the next line looks like a part of it; \
                     put quotes around a value that has several lines"
                );
                warnings.push((name.to_owned(), warning));
            }
            variables.insert(name.to_owned(), value);
            rest = after;
        }
        rest = rest
            .split_once('\n')
            .map_or("", |(_, next)| next)
            .trim_start();
    }
    Ok((variables, warnings))
}

/// Names, each with a message that includes no value.
pub type Warnings = Vec<(String, String)>;

/// Whether the assignment at the start of `text` is unquoted, and the next line is unlike another.
fn seems_cut(name: &str, value: &str, text: &str) -> bool {
    let mut lines = text.lines().map(|line| line.split_once('='));
    let (Some(Some((_, own))), Some(Some((next_name, next_value)))) = (lines.next(), lines.next())
    else {
        return false;
    };
    let next_name = next_name.trim().trim_start_matches("export ");
    let is_usual = |name: &str| {
        name.bytes()
            .all(|b| b.is_ascii_uppercase() || b.is_ascii_digit() || b == b'_')
    };
    let is_odd = (is_usual(name) && !is_usual(next_name) && !next_name.contains('_'))
        || next_value.trim() == "=";
    let is_plain = !value.is_empty() && own.trim() == value;
    is_plain && !next_name.starts_with('#') && (is_odd || value.ends_with('\\'))
}

/// A name, its value, and the text from the end of the value on.
fn assignment(text: &str) -> Result<(&str, String, &str), &'static str> {
    let blank = [' ', '\t'];
    let (name, rest) = text.split_once('=').ok_or("expected NAME=value")?;
    let name = name
        .strip_prefix("export ")
        .unwrap_or(name)
        .trim_matches(blank);
    if name.is_empty()
        || !name
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"_.-".contains(&b))
    {
        return Err("expected NAME=value; put quotes around a value that has several lines");
    }
    let start = rest.trim_start_matches(blank);
    let Some(quote) = start.chars().next().filter(|c| ['"', '\''].contains(c)) else {
        let (line, after) = rest.split_at(rest.find('\n').unwrap_or(rest.len()));
        let comment = line.find(" #").into_iter().chain(line.find("\t#")).min();
        return Ok((
            name,
            line[..comment.unwrap_or(line.len())].trim().to_owned(),
            after,
        ));
    };
    let (mut value, mut chars) = (String::new(), start[1..].chars());
    loop {
        match chars.next().ok_or("the closing quote is missing")? {
            c if c == quote => break,
            '\\' if quote == '"' => match chars.next() {
                Some('n') => value.push('\n'),
                Some('r') => value.push('\r'),
                Some(c @ ('"' | '\\')) => value.push(c),
                other => value.extend(['\\'].into_iter().chain(other)),
            },
            c => value.push(c),
        }
    }
    let after = chars.as_str().trim_start_matches(blank);
    match after.is_empty() || after.starts_with(['\n', '#']) {
        true => Ok((name, value, after)),
        false => Err("text follows the closing quote"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_usual_forms() {
        let text = "# comment\r\n\r\nA=1\r\nexport B = two words # note\nC=a#b$A=\nD='x \"\\n' # c\n\
            E=\"line\\nline\\\"\\d\"\nF=\"one\ntwo\"\nG= # none\nA=last";
        let expected = [
            ("A", "last"),
            ("B", "two words"),
            ("C", "a#b$A="),
            ("D", "x \"\\n"),
            ("E", "line\nline\"\\d"),
            ("F", "one\ntwo"),
            ("G", ""),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(parse(text), Ok(expected.into()));
    }

    #[test]
    fn warns_of_an_unquoted_value_that_continues() {
        for (text, is_cut) in [
            ("KEY=TUlJQg\nhunter2==\nB=1", true),
            ("KEY=TUlJQg\r\nhunter2=", true),
            ("KEY=TUlJQg\nQUJD==", true),
            ("KEY=host=db\n  password=hunter2", true),
            ("KEY=one \\\nB=hunter2", true),
            ("KEY='TUlJQg'\nhunter2==", false),
            ("KEY=TUlJQg\n\nhunter2==", false),
            (
                "KEY=1\nB=\nexport C=a==\n# d=1\nE=1\nhttp_proxy=x\nport=1",
                false,
            ),
        ] {
            let (_, warnings) = parse_with_warnings(text).unwrap();
            assert_eq!(warnings.len(), usize::from(is_cut), "{text}");
            for (name, warning) in warnings {
                assert!(
                    name == "KEY" && warning.contains("line 1") && !warning.contains("hunter2")
                );
            }
        }
    }

    #[test]
    fn errors_give_the_line_and_no_value() {
        for (text, line) in [
            ("A=1\n\nhunter2\nB=2", 3),
            ("A=\"hunter2", 1),
            ("#\nA='a'hunter2", 2),
            ("=hunter2", 1),
        ] {
            let why = parse(text).unwrap_err();
            assert!(
                why.starts_with(&format!("line {line}: ")) && !why.contains("hunter2"),
                "{why}"
            );
        }
    }
}
