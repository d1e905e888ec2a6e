//! Confines commands to their partition, and evaluates commands that change partitions.

use std::sync::Arc;

use flower_engine::{
    CallError, View, ViewError,
    partition::{self, Command, Partition},
    sequencer::{self, CommandStamp, Prepared, Reply},
};

use super::{Outcome, commit, refuse};

/// Evaluates a command over the view of its partition, and translates the outcome.
///
/// Changes of ownership are evaluated alone, so the check need not be in the read set.
pub(super) fn confine(
    group: &Arc<dyn View>,
    command: &sequencer::Command,
    evaluate: impl FnOnce(Arc<dyn View>) -> Result<Outcome, ViewError>,
) -> Result<Outcome, ViewError> {
    if let sequencer::Command::Partitions(_) = command {
        return evaluate(group.clone());
    }
    let partition = match crate::partition::parse(command.partition()) {
        Ok(partition) => partition,
        Err(problem) => return Ok((Prepared::Refuse(problem), None)),
    };
    if let Some(problem) = partition.refusal(&**group)? {
        return Ok((Prepared::Refuse(problem), Some(Arc::default())));
    }
    let outcome = evaluate(partition.view(group.clone()))?;
    match partition.is_root() {
        true => Ok(outcome),
        false => translate(&**group, &partition, outcome),
    }
}

fn translate(
    group: &dyn View,
    partition: &Partition,
    (mut prepared, reads): Outcome,
) -> Result<Outcome, ViewError> {
    if let Prepared::Commit { patch, .. } = &mut prepared {
        *patch = Arc::new(partition.patch(group, patch)?);
    }
    let reads = reads.map(|reads| Arc::new(partition.reads(Arc::unwrap_or_clone(reads))));
    Ok((prepared, reads))
}

pub(super) fn execute(
    view: &dyn View,
    command: &Command,
    assigned: CommandStamp,
) -> Result<Prepared, ViewError> {
    match partition::execute(view, command, assigned) {
        Ok(patch) if patch.is_empty() => Ok(Prepared::Answer(Reply::Marked)),
        Ok(patch) => Ok(commit(patch, Reply::Marked)),
        Err(CallError::Storage(error)) => Err(error),
        Err(CallError::Refused(problem) | CallError::Fault(problem)) => Ok(refuse(problem)),
    }
}
