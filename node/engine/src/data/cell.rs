//! The ids, keys and record format of cells.
//!
//! A cell's root flag, height, dependencies and outcome are read and written together, so they
//! share one record.

pub(crate) mod keys;
pub(crate) mod spans;
pub(crate) mod target;

use std::fmt;

use bytes::Bytes;
use flower_api::{PartitionId, Revision, limits, manifest::Derived, plain};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{
    codec,
    key::Space,
    record,
    types::{self, Errors},
};
use crate::error::Misfit;

/// Format of cell records; the first byte after the revision.
const FORMAT: u8 = 1;
/// Separates the row id from the derived value's name in the key of a cell stored next to its row.
const CELL_TAIL: &[u8] = b"\0c";
/// The name of errors that originate in another cell. Their message propagates unchanged.
pub(crate) const DERIVED_ERROR: &str = "DerivedError";
/// Characters of a thrown message that are stored.
const MESSAGE_CHARS: usize = 4_000;

/// Identifies the set of cells that one deployment built. A deployment with different code builds a
/// new set under different keys, except for the values that it keeps. The first generation is 0; later ones are the revision at
/// which their deployment began.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Generation(pub u64);

impl Generation {
    /// The stored name of a derived value, or of the index over one.
    pub(crate) fn named(self, name: &str) -> String {
        match self.0 {
            0 => name.to_owned(),
            n => [name, ".", itoa::Buffer::new().format(n)].concat(),
        }
    }

    /// The inverse of [`Self::named`]; `None` if the name has no valid generation.
    fn split(stored: &str) -> Option<(&str, Self)> {
        match stored.split_once('.') {
            None => Some((stored, Self(0))),
            Some((name, n)) => Some((name, Self(n.parse().ok()?))),
        }
    }

    /// The key prefix of a derived value's cells in [`Space::Cells`].
    pub(crate) fn cells(self, name: &str) -> Vec<u8> {
        [&partition()[..], self.named(name).as_bytes(), b"\0"].concat()
    }

    /// The key prefix of all reader records.
    pub(crate) fn readers(self) -> Vec<u8> {
        let mut key = partition();
        if self.0 > 0 {
            key.push(b'g');
            key.extend_from_slice(itoa::Buffer::new().format(self.0).as_bytes());
            key.push(0);
        }
        key
    }

    /// The key prefix of the change log for this generation's backfill.
    pub(crate) fn log(self) -> Vec<u8> {
        [&partition()[..], format!("d{}\0", self.0).as_bytes()].concat()
    }

    /// The generation of a reader record or change log entry; `None` for other keys.
    pub(crate) fn of_reader(key: &[u8]) -> Option<Self> {
        let rest = key.strip_prefix(&partition()[..])?;
        let Some(tagged) = rest.strip_prefix(b"g").or_else(|| rest.strip_prefix(b"d")) else {
            return Some(Self(0));
        };
        let end = tagged.iter().position(|b| *b == 0)?;
        let number = std::str::from_utf8(&tagged[..end]).ok()?;
        Some(Self(number.parse().ok()?))
    }
}

/// A cell's name, a NUL, and the encoded fields of its key. No id is a prefix of another id of the
/// same derived value.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CellId(Bytes);

/// Cells to be made roots and evaluated.
#[derive(Debug, Clone, Default)]
pub struct Roots(pub(crate) Vec<CellId>);

impl CellId {
    /// The cell for a key given as JSON.
    ///
    /// # Errors
    /// A message for the application's author if the key is invalid.
    pub fn new(name: &str, declared: &Derived, key: &str) -> Result<Self, Misfit> {
        let wrong = |why: String| Misfit::Invalid(format!("{name}: invalid key: {why}"));
        let mut object = plain::object(key).map_err(|e| wrong(e.to_string()))?;
        types::normalize_fields(&declared.key, &mut object);
        let mut errors = Errors::default();
        types::check_fields(&declared.key, &object, "", &mut errors);
        if !errors.0.is_empty() {
            return Err(wrong(errors.text()));
        }
        let mut bytes = [name.as_bytes(), b"\0"].concat();
        for (field, _) in &declared.key {
            if !codec::push(&mut bytes, object.get(field).unwrap_or(&Value::Null)) {
                return Err(wrong(format!("'{field}' is not sortable")));
            }
        }
        let (size, most) = (bytes.len() as u64, limits::KEY_BYTES);
        if size > most {
            let why = format!("{name}: the key has {size} bytes; the limit is {most}");
            return Err(Misfit::TooLarge(why));
        }
        Ok(Self(bytes.into()))
    }

