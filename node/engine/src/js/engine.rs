//! Wraps QuickJS: the runtime, its hardened context and the bundle's module. Only this file
//! compiles and calls scripts, and it has no access to data.

use std::{cell::RefCell, collections::BTreeMap, mem::ManuallyDrop, rc::Rc};

use flower_api::manifest::{FunctionKind, Manifest};
use rquickjs::{
    ArrayBuffer, Context, Ctx, Error, Exception, Function, Module, Object, Persistent, Runtime,
    Value,
    context::{EvalOptions, intrinsic},
    promise::PromiseState,
    qjs,
};

use super::{
    BundleError, Stamp, callee, collation, console,
    globals::Globals,
    heap::{self, Blocks, Heap},
    host::{self, Slot},
    interrupt::Interrupt,
    messages::{Event, Output},
    meter::{Account, Meter, Stop},
    plain,
    promises::Promises,
    source_map::SourceMap,
};

const PRELUDE: &str = include_str!("prelude.js");
const LOCALE: &str = include_str!("locale.js");
const JSON: &str = include_str!("json.js");
const FORMAT: &str = include_str!("format.js");
const BUILTIN: &str = include_str!("builtin.js");
const RANGES: &str = include_str!("ranges.js");
const RUNTIME: &str = include_str!("runtime.js");
const SDK: &str = include_str!("../../../sdk/index.js");
const SEARCH: &str = include_str!("search.js");
const GROUPS: &str = include_str!("groups.js");
const FILES: &str = include_str!("files.js");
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

/// The module that an application imports.
pub(super) const SDK_NAME: &str = "@flower/sdk";
/// The name of the application's module in stack traces.
pub(super) const BUNDLE_NAME: &str = "app.js";
/// The start of QuickJS's error for an unresolved import.
const NO_MODULE: &str = "could not load module '";

/// The intrinsics of every context; [`Globals`] adds others. Weak references and `performance`
/// are left out because they are nondeterministic.
type Intrinsics = (
    intrinsic::Date,
    intrinsic::Eval,
    intrinsic::RegExpCompiler,
    intrinsic::RegExp,
    intrinsic::Json,
    intrinsic::MapSet,
    intrinsic::Promise,
);

/// The result of an evaluation. Results and exceptions are JSON.
pub(super) enum JsOutcome {
    Result(String),
    Fault(String),
    Error(String),
    /// The engine interrupted the script or failed itself.
    Broken(String),
}

/// Handles into the context.
struct Handles {
    /// The object returned by `runtime.js`, with `describe`, `load` and `invoke`.
    runtime: Persistent<Object<'static>>,
    /// The prelude's function that sets the clock and the seed.
    begin: Persistent<Function<'static>>,
    /// Does nothing; the interrupt handler calls it.
    _idle: Persistent<Function<'static>>,
    invoke: Persistent<Function<'static>>,
    sdk: Persistent<Object<'static>>,
    /// Every function that is written in Rust. Each owns memory outside the heap, so none may be
    /// finalized while a snapshot can bring it back.
    _natives: Vec<Persistent<Function<'static>>>,
}

/// The state of an action that waits while the engine runs others.
pub(super) struct Suspended {
    heap: heap::Suspended,
    account: Account,
    random: Option<rand_chacha::ChaCha20Rng>,
}

impl Suspended {
    pub fn bytes(&self) -> u64 {
        (self.heap.bytes() + size_of::<Self>()) as u64
    }
}

/// A runtime with one hardened context.
pub(super) struct Engine {
    // Dropped manually: first the handles, then the context, then the runtime.
    namespace: RefCell<Option<Persistent<Object<'static>>>>,
    handles: ManuallyDrop<Handles>,
    context: ManuallyDrop<Context>,
    runtime: ManuallyDrop<Runtime>,
    blocks: Rc<Blocks>,
    meter: Rc<Meter>,
    _interrupt: Rc<Interrupt>,
    globals: Globals,
}

