//! Interrupts a script repeatedly until it stops.
//!
//! QuickJS polls the interrupt handler every 10,000 calls or loop iterations, and then throws an
//! uncatchable exception. Some builtins catch it anyway: a promise executor's exception just
//! rejects the promise. At the normal rate, every poll could land in such a place. After an
//! interrupt, the handler therefore has QuickJS poll again at each following call or iteration.

use std::{
    ffi::{c_int, c_void},
    rc::Rc,
};

use flower_quickjs::JS_ExchangePollCounter;
use rquickjs::{Ctx, qjs};

use super::meter::{Meter, OPERATIONS};

/// The calls and loop iterations until QuickJS polls the interrupt handler.
#[derive(Clone, Copy)]
pub(super) struct PollCounter(c_int);

impl PollCounter {
    pub const FULL: Self = Self(OPERATIONS as c_int);
    pub const NEXT_STEP: Self = Self(1);

    /// Sets the counter of a context, and returns the previous one.
    pub fn set(self, ctx: &Ctx<'_>) -> Self {
        // SAFETY: the context is live.
        Self(unsafe { JS_ExchangePollCounter(ctx.as_raw().as_ptr(), self.0) })
    }

    /// The steps since the counter was full.
    pub fn elapsed(self) -> u64 {
        Self::FULL.0.abs_diff(self.0).into()
    }
}

/// Installs the interrupt handler for `ctx`.
///
/// # Safety
/// `meter` must stay alive as long as scripts run in `ctx`.
pub(super) unsafe fn install(ctx: &Ctx<'_>, meter: &Rc<Meter>) {
    let meter = Rc::as_ptr(meter).cast_mut().cast();
    // SAFETY: `ctx` keeps its runtime alive. By the contract, `meter` is valid at every poll.
    unsafe {
        let runtime = qjs::JS_GetRuntime(ctx.as_raw().as_ptr());
        qjs::JS_SetInterruptHandler(runtime, Some(must_stop), meter);
    }
}

/// The callback that QuickJS polls.
///
/// # Safety
/// `context` is live, and `meter` points to a [`Meter`].
unsafe extern "C" fn must_stop(context: *mut qjs::JSContext, meter: *mut c_void) -> c_int {
    // SAFETY: valid by the contract, and only shared references to it exist.
    let stops = unsafe { &*meter.cast::<Meter>() }.interrupt();
    if stops {
        // SAFETY: by the contract.
        unsafe { JS_ExchangePollCounter(context, PollCounter::NEXT_STEP.0) };
    }
    c_int::from(stops)
}
