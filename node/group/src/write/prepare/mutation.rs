//! Evaluation of a mutation: its receipt, its handler and its read set.

use std::sync::Arc;

use flower_api::access::Caller;
use flower_engine::{
    CallError, Deadline, Evaluated, PatchBuilder, ReadSet, ReadSetBuilder, Space, View, ViewError,
    partition::restore::Rollbacks,
    sequencer::{CommandStamp, Mutation, Prepared, Reply},
    txn::receipt::{self, Ended, Receipt, ReceiptCheck},
};
use flower_store::sabotage::{Bug, Fix, has_bug, is_reverted};

use super::{Outcome, application, cancel, commit, refuse, with_readers};
use crate::workers::{Call, Isolates, Purpose};

pub(super) fn mutate(
    isolates: &mut Isolates,
    view: Arc<dyn View>,
    call: &Mutation,
    assigned: CommandStamp,
    retention_ms: u64,
    deadline: &Deadline,
) -> Result<Outcome, ViewError> {
    let (scope, key, print) = (&call.scope, &call.key, call.fingerprint);
    if let Some(response) = earlier_outcome(&*view, call, assigned.wall_ms, retention_ms)? {
        return Ok((response, None));
    }
    let hash = match application(isolates, &*view)? {
        Ok(hash) => hash,
        Err(problem) => return Ok((refuse(problem), None)),
    };
    let cancelled = (call.name == cancel::NAME).then(|| cancel::target(&call.args));
    let (evaluated, failed_reads) = match cancelled {
        Some(_) => (Err(cancel::outcome()), None),
        None => run_handler(isolates, view.clone(), call, &hash, assigned, deadline),
    };
    // Only a key with a time can be recognized as expired, so other keys keep the full retention.
    let declared_ms = isolates.retention_ms(&hash, &call.name);
    let declared_ms = declared_ms.filter(|ms| *ms < retention_ms && key.time_ms().is_some());
    let mutation = (
        &*scope.partition,
        cancelled.as_deref().unwrap_or(&call.name),
    );
    if let Some(problem) =
        receipt::check_retention(&*view, mutation, key, assigned.wall_ms, declared_ms)?
    {
        return Ok((refuse(problem), None));
    }
    let (mut patch, ended, unkept, reads) = match evaluated {
        Ok(done) => {
            let ended = receipt::keep(&done.result);
            let unkept = (ended == Ended::ResultNotKept).then(|| done.result.into());
            let patch = with_readers(done.patch.unwrap_or_default());
            (
                patch,
                ended,
                unkept,
                Some(with_injected_bugs(done.reads, call)),
            )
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
        revision: assigned.revision,
        mutation: call.name.clone(),
        fingerprint: print,
        ended,
        created_ms: assigned.now_ms,
        until_ms: receipt::until_ms(key, assigned.now_ms, declared_ms.unwrap_or(retention_ms)),
    };
    if !has_bug(Bug::ReceiptOutsidePatch) {
        match is_repeatable(call) {
            true => receipt::record_with_fields(&mut patch, scope, key, &receipt, &call.args),
            false => receipt::record(&mut patch, scope, key, &receipt),
        }
    }
    let reply = Reply::Mutated {
        receipt,
        unkept,
        replayed: false,
        deployment: Some(hash),
    };
    Ok((commit(patch, reply), reads.map(Arc::new)))
}

/// An action repeats the keys that it derives, and never those with a time.
fn is_repeatable(call: &Mutation) -> bool {
    call.scope.subject == "action" && call.key.time_ms().is_none()
}

/// The response to a call whose key is not new.
pub(super) fn earlier_outcome(
    view: &dyn View,
    call: &Mutation,
    wall_ms: u64,
    retention_ms: u64,
) -> Result<Option<Prepared>, ViewError> {
    let (scope, key, print) = (&call.scope, &call.key, call.fingerprint);
    Ok(
        match receipt::check(view, scope, key, print, wall_ms, retention_ms)? {
            ReceiptCheck::New => None,
            ReceiptCheck::Refuse(mut problem) => {
                if is_repeatable(call) {
                    let fields = receipt::changed_fields(view, scope, key, &call.args)?;
                    problem.data = fields.map(|fields| serde_json::json!({ "fields": fields }));
                }
                Some(Prepared::Refuse(problem))
            }
            ReceiptCheck::Replay(mut receipt) => {
                if !is_reverted(Fix::RestoreRollsBackJobReceipts) {
                    Rollbacks::of(view)?.revise(&mut receipt);
                }
                Some(Prepared::Answer(Reply::Mutated {
                    receipt,
                    unkept: None,
                    replayed: true,
                    deployment: None,
                }))
            }
        },
    )
}

/// The outcome of a mutation's handler, and its read set if it failed.
fn run_handler(
    isolates: &mut Isolates,
    view: Arc<dyn View>,
    call: &Mutation,
    hash: &str,
    mut assigned: CommandStamp,
    deadline: &Deadline,
) -> (Result<Evaluated, CallError>, Option<ReadSet>) {
    if has_bug(Bug::TimestampFollowsClock) {
        assigned.now_ms = assigned.wall_ms;
    }
    let evaluation = Call {
        hash,
        purpose: Purpose::Mutation,
        name: &call.name,
        args: &call.args,
        view,
        stamp: assigned.into(),
    };
    let evaluated = isolates.evaluate_as(call.caller.clone(), evaluation, deadline);
    (evaluated, isolates.take_failed_reads())
}

/// Returns `reads` unchanged, unless an injected bug drops some of them.
fn with_injected_bugs(reads: ReadSet, call: &Mutation) -> ReadSet {
    let drops_ranges = has_bug(Bug::CertificateForgetsRange)
        || has_bug(Bug::UniqueNotValidated) && matches!(call.caller, Caller::User(_));
    let drops_totals = has_bug(Bug::TotalsNotValidated);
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
