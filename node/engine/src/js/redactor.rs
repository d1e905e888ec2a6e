//! Removes secrets from text. Encoders differ in the characters that they escape, so each byte of a
//! secret matches in any of its spellings.

use std::{borrow::Cow, sync::Arc};

use serde_json::Value;

/// Replaces secrets in text: as they are, and as they appear in JSON or in a URL.
#[derive(Clone)]
pub struct Redactor(Arc<[String]>);

/// The lengths of the spellings of `byte` that `text` starts with. It may be escaped twice.
fn spellings(byte: u8, text: &[u8]) -> impl Iterator<Item = usize> {
    let digits = [byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]);
    let hex = |prefix: &[u8]| {
        let found = text.strip_prefix(prefix)?.get(..2)?;
        found
            .eq_ignore_ascii_case(&digits)
            .then_some(prefix.len() + 2)
    };
    let letter = match byte {
        b'"' | b'\\' | b'/' => Some(byte),
        8 => Some(b'b'),
        b'\t' => Some(b't'),
        b'\n' => Some(b'n'),
        12 => Some(b'f'),
        b'\r' => Some(b'r'),
        _ => None,
    };
    let escaped = |count: usize| {
        let rest = text.strip_prefix(&b"\\\\\\"[..count])?;
        (*rest.first()? == letter?).then_some(count + 1)
    };
    let is_plain = text.first() == Some(&byte) || byte == b' ' && text.starts_with(b"+");
    // A URL parser drops these.
    let dropped = matches!(byte, b'\t' | b'\n' | b'\r').then_some(0);
    let percent = [hex(b"%"), hex(b"%25")];
    let json = [
        escaped(1),
        escaped(2),
        escaped(3),
        hex(b"\\u00"),
        hex(b"\\\\u00"),
    ];
    [is_plain.then_some(1), dropped]
        .into_iter()
        .chain(percent)
        .chain(json)
        .flatten()
}

/// The length of the longest spelling of `secret` that `text` starts with.
fn matched(secret: &[u8], text: &[u8]) -> Option<usize> {
    let first = text.first()?;
    if Some(first) != secret.first() && !b"%\\".contains(first) {
        return None;
    }
    let mut ends = vec![0];
    for byte in secret {
        let next = |at: usize| spellings(*byte, &text[at..]).map(move |length| at + length);
        ends = ends.into_iter().flat_map(next).collect();
        ends.sort_unstable();
        ends.dedup();
        ends.last()?;
    }
    ends.pop()
}

impl Redactor {
    pub(super) fn new<'a>(secrets: impl Iterator<Item = &'a String>) -> Self {
        let trimmed = secrets.map(|secret| secret.trim().to_owned());
        Self(trimmed.filter(|secret| !secret.is_empty()).collect())
    }

    /// The text without any secret.
    pub fn apply<'a>(&self, text: &'a str) -> Cow<'a, str> {
        let (mut redacted, mut copied) = (String::new(), 0);
        for (at, _) in text.char_indices() {
            if at < copied {
                continue;
            }
            // One secret may contain another.
            let rest = &text.as_bytes()[at..];
            let lengths = self
                .0
                .iter()
                .filter_map(|secret| matched(secret.as_bytes(), rest));
            if let Some(length) = lengths.max() {
                redacted.extend([&text[copied..at], "[secret]"]);
                copied = text.ceil_char_boundary(at + length);
            }
        }
        match copied {
            0 => text.into(),
            _ => (redacted + &text[copied..]).into(),
        }
    }

    /// Applies to the strings and the keys within a JSON text.
    pub(super) fn apply_to_json(&self, text: &str) -> String {
        fn walk(redactor: &Redactor, value: Value) -> Value {
            let member = |(key, value): (String, Value)| {
                (redactor.apply(&key).into_owned(), walk(redactor, value))
            };
            match value {
                Value::String(text) => redactor.apply(&text).into(),
                Value::Array(items) => items.into_iter().map(|item| walk(redactor, item)).collect(),
                Value::Object(fields) => Value::Object(fields.into_iter().map(member).collect()),
                value => value,
            }
        }
        match flower_api::plain::value(&crate::data::record::whole(text)) {
            // The outer keys are the runtime's own.
            Ok(Value::Object(fields)) => {
                let fields = fields
                    .into_iter()
                    .map(|(key, value)| (key, walk(self, value)));
                Value::Object(fields.collect()).to_string()
            }
            _ => self.apply(text).into_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_secret_is_replaced() {
        let secrets = [
            "p@ss/w0rd! é%".to_owned(),
            "a\"\\\nb".to_owned(),
            "p@ss".to_owned(),
        ];
        let redactor = Redactor::new(secrets.iter());
        for spelling in [
            "p@ss/w0rd! é%",
            "p%40ss%2Fw0rd!%20%C3%A9%25",
            "p%40ss%2fw0rd%21+%c3%a9%25",
            "p@ss/w0rd!%20%C3%A9%",
            "p%2540ss%252Fw0rd!%2520%25C3%25A9%2525",
            "p@ss",
            r#"a\"\\\nb"#,
            r#"a\\\"\\\\\\nb"#,
        ] {
            let text = format!("é?k={spelling}&x={spelling}");
            assert_eq!(
                redactor.apply(&text),
                "é?k=[secret]&x=[secret]",
                "{spelling}"
            );
        }
        assert_eq!(redactor.apply("p@s 100% \\"), "p@s 100% \\");
    }
}