impl Drop for Engine {
    /// A failed allocation can corrupt QuickJS's reference counts, and QuickJS aborts the process
    /// if a runtime is freed with live objects. After such a failure, only the heap blocks are
    /// freed and the runtime is leaked, which costs a few hundred bytes of host memory.
    fn drop(&mut self) {
        self.namespace.borrow_mut().take();
        self.meter.promises.release();
        // SAFETY: neither is used after this, and each is dropped once.
        unsafe {
            ManuallyDrop::drop(&mut self.handles);
            ManuallyDrop::drop(&mut self.context);
        }
        if !self.blocks.has_failed() {
            // SAFETY: it is not used after this, and dropped once.
            unsafe { ManuallyDrop::drop(&mut self.runtime) }
        } else {
            // SAFETY: the runtime is never used again, not even to drop it.
            unsafe { self.blocks.release() }
        }
    }
}

impl Engine {
    /// A fresh context that has the SDK and these globals.
    pub fn new(meter: &Rc<Meter>, slot: &Slot, globals: Globals) -> Result<Self, BundleError> {
        let fail =
            |error: Error| BundleError::one(format!("the JavaScript engine failed: {error}"));
        let blocks = Blocks::new(Rc::clone(meter));
        let runtime = Runtime::new_with_alloc(Heap::new(&blocks)).map_err(fail)?;
        let context = Context::custom::<Intrinsics>(&runtime).map_err(fail)?;
        meter.stack.begin(&context);
        let (handles, interrupt) = context.with(|ctx| {
            let prepared = prepare(&ctx, meter, slot, &globals);
            prepared.map_err(|e| BundleError::one(format!("the engine failed: {}", why(&ctx, &e))))
        })?;
        if !meter.arm() {
            let (needed, refusal) = (2 * meter.heap(), meter.refusal(Stop::Heap));
            return Err(BundleError::one(format!(
                "the JavaScript engine needs a heap limit of at least {needed} bytes: {refusal}"
            )));
        }
        Promises::install(&runtime, meter);
        Ok(Self {
            namespace: RefCell::new(None),
            handles: ManuallyDrop::new(handles),
            context: ManuallyDrop::new(context),
            runtime: ManuallyDrop::new(runtime),
            blocks,
            meter: Rc::clone(meter),
            _interrupt: interrupt,
            globals,
        })
    }

    pub fn seed_crypto(&self, entropy: [u8; 32]) {
        self.globals.random.seed(entropy);
    }

    pub fn has_global(&self, name: &str) -> bool {
        self.context
            .with(|ctx| ctx.globals().contains_key(name).unwrap_or(false))
    }

    /// Evaluates the application's module and runs the promise jobs that it queued, as libraries
    /// often do. No job may remain, or every call would appear to have left it behind.
    pub fn load(&self, source: &str) -> Result<(), BundleError> {
        self.meter.stack.begin(&self.context);
        let loaded = self.context.with(|ctx| {
            let found = evaluate(&ctx, BUNDLE_NAME, source);
            while self.meter.stopped().is_none() && ctx.execute_pending_job() {}
            found.map(|namespace| Persistent::save(&ctx, namespace))
        });
        if let Some(stop) = self.meter.stopped() {
            let refusal = self.meter.refusal(stop);
            return Err(BundleError::one(format!(
                "could not load the bundle: {refusal}"
            )));
        }
        let located = |why: String| BundleError::one(SourceMap::of(source).translate(&why));
        *self.namespace.borrow_mut() = Some(loaded.map_err(located)?);
        Ok(())
    }

    /// The application's declarations, as JSON.
    pub fn describe(&self) -> Result<String, BundleError> {
        self.ask("describe", |function, namespace, sdk| {
            function.call((namespace, sdk))
        })
    }

    /// The exported objects that hold functions which are not exported themselves, each with one
    /// such function.
    pub fn groups(&self) -> Result<Vec<Vec<String>>, BundleError> {
        self.ask("describe", |function, namespace, _| {
            script(function.ctx(), "groups.js", GROUPS)?.call((namespace,))
        })
    }

