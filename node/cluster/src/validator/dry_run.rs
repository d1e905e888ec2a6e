//! Runs a deployment and its backfill in one partition, and keeps the writes in memory only.

use std::{sync::Arc, time::Duration};

use flower_api::{
    Revision, errors,
    wire::{Problem, code},
};
use flower_engine::{
    CallError, Deadline, DeployError, Deployment, Overlay, Patch, PatchBuilder, Space, Stamp, View,
    ViewError,
    data::{key::meta, view::Layers},
    deploy::{self, BatchEnd, BatchError, DuplicateSearch},
    partition::{Partition, catch_up},
};
use flower_group::{read::cache::evaluation::read_stamp, workers::Isolates};
use flower_store::StateView;

use crate::{protocol::Result, validator::Validator};

/// The most backfill output that is kept. Beyond it, derived values are not evaluated, and
/// duplicates need a search of their own.
const KEPT_BYTES: u64 = 8 << 20;
/// Rows per batch, until one exceeds a limit.
const ROWS: u64 = 250;
/// How long a batch may wait for a worker.
const WORKER_WAIT: Duration = Duration::from_secs(60);

/// The error is the reason why the partition would reject the bundle.
pub(crate) type Validation<T> = std::result::Result<T, String>;

/// A backfill in progress. Cheap to clone.
#[derive(Clone)]
pub(crate) struct DryRun {
    base: Arc<dyn View>,
    /// The records of the deployment itself.
    plan: Arc<Patch>,
    output: Layers,
    output_bytes: u64,
    /// Whether earlier output has been dropped.
    is_partial: bool,
    revision: Revision,
}

enum DryRunStep {
    Continue(DryRun),
    TooLarge(Box<Problem>),
    Done(Validation<()>),
}

/// A revision that no index or cell is named after yet.
pub(crate) fn next_revision(view: &StateView) -> Revision {
    Revision(view.revision().0 + 1)
}

impl DryRun {
    fn step(
        mut self,
        rows: u64,
        stamp: Stamp,
        isolates: &mut Isolates,
        deadline: &Deadline,
    ) -> std::result::Result<DryRunStep, ViewError> {
        let patches = [&self.plan].into_iter().chain(self.output.patches());
        let view: Arc<dyn View> =
            Arc::new(Overlay::new(self.base.clone(), patches.cloned().collect()));
        // Derived values come last, and need complete indexes.
        let mut stopped = false;
        let mut evaluate = |task| match self.is_partial {
            false => isolates.build(&task, stamp, deadline),
            true => {
                stopped = true;
                Err(CallError::Refused(errors::INTERNAL.problem("")))
            }
        };
        let page = match deploy::run_batch(&view, rows, None, stamp.revision, &mut evaluate) {
            Ok(Some(page)) if !stopped => page,
            Ok(_) => return Ok(DryRunStep::Done(Ok(()))),
            Err(BatchError::Budget(problem)) => return Ok(DryRunStep::TooLarge(problem)),
            Err(BatchError::Storage(error)) => return Err(error),
        };
        Ok(match page.end {
            BatchEnd::Active => DryRunStep::Done(Ok(())),
            BatchEnd::Failed(why) => DryRunStep::Done(Err(why)),
            BatchEnd::Going => {
                self.add(page.patch);
                self.revision = stamp.revision;
                DryRunStep::Continue(self)
            }
        })
    }

    fn add(&mut self, mut patch: Patch) {
        self.output_bytes += patch.size();
        if self.output_bytes > KEPT_BYTES {
            let mut position = PatchBuilder::new();
            if let Some(Some(backfill)) = patch.get(Space::Meta, meta::BUILD) {
                position.put(Space::Meta, meta::BUILD, backfill.clone());
            }
            patch = position.seal();
            (self.output, self.output_bytes, self.is_partial) = (Layers::default(), 0, true);
        }
        self.output.push(Arc::new(patch));
    }
}

