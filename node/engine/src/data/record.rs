//! The keys and values of rows and index entries.
//!
//! A row's key is `PARTITION\0TABLE\0ID\0r`. An index entry's key is `PARTITION\0TABLE\0INDEX\0`,
//! the encoded fields and the id. Values begin with the revision that wrote them.

use std::collections::BTreeMap;

use bytes::Bytes;
use flower_api::{
    PartitionId, Revision, limits,
    manifest::{FieldType, Table},
    plain,
};
use serde::Serializer;
use serde_json::{Map, Value, value::RawValue};

use super::{
    codec,
    jobs::{STEPS, has_steps},
    range::ROW_TAIL,
    types::{self, Errors},
};
use crate::error::Misfit;

/// A row: its fields without the id.
pub(crate) type Row = Map<String, Value>;

/// The key prefix of a table's rows.
pub(crate) fn table_prefix(table: &str) -> Vec<u8> {
    prefix([PartitionId::ROOT, table])
}

fn prefix<const N: usize>(names: [&str; N]) -> Vec<u8> {
    // Reserve enough for a typical key.
    let mut key = Vec::with_capacity(64);
    for name in names {
        key.extend_from_slice(name.as_bytes());
        key.push(0);
    }
    key
}

/// The key of a row.
pub(crate) fn row_key(table: &str, id: &str) -> Vec<u8> {
    let (root, table) = (PartitionId::ROOT.as_bytes(), table.as_bytes());
    [root, b"\0", table, b"\0", id.as_bytes(), ROW_TAIL].concat()
}

/// The id in a row's key; `None` for other keys.
pub(crate) fn id_of_row_key(key: &[u8]) -> Option<&str> {
    let body = key.strip_suffix(ROW_TAIL)?;
    let id = std::str::from_utf8(body.get(body.len().checked_sub(codec::ID_CHARS)?..)?).ok()?;
    codec::is_id(id).then_some(id)
}

/// The id at the end of an index entry's key; `None` for other keys.
pub(crate) fn id_of_index_key(key: &[u8]) -> Option<&str> {
    let id = key.get(key.len().checked_sub(codec::ID_CHARS)?..)?;
    std::str::from_utf8(id).ok().filter(|id| codec::is_id(id))
}

/// The key prefix of the index with the stored name `physical`.
pub(crate) fn index_prefix(table: &str, physical: &str) -> Vec<u8> {
    prefix([PartitionId::ROOT, table, physical])
}

/// The maximum length of an index entry's key, including a revision suffix in the index's name.
pub(crate) const ENTRY_KEY_BYTES: usize =
    limits::KEY_BYTES as usize + ".18446744073709551615.v2".len();

/// The length of an entry's key that counts towards its limit. It excludes the revision in the
/// index's stored name, which varies between databases, so that all of them accept the same rows.
pub(crate) fn counted_bytes(key: &[u8], physical: &str) -> u64 {
    let revision = physical.find('.').map_or(0, |at| physical.len() - at);
    (key.len() - revision) as u64
}

/// The key of a row's first entry in a plain index.
#[cfg(test)]
pub(crate) fn index_key(
    table: &str,
    physical: &str,
    on: &[String],
    row: &Row,
    id: &str,
) -> Result<Vec<u8>, String> {
    let declared = &flower_api::manifest::Index {
        on: on.to_vec(),
        ..Default::default()
    };
    let index = super::index::StoredIndex {
        table,
        physical,
        declared,
        fields: &[],
        renamed: &BTreeMap::new(),
    };
    Ok(index.entries(Some(row), id)?.keys.remove(0))
}

/// A value: the revision that wrote it, then the body.
pub(crate) fn value(revision: Revision, body: &str) -> Bytes {
    let mut out = Vec::with_capacity(8 + body.len());
    out.extend_from_slice(&revision.0.to_be_bytes());
    out.extend_from_slice(body.as_bytes());
    out.into()
}

/// The body of a value; `None` if it is truncated or not UTF-8.
pub(crate) fn body(value: &[u8]) -> Option<&str> {
    std::str::from_utf8(value.get(8..)?).ok()
}

/// A stored body with the id as its first field, as handlers see it.
pub(crate) fn with_id(id: &str, body: &str) -> String {
    let rest = body.strip_prefix('{').unwrap_or(body);
    let comma = if rest == "}" { "" } else { "," };
    ["{\"id\":\"", id, "\"", comma, rest].concat()
}

/// The JSON of an object with these fields.
pub(crate) fn object_json<'a>(fields: impl Iterator<Item = (&'a str, Value)>) -> String {
    let mut json = Vec::with_capacity(96);
    // Neither can fail: the names are strings, and the writer is a vector.
    let _ = serde_json::Serializer::new(&mut json).collect_map(fields);
    String::from_utf8(json).unwrap_or_default()
}

/// Moves the fields that a row stores under their former names.
pub(crate) fn rename(renamed: &BTreeMap<String, String>, row: &mut Row) {
    for (field, former) in renamed {
        if !row.contains_key(field)
            && let Some(at) = row.keys().position(|key| key == former)
            && let Some(value) = row.shift_remove(former)
        {
            row.shift_insert(at, field.clone(), value);
        }
    }
}

