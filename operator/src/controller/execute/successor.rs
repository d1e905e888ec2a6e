//! The check before a working pod is given up: its successor must be admitted and scheduled.

use super::act::Stage;
use crate::{
    conditions::Reason,
    controller::{
        observe::{admission, hosts},
        plan::{Hold, Step},
    },
    error::Error,
};

/// Why the step is not taken, if the pod that it gives up could not come back.
pub(super) async fn obstacle(stage: &Stage<'_>, step: &Step) -> Result<Option<Hold>, Error> {
    let (ctx, cluster, observed) = (stage.ctx, stage.cluster, stage.observed);
    let Some((ordinal, verb)) = step.gives_up(observed) else {
        return Ok(None);
    };
    let name = cluster.name.pod(cluster.group, ordinal);
    if let Some(why) = admission::rejection(ctx, cluster, observed, ordinal).await? {
        let message =
            format!("pod {name} is not {verb} because its replacement would be rejected: {why}");
        return Ok(Some(Hold::new(Reason::PodRejected, message)));
    }
    let keeps_volume = matches!(step, Step::RestartPod { .. });
    let why = hosts::placement_obstacle(ctx, cluster, observed, ordinal, keeps_volume).await?;
    Ok(why.map(|why| {
        let message = hosts::kept_pod(&cluster.namespace, &name, verb, &why);
        Hold::new(Reason::PodUnschedulable, message)
    }))
}
