//! A fast JSON encoder for small, plain data, which is nearly everything that leaves a handler.
//! It runs no JavaScript, and leaves all other values to the checks in `json.js`.

use std::{io::Write, mem::MaybeUninit, ptr};

use rquickjs::{Ctx, Error, Function, Object, Value, atom::PredefinedAtom, qjs};

/// The limits of the encoder: values, nesting depth and output size.
const MAX_VALUES: usize = 128;
const MAX_DEPTH: usize = 8;
const MAX_BYTES: usize = 8 << 10;
/// Up to this magnitude, JavaScript prints a whole number as its exact digits.
const MAX_INTEGER: f64 = (1u64 << 53) as f64;

/// `encodePlain(value)`: the result of `JSON.stringify`, or `undefined` if this path does not apply.
pub(super) fn encoder<'js>(ctx: &Ctx<'js>) -> Result<Function<'js>, Error> {
    let plain = kind(&Object::new(ctx.clone())?);
    Function::new(ctx.clone(), move |value: Value<'js>| {
        let mut encoder = Encoder {
            plain,
            values: 0,
            out: Vec::with_capacity(256),
        };
        if encoder.value(&value, 0).is_none() {
            // A failed allocation has already stopped the call through the meter.
            value.ctx().catch();
            return None;
        }
        String::from_utf8(encoder.out).ok()
    })
}

/// An object's class and the address of its prototype.
type Kind = (qjs::JSClassID, Option<usize>);

fn class(object: &Object<'_>) -> qjs::JSClassID {
    // SAFETY: the object is live.
    unsafe { qjs::JS_GetClassID(object.as_raw()) }
}

/// Must not be called on a proxy, whose trap would run.
fn kind(object: &Object<'_>) -> Kind {
    // SAFETY: the prototype is a live object, and its address is only compared.
    let address =
        |prototype: Object<'_>| unsafe { qjs::JS_VALUE_GET_PTR(prototype.as_raw()) as usize };
    (class(object), object.get_prototype().map(address))
}

struct Encoder {
    plain: Kind,
    values: usize,
    out: Vec<u8>,
}

impl Encoder {
    fn value(&mut self, value: &Value<'_>, depth: usize) -> Option<()> {
        self.values += 1;
        if self.values > MAX_VALUES || depth > MAX_DEPTH {
            None
        } else if let Some(number) = value.as_number() {
            let whole =
                (number.fract() == 0.0 && number.abs() <= MAX_INTEGER).then_some(number as i64)?;
            serde_json::to_writer(&mut self.out, &whole).ok()
        } else if value.is_string() {
            self.string(value)
        } else if value.is_null() || value.is_bool() {
            serde_json::to_writer(&mut self.out, &value.as_bool()).ok()
        } else if class(value.as_object()?) == self.plain.0
            && kind(value.as_object()?) == self.plain
        {
            self.object(value, depth)
        } else {
            self.array(value.as_array()?, depth)
        }
    }

    /// Fails for an unpaired surrogate.
    fn string(&mut self, value: &Value<'_>) -> Option<()> {
        let text = value.as_string()?.clone();
        (self.out.len() + length(value)? <= MAX_BYTES).then_some(())?;
        let text = text.to_cstring().ok()?;
        // SAFETY: the C string has this many bytes and outlives the slice.
        let bytes = unsafe { std::slice::from_raw_parts(text.as_ptr().cast(), text.len()) };
        serde_json::to_writer(&mut self.out, str::from_utf8(bytes).ok()?).ok()
    }

    fn array(&mut self, array: &Object<'_>, depth: usize) -> Option<()> {
        let length = length(array).filter(|length| *length < MAX_VALUES)?;
        (!array.contains_key(PredefinedAtom::ToJSON).ok()?).then_some(())?;
        self.out.push(b'[');
        for index in 0..length as u32 {
            // SAFETY: the context is live, and the atom of a small integer needs no freeing.
            let atom = unsafe { qjs::JS_NewAtomUInt32(array.ctx().as_raw().as_ptr(), index) };
            self.value(&data_property(array, atom)?, depth + 1)?;
            self.out.push(b',');
        }
        self.close(b"]")
    }

