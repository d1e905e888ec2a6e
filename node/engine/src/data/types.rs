//! Validation of JSON values against declared types. For an optional type, null means absent.

mod normalize;

use flower_api::{
    manifest::{FieldType, Table},
    wire::FieldError,
};
use serde_json::{Map, Value};

use super::codec;

pub(crate) use normalize::{milliseconds, normalize, normalize_fields};

/// The most errors reported for one value.
const MOST_ERRORS: usize = 20;
/// The largest whole number that JavaScript holds exactly.
pub(crate) const MAX_SAFE: f64 = 9_007_199_254_740_991.0;

/// Validation errors, located by JSON pointers.
#[derive(Debug, Default)]
pub(crate) struct Errors(pub Vec<FieldError>);

impl Errors {
    pub fn add(&mut self, pointer: &str, detail: impl Into<String>) {
        if self.0.len() < MOST_ERRORS {
            self.0.push(FieldError {
                pointer: pointer.to_owned(),
                detail: detail.into(),
            });
        }
    }
    /// Validates a nested value. Its pointer is built only if it has errors.
    fn nested(&mut self, ty: &FieldType, value: &Value, pointer: impl Fn() -> String) {
        let known = self.0.len();
        check(ty, value, "", self);
        for error in &mut self.0[known..] {
            error.pointer.insert_str(0, &pointer());
        }
    }
    /// Formats the errors on one line.
    pub fn text(&self) -> String {
        let show = |e: &FieldError| match e.pointer.as_str() {
            "" => e.detail.clone(),
            pointer => format!("{pointer}: {}", e.detail),
        };
        self.0.iter().map(show).collect::<Vec<_>>().join("; ")
    }
}

fn child(pointer: &str, name: &str) -> String {
    format!("{pointer}/{}", name.replace('~', "~0").replace('/', "~1"))
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "an array",
        Value::Object(_) => "an object",
    }
}

/// Validates a row, without its id, as an insert would. Fills in defaults and converts timestamps.
///
/// # Errors
/// The invalid fields, located by JSON pointers.
pub fn validate_row(table: &Table, row: &mut Map<String, Value>) -> Result<(), Vec<FieldError>> {
    let mut errors = Errors::default();
    normalize_fields(&table.fields, row);
    check_fields(&table.fields, row, "", &mut errors);
    if errors.0.is_empty() {
        Ok(())
    } else {
        Err(errors.0)
    }
}

/// Whether a value has the type, without conversion.
pub fn fits(ty: &FieldType, value: &Value) -> bool {
    let mut errors = Errors::default();
    check(ty, value, "", &mut errors);
    errors.0.is_empty()
}

/// The tag field of a record type and its values, if `value` has another tag.
fn wrong_tag<'a>(ty: &'a FieldType, value: &Value) -> Option<(&'a String, &'a [String])> {
    let (FieldType::Record { fields }, Value::Object(object)) = (ty, value) else {
        return None;
    };
    let (field, tag, values) = fields.iter().find_map(|(field, ty)| match ty {
        FieldType::OneOf { values } => Some((field, ty, values)),
        _ => None,
    })?;
    let matches = object.get(field).is_some_and(|given| fits(tag, given));
    (!matches).then_some((field, values))
}

/// Reports the errors of the member that comes closest, such as the record with the right tag.
fn check_union(
    ty: &FieldType,
    members: &[FieldType],
    value: &Value,
    pointer: &str,
    errors: &mut Errors,
) {
    if members.iter().any(|member| fits(member, value)) {
        return;
    }
    let candidates = members
        .iter()
        .filter(|member| wrong_tag(member, value).is_none());
    let attempts = candidates.map(|member| {
        let (mut copy, mut found) = (value.clone(), Errors::default());
        normalize(member, &mut copy);
        check(member, &copy, pointer, &mut found);
        found.0
    });
    let nested = |found: &Vec<FieldError>| found.first().is_some_and(|e| e.pointer != pointer);
    if let Some(closest) = attempts.filter(nested).min_by_key(Vec::len) {
        return closest
            .into_iter()
            .for_each(|e| errors.add(&e.pointer, e.detail));
    }
    let tags: Vec<_> = members
        .iter()
        .filter_map(|member| wrong_tag(member, value))
        .collect();
    let Some((field, _)) = tags.first() else {
        return errors.add(pointer, format!("must be {}", name(ty)));
    };
    let values = tags
        .iter()
        .filter(|(other, _)| other == field)
        .map(|(_, values)| values.join(", "));
    let values: Vec<String> = values.collect();
    errors.add(
        &child(pointer, field),
        format!("must be one of {}", values.join(", ")),
    );
}

