//! The JavaScript isolates that a worker keeps between calls.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use flower_api::{Revision, access::Caller, manifest::Manifest, wire::code};
use flower_engine::{
    BundleError, CallError, Cost, Deadline, Deployment, Evaluated, Isolate, Limits, PatchBuilder,
    ReadSet, Stamp, View, ViewError,
    admin::import::Roots,
    deploy::{self, ActiveCache, BatchTask, Layout},
    jobs::{Due, Executed},
    js,
    txn::paging::CursorKeys,
};
use flower_runtime::{
    env::{Clock, Mono},
    memory::Reservation,
};
use parking_lot::{Mutex, MutexGuard};
use rand::{RngExt, rngs::StdRng};

use super::{
    LOAD_FACTOR, Purpose, Report,
    actions::Heaps,
    bundles::Bundles,
    problems::internal,
    unloading::Unload,
    write_memory::{Grant, Turn, Writes},
};

/// How long a bundle stays loaded after a backfill batch. That of a dry run is in no partition.
const BACKFILL_PAUSE: Duration = Duration::from_secs(5);

/// The reservation of a thread's heaps changes by this many bytes at a time.
const STEP_BYTES: u64 = 256 << 10;

/// State that a worker thread shares with the supervisor.
#[derive(Default)]
pub(super) struct WorkerState {
    /// The number of heaps, including those of actions.
    pub heaps: AtomicU64,
    pub heap_bytes: AtomicU64,
    /// The memory of the heaps of actions, and of waiting actions.
    pub action_bytes: AtomicU64,
    /// Hash of the running bundle.
    pub bundle: Mutex<Option<String>>,
    /// The error message of an interrupted call.
    pub stopped: Mutex<Option<String>>,
    /// Whether responses include uncaught exceptions.
    pub error_details: AtomicBool,
    /// The keys of cursors.
    pub cursor_keys: Mutex<CursorKeys>,
    /// The isolates to drop before the next call.
    pub unload: Mutex<Option<Unload>>,
    /// Whether the worker is loading a bundle, and when that last changed.
    pub loading: Mutex<(bool, Mono)>,
    /// Its thread's CPU time shortly before the running call, and when that was read.
    pub cpu_time: Mutex<Option<(Duration, Mono)>>,
}

impl WorkerState {
    /// Saves an interrupted call's error message for the response.
    fn note<T>(&self, ended: &Result<T, CallError>, deadline: &Deadline) {
        if let Err(CallError::Refused(problem)) = ended
            && problem.code == code::BUDGET
            && deadline.passed()
        {
            *self.stopped.lock() = Some(problem.detail.clone());
        }
    }
}

/// A worker's isolates, at most two. Partitions that run the same bundle share one, because
/// every call starts from the loaded heap.
pub struct Isolates {
    limits: Limits,
    pub(super) state: Arc<WorkerState>,
    clock: Arc<dyn Clock>,
    entropy: Arc<Mutex<StdRng>>,
    bundles: Arc<Bundles>,
    memory: Reservation,
    writes: Arc<Writes>,
    /// The hash of the last backfill batch, and when that ended.
    last_backfill: Option<(String, Mono)>,
    pub(crate) active: ActiveCache,
    /// The leader's clock when the current command was admitted.
    pub(crate) wall_ms: u64,
    /// The isolate that served the last call.
    kept: Option<Isolate>,
    /// Another bundle: one that is being backfilled, or that other partitions run.
    spare: Option<Isolate>,
    /// The layout of `_` by hash and activation revision; reading it means reading the bundle.
    root: Option<(String, Revision, Layout)>,
    /// Whether this worker has served a named partition.
    shared: bool,
    cost: Option<Cost>,
    report: Option<Report>,
    /// Whether the current evaluation may be dropped and repeated.
    is_deferrable: bool,
    pub(super) actions: Heaps,
}