    /// The source text of every function, as JSON.
    pub fn texts(&self) -> Result<String, BundleError> {
        self.ask("texts", |function, namespace, sdk| {
            function.call((namespace, sdk))
        })
    }

    /// Makes the application's functions callable.
    pub fn serve(&self, manifest: &Manifest) -> Result<(), BundleError> {
        let tables: BTreeMap<&String, BTreeMap<&String, bool>> = manifest
            .tables
            .iter()
            .filter(|(name, _)| !crate::jobs::is_hidden(name))
            .map(|(name, table)| {
                let visible = table
                    .indexes
                    .iter()
                    .filter(|(name, _)| !name.starts_with("__"));
                (
                    name,
                    visible
                        .map(|(name, index)| (name, index.search.is_some()))
                        .collect(),
                )
            })
            .collect();
        let searches = tables.values().flat_map(BTreeMap::values).any(|text| *text);
        let derived: BTreeMap<&String, &str> = manifest
            .derived
            .iter()
            .map(|(name, derived)| (name, derived.index.as_deref().unwrap_or_default()))
            .collect();
        let text =
            |json: serde_json::Result<String>| json.map_err(|e| BundleError::one(e.to_string()));
        let tables = text(serde_json::to_string(&tables))?;
        let derived = text(serde_json::to_string(&derived))?;
        self.ask("load", |function, namespace, sdk| {
            let searches = searches.then(|| script(function.ctx(), "search.js", SEARCH));
            let has_files = !manifest.files.is_empty();
            let files = has_files.then(|| script(function.ctx(), "files.js", FILES));
            let (searches, files) = (searches.transpose()?, files.transpose()?);
            function.call::<_, ()>((namespace, sdk, tables, derived, searches, files))
        })
    }

