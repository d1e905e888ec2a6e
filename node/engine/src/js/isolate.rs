//! An isolate is a QuickJS runtime that serves one deployment on one thread. It loads the bundle
//! once, evaluates calls under limits, and reports when it must be replaced.

mod actions;
mod insertions;
mod inspection;
mod loading;
mod timers;
mod waiting;

use std::{rc::Rc, sync::Arc};

use flower_api::{access::Caller, logs::Line, manifest::FunctionKind, wire::code};

use super::{
    BundleError, Cost, Deadline, Evaluated, Limits, Stamp, builtin,
    calls::{self, Failure},
    engine::{Engine, JsOutcome},
    globals::Globals,
    host::{Running, Slot},
    meter::Meter,
};
use crate::{
    LogScope,
    data::{
        reads::ReadSet,
        view::{PatchBuilder, View},
    },
    deploy::{self, Backfill, BatchTask, Deployment},
    error::CallError,
    problem,
    txn::{
        cursor::BAD_CURSOR,
        derived::{Building, PAGE_ROWS, Roots},
        memory::WriteMemory,
        paging::CursorKeys,
        transaction::{DbError, Transaction},
    },
};

pub use inspection::{Inspection, inspect};
pub(crate) use loading::Loaded;

/// A QuickJS runtime for one deployment. It is not `Send`, and its thread needs a stack of at least
/// four times `Limits::stack_bytes`. Every call starts from the heap of the loaded bundle.
pub struct Isolate {
    // Dropped in this order: the engine's closures hold the slot and the meter.
    engine: Engine,
    slot: Slot,
    meter: Rc<Meter>,
    deployment: Arc<Deployment>,
    layout: deploy::Layout,
    limits: Limits,
    wall_ms: Option<u64>,
    caller: Caller,
    write_memory: Option<Arc<dyn WriteMemory>>,
    cursor_keys: CursorKeys,
    index_guards: Arc<[String]>,
    waiting: waiting::Actions,
    spent: bool,
    thrown: Option<String>,
    failed_reads: Option<ReadSet>,
    failed_cost: Option<Cost>,
    rows_read: u64,
    has_read_caller: bool,
}

impl Isolate {
    /// Loads a deployment.
    ///
    /// # Errors
    /// When the bundle does not load under these limits.
    pub fn new(deployment: Arc<Deployment>, limits: &Limits) -> Result<Self, BundleError> {
        let globals = Globals::of(&deployment.source);
        Self::with_globals(deployment, limits, globals)
    }

