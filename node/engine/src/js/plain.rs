//! A fast JSON encoder for plain data, which is nearly everything that leaves a handler.
//! It runs no JavaScript, and leaves all other values to the checks in `json.js`.

use std::{ffi::c_char, mem::MaybeUninit, ptr, rc::Rc};

use rquickjs::{Ctx, Error, Exception, Function, IntoJs, Object, Value, atom::PredefinedAtom, qjs};

use super::meter::Meter;

/// Each value beyond these costs a step of gas.
const FREE_VALUES: u64 = 128;
/// Deeper values are encoded in JavaScript, which checks the stack.
const MAX_DEPTH: usize = 16;
/// Longer texts are encoded in JavaScript, where they count toward the heap limit as they grow.
const MAX_BYTES: usize = 1 << 20;
/// Up to this magnitude, JavaScript prints a whole number as its exact digits.
const MAX_INTEGER: f64 = (1u64 << 53) as f64;

/// `encodePlain(value)`: the result of `JSON.stringify`, or `undefined` if this path does not apply.
pub(super) fn encoder<'js>(ctx: &Ctx<'js>, meter: &Rc<Meter>) -> Result<Function<'js>, Error> {
    let meter = Rc::clone(meter);
    let sample = Object::new(ctx.clone())?;
    // SAFETY: the context and the object are live, and the object is no proxy.
    let plain = unsafe { kind(ctx.as_raw().as_ptr(), sample.as_raw()) };
    Function::new(ctx.clone(), move |value: Value<'js>| {
        let ctx = value.ctx();
        let mut encoder = Encoder {
            ctx: ctx.as_raw().as_ptr(),
            plain,
            values: 0,
            out: Vec::with_capacity(256),
        };
        // SAFETY: the value is live, and belongs to the encoder's context.
        if unsafe { encoder.value(value.as_raw(), 0) }.is_none() {
            // A failed allocation has already stopped the call through the meter.
            ctx.catch();
            return Ok(Value::new_undefined(ctx.clone()));
        }
        if encoder.values > FREE_VALUES && meter.spend(encoder.values - FREE_VALUES) {
            return Err(Exception::throw_internal(ctx, "interrupted"));
        }
        // An unpaired surrogate is not valid UTF-8.
        str::from_utf8(&encoder.out).ok().into_js(ctx)
    })
}

/// An object's class and the address of its prototype.
type Kind = (qjs::JSClassID, Option<usize>);

/// # Safety
/// `object` is a live object of `ctx`. It must not be a proxy, whose trap would run.
unsafe fn kind(ctx: *mut qjs::JSContext, object: qjs::JSValue) -> Kind {
    // SAFETY: the prototype is an owned value, and its address is only compared.
    unsafe {
        let prototype = qjs::JS_GetPrototype(ctx, object);
        let address = qjs::JS_IsObject(prototype).then(|| qjs::JS_VALUE_GET_PTR(prototype).addr());
        qjs::JS_FreeValue(ctx, prototype);
        (qjs::JS_GetClassID(object), address)
    }
}

/// Works on raw values, because the reference counting of the safe wrappers doubles the cost.
/// Every `unsafe` method requires its value or atom to be live in `ctx`, and only borrows it.
struct Encoder {
    ctx: *mut qjs::JSContext,
    plain: Kind,
    values: u64,
    out: Vec<u8>,
}