    fn object(&mut self, object: &Value<'_>, depth: usize) -> Option<()> {
        let ctx = object.ctx().as_raw().as_ptr();
        let (mut names, mut count) = (ptr::null_mut(), 0);
        // SAFETY: the object is live, and both outputs are valid for writes.
        if unsafe {
            qjs::JS_GetOwnPropertyNames(
                ctx,
                &mut names,
                &mut count,
                object.as_raw(),
                qjs::JS_GPN_STRING_MASK as _,
            )
        } < 0
        {
            return None;
        }
        self.out.push(b'{');
        let written = (0..count as usize).try_for_each(|at| {
            // SAFETY: `names` has `count` live atoms, and `JS_AtomToString` returns an owned value.
            let (atom, name) = unsafe {
                let atom = (*names.add(at)).atom;
                (
                    atom,
                    Value::from_raw(object.ctx().clone(), qjs::JS_AtomToString(ctx, atom)),
                )
            };
            self.string(&name)?;
            self.out.push(b':');
            self.value(&data_property(object, atom)?, depth + 1)?;
            self.out.write_all(b",").ok()
        });
        // SAFETY: the table came from `JS_GetOwnPropertyNames` and is not used again.
        unsafe { qjs::JS_FreePropertyEnum(ctx, names, count) };
        written.and_then(|()| self.close(b"}"))
    }

    fn close(&mut self, bracket: &[u8]) -> Option<()> {
        self.out.pop_if(|last| *last == b',');
        self.out.write_all(bracket).ok()
    }
}

/// The length of a string or an array.
fn length(value: &Value<'_>) -> Option<usize> {
    let mut length = 0;
    // SAFETY: the value is live, and `length` is valid for writes.
    let status =
        unsafe { qjs::JS_GetLength(value.ctx().as_raw().as_ptr(), value.as_raw(), &mut length) };
    (status == 0).then_some(length as usize)
}

/// The value of an own, enumerable property. Getters are not called; they yield `undefined`.
fn data_property<'js>(object: &Value<'js>, atom: qjs::JSAtom) -> Option<Value<'js>> {
    let (ctx, mut found) = (object.ctx(), MaybeUninit::uninit());
    // SAFETY: a result of 1 means that the descriptor is initialized and owns its three values.
    unsafe {
        let exists = qjs::JS_GetOwnProperty(
            ctx.as_raw().as_ptr(),
            found.as_mut_ptr(),
            object.as_raw(),
            atom,
        ) == 1;
        let found = exists.then(|| found.assume_init())?;
        let [value, ..] =
            [found.value, found.getter, found.setter].map(|raw| Value::from_raw(ctx.clone(), raw));
        (found.flags & qjs::JS_PROP_ENUMERABLE as i32 != 0).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use rquickjs::{Context, Runtime};

    fn check(values: &str, condition: &str) {
        Context::full(&Runtime::new().unwrap())
            .unwrap()
            .with(|ctx| {
                ctx.globals()
                    .set("encode", super::encoder(&ctx).unwrap())
                    .unwrap();
                let script = format!("let calls = 0; [{values}].findIndex((v) => !({condition}))");
                assert_eq!(ctx.eval::<i32, _>(script).unwrap(), -1);
            });
    }

    #[test]
    fn plain_data_encodes_exactly_like_stringify() {
        let values = r#"0, -0, 2 ** 53, -7, true, null, "", "é😀\u2028,", [], {}, [[], {}, ","],
            String.fromCharCode(...Array(256).keys()), { b: 1, 2: [null], a: { '"': false }, 1: 0, toJSON: 1 }"#;
        check(values, "encode(v) === JSON.stringify(v)");
    }

    #[test]
    fn everything_else_is_declined_without_side_effects() {
        let values = r#"0.5, NaN, Infinity, 1e21, 1n, "\ud800", [, 1], { a: undefined }, new Date(0), new Map(),
            new (class {})(), () => {}, { get a() { return calls++; } }, Object.assign([], { toJSON: () => calls++ }),
            Object.defineProperty({}, "a", { value: 1 }), Object.setPrototypeOf(new Number(1), Object.prototype),
            new Proxy({}, { getPrototypeOf: () => (calls++, null) }), new Proxy([], {}),
            ((a) => (a.a = a))({}), Array(2 ** 32 - 1), "x".repeat(9000)"#;
        check(values, "encode(v) === undefined && calls === 0");
    }
}