    /// The cell for a row.
    pub(crate) fn of_row(name: &str, id: &str) -> Self {
        let mut bytes = [name.as_bytes(), b"\0"].concat();
        // Encoding a string cannot fail.
        let _ = codec::push(&mut bytes, &Value::from(id));
        Self(bytes.into())
    }

    /// Parses an id; `None` if the bytes are malformed.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let nul = bytes.iter().position(|b| *b == 0)?;
        std::str::from_utf8(&bytes[..nul]).ok()?;
        Some(Self(Bytes::copy_from_slice(bytes)))
    }

    /// The cell and generation stored at a key of [`Space::Data`] or [`Space::Cells`], if any.
    pub fn at(space: Space, key: &[u8]) -> Option<(Self, Generation)> {
        match space {
            Space::Cells => {
                let stored = Self::from_bytes(key.strip_prefix(&partition()[..])?)?;
                let (name, generation) = Generation::split(stored.name())?;
                Some((stored.renamed(name), generation))
            }
            Space::Data => {
                let at = key.windows(2).rposition(|pair| pair == CELL_TAIL)?;
                let stored = std::str::from_utf8(&key[at + CELL_TAIL.len()..]).ok()?;
                let (name, generation) = Generation::split(stored)?;
                if name.contains('\0') {
                    return None;
                }
                let id = key.get(at.checked_sub(codec::ID_CHARS)?..at)?;
                let cell = Self::of_row(name, std::str::from_utf8(id).ok()?);
                Some((cell, generation))
            }
            _ => None,
        }
    }

    /// This cell of generation `of`, as the reader records of generation `shared` name it.
    pub(crate) fn as_reader(&self, of: Generation, shared: Generation) -> Self {
        match of == shared {
            true => self.clone(),
            false => self.renamed(&of.named(self.name())),
        }
    }

    /// The inverse of [`Self::as_reader`].
    pub(crate) fn of_reader(self, shared: Generation) -> Option<(Self, Generation)> {
        if !self.name().contains('.') {
            return Some((self, shared));
        }
        let (name, of) = Generation::split(self.name())?;
        Some((self.renamed(name), of))
    }

    fn renamed(&self, name: &str) -> Self {
        Self([name.as_bytes(), b"\0", self.key()].concat().into())
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub fn name(&self) -> &str {
        let nul = self.0.iter().position(|b| *b == 0).unwrap_or(self.0.len());
        std::str::from_utf8(&self.0[..nul]).unwrap_or_default()
    }

    /// The encoded fields of its key.
    pub fn key(&self) -> &[u8] {
        let nul = self.0.iter().position(|b| *b == 0);
        nul.map_or(&[], |nul| &self.0[nul + 1..])
    }

    /// The fields of its key, in declared order.
    fn key_fields<'a>(&'a self, declared: &'a Derived) -> impl Iterator<Item = (&'a str, Value)> {
        let mut rest = self.key();
        declared.key.iter().map_while(move |(field, _)| {
            let value;
            (value, rest) = codec::pop(rest)?;
            Some((field.as_str(), value))
        })
    }

    /// Its key as an object.
    pub(crate) fn key_object(&self, declared: &Derived) -> Map<String, Value> {
        let fields = self.key_fields(declared);
        fields.map(|(field, value)| (field.into(), value)).collect()
    }

    pub(crate) fn key_json(&self, declared: &Derived) -> String {
        record::object_json(self.key_fields(declared))
    }

    /// The display form, such as `total({"order":"…"})`.
    pub fn shown(&self, declared: &Derived) -> String {
        format!("{}({})", self.name(), self.key_json(declared))
    }

    /// The key of its record: next to the row that its key refers to, or else in [`Space::Cells`].
    pub fn location(&self, declared: &Derived, of: Generation) -> (Space, Vec<u8>) {
        if let Some(table) = declared.home()
            && let Some((Value::String(id), _)) = codec::pop(self.key())
        {
            let mut key = record::table_prefix(table);
            key.extend_from_slice(id.as_bytes());
            key.extend_from_slice(CELL_TAIL);
            key.extend_from_slice(of.named(self.name()).as_bytes());
            return (Space::Data, key);
        }
        let mut key = of.cells(self.name());
        key.extend_from_slice(self.key());
        (Space::Cells, key)
    }
}

impl fmt::Debug for CellId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.escape_ascii())
    }
}

