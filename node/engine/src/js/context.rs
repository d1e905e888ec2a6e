//! Prepares a fresh context: hardens it, and loads the runtime's scripts and the SDK.

use std::{ffi::CString, rc::Rc};

use flower_quickjs::JS_AddIntrinsicLastMatch;
use rquickjs::{Ctx, Error, Exception, Function, Object, Persistent};

use super::{
    async_calls, console, derived,
    globals::Globals,
    heap::Blocks,
    host::{self, Slot},
    locale,
    meter::Meter,
    plain,
    promises::Promises,
    scripts::{BUNDLE_NAME, SDK_NAME, evaluate, script},
};

const PRELUDE_NAME: &str = "prelude.js";
const PRELUDE: &str = include_str!("prelude.js");
const DATE_TEXT: &str = include_str!("date-text.js");
const JSON: &str = include_str!("json.js");
const FORMAT: &str = include_str!("format.js");
const BUILTIN: &str = include_str!("builtin.js");
const RANGES: &str = include_str!("ranges.js");
const RUNTIME: &str = include_str!("runtime.js");
const SDK: &str = include_str!("../../../sdk/index.js");
/// The modules that the SDK imports, by resolved name.
const SDK_PARTS: [(&str, &str); 4] = [
    ("@flower/schema.js", include_str!("../../../sdk/schema.js")),
    (
        "@flower/actions.js",
        include_str!("../../../sdk/actions.js"),
    ),
    ("@flower/files.js", include_str!("../../../sdk/files.js")),
    ("@flower/jobs.js", include_str!("../../../sdk/jobs.js")),
];

/// Handles into the context.
pub(super) struct Handles {
    /// The object returned by `runtime.js`, with `describe`, `load` and `invoke`.
    pub runtime: Persistent<Object<'static>>,
    /// The prelude's function that sets the clock and the seed.
    pub begin: Persistent<Function<'static>>,
    pub invoke: Persistent<Function<'static>>,
    pub has_unawaited_work: Persistent<Function<'static>>,
    pub sdk: Persistent<Object<'static>>,
}

pub(super) fn prepare(
    ctx: &Ctx<'_>,
    meter: &Rc<Meter>,
    blocks: &Rc<Blocks>,
    slot: &Slot,
    globals: &Globals,
) -> Result<Handles, Error> {
    Promises::observe(ctx, meter)?;
    locale::install(ctx, meter)?;
    // Before the prelude, so that it captures the native `JSON.stringify`.
    let encode: Function = script(ctx, "json.js", JSON)?.call((plain::encoder(ctx, meter)?,))?;
    let format: Object = script(ctx, "format.js", FORMAT)?.call(())?;
    let charge = host::charge(ctx, meter)?;
    let log = console::function(ctx, meter)?;
    let ambient = host::ambient(ctx, slot)?;
    let parse_date: Function = script(ctx, "date-text.js", DATE_TEXT)?.call(())?;
    add_last_match(ctx)?;
    let prelude = script(ctx, PRELUDE_NAME, PRELUDE)?;
    let (extensions, native) = globals.prepare(ctx, meter, slot)?;
    let stamp: Object = prelude.call((
        charge,
        log,
        ambient,
        extensions,
        native,
        format.clone(),
        parse_date,
    ))?;
    let begin: Function = stamp.get("begin")?;

    let host = host::functions(ctx, slot, meter)?;
    host.set("uuid", globals.random.uuid(ctx, meter, slot)?)?;
    derived::add_functions(&host, slot, meter, blocks)?;
    let builtins = script(ctx, "builtin.js", BUILTIN)?;
    let ranges = script(ctx, "ranges.js", RANGES)?;
    let runtime = script(ctx, "runtime.js", RUNTIME)?;
    let runtime: Object = runtime.call((host, stamp, encode, builtins, format, ranges))?;
    let invoke: Function = runtime.get("invoke")?;

    let module = |name, source| {
        evaluate(ctx, name, source).map_err(|why| Exception::throw_message(ctx, &why))
    };
    for (name, source) in SDK_PARTS {
        module(name, source)?;
    }
    Ok(Handles {
        sdk: Persistent::save(ctx, module(SDK_NAME, SDK)?),
        runtime: Persistent::save(ctx, runtime),
        begin: Persistent::save(ctx, begin),
        invoke: Persistent::save(ctx, invoke),
        has_unawaited_work: Persistent::save(ctx, async_calls::has_unawaited_work(ctx)?),
    })
}

/// Adds `RegExp.$1` and its siblings. They ignore the matches of the engine's scripts and the SDK.
fn add_last_match(ctx: &Ctx<'_>) -> Result<(), Error> {
    let script = CString::new(BUNDLE_NAME)?;
    let wrappers = CString::new(PRELUDE_NAME)?;
    // SAFETY: the context is live and has `RegExp`, and the function copies both names.
    match unsafe {
        JS_AddIntrinsicLastMatch(ctx.as_raw().as_ptr(), script.as_ptr(), wrappers.as_ptr())
    } {
        0.. => Ok(()),
        _ => Err(Error::Exception),
    }
}
