//! Checks values with the engine's type checker, so that the CLI and the node agree.

use flower_api::{
    manifest::{FieldType, Table},
    wire::FieldError,
};
use flower_engine::validate_row;
use serde_json::{Map, Value};

/// The first reason why a field of this type cannot hold `value`.
pub(super) fn mismatch(ty: &FieldType, value: &Value) -> Option<FieldError> {
    if flower_engine::fits(ty, value) {
        return None;
    }
    // The value may fit after a conversion, such as that of a time.
    let table = Table {
        fields: vec![(String::new(), ty.clone())],
        ..Table::default()
    };
    let mut row = Map::from_iter([(String::new(), value.clone())]);
    let mut error = validate_row(&table, &mut row).err()?.into_iter().next()?;
    // Make the pointer relative to the unnamed field.
    error.pointer = error
        .pointer
        .strip_prefix('/')
        .unwrap_or_default()
        .to_owned();
    Some(error)
}

pub(super) fn fits(ty: &FieldType, value: &Value) -> bool {
    mismatch(ty, value).is_none()
}

/// Whether a field of this type may be left out.
pub(super) fn is_optional(ty: &FieldType) -> bool {
    matches!(ty, FieldType::Optional { .. } | FieldType::Default { .. })
}
