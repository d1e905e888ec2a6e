//! Evaluates the steps of an import. Each takes effect once, however often it is sent. The engine
//! decides what a step writes.

use std::sync::Arc;

use flower_api::{
    errors,
    export::{Counts, Header, Imported, Step, replaces_application},
    wire::Problem,
};
use flower_engine::{
    CallError, Deadline, DeployError, Deployment, PatchBuilder, Space, View, ViewError,
    admin::import::{self, ImportError, Mark, Roots},
    data::key::meta,
    deploy,
    derived::PAGE_ROWS,
    sequencer::{CommandStamp, Import, Prepared, Reply},
};

use super::{bad_bundle, commit, marks::owned_by_another, not_formed, refuse};
use crate::workers::{Isolates, problems::no_application};

pub use flower_engine::admin::import::LAST_REVISION;

/// Evaluates one step.
pub(super) fn step(
    isolates: &mut Isolates,
    view: Arc<dyn View>,
    call: &Import,
    assigned: CommandStamp,
    deadline: &Deadline,
) -> Result<Prepared, ViewError> {
    if let Step::Begin(header) = &call.step {
        return begin(&*view, call, header, assigned);
    }
    let Some(mut mark) = Mark::read(&*view)?.filter(|mark| mark.import == call.import) else {
        return Ok(match import::imported(&*view)? {
            // A retry after a lost response.
            Some(done) if done == call.import => reply(done_already(&call.step)),
            _ => refuse(position(
                "no import of this export is in progress; start the import again",
            )),
        });
    };
    if let Step::Finish(counts) = &call.step {
        return finish(&mark, *counts);
    }
    let Some(deployment) = deploy::current(&*view)? else {
        // No application was deployed, so there are no rows either.
        mark.all_built = true;
        return Ok(match &call.step {
            Step::Build { .. } => moved(PatchBuilder::new(), &mark),
            _ => refuse(no_application()),
        });
    };
    let (before, stamp) = (mark.clone(), assigned.into());
    let mut build =
        |view, roots: &Roots| isolates.store(&deployment.hash, roots, view, stamp, deadline);
    match &call.step {
        Step::Begin(_) | Step::Finish(_) => Ok(reply(mark.progress(false))),
        Step::Page { at } if *at != mark.written.imported() => Ok(reply(mark.progress(false))),
        Step::Page { .. } => match page(&*view, &deployment, &mut mark, &call.lines)? {
            BatchOutcome::Done(prepared) => Ok(prepared),
            BatchOutcome::Roots(roots) => finish_backfill_step(build(view, &roots), &before, &mark),
        },
        Step::Build { .. } if mark.all_built => Ok(reply(mark.progress(false))),
        Step::Build { most } => {
            let most = (*most).clamp(1, PAGE_ROWS) as usize;
            let roots = Roots::of_next_rows(&*view, &deployment, &mut mark, most)?;
            if roots.is_empty() {
                return Ok(moved(PatchBuilder::new(), &mark));
            }
            finish_backfill_step(build(view, &roots), &before, &mark)
        }
    }
}

/// The outcome of one import batch.
enum BatchOutcome {
    Done(Prepared),
    /// These roots still need evaluating.
    Roots(Roots),
}

fn page(
    view: &dyn View,
    deployment: &Deployment,
    mark: &mut Mark,
    lines: &str,
) -> Result<BatchOutcome, ViewError> {
    let refused = |problem| Ok(BatchOutcome::Done(refuse(problem)));
    let lines = match import::parse(lines) {
        Ok(lines) => lines,
        Err(why) => return refused(bad_export(&why)),
    };
    match (import::only_roots(&lines), mark.all_built) {
        (None, false) => match import::write(view, deployment, mark, &lines) {
            Ok(patch) => Ok(BatchOutcome::Done(moved(patch, mark))),
            Err(ImportError::Bad(why)) => refused(bad_export(&why)),
            Err(ImportError::Storage(error)) => Err(error),
        },
        (None, true) => refused(position(
            "rows cannot be imported after derived values have been evaluated",
        )),
        (Some(_), false) => refused(position(
            "roots cannot be imported until the derived values of all rows are evaluated",
        )),
        (Some(roots), true) => match Roots::of_lines(deployment, &roots) {
            Ok(found) => {
                mark.written.roots += roots.len() as u64;
                Ok(BatchOutcome::Roots(found))
            }
            Err(why) => refused(bad_export(&why)),
        },
    }
}

