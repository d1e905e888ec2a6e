//! A fast decoder for JSON values. It creates them frozen, which is several times cheaper
//! than `JSON.parse` followed by `Object.freeze`.

use std::{fmt, rc::Rc};

use rquickjs::{
    Array, Ctx, Error, Exception, Function, IntoJs, Object, Value, object::Property, qjs,
};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::meter::Meter;

/// Longer texts cost gas, so they go through [`decoder`].
const FREE_BYTES: usize = 1_000;
/// Deeper values are parsed in JavaScript, which checks the stack.
const MAX_DEPTH: usize = 16;

/// A row's JSON, or an empty string for no row. JavaScript receives a frozen object, `null`, or
/// the text if this decoder does not apply.
pub(super) struct Row(pub String);

impl<'js> IntoJs<'js> for Row {
    fn into_js(self, ctx: &Ctx<'js>) -> Result<Value<'js>, Error> {
        match self.0.is_empty() {
            true => Ok(Value::new_null(ctx.clone())),
            false => frozen(ctx, &self.0).map_or_else(|| self.0.into_js(ctx), Ok),
        }
    }
}

/// The deeply frozen value of `json`, unless this decoder does not apply. It never returns a
/// string, so that callers can use strings for their fallback.
pub(super) fn frozen<'js>(ctx: &Ctx<'js>, json: &str) -> Option<Value<'js>> {
    (json.len() <= FREE_BYTES).then(|| decode(ctx, json))?
}

/// `decode(text)`: like [`frozen`] for any length, at a step of gas for each character of a long text.
pub(super) fn decoder<'js>(ctx: &Ctx<'js>, meter: &Rc<Meter>) -> Result<Function<'js>, Error> {
    let meter = Rc::clone(meter);
    Function::new(ctx.clone(), move |ctx: Ctx<'js>, json: String| {
        let value = decode(&ctx, &json);
        let is_charged = value.is_some() && json.len() > FREE_BYTES;
        if is_charged && meter.spend(json.chars().count() as u64) {
            return Err(Exception::throw_internal(&ctx, "interrupted"));
        }
        Ok(value)
    })
}

fn decode<'js>(ctx: &Ctx<'js>, json: &str) -> Option<Value<'js>> {
    if json.trim_ascii_start().starts_with('"') {
        return None;
    }
    let value = Decode { ctx, depth: 0 }.deserialize(&mut serde_json::Deserializer::from_str(json));
    // A failed allocation has already stopped the call through the meter.
    value.inspect_err(|_| drop(ctx.catch())).ok()
}

#[derive(Clone, Copy)]
struct Decode<'a, 'js> {
    ctx: &'a Ctx<'js>,
    depth: usize,
}

impl Decode<'_, '_> {
    fn nested<E: de::Error>(self) -> Result<Self, E> {
        let depth = self.depth + 1;
        match depth > MAX_DEPTH {
            true => Err(E::custom("too deep")),
            false => Ok(Self { depth, ..self }),
        }
    }
}

impl<'de, 'js> DeserializeSeed<'de> for Decode<'_, 'js> {
    type Value = Value<'js>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Value<'js>, D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de, 'js> Visitor<'de> for Decode<'_, 'js> {
    type Value = Value<'js>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value<'js>, E> {
        Ok(Value::new_null(self.ctx.clone()))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value<'js>, E> {
        Ok(Value::new_bool(self.ctx.clone(), value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value<'js>, E> {
        Ok(Value::new_number(self.ctx.clone(), value as f64))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value<'js>, E> {
        Ok(Value::new_number(self.ctx.clone(), value as f64))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value<'js>, E> {
        Ok(Value::new_float(self.ctx.clone(), value))
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<Value<'js>, E> {
        value.into_js(self.ctx).map_err(E::custom)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value<'js>, A::Error> {
        let nested = self.nested()?;
        let list = Array::new(self.ctx.clone()).map_err(de::Error::custom)?;
        let mut index = 0_u32;
        while let Some(item) = items.next_element_seed(nested)? {
            let item = Property::from(item).enumerable();
            list.as_object()
                .prop(index, item)
                .map_err(de::Error::custom)?;
            index += 1;
        }
        // SAFETY: the context and the array are live.
        match unsafe { qjs::JS_FreezeObject(self.ctx.as_raw().as_ptr(), list.as_raw()) } {
            ..0 => Err(de::Error::custom("out of memory")),
            _ => Ok(list.into_value()),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value<'js>, A::Error> {
        let (nested, ctx) = (self.nested()?, self.ctx.as_raw().as_ptr());
        let row = Object::new(self.ctx.clone()).map_err(de::Error::custom)?;
        while let Some(name) = fields.next_key::<&str>()? {
            let value = fields.next_value_seed(nested)?;
            // `JS_NewAtomLen` may mistake the bytes of other names for Latin-1.
            if !name.is_ascii() {
                let (name, value) = (
                    self.visit_str::<A::Error>(name)?,
                    Property::from(value).enumerable(),
                );
                row.prop(name, value).map_err(de::Error::custom)?;
                continue;
            }
            // SAFETY: all values are live. The definition consumes the duplicate, and the atom is
            // freed once.
            let defined = unsafe {
                let atom = qjs::JS_NewAtomLen(ctx, name.as_ptr().cast(), name.len() as _);
                let flags = qjs::JS_PROP_ENUMERABLE as _;
                let defined = atom != qjs::JS_ATOM_NULL && {
                    let value = qjs::JS_DupValue(ctx, value.as_raw());
                    qjs::JS_DefinePropertyValue(ctx, row.as_raw(), atom, value, flags) > 0
                };
                qjs::JS_FreeAtom(ctx, atom);
                defined
            };
            if !defined {
                return Err(de::Error::custom("a repeated name, or out of memory"));
            }
        }
        // SAFETY: the context and the object are live. This cannot fail for a plain object.
        unsafe { qjs::JS_PreventExtensions(ctx, row.as_raw()) };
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
    fn small_values_decode_exactly_like_a_frozen_parse() {
        let texts = [
            "{}",
            "-0",
            r#"{"id":"a","b":null,"c":true,"2":"é😀\n\u0000","__proto__":1,"Ã©":2,"é":3,"":4}"#,
            r#"{"a":-0.0,"b":0.1,"c":1e300,"d":-7,"e":4294967296,"f":18446744073709551615}"#,
            r#"{"a":[],"b":[1,"x",[null,{"c":{"length":2}}]],"4294967295":0,"01":1}"#,
        ];
        let same = "(function same(a, b) {
            if (typeof b !== 'object' || b === null) return Object.is(a, b);
            return Object.isFrozen(a) && Object.getPrototypeOf(a) === Object.getPrototypeOf(b)
                && JSON.stringify(a) === JSON.stringify(b) && Object.keys(b).every((key) => same(a[key], b[key]));
        })(row, JSON.parse(text))";
        check(&texts, same);
        check(&[""], "row === null");
    }

    #[test]
    fn other_values_stay_text() {
        let long = format!(r#"{{"a":"{}"}}"#, "x".repeat(1_000));
        let deep = format!("{}{}", "[".repeat(17), "]".repeat(17));
        let texts = [
            r#""a""#,
            r#"{"a":1,"a":2}"#,
            r#"{"a":"\ud800"}"#,
            &long,
            &deep,
        ];
        check(&texts, "row === text");
    }
}
