//! Keeps a promise from passing for the answer of a check.
//!
//! An async function returns a promise even if it never waits, and a promise is true in any
//! condition. A synchronous function therefore must not call the application's async functions, and
//! no code of the application may test the result of an async function without awaiting it.
//! Libraries are exempt, because their authors do not expect either rule.

use std::{
    ffi::{c_int, c_void},
    ptr::NonNull,
    rc::Rc,
};

use flower_quickjs::{
    ASYNC_FUNCTION, JS_FindTestedPromise, JS_HasUnawaitedWork, JS_SetAsyncCallHandler,
    TESTED_PROMISE,
};
use rquickjs::{Ctx, Error, Exception, Function, qjs};

use super::{meter::Meter, scripts::BUNDLE_NAME};

const UNAWAITED: &str =
    "the result of an async function is a promise, which is true in any condition; await it";

/// Installs the handler for `ctx`.
///
/// # Safety
/// `meter` must stay alive as long as scripts run in `ctx`.
pub(super) unsafe fn install(ctx: &Ctx<'_>, meter: &Rc<Meter>) {
    let meter = Rc::as_ptr(meter).cast_mut().cast();
    // SAFETY: `ctx` keeps its runtime alive. By the contract, `meter` is valid at every call.
    unsafe { JS_SetAsyncCallHandler(qjs::JS_GetRuntime(ctx.as_raw().as_ptr()), check, meter) }
}

/// The callback of QuickJS. It lets a bundle's top level do anything, so that a stored one loads.
///
/// # Safety
/// `context` is live and running on this thread, and `meter` points to a [`Meter`].
unsafe extern "C" fn check(
    context: *mut qjs::JSContext,
    meter: *mut c_void,
    file: qjs::JSAtom,
    line: c_int,
    column: c_int,
    site: c_int,
) -> c_int {
    // SAFETY: valid by the contract, and only shared references to it exist.
    let meter = unsafe { &*meter.cast::<Meter>() };
    let is_synchronous = meter.promises.is_tracking();
    let applies = match is_synchronous {
        true => site != TESTED_PROMISE,
        false => site != ASYNC_FUNCTION && meter.in_action.get(),
    };
    let (line, column) = (line.unsigned_abs(), column.unsigned_abs());
    // SAFETY: by the contract.
    if !applies || unsafe { bundle_file(context) } != file || !meter.source.is_own(line, column) {
        return 0;
    }
    if is_synchronous {
        meter.promises.note_async_call(line, column);
        return 0;
    }
    if site == TESTED_PROMISE {
        return 1;
    }
    // SAFETY: by the contract.
    let ctx = unsafe { Ctx::from_raw(NonNull::new_unchecked(context)) };
    let _ = Exception::throw_type(&ctx, UNAWAITED);
    -1
}

/// The error of an action that has tested a promise, and has not awaited it by the end of that step.
/// Awaiting it makes the test legal, as in `if (!cached) cached = load(); await cached`.
pub(super) fn tested_promise(ctx: &Ctx<'_>) -> Option<String> {
    let (mut line, mut column) = (0, 0);
    // SAFETY: the context is live, and keeps its runtime alive.
    let is_found = unsafe {
        JS_FindTestedPromise(
            qjs::JS_GetRuntime(ctx.as_raw().as_ptr()),
            &mut line,
            &mut column,
        )
    };
    is_found.then(|| format!("TypeError: {UNAWAITED} (at {BUNDLE_NAME}:{line}:{column})"))
}

/// A function that tells whether the bundle has started asynchronous work that nothing waits for. It
/// collects garbage first, so that a replay gets the same answer.
pub(super) fn has_unawaited_work<'js>(ctx: &Ctx<'js>) -> Result<Function<'js>, Error> {
    Function::new(ctx.clone(), |ctx: Ctx<'_>| {
        let context = ctx.as_raw().as_ptr();
        // SAFETY: the context is live, and keeps its runtime alive.
        let look =
            || unsafe { JS_HasUnawaitedWork(qjs::JS_GetRuntime(context), bundle_file(context)) };
        look() && {
            ctx.run_gc();
            look()
        }
    })
}

/// The atom of the bundle's name, which its functions keep alive. It is only good for comparisons.
///
/// # Safety
/// `context` is live.
unsafe fn bundle_file(context: *mut qjs::JSContext) -> qjs::JSAtom {
    // SAFETY: by the contract; the name is valid for its length, and the atom is freed once.
    unsafe {
        let name = qjs::JS_NewAtomLen(context, BUNDLE_NAME.as_ptr().cast(), BUNDLE_NAME.len() as _);
        qjs::JS_FreeAtom(context, name);
        name
    }
}
