//! Evaluation of one sequencer command on a worker.
//!
//! It validates the command against a view that includes everything ordered before it, and produces
//! its patch. Apart from the JavaScript that it runs, it is a pure function of that view.

use std::{ops::Bound, sync::Arc};

use flower_api::{Revision, errors, wire::Problem};
use flower_engine::{
    Deadline, Deployment, PatchBuilder, ReadSet, Space, View, ViewError,
    data::key::meta,
    deploy,
    partition::Successor,
    sequencer::{Command, CommandStamp, Prepared, Reply},
    txn::receipt,
};
use flower_store::sabotage::{Bug, has_bug};

use crate::workers::{Isolates, problems::no_application};
use backfill::BatchRunner;
use marks::mark;
use mutation::{earlier_outcome, mutate};

mod backfill;
pub mod cancel;
mod features;
mod import;
mod jobs;
mod marks;
mod mutation;
mod partitions;

pub use import::{LAST_REVISION, not_empty};

pub use marks::not_to_deploy;
pub use marks::owner;

/// A command's outcome, and its read set if known.
pub type Outcome = (Prepared, Option<Arc<ReadSet>>);

/// Evaluates a command. Only mutations and jobs run concurrently, so only they need a read set.
///
/// # Errors
/// When the state cannot be read; the node stops then.
pub fn prepare(
    isolates: &mut Isolates,
    view: Arc<dyn View>,
    command: &Command,
    assigned: CommandStamp,
    retention_ms: u64,
    deadline: &Deadline,
) -> Result<Outcome, ViewError> {
    isolates.wall_ms = assigned.wall_ms;
    let successor = Successor::of(&*view)?.filter(|_| !is_upkeep(command));
    partitions::confine(&view, command, |view| {
        let Some(successor) = successor else {
            return evaluate(isolates, view, command, assigned, retention_ms, deadline);
        };
        // A retry still gets the outcome of its first attempt.
        let earlier = match command {
            Command::Mutate(call) => earlier_outcome(&*view, call, assigned.wall_ms, retention_ms)?,
            _ => None,
        };
        Ok((earlier.unwrap_or_else(|| refuse(successor.refusal())), None))
    })
}

/// Whether a superseded group still runs the command. Its successor needs none of these.
pub(super) fn is_upkeep(command: &Command) -> bool {
    use flower_engine::partition::Command::{Identify, SetFirstTimeline, SetSuccessor};
    match command {
        Command::Mark(_) | Command::Trim { .. } => true,
        Command::Partitions(inner) => {
            matches!(**inner, SetSuccessor(_) | Identify | SetFirstTimeline(_))
        }
        _ => false,
    }
}

fn evaluate(
    isolates: &mut Isolates,
    view: Arc<dyn View>,
    command: &Command,
    assigned: CommandStamp,
    retention_ms: u64,
    deadline: &Deadline,
) -> Result<Outcome, ViewError> {
    let alone = match command {
        Command::In(_, inner) => {
            return evaluate(isolates, view, inner, assigned, retention_ms, deadline);
        }
        Command::Partitions(inner) => partitions::execute(&*view, inner, assigned),
        Command::Fire(due) => return jobs::fire(isolates, view, due, assigned, deadline),
        Command::Jobs(inner) => return jobs::execute(view, inner, assigned),
        Command::Mutate(call) => {
            return mutate(isolates, view, call, assigned, retention_ms, deadline);
        }
        Command::Deploy {
            source,
            manifest,
            managed_by,
            seen,
        } => {
            let managed_by = managed_by.as_deref();
            match not_to_deploy(&*view, managed_by, *seen)? {
                Some(problem) => Ok(refuse(problem)),
                None => {
                    let manifest = (**manifest).clone();
                    let revision = assigned.revision;
                    let planned =
                        deploy::plan_deployment(&*view, source, manifest, managed_by, revision);
                    backfill::deployed(planned)
                }
            }
        }
        Command::Stage(source, manifest) => match not_to_deploy(&*view, None, None)? {
            Some(problem) => Ok(refuse(problem)),
            None => backfill::deployed(deploy::plan_staging(
                &*view,
                source,
                (**manifest).clone(),
                assigned.revision,
            )),
        },
        Command::Build {
            rows,
            hopeless: abort,
        } => {
            let runner = BatchRunner::new(isolates, assigned, deadline);
            backfill::run_batch(runner, view.clone(), *rows, abort.clone())
        }
        Command::Mark(wanted) => mark(&*view, wanted),
        Command::Import(step) => import::step(isolates, view.clone(), step, assigned, deadline),
        Command::Trim { cutoff_ms, limit } => {
            let loaded = isolates.loaded(&*view)?;
            trim(
                (&*view, loaded),
                (*cutoff_ms, retention_ms),
                *limit,
                assigned.wall_ms,
            )
        }
    };
    Ok((features::gate(&*view, command, alone?)?, None))
}

/// Deletes expired receipts and the leftovers of earlier deployments.
fn trim(
    (view, loaded): (&dyn View, Option<Arc<Deployment>>),
    (cutoff_ms, retention_ms): (u64, u64),
    limit: usize,
    now_ms: u64,
) -> Result<Prepared, ViewError> {
    let mut trim = receipt::trim(view, cutoff_ms, limit, retention_ms)?;
    if let Some(leftovers) = deploy::sweep_with(view, limit, loaded)? {
        trim.patch.add(PatchBuilder::from(&leftovers));
        // More may remain, so run again soon.
        trim.next_due_ms = Some(now_ms);
    }
    let reply = Reply::Trimmed {
        trimmed: trim.trimmed,
        next_due_ms: trim.next_due_ms,
    };
    Ok(commit(trim.patch, reply))
}