fn begin(
    view: &dyn View,
    call: &Import,
    header: &Header,
    assigned: CommandStamp,
) -> Result<Prepared, ViewError> {
    if let Some(mark) = Mark::read(view)? {
        return Ok(match mark.import == call.import {
            true => reply(mark.progress(false)),
            false => refuse(another(&mark)),
        });
    }
    if view.get(Space::Meta, meta::FORMED)?.is_none() {
        return Ok(refuse(not_formed()));
    }
    if !import::is_empty(view)? {
        return Ok(refuse(not_empty()));
    }
    let mut patch = PatchBuilder::new();
    if let Some(manifest) = &call.manifest {
        let lines = import::parse(&call.lines).unwrap_or_default();
        let Some(flower_api::export::Line::Bundle(bundle)) = lines.first() else {
            return Ok(refuse(bad_export("the bundle is missing")));
        };
        let active = deploy::active(view)?;
        let same = active
            .as_ref()
            .is_some_and(|(hash, ..)| *hash == bundle.hash);
        if !same || !bundle.manifest.dormant.is_empty() {
            if let Some(problem) = owned_by_another(view, None)?.filter(|_| !same) {
                return Ok(refuse(problem));
            }
            if let Some((hash, revision, _)) =
                active.filter(|_| !same && !view.is_named_partition())
                && call.replaces != Some(revision)
            {
                return Ok(refuse(replaces_application(&hash, &bundle.hash)));
            }
            let mut manifest = (**manifest).clone();
            manifest.dormant.clone_from(&bundle.manifest.dormant);
            let (source, manager) = (&bundle.source, deploy::manager(view)?);
            let planned = deploy::plan_deployment(
                view,
                source,
                manifest,
                manager.as_deref(),
                assigned.revision,
            );
            match planned {
                // Without rows, no backfill is needed, unless one of the same bundle had already
                // started.
                Ok(planned) if planned.building => {
                    let why =
                        "the export's application is still being built; retry when it is active";
                    return Ok(refuse(position(why)));
                }
                Ok(planned) => patch.add(PatchBuilder::from(&planned.patch)),
                Err(DeployError::Storage(error)) => return Err(error),
                Err(DeployError::Refused(why)) => return Ok(refuse(bad_bundle(&why.join("; ")))),
            }
        }
    }
    import::trimmed(view, header, &mut patch)?;
    import::migrated(view, header, &mut patch)?;
    let mark = Mark::begin(&call.import, header);
    Ok(moved(patch, &mark))
}

fn finish(mark: &Mark, counts: Counts) -> Result<Prepared, ViewError> {
    let expected = Counts { cells: 0, ..counts };
    if !mark.all_built || mark.written != expected {
        return Ok(refuse(position(
            "the import is incomplete; run it again to resume",
        )));
    }
    let mut patch = PatchBuilder::new();
    mark.finish(&mut patch);
    Ok(commit(patch, Reply::Imported(mark.progress(true))))
}

fn moved(mut patch: PatchBuilder, mark: &Mark) -> Prepared {
    mark.put(&mut patch);
    commit(patch, Reply::Imported(mark.progress(false)))
}

/// Advances the import's mark from `before` to `after` once nothing is left to evaluate. Otherwise
/// the step is resent and resumes where this one ended.
fn finish_backfill_step(
    done: Result<(PatchBuilder, bool), CallError>,
    before: &Mark,
    after: &Mark,
) -> Result<Prepared, ViewError> {
    match done {
        Ok((patch, all)) => Ok(moved(patch, if all { after } else { before })),
        Err(CallError::Storage(error)) => Err(error),
        Err(CallError::Refused(problem) | CallError::Fault(problem)) => Ok(refuse(problem)),
    }
}

fn reply(progress: Imported) -> Prepared {
    Prepared::Answer(Reply::Imported(progress))
}

fn done_already(step: &Step) -> Imported {
    let written = match step {
        Step::Finish(counts) => *counts,
        _ => Counts::default(),
    };
    Imported {
        written,
        built: 0,
        all_built: true,
        finished: true,
    }
}

/// The error for mutations and deployments during an import, if one is in progress.
///
/// # Errors
/// When the state cannot be read.
pub(super) fn under_way(view: &dyn View) -> Result<Option<Problem>, ViewError> {
    let Some(mark) = Mark::read(view)? else {
        return Ok(None);
    };
    let detail = format!(
        "an export of revision {} is being imported ({} lines written), which blocks other \
         writes. If the import was interrupted, run 'flower import' with the same file to resume",
        mark.revision,
        mark.written.imported()
    );
    Ok(Some(errors::IMPORTING.problem(detail).retryable()))
}

fn another(mark: &Mark) -> Problem {
    let detail = format!(
        "another export (revision {}, checksum {}) is being imported; finish it by running \
         'flower import' with that file, or use an empty database",
        mark.revision, mark.import
    );
    errors::SECOND_IMPORT.problem(detail)
}

/// The error for an import into a non-empty database.
pub fn not_empty() -> Problem {
    errors::NOT_EMPTY.problem(
        "the database contains rows or receipts, and an import requires an empty one; create a \
         new cluster, or a partition with `flower partition create NAME --for-import`",
    )
}

fn bad_export(why: &str) -> Problem {
    errors::BAD_EXPORT.problem(format!("{why}; this batch was not written"))
}

fn position(why: &str) -> Problem {
    errors::IMPORT_POSITION.problem(why)
}
