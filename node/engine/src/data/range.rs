//! Converts a range such as `{ customer, placedAt: { gte, lt } }` to key bounds. A range has
//! equality conditions on leading fields and at most one inequality. The row id is the implicit
//! last field.

use std::{borrow::Cow, ops::Bound};

use flower_api::manifest::FieldType;
use serde_json::{Map, Value};

use super::{codec, record, types, view::Direction};

/// How the row id appears at the end of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IdTail {
    /// An index entry: the id ends the key.
    Bare,
    /// A row: NUL and the kind follow the id.
    Row,
    /// The key has no id.
    None,
}

/// The suffix of a row's key after the id: NUL and the kind.
pub(crate) const ROW_TAIL: &[u8] = b"\0r";

/// A range of keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyRange {
    pub from: Bound<Vec<u8>>,
    pub to: Bound<Vec<u8>>,
}

impl KeyRange {
    /// All keys with `prefix`.
    pub fn of_prefix(prefix: &[u8]) -> Self {
        Self {
            from: Bound::Included(prefix.to_vec()),
            to: end_of(prefix),
        }
    }

    /// Truncates the bounds without changing the keys that they cover. A call may hold thousands of
    /// ranges that contain client-supplied strings.
    pub fn cut(mut self) -> Self {
        for bound in [&mut self.from, &mut self.to] {
            if let Bound::Included(key) | Bound::Excluded(key) = bound {
                key.truncate(record::ENTRY_KEY_BYTES + 1);
                key.shrink_to_fit();
            }
        }
        self
    }

    /// Continues a scan after `key`.
    pub fn pass(&mut self, key: Vec<u8>, direction: Direction) {
        match direction {
            Direction::Forward => self.from = Bound::Excluded(key),
            Direction::Backward => self.to = Bound::Excluded(key),
        }
    }

    /// Whether the range cannot contain any key.
    pub fn is_empty(&self) -> bool {
        match (&self.from, &self.to) {
            (Bound::Included(f), Bound::Included(t)) => f > t,
            (Bound::Included(f) | Bound::Excluded(f), Bound::Included(t) | Bound::Excluded(t)) => {
                f >= t
            }
            _ => false,
        }
    }
}

fn end_of(prefix: &[u8]) -> Bound<Vec<u8>> {
    codec::after_prefix(prefix).map_or(Bound::Unbounded, Bound::Excluded)
}

/// The bounds of the keys with `prefix` that satisfy `wanted`. `fields` are the index's fields in
/// order, and are empty for a table.
///
/// # Errors
/// A message for the application's author if `wanted` is invalid.
pub(crate) fn bounds(
    prefix: &[u8],
    fields: &[(&str, &FieldType)],
    tail: IdTail,
    wanted: &Map<String, Value>,
) -> Result<KeyRange, String> {
    let mut key = Vec::with_capacity(prefix.len() + 48);
    key.extend_from_slice(prefix);
    let mut used = 0;
    for (field, ty) in fields {
        match wanted.get(*field) {
            None => return finish(KeyRange::of_prefix(&key), used, fields, tail, wanted),
            Some(Value::Object(ops)) => {
                let range = between(&key, field, ty, ops)?;
                return finish(range, used + 1, fields, tail, wanted);
            }
            Some(value) => {
                push_checked(&mut key, field, ty, value)?;
                used += 1;
            }
        }
    }
    let range = match wanted.get("id").filter(|_| tail != IdTail::None) {
        None => return finish(KeyRange::of_prefix(&key), used, fields, tail, wanted),
        Some(Value::Object(ops)) => between_ids(&key, tail, ops)?,
        Some(id) => {
            // No row has an empty id.
            let id = if id.is_null() { "" } else { id_text(id)? };
            let whole = id_key(&key, tail, id);
            KeyRange {
                from: Bound::Included(whole.clone()),
                to: Bound::Included(whole),
            }
        }
    };
    finish(range, used + 1, fields, tail, wanted)
}

/// Every field of `wanted` must have been used.
fn finish(
    range: KeyRange,
    used: usize,
    fields: &[(&str, &FieldType)],
    tail: IdTail,
    wanted: &Map<String, Value>,
) -> Result<KeyRange, String> {
    if used == wanted.len() {
        return Ok(range);
    }
    let id = (tail != IdTail::None).then_some("id");
    let order: Vec<&str> = fields.iter().map(|(f, _)| *f).chain(id).collect();
    let unknown = wanted.keys().find(|k| !order.contains(&k.as_str()));
    Err(match unknown {
        Some(field) => format!(
            "unknown range field '{field}'; expected one of {}",
            order.join(", ")
        ),
        None => format!(
            "a range must use a prefix of the fields {}, and only its last field may have bounds",
            order.join(", ")
        ),
    })
}

/// Fails for a field whose value is an empty object. That can be a client's input where a value was
/// expected, and must not select every row.
pub(crate) fn refuse_empty_bounds(wanted: &Map<String, Value>) -> Result<(), String> {
    let is_empty = |value: &Value| value.as_object().is_some_and(Map::is_empty);
    match wanted.iter().find(|(_, value)| is_empty(value)) {
        Some((field, _)) => Err(format!(
            "'{field:.64}' is an empty object; give a value or a bound, or leave the field out"
        )),
        None => Ok(()),
    }
}

/// `wanted` without the null bounds of fields that are never absent, if it has any.
pub(crate) fn without_null_bounds(
    fields: &[(&str, &FieldType)],
    wanted: &Map<String, Value>,
) -> Option<Map<String, Value>> {
    let (field, _) = (wanted.iter())
        .find(|(_, ops)| (ops.as_object()).is_some_and(|ops| ops.values().any(Value::is_null)))?;
    if (fields.iter()).any(|(name, ty)| name == field && may_be_absent(ty)) {
        return None;
    }
    let mut given = wanted.clone();
    let ops = given.get_mut(field)?.as_object_mut()?;
    ops.retain(|op, value| !value.is_null() || !OPS.contains(&op.as_str()));
    Some(given)
}

