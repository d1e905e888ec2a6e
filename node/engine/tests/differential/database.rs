//! The engine's side of the comparison. It runs calls on an in-memory view and decodes the stored
//! bytes independently, so that a bug in the engine's readers cannot hide one in its writers.

use std::sync::Arc;

use flower_api::{Revision, manifest::Manifest, wire::Problem};
use flower_engine::{
    CallError, Deadline, Deployment, Isolate, Limits, Patch, PatchBuilder, ReadSet, Stamp, View,
    ViewError,
    data::view::MemoryView,
    deploy::{self, BatchEnd, BatchTask, InjectedBug, Layout},
    inspect,
};
use serde_json::{Value, json};

use super::steps::Step;

/// Number of backfill batches after which their isolate is replaced. A node keeps it between
/// batches, but a backfill must also be able to continue in a fresh one.
const BATCHES_PER_ISOLATE: u32 = 4;

/// An application loaded into the engine.
pub struct TestDb {
    pub deployment: Arc<Deployment>,
    /// Loaded by the first call that needs it.
    isolate: Option<Isolate>,
    /// Number of calls after which the isolate is replaced.
    fresh_after: u32,
    calls: u32,
    /// The isolate of the current backfill, and the number of batches that it has evaluated.
    backfill: Option<(Isolate, u32)>,
    pub view: Arc<MemoryView>,
    /// Whether the application was deployed, rather than only loaded.
    pub deployed: bool,
}

/// The outcome of a call.
pub struct EngineOutcome {
    /// The response in the reference's format. Refusals have no detail.
    pub response: Value,
    pub patch: Option<Patch>,
    /// The read set, unless the call failed.
    pub reads: Option<ReadSet>,
}

impl TestDb {
    /// Loads a bundle, optionally with an injected bug.
    pub fn new(bundle: &str, bug: Option<InjectedBug>) -> Result<Self, String> {
        let mut deployment = Deployment::fresh(bundle, manifest(bundle)?);
        deployment.planted = bug;
        Ok(Self::empty(Arc::new(deployment), u32::MAX))
    }

    /// An empty database that replaces its isolate every `fresh_after` calls.
    pub fn empty(deployment: Arc<Deployment>, fresh_after: u32) -> Self {
        Self {
            deployment,
            isolate: None,
            fresh_after,
            calls: 0,
            backfill: None,
            view: Arc::default(),
            deployed: false,
        }
    }

    /// Deploys a bundle to an empty database.
    pub fn deployed(bundle: &str, revision: u64) -> Result<Self, String> {
        let mut db = Self::new(bundle, None)?;
        db.deployed = true;
        db.plan(bundle, db.deployment.manifest.clone(), revision)?;
        db.take_over()?;
        Ok(db)
    }

    /// Starts a deployment. Returns whether it needs a backfill.
    pub fn begin(&mut self, bundle: &str, revision: u64) -> Result<bool, String> {
        self.backfill = None;
        self.plan(bundle, manifest(bundle)?, revision)
    }

    fn plan(&mut self, bundle: &str, manifest: Manifest, revision: u64) -> Result<bool, String> {
        let revision = Revision(revision);
        let planned = deploy::plan_deployment(&*self.view, bundle, manifest, None, revision);
        let planned = planned.map_err(|e| e.to_string())?;
        Arc::make_mut(&mut self.view).apply(&planned.patch);
        Ok(planned.building)
    }

    /// Runs the next backfill batch.
    pub fn page(&mut self, rows: u64, revision: u64) -> Result<BatchEnd, String> {
        let view: Arc<dyn View> = Arc::clone(&self.view) as _;
        let stamp = stamp(revision);
        let mut evaluate = |task: BatchTask| {
            let (mut isolate, batches) = match self.backfill.take() {
                Some((isolate, batches)) if batches < BATCHES_PER_ISOLATE => (isolate, batches),
                _ => (isolate(&task.deployment).map_err(ViewError)?, 0),
            };
            isolate.set_layout(Layout::of(&task.deployment))?;
            let batch = isolate.build(&task, stamp, &Deadline::never());
            self.backfill = batch.is_ok().then_some((isolate, batches + 1));
            batch
        };
        let page = deploy::run_batch(&view, rows, None, stamp.revision, &mut evaluate);
        let page = page.map_err(|e| e.to_string())?.ok_or("no build")?;
        drop(view);
        Arc::make_mut(&mut self.view).apply(&page.patch);
        Ok(page.end)
    }