    fn ask<T>(
        &self,
        what: &str,
        ask: impl for<'js> FnOnce(Function<'js>, Object<'js>, Object<'js>) -> Result<T, Error>,
    ) -> Result<T, BundleError> {
        self.meter.stack.begin(&self.context);
        self.context.with(|ctx| {
            let attempt = (|| {
                let runtime = self.handles.runtime.clone().restore(&ctx)?;
                let saved = self.namespace.borrow().clone().ok_or(Error::Unknown)?;
                let namespace = saved.restore(&ctx)?;
                let sdk = self.handles.sdk.clone().restore(&ctx)?;
                ask(runtime.get(what)?, namespace, sdk)
            })();
            attempt.map_err(|e| BundleError::one(why(&ctx, &e)))
        })
    }

    /// Calls a function of the application.
    pub fn invoke(&self, kind: FunctionKind, name: &str, args: &str, stamp: Stamp) -> JsOutcome {
        let kind = match kind {
            FunctionKind::Query => "query",
            FunctionKind::Mutation => "mutation",
        };
        self.run(stamp, |ctx| {
            let invoke = self.handles.invoke.clone().restore(ctx)?;
            invoke.call((kind, name, args))
        })
    }

    /// Evaluates the derived values of a backfill batch.
    pub fn build(&self, stamp: Stamp) -> JsOutcome {
        self.run(stamp, |ctx| {
            let runtime = self.handles.runtime.clone().restore(ctx)?;
            runtime.get::<_, Function>("build")?.call(())
        })
    }

    /// Delivers an event to the running action, and runs it until it waits again.
    pub fn deliver(&self, event: &Event, stamp: Stamp) -> Result<Output, String> {
        self.meter.stack.begin(&self.context);
        self.context.with(|ctx| {
            let step = || -> Result<Output, Error> {
                let copy = |bytes: &[u8]| ArrayBuffer::new_copy(ctx.clone(), bytes);
                let attachment = event.attachment.as_deref().map(copy).transpose()?;
                self.set_stamp(&ctx, stamp)?;
                let runtime = self.handles.runtime.clone().restore(&ctx)?;
                runtime
                    .get::<_, Function>("deliver")?
                    .call::<_, ()>((event.json.as_str(), attachment))?;
                while self.meter.stopped().is_none() && ctx.execute_pending_job() {}
                runtime.get::<_, Function>("effects")?.call(())
            };
            step().map_err(|error| why(&ctx, &error))
        })
    }

    fn set_stamp(&self, ctx: &Ctx<'_>, stamp: Stamp) -> Result<(), Error> {
        let begin = self.handles.begin.clone().restore(ctx)?;
        let (low, high) = (stamp.seed as u32, (stamp.seed >> 32) as u32);
        begin.call((stamp.now_ms as f64, f64::from(low), f64::from(high)))
    }

    fn run(
        &self,
        stamp: Stamp,
        call: impl for<'js> FnOnce(&Ctx<'js>) -> Result<String, Error>,
    ) -> JsOutcome {
        self.meter.stack.begin(&self.context);
        self.context.with(|ctx| {
            let (result, unfinished) = self.meter.promises.track(&ctx, || {
                self.set_stamp(&ctx, stamp)?;
                call(&ctx)
            });
            match (result.map(outcome), unfinished) {
                (Ok(JsOutcome::Result(_) | JsOutcome::Fault(_)), Some(error)) => {
                    JsOutcome::Error(error)
                }
                (Ok(outcome), _) => outcome,
                (Err(error), _) => JsOutcome::Broken(why(&ctx, &error)),
            }
        })
    }

    /// Saves the heap for [`Self::reset`], if that fits under the heap limit.
    pub fn save(&self) {
        self.meter.promises.release();
        self.runtime.run_gc();
        // SAFETY: the context keeps its runtime alive, and loading has ended.
        unsafe { heap::add_empty_slabs(self.context.get_runtime_ptr(), &self.meter) };
        // Otherwise, a heap just below the threshold would be collected after every reset.
        let threshold = self.meter.heap() + self.meter.heap() / 2;
        // SAFETY: the context keeps its runtime alive.
        unsafe { qjs::JS_SetGCThreshold(self.context.get_runtime_ptr(), threshold as _) };
        self.blocks.take_snapshot();
    }

    /// Returns the runtime to its state at [`Self::save`]; false if there is no snapshot.
    #[must_use]
    pub fn reset(&mut self) -> bool {
        self.meter.promises.release();
        // SAFETY: the exclusive borrow means that no script runs and no value is on the stack.
        // Rust refers into the heap only through `handles`, `namespace` and `context`, which have
        // not changed since the snapshot, and through the rejection that was just released. The
        // heap owns Rust memory only through the native functions, which `handles` keeps alive.
        unsafe { self.blocks.restore_snapshot() }
    }

    /// Frees unreachable cycles.
    pub fn collect_garbage(&self) {
        self.runtime.run_gc();
    }

    /// Sets the running action's state aside, and resets the runtime; `None` without a snapshot.
    pub fn suspend(&mut self) -> Option<Suspended> {
        self.meter.promises.release();
        Some(Suspended {
            // SAFETY: as in `reset`.
            heap: unsafe { self.blocks.suspend() }?,
            account: self.meter.exchange(Account::default()),
            random: self.globals.random.exchange(None),
        })
    }

    /// Returns the runtime to a state that was set aside; false if there is no snapshot.
    ///
    /// # Safety
    /// `suspended` came from this engine.
    pub unsafe fn resume(&mut self, suspended: Suspended) -> bool {
        self.meter.promises.release();
        self.meter.exchange(suspended.account);
        self.globals.random.exchange(suspended.random);
        // SAFETY: by the contract, and as in `reset`.
        unsafe { self.blocks.resume(suspended.heap) }
    }

    /// The size of the heap after loading.
    pub fn loaded_bytes(&self) -> u64 {
        self.blocks.loaded_bytes()
    }

    /// Brings [`Self::snapshot_bytes`] up to date, as every reset does.
    pub fn measure_snapshot(&self) {
        self.blocks.measure_snapshot();
    }

    /// The memory held for [`Self::reset`]; `None` if that is no longer possible.
    pub fn snapshot_bytes(&self) -> Option<u64> {
        self.blocks.snapshot_bytes()
    }

    /// Whether promise jobs are pending. They will never run.
    pub fn has_jobs(&self) -> bool {
        self.runtime.is_job_pending()
    }
}