/// One evaluation.
pub struct Call<'a> {
    /// Hash of the deployment.
    pub hash: &'a str,
    /// Query or mutation.
    pub purpose: Purpose,
    /// The function.
    pub name: &'a str,
    /// Arguments, JSON.
    pub args: &'a str,
    /// The state that it sees.
    pub view: Arc<dyn View>,
    /// Time, revision and seed.
    pub stamp: Stamp,
}

impl Isolates {
    /// The time that a call has taken since `started`, without loading its bundle.
    pub(crate) fn run_time(&self, started: Mono) -> Duration {
        self.clock.mono() - started.max(self.state.loading.lock().1)
    }

    pub(super) fn new(
        limits: Limits,
        state: Arc<WorkerState>,
        clock: Arc<dyn Clock>,
        entropy: Arc<Mutex<StdRng>>,
        bundles: Arc<Bundles>,
        memory: Reservation,
    ) -> Self {
        Self {
            limits,
            state,
            clock,
            entropy,
            bundles,
            writes: Arc::new(Writes::new(memory.account().clone())),
            memory,
            last_backfill: None,
            active: ActiveCache::default(),
            wall_ms: 0,
            kept: None,
            spare: None,
            root: None,
            shared: false,
            cost: None,
            report: None,
            is_deferrable: false,
            actions: Heaps::default(),
        }
    }

    /// Evaluates a call for [`Caller::Service`].
    ///
    /// # Errors
    /// See [`CallError`].
    pub fn evaluate(
        &mut self,
        call: Call<'_>,
        deadline: &Deadline,
    ) -> Result<Evaluated, CallError> {
        self.evaluate_as(Caller::Service, call, deadline)
    }

    /// Runs one evaluation, without other effects. `None` if it must be repeated once a page has
    /// been read; its console output is then dropped.
    pub(crate) fn deferrable<T>(&mut self, evaluate: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.is_deferrable = true;
        let result = flower_store::deferrable(|| evaluate(self));
        self.is_deferrable = false;
        match (&result, &mut self.report) {
            (Some(_), Some(report)) => js::emit_held(&mut report.console),
            (Some(_), None) => {}
            (None, _) => self.cost = None,
        }
        result
    }

    /// Runs a mutation or a job, which reserves memory as its writes grow.
    pub(crate) fn reserving<T>(
        &mut self,
        turn: Turn,
        reserved: Option<Reservation>,
        evaluate: impl FnOnce(&mut Self) -> T,
    ) -> (T, Grant) {
        self.writes.begin(turn, reserved);
        (evaluate(self), self.writes.end())
    }

    pub(crate) fn evaluate_as(
        &mut self,
        caller: Caller,
        call: Call<'_>,
        deadline: &Deadline,
    ) -> Result<Evaluated, CallError> {
        *self.state.bundle.lock() = Some(call.hash.to_owned());
        let error_details = self.state.error_details.load(Ordering::Relaxed);
        let is_deferrable = self.is_deferrable;
        let isolate = self.isolate(&*call.view, call.hash)?;
        isolate.hold_console(is_deferrable);
        isolate.set_caller(caller.clone());
        let evaluate = match call.purpose {
            Purpose::Query => Isolate::query,
            Purpose::Mutation => Isolate::mutate,
        };
        let mut evaluated = evaluate(
            isolate, call.name, call.args, call.view, call.stamp, deadline,
        );
        isolate.hold_console(false);
        if let (Err(CallError::Refused(problem)), Some(thrown)) = (&mut evaluated, isolate.thrown())
            && error_details
            && problem.code != code::BUDGET
        {
            problem.detail = format!("{} failed: {}", call.name, thrown.trim_end());
        }
        self.report = Some(Report {
            declared: isolate
                .deployment()
                .manifest
                .functions
                .contains_key(call.name),
            rows_read: isolate.rows_read(),
            rows_written: evaluated.as_ref().map_or(0, |done| done.cost.rows_written),
            caller,
            thrown: isolate.thrown().map(str::to_owned),
            console: isolate.take_console(),
        });
        self.cost = evaluated.as_ref().ok().map(|done| done.cost);
        self.state.note(&evaluated, deadline);
        evaluated
    }

