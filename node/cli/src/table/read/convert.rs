//! Converts cells and JSON values to declared types.

use flower_api::{manifest::FieldType, plain};
use serde_json::{Number, Value};

use super::{
    Options,
    ambiguities::Ambiguities,
    number,
    options::{DateOrder, Decimal},
    references::{References, id_text},
    shown, time,
};
use crate::table::{
    cell::unescape,
    types::{fits, is_optional, mismatch},
};

const MAX_SAFE_INTEGER: f64 = 9_007_199_254_740_991.0;
const TRUE: [&str; 9] = [
    "true",
    "yes",
    "y",
    "t",
    "1",
    "on",
    "wahr",
    "vrai",
    "verdadero",
];
const FALSE: [&str; 9] = [
    "false", "no", "n", "f", "0", "off", "falsch", "faux", "falso",
];

/// Evidence for one convention, from the unambiguous values of a file.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Convention<T> {
    #[default]
    Nothing,
    Only(T),
    Mixed,
}

impl<T: Copy + PartialEq> Convention<T> {
    pub fn add(&mut self, value: T) {
        *self = match *self {
            Self::Nothing => Self::Only(value),
            Self::Only(seen) if seen == value => *self,
            _ => Self::Mixed,
        };
    }
}

/// The conventions of a file.
#[derive(Clone, Copy, Default)]
pub(super) struct Evidence {
    pub decimal: Convention<Decimal>,
    pub date_order: Convention<DateOrder>,
    pub assumed_utc: bool,
    pub assumed_century: bool,
}

impl Evidence {
    pub fn notes(self) -> impl Iterator<Item = String> {
        let utc = "read times without an offset as UTC; --time-zone chooses another zone";
        let century = "read two-digit years as 1969 to 2068";
        let notes = [
            self.assumed_utc.then_some(utc),
            self.assumed_century.then_some(century),
        ];
        notes.into_iter().flatten().map(str::to_owned)
    }
}

pub(super) struct Converter<'a> {
    pub options: &'a Options,
    references: &'a References,
    /// Absent for JSON.
    pub delimiter: Option<u8>,
    /// From an earlier pass over the whole file.
    pub known: Evidence,
    /// From the values converted so far.
    pub found: Evidence,
    pub ambiguities: Ambiguities,
}

impl<'a> Converter<'a> {
    pub fn new(
        options: &'a Options,
        references: &'a References,
        delimiter: Option<u8>,
        known: Evidence,
    ) -> Self {
        Self {
            options,
            references,
            delimiter,
            known,
            found: Evidence::default(),
            ambiguities: Ambiguities::default(),
        }
    }

    /// The checked value of a CSV cell; `None` if the field is absent.
    pub fn cell(&mut self, ty: &FieldType, text: &str) -> Result<Option<Value>, String> {
        let value = match ty.required() {
            // PostgreSQL tells an empty text from none, and adds no apostrophes.
            FieldType::Text { .. } if self.options.is_postgres() && !self.is_null(text) => {
                Some(text.into())
            }
            FieldType::Text { .. } | FieldType::Union { .. } | FieldType::OneOf { .. }
                if text.is_empty() || self.is_null(text) =>
            {
                let empty = Value::from("");
                (!is_optional(ty) && fits(ty, &empty)).then_some(empty)
            }
            FieldType::Text { .. } => Some(unescape(text).into()),
            FieldType::Union { members } => Some(self.union_cell(ty, members, text)),
            ty @ FieldType::OneOf { .. } => Some(self.parse(ty, unescape(text))?),
            _ if text.trim().is_empty() || self.is_null(text) => None,
            FieldType::Json => Some(json_or_text(text)?),
            ty => Some(self.parse(ty, text)?),
        };
        checked(ty, value)
    }

    /// The checked value of a JSON member; `None` if the field is absent.
    pub fn member(
        &mut self,
        ty: &FieldType,
        value: Option<Value>,
    ) -> Result<Option<Value>, String> {
        let value = value.map(|value| self.coerce(ty, value)).transpose()?;
        checked(ty, value)
    }

    fn is_null(&self, text: &str) -> bool {
        self.options.null.iter().any(|null| null == text.trim())
    }

    /// Tries JSON, then plain text, then the spellings of each member.
    fn union_cell(&mut self, ty: &FieldType, members: &[FieldType], text: &str) -> Value {
        let json = plain::value(text).ok();
        json.filter(|value| fits(ty, value))
            .unwrap_or_else(|| self.union(ty, members, unescape(text).into()))
    }

    fn union(&mut self, ty: &FieldType, members: &[FieldType], value: Value) -> Value {
        if fits(ty, &value) {
            return value;
        }
        let converted = members.iter().find_map(|member| {
            let converted = self.coerce(member, value.clone()).ok();
            converted.filter(|value| fits(member, value))
        });
        converted.unwrap_or(value)
    }

