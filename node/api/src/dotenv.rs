//! Parses `.env` files. Values are literal: `$NAME` is not expanded.

use std::collections::BTreeMap;

/// The variables of a file. A later assignment replaces an earlier one.
///
/// # Errors
/// The number of the first malformed line and the reason. It never includes a value.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let (mut variables, mut rest) = (BTreeMap::new(), text.trim_start());
    while !rest.is_empty() {
        if !rest.starts_with('#') {
            let line = text[..text.len() - rest.len()].matches('\n').count() + 1;
            let (name, value, after) =
                assignment(rest).map_err(|why| format!("line {line}: {why}"))?;
            variables.insert(name.to_owned(), value);
            rest = after;
        }
        rest = rest
            .split_once('\n')
            .map_or("", |(_, next)| next)
            .trim_start();
    }
    Ok(variables)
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
