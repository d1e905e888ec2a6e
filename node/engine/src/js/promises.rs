//! Detects asynchronous work that a function leaves unfinished.
//!
//! Promise jobs never run during a call, so the code after an `await` would be skipped and an
//! exception in an `async` helper would be lost. Both leave a promise unfulfilled, as does every
//! `then`. Counting those promises costs nothing for code that creates none. A pending promise that
//! nothing waits for skips no code, and is allowed.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
};

use rquickjs::{Ctx, Error, Function, Persistent, Runtime, Value, promise::PromiseHookType, qjs};

use super::{
    meter::Meter,
    scripts::{BUNDLE_NAME, script, why},
};

/// The promises of the running handler or derived function.
#[derive(Debug, Default)]
pub(super) struct Promises {
    /// Promises created minus promises fulfilled.
    unfulfilled: Cell<i64>,
    /// Whether `await` or `then` was applied to a promise.
    is_awaited: Cell<bool>,
    /// The reason of the first rejection.
    rejection: RefCell<Option<Persistent<Value<'static>>>>,
    /// Whether a function is running that must be synchronous.
    is_tracking: Cell<bool>,
    /// The line and column of the first async function that it has called.
    async_call: Cell<Option<(u32, u32)>>,
    /// Present during a step of an action.
    rejections: RefCell<Option<Vec<Rejection>>>,
}

/// A promise that was rejected without a handler, or that has got one since.
#[derive(Debug)]
struct Rejection {
    promise: Persistent<Value<'static>>,
    reason: Persistent<Value<'static>>,
    is_handled: bool,
}

impl Promises {
    /// Makes `await` report to `meter.promises`.
    pub fn observe(ctx: &Ctx<'_>, meter: &Rc<Meter>) -> Result<(), Error> {
        let meter = Rc::clone(meter);
        let awaited = Function::new(ctx.clone(), move || meter.promises.is_awaited.set(true))?;
        script(ctx, "promises.js", include_str!("promises.js"))?.call((awaited,))
    }

    /// Makes the runtime report its promises to `meter.promises`.
    pub fn install(runtime: &Runtime, meter: &Rc<Meter>) {
        let counted = Rc::clone(meter);
        runtime.set_promise_hook(Some(Box::new(move |_, event, _, parent| {
            // Only `then` gives a promise a parent. A subclass does not read the observed constructor.
            if parent.is_promise() {
                counted.promises.is_awaited.set(true);
            }
            let count = &counted.promises.unfulfilled;
            match event {
                PromiseHookType::Init => count.set(count.get() + 1),
                PromiseHookType::Resolve => count.set(count.get() - 1),
                _ => {}
            }
        })));
        let tracked = Rc::clone(meter);
        runtime.set_host_promise_rejection_tracker(Some(Box::new(
            move |ctx, promise, reason, is_handled| {
                if let Some(rejections) = tracked.promises.rejections.borrow_mut().as_mut() {
                    let (promise, reason) = (
                        Persistent::save(&ctx, promise),
                        Persistent::save(&ctx, reason),
                    );
                    return rejections.push(Rejection {
                        promise,
                        reason,
                        is_handled,
                    });
                }
                let mut first = tracked.promises.rejection.borrow_mut();
                first.get_or_insert_with(|| Persistent::save(&ctx, reason));
            },
        )));
    }

    /// Runs a step of an action, and then passes its rejections to `note`. They thus stay in the heap,
    /// which is all that an action keeps between steps.
    pub fn report_rejections<'js>(
        &self,
        ctx: &Ctx<'js>,
        note: &Function<'js>,
        step: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.rejections.replace(Some(Vec::new()));
        let result = step();
        let rejections = self.rejections.take().unwrap_or_default();
        result?;
        rejections.into_iter().try_for_each(|one| {
            note.call((
                one.promise.restore(ctx)?,
                one.reason.restore(ctx)?,
                one.is_handled,
            ))
        })
    }

    pub fn is_tracking(&self) -> bool {
        self.is_tracking.get()
    }

    /// Fails the function that is being tracked.
    pub fn note_async_call(&self, line: u32, column: u32) {
        self.async_call
            .update(|first| first.or(Some((line, column))));
    }

    /// Runs a function. If it leaves asynchronous work behind, also returns the JSON of the error
    /// to report. Calls may nest: a derived function's promises are not charged to its reader.
    pub fn track<T>(&self, ctx: &Ctx<'_>, run: impl FnOnce() -> T) -> (T, Option<String>) {
        let outer = (self.unfulfilled.take(), self.rejection.take());
        let was_awaited = self.is_awaited.take();
        let was_tracking = self.is_tracking.replace(true);
        let outer_call = self.async_call.take();
        let result = run();
        self.is_tracking.set(was_tracking);
        let async_call = self.async_call.replace(outer_call);
        let is_awaited = self.is_awaited.replace(was_awaited);
        let unfulfilled = self.unfulfilled.replace(outer.0);
        let rejection = self.rejection.replace(outer.1);
        // A pending exception means that the script was interrupted, which takes precedence.
        let skips_code = unfulfilled != 0 && (is_awaited || has_jobs(ctx));
        if ctx.has_exception() {
            return (result, None);
        }
        let cause = match (rejection, async_call) {
            (Some(reason), _) => {
                let reason = reason
                    .restore(ctx)
                    .map(|reason| why(ctx, &ctx.throw(reason)));
                format!(
                    "unhandled promise rejection: {}",
                    reason.unwrap_or_default()
                )
            }
            _ if skips_code => "a promise was still pending when the function returned".to_owned(),
            (None, Some((line, column))) => format!(
                "it called an async function at {BUNDLE_NAME}:{line}:{column}, whose promise is \
                 true in any condition"
            ),
            (None, None) => return (result, None),
        };
        // Reading the reason can itself throw.
        ctx.catch();
        let message =
            format!("{cause}; functions must be synchronous, so remove async, await and then()");
        let error = serde_json::json!({ "name": "TypeError", "message": message });
        (result, Some(error.to_string()))
    }

    /// Replaces the first rejection, which belongs to one state of the heap.
    pub fn exchange_rejection(
        &self,
        rejection: Option<Persistent<Value<'static>>>,
    ) -> Option<Persistent<Value<'static>>> {
        self.rejection.replace(rejection)
    }

    /// Releases the JavaScript value held here. Must be called before the runtime is freed.
    pub fn release(&self) {
        self.rejection.take();
    }
}

fn has_jobs(ctx: &Ctx<'_>) -> bool {
    // SAFETY: the context is live, and keeps its runtime alive.
    unsafe { qjs::JS_IsJobPending(qjs::JS_GetRuntime(ctx.as_raw().as_ptr())) }
}
