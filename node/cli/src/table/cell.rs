//! The spelling of values in an exported CSV file. The import reverses it exactly.

use std::borrow::Cow;

use flower_api::{manifest::FieldType, plain};
use serde_json::Value;

use super::types::is_optional;

/// Spreadsheets evaluate a cell that starts with one of these.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// Whether text needs a leading apostrophe. Text that only looks escaped needs one too, and so
/// does empty text, to tell it from an absent value.
fn needs_escape(text: &str) -> bool {
    let text = text.trim_start_matches('\'');
    let invisible = |c: char| c.is_whitespace() || c.is_control();
    text.is_empty()
        || text.starts_with(['\t', '\r', '\n'])
        || text
            .trim_start_matches(invisible)
            .starts_with(FORMULA_STARTS)
}

fn escape(text: &str) -> String {
    match needs_escape(text) {
        true => format!("'{text}"),
        false => text.to_owned(),
    }
}

/// Removes the apostrophe that an export adds.
pub(super) fn unescape(text: &str) -> &str {
    let escaped = text.strip_prefix('\'').filter(|rest| needs_escape(rest));
    escaped.unwrap_or(text)
}

/// A time in ISO 8601, if its year has four digits.
pub(super) fn iso_time(value: &Value) -> Option<String> {
    let time = jiff::Timestamp::from_millisecond(value.as_i64()?).ok()?;
    let text = format!("{time:.3}");
    (!text.starts_with(['-', '0'])).then_some(text)
}

/// The content of the cell for a field's value.
pub(super) fn format(ty: &FieldType, value: Option<&Value>) -> String {
    let Some(value) = value else {
        return String::new();
    };
    match (ty.required(), value) {
        (FieldType::Json, _) => value.to_string(),
        // The import reads a union as JSON first, so the text "5" must keep its quotes.
        (FieldType::Union { .. }, Value::String(text)) if plain::value(text).is_ok() => {
            value.to_string()
        }
        (FieldType::Text { .. }, Value::String(text)) if text.is_empty() && !is_optional(ty) => {
            String::new()
        }
        (_, Value::String(text)) => escape(text),
        (FieldType::Time, _) => iso_time(value).unwrap_or_else(|| value.to_string()),
        _ => value.to_string(),
    }
}

/// Quotes a cell if it contains any common separator, or has spaces that an import would trim.
pub(super) fn quote(cell: &str) -> Cow<'_, str> {
    match cell.contains([',', ';', '\t', '|', '"', '\r', '\n']) || cell.trim() != cell {
        true => format!("\"{}\"", cell.replace('"', "\"\"")).into(),
        false => cell.into(),
    }
}