/// Whether an index can have null for a field of this type.
fn may_be_absent(ty: &FieldType) -> bool {
    bound_of(ty, &Value::Null).is_some()
}

fn mismatch(field: &str, ty: &FieldType) -> String {
    let ty = match ty.required() {
        FieldType::List { item, .. } => item,
        ty => ty,
    };
    format!("'{field}' must be {}", types::name(ty))
}

/// The indexed form of the value of a condition. Null matches no row if the field is required, and
/// a `Date` stands for its milliseconds in any numeric field.
pub(crate) fn indexed<'a>(
    field: &str,
    ty: &FieldType,
    value: &'a Value,
) -> Result<Cow<'a, Value>, String> {
    let other = || match value {
        Value::Null => Some(Value::Null),
        Value::String(text) => types::milliseconds(text).filter(|ms| bound_of(ty, ms).is_some()),
        _ => None,
    };
    (bound_of(ty, value).or_else(|| other().map(Cow::Owned))).ok_or_else(|| mismatch(field, ty))
}

/// Appends the value of a condition.
pub(crate) fn push_checked(
    key: &mut Vec<u8>,
    field: &str,
    ty: &FieldType,
    value: &Value,
) -> Result<(), String> {
    match codec::push(key, indexed(field, ty, value)?.as_ref()) {
        true => Ok(()),
        false => Err(mismatch(field, ty)),
    }
}

/// The indexed form of a bound, if it is of the field's kind. A list is searched by its items.
fn bound_of<'a>(ty: &FieldType, value: &'a Value) -> Option<Cow<'a, Value>> {
    use FieldType as T;
    match (ty, value) {
        (T::Optional { .. } | T::List { .. }, Value::Null)
        | (T::Id { .. } | T::Text { .. } | T::OneOf { .. }, Value::String(_))
        | (T::Int { .. } | T::Number | T::Time, Value::Number(_))
        | (T::Bool, Value::Bool(_)) => Some(Cow::Borrowed(value)),
        (T::Time, Value::String(text)) => types::milliseconds(text).map(Cow::Owned),
        (T::Optional { inner } | T::Default { inner, .. } | T::List { item: inner, .. }, _) => {
            bound_of(inner, value)
        }
        (T::Union { members }, _) => members.iter().find_map(|member| bound_of(member, value)),
        _ => None,
    }
}

const OPS: [&str; 4] = ["gt", "gte", "lt", "lte"];

fn check_ops(field: &str, ops: &Map<String, Value>) -> Result<(), String> {
    if let Some(op) = ops.keys().find(|k| !OPS.contains(&k.as_str())) {
        return Err(format!(
            "'{field}' has an unknown operator '{op}'; expected gt, gte, lt or lte"
        ));
    }
    let both = |a: &str, b: &str| ops.contains_key(a) && ops.contains_key(b);
    if both("gt", "gte") || both("lt", "lte") {
        return Err(format!("'{field}' has two lower or two upper bounds"));
    }
    Ok(())
}

fn between(
    base: &[u8],
    field: &str,
    ty: &FieldType,
    ops: &Map<String, Value>,
) -> Result<KeyRange, String> {
    check_ops(field, ops)?;
    let mut range = KeyRange::of_prefix(base);
    // Absent values sort first, but only a bound of null reaches them.
    let has_only_upper = ops.len() == 1
        && ops
            .iter()
            .all(|(op, to)| op.starts_with("lt") && !to.is_null());
    let lower = ("gt".to_owned(), Value::Null);
    let lower = (has_only_upper && may_be_absent(ty)).then_some((&lower.0, &lower.1));
    for (op, value) in ops.iter().chain(lower) {
        if value.is_null() && !may_be_absent(ty) {
            return Err(mismatch(field, ty));
        }
        let mut key = base.to_vec();
        push_checked(&mut key, field, ty, value)?;
        // Encoded values are prefix-free, so every key that starts with `key` has exactly this
        // value.
        match op.as_str() {
            "gte" => range.from = Bound::Included(key),
            "lt" => range.to = Bound::Excluded(key),
            "lte" => range.to = end_of(&key),
            _ => {
                range.from = match end_of(&key) {
                    Bound::Excluded(end) => Bound::Included(end),
                    other => other,
                }
            }
        }
    }
    Ok(range)
}

fn id_text(value: &Value) -> Result<&str, String> {
    value
        .as_str()
        .filter(|id| !id.contains('\0'))
        .ok_or_else(|| "'id' must be an id".to_owned())
}

fn id_key(base: &[u8], tail: IdTail, id: &str) -> Vec<u8> {
    let mut key = [base, id.as_bytes()].concat();
    if tail == IdTail::Row {
        key.extend_from_slice(ROW_TAIL);
    }
    key
}

fn between_ids(base: &[u8], tail: IdTail, ops: &Map<String, Value>) -> Result<KeyRange, String> {
    check_ops("id", ops)?;
    let mut range = KeyRange::of_prefix(base);
    for (op, value) in ops {
        let id = id_text(value)?;
        let begin = [base, id.as_bytes()].concat();
        match op.as_str() {
            "gt" => range.from = Bound::Excluded(id_key(base, tail, id)),
            "gte" => range.from = Bound::Included(begin),
            "lt" => range.to = Bound::Excluded(begin),
            _ => range.to = Bound::Included(id_key(base, tail, id)),
        }
    }
    Ok(range)
}