impl Encoder {
    unsafe fn value(&mut self, value: qjs::JSValue, depth: usize) -> Option<()> {
        self.values += 1;
        if self.out.len() > MAX_BYTES || depth > MAX_DEPTH {
            return None;
        }
        // SAFETY: the value is live, and each accessor matches the type that was just checked.
        unsafe {
            if qjs::JS_IsInt(value) {
                serde_json::to_writer(&mut self.out, &qjs::JS_VALUE_GET_INT(value)).ok()
            } else if qjs::JS_IsNumber(value) {
                let number = qjs::JS_VALUE_GET_FLOAT64(value);
                if number.fract() == 0.0 && number.abs() <= MAX_INTEGER {
                    return serde_json::to_writer(&mut self.out, &(number as i64)).ok();
                }
                number.is_finite().then_some(())?;
                let mut length = 0;
                let text = qjs::JS_ToCStringLen2(self.ctx, &mut length, value, false);
                self.text(text, length as usize, |it, digits| {
                    it.out.extend_from_slice(digits);
                    Some(())
                })
            } else if qjs::JS_IsString(value) {
                let mut length = 0;
                let text = qjs::JS_ToCStringLen2(self.ctx, &mut length, value, false);
                self.text(text, length as usize, Self::quote)
            } else if qjs::JS_IsNull(value) || qjs::JS_IsBool(value) {
                let known = qjs::JS_IsBool(value).then(|| qjs::JS_VALUE_GET_BOOL(value));
                serde_json::to_writer(&mut self.out, &known).ok()
            } else if qjs::JS_IsArray(value) {
                self.array(value, depth)
            } else if qjs::JS_IsObject(value)
                && qjs::JS_GetClassID(value) == self.plain.0
                && kind(self.ctx, value) == self.plain
            {
                self.object(value, depth)
            } else {
                None
            }
        }
    }

    /// Writes and frees a C string of QuickJS, which is null if memory ran out.
    unsafe fn text(
        &mut self,
        text: *const c_char,
        length: usize,
        write: impl FnOnce(&mut Self, &[u8]) -> Option<()>,
    ) -> Option<()> {
        (!text.is_null()).then_some(())?;
        // SAFETY: the string has this many bytes, and is freed after their last use.
        unsafe {
            let written = write(self, std::slice::from_raw_parts(text.cast(), length));
            qjs::JS_FreeCString(self.ctx, text);
            written
        }
    }

    fn quote(&mut self, text: &[u8]) -> Option<()> {
        (self.out.len() + text.len() <= MAX_BYTES).then_some(())?;
        // Without an early exit, the compiler tests many bytes at once.
        let is_special = |byte: &u8| matches!(byte, ..b' ' | b'"' | b'\\');
        if text.iter().fold(false, |any, byte| any | is_special(byte)) {
            return serde_json::to_writer(&mut self.out, str::from_utf8(text).ok()?).ok();
        }
        self.out.push(b'"');
        self.out.extend_from_slice(text);
        self.out.push(b'"');
        Some(())
    }

    unsafe fn array(&mut self, array: qjs::JSValue, depth: usize) -> Option<()> {
        let (ctx, mut length) = (self.ctx, 0);
        // SAFETY: the array is live, and the atom of a small integer needs no freeing.
        unsafe {
            let short =
                qjs::JS_GetLength(ctx, array, &mut length) == 0 && length < MAX_BYTES as i64;
            let to_json = PredefinedAtom::ToJSON as qjs::JSAtom;
            (short && qjs::JS_HasProperty(ctx, array, to_json) == 0).then_some(())?;
            self.out.push(b'[');
            for index in 0..length as u32 {
                self.property(array, qjs::JS_NewAtomUInt32(ctx, index), depth)?;
            }
        }
        self.close(b']');
        Some(())
    }

    unsafe fn object(&mut self, object: qjs::JSValue, depth: usize) -> Option<()> {
        let (ctx, mut names, mut count) = (self.ctx, ptr::null_mut(), 0);
        let strings = qjs::JS_GPN_STRING_MASK as _;
        // SAFETY: the object is live. On success `names` has `count` live atoms until it is freed.
        unsafe {
            (qjs::JS_GetOwnPropertyNames(ctx, &mut names, &mut count, object, strings) >= 0)
                .then_some(())?;
            self.out.push(b'{');
            let written = (0..count as usize).try_for_each(|at| {
                let (atom, mut length) = ((*names.add(at)).atom, 0);
                let name = qjs::JS_AtomToCStringLen(ctx, &mut length, atom);
                self.text(name, length as usize, Self::quote)?;
                self.out.push(b':');
                self.property(object, atom, depth)
            });
            qjs::JS_FreePropertyEnum(ctx, names, count);
            written.map(|()| self.close(b'}'))
        }
    }

