//! Limits the native stack that scripts use. QuickJS has a single limit. This module gives each
//! derived function the same allowance as a call, measured from its own start, so that its result does
//! not depend on its reader's depth.

use std::{cell::Cell, hint::black_box, ptr};

use rquickjs::{Context, Ctx, qjs};

/// The stack limit of an isolate. The thread's stack holds at least four allowances: one for a
/// handler, one for the derived function that it reads, and one for a nested one, plus a margin.
#[derive(Debug)]
pub(super) struct Stack {
    /// The allowance of a call or a derived function, in bytes.
    share: usize,
    /// The address at which the call began.
    top: Cell<usize>,
    /// The lowest address that the running script may use.
    limit: Cell<usize>,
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
            limit: Cell::new(0),
        }
    }

    /// Starts a call, which may be at a different depth than the last one.
    pub fn begin(&self, context: &Context) {
        self.top.set(here());
        let limit = self.top.get().saturating_sub(self.share);
        // SAFETY: `context` keeps this runtime alive.
        unsafe { self.set_limit(context.get_runtime_ptr(), limit) };
    }

    /// Runs a script with a fresh allowance.
    pub fn with_fresh_allowance<T>(&self, ctx: &Ctx<'_>, act: impl FnOnce() -> T) -> T {
        let before = self.limit.get();
        // SAFETY: `ctx` keeps its runtime alive.
        let set_limit =
            |limit| unsafe { self.set_limit(qjs::JS_GetRuntime(ctx.as_raw().as_ptr()), limit) };
        set_limit(here().saturating_sub(self.share));
        let result = act();
        set_limit(before);
        result
    }

    /// # Safety
    /// `runtime` is live.
    unsafe fn set_limit(&self, runtime: *mut qjs::JSRuntime, limit: usize) {
        self.limit.set(limit);
        // SAFETY: by the contract. The calls only set numbers that QuickJS checks on each function
        // call. A size of zero would mean no limit.
        unsafe {
            qjs::JS_UpdateStackTop(runtime);
            qjs::JS_SetMaxStackSize(runtime, here().saturating_sub(limit).max(1) as _);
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
