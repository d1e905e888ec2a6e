//! Splits a JSON array or JSON Lines into objects, holding one at a time.

use std::fmt;

use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::Value;

use super::{
    Invalid, MAX_ROW_BYTES, Position,
    input::{Input, Text},
    shown,
};

/// The text of one object.
pub(super) struct Record {
    pub position: Position,
    bytes: Vec<u8>,
}

impl Record {
    /// The object's members, including any with the same name.
    pub fn members(&self, input: &Input) -> Result<Vec<(String, Value)>, Invalid> {
        let text = input
            .checked(&self.bytes)
            .map_err(|why| Invalid::at(self.position, why))?;
        let members = serde_json::Deserializer::from_str(text).deserialize_map(Members);
        members.map_err(|error| {
            // The parser counts lines from the start of the object.
            let message = error.to_string();
            let why = message.split(" at line ").next().unwrap_or_default();
            let mut position = self.position;
            position.line += (error.line() as u64).saturating_sub(1);
            Invalid::at(position, format!("invalid JSON: {why}"))
        })
    }
}

/// A value exactly as it is written; `None` for null.
#[derive(Deserialize)]
struct Plain(#[serde(deserialize_with = "flower_api::plain::field")] Option<Value>);

struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = Vec<(String, Value)>;

    fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some((name, Plain(value))) = map.next_entry()? {
            members.push((name, value.unwrap_or_default()));
        }
        Ok(members)
    }
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    Start,
    Lines,
    BeforeItem,
    AfterItem,
    AfterArray,
}

pub(super) struct Reader<'a> {
    text: Text<'a>,
    state: State,
    items: u64,
}

impl<'a> Reader<'a> {
    pub fn new(text: Text<'a>) -> Self {
        Self {
            text,
            state: State::Start,
            items: 0,
        }
    }

    pub fn next(&mut self) -> Result<Option<Record>, Invalid> {
        use State::{AfterArray, AfterItem, BeforeItem, Lines, Start};
        loop {
            let byte = self.text.skip(|b| b.is_ascii_whitespace())?;
            self.state = match (self.state, byte) {
                (Start | Lines | AfterArray, None) => return Ok(None),
                (Start | Lines | BeforeItem, Some(b'{')) => {
                    self.state = if self.state == BeforeItem {
                        AfterItem
                    } else {
                        Lines
                    };
                    return self.object().map(Some);
                }
                (Start, Some(b'[')) | (AfterItem, Some(b',')) => BeforeItem,
                (BeforeItem | AfterItem, Some(b']')) => AfterArray,
                (Lines, Some(b',')) => Lines,
                (_, byte) => return Err(self.unexpected(byte)),
            };
            self.text.next()?;
        }
    }

    fn unexpected(&self, byte: Option<u8>) -> Invalid {
        let expected = match self.state {
            State::AfterItem => "',' or ']'",
            State::AfterArray => "nothing after the array",
            _ => "a JSON object for each row",
        };
        let found = match byte {
            None => "the end of the file; check that it is complete".to_owned(),
            Some(b'/' | b'#') => "a comment; remove it".to_owned(),
            Some(byte) => shown(&String::from_utf8_lossy(&[byte])),
        };
        Invalid::at(
            self.text.line,
            format!("expected {expected}, but found {found}"),
        )
    }

    /// Reads up to the brace that closes the object.
    fn object(&mut self) -> Result<Record, Invalid> {
        self.items += 1;
        let position = Position {
            line: self.text.line,
            item: (self.state == State::AfterItem).then_some(self.items),
        };
        let mut bytes = Vec::new();
        let (mut depth, mut in_string, mut escaped) = (0, false, false);
        while let Some(byte) = self.text.next()? {
            bytes.push(byte);
            match byte {
                _ if escaped => escaped = false,
                b'\\' if in_string => escaped = true,
                b'"' => in_string = !in_string,
                b'\r' | b'\n' if in_string => break,
                b'{' if !in_string => depth += 1,
                b'}' if !in_string => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                return Ok(Record { position, bytes });
            }
            if bytes.len() > MAX_ROW_BYTES {
                let advice = "the file must be an array of rows, or have one row on each line";
                return Err(Invalid::too_long(position.line, advice));
            }
        }
        let why = "invalid JSON: the object lacks a closing quote or brace";
        Err(Invalid::at(position, why))
    }
}