    /// Runs a due timer; see [`Isolate::fire`].
    pub(crate) fn fire(
        &mut self,
        hash: &str,
        due: &Due,
        view: Arc<dyn View>,
        stamp: Stamp,
        deadline: &Deadline,
    ) -> Result<Executed, CallError> {
        *self.state.bundle.lock() = Some(hash.to_owned());
        let isolate = self.isolate(&*view, hash)?;
        let fired = isolate.fire(due, view, stamp, deadline);
        self.report = Some(Report {
            declared: true,
            rows_read: isolate.rows_read(),
            rows_written: fired.as_ref().map_or(0, |done| done.rows_written),
            console: isolate.take_console(),
            ..Report::default()
        });
        fired
    }

    /// Takes what this job's evaluation did; the default if it ran none.
    pub(crate) fn take_report(&mut self) -> Report {
        self.report.take().unwrap_or_default()
    }

    /// A new secret seed.
    pub(crate) fn entropy(&self) -> [u8; 32] {
        self.entropy.lock().random()
    }

    /// Takes the cost of the last evaluation, if it succeeded.
    pub(crate) fn take_cost(&mut self) -> Option<Cost> {
        self.cost.take()
    }

    /// Loads the deployment with this hash, unless it is already loaded.
    ///
    /// # Errors
    /// See [`CallError`].
    pub fn warm(&mut self, view: &dyn View, hash: &str) -> Result<(), CallError> {
        self.isolate(view, hash).map(drop)
    }

    /// Materializes root cells in the deployment with this hash; see [`Isolate::store`].
    ///
    /// # Errors
    /// See [`CallError`].
    pub fn store(
        &mut self,
        hash: &str,
        roots: &Roots,
        view: Arc<dyn View>,
        stamp: Stamp,
        deadline: &Deadline,
    ) -> Result<(PatchBuilder, bool), CallError> {
        *self.state.bundle.lock() = Some(hash.to_owned());
        let isolate = self.isolate(&*view, hash)?;
        isolate.store(roots, view, stamp, deadline)
    }

    /// Evaluates the derived values of one backfill batch.
    ///
    /// # Errors
    /// See [`CallError`].
    pub fn build(
        &mut self,
        task: &BatchTask,
        stamp: Stamp,
        deadline: &Deadline,
    ) -> Result<deploy::EvaluatedBatch, CallError> {
        let build = |isolate: &mut Isolate| isolate.build(task, stamp, deadline);
        self.with_next(&task.deployment, deadline, build)
    }

    /// Runs `work` with a deployment that is not active, beside the one that is.
    pub fn with_next<T>(
        &mut self,
        deployment: &Arc<Deployment>,
        deadline: &Deadline,
        work: impl FnOnce(&mut Isolate) -> Result<T, CallError>,
    ) -> Result<T, CallError> {
        let hash = &deployment.hash;
        *self.state.bundle.lock() = Some(hash.clone());
        if runs(&self.kept, hash) {
            std::mem::swap(&mut self.kept, &mut self.spare);
        }
        let mut isolate = match self
            .spare
            .take()
            .filter(|spare| spare.deployment().hash == *hash)
        {
            Some(isolate) => isolate,
            None => self.load(Arc::clone(deployment))?,
        };
        isolate.set_layout(Layout::of(deployment))?;
        let done = work(&mut isolate);
        self.spare = done.is_ok().then_some(isolate);
        self.last_backfill = Some((hash.clone(), self.clock.mono()));
        self.state.note(&done, deadline);
        done
    }

    pub(super) fn load(&mut self, deployment: Arc<Deployment>) -> Result<Isolate, CallError> {
        self.load_with(deployment, Isolate::new)
    }

