//! Admin routes for backups, restores, standbys and the file store.

use flower_api::{
    request::{Allowed, Logged, Request, Route, post},
    requests,
};
use flower_backup::{Mode, archive::lineage, standby};
use flower_cluster::files::{Depth, Files};
use flower_group::group::clock;

use super::call::AdminCall;
use crate::http::admin::Table;

/// A question from the follower of another group of a standby.
struct InspectFollower;
impl Request for InspectFollower {
    type Body = standby::InspectionRequest;
    type Response = standby::Inspection;
    const ROUTE: Route = post(standby::INSPECT_PATH, Allowed::Nodes).logged(Logged::IfDenied);
}

pub(super) fn routes(table: &mut Table) {
    table.add(requests::TakeBackup, async |call, body| {
        Ok(call.node()?.backups.request(body)?)
    });
    table.add(requests::SetSchedules, async |call, body| {
        let node = call.node()?;
        node.backups.set_schedules(body)?;
        Ok(node.group.done())
    });
    table.add(requests::MarkMoved, async |call, body| {
        let node = call.node()?;
        node.backups.mark_moved(body).await?;
        Ok(node.group.done())
    });
    table.add(requests::PinSnapshot, async |call, body| {
        Ok(call.node()?.backups.pin(body)?)
    });
    table.add(requests::ReleaseSnapshot, async |call, body| {
        Ok(call.node()?.backups.release(body).await?)
    });
    table.add(requests::ListKept, async |call, ()| {
        Ok(call.node()?.backups.kept().await?)
    });
    table.add(requests::ListArchives, async |call, body| {
        Ok(lineage::archives(&call.port.context.env, body).await?)
    });
    let restore = |mode| {
        move |call: AdminCall, body| async move {
            let node = call.node()?;
            Ok(node.backups.restore(&node.group, body, mode)?)
        }
    };
    table.add(requests::Restore, restore(Mode::NewCluster));
    table.add(requests::Rejoin, restore(Mode::Rejoin));
    table.add(requests::PromoteStandby, restore(Mode::Promotion));
    table.add(requests::Follow, async |call, body| {
        // The route that the operator polls also requests a promotion, which stops the source.
        if body.promotion.is_some() {
            call.token.details.lock().add_change("promote");
        }
        let node = call.node()?;
        let tokens = &call.port.context.tokens;
        Ok(node.backups.follow(&node.group, tokens, body)?)
    });
    table.add(InspectFollower, async |call, body| {
        Ok(call.node()?.backups.inspect_follower(body).await?)
    });
    table.add(requests::CancelPromotion, async |call, ()| {
        let node = call.node()?;
        node.backups.cancel_promotion().await?;
        Ok(node.group.done())
    });
    table.add(requests::ReleaseJobs, async |call, ()| {
        let node = call.node()?;
        node.cluster.release_jobs(call.deadline).await?;
        Ok(node.group.done())
    });
    table.add(requests::Clock, async |call, body| {
        clock::status(&call.node()?.group, body, call.deadline).await
    });
    let maintain = |depth| {
        move |call: AdminCall, body| async move {
            let files = call.node()?.files.clone().ok_or_else(Files::disabled)?;
            files.maintain(body, depth)
        }
    };
    table.add(requests::MaintainFiles, maintain(Depth::Sizes));
    table.add(requests::VerifyFiles, maintain(Depth::Contents));
}