/// Appends the errors of a [normalized](normalize()) value, located under `pointer`.
pub(crate) fn check(ty: &FieldType, value: &Value, pointer: &str, errors: &mut Errors) {
    match (ty, value) {
        (FieldType::Optional { .. }, Value::Null) => {}
        (FieldType::Optional { inner } | FieldType::Default { inner, .. }, _) => {
            check(inner, value, pointer, errors);
        }
        (FieldType::Union { members }, _) => check_union(ty, members, value, pointer, errors),
        (FieldType::Json, _) => {}
        (FieldType::Bool, Value::Bool(_)) => {}
        (FieldType::Number, Value::Number(_)) => {}
        (FieldType::Int { min, max }, Value::Number(n)) => {
            check_int(n.as_f64(), *min, *max, pointer, errors);
        }
        (FieldType::Time, Value::Number(n)) => {
            check_int(n.as_f64(), None, None, pointer, errors);
        }
        (FieldType::Time, Value::String(_)) => errors.add(
            pointer,
            "must be a time in milliseconds, or a timestamp such as 2026-03-01T09:30:00Z",
        ),
        (FieldType::Id { table }, Value::String(id)) => {
            if !codec::is_id(id) {
                errors.add(pointer, format!("is not a valid id for table {table}"));
            }
        }
        (FieldType::Text { max }, Value::String(text)) => check_text(text, *max, pointer, errors),
        (FieldType::OneOf { values }, Value::String(text)) => {
            if !values.contains(text) {
                errors.add(pointer, format!("must be one of {}", values.join(", ")));
            }
        }
        (FieldType::List { item, max }, Value::Array(items)) => {
            if max.is_some_and(|max| items.len() as u64 > max) {
                let (max, n) = (max.unwrap_or(0), items.len());
                errors.add(pointer, format!("must have at most {max} items, not {n}"));
            }
            for (at, value) in items.iter().enumerate() {
                errors.nested(item, value, || format!("{pointer}/{at}"));
            }
        }
        (FieldType::Record { fields }, Value::Object(object)) => {
            check_fields(fields, object, pointer, errors);
        }
        _ => errors.add(
            pointer,
            format!("must be {}, not {}", name(ty), kind(value)),
        ),
    }
}

/// A type's name in error messages.
pub(crate) fn name(ty: &FieldType) -> String {
    match ty {
        FieldType::Id { table } => format!("an id of {table}"),
        FieldType::Text { .. } => "a string".into(),
        FieldType::Int { .. } => "an integer".into(),
        FieldType::Number => "a number".into(),
        FieldType::Bool => "true or false".into(),
        FieldType::Time => "a time in milliseconds".into(),
        FieldType::Json => "any JSON".into(),
        FieldType::OneOf { values } => format!("one of {}", values.join(", ")),
        FieldType::List { item, .. } => format!("an array (each item {})", name(item)),
        FieldType::Record { .. } => "an object".into(),
        FieldType::Optional { inner } => format!("{} or absent", name(inner)),
        FieldType::Default { inner, value } => format!("{} (default {value})", name(inner)),
        FieldType::Union { members } => {
            let mut names: Vec<String> = members.iter().map(name).collect();
            names.dedup();
            names.join(" or ")
        }
    }
}

/// Whether `sum` accepts a field of this type.
pub(crate) fn is_numeric(ty: &FieldType) -> bool {
    match ty.required() {
        FieldType::Union { members } => members.iter().all(is_numeric),
        ty => matches!(
            ty,
            FieldType::Int { .. } | FieldType::Number | FieldType::Time
        ),
    }
}

fn check_int(
    number: Option<f64>,
    min: Option<i64>,
    max: Option<i64>,
    pointer: &str,
    errors: &mut Errors,
) {
    let number = number.unwrap_or(f64::NAN);
    if number.fract() != 0.0 || number.abs() > MAX_SAFE {
        let range = match (min, max) {
            (Some(min), Some(max)) => format!("from {min} to {max}"),
            (Some(min), None) => format!("of at least {min}"),
            (None, Some(max)) => format!("of at most {max}"),
            (None, None) => "within ±(2^53 - 1)".to_owned(),
        };
        errors.add(pointer, format!("must be an integer {range}"));
        return;
    }
    let whole = number as i64;
    if let Some(min) = min.filter(|min| whole < *min) {
        errors.add(pointer, format!("must be at least {min}, not {whole}"));
    }
    if let Some(max) = max.filter(|max| whole > *max) {
        errors.add(pointer, format!("must be at most {max}, not {whole}"));
    }
}

fn check_text(text: &str, max: Option<u64>, pointer: &str, errors: &mut Errors) {
    let Some(max) = max else { return };
    // UTF-16 never has more units than UTF-8 has bytes.
    if text.len() as u64 <= max {
        return;
    }
    let units = text.encode_utf16().count() as u64;
    if units > max {
        errors.add(
            pointer,
            format!("must have at most {max} characters, not {units}"),
        );
    }
}

/// Checks the fields of an object: unknown and missing ones, and each value.
pub(crate) fn check_fields(
    fields: &[(String, FieldType)],
    object: &Map<String, Value>,
    pointer: &str,
    errors: &mut Errors,
) {
    for (field, ty) in fields {
        match object.get(field) {
            Some(value) => errors.nested(ty, value, || child(pointer, field)),
            None if matches!(ty, FieldType::Optional { .. }) => {}
            None => errors.add(
                &child(pointer, field),
                format!("is missing; expected {}", name(ty)),
            ),
        }
    }
    for unknown in object
        .keys()
        .filter(|k| fields.iter().all(|(f, _)| f != *k))
    {
        let known: Vec<&str> = fields.iter().map(|(f, _)| f.as_str()).collect();
        let detail = match known.as_slice() {
            [] => "unknown field; no fields are expected".to_owned(),
            known => format!("unknown field; expected one of {}", known.join(", ")),
        };
        errors.add(&child(pointer, unknown), detail);
    }
}

#[cfg(test)]
mod tests;