    pub(super) fn load_with(
        &mut self,
        mut deployment: Arc<Deployment>,
        load: fn(Arc<Deployment>, &Limits) -> Result<Isolate, flower_engine::BundleError>,
    ) -> Result<Isolate, CallError> {
        self.unload_replaced();
        self.bundles.share_source(&mut deployment);
        let hash = deployment.hash.clone();
        let loaded = self.loading(|| {
            let _turn = self.load_turn();
            load(deployment, &self.limits)
        });
        let mut isolate = loaded.map_err(|why| {
            let detail = format!("cannot load deployment {hash} on this node: {why}");
            CallError::Refused(internal(detail))
        })?;
        isolate.seed_crypto(self.entropy());
        isolate.set_write_memory(self.writes.clone());
        Ok(isolate)
    }

    /// Compiling briefly takes several times the memory of the result, and all threads do it after
    /// a deployment. With little memory left they take turns, for a part of their time limit.
    fn load_turn(&self) -> Option<MutexGuard<'_, ()>> {
        let free = self.memory.account().balance().available_for(0);
        let max_wait = Duration::from_millis(self.limits.wall_ms.saturating_mul(LOAD_FACTOR / 3));
        let is_short = free < self.limits.heap_bytes;
        is_short.then(|| self.bundles.load_turn.try_lock_for(max_wait))?
    }

    /// Runs `load` under the loading time limit; the call's own limit restarts afterwards.
    pub(super) fn loading<T>(&self, load: impl FnOnce() -> T) -> T {
        *self.state.loading.lock() = (true, self.clock.mono());
        let loaded = load();
        *self.state.loading.lock() = (false, self.clock.mono());
        loaded
    }

    /// The retention that a mutation declares, if its bundle served the last call.
    pub(crate) fn retention_ms(&self, hash: &str, mutation: &str) -> Option<u64> {
        let deployment =
            Some(self.kept.as_ref()?.deployment()).filter(|deployment| deployment.hash == hash)?;
        deployment.manifest.functions.get(mutation)?.retention_ms
    }

    /// Takes the read set of the last call, if it started and then failed.
    pub fn take_failed_reads(&mut self) -> Option<ReadSet> {
        self.kept.as_mut()?.take_failed_reads()
    }

    /// Whether the last call read its caller, or tried to.
    pub(crate) fn has_read_caller(&self) -> bool {
        self.kept.as_ref().is_some_and(Isolate::has_read_caller)
    }

    /// The exception of the last call, if it failed with `internal`. Clients see it only if
    /// [`super::Workers::set_error_details`] is enabled.
    pub fn thrown(&self) -> Option<&str> {
        self.kept.as_ref()?.thrown()
    }

    /// The cost of the last call, if it started and then failed.
    pub fn failed_cost(&self) -> Option<Cost> {
        self.kept.as_ref()?.failed_cost()
    }

    /// Reads the declarations of a bundle, by the rules for one that was deployed before.
    ///
    /// # Errors
    /// If it does not load.
    pub fn inspect(&self, source: &str, deadline: &Deadline) -> Result<Manifest, BundleError> {
        let hash = deploy::hash(source);
        if let Some((known, manifest)) = &*self.bundles.inspected.lock()
            && *known == hash
        {
            return Ok(manifest.clone());
        }
        let manifest = js::inspect(source, &self.limits, deadline, js::Origin::Stored)?.manifest;
        *self.bundles.inspected.lock() = Some((hash, manifest.clone()));
        Ok(manifest)
    }

    /// The active deployment of `view`, if this worker has loaded its bundle.
    pub(crate) fn loaded(&mut self, view: &dyn View) -> Result<Option<Arc<Deployment>>, ViewError> {
        let Some((hash, _)) = self.active.get(view)? else {
            return Ok(None);
        };
        let layout = self.layout(view, &hash)?;
        let mut slots = [&self.kept, &self.spare].into_iter();
        let Some(Some(isolate)) = slots.find(|slot| runs(slot, &hash)) else {
            return Ok(None);
        };
        let mut deployment = isolate.deployment().clone();
        layout.apply(&mut deployment)?;
        Ok(Some(Arc::new(deployment)))
    }

    fn isolate(&mut self, view: &dyn View, hash: &str) -> Result<&mut Isolate, CallError> {
        let layout = self.layout(view, hash)?;
        if !runs(&self.kept, hash) {
            let previous = self.kept.take().filter(|_| self.shared);
            self.kept = self.spare.take_if(|spare| spare.deployment().hash == hash);
            self.spare = previous.or(self.spare.take());
        }
        if self.kept.is_none() {
            self.kept = Some(self.load(stored(view, hash)?)?);
        }
        let isolate = self.kept.as_mut().expect("it was just loaded");
        isolate.set_layout(layout)?;
        isolate.set_wall_clock(self.wall_ms);
        isolate.set_cursor_keys(self.state.cursor_keys.lock().clone());
        Ok(isolate)
    }

    fn layout(&mut self, view: &dyn View, hash: &str) -> Result<Layout, ViewError> {
        if view.is_named_partition() {
            self.shared = true;
            return Layout::read(view, hash);
        }
        let active = self
            .active
            .get(view)?
            .filter(|(active, _)| **active == *hash);
        let since = active.map_or(Revision(0), |(_, since)| since);
        if let Some((cached, at, layout)) = &self.root
            && (cached.as_str(), *at) == (hash, since)
        {
            return Ok(layout.clone());
        }
        let deployment = stored(view, hash)?;
        // A later release may have read other declarations from the same source.
        for slot in [&mut self.kept, &mut self.spare] {
            slot.take_if(|old| {
                old.deployment().hash == hash && old.deployment().manifest != deployment.manifest
            });
        }
        let layout = Layout::of(&deployment);
        self.root = Some((hash.to_owned(), since, layout.clone()));
        Ok(layout)
    }

    /// Runs after each call, and drops isolates that are worn out or unhealthy.
    pub(super) fn settle(&mut self) {
        self.report = None;
        for slot in [&mut self.kept, &mut self.spare] {
            slot.take_if(|isolate| isolate.must_recycle());
        }
        self.publish_sizes();
        *self.state.bundle.lock() = None;
    }

    /// Drops the isolates of bundles that no partition runs.
    pub(super) fn unload_replaced(&mut self) {
        let bundles = self.bundles.clone();
        let now = self.clock.mono();
        self.last_backfill
            .take_if(|(_, ended)| *ended + BACKFILL_PAUSE < now);
        let backfilling = self.last_backfill.as_ref().map(|(hash, _)| hash.clone());
        self.unload(|hash| backfilling.as_deref() != Some(hash) && bundles.is_replaced(hash));
    }

    /// Drops the isolates whose bundle's hash matches, except those in which actions wait.
    pub(super) fn unload(&mut self, matches: impl Fn(&str) -> bool) {
        for slot in [&mut self.kept, &mut self.spare] {
            slot.take_if(|isolate| matches(&isolate.deployment().hash));
        }
        self.actions.unload_unused(matches);
        self.publish_sizes();
    }

    fn publish_sizes(&mut self) {
        let isolates = || self.kept.iter().chain(&self.spare);
        let count = isolates().count() + self.actions.count();
        let bytes: u64 = isolates().map(Isolate::memory_bytes).sum();
        self.memory
            .cover(bytes + self.actions.shared_bytes(), STEP_BYTES);
        let state = &self.state;
        state.heaps.store(count as u64, Ordering::Relaxed);
        state.heap_bytes.store(bytes, Ordering::Relaxed);
        state
            .action_bytes
            .store(self.actions.bytes(), Ordering::Relaxed);
    }
}

fn runs(slot: &Option<Isolate>, hash: &str) -> bool {
    slot.as_ref()
        .is_some_and(|isolate| isolate.deployment().hash == hash)
}

fn stored(view: &dyn View, hash: &str) -> Result<Arc<Deployment>, ViewError> {
    let missing = || {
        ViewError(format!(
            "the active deployment {hash} is missing from storage"
        ))
    };
    deploy::load(view, hash)?.ok_or_else(missing)
}