/// The key prefix of a partition.
pub(crate) fn partition() -> Vec<u8> {
    // Reserve enough for a typical key.
    let mut key = Vec::with_capacity(64);
    key.extend_from_slice(PartitionId::ROOT.as_bytes());
    key.push(0);
    key
}

/// The result of an evaluation, as JSON: a value or an error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CellOutcome {
    pub failed: bool,
    pub json: String,
}

/// An error stored as an outcome.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Failed {
    #[serde(default)]
    pub name: String,
    #[serde(default)]
    pub message: String,
    /// The code of a thrown fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    #[serde(
        default,
        deserialize_with = "plain::field",
        skip_serializing_if = "Option::is_none"
    )]
    pub data: Option<Value>,
}

impl CellOutcome {
    pub fn value(json: &str) -> Self {
        Self {
            failed: false,
            json: json.to_owned(),
        }
    }

    pub fn error(message: impl Into<String>) -> Self {
        Self::failed(Failed {
            name: "Error".into(),
            message: message.into(),
            ..Failed::default()
        })
    }

    pub fn failed(mut error: Failed) -> Self {
        if let Some((end, _)) = error.message.char_indices().nth(MESSAGE_CHARS) {
            error.message.truncate(end);
        }
        Self {
            failed: true,
            // Serializing these types cannot fail.
            json: serde_json::to_string(&error).unwrap_or_default(),
        }
    }

    fn error_of(&self) -> Failed {
        serde_json::from_str(&self.json).unwrap_or_default()
    }

    /// The code, message and data of the error, if it is a fault. Those are meant for callers.
    pub fn fault(&self) -> Option<Value> {
        let Failed {
            code,
            message,
            data,
            ..
        } = self.error_of();
        let mut fault = serde_json::json!({ "fault": code?, "message": message });
        if let Some(data) = data {
            fault["data"] = data;
        }
        Some(fault)
    }

    /// The error message, prefixed with the cell's name unless it already names the originating
    /// cell.
    pub fn message(&self, id: &CellId, declared: &Derived) -> String {
        let error = self.error_of();
        if error.name == DERIVED_ERROR {
            return error.message;
        }
        format!("{}: {}", id.shown(declared), error.message)
    }

    /// The error to throw in readers. Faults are unchanged; other errors get the cell's name.
    pub fn thrown(&self, id: &CellId, declared: &Derived) -> Failed {
        let mut error = self.error_of();
        if error.code.is_none() {
            error.message = self.message(id, declared);
            error.name = DERIVED_ERROR.into();
        }
        error
    }
}

/// The record of a cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cell {
    /// Whether it is stored even without a reader.
    pub root: bool,
    /// Whether its reads found nothing: no row, no index entry, and only hollow cells.
    pub hollow: bool,
    /// The number of cells on its longest dependency path, including itself.
    pub height: u8,
    /// Its dependencies in read order, encoded by [`super::target`].
    pub deps: Vec<Bytes>,
    pub outcome: CellOutcome,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    root: bool,
    hollow: bool,
    height: u8,
    deps: Vec<Bytes>,
    failed: bool,
    json: String,
}

impl Cell {
    /// Value of the record: revision (8 bytes, big endian), format, postcard.
    pub fn encode(&self, revision: Revision) -> Bytes {
        let stored = Stored {
            root: self.root,
            hollow: self.hollow,
            height: self.height,
            deps: self.deps.clone(),
            failed: self.outcome.failed,
            json: self.outcome.json.clone(),
        };
        let mut out = revision.0.to_be_bytes().to_vec();
        out.push(FORMAT);
        postcard::to_extend(&stored, &mut out).expect("postcard into a vector");
        out.into()
    }

    /// The inverse of [`Self::encode`]; `None` if the bytes are malformed.
    pub fn decode(value: &[u8]) -> Option<Self> {
        let (&format, body) = value.get(8..)?.split_first()?;
        if format != FORMAT {
            return None;
        }
        let stored: Stored = postcard::from_bytes(body).ok()?;
        Some(Self {
            root: stored.root,
            hollow: stored.hollow,
            height: stored.height,
            deps: stored.deps,
            outcome: CellOutcome {
                failed: stored.failed,
                json: stored.json,
            },
        })
    }
}

/// Whether two values of cell records differ only in the revision that wrote them.
pub(crate) fn same_body(a: &[u8], b: &[u8]) -> bool {
    a.get(8..) == b.get(8..)
}