/// Applies the renames and defaults that were declared after the row was last written.
pub(crate) fn with_defaults(table: &Table, mut body: String) -> Option<String> {
    if (table.renamed.values()).any(|former| body.contains(&format!("\"{former}\":"))) {
        let mut row = plain::object(&body).ok()?;
        rename(&table.renamed, &mut row);
        body = serde_json::to_string(&row).ok()?;
    }
    if table
        .fields
        .iter()
        .all(|(_, ty)| ty.default_value().is_none())
    {
        return Some(body);
    }
    let stored: BTreeMap<&str, &RawValue> = serde_json::from_str(&body).ok()?;
    if table
        .fields
        .iter()
        .all(|(field, ty)| ty.default_value().is_none() || stored.contains_key(&field[..]))
    {
        return Some(body);
    }
    let member = |(field, ty): &(String, FieldType)| match stored.get(&field[..]) {
        Some(value) => Some(format!("\"{field}\":{value}")),
        None => Some(format!("\"{field}\":{}", ty.default_value()?)),
    };
    let members: Vec<String> = table.fields.iter().filter_map(member).collect();
    Some(format!("{{{}}}", members.join(",")))
}

/// Validates a row and converts it to its stored form: declared order, defaults filled in, and
/// absent fields left out.
///
/// # Errors
/// A message for the developer.
pub(crate) fn canonical(name: &str, table: &Table, row: &mut Row) -> Result<String, String> {
    let steps = has_steps(name, row).then(|| row.shift_remove_entry(STEPS));
    types::validate_row(table, row)
        .map_err(|errors| format!("invalid row for {name}: {}", Errors(errors).text()))?;
    let mut pairs = table.fields.iter().zip(&*row);
    if !pairs.all(|((field, _), (key, value))| field == key && !value.is_null()) {
        let mut ordered = Row::with_capacity(row.len());
        for (field, ty) in &table.fields {
            let optional = matches!(ty, FieldType::Optional { .. });
            if let Some(value) = row.remove(field).filter(|v| !(optional && v.is_null())) {
                ordered.insert(field.clone(), value);
            }
        }
        *row = ordered;
    }
    row.extend(steps.flatten());
    serde_json::to_string(row)
        .map_err(|e| format!("a row of {name} cannot be represented as JSON: {e}"))
}

/// Whether two rows are indistinguishable to a script, which also sees the order of nested fields.
pub(crate) fn same(one: Option<&Row>, other: Option<&Row>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => same_fields(one, other),
        (one, other) => one.is_none() && other.is_none(),
    }
}

fn same_fields(one: &Row, other: &Row) -> bool {
    let mut pairs = one.iter().zip(other);
    one.len() == other.len() && pairs.all(|((a, x), (b, y))| a == b && same_value(x, y))
}

fn same_value(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => same_fields(one, other),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(x, y)| same_value(x, y))
        }
        _ => one == other,
    }
}

/// Parses a row's JSON.
///
/// # Errors
/// If it is not an object or contains an unpaired surrogate.
pub(crate) fn parse(name: &str, json: &str) -> Result<Row, Misfit> {
    plain::object(json).map_err(|error| {
        if let Some(why) = crate::limits::too_deep(&error) {
            return Misfit::TooLarge(format!("a row of {name} is {why}"));
        }
        let why = match unpaired_surrogate_field(json) {
            Some(field) => format!(
                "field '{field}' contains an unpaired surrogate, probably because a string was cut \
             in the middle of a character; use toWellFormed()"
            ),
            None => error.to_string(),
        };
        Misfit::Invalid(format!("a row of {name} cannot be stored: {why}"))
    })
}

/// A placeholder for an unpaired surrogate, used to find the field that contains it.
const HALF: &str = "\u{fffd}half\u{fffd}";

/// The first field of a row that contains an unpaired surrogate, if any.
fn unpaired_surrogate_field(json: &str) -> Option<String> {
    let (whole, halves) = replace_unpaired_surrogates(json);
    let row = plain::object(&whole).ok().filter(|_| halves)?;
    let holds = |value: &Value| value.to_string().contains(HALF);
    let found = row
        .iter()
        .find(|(name, value)| name.contains(HALF) || holds(value));
    found.map(|(name, _)| name.replace(HALF, "\u{fffd}"))
}

/// Replaces each unpaired surrogate in an application's JSON with the replacement character.
pub(crate) fn whole(json: &str) -> std::borrow::Cow<'_, str> {
    match replace_unpaired_surrogates(json) {
        (whole, true) => whole.replace(HALF, "\u{fffd}").into(),
        (_, false) => json.into(),
    }
}

/// [`whole`] for the output of `JSON.stringify`, which escapes only unpaired surrogates.
pub(crate) fn well_formed<T: AsRef<str> + From<String>>(json: T) -> T {
    match json.as_ref().contains("\\ud") {
        true => whole(json.as_ref()).into_owned().into(),
        false => json,
    }
}

/// Replaces unpaired surrogates, and returns whether there were any.
fn replace_unpaired_surrogates(json: &str) -> (String, bool) {
    let unit = |text: &str| {
        let hex = text.strip_prefix("\\u")?.get(..4)?;
        u32::from_str_radix(hex, 16).ok()
    };
    let (mut whole, mut halves, mut rest) = (String::new(), false, json);
    while let Some(at) = rest.find('\\') {
        let (before, escape) = rest.split_at(at);
        whole.push_str(before);
        let low = || unit(&escape[6..]).is_some_and(|unit| (0xdc00..0xe000).contains(&unit));
        let (take, half) = match unit(escape) {
            Some(0xd800..0xdc00) if low() => (12, false),
            Some(0xd800..0xe000) => (6, true),
            Some(_) => (6, false),
            None => (escape.chars().take(2).map(char::len_utf8).sum(), false),
        };
        whole.push_str(if half { HALF } else { &escape[..take] });
        halves |= half;
        rest = &escape[take..];
    }
    whole.push_str(rest);
    (whole, halves)
}