    /// Switches calls to the active deployment, and sweeps the previous one's data.
    pub fn take_over(&mut self) -> Result<(), String> {
        while let Some(patch) = deploy::sweep(&*self.view, 10).map_err(|e| e.to_string())? {
            Arc::make_mut(&mut self.view).apply(&patch);
        }
        let current = deploy::current(&*self.view).map_err(|e| e.to_string())?;
        self.deployment = current.ok_or("nothing is deployed")?;
        self.isolate = None;
        Ok(())
    }

    /// Runs a call and applies its writes.
    pub fn execute(&mut self, step: &Step) -> Result<EngineOutcome, String> {
        let executed = self.evaluate(step, Arc::clone(&self.view))?;
        if let Some(patch) = &executed.patch {
            Arc::make_mut(&mut self.view).apply(patch);
        }
        Ok(executed)
    }

    /// Evaluates a call against any view.
    pub fn evaluate(
        &mut self,
        step: &Step,
        view: Arc<MemoryView>,
    ) -> Result<EngineOutcome, String> {
        let isolate = match self.isolate.take() {
            Some(isolate) if self.calls < self.fresh_after && !isolate.must_recycle() => isolate,
            _ => {
                self.calls = 0;
                isolate(&self.deployment)?
            }
        };
        let isolate = self.isolate.insert(isolate);
        self.calls += 1;
        let stamp = stamp(step.revision);
        let (args, deadline) = (step.args(), Deadline::never());
        let done = match step.query {
            true => isolate.query("ask", &args, view, stamp, &deadline),
            false => isolate.mutate("step", &args, view, stamp, &deadline),
        };
        match done {
            Ok(done) => {
                let result: Value = serde_json::from_str(&done.result)
                    .map_err(|e| format!("the result is not JSON: {e}"))?;
                Ok(EngineOutcome {
                    response: json!({ "result": result }),
                    patch: done.patch.map(PatchBuilder::seal),
                    reads: Some(done.reads),
                })
            }
            Err(CallError::Storage(error)) => Err(error.to_string()),
            Err(CallError::Fault(problem) | CallError::Refused(problem)) => Ok(EngineOutcome {
                response: new_response(&problem, isolate.thrown()),
                patch: None,
                reads: None,
            }),
        }
    }

    /// The inconsistencies that the engine's own checker finds.
    pub fn check(&self) -> Vec<String> {
        flower_engine::derived::check(&*self.view, &self.deployment)
    }
}

fn stamp(revision: u64) -> Stamp {
    Stamp {
        now_ms: 1_000 + revision,
        revision: Revision(revision),
        seed: revision,
    }
}

fn manifest(bundle: &str) -> Result<Manifest, String> {
    inspect(
        bundle,
        &Limits::default(),
        &Deadline::never(),
        flower_engine::js::Origin::New,
    )
    .map(|found| found.manifest)
    .map_err(|e| e.to_string())
}

fn isolate(deployment: &Arc<Deployment>) -> Result<Isolate, String> {
    Isolate::new(Arc::clone(deployment), &Limits::default()).map_err(|e| e.to_string())
}

fn new_response(problem: &Problem, thrown: Option<&str>) -> Value {
    if let Some(code) = problem.code.strip_prefix("fault:") {
        let mut fault =
            json!({ "code": code, "status": problem.status, "message": problem.detail });
        if let Some(data) = &problem.data {
            fault["data"] = data.clone();
        }
        return json!({ "fault": fault });
    }
    match thrown.and_then(|text| text.lines().next()) {
        Some(line) if problem.code == "internal" => json!({ "internal": line }),
        _ => json!({ "refused": problem.code }),
    }
}
