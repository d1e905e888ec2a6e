//! Evaluation of one sequencer command on a worker.
//!
//! It validates the command against a view that includes everything ordered before it, and produces
//! its patch. Apart from the JavaScript that it runs, it is a pure function of that view.

use std::{ops::Bound, sync::Arc};

use flower_api::{
    Revision,
    access::Caller,
    admin,
    report::StoredOwner,
    wire::{Problem, code},
};
use flower_engine::{
    CallError, Deadline, Evaluated, PatchBuilder, ReadSet, ReadSetBuilder, Space, View, ViewError,
    deploy,
    key::meta,
    receipt::{self, Ended, Judged, Receipt},
    sequencer::{Command, Drawn, Mark, Mutation, Prepared, Reply},
};

use flower_store::sabotage::{Break, FeatureBug, is_broken, is_injected};

use crate::workers::{Call, Isolates, Purpose};

use build::Pages;

mod build;
pub(crate) mod cancel;
mod features;
mod import;
mod jobs;
mod partitions;

pub use import::{LAST_REVISION, not_empty};

/// A command's outcome, and its read set if known.
pub type Outcome = (Prepared, Option<Arc<ReadSet>>);

/// Evaluates a command. Only mutations and jobs run concurrently, so only they need a read set.
///
/// # Errors
/// When the state cannot be read; the node stops then.
pub fn prepare(
    isolates: &mut Isolates,
    view: Arc<dyn View>,
    work: &Command,
    drawn: Drawn,
    retention_ms: u64,
    deadline: &Deadline,
) -> Result<Outcome, ViewError> {
    isolates.wall_ms = drawn.wall_ms;
    partitions::confine(&view, work, |view| {
        evaluate(isolates, view, work, drawn, retention_ms, deadline)
    })
}

fn evaluate(
    isolates: &mut Isolates,
    view: Arc<dyn View>,
    work: &Command,
    drawn: Drawn,
    retention_ms: u64,
    deadline: &Deadline,
) -> Result<Outcome, ViewError> {
    let alone = match work {
        Command::In(_, inner) => {
            return evaluate(isolates, view, inner, drawn, retention_ms, deadline);
        }
        Command::Partitions(command) => partitions::execute(&*view, command, drawn),
        Command::Fire(due) => return jobs::fire(isolates, view, due, drawn, deadline),
        Command::Jobs(command) => return jobs::execute(view, command, drawn),
        Command::Mutate(call) => {
            return mutate(isolates, view, call, drawn, retention_ms, deadline);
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
                    let revision = drawn.revision;
                    let planned =
                        deploy::plan_deployment(&*view, source, manifest, managed_by, revision);
                    build::deployed(planned)
                }
            }
        }
        Command::Stage(source, manifest) => match not_to_deploy(&*view, None, None)? {
            Some(problem) => Ok(refuse(problem)),
            None => build::deployed(deploy::plan_staging(
                &*view,
                source,
                (**manifest).clone(),
                drawn.revision,
            )),
        },
        Command::Build { rows, hopeless } => {
            let pages = Pages::new(isolates, drawn, deadline);
            build::page(pages, view.clone(), *rows, hopeless.clone())
        }
        Command::Mark(wanted) => mark(&*view, wanted),
        Command::Import(step) => import::step(isolates, view.clone(), step, drawn, deadline),
        Command::Trim { cutoff_ms, limit } => trim(&*view, *cutoff_ms, *limit, drawn.wall_ms),
    };
    Ok((features::gate(&*view, work, alone?)?, None))
}

