//! Evaluates deployments and their backfill batches. The engine plans them, and an isolate of the
//! new bundle computes the derived values.

use std::sync::Arc;

use flower_engine::{
    Deadline, DeployError, PatchBuilder, PlannedDeployment, View, ViewError,
    deploy::{self, BackfillAbort, BackfillBatch, BatchError},
    sequencer::{CommandStamp, Prepared, Reply},
};

use super::{bad_bundle, commit, refuse};
use crate::workers::Isolates;

/// The context for evaluating backfill batches.
pub(super) struct BatchRunner<'a> {
    isolates: &'a mut Isolates,
    assigned: CommandStamp,
    deadline: &'a Deadline,
}

impl<'a> BatchRunner<'a> {
    pub(super) fn new(
        isolates: &'a mut Isolates,
        assigned: CommandStamp,
        deadline: &'a Deadline,
    ) -> Self {
        Self {
            isolates,
            assigned,
            deadline,
        }
    }

    fn next(
        self,
        view: &Arc<dyn View>,
        rows: u64,
        abort: Option<BackfillAbort>,
    ) -> Result<Option<BackfillBatch>, BatchError> {
        let (revision, stamp) = (self.assigned.revision, self.assigned.into());
        let (isolates, deadline) = (self.isolates, self.deadline);
        let mut evaluate = |task| isolates.build(&task, stamp, deadline);
        deploy::run_batch(view, rows, abort, revision, &mut evaluate)
    }
}

/// The outcome of a deployment, which either activates at once or starts a backfill.
pub(super) fn deployed(
    planned: Result<PlannedDeployment, DeployError>,
) -> Result<Prepared, ViewError> {
    let planned = match planned {
        Ok(planned) => planned,
        Err(DeployError::Storage(error)) => return Err(error),
        Err(DeployError::Refused(why)) => return Ok(refuse(bad_bundle(&why.join("; ")))),
    };
    let reply = Reply::Deployed {
        hash: planned.hash,
        changed: planned.changed,
        changes: planned.changes,
        building: planned.building,
    };
    Ok(match planned.patch.is_empty() {
        true => Prepared::Answer(reply),
        false => commit(PatchBuilder::from(&planned.patch), reply),
    })
}

/// Evaluates the next batch of the current backfill.
pub(super) fn run_batch(
    runner: BatchRunner<'_>,
    view: Arc<dyn View>,
    rows: u64,
    abort: Option<BackfillAbort>,
) -> Result<Prepared, ViewError> {
    match runner.next(&view, rows, abort) {
        Ok(None) => Ok(Prepared::Answer(Reply::Built(None))),
        Ok(Some(batch)) => {
            let patch = PatchBuilder::from(&batch.patch);
            Ok(commit(patch, Reply::Built(Some(batch.end))))
        }
        Err(BatchError::Storage(error)) => Err(error),
        Err(BatchError::Budget(problem)) => Ok(Prepared::Refuse(problem)),
    }
}