    /// Converts a JSON value at any depth. Whatever does not convert is left for the checker.
    fn coerce(&mut self, ty: &FieldType, value: Value) -> Result<Value, String> {
        Ok(match (ty.required(), value) {
            (_, Value::String(text)) if is_optional(ty) && self.is_null(&text) => Value::Null,
            (FieldType::Union { members }, value) => self.union(ty, members, value),
            (FieldType::Json, value) | (FieldType::Text { .. }, value @ Value::String(_)) => value,
            (inner, Value::String(text)) => match text.trim() {
                "" if is_optional(ty) && !fits(inner, &text.as_str().into()) => Value::Null,
                _ => self.parse(inner, &text)?,
            },
            (FieldType::Text { .. }, Value::Number(n)) if !n.is_f64() => n.to_string().into(),
            (ty @ FieldType::Id { .. }, Value::Number(n)) => self.parse(ty, &id_text(&n))?,
            (ty @ FieldType::Bool, Value::Number(n)) => self.parse(ty, &n.to_string())?,
            (FieldType::Time, Value::Number(n)) if self.options.time_unit.is_some() => {
                time::from_number(self, n.as_f64().unwrap_or_default())?.into()
            }
            (FieldType::Time, Value::Number(n)) => {
                self.ambiguities.time(n.as_f64().unwrap_or_default());
                n.into()
            }
            (FieldType::List { item, .. }, Value::Array(items)) => {
                let items = items.into_iter().map(|value| self.coerce(item, value));
                Value::Array(items.collect::<Result<_, _>>()?)
            }
            (FieldType::Record { fields }, Value::Object(mut object)) => {
                for (name, ty) in fields {
                    if let Some(value) = object.get_mut(name) {
                        *value = self.coerce(ty, value.take())?;
                    }
                }
                Value::Object(object)
            }
            (_, value) => value,
        })
    }

    /// Reads text as a type other than text.
    fn parse(&mut self, ty: &FieldType, original: &str) -> Result<Value, String> {
        let text = original.trim();
        let is_any = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
        let value = match ty {
            FieldType::Int { .. } => number::parse(self, text, true).map(Value::Number),
            FieldType::Number => number::parse(self, text, false).map(Value::Number),
            FieldType::Time => time::parse(self, text).map(Value::from),
            FieldType::Bool if is_any(&TRUE) => Ok(true.into()),
            FieldType::Bool if is_any(&FALSE) => Ok(false.into()),
            FieldType::Bool => Err("is not true or false".to_owned()),
            FieldType::Id { table } => self.references.translate(table, text),
            FieldType::OneOf { values } => Ok(choice(values, original).into()),
            FieldType::List { .. } | FieldType::Record { .. } => {
                return match plain::value(text) {
                    Ok(value @ (Value::Array(_) | Value::Object(_))) => self.coerce(ty, value),
                    _ => Err(format!("{} is not a JSON array or object", shown(text))),
                };
            }
            _ => Ok(text.into()),
        };
        value.map_err(|why| {
            let placeholder = !text.contains(char::is_numeric) && !text.is_empty();
            match placeholder {
                true => format!(
                    "{0} {why}; if it means no value, pass --null {0}",
                    shown(text)
                ),
                false => format!("{} {why}", shown(text)),
            }
        })
    }
}

/// The declared spelling of a choice, if only one matches without case and surrounding spaces.
fn choice<'a>(values: &'a [String], text: &'a str) -> &'a str {
    let folded = text.trim().to_lowercase();
    let mut similar = values.iter().filter(|value| value.to_lowercase() == folded);
    match (similar.next(), similar.next()) {
        (Some(value), None) if !values.iter().any(|value| value == text) => value,
        _ => text,
    }
}

/// A cell of a `t.json()` field. Plain words are a string, but broken JSON is an error.
fn json_or_text(text: &str) -> Result<Value, String> {
    match plain::value(text) {
        Ok(value) => Ok(value),
        Err(_) if text.trim_start().starts_with(['{', '[', '"']) => Err(format!(
            "{} is not valid JSON; correct it, or write it as a JSON string",
            shown(text)
        )),
        Err(_) => Ok(unescape(text).into()),
    }
}

fn checked(ty: &FieldType, value: Option<Value>) -> Result<Option<Value>, String> {
    let mut value = match value {
        None | Some(Value::Null) if is_optional(ty) => return Ok(None),
        Some(value) if !value.is_null() || fits(ty, &value) => value,
        _ => return Err("a value is required".to_owned()),
    };
    normalize(&mut value)?;
    match mismatch(ty, &value) {
        None => Ok(Some(value)),
        Some(error) if error.pointer.is_empty() => {
            let text = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            Err(format!("{} {}", shown(&text), error.detail))
        }
        Some(error) => Err(format!("{} {}", shown(&error.pointer), error.detail)),
    }
}

/// Gives each number one spelling, and rejects integers that JavaScript would round.
fn normalize(value: &mut Value) -> Result<(), String> {
    match value {
        Value::Array(items) => return items.iter_mut().try_for_each(normalize),
        Value::Object(object) => return object.values_mut().try_for_each(normalize),
        Value::Number(number) => {
            let float = number.as_f64().unwrap_or_default();
            if float.abs() <= MAX_SAFE_INTEGER {
                if float.fract() == 0.0 {
                    *number = Number::from(float as i64);
                }
            } else if number.is_f64() || float.to_string() == number.to_string() {
                *value = float.into();
            } else {
                return Err(format!(
                    "{number} is too large to store exactly; store it as text"
                ));
            }
        }
        _ => {}
    }
    Ok(())
}
