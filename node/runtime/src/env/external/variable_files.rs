//! Reads variables from a `.env` file, or from a directory with a file for each. This blocks.

use std::{collections::BTreeMap, io, path::Path};

use dotenv_ng_core::{EnvLoader, EnvSequence, Error, ParseErrorKind};

use super::VariableValues;
use crate::host::Host;

/// The variables of a `.env` file. `$NAME` is not expanded, and the last assignment counts.
///
/// # Errors
/// The first malformed line and the reason, which never quotes the file.
pub fn parse_dotenv(text: &str) -> Result<BTreeMap<String, String>, String> {
    let loader = EnvLoader::with_reader(text.as_bytes());
    match loader
        .sequence(EnvSequence::InputOnly)
        .substitution(false)
        .load()
    {
        Ok(variables) => Ok(variables.into_iter().collect()),
        Err(Error::Parse(error, _)) => {
            let why = match error.kind() {
                ParseErrorKind::UnterminatedQuote(_) => "the closing quote is missing",
                ParseErrorKind::TrailingCharacters => "text follows the closing quote",
                _ => "expected NAME=value; put quotes around a value that has several lines",
            };
            Err(format!("line {}: {why}", error.line()))
        }
        Err(other) => Err(other.to_string()),
    }
}

pub(super) fn read(path: &Path, names: &[String]) -> VariableValues {
    if Host::default().is_dir(path) {
        let value = |name: &String| Some((name.clone(), read_file(&path.join(name)).transpose()?));
        return names.iter().filter_map(value).collect();
    }
    let parse = |text: Option<String>| {
        parse_dotenv(&text.unwrap_or_default()).map_err(|why| format!("{}, {why}", path.display()))
    };
    match read_file(path).and_then(parse) {
        Ok(mut all) => {
            all.retain(|name, _| names.contains(name));
            all.into_iter()
                .map(|(name, value)| (name, Ok(value)))
                .collect()
        }
        Err(why) => unreadable(names, &why),
    }
}

/// The same error for every name.
pub(super) fn unreadable(names: &[String], why: &str) -> VariableValues {
    let error = |name: &String| (name.clone(), Err(why.to_owned()));
    names.iter().map(error).collect()
}

/// `None` if the file does not exist.
fn read_file(path: &Path) -> Result<Option<String>, String> {
    match Host::default().read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read
            .map(Some)
            .map_err(|why| format!("cannot read {}: {why}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_usual_forms() {
        let text = "# comment\r\n\r\nA=1\r\nexport B = two words # note\nC=a#b$A=\nD='x \"\\n' # c\n\
            E=\"line\\nline\\\"\\d\"\nF=\"one\ntwo\"\nG= # none\nH=it's\nA=last";
        let expected = [
            ("A", "last"),
            ("B", "two words"),
            ("C", "a#b$A="),
            ("D", "x \"\\n"),
            ("E", "line\nline\"\\d"),
            ("F", "one\ntwo"),
            ("G", ""),
            ("H", "it's"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(parse_dotenv(text), Ok(expected.into()));
    }

    #[test]
    fn errors_give_the_line_and_no_value() {
        for (text, line) in [
            ("A=1\n\nhunter2\nB=2", 3),
            ("A=\"hunter2", 1),
            ("#\nA='a'hunter2", 2),
            ("=hunter2", 1),
        ] {
            let why = parse_dotenv(text).unwrap_err();
            assert!(why.starts_with(&format!("line {line}: ")), "{why}");
            assert!(!why.contains("hunter2"), "{why}");
        }
    }
}
