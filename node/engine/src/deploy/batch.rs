//! Runs one batch of a backfill, which processes the next rows in a single patch. The last
//! batch activates the bundle. The caller evaluates derived values, so this module runs no
//! JavaScript.

use std::{collections::BTreeSet, sync::Arc};

use flower_api::{
    Revision,
    staging::StageState,
    wire::{Problem, code},
};

use super::{
    Deployment,
    backfill::{self, Backfill, BackfillStep, FailedBackfill, NewIndex},
    fill::{FillError, Filler},
    kept, migrations, plan, record as stored, walk,
};
use crate::{
    data::{
        cell::Generation,
        key::{Space, meta},
        view::{Overlay, Patch, PatchBuilder, View},
    },
    error::{CallError, ViewError},
};

/// The most bytes of index entries that one batch writes.
const INDEX_BYTES: usize = 2 << 20;
/// Rows read from the store at a time.
const ROWS_AT_ONCE: usize = 256;

/// The result of a backfill batch.
#[derive(Debug, Clone)]
pub struct BackfillBatch {
    /// The batch's writes.
    pub patch: Patch,
    /// The backfill's new state.
    pub build: Backfill,
    /// The backfill's status.
    pub end: BatchEnd,
}

/// The status of a backfill after a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BatchEnd {
    /// There is more to do.
    Going,
    /// The bundle is active.
    Active,
    /// It failed for this reason. The active deployment is unchanged.
    Failed(String),
}

/// Why a batch failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum BatchError {
    /// It exceeded a budget. A smaller batch may succeed.
    #[error("{0}")]
    Budget(Box<Problem>),
    /// The state cannot be read.
    #[error(transparent)]
    Storage(#[from] ViewError),
}

/// A request to fail a backfill. It identifies the backfill, because another may have replaced it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackfillAbort {
    /// The revision at which the backfill began.
    pub since: Revision,
    /// A human-readable reason.
    pub why: String,
}

/// The input for evaluating a batch's derived values.
pub struct BatchTask {
    /// The backfill's current state.
    pub build: Backfill,
    /// The new deployment.
    pub deployment: Arc<Deployment>,
    /// The active deployment.
    pub running: Arc<Deployment>,
    /// The state.
    pub view: Arc<dyn View>,
    /// The most rows to process.
    pub rows: u64,
}

/// The result of evaluating a batch's derived values: its writes, the backfill's new state, and
/// whether the change log is fully processed.
pub type EvaluatedBatch = (PatchBuilder, Backfill, bool);