impl Validator {
    /// Plans the deployment. Returns its backfill, if it needs one.
    pub(crate) async fn plan_dry_run(
        &self,
        base: Arc<dyn View>,
        target: &Arc<Deployment>,
        revision: Revision,
    ) -> Result<Validation<Option<DryRun>>> {
        let (view, target) = (base.clone(), target.clone());
        let plan = move |_: &mut Isolates, _: &Deadline| {
            let manifest = target.manifest.clone();
            deploy::plan_deployment(&*view, &target.source, manifest, None, revision)
        };
        let deadline = self.group.now() + WORKER_WAIT;
        match self.group.workers.build(deadline, plan).await? {
            Ok(planned) => Ok(Ok(planned.building.then(|| DryRun {
                base,
                plan: Arc::new(planned.patch),
                output: Layers::default(),
                output_bytes: 0,
                is_partial: false,
                revision,
            }))),
            Err(DeployError::Refused(why)) => Ok(Err(why.join("; "))),
            Err(DeployError::Storage(error)) => self.group.stored(Err(error)),
        }
    }

    /// Whether a partition's current rows allow the deployment. Gives up unless it `is_wanted`.
    pub(crate) async fn dry_run(
        &self,
        partition: &Partition,
        target: &Arc<Deployment>,
        is_wanted: impl Fn() -> bool,
    ) -> Result<Validation<()>> {
        let group = self.group.consensus.view();
        let (view, revision) = (partition.view(group.clone()), next_revision(&group));
        // A rollout skips the same partitions, or lets them run their migrations first.
        if self.group.stored(partition.refusal(&*group))?.is_some()
            || self
                .group
                .stored(catch_up::has_backlog(&*group, partition))?
            || self
                .group
                .stored(view.get(Space::Meta, meta::IMPORTING))?
                .is_some()
        {
            return Ok(Ok(()));
        }
        let mut run = match self.plan_dry_run(view, target, revision).await? {
            Ok(Some(run)) => run,
            verdict => return Ok(verdict.map(drop)),
        };
        let mut rows = ROWS;
        while is_wanted() {
            let stamp = read_stamp(&self.group.env, "dry run", Revision(run.revision.0 + 1));
            let attempt = run.clone();
            let step = move |isolates: &mut Isolates, deadline: &Deadline| {
                attempt.step(rows, stamp, isolates, deadline)
            };
            let deadline = self.group.now() + WORKER_WAIT;
            let step = match self.group.workers.build(deadline, step).await {
                Err(problem) if problem.code == code::BUDGET => DryRunStep::TooLarge(problem),
                step => self.group.stored(step?)?,
            };
            match step {
                DryRunStep::Continue(next) => (run, rows) = (next, ROWS.min(2 * rows)),
                DryRunStep::TooLarge(problem) if rows == 1 => return Ok(Err(problem.detail)),
                DryRunStep::TooLarge(_) => rows = rows.div_ceil(8),
                DryRunStep::Done(Ok(())) if run.is_partial => break,
                DryRunStep::Done(verdict) => return Ok(verdict),
            }
        }
        self.search_duplicates(run, is_wanted).await
    }

    async fn search_duplicates(
        &self,
        run: DryRun,
        is_wanted: impl Fn() -> bool,
    ) -> Result<Validation<()>> {
        let view: Arc<dyn View> = Arc::new(Overlay::new(run.base, vec![run.plan]));
        drop(run.output);
        let backfill = self.group.stored(deploy::pending(&*view))?;
        let mut next = backfill.as_ref().map(DuplicateSearch::new);
        while let Some(mut search) = next.filter(|search| !search.is_done() && is_wanted()) {
            let (view, deadline) = (view.clone(), self.group.now() + WORKER_WAIT);
            let step = move |_: &mut Isolates, _: &Deadline| (search.step(&*view), search);
            let (found, search) = self.group.workers.build(deadline, step).await?;
            if let Some(why) = self.group.stored(found)? {
                return Ok(Err(why));
            }
            next = Some(search);
        }
        Ok(Ok(()))
    }
}
