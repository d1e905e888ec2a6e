//! Parses untrusted JSON exactly as written.
//!
//! If any crate in a build enables serde_json's `raw_value` feature, serde_json replaces an object
//! that has a certain field name with the JSON in that field's string. A script could then receive
//! a different value from the one that was validated. All JSON from clients and applications must
//! therefore be parsed here.

pub mod wrapped;

use std::{cell::Cell, fmt};

use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor},
};
use serde_json::{Map, Value, value::RawValue};

use crate::limits::ARGS_VALUES;

/// Parses any JSON value.
///
/// # Errors
/// When the text is not JSON, or nested deeper than 127 levels.
pub fn value(json: &str) -> serde_json::Result<Value> {
    value_within(json, usize::MAX)
}

/// Like [`value`], with a limit on the number of values, including nested ones. A value can take a
/// hundred times its text in memory.
///
/// # Errors
/// As [`value`], and when there are more.
pub fn value_within(json: &str, most: usize) -> serde_json::Result<Value> {
    read(json, Any::new(&ValueBudget::new(most)))
}

/// Like [`value_within`], but the outer `levels` do not count towards the limit on nesting.
pub(crate) fn wrapped(json: &str, most: usize, levels: u8) -> serde_json::Result<Value> {
    let budget = &ValueBudget::new(most);
    let restart_in = Some(levels);
    read(json, Any { budget, restart_in })
}

/// Parses a call's arguments. They may have [`ARGS_VALUES`] values, or more if the text is long
/// enough.
///
/// # Errors
/// As [`value_within`].
pub fn arguments(json: &str) -> serde_json::Result<Value> {
    value_within(json, max_values(json))
}

pub(crate) fn max_values(arguments: &str) -> usize {
    ARGS_VALUES.max(arguments.len() / 6)
}

/// Parses an object.
///
/// # Errors
/// As [`value`], and for anything else.
pub fn object(json: &str) -> serde_json::Result<Map<String, Value>> {
    read(json, Fields(Any::new(&ValueBudget::new(usize::MAX))))
}

/// Deserializes an optional field of any type, for `#[serde(default, deserialize_with = …)]`.
///
/// # Errors
/// Those of the deserializer.
pub fn field<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    struct SingleValue(Value);
    impl<'de> Deserialize<'de> for SingleValue {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            Any::new(&ValueBudget::new(usize::MAX))
                .deserialize(from)
                .map(Self)
        }
    }
    Ok(Option::<SingleValue>::deserialize(from)?.map(|one| one.0))
}

fn read<'de, S: DeserializeSeed<'de>>(json: &'de str, seed: S) -> serde_json::Result<S::Value> {
    let mut from = serde_json::Deserializer::from_str(json);
    let read = seed.deserialize(&mut from)?;
    from.end()?;
    Ok(read)
}

/// The remaining number of values allowed.
struct ValueBudget {
    most: usize,
    left: Cell<usize>,
}

impl ValueBudget {
    fn new(most: usize) -> Self {
        let left = Cell::new(most);
        Self { most, left }
    }

    fn take<E: Error>(&self) -> Result<(), E> {
        let left = self.left.get().checked_sub(1);
        self.left.set(left.ok_or_else(|| {
            let most = self.most;
            E::custom(format_args!("it contains more than {most} values"))
        })?);
        Ok(())
    }
}

#[derive(Clone, Copy)]
struct Any<'a> {
    budget: &'a ValueBudget,
    /// The levels after which a new parser takes over, which counts its depth from zero.
    restart_in: Option<u8>,
}

impl<'a> Any<'a> {
    fn new(budget: &'a ValueBudget) -> Self {
        let restart_in = None;
        Self { budget, restart_in }
    }
}

impl<'de> DeserializeSeed<'de> for Any<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        if self.restart_in == Some(0) {
            let json = <&RawValue>::deserialize(from)?;
            return read(json.get(), Any::new(self.budget)).map_err(D::Error::custom);
        }
        self.budget.take()?;
        let restart_in = self.restart_in.map(|levels| levels - 1);
        from.deserialize_any(Self { restart_in, ..self })
    }
}

impl<'de> Visitor<'de> for Any<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any valid JSON value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_string<E>(self, value: String) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut all = Vec::new();
        while let Some(item) = items.next_element_seed(self)? {
            all.push(item);
        }
        Ok(Value::Array(all))
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<Value, A::Error> {
        Fields(self).visit_map(fields).map(Value::Object)
    }
}

struct Fields<'a>(Any<'a>);

impl<'de> DeserializeSeed<'de> for Fields<'_> {
    type Value = Map<String, Value>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Self::Value, D::Error> {
        from.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Fields<'_> {
    type Value = Map<String, Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let mut all = Map::new();
        while let Some(name) = fields.next_key()? {
            all.insert(name, fields.next_value_seed(self.0)?);
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn serde_jsons_private_field_name_is_not_special() {
        for name in ["RawValue", "Number"] {
            let text = format!(r#"{{"a":{{"$serde_json::private::{name}":"5"}}}}"#);
            assert_eq!(value(&text).unwrap().to_string(), text);
            assert_eq!(
                object(&text).unwrap()["a"].to_string(),
                text[5..text.len() - 1]
            );
            let named = format!(r#"{{"$serde_json::private::{name}":"5"}}"#);
            assert_eq!(value(&named).unwrap().to_string(), named);
        }
    }

    #[test]
    fn all_forms_are_read_as_serde_json_reads_them() {
        for text in [
            "null",
            "true",
            "-1",
            "18446744073709551615",
            "0.1",
            "1e300",
            "-0.0",
            r#""é\n""#,
            r#"[1,[],{}]"#,
            r#"{"b":1,"a":{"c":null},"b":2}"#,
        ] {
            let known: Value = serde_json::from_str(text).unwrap();
            assert_eq!(value(text).unwrap().to_string(), known.to_string());
        }
        for text in [
            "",
            "1 2",
            "{",
            "[1,]",
            "1e999",
            r#""\ud800""#,
            &"[".repeat(200),
        ] {
            assert!(value(text).is_err(), "{text}");
        }
        assert!(object("[]").unwrap_err().to_string().contains("an object"));
    }

    #[test]
    fn too_many_values_are_refused() {
        assert!(value_within("[1,{\"a\":2}]", 4).is_ok());
        let error = value_within("[1,{\"a\":2}]", 3).unwrap_err().to_string();
        assert!(error.contains("more than 3 values"), "{error}");
    }

    #[test]
    fn a_field_may_be_absent_or_null() {
        #[derive(Deserialize)]
        struct Holder {
            #[serde(default, deserialize_with = "field")]
            data: Option<Value>,
        }
        let data = |text: &str| serde_json::from_str::<Holder>(text).unwrap().data;
        assert_eq!(data("{}"), None);
        assert_eq!(data(r#"{"data":null}"#), None);
        assert_eq!(data(r#"{"data":[1]}"#), Some(json!([1])));
        let odd = r#"{"$serde_json::private::RawValue":"5"}"#;
        assert_eq!(
            data(&format!(r#"{{"data":{odd}}}"#)).unwrap().to_string(),
            odd
        );
    }
}
