//! `String.prototype.localeCompare`, backed by ICU4X. The collation data is compiled in, so the
//! order does not depend on the host's locale.
//!
//! A sort calls it for every comparison, so it uses QuickJS's C interface, and reads strings in place.

mod collators;

use std::{
    ffi::{CString, c_int},
    rc::Rc,
    slice,
};

use rquickjs::{Ctx, Error, Function, Value, qjs};

use super::{meter::Meter, scripts::script};

/// Ordering a run of combining marks takes quadratic time.
const LONGEST_STRING: usize = 20_000;
const OPERATIONS_PER_BYTE: usize = 4;

/// The function that turns a locale and options into a key; see `collation.js`.
pub(super) fn key_function<'js>(ctx: &Ctx<'js>) -> Result<Function<'js>, Error> {
    script(ctx, "collation.js", include_str!("collation.js"))
}

/// The method `localeCompare`. In place of a locale, it also accepts a key.
///
/// # Safety
/// `meter` must stay alive as long as scripts run in `ctx`.
pub(super) unsafe fn method<'js>(ctx: &Ctx<'js>, meter: &Rc<Meter>) -> Result<Value<'js>, Error> {
    let key_function = key_function(ctx)?;
    // QuickJS ignores the contents of a value with this tag.
    let meter = qjs::JS_MKPTR(qjs::JS_TAG_UNDEFINED, Rc::as_ptr(meter).cast_mut().cast());
    let mut data = [key_function.as_raw(), meter];
    let raw = ctx.as_raw().as_ptr();
    let name = c"localeCompare".as_ptr();
    // SAFETY: the context is live, and the new function takes its own reference to `data`.
    let method = unsafe {
        let made = qjs::JS_NewCFunctionData2(raw, Some(call), name, 1, 0, 2, data.as_mut_ptr());
        Value::from_raw(ctx.clone(), made)
    };
    match method.is_exception() {
        true => Err(Error::Exception),
        false => Ok(method),
    }
}

/// The reasons that a comparison fails.
enum Failure {
    /// QuickJS has an exception already.
    Thrown,
    NoString,
    Range(String),
    Stopped,
}

/// A value's string as UTF-8. QuickJS copies it only if it is not ASCII.
struct Text {
    context: *mut qjs::JSContext,
    start: *const u8,
    len: usize,
}

impl Text {
    /// # Safety
    /// `value` is live, and `context` outlives the result.
    unsafe fn of(context: *mut qjs::JSContext, value: qjs::JSValue) -> Result<Self, Failure> {
        let mut len = 0;
        // SAFETY: by the contract.
        let start = unsafe { qjs::JS_ToCStringLen2(context, &raw mut len, value, false) };
        if start.is_null() {
            return Err(Failure::Thrown);
        }
        Ok(Self {
            context,
            start: start.cast(),
            len: len as usize,
        })
    }

    fn bytes(&self) -> &[u8] {
        // SAFETY: QuickJS keeps these bytes until `drop`.
        unsafe { slice::from_raw_parts(self.start, self.len) }
    }
}

impl Drop for Text {
    fn drop(&mut self) {
        // SAFETY: the context is live by the contract of `of`, and the bytes are freed once.
        unsafe { qjs::JS_FreeCString(self.context, self.start.cast()) }
    }
}

/// The callback of [`method`].
///
/// # Safety
/// Only QuickJS calls it, for that function.
unsafe extern "C" fn call(
    context: *mut qjs::JSContext,
    this: qjs::JSValue,
    count: c_int,
    arguments: *mut qjs::JSValue,
    _: c_int,
    data: *mut qjs::JSValue,
) -> qjs::JSValue {
    // SAFETY: QuickJS passes a live context, `count` live arguments and the data that `method` gave
    // it, whose meter is alive by the contract of `method`.
    unsafe {
        let argument = |at: c_int| match at < count {
            true => *arguments.add(at as usize),
            false => qjs::JS_UNDEFINED,
        };
        let order = || {
            if qjs::JS_IsUndefined(this) || qjs::JS_IsNull(this) {
                return Err(Failure::NoString);
            }
            let left = Text::of(context, this)?;
            let right = Text::of(context, argument(0))?;
            let key = key(context, *data, [argument(1), argument(2)])?;
            let meter = &*qjs::JS_VALUE_GET_PTR(*data.add(1)).cast::<Meter>();
            let key = key.as_ref().map_or(collators::DEFAULT, Text::bytes);
            compare(meter, left.bytes(), right.bytes(), key)
        };
        match order() {
            Ok(order) => qjs::JS_MKVAL(qjs::JS_TAG_INT, order),
            Err(Failure::Thrown) => qjs::JS_EXCEPTION,
            Err(Failure::Stopped) => qjs::JS_ThrowInternalError(context, c"interrupted".as_ptr()),
            Err(Failure::NoString) => qjs::JS_ThrowTypeError(
                context,
                c"localeCompare must be called on a string".as_ptr(),
            ),
            Err(Failure::Range(why)) => {
                let why = CString::new(why.replace('\0', " ")).unwrap_or_default();
                qjs::JS_ThrowRangeError(context, c"localeCompare: %s".as_ptr(), why.as_ptr())
            }
        }
    }
}

/// The key for a locale and options; `None` if both are absent.
///
/// # Safety
/// As [`Text::of`], for all values.
unsafe fn key(
    context: *mut qjs::JSContext,
    key_function: qjs::JSValue,
    mut settings: [qjs::JSValue; 2],
) -> Result<Option<Text>, Failure> {
    let [locales, options] = settings;
    // SAFETY: by the contract. The result of the call is freed once.
    unsafe {
        if qjs::JS_IsUndefined(options) && qjs::JS_IsUndefined(locales) {
            return Ok(None);
        }
        if qjs::JS_IsUndefined(options) && qjs::JS_IsString(locales) {
            return Text::of(context, locales).map(Some);
        }
        let this = qjs::JS_UNDEFINED;
        let made = qjs::JS_Call(context, key_function, this, 2, settings.as_mut_ptr());
        if qjs::JS_IsException(made) {
            return Err(Failure::Thrown);
        }
        let key = Text::of(context, made);
        qjs::JS_FreeValue(context, made);
        key.map(Some)
    }
}

fn compare(meter: &Meter, left: &[u8], right: &[u8], key: &[u8]) -> Result<i32, Failure> {
    let bytes = left.len().max(right.len());
    if bytes > LONGEST_STRING {
        let characters = length(left).max(length(right));
        if characters > LONGEST_STRING {
            meter.spend(bytes as u64 / 8);
            return Err(Failure::Range(format!(
                "the string has {characters} characters; the limit is {LONGEST_STRING}"
            )));
        }
    }
    if meter.spend((OPERATIONS_PER_BYTE * bytes + key.len()) as u64) {
        return Err(Failure::Stopped);
    }
    let order = collators::compare(key, left, right);
    Ok(order.map_err(Failure::Range)? as i32)
}

/// The `length` of a string in JavaScript.
fn length(text: &[u8]) -> usize {
    let units = text.iter().map(|byte| match byte {
        0x80..0xc0 => 0,
        0xf0.. => 2,
        _ => 1,
    });
    units.sum()
}