pub(super) fn outcome(mut result: String) -> JsOutcome {
    if result.is_empty() {
        return JsOutcome::Broken("the JavaScript runtime returned no result".into());
    }
    match result.remove(0) {
        'r' => JsOutcome::Result(result),
        'f' => JsOutcome::Fault(result),
        _ => JsOutcome::Error(result),
    }
}

/// Hardens the context and loads SDK and runtime into it.
fn prepare(
    ctx: &Ctx<'_>,
    meter: &Rc<Meter>,
    slot: &Slot,
    globals: &Globals,
) -> Result<(Handles, Rc<Interrupt>), Error> {
    let (collate, encoder) = (collation::function(ctx)?, plain::encoder(ctx)?);
    let (charge, log) = (host::charge(ctx, meter)?, console::function(ctx, meter)?);
    let (ambient, host) = (
        host::ambient(ctx, slot)?,
        host::functions(ctx, slot, meter)?,
    );
    let mut natives = Vec::from([&collate, &encoder, &charge, &log, &ambient].map(Clone::clone));
    natives.push(Promises::observe(ctx, meter)?);
    script(ctx, "locale.js", LOCALE)?.call::<_, ()>((collate,))?;
    // Before the prelude, so that it captures the native `JSON.stringify`.
    let encode: Function = script(ctx, "json.js", JSON)?.call((encoder,))?;
    let format: Object = script(ctx, "format.js", FORMAT)?.call(())?;
    let prelude: Function = script(ctx, "prelude.js", PRELUDE)?;
    let (extensions, native) = globals.prepare(ctx, meter, slot)?;
    for entry in native
        .iter()
        .chain([&host])
        .flat_map(Object::props::<String, _>)
    {
        natives.push(entry?.1);
    }
    let stamp: Object = prelude.call((charge, log, ambient, extensions, native, format.clone()))?;
    let runtime: Function = script(ctx, "runtime.js", RUNTIME)?;
    let begin: Function = stamp.get("begin")?;
    let builtins: Function = script(ctx, "builtin.js", BUILTIN)?;
    let ranges: Function = script(ctx, "ranges.js", RANGES)?;
    let runtime: Object = runtime.call((host, stamp, encode, builtins, format, ranges))?;
    let invoke: Function = runtime.get("invoke")?;
    for (name, source) in SDK_PARTS {
        evaluate(ctx, name, source).map_err(|why| Exception::throw_message(ctx, &why))?;
    }
    let sdk = evaluate(ctx, SDK_NAME, SDK).map_err(|why| Exception::throw_message(ctx, &why))?;
    // A promise's resolve function is a no-op after its first call.
    let (_, idle, _) = ctx.promise()?;
    idle.call::<_, ()>(())?;
    // SAFETY: the engine keeps both until its scripts have ended.
    let interrupt = unsafe { Interrupt::begin(ctx, &idle, meter) };
    let handles = Handles {
        runtime: Persistent::save(ctx, runtime),
        begin: Persistent::save(ctx, begin),
        _idle: Persistent::save(ctx, idle),
        invoke: Persistent::save(ctx, invoke),
        sdk: Persistent::save(ctx, sdk),
        _natives: natives
            .into_iter()
            .map(|f| Persistent::save(ctx, f))
            .collect(),
    };
    Ok((handles, interrupt))
}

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
fn evaluate<'js>(ctx: &Ctx<'js>, name: &str, source: &str) -> Result<Object<'js>, String> {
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

/// Adds a hint to the error of an unresolved import, or of a library that needs time zones.
fn explained(why: String) -> String {
    if why.starts_with("ReferenceError: Intl is not defined") {
        return format!("{why}; import enableIntl from '{SDK_NAME}', and call it at the top level");
    }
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
