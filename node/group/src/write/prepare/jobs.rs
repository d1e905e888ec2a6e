//! Evaluates timers and commands on jobs. They are batched like mutations but need no receipts.

use std::sync::Arc;

use flower_engine::{
    CallError, Deadline, ReadSet, Stamp, View, ViewError, deploy,
    jobs::{self, Command, Due, Executed, migration},
    sequencer::{CommandStamp, Prepared, Reply},
};
use flower_store::sabotage::{Fix, is_reverted};

use super::{Outcome, application, commit, import, refuse};
use crate::workers::{Isolates, problems::no_application};

pub(super) fn fire(
    isolates: &mut Isolates,
    view: Arc<dyn View>,
    due: &Due,
    assigned: CommandStamp,
    deadline: &Deadline,
) -> Result<Outcome, ViewError> {
    let hash = match application(isolates, &*view)? {
        Ok(hash) => hash,
        Err(problem) => return Ok((refuse(problem), None)),
    };
    if migration::name_of(due).is_none()
        && !is_reverted(Fix::RestoredJobsWait)
        && let Err(error) = jobs::check_may_run(&*view)
    {
        return outcome(Err(error), None);
    }
    let fired = isolates.fire(&hash, due, view, assigned.into(), deadline);
    outcome(fired, isolates.take_failed_reads())
}

/// Uses no isolate, so that it also works when the bundle does not load.
pub(super) fn execute(
    view: Arc<dyn View>,
    command: &Command,
    assigned: CommandStamp,
) -> Result<Outcome, ViewError> {
    if let Some(problem) = import::under_way(&*view)? {
        return Ok((refuse(problem), None));
    }
    let Some(deployment) = deploy::current(&*view)? else {
        return Ok((refuse(no_application()), None));
    };
    let stamp = Stamp {
        now_ms: assigned.wall_ms,
        ..assigned.into()
    };
    outcome(jobs::execute(view, deployment, command, stamp), None)
}

fn outcome(
    result: Result<Executed, CallError>,
    failed_reads: Option<ReadSet>,
) -> Result<Outcome, ViewError> {
    Ok(match result {
        Ok(done) if done.patch.is_empty() => (Prepared::Answer(Reply::Jobs(done.changed)), None),
        Ok(done) => (
            commit(done.patch, Reply::Jobs(done.changed)),
            Some(Arc::new(done.reads)),
        ),
        Err(CallError::Storage(error)) => return Err(error),
        Err(CallError::Refused(problem) | CallError::Fault(problem)) => {
            (refuse(problem), failed_reads.map(Arc::new))
        }
    })
}
