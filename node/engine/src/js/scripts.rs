//! Compiles and runs scripts and modules, and describes their errors.

use std::ptr;

use rquickjs::{
    Ctx, Error, Function, Module, Object, Value, context::EvalOptions, promise::PromiseState, qjs,
};

use super::{callee, meter::Meter};

/// The module that an application imports.
pub(super) const SDK_NAME: &str = "@flower/sdk";
/// The name of the application's module in stack traces.
pub(super) const BUNDLE_NAME: &str = "app.js";
/// The start of QuickJS's error for an unresolved import.
const NO_MODULE: &str = "could not load module '";

/// Evaluates one of the engine's scripts, each of which is a function expression.
pub(super) fn script<'js>(
    ctx: &Ctx<'js>,
    name: &str,
    source: &str,
) -> Result<Function<'js>, Error> {
    let mut options = EvalOptions::default();
    options.filename = Some(name.to_owned());
    ctx.eval_with_options(source, options)
}

/// Compiles and evaluates a module. Returns its namespace or an error message.
pub(super) fn evaluate<'js>(
    ctx: &Ctx<'js>,
    name: &str,
    source: &str,
) -> Result<Object<'js>, String> {
    let explain = |error: Error| explained(describe_error(ctx, &error, source));
    let module = Module::declare(ctx.clone(), name, source).map_err(explain)?;
    let (module, promise) = module.eval().map_err(explain)?;
    match promise.state() {
        PromiseState::Resolved => {}
        PromiseState::Pending => {
            return Err("top-level await is not supported".into());
        }
        PromiseState::Rejected => {
            let reason = promise.result::<Value>();
            let error = reason.and_then(Result::err).unwrap_or(Error::Unknown);
            return Err(explain(error));
        }
    }
    module.namespace().map_err(explain)
}

/// Runs promise jobs until none is left or the script is stopped.
pub(super) fn run_jobs(ctx: &Ctx<'_>, meter: &Meter) {
    // Not `Ctx::drain_jobs`, which keeps a job's exception where a reset would leave it dangling.
    while meter.stopped().is_none() {
        // SAFETY: the context is live, and the only one of its runtime.
        let status = unsafe {
            let runtime = qjs::JS_GetRuntime(ctx.as_raw().as_ptr());
            qjs::JS_ExecutePendingJob(runtime, &mut ptr::null_mut())
        };
        match status {
            0 => return,
            ..0 => drop(ctx.catch()),
            _ => {}
        }
    }
}

/// Adds a hint to the error of an unresolved import.
fn explained(why: String) -> String {
    let Some((_, rest)) = why.split_once(NO_MODULE) else {
        return why;
    };
    let module = rest.split('\'').next().unwrap_or_default();
    format!(
        "the bundle imports '{module}', but only '{SDK_NAME}' can be imported. Bundle other \
             dependencies first with `flower check app.js --emit bundle.js`, or with `npx esbuild app.js \
             --bundle --format=esm --external:{SDK_NAME} --outfile=bundle.js`"
    )
}

/// Formats an error, taking the pending exception if there is one.
pub(super) fn why(ctx: &Ctx<'_>, error: &Error) -> String {
    describe_error(ctx, error, "")
}

/// Like [`why`], but uses the bundle's `source` to name the callee in "not a function".
fn describe_error(ctx: &Ctx<'_>, error: &Error, source: &str) -> String {
    if !matches!(error, Error::Exception) {
        return error.to_string();
    }
    let thrown = ctx.catch();
    let Some(exception) = thrown.as_exception() else {
        return format!("a value of type {} was thrown", thrown.type_name());
    };
    let message = exception.message().unwrap_or_default();
    let kind: String = exception.as_object().get("name").unwrap_or_default();
    let stack = exception.stack().unwrap_or_default();
    let message = match message.as_str() {
        callee::NOT_A_FUNCTION => callee::message(source, callee::Site::of(&stack)),
        _ => message,
    };
    let place = stack
        .lines()
        .map(str::trim)
        .find(|l| l.contains(BUNDLE_NAME));
    let place = place.map_or(String::new(), |p| format!(" ({p})"));
    format!("{kind}: {message}{place}")
}
