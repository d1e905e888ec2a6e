//! Runs one batch (page) of a backfill, which processes the next rows in a single patch. The last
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
    build::{self, Build, FailedBuild, NewIndex, Step},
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
pub struct Page {
    /// The batch's writes.
    pub patch: Patch,
    /// The backfill's new state.
    pub build: Build,
    /// The backfill's status.
    pub end: PageEnd,
}

/// The status of a backfill after a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PageEnd {
    /// There is more to do.
    Going,
    /// The bundle is active.
    Active,
    /// It failed for this reason. The active deployment is unchanged.
    Failed(String),
}

/// Why a batch failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum PageError {
    /// It exceeded a budget. A smaller batch may succeed.
    #[error("{0}")]
    Budget(Box<Problem>),
    /// The state cannot be read.
    #[error(transparent)]
    Storage(#[from] ViewError),
}

/// A request to fail a backfill. It identifies the backfill, because another may have replaced it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hopeless {
    /// The revision at which the backfill began.
    pub since: Revision,
    /// A human-readable reason.
    pub why: String,
}

/// The input for evaluating a batch's derived values.
pub struct PageTask {
    /// The backfill's current state.
    pub build: Build,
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
pub type Evaluated = (PatchBuilder, Build, bool);

/// Runs the next batch of up to `rows` rows; `None` if no backfill is in progress. If `hopeless`
/// identifies the current backfill, fails it instead. `evaluate` computes the derived values.
///
/// # Errors
/// See [`PageError`].
pub fn page(
    view: &Arc<dyn View>,
    rows: u64,
    hopeless: Option<Hopeless>,
    revision: Revision,
    evaluate: &mut dyn FnMut(PageTask) -> Result<Evaluated, CallError>,
) -> Result<Option<Page>, PageError> {
    let Some(mut build) = build::pending(&**view)? else {
        return Ok(None);
    };
    let hopeless = hopeless.filter(|meant| meant.since == build.since);
    let hopeless = hopeless.map(|meant| meant.why);
    if let Some(why) = hopeless.or_else(|| build.failed.clone()) {
        return failed(&**view, build, why, revision).map(Some);
    }
    let missing = |hash: &str| ViewError(format!("the bundle {hash} is missing"));
    let load = |hash: &str| stored::read_bundle(&**view, hash)?.ok_or_else(|| missing(hash));
    let (active, ..) =
        stored::read_active(&**view)?.ok_or_else(|| missing("of the active deployment"))?;
    let (deployment, running) = (load(&build.hash)?, load(&active)?);
    let mut patch = PatchBuilder::new();
    if let Err(why) = index(&**view, &mut build, &mut patch, rows, revision)? {
        return failed(&**view, build, why, revision).map(Some);
    }
    let mut followed = !build.logging;
    if !matches!(build.steps.front(), Some(Step::Indexes { .. })) && !build_is_plain(&deployment) {
        // From now on, mutations log their writes.
        build.logging = true;
        let made = Arc::new(patch.clone().seal());
        let over: Arc<dyn View> = Arc::new(Overlay::new(view.clone(), vec![made]));
        let pair = (&*running, &*deployment);
        if let Some(fewer) = still_kept(&*over, &build, pair)? {
            return restart(&**view, patch, build, pair, fewer, revision).map(Some);
        }
        let task = PageTask {
            build: build.clone(),
            deployment: deployment.clone(),
            running: running.clone(),
            view: over.clone(),
            rows,
        };
        match evaluate(task) {
            Ok((more, after, all)) => {
                if !build.kept.is_empty() {
                    let evaluated = Overlay::new(over, vec![Arc::new(more.clone().seal())]);
                    if let Some(fewer) = still_kept(&evaluated, &build, pair)? {
                        return restart(&**view, patch, build, pair, fewer, revision).map(Some);
                    }
                }
                patch.add(more);
                (build, followed) = (after, all);
            }
            Err(CallError::Storage(error)) => return Err(error.into()),
            Err(CallError::Refused(problem)) if is_budget(&problem) => {
                return Err(PageError::Budget(problem.into()));
            }
            Err(CallError::Refused(problem) | CallError::Fault(problem)) => {
                return failed(&**view, build, problem.detail, revision).map(Some);
            }
        }
    }
    let complete = build.is_walked() && followed;
    if complete && build.stage.is_some() {
        build.stage = Some(StageState::Ready);
    }
    if !complete || build.stage.is_some() {
        patch.put(Space::Meta, meta::BUILD, build.encode());
        return Ok(Some(Page {
            patch: patch.seal(),
            build,
            end: PageEnd::Going,
        }));
    }
    finish(&**view, patch, build, &running, &deployment, revision).map(Some)
}

/// The values that can still be kept, if they are fewer than planned. A mutation or a batch may
/// have made a kept value read a changing input for the first time.
fn still_kept(
    view: &dyn View,
    build: &Build,
    (running, next): (&Deployment, &Deployment),
) -> Result<Option<BTreeSet<String>>, ViewError> {
    if build.kept.is_empty() {
        return Ok(None);
    }
    let mut allowed = next.manifest.clone();
    for (name, value) in &mut allowed.derived {
        value.version.take_if(|_| !build.kept.contains(name));
    }
    let kept = kept::kept(view, running, &allowed)?;
    Ok((kept != build.kept).then_some(kept))
}

/// Starts to build the derived values again, in a new generation and with fewer of them kept.
fn restart(
    view: &dyn View,
    mut patch: PatchBuilder,
    mut build: Build,
    (running, next): (&Deployment, &Deployment),
    kept: BTreeSet<String>,
    revision: Revision,
) -> Result<Page, PageError> {
    let mut names = next.index_names.clone();
    kept::inherit(&mut names, running, &kept);
    build.steps = plan::value_steps(&running.manifest, &next.manifest, &kept).into();
    (build.generation, build.kept, build.after) = (Generation(revision.0), kept, None);
    build.stage = build.stage.map(|_| StageState::Backfilling);
    build.total = build.done;
    for step in &build.steps {
        if let Step::Each { table } = step {
            build.total += walk::rows_of(view, table)?;
        }
    }
    let (source, manifest) = (&next.source, &next.manifest);
    let bundle = stored::encode_bundle(next.revision, source, manifest, &names, build.generation);
    patch.put(Space::Deploy, next.hash.clone().into_bytes(), bundle);
    patch.put(Space::Meta, meta::BUILD, build.encode());
    patch.put(Space::Meta, meta::SWEEP, &b""[..]);
    Ok(Page {
        patch: patch.seal(),
        build,
        end: PageEnd::Going,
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
    build: Build,
    running: &Deployment,
    next: &Deployment,
    revision: Revision,
) -> Result<Page, PageError> {
    let tried = |table: &String| build.fitting.iter().any(|fitting| fitting.table == *table);
    for (table, why) in build.empty.iter().filter(|(table, _)| !tried(table)) {
        let rows = walk::rows_of(view, table)?;
        if rows > 0 {
            let why = plan::not_empty(table, rows, why);
            return failed(view, build, why, revision);
        }
    }
    patch.delete(Space::Meta, meta::BUILD);
    plan::replace(
        view,
        &mut patch,
        Some(running),
        &build.hash,
        (&next.manifest, &build.kept),
    )?;
    migrations::activate(
        view,
        &mut patch,
        Some(running),
        &next.hash,
        &next.manifest,
        revision,
    )?;
    let (hash, by) = (build.hash.clone(), build.managed_by.clone());
    plan::activate(&mut patch, hash, revision, by);
    Ok(Page {
        patch: patch.seal(),
        build,
        end: PageEnd::Active,
    })
}

/// Ends the backfill and records its failure.
fn failed(
    view: &dyn View,
    build: Build,
    why: String,
    revision: Revision,
) -> Result<Page, PageError> {
    let mut patch = PatchBuilder::new();
    let active = stored::read_active(view)?;
    let active = active.map_or(String::new(), |(hash, ..)| hash);
    plan::give_up(view, &mut patch, &build, &active)?;
    let failed = FailedBuild {
        hash: build.hash.clone(),
        since: build.since,
        revision,
        why: why.clone(),
    };
    // Serializing these types cannot fail.
    let json = serde_json::to_vec(&failed).unwrap_or_default();
    patch.put(Space::Meta, meta::BUILD_FAILED, json);
    Ok(Page {
        patch: patch.seal(),
        build,
        end: PageEnd::Failed(why),
    })
}

/// Adds the next rows to the new indexes. The inner error explains why a row cannot be indexed
/// or does not match the new schema.
fn index(
    view: &dyn View,
    build: &mut Build,
    patch: &mut PatchBuilder,
    rows: u64,
    revision: Revision,
) -> Result<Result<(), String>, ViewError> {
    let (mut left, mut filler) = (rows, Filler::new(view, patch, None, revision));
    while let Some(Step::Indexes { table }) = build.steps.front().cloned() {
        if left == 0 || filler.bytes >= INDEX_BYTES {
            break;
        }
        let most = ROWS_AT_ONCE.min(usize::try_from(left).unwrap_or(ROWS_AT_ONCE));
        let mut found = walk::rows(view, &table, &build.after(), most)?;
        let mut taken = found.found.len();
        let here: Vec<&NewIndex> = build.indexes.iter().filter(|i| i.table == table).collect();
        let fitting = build.fitting.iter().find(|fitting| fitting.table == table);
        for (at, (key, value)) in found.found.iter().enumerate() {
            let (id, row) = walk::row(&table, key, value)?;
            if let Some(why) = fitting.and_then(|fitting| fitting.misfit(&id, &row)) {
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
        left = left.saturating_sub(build.walked(&found));
    }
    Ok(Ok(()))
}
