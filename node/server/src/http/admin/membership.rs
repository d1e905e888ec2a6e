//! Admin routes that form a group, change its members, or recover it.

use std::{sync::Arc, time::Duration};

use flower_api::{
    admin::{Done, Fork, Preconditions},
    errors,
    report::health::{MAX_WITHDRAWAL_SECONDS, Withdraw},
    requests,
};
use flower_engine::sequencer::Mark;
use flower_group::group::Group;

use super::{
    call::{AdminCall, Result},
    capacity::addressed,
};
use crate::http::admin::Table;

pub(super) fn routes(table: &mut Table) {
    table.add(requests::Bootstrap, async |call, body| {
        let node = call.node()?;
        node.backups.check_unused(&body).await?;
        node.group.bootstrap(&body, call.deadline).await
    });
    table.add(requests::AddLearner, async |call, body| {
        let group = act_for(&call, &body.fence).await?;
        Ok(group.consensus.add_learner(&body).await?)
    });
    table.add(requests::Promote, async |call, body| {
        let group = act_for(&call, &body.fence).await?;
        Ok(group.consensus.promote(&body).await?)
    });
    table.add(requests::Remove, async |call, body| {
        let group = act_for(&call, &body.fence).await?;
        Ok(group.consensus.remove(&body).await?)
    });
    table.add(requests::Transfer, async |call, body| {
        let group = act_for(&call, &body.fence).await?;
        Ok(group.consensus.transfer(&body).await?)
    });
    table.add(requests::CatchUp, async |call, body| {
        let group = act_for(&call, &body.fence).await?;
        Ok(group.consensus.catch_up(&body).await?)
    });
    table.add(requests::MarkFormed, async |call, body| {
        let group = act_for(&call, &body).await?;
        group.mark_formed(call.deadline).await
    });
    table.add(requests::ReleaseApp, async |call, body| {
        let group = act_for(&call, &body).await?;
        group.mark(Mark::AppReleased, call.deadline).await
    });
    table.add(requests::SurveyRecovery, async |call, ()| {
        let node = call.node()?;
        Ok(node.group.consensus.survey(node.group.identity()).await)
    });
    table.add(requests::Recover, async |call, body| {
        let group = &call.node()?.group;
        group.consensus.recover(&body, group.identity()).await?;
        Ok(group.done())
    });
    table.add(requests::Fork, fork);
    table.add(requests::Withdraw, withdraw);
    table.add(requests::PrepareStop, async |call, ()| {
        call.port.health.prepare_stop().await;
        Ok(call.node().map_or(NO_GROUP, |node| node.group.done()))
    });
}

const NO_GROUP: Done = Done {
    configuration: None,
};

/// This node's group, if the FlowerCluster precondition holds.
async fn act_for(call: &AdminCall, fence: &Preconditions) -> Result<Arc<Group>> {
    let group = call.node()?.group.clone();
    group.act_for(fence, call.deadline).await?;
    Ok(group)
}

/// Turns a copied data directory into a new cluster.
async fn fork(call: AdminCall, body: Fork) -> Result<Done> {
    if let Some(copied) = call.port.copied.get() {
        copied.clone().fork(&call.port.context.env, body).await?;
        return Ok(NO_GROUP);
    }
    let node = call.node()?;
    let me = node.group.consensus.me();
    // A retry that arrives after the restart.
    if me.member == body.member && me.cluster() == Some(body.cluster) {
        return Ok(node.group.done());
    }
    let why = "this node's data is not a copy; copy the data directory and start a node on it at \
               another address first";
    Err(errors::UNSAFE.titled("Fork refused").problem(why).into())
}

async fn withdraw(call: AdminCall, body: Withdraw) -> Result<Done> {
    let node = addressed(&call.port, body.member)?;
    if body.seconds > MAX_WITHDRAWAL_SECONDS {
        let why = format!(
            "seconds must be at most {MAX_WITHDRAWAL_SECONDS}; repeat the request to renew it"
        );
        return Err(errors::INVALID_ARGS.problem(why).into());
    }
    let time = Duration::from_secs(body.seconds);
    node.group.consensus.health().withdraw(body.reason, time);
    call.port.health.update_readiness();
    Ok(node.group.done())
}