    /// Writes an own, enumerable property and a comma. Getters are not called; they yield `undefined`.
    unsafe fn property(
        &mut self,
        object: qjs::JSValue,
        atom: qjs::JSAtom,
        depth: usize,
    ) -> Option<()> {
        let mut found = MaybeUninit::uninit();
        // SAFETY: a result of 1 means that the descriptor is initialized and owns its three values.
        unsafe {
            let exists = qjs::JS_GetOwnProperty(self.ctx, found.as_mut_ptr(), object, atom) == 1;
            let found = exists.then(|| found.assume_init())?;
            let enumerable = found.flags & qjs::JS_PROP_ENUMERABLE as i32 != 0;
            let written = enumerable.then(|| self.value(found.value, depth + 1));
            for owned in [found.value, found.getter, found.setter] {
                if qjs::JS_VALUE_HAS_REF_COUNT(owned) {
                    qjs::JS_FreeValue(self.ctx, owned);
                }
            }
            written.flatten().map(|()| self.out.push(b','))
        }
    }

    fn close(&mut self, bracket: u8) {
        self.out.pop_if(|last| *last == b',');
        self.out.push(bracket);
    }
}

#[cfg(test)]
mod tests {
    use rquickjs::{Context, Runtime};

    use super::{Meter, Rc};

    fn check(values: &str, condition: &str) {
        let meter = Rc::new(Meter::new(&crate::Limits::default()));
        Context::full(&Runtime::new().unwrap())
            .unwrap()
            .with(|ctx| {
                ctx.globals()
                    .set("encode", super::encoder(&ctx, &meter).unwrap())
                    .unwrap();
                let script = format!("let calls = 0; [{values}].findIndex((v) => !({condition}))");
                assert_eq!(ctx.eval::<i32, _>(script).unwrap(), -1);
            });
    }

    #[test]
    fn plain_data_encodes_exactly_like_stringify() {
        let values = r#"0, -0, 2 ** 53, -7, true, null, "", "é😀\u2028,", [], {}, 0.5 + 0.5,
            0.1, -1.5e-7, 1e21, 2 ** 53 + 2, 5e-324, "x".repeat(90000), Array.from({ length: 5000 }, (_, n) => ({ n: n / 7 })),
            "a".repeat(600) + "é".repeat(600), { é: 1, "😀": 2 }, [[], {}, ","],
            String.fromCharCode(...Array(256).keys()), { b: 1, 2: [null], a: { '"': false }, 1: 0, toJSON: 1 }"#;
        check(values, "encode(v) === JSON.stringify(v)");
    }

    #[test]
    fn everything_else_is_declined_without_side_effects() {
        let values = r#"NaN, Infinity, 1n, "\ud800", "\n\udc00", { "\ud800": 1 }, Symbol(), [, 1], { a: undefined }, new Date(0), new Map(),
            new (class {})(), () => {}, { get a() { return calls++; } }, Object.assign([], { toJSON: () => calls++ }),
            Object.defineProperty({}, "a", { value: 1 }), Object.setPrototypeOf(new Number(1), Object.prototype),
            new Proxy({}, { getPrototypeOf: () => (calls++, null) }), new Proxy([], {}),
            ((a) => (a.a = a))({}), Object.assign([], { length: 2 ** 32 - 1 }), "x".repeat(2 ** 20 + 1),
            Array(900).fill(Array(900).fill(Array(900).fill(0)))"#;
        check(values, "encode(v) === undefined && calls === 0");
    }
}
