//! Conversion of input to its stored form before validation: defaults are filled in, and
//! timestamps, which is what JSON makes of a `Date`, become milliseconds.

use flower_api::manifest::FieldType;
use serde_json::{Map, Value};

use super::fits;

/// The milliseconds of an RFC 3339 timestamp.
pub(crate) fn milliseconds(text: &str) -> Option<Value> {
    let time: jiff::Timestamp = text.parse().ok()?;
    Some(time.as_millisecond().into())
}

/// Converts a value in place, and returns whether it changed.
pub(crate) fn normalize(ty: &FieldType, value: &mut Value) -> bool {
    let converted = match (ty, &mut *value) {
        (FieldType::Default { value, .. }, Value::Null) => Some(value.clone()),
        (FieldType::Optional { .. }, Value::Null) => None,
        (FieldType::Optional { inner } | FieldType::Default { inner, .. }, value) => {
            return normalize(inner, value);
        }
        (FieldType::Time, Value::String(text)) => milliseconds(text),
        (FieldType::List { item, .. }, Value::Array(items)) => {
            let changed = items
                .iter_mut()
                .map(|value| usize::from(normalize(item, value)));
            return changed.sum::<usize>() > 0;
        }
        (FieldType::Record { fields }, Value::Object(object)) => {
            return normalize_fields(fields, object);
        }
        (FieldType::Union { members }, value) => {
            let attempt = |member| {
                let mut copy = value.clone();
                let changed = normalize(member, &mut copy);
                fits(member, &copy).then(|| changed.then_some(copy))
            };
            members.iter().find_map(attempt).flatten()
        }
        _ => None,
    };
    converted.map(|converted| *value = converted).is_some()
}

/// [`normalize`] for the fields of an object.
pub(crate) fn normalize_fields(
    fields: &[(String, FieldType)],
    object: &mut Map<String, Value>,
) -> bool {
    let mut changed = false;
    for (field, ty) in fields {
        if let Some(value) = object.get_mut(field) {
            changed |= normalize(ty, value);
        } else if let Some(default) = ty.default_value() {
            object.insert(field.clone(), default.clone());
            changed = true;
        }
    }
    changed
}
