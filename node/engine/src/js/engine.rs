//! Wraps QuickJS: the runtime, its hardened context and the bundle's module. It has no access to
//! data.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    mem::ManuallyDrop,
    rc::Rc,
};

use flower_api::manifest::{FunctionKind, Manifest};
use rquickjs::{
    ArrayBuffer, Context, Ctx, Error, Function, Object, Persistent, Runtime, context::intrinsic,
    qjs,
};

use super::{
    BundleError, Stamp, async_calls,
    context::{Handles, prepare},
    globals::Globals,
    heap::{self, Blocks, Heap},
    host::Slot,
    interrupt::{self, PollCounter},
    messages::{Event, Output},
    meter::{Account, Meter, Stop},
    promises::Promises,
    scripts::{BUNDLE_NAME, evaluate, run_jobs, script, why},
    source_map::SourceMap,
};

const SEARCH: &str = include_str!("search.js");
const GROUPS: &str = include_str!("groups.js");
const FILES: &str = include_str!("files.js");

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
    globals: Globals,
    /// Whether a script has run since the heap was saved or reset.
    is_used: Cell<bool>,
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
        let handles = context.with(|ctx| {
            let prepared = prepare(&ctx, meter, &blocks, slot, &globals);
            prepared.map_err(|e| BundleError::one(format!("the engine failed: {}", why(&ctx, &e))))
        })?;
        // SAFETY: the engine keeps the meter until its scripts have ended.
        context.with(|ctx| unsafe {
            interrupt::install(&ctx, meter);
            async_calls::install(&ctx, meter);
        });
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
            globals,
            is_used: Cell::new(false),
        })
    }

    /// Enters the context, to run a script.
    fn enter<T>(&self, run: impl FnOnce(Ctx<'_>) -> T) -> T {
        self.is_used.set(true);
        self.meter.stack.begin(&self.context);
        self.context.with(run)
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
        let loaded = self.enter(|ctx| {
            let found = evaluate(&ctx, BUNDLE_NAME, source);
            run_jobs(&ctx, &self.meter);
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

    /// Makes the application's functions callable. Returns the derived values that have an index and
    /// no `onError`, which a manifest does not tell from "store".
    pub fn serve(&self, manifest: &Manifest) -> Result<Vec<String>, BundleError> {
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
            function.call((namespace, sdk, tables, derived, searches, files))
        })
    }

    fn ask<T>(
        &self,
        what: &str,
        ask: impl for<'js> FnOnce(Function<'js>, Object<'js>, Object<'js>) -> Result<T, Error>,
    ) -> Result<T, BundleError> {
        self.enter(|ctx| {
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
        self.enter(|ctx| {
            let step = || -> Result<Output, Error> {
                let copy = |bytes: &[u8]| ArrayBuffer::new_copy(ctx.clone(), bytes);
                let attachment = event.attachment.as_deref().map(copy).transpose()?;
                self.set_stamp(&ctx, stamp)?;
                let runtime = self.handles.runtime.clone().restore(&ctx)?;
                let note = runtime.get("noteRejection")?;
                self.meter.promises.report_rejections(&ctx, &note, || {
                    let deliver = runtime.get::<_, Function>("deliver")?;
                    deliver.call::<_, ()>((event.json.as_str(), attachment))?;
                    run_jobs(&ctx, &self.meter);
                    Ok(())
                })?;
                let has_unawaited_work = self.handles.has_unawaited_work.clone().restore(&ctx)?;
                (runtime.get::<_, Function>("effects")?).call((has_unawaited_work,))
            };
            let output = step().map_err(|error| why(&ctx, &error))?;
            async_calls::tested_promise(&ctx).map_or(Ok(output), Err)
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
        self.enter(|ctx| {
            let (result, unfinished) = self.meter.promises.track(&ctx, || {
                self.set_stamp(&ctx, stamp)?;
                call(&ctx)
            });
            match (result.map(outcome), unfinished) {
                (Ok(JsOutcome::Result(_) | JsOutcome::Fault(_)), Some(error)) => {
                    JsOutcome::Error(error)
                }
                (Ok(outcome), _) => outcome,
                (Err(error), _) => {
                    if self.meter.stopped().is_some() {
                        // Reading the exception's stack is a call, which would be interrupted too.
                        PollCounter::FULL.set(&ctx);
                    }
                    JsOutcome::Broken(why(&ctx, &error))
                }
            }
        })
    }

    /// Seals the heap, and saves it for [`Self::reset`] if that fits under the heap limit.
    pub fn save(&self, manifest: &Manifest) {
        self.meter.promises.release();
        self.runtime.run_gc();
        self.context.with(|ctx| PollCounter::FULL.set(&ctx));
        // Otherwise, a heap just below the threshold would be collected after every reset.
        let threshold = self.meter.heap() + self.meter.heap() / 2;
        // SAFETY: the context keeps its runtime alive, loading has ended, and `Heap` frees all
        // blocks when the runtime drops it.
        unsafe {
            let runtime = self.context.get_runtime_ptr();
            flower_quickjs::JS_Seal(runtime);
            qjs::JS_SetGCThreshold(runtime, threshold as _);
        }
        self.blocks.take_snapshot();
        if !manifest.derived.is_empty() {
            self.blocks.keep_snapshot();
        }
        self.is_used.set(false);
    }

    /// Returns the runtime to its state at [`Self::save`]. Returns false if a script has run and
    /// the snapshot is missing.
    pub fn reset(&mut self) -> bool {
        if self.is_used.get() {
            self.meter.promises.release();
            // SAFETY: the exclusive borrow means that no script runs and no value is on the stack.
            // Rust refers into the heap only through `handles`, `namespace` and `context`, which
            // have not changed since the snapshot, and through the rejection that was just released.
            // The heap owns Rust memory only through the native functions, which are immortal.
            self.is_used.set(!unsafe { self.blocks.restore_snapshot() });
        }
        !self.is_used.get()
    }

    /// Frees unreachable cycles.
    pub fn collect_garbage(&self) {
        self.runtime.run_gc();
    }

    /// Sets the running action's state aside, and resets the runtime; `None` without a snapshot.
    pub fn suspend(&mut self) -> Option<Suspended> {
        self.meter.promises.release();
        // SAFETY: as in `reset`.
        let heap = unsafe { self.blocks.suspend() }?;
        self.is_used.set(false);
        Some(Suspended {
            heap,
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
        self.is_used.set(true);
        self.meter.exchange(suspended.account);
        self.globals.random.exchange(suspended.random);
        // SAFETY: by the contract, and as in `reset`.
        unsafe { self.blocks.resume(suspended.heap) }
    }

    /// The size of the heap after loading.
    pub fn loaded_bytes(&self) -> u64 {
        self.blocks.loaded_bytes()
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