/// Runs the next batch of up to `rows` rows; `None` if no backfill is in progress. If `abort`
/// identifies the current backfill, fails it instead. `evaluate` computes the derived values.
///
/// # Errors
/// See [`BatchError`].
pub fn run_batch(
    view: &Arc<dyn View>,
    rows: u64,
    abort: Option<BackfillAbort>,
    revision: Revision,
    evaluate: &mut dyn FnMut(BatchTask) -> Result<EvaluatedBatch, CallError>,
) -> Result<Option<BackfillBatch>, BatchError> {
    let Some(mut backfill) = backfill::pending(&**view)? else {
        return Ok(None);
    };
    let abort = abort.filter(|request| request.since == backfill.since);
    let abort = abort.map(|request| request.why);
    if let Some(why) = abort.or_else(|| backfill.failed.clone()) {
        return failed(&**view, backfill, why, revision).map(Some);
    }
    let missing = |hash: &str| ViewError(format!("the bundle {hash} is missing"));
    let load = |hash: &str| stored::read_bundle(&**view, hash)?.ok_or_else(|| missing(hash));
    let (active, ..) =
        stored::read_active(&**view)?.ok_or_else(|| missing("of the active deployment"))?;
    let (deployment, running) = (load(&backfill.hash)?, load(&active)?);
    let mut patch = PatchBuilder::new();
    if let Err(why) = index(&**view, &mut backfill, &mut patch, rows, revision)? {
        return failed(&**view, backfill, why, revision).map(Some);
    }
    let mut followed = !backfill.logging;
    if !matches!(backfill.steps.front(), Some(BackfillStep::Indexes { .. }))
        && !build_is_plain(&deployment)
    {
        // From now on, mutations log their writes.
        backfill.logging = true;
        let made = Arc::new(patch.clone().seal());
        let over: Arc<dyn View> = Arc::new(Overlay::new(view.clone(), vec![made]));
        let pair = (&*running, &*deployment);
        if let Some(fewer) = still_kept(&*over, &backfill, pair)? {
            return restart(&**view, patch, backfill, pair, fewer, revision).map(Some);
        }
        let task = BatchTask {
            build: backfill.clone(),
            deployment: deployment.clone(),
            running: running.clone(),
            view: over.clone(),
            rows,
        };
        match evaluate(task) {
            Ok((more, after, all)) => {
                if !backfill.kept.is_empty() {
                    let evaluated = Overlay::new(over, vec![Arc::new(more.clone().seal())]);
                    if let Some(fewer) = still_kept(&evaluated, &backfill, pair)? {
                        return restart(&**view, patch, backfill, pair, fewer, revision).map(Some);
                    }
                }
                patch.add(more);
                (backfill, followed) = (after, all);
            }
            Err(CallError::Storage(error)) => return Err(error.into()),
            Err(CallError::Refused(problem)) if is_budget(&problem) => {
                return Err(BatchError::Budget(problem.into()));
            }
            Err(CallError::Refused(problem) | CallError::Fault(problem)) => {
                return failed(&**view, backfill, problem.detail, revision).map(Some);
            }
        }
    }
    let complete = backfill.is_walked() && followed;
    if complete && backfill.stage.is_some() {
        backfill.stage = Some(StageState::Ready);
    }
    if !complete || backfill.stage.is_some() {
        patch.put(Space::Meta, meta::BUILD, backfill.encode());
        return Ok(Some(BackfillBatch {
            patch: patch.seal(),
            build: backfill,
            end: BatchEnd::Going,
        }));
    }
    finish(&**view, patch, backfill, &running, &deployment, revision).map(Some)
}

/// The values that can still be kept, if they are fewer than planned. A mutation or a batch may
/// have made a kept value read a changing input for the first time.
fn still_kept(
    view: &dyn View,
    backfill: &Backfill,
    (running, next): (&Deployment, &Deployment),
) -> Result<Option<BTreeSet<String>>, ViewError> {
    if backfill.kept.is_empty() {
        return Ok(None);
    }
    let mut allowed = next.manifest.clone();
    for (name, value) in &mut allowed.derived {
        value.version.take_if(|_| !backfill.kept.contains(name));
    }
    let kept = kept::kept(view, running, &allowed)?;
    Ok((kept != backfill.kept).then_some(kept))
}

/// Starts to build the derived values again, in a new generation and with fewer of them kept.
fn restart(
    view: &dyn View,
    mut patch: PatchBuilder,
    mut backfill: Backfill,
    (running, next): (&Deployment, &Deployment),
    kept: BTreeSet<String>,
    revision: Revision,
) -> Result<BackfillBatch, BatchError> {
    let mut names = next.index_names.clone();
    kept::inherit(&mut names, running, &kept);
    backfill.steps = plan::value_steps(&running.manifest, &next.manifest, &kept).into();
    (backfill.generation, backfill.kept, backfill.after) = (Generation(revision.0), kept, None);
    backfill.stage = backfill.stage.map(|_| StageState::Backfilling);
    backfill.total = backfill.done;
    for step in &backfill.steps {
        if let BackfillStep::Each { table } = step {
            backfill.total += walk::rows_of(view, table)?;
        }
    }
    let (source, manifest) = (&next.source, &next.manifest);
    let bundle =
        stored::encode_bundle(next.revision, source, manifest, &names, backfill.generation);
    patch.put(Space::Deploy, next.hash.clone().into_bytes(), bundle);
    patch.put(Space::Meta, meta::BUILD, backfill.encode());
    patch.put(Space::Meta, meta::SWEEP, &b""[..]);
    Ok(BackfillBatch {
        patch: patch.seal(),
        build: backfill,
        end: BatchEnd::Going,
    })
}

/// Whether the backfill has no derived values to compute.
fn build_is_plain(deployment: &Deployment) -> bool {
    deployment.manifest.derived.is_empty()
}