fn commit(patch: PatchBuilder, reply: Reply) -> Prepared {
    Prepared::Commit {
        patch: Arc::new(patch.seal()),
        reply,
    }
}

fn refuse(problem: Problem) -> Prepared {
    Prepared::Refuse(Box::new(problem))
}

/// The application that runs mutations, or the reason why mutations are rejected now.
fn application(
    isolates: &mut Isolates,
    view: &dyn View,
) -> Result<Result<String, Problem>, ViewError> {
    if view.get(Space::Meta, meta::FORMED)?.is_none() {
        return Ok(Err(not_formed()));
    }
    if let Some(problem) = import::under_way(view)? {
        return Ok(Err(problem));
    }
    let active = isolates.active.get(view)?;
    Ok(active
        .map(|(hash, _)| String::from(&*hash))
        .ok_or_else(no_application))
}

/// Returns `patch` unchanged, except under [`Bug::ReaderRecordNotWritten`].
fn with_readers(mut patch: PatchBuilder) -> PatchBuilder {
    if has_bug(Bug::ReaderRecordNotWritten) {
        let written = patch.range(Space::Readers, Bound::Unbounded, Bound::Unbounded);
        let keys: Vec<_> = written.map(|((_, key), _)| key.clone()).collect();
        for key in keys {
            patch.forget(Space::Readers, &key);
        }
    }
    patch
}

fn not_formed() -> Problem {
    errors::NOT_FORMED
        .problem("the group has not reached its initial size; retry when all members have joined")
        .retryable()
}

/// The error for an invalid bundle.
pub fn bad_bundle(why: &str) -> Problem {
    errors::BAD_BUNDLE.problem(format!("{why}; the active application is unchanged"))
}

/// The revision that a view reflects.
///
/// # Errors
/// When the state cannot be read.
pub fn revision(view: &dyn View) -> Result<Revision, ViewError> {
    Ok(Revision(number(view, meta::REVISION)?))
}

/// Reads a number from the metadata; 0 if it was never written.
///
/// # Errors
/// When the state cannot be read.
pub fn number(view: &dyn View, key: &[u8]) -> Result<u64, ViewError> {
    view.get(Space::Meta, key)?.map_or(Ok(0), |bytes| {
        <[u8; 8]>::try_from(&bytes[..])
            .map(u64::from_be_bytes)
            .map_err(|_| ViewError("a metadata record is corrupt".into()))
    })
}

#[cfg(test)]
mod tests {
    use flower_engine::sequencer::Mark;

    use super::*;
    use flower_engine::data::view::MemoryView;

    fn act(view: &mut MemoryView, uid: &str, generation: i64, adopt: bool) -> String {
        let wanted = Mark::Owner {
            uid: uid.into(),
            generation,
            adopt,
        };
        match mark(view, &wanted).unwrap() {
            Prepared::Commit { patch, .. } => {
                view.apply(&patch);
                "stored".into()
            }
            Prepared::Answer(_) => "same".into(),
            Prepared::Refuse(problem) => problem.code,
        }
    }

    #[test]
    fn generations_only_rise_and_another_object_must_adopt() {
        let mut view = MemoryView::default();
        for (uid, generation, adopt, expected) in [
            ("a", 3, false, "stored"),
            ("a", 3, false, "same"),
            ("a", 2, false, "stale-spec"),
            ("a", 2, true, "stale-spec"),
            ("a", 4, false, "stored"),
            ("b", 9, false, "stale-spec"),
            ("b", 1, true, "stored"),
            ("a", 5, false, "stale-spec"),
            ("b", 1, false, "same"),
        ] {
            assert_eq!(
                act(&mut view, uid, generation, adopt),
                expected,
                "{uid} {generation}"
            );
        }
        let stored = owner(&view).unwrap().unwrap();
        assert_eq!((&stored.uid[..], stored.generation), ("b", 1));
    }

    #[test]
    fn a_trim_removes_dropped_index_entries_and_reschedules_soon() {
        let mut view = MemoryView::default();
        let manifest = flower_api::manifest::Manifest::default();
        let planned = deploy::plan_deployment(&view, "", manifest, None, Revision(1)).unwrap();
        view.apply(&planned.patch);
        let mut leftovers = PatchBuilder::new();
        for n in 0..3 {
            leftovers.put(Space::Index, format!("_\0t\0old.1\0{n}"), &b"12345678"[..]);
        }
        view.apply(&leftovers.seal());
        for left in [1, 0] {
            let Prepared::Commit { patch, reply } = trim((&view, None), (0, 0), 2, 77).unwrap()
            else {
                panic!("a patch")
            };
            view.apply(&patch);
            let next = Reply::Trimmed {
                trimmed: 0,
                next_due_ms: Some(77),
            };
            assert_eq!(reply, next);
            let entries = view.entries().filter(|(s, ..)| *s == Space::Index);
            assert_eq!(entries.count(), left);
        }
        let Prepared::Commit { reply, .. } = trim((&view, None), (0, 0), 2, 78).unwrap() else {
            panic!("a patch")
        };
        assert!(matches!(
            reply,
            Reply::Trimmed {
                next_due_ms: None,
                ..
            }
        ));
    }

    #[test]
    fn the_group_is_formed_once() {
        let mut view = MemoryView::default();
        let Prepared::Commit { patch, .. } =
            mark(&view, &Mark::Formed(Default::default())).unwrap()
        else {
            panic!("a patch")
        };
        view.apply(&patch);
        assert!(view.get(Space::Meta, meta::FORMED).unwrap().is_some());
        let again = mark(&view, &Mark::Formed(Default::default())).unwrap();
        assert_eq!(again, Prepared::Answer(Reply::Marked));
    }
}
