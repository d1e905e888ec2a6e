//! A fast decoder for small rows without nested values. It creates them frozen, which is several
//! times cheaper than `JSON.parse` followed by `Object.freeze`.

use std::fmt;

use rquickjs::{Ctx, Error, IntoJs, Object, Value, object::Property, qjs};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, Visitor};

/// Longer texts are parsed in JavaScript, which charges gas for them.
const MAX_BYTES: usize = 1_000;

/// A row's JSON, or an empty string for no row. JavaScript receives a frozen object, `null`, or
/// the text if this decoder does not apply.
pub(super) struct Row(pub String);

impl<'js> IntoJs<'js> for Row {
    fn into_js(self, ctx: &Ctx<'js>) -> Result<Value<'js>, Error> {
        let text = self.0;
        if text.is_empty() {
            return Ok(Value::new_null(ctx.clone()));
        }
        let flat = || !text.bytes().skip(1).any(|byte| matches!(byte, b'{' | b'['));
        if text.len() <= MAX_BYTES
            && flat()
            && let Ok(row) = serde_json::Deserializer::from_str(&text).deserialize_map(Decode(ctx))
        {
            return Ok(row);
        }
        // A failed allocation has already stopped the call through the meter.
        ctx.catch();
        text.into_js(ctx)
    }
}

#[derive(Clone, Copy)]
struct Decode<'a, 'js>(&'a Ctx<'js>);

impl<'de, 'js> DeserializeSeed<'de> for Decode<'_, 'js> {
    type Value = Value<'js>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Value<'js>, D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de, 'js> Visitor<'de> for Decode<'_, 'js> {
    type Value = Value<'js>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a flat row")
    }

    fn visit_unit<E>(self) -> Result<Value<'js>, E> {
        Ok(Value::new_null(self.0.clone()))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value<'js>, E> {
        Ok(Value::new_bool(self.0.clone(), value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value<'js>, E> {
        Ok(Value::new_number(self.0.clone(), value as f64))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value<'js>, E> {
        Ok(Value::new_number(self.0.clone(), value as f64))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value<'js>, E> {
        Ok(Value::new_float(self.0.clone(), value))
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<Value<'js>, E> {
        value.into_js(self.0).map_err(E::custom)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value<'js>, A::Error> {
        let row = Object::new(self.0.clone()).map_err(de::Error::custom)?;
        while let Some(name) = fields.next_key::<&str>()? {
            let value = Property::from(fields.next_value_seed(self)?).enumerable();
            row.prop(name, value).map_err(de::Error::custom)?;
        }
        // SAFETY: the context and the object are live. This cannot fail for a plain object.
        unsafe { qjs::JS_PreventExtensions(self.0.as_raw().as_ptr(), row.as_raw()) };
        Ok(row.into_value())
    }
}

#[cfg(test)]
mod tests {
    use rquickjs::{Context, Function, Runtime};

    use super::Row;

    fn check(texts: &[&str], condition: &str) {
        let context = Context::full(&Runtime::new().unwrap()).unwrap();
        context.with(|ctx| {
            let test: Function = ctx.eval(format!("(row, text) => {condition}")).unwrap();
            for text in texts {
                let passed: bool = test.call((Row(text.to_string()), *text)).unwrap();
                assert!(passed, "{text}");
            }
        });
    }

    #[test]
    fn flat_rows_decode_exactly_like_a_frozen_parse() {
        let texts = [
            "{}",
            r#"{"id":"a","b":null,"c":true,"2":"é😀\n\u0000","__proto__":1}"#,
            r#"{"a":-0.0,"b":0.1,"c":1e300,"d":-7,"e":4294967296,"f":18446744073709551615}"#,
        ];
        let same = "Object.isFrozen(row) && JSON.stringify(row) === JSON.stringify(JSON.parse(text)) \
            && Object.entries(JSON.parse(text)).every(([key, value]) => Object.is(row[key], value))";
        check(&texts, same);
        check(&[""], "row === null");
    }

    #[test]
    fn other_rows_stay_text() {
        let long = format!(r#"{{"a":"{}"}}"#, "x".repeat(1_000));
        let texts = [r#"{"a":[]}"#, r#"{"a":{}}"#, r#"{"a":"\ud800"}"#, &long];
        check(&texts, "row === text");
    }
}