fn is_budget(problem: &Problem) -> bool {
    problem.code == code::BUDGET
}

/// Activates the bundle, unless its preconditions no longer hold.
fn finish(
    view: &dyn View,
    mut patch: PatchBuilder,
    backfill: Backfill,
    running: &Deployment,
    next: &Deployment,
    revision: Revision,
) -> Result<BackfillBatch, BatchError> {
    let tried = |table: &String| {
        backfill
            .fitting
            .iter()
            .any(|fitting| fitting.table == *table)
    };
    for (table, why) in backfill.empty.iter().filter(|(table, _)| !tried(table)) {
        let rows = walk::rows_of(view, table)?;
        if rows > 0 {
            let why = plan::not_empty(table, rows, why);
            return failed(view, backfill, why, revision);
        }
    }
    patch.delete(Space::Meta, meta::BUILD);
    plan::replace(
        view,
        &mut patch,
        Some(running),
        &backfill.hash,
        (&next.manifest, &backfill.kept),
    )?;
    migrations::activate(
        view,
        &mut patch,
        Some(running),
        &next.hash,
        &next.manifest,
        revision,
    )?;
    let (hash, by) = (backfill.hash.clone(), backfill.managed_by.clone());
    plan::activate(&mut patch, hash, revision, by);
    Ok(BackfillBatch {
        patch: patch.seal(),
        build: backfill,
        end: BatchEnd::Active,
    })
}

/// Ends the backfill and records its failure.
fn failed(
    view: &dyn View,
    backfill: Backfill,
    why: String,
    revision: Revision,
) -> Result<BackfillBatch, BatchError> {
    let mut patch = PatchBuilder::new();
    let active = stored::read_active(view)?;
    let active = active.map_or(String::new(), |(hash, ..)| hash);
    plan::give_up(view, &mut patch, &backfill, &active)?;
    let failed = FailedBackfill {
        hash: backfill.hash.clone(),
        since: backfill.since,
        revision,
        why: why.clone(),
    };
    // Serializing these types cannot fail.
    let json = serde_json::to_vec(&failed).unwrap_or_default();
    patch.put(Space::Meta, meta::BUILD_FAILED, json);
    Ok(BackfillBatch {
        patch: patch.seal(),
        build: backfill,
        end: BatchEnd::Failed(why),
    })
}

/// Adds the next rows to the new indexes. The inner error explains why a row cannot be indexed
/// or does not match the new schema.
fn index(
    view: &dyn View,
    backfill: &mut Backfill,
    patch: &mut PatchBuilder,
    rows: u64,
    revision: Revision,
) -> Result<Result<(), String>, ViewError> {
    let (mut left, mut filler) = (rows, Filler::new(view, patch, None, revision));
    while let Some(BackfillStep::Indexes { table }) = backfill.steps.front().cloned() {
        if left == 0 || filler.bytes >= INDEX_BYTES {
            break;
        }
        let most = ROWS_AT_ONCE.min(usize::try_from(left).unwrap_or(ROWS_AT_ONCE));
        let mut found = walk::rows(view, &table, &backfill.after(), most)?;
        let mut taken = found.found.len();
        let here: Vec<&NewIndex> = backfill
            .indexes
            .iter()
            .filter(|i| i.table == table)
            .collect();
        let fitting = backfill
            .fitting
            .iter()
            .find(|fitting| fitting.table == table);
        for (at, (key, value)) in found.found.iter().enumerate() {
            let (id, row) = walk::row(&table, key, value)?;
            if let Some(why) = fitting.and_then(|fitting| fitting.row_error(&id, &row)) {
                return Ok(Err(why));
            }
            for new in &here {
                match filler.row(new.stored(), &id, None, Some(&row)) {
                    Ok(()) => {}
                    Err(FillError::Misfit(why)) => return Ok(Err(why)),
                    Err(FillError::Storage(error)) => return Err(error),
                }
            }
            // A row with an indexed list can have many entries.
            if filler.bytes >= INDEX_BYTES {
                taken = at + 1;
                break;
            }
        }
        found.truncate(taken);
        left = left.saturating_sub(backfill.walked(&found));
    }
    Ok(Ok(()))
}
