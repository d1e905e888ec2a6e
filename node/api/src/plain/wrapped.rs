//! Parses JSON that contains stored values, exactly as [`plain`] does.
//!
//! A row may be nested as deeply as that parser allows, so whatever wraps one needs more levels.

use serde::{Deserialize, Deserializer, de::Error};
use serde_json::{Value, value::RawValue};

use crate::plain;

/// The levels that a result may add around a row.
const RESULT_LEVELS: u8 = 64;
/// Those of `{"writes":[{"row":…}]}`.
const WRITE_LEVELS: u8 = 3;

/// Parses a result or a response.
///
/// # Errors
/// When the text is not JSON, or nested deeper than 191 levels.
pub fn value(json: &str) -> serde_json::Result<Value> {
    plain::wrapped(json, usize::MAX, RESULT_LEVELS)
}

/// Like [`plain::arguments`], but a table import and the console can write any row back.
///
/// # Errors
/// As [`plain::arguments`].
pub fn arguments(function: &str, json: &str) -> serde_json::Result<Value> {
    plain::arguments(json).or_else(|error| match function {
        "__tables.write" => plain::wrapped(json, plain::max_values(json), WRITE_LEVELS),
        _ => Err(error),
    })
}

/// Like [`plain::field`], however deep in its document the field is.
///
/// # Errors
/// Those of the deserializer, and as [`plain::value`].
pub fn field<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    let json = Option::<Box<RawValue>>::deserialize(from)?;
    let value = json.map(|json| plain::value(json.get()));
    value.transpose().map_err(D::Error::custom)
}