    /// Like [`Self::new`], with the streams that any action can get from a body.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn for_actions(deployment: Arc<Deployment>, limits: &Limits) -> Result<Self, BundleError> {
        let globals = Globals::for_actions(&deployment.source);
        Self::with_globals(deployment, limits, globals)
    }

    fn with_globals(
        deployment: Arc<Deployment>,
        limits: &Limits,
        globals: Globals,
    ) -> Result<Self, BundleError> {
        let Loaded {
            engine,
            slot,
            meter,
            ..
        } = Loaded::new(&deployment.source, limits, &Deadline::never(), globals)?;
        let index_guards = engine.serve(&deployment.manifest)?.into();
        engine.save(&deployment.manifest);
        Ok(Self {
            engine,
            slot,
            meter,
            layout: deploy::Layout::of(&deployment),
            deployment,
            limits: *limits,
            wall_ms: None,
            caller: Caller::Service,
            write_memory: None,
            cursor_keys: CursorKeys::default(),
            index_guards,
            waiting: waiting::Actions::default(),
            spent: false,
            thrown: None,
            failed_reads: None,
            failed_cost: None,
            rows_read: 0,
            has_read_caller: false,
        })
    }

    /// Seeds `crypto` and `tx.uuid`, which throw until then. Every isolate needs its own secret seed.
    pub fn seed_crypto(&mut self, entropy: [u8; 32]) {
        self.engine.seed_crypto(entropy);
    }

    pub(crate) fn has_global(&self, name: &str) -> bool {
        self.engine.has_global(name)
    }

    /// Points the stack trace of a failure at the source files.
    fn locate(&self, mut failure: Failure) -> Failure {
        failure.log = failure.log.map(|text| self.meter.source.locate(text));
        failure
    }

    /// The loaded deployment.
    pub fn deployment(&self) -> &Deployment {
        &self.deployment
    }

    /// Switches to the indexes and cells of another deployment of the same bundle.
    ///
    /// # Errors
    /// If the layout is corrupt.
    pub fn set_layout(&mut self, layout: deploy::Layout) -> Result<(), crate::ViewError> {
        if self.layout != layout {
            layout.replace(&self.layout, Arc::make_mut(&mut self.deployment))?;
            self.layout = layout;
        }
        Ok(())
    }

    /// Sets the caller of the next query or mutation only. The default is [`Caller::Service`].
    pub fn set_caller(&mut self, caller: Caller) {
        self.caller = caller;
    }

    /// Makes all later calls ask `memory` before their writes grow large.
    pub fn set_write_memory(&mut self, memory: Arc<dyn WriteMemory>) {
        self.write_memory = Some(memory);
    }

    /// Makes all later calls encrypt their cursors.
    pub fn set_cursor_keys(&mut self, keys: CursorKeys) {
        self.cursor_keys = keys;
    }

    /// Evaluates a query. An empty string means no arguments.
    ///
    /// # Errors
    /// See [`CallError`].
    pub fn query(
        &mut self,
        name: &str,
        args: &str,
        view: Arc<dyn View>,
        stamp: Stamp,
        deadline: &Deadline,
    ) -> Result<Evaluated, CallError> {
        self.call(FunctionKind::Query, name, args, view, stamp, deadline)
    }

    /// Evaluates a mutation. An empty string means no arguments.
    ///
    /// # Errors
    /// See [`CallError`].
    pub fn mutate(
        &mut self,
        name: &str,
        args: &str,
        view: Arc<dyn View>,
        stamp: Stamp,
        deadline: &Deadline,
    ) -> Result<Evaluated, CallError> {
        self.call(FunctionKind::Mutation, name, args, view, stamp, deadline)
    }

    fn call(
        &mut self,
        kind: FunctionKind,
        name: &str,
        args: &str,
        view: Arc<dyn View>,
        stamp: Stamp,
        deadline: &Deadline,
    ) -> Result<Evaluated, CallError> {
        self.forget_failure();
        let deployment = Arc::clone(&self.deployment);
        let caller = std::mem::take(&mut self.caller);
        if let Some(problem) = caller.denial(name, calls::declaration(&deployment.manifest, name)) {
            return Err(CallError::Refused(problem));
        }
        let function = calls::find(&deployment.manifest, kind, name)?;
        let args = if args.is_empty() { "{}" } else { args };
        let (args, parsed) = calls::parse_args(name, function, args, &self.limits)?;
        let writable = kind == FunctionKind::Mutation;
        let is_for_end_user = caller.is_end_user() || builtin::is_for_end_user(name, &parsed);
        let mut transaction = self.begin(view, caller, stamp, deadline, writable)?;
        transaction.has_client = true;
        if is_for_end_user && let Some(problem) = deploy::outdated_rules(&*transaction.view)? {
            return Err(CallError::Refused(problem));
        }
        let inserted = insertions::run(&mut transaction, name, parsed);
        let (outcome, running) = self.run(transaction, deadline, |engine| match inserted {
            Some(inserted) => inserted.finish(engine, stamp),
            None => engine.invoke(kind, name, &args, stamp),
        });
        let validated = match running {
            Some(mut running) => {
                let reads = std::mem::take(&mut running.transaction.reads).finish();
                let mut cost = running.transaction.cost;
                cost.gas = self.meter.gas();
                match self.validate_outcome(name, function, outcome, running) {
                    Ok((result, patch)) => Ok(Evaluated {
                        result,
                        patch: writable.then_some(patch),
                        cost,
                        reads,
                    }),
                    Err(failure) => {
                        self.failed_reads = Some(reads);
                        self.failed_cost = Some(cost);
                        Err(failure)
                    }
                }
            }
            None => Err(calls::broken(name, "the call lost its transaction")),
        };
        validated.map_err(|failure| {
            let failure = self.locate(failure);
            let _span = LogScope::enter();
            match (&failure.log, &failure.error) {
                (Some(why), _) => tracing::warn!(target: "app", function = name, "{why}"),
                (None, CallError::Refused(problem)) if problem.code == code::BUDGET => {
                    tracing::warn!(target: "app", function = name, "{}", problem.detail);
                }
                _ => {}
            }
            self.thrown = failure.log;
            failure.error
        })
    }

    fn forget_failure(&mut self) {
        self.thrown = None;
        self.failed_reads = None;
        self.failed_cost = None;
        self.rows_read = 0;
        self.has_read_caller = false;
        self.meter.console.borrow_mut().clear();
    }

    /// Starts a transaction. All application code runs in one, and never on a heap that was used.
    fn begin(
        &mut self,
        view: Arc<dyn View>,
        caller: Caller,
        stamp: Stamp,
        deadline: &Deadline,
        writable: bool,
    ) -> Result<Transaction, CallError> {
        if !self.engine.reset() {
            let why = "this isolate cannot be reset; replace it when `must_recycle` says so";
            return Err(CallError::Refused(problem::internal(why)));
        }
        let deployment = Arc::clone(&self.deployment);
        let deadline = deadline.clone();
        let mut tx = Transaction::new(view, deployment, self.limits, stamp, deadline, writable);
        tx.wall_ms = self.wall_ms.unwrap_or(stamp.now_ms);
        tx.caller = caller;
        tx.cursor_keys = self.cursor_keys.clone();
        tx.index_guards = Arc::clone(&self.index_guards);
        tx.memory = self.write_memory.clone().filter(|_| writable);
        Ok(tx)
    }

    /// Evaluates the derived values of a backfill batch. This isolate must have the new bundle
    /// loaded.
    ///
    /// # Errors
    /// See [`CallError`].
    pub fn build(
        &mut self,
        task: &BatchTask,
        stamp: Stamp,
        deadline: &Deadline,
    ) -> Result<deploy::EvaluatedBatch, CallError> {
        self.page(task, &Roots::default(), stamp, deadline)
    }

    /// Evaluates a backfill batch with these additional roots.
    fn page(
        &mut self,
        task: &BatchTask,
        roots: &Roots,
        stamp: Stamp,
        deadline: &Deadline,
    ) -> Result<deploy::EvaluatedBatch, CallError> {
        self.forget_failure();
        let view = Arc::clone(&task.view);
        let mut transaction = self.begin(view, Caller::Service, stamp, deadline, true)?;
        // A backfill has its own limits.
        transaction.limits = self.limits.for_build();
        transaction.building = Some(Building::new(task, &self.limits));
        for root in &roots.0 {
            transaction.set_root(root, true).map_err(unbuilt)?;
        }
        let (outcome, running) = self.run(transaction, deadline, |engine| engine.build(stamp));
        let lost = || calls::broken("the backfill", "the batch lost its transaction").error;
        let running = running.ok_or_else(lost)?;
        self.ended(&running)?;
        match outcome {
            JsOutcome::Result(_) => running.transaction.finish_page().ok_or_else(lost),
            JsOutcome::Fault(why) | JsOutcome::Error(why) | JsOutcome::Broken(why) => {
                Err(CallError::Refused(problem::internal(format!(
                    "evaluating derived values failed: {why}"
                ))))
            }
        }
    }

    /// Runs a script against a transaction and returns the call's final state.
    fn run(
        &mut self,
        transaction: Transaction,
        deadline: &Deadline,
        act: impl FnOnce(&Engine) -> JsOutcome,
    ) -> (JsOutcome, Option<Box<Running>>) {
        let limits = transaction.limits;
        *self.slot.borrow_mut() = Some(Box::new(Running {
            transaction,
            failure: None,
            bad_cursor: false,
        }));
        self.meter.begin(&limits, deadline);
        let outcome = act(&self.engine);
        let running = self.slot.borrow_mut().take();
        self.rows_read = running
            .as_ref()
            .map_or(0, |call| call.transaction.cost.rows_read);
        self.has_read_caller =
            (running.as_ref()).is_some_and(|call| call.transaction.has_read_caller);
        self.spent |= self.meter.stopped().is_some();
        // Now rather than before the next call, so that an idle isolate holds no garbage.
        self.engine.reset();
        (outcome, running)
    }

    /// Makes cells roots and evaluates them and their dependencies, up to the budget of one
    /// backfill batch. Returns the patch and whether the work is complete. If it is not, apply the
    /// patch and repeat the call.
    ///
    /// # Errors
    /// See [`CallError`].
    pub fn store(
        &mut self,
        roots: &Roots,
        view: Arc<dyn View>,
        stamp: Stamp,
        deadline: &Deadline,
    ) -> Result<(PatchBuilder, bool), CallError> {
        let task = BatchTask {
            build: Backfill::of_running(&self.deployment),
            deployment: Arc::clone(&self.deployment),
            running: Arc::clone(&self.deployment),
            view,
            rows: PAGE_ROWS,
        };
        let (patch, _, all) = self.page(&task, roots, stamp, deadline)?;
        Ok((patch, all))
    }

    /// Returns the error that stopped the call, even if the script caught the exception.
    fn ended(&self, running: &Running) -> Result<(), CallError> {
        let error = match (&running.failure, self.meter.stopped()) {
            (Some(failure), _) => failure.clone(),
            (None, Some(stop)) => self.meter.refusal(stop),
            (None, None) => return Ok(()),
        };
        Err(match running.transaction.evaluating() {
            Some(cell) => problem::while_evaluating(error, &cell),
            None => error,
        })
    }

    /// Converts an outcome to a result. An error that stopped the call takes precedence.
    fn validate_outcome(
        &self,
        name: &str,
        function: &flower_api::manifest::Function,
        outcome: JsOutcome,
        running: Box<Running>,
    ) -> Result<(String, PatchBuilder), Failure> {
        let result = match self.ended(&running) {
            Ok(()) => calls::result(name, function, outcome, running.bad_cursor, &self.limits),
            Err(error) => Err(calls::stopped(name, function, error, outcome, &self.limits)),
        };
        let transaction = running.transaction;
        let is_trusted = match transaction.caller {
            Caller::Service | Caller::Admin => true,
            // Errors of file functions reach the user who uploads or downloads.
            Caller::Action => !name.starts_with("__files."),
            Caller::Anonymous | Caller::User(_) | Caller::AnyUser => false,
        };
        match result {
            Ok(result) => Ok((result, transaction.finish().1)),
            Err(failure) if is_trusted => Err(failure),
            Err(failure) => Err(failure.for_end_user(name, transaction.public_message.as_deref())),
        }
    }

    /// Takes the read set of the last call, if it failed. A fault in a receipt or a watch stays
    /// valid until one of these reads is overwritten.
    pub fn take_failed_reads(&mut self) -> Option<ReadSet> {
        self.failed_reads.take()
    }

    /// The cost of the last call, if it failed after starting.
    pub fn failed_cost(&self) -> Option<Cost> {
        self.failed_cost
    }

    /// Whether this isolate must be replaced: it ran out of memory, was interrupted, holds a broken
    /// or very large action, or has given up its snapshot for lack of memory.
    pub fn must_recycle(&self) -> bool {
        self.spent || self.retains_too_much() || self.engine.snapshot_bytes().is_none()
    }

    fn retains_too_much(&self) -> bool {
        let (limit, loaded) = (self.limits.heap_bytes, self.engine.loaded_bytes());
        // Only an unfinished action retains anything. A large bundle may still retain a quarter of
        // what it leaves free.
        self.heap_bytes() > (limit / 2).max(loaded + limit.saturating_sub(loaded) / 4)
    }

    /// The exception of the last call, if it failed as `internal`. It has already been logged under
    /// the target `app`, in the caller's span. Never send it to clients.
    pub fn thrown(&self) -> Option<&str> {
        self.thrown.as_deref()
    }

    /// Keeps console output from the node's log, for an evaluation that may be dropped.
    pub fn hold_console(&self, holds: bool) {
        self.meter.holds_console.set(holds);
    }

    /// Takes the console output of the last evaluation.
    pub fn take_console(&mut self) -> Vec<Line> {
        self.meter.console.take()
    }

    /// The rows that the last evaluation read, whether or not it succeeded.
    pub fn rows_read(&self) -> u64 {
        self.rows_read
    }

    /// Whether the last evaluation read its caller, or tried to.
    pub fn has_read_caller(&self) -> bool {
        self.has_read_caller
    }

    /// The gas used by the last evaluation, or by loading the bundle if there was none.
    pub fn gas(&self) -> u64 {
        self.meter.gas()
    }

    /// The source text of the bundle's functions.
    ///
    /// # Errors
    /// If the engine cannot extract it.
    pub(crate) fn texts(&self) -> Result<Texts, BundleError> {
        let texts = self.engine.texts()?;
        serde_json::from_str(&texts).map_err(|e| BundleError::one(e.to_string()))
    }

    /// Warnings about functions that are exported within an object.
    pub(crate) fn group_warnings(&self) -> Vec<String> {
        inspection::group_warnings(&self.engine)
    }

    /// The current size of the JavaScript heap.
    pub fn heap_bytes(&self) -> u64 {
        self.meter.heap()
    }

    /// Bytes of its heap and of the snapshot that resets it. Both fit in the heap limit.
    pub fn memory_bytes(&self) -> u64 {
        self.heap_bytes() + self.engine.snapshot_bytes().unwrap_or(0)
    }

    #[cfg(test)]
    pub(super) fn meter(&self) -> &Meter {
        &self.meter
    }

    #[cfg(test)]
    pub(super) fn meter_handle(&self) -> Rc<Meter> {
        Rc::clone(&self.meter)
    }
}

/// The source text of functions, by name.
#[derive(serde::Deserialize)]
pub(crate) struct Texts {
    /// Derived values.
    pub derived: Vec<(String, String)>,
    /// Queries and mutations.
    pub handlers: Vec<(String, String)>,
    /// Queries and mutations that the bundle does not export, by kind instead of name.
    pub hidden: Vec<(String, String)>,
    /// Actions and endpoints.
    pub actions: Vec<(String, String)>,
    /// Migrations.
    pub migrations: Vec<(String, String)>,
    /// The access rules of functions and files.
    pub rules: Vec<(String, String)>,
}

fn unbuilt(error: DbError) -> CallError {
    let why = match error {
        DbError::Stop(error) => return *error,
        DbError::Wrong(why)
        | DbError::Duplicate(why)
        | DbError::Referenced(why)
        | DbError::TooLarge(why)
        | DbError::Missing(why) => why,
        DbError::BadCursor => BAD_CURSOR.to_owned(),
    };
    CallError::Refused(problem::internal(format!("derived values: {why}")))
}
