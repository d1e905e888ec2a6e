//! Interrupts a script repeatedly until it stops.
//!
//! QuickJS polls the interrupt handler every 10,000 calls or loop iterations, and then throws an
//! uncatchable exception. Some builtins catch it anyway: a promise executor's exception just
//! rejects the promise. At the normal rate, every poll could land in such a place. After an
//! interrupt, the handler therefore advances QuickJS's counter, so that it polls again at each
//! following call or iteration.

use std::{
    cell::Cell,
    ffi::{c_int, c_void},
    ptr::{self, NonNull},
    rc::Rc,
};

use rquickjs::{Ctx, Function, qjs};

use super::meter::{Meter, OPERATIONS};

/// The state of the interrupt handler.
pub(super) struct Interrupt {
    meter: Rc<Meter>,
    context: NonNull<qjs::JSContext>,
    /// A no-op function whose calls advance QuickJS's counter.
    idle: qjs::JSValue,
    /// Set while `idle` is being called.
    advancing: Cell<bool>,
    /// Set when QuickJS polls during those calls, which resets its counter.
    requested: Cell<bool>,
}

impl Interrupt {
    /// Installs the interrupt handler for `ctx`.
    ///
    /// # Safety
    /// The returned value and `idle` must stay alive as long as scripts run in `ctx`.
    pub unsafe fn begin(ctx: &Ctx<'_>, idle: &Function<'_>, meter: &Rc<Meter>) -> Rc<Self> {
        let interrupt = Rc::new(Self {
            meter: Rc::clone(meter),
            context: ctx.as_raw(),
            idle: idle.as_value().as_raw(),
            advancing: Cell::new(false),
            requested: Cell::new(false),
        });
        let opaque = Rc::as_ptr(&interrupt).cast_mut().cast();
        // SAFETY: `ctx` keeps its runtime alive. By the contract, `opaque` is valid at every poll.
        unsafe {
            let runtime = qjs::JS_GetRuntime(ctx.as_raw().as_ptr());
            qjs::JS_SetInterruptHandler(runtime, Some(must_stop), opaque);
        }
        interrupt
    }

    fn must_stop(&self) -> bool {
        if self.advancing.get() {
            self.requested.set(true);
            return false;
        }
        let stop = self.meter.interrupt();
        if stop {
            self.advance_counter();
        }
        stop
    }

    /// Advances QuickJS's counter so that it polls at the next call or loop iteration.
    fn advance_counter(&self) {
        self.advancing.set(true);
        let mut left = OPERATIONS - 1;
        // Regular expressions poll independently, so the counter may start at any value.
        for _ in 0..2 * OPERATIONS {
            if left == 0 {
                break;
            }
            // SAFETY: the context is live because its script is running, and `idle` is live by the
            // contract of `begin`. The call returns `undefined`, which needs no freeing.
            unsafe {
                let (context, this) = (self.context.as_ptr(), qjs::JS_UNDEFINED);
                qjs::JS_Call(context, self.idle, this, 0, ptr::null_mut());
            }
            left = match self.requested.take() {
                true => OPERATIONS - 1,
                false => left - 1,
            };
        }
        self.advancing.set(false);
    }
}

/// The callback that QuickJS polls.
///
/// # Safety
/// `interrupt` points to an [`Interrupt`].
unsafe extern "C" fn must_stop(_: *mut qjs::JSRuntime, interrupt: *mut c_void) -> c_int {
    // SAFETY: valid by the contract, and only shared references to it exist.
    let interrupt = unsafe { &*interrupt.cast::<Interrupt>() };
    c_int::from(interrupt.must_stop())
}
