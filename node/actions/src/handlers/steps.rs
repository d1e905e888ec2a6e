//! Stores the results of `ctx.step` with the action's job.

use std::{sync::Arc, time::Duration};

use flower_api::actions::{INVALID_STEP, MAX_STEPS_BYTES};
use flower_engine::{jobs, js::action::Failed, partition, sequencer::Command};
use serde_json::json;

use crate::context::Context;

/// The time limit for raising the feature level.
const ENABLE_LIMIT: Duration = Duration::from_secs(10);

/// Raises the group's feature level if necessary. This precedes a step, so that none runs whose
/// result the group cannot store.
pub(crate) async fn enable(context: &Context) -> Result<(), Failed> {
    let group = &context.actions.node.group;
    let is_enabled = group.stored(jobs::supports_steps(&*group.consensus.view()))?;
    if is_enabled {
        return Ok(());
    }
    let enable = Command::Partitions(Arc::new(partition::Command::EnableWorkflows));
    let enabled = group.lead_gated(enable, group.now() + ENABLE_LIMIT).await;
    enabled.map(drop).map_err(|problem| {
        context.failure(
            &problem.code,
            &format!("it cannot use ctx.step() yet: {}", problem.detail),
        )
    })
}

/// Stores a result, provided that this attempt still holds the job's lease.
pub(crate) async fn save(context: &Context, name: &str, result: String) -> Result<(), Failed> {
    let call = &context.call;
    let Some(job) = &call.job else { return Ok(()) };
    let too_large = || {
        let why = format!(
            "step '{name}' takes the job's results above {MAX_STEPS_BYTES} bytes; return less, or store it in a row"
        );
        rejection(context, &why)
    };
    if result.len() > MAX_STEPS_BYTES {
        return Err(too_large());
    }
    let step = json!({ "name": name, "result": result });
    let queue = (&call.partition, &*call.name);
    match context
        .actions
        .on_queue(queue, "step", &job.lease, step)
        .await
    {
        Ok(_) => Ok(()),
        Err(problem) if problem.code == INVALID_STEP => Err(too_large()),
        Err(problem) => {
            let why = format!(
                "step '{name}' ran, but storing its result failed: {}",
                problem.detail
            );
            Err(context.failure(&problem.code, &why))
        }
    }
}

/// The failure for a result that can never be stored.
pub(crate) fn rejection(context: &Context, why: &str) -> Failed {
    context.failure(
        INVALID_STEP,
        &format!("{why}. The step has run, so the job is not retried"),
    )
}