/// Deletes expired receipts and the leftovers of earlier deployments.
fn trim(view: &dyn View, cutoff_ms: u64, limit: usize, now_ms: u64) -> Result<Prepared, ViewError> {
    let mut trim = receipt::trim(view, cutoff_ms, limit)?;
    if let Some(leftovers) = deploy::sweep(view, limit)? {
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

fn mutate(
    isolates: &mut Isolates,
    view: Arc<dyn View>,
    call: &Mutation,
    drawn: Drawn,
    retention_ms: u64,
    deadline: &Deadline,
) -> Result<Outcome, ViewError> {
    let (scope, key, print) = (&call.scope, &call.key, call.fingerprint);
    match receipt::judge(&*view, scope, key, print, drawn.wall_ms, retention_ms)? {
        Judged::New => {}
        Judged::Refuse(problem) => return Ok((Prepared::Refuse(problem), None)),
        Judged::Replay(receipt) => {
            let replay = Reply::Mutated {
                receipt,
                unkept: None,
                replayed: true,
                deployment: None,
            };
            return Ok((Prepared::Answer(replay), None));
        }
    }
    let hash = match application(isolates, &*view)? {
        Ok(hash) => hash,
        Err(problem) => return Ok((refuse(problem), None)),
    };
    let (evaluated, failed_reads) = match call.name == cancel::NAME {
        true => (Err(cancel::outcome()), None),
        false => run_handler(isolates, view, call, &hash, drawn, deadline),
    };
    let (mut patch, ended, unkept, reads) = match evaluated {
        Ok(done) => {
            let ended = receipt::keep(&done.result);
            let unkept = (ended == Ended::ResultNotKept).then(|| done.result.into());
            let patch = with_readers(done.patch.unwrap_or_default());
            (patch, ended, unkept, Some(certified(done.reads, call)))
        }
        Err(CallError::Storage(error)) => return Err(error),
        Err(CallError::Fault(problem)) if !call.minted => {
            let fault = Ended::Fault(problem.into());
            (PatchBuilder::new(), fault, None, failed_reads)
        }
        Err(CallError::Refused(problem) | CallError::Fault(problem)) => {
            return Ok((Prepared::Refuse(problem.into()), failed_reads.map(Arc::new)));
        }
    };
    let receipt = Receipt {
        revision: drawn.revision,
        mutation: call.name.clone(),
        fingerprint: print,
        ended,
        created_ms: drawn.now_ms,
        until_ms: receipt::until_ms(key, drawn.now_ms, retention_ms),
    };
    if !is_broken(Break::ReceiptOutsidePatch) {
        receipt::record(&mut patch, scope, key, &receipt);
    }
    let reply = Reply::Mutated {
        receipt,
        unkept,
        replayed: false,
        deployment: Some(hash),
    };
    Ok((commit(patch, reply), reads.map(Arc::new)))
}

/// The outcome of a mutation's handler, and its read set if it failed.
fn run_handler(
    isolates: &mut Isolates,
    view: Arc<dyn View>,
    call: &Mutation,
    hash: &str,
    mut drawn: Drawn,
    deadline: &Deadline,
) -> (Result<Evaluated, CallError>, Option<ReadSet>) {
    if is_injected(FeatureBug::TimestampFollowsClock) {
        drawn.now_ms = drawn.wall_ms;
    }
    let evaluation = Call {
        hash,
        purpose: Purpose::Mutation,
        name: &call.name,
        args: &call.args,
        view,
        stamp: drawn.into(),
    };
    let evaluated = isolates.evaluate_as(call.caller.clone(), evaluation, deadline);
    (evaluated, isolates.take_failed_reads())
}

/// Returns `reads` unchanged, unless an injected bug drops some of them.
fn certified(reads: ReadSet, call: &Mutation) -> ReadSet {
    let drops_ranges = is_broken(Break::CertificateForgetsRange)
        || is_injected(FeatureBug::UniqueNotValidated) && matches!(call.caller, Caller::User(_));
    let drops_totals = is_injected(FeatureBug::TotalsNotValidated);
    if !drops_ranges && !drops_totals {
        return reads;
    }
    let mut kept = ReadSetBuilder::default();
    for (space, key) in reads.records() {
        if !(drops_totals && space == Space::Index) {
            kept.record(space, key);
        }
    }
    for window in reads.windows().filter(|_| !drops_ranges) {
        kept.window(window.clone());
    }
    kept.finish()
}

/// Returns `patch` unchanged, except under [`Break::ReaderRecordNotWritten`].
fn with_readers(mut patch: PatchBuilder) -> PatchBuilder {
    if is_broken(Break::ReaderRecordNotWritten) {
        let written = patch.range(Space::Readers, Bound::Unbounded, Bound::Unbounded);
        let keys: Vec<_> = written.map(|((_, key), _)| key.clone()).collect();
        for key in keys {
            patch.forget(Space::Readers, &key);
        }
    }
    patch
}

/// The reason to reject this deployment request, if any.
pub(crate) fn not_to_deploy(
    view: &dyn View,
    managed_by: Option<&str>,
    seen: Option<Revision>,
) -> Result<Option<Problem>, ViewError> {
    if let Some(problem) = import::under_way(view)? {
        return Ok(Some(problem));
    }
    if let Some(problem) = owned_by_another(view, managed_by)? {
        return Ok(Some(problem));
    }
    let newest = deploy::newest(view)?.filter(|_| !is_broken(Break::StaleAdminCall));
    Ok(match (newest, seen) {
        (Some(newest), Some(seen)) if newest > seen => Some(Problem::new(
            409,
            admin::code::STALE_DEPLOYMENT,
            "Stale deployment request",
            format!(
                "the request expects the deployment at revision {seen}, but the latest is at \
                 revision {newest}; read the current deployment and retry"
            ),
        )),
        _ => None,
    })
}

/// While a ConfigMap owns the application, only its owner may deploy. An owner can take over from a
/// manual deployment or another ConfigMap, because a cluster has only one `app`.
fn owned_by_another(
    view: &dyn View,
    managed_by: Option<&str>,
) -> Result<Option<Problem>, ViewError> {
    Ok(match (deploy::manager(view)?, managed_by) {
        (Some(owner), None) => Some(Problem::new(
            409,
            admin::code::APP_MANAGED,
            "Application managed by the operator",
            format!(
                "the application is deployed from ConfigMap {owner}: change it there, or remove \
                 'app' from the FlowerCluster to deploy manually"
            ),
        )),
        _ => None,
    })
}

fn mark(view: &dyn View, wanted: &Mark) -> Result<Prepared, ViewError> {
    let mut patch = PatchBuilder::new();
    match wanted {
        Mark::Formed => {
            if view.get(Space::Meta, meta::FORMED)?.is_none() {
                patch.put(Space::Meta, meta::FORMED, &b"1"[..]);
            }
        }
        Mark::Owner {
            uid,
            generation,
            adopt,
        } => {
            let new = StoredOwner {
                uid: uid.clone(),
                generation: *generation,
            };
            match owner_after(owner(view)?, new, *adopt) {
                Err(problem) => return Ok(refuse(*problem)),
                Ok(None) => {}
                Ok(Some(owner)) => patch.put(Space::Meta, meta::OWNER, owner_json(&owner)),
            }
        }
        Mark::FeatureLevel(level) => patch = features::enable(view, *level)?,
        Mark::AppReleased => patch = deploy::release(view)?,
    }
    Ok(if patch.is_empty() {
        Prepared::Answer(Reply::Marked)
    } else {
        commit(patch, Reply::Marked)
    })
}

/// The stored FlowerCluster object that last acted on the group.
///
/// # Errors
/// When the state cannot be read.
pub fn owner(view: &dyn View) -> Result<Option<StoredOwner>, ViewError> {
    view.get(Space::Meta, meta::OWNER)?
        .map(|bytes| {
            serde_json::from_slice(&bytes)
                .map_err(|e| ViewError(format!("the stored owner record is corrupt: {e}")))
        })
        .transpose()
}

fn owner_json(owner: &StoredOwner) -> Vec<u8> {
    serde_json::json!({ "uid": owner.uid, "generation": owner.generation })
        .to_string()
        .into_bytes()
}

/// The owner to store when `new` acts; `None` if it is already stored. The same object must be at
/// the stored generation or later. A different object must explicitly adopt the group: one that was
/// deleted and reapplied has a new uid and restarts at generation 1.
///
/// # Errors
/// `stale-spec`.
pub fn owner_after(
    stored: Option<StoredOwner>,
    new: StoredOwner,
    adopt: bool,
) -> Result<Option<StoredOwner>, Box<Problem>> {
    let stale = |detail: String| {
        Box::new(Problem::new(
            409,
            admin::code::STALE_SPEC,
            "Stale FlowerCluster",
            detail,
        ))
    };
    match stored {
        None => Ok(Some(new)),
        Some(stored) if stored.uid == new.uid => match new.generation.cmp(&stored.generation) {
            std::cmp::Ordering::Less => Err(stale(format!(
                "the request is from generation {} of FlowerCluster {}, but the group has \
                 already seen generation {}; check whether Kubernetes was restored from a backup \
                 or an old operator is still running",
                new.generation, new.uid, stored.generation
            ))),
            std::cmp::Ordering::Equal => Ok(None),
            std::cmp::Ordering::Greater => Ok(Some(new)),
        },
        Some(_) if adopt => Ok(Some(new)),
        Some(stored) => Err(stale(format!(
            "the request is from FlowerCluster {}, but the group belongs to {}; a new \
             FlowerCluster must adopt existing volumes first",
            new.uid, stored.uid
        ))),
    }
}

fn not_formed() -> Problem {
    Problem::new(
        503,
        code::NOT_FORMED,
        "Group not formed",
        "the group has not reached its initial size; retry when all members have joined",
    )
    .retryable()
}

/// The error for a call while no application is deployed.
pub fn no_application() -> Problem {
    Problem::new(
        503,
        code::NO_APPLICATION,
        "No application",
        "no application is deployed: run 'flower deploy <bundle>', or set 'app' in the \
         FlowerCluster",
    )
    .retryable()
}

/// The error for an invalid bundle.
pub fn bad_bundle(why: &str) -> Problem {
    Problem::new(
        422,
        admin::code::BAD_BUNDLE,
        "Bundle rejected",
        format!("{why}; the active application is unchanged"),
    )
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
    use super::*;
    use flower_engine::view::MemoryView;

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
            let Prepared::Commit { patch, reply } = trim(&view, 0, 2, 77).unwrap() else {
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
        let Prepared::Commit { reply, .. } = trim(&view, 0, 2, 78).unwrap() else {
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
        let Prepared::Commit { patch, .. } = mark(&view, &Mark::Formed).unwrap() else {
            panic!("a patch")
        };
        view.apply(&patch);
        assert!(view.get(Space::Meta, meta::FORMED).unwrap().is_some());
        let again = mark(&view, &Mark::Formed).unwrap();
        assert_eq!(again, Prepared::Answer(Reply::Marked));
    }
}
