//! Limits the native stack that scripts use. QuickJS has a single limit, measured from one base
//! address. This module gives each derived function the same allowance as a call, measured from its
//! own start, so that its result does not depend on its reader's depth.

use std::{cell::Cell, hint::black_box, ptr};

use rquickjs::{Context, Ctx, qjs};

/// The stack limit of an isolate. The thread's stack holds at least four allowances: one for a
/// handler, one for the derived function that it reads, and one for a nested one, plus a margin.
#[derive(Debug)]
pub(super) struct Stack {
    /// The allowance of a call or a derived function, in bytes.
    share: usize,
    /// The base address from which QuickJS measures.
    top: Cell<usize>,
    /// The current limit, in bytes from `top`.
    allowed: Cell<usize>,
}

/// The approximate stack pointer. The stack grows downwards.
#[inline(never)]
fn here() -> usize {
    let mark = 0_u8;
    ptr::from_ref(black_box(&mark)).addr()
}

impl Stack {
    pub fn new(share: u64) -> Self {
        let share = usize::try_from(share).unwrap_or(usize::MAX / 8);
        Self {
            share,
            top: Cell::new(0),
            allowed: Cell::new(share),
        }
    }

    /// Resets the base for a new call, which may start at a different depth than the last one.
    pub fn begin(&self, context: &Context) {
        self.top.set(here());
        self.allowed.set(self.share);
        let runtime = context.get_runtime_ptr();
        // SAFETY: `context` keeps this runtime alive. No script is running, because only one thread
        // uses an isolate and scripts cannot re-enter it.
        unsafe {
            qjs::JS_UpdateStackTop(runtime);
            qjs::JS_SetMaxStackSize(runtime, self.share as _);
        }
    }

    /// Runs a script with a fresh allowance.
    pub fn with_fresh_allowance<T>(&self, ctx: &Ctx<'_>, act: impl FnOnce() -> T) -> T {
        let before = self.allowed.get();
        self.allow(ctx, self.used() + self.share);
        let result = act();
        self.allow(ctx, before);
        result
    }

    fn allow(&self, ctx: &Ctx<'_>, bytes: usize) {
        self.allowed.set(bytes);
        // SAFETY: `ctx` keeps its runtime alive, and only this thread uses it. The call only sets
        // two numbers that QuickJS checks on each function call.
        unsafe {
            let runtime = qjs::JS_GetRuntime(ctx.as_raw().as_ptr());
            qjs::JS_SetMaxStackSize(runtime, bytes as _);
        }
    }

    fn used(&self) -> usize {
        self.top.get().saturating_sub(here())
    }

    /// Whether the thread may not have room for another allowance.
    pub fn is_low(&self) -> bool {
        self.used() > 2 * self.share
    }
}
