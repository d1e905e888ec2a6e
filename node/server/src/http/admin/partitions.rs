//! Admin routes for partitions and groups.

use axum::response::Response;
use flower_api::{
    partitions::{Quota, RestoreReport},
    request::{Allowed, Logged, Payload, Route, post},
    requests,
};
use flower_cluster::{Loss, RestoreAction, handlers::changes, protocol};
use flower_engine::partition::Partition;
use futures::FutureExt;

use super::{
    call::{AdminCall, Result, json},
    summary::Summary,
};
use crate::http::{admin::Table, wire::problem::malformed};

/// Carries the requests between groups. Those that change something are logged.
const BETWEEN_GROUPS: Route = post(protocol::PATH, Allowed::Nodes)
    .logged(Logged::IfDenied)
    .payload(Payload::Largest)
    .audit(changes::FIELDS, "id phase changed");

pub(super) fn routes(table: &mut Table) {
    table.add(requests::ListPartitions, async |call, ()| {
        call.node()?.cluster.placements().list().await
    });
    table.add(requests::CreatePartition, async |call, body| {
        let cluster = &call.node()?.cluster;
        let placements = cluster.placements();
        placements
            .create(body, Quota::default(), call.deadline)
            .await
    });
    table.add(requests::DeletePartition, async |call, body| {
        let node = call.node()?;
        node.cluster.placements().delete(body, call.deadline).await
    });
    table.add(requests::MovePartition, async |call, body| {
        let cluster = &call.node()?.cluster;
        cluster.placements().relocate(body, call.deadline).await
    });
    table.add(requests::DeclarePartitions, async |call, body| {
        let parse = |name: String| Partition::new(&name).map_err(malformed);
        let names = body.into_iter().map(parse).collect::<Result<_>>()?;
        let cluster = &call.node()?.cluster;
        let placements = cluster.placements();
        placements.set_declared(names, call.deadline).await
    });
    table.add(requests::SetQuota, async |call, body| {
        let cluster = &call.node()?.cluster;
        cluster.placements().set_quota(body, call.deadline).await
    });
    table.add(requests::SetFileQuota, async |call, body| {
        let cluster = &call.node()?.cluster;
        let placements = cluster.placements();
        placements.set_file_quota(body, call.deadline).await
    });
    restore_routes(table);
    table.add(requests::ListGroups, async |call, ()| {
        Ok(call.node()?.cluster.groups.addresses()?.to_vec())
    });
    let register = |loss| {
        move |call: AdminCall, body| async move {
            let node = call.node()?;
            let registrar = node.cluster.registrar();
            registrar.set_groups(body, loss, call.deadline).await
        }
    };
    table.add(requests::SetGroups, register(Loss::Refused));
    table.add(requests::AcceptLoss, register(Loss::Accepted));
    table.add(requests::Shrink, async |call, body| {
        let node = call.node()?;
        node.cluster.registrar().shrink(body, call.deadline).await
    });
    let handler = Box::new(|call| serve_group(call).boxed());
    table.add_raw(BETWEEN_GROUPS, Summary::BETWEEN_GROUPS, handler);
}

fn restore_routes(table: &mut Table) {
    table.add(requests::RestorePartition, async |call, body| {
        restore(call, body.name.clone(), RestoreAction::Run(body)).await
    });
    table.add(requests::RestorePartitionFrom, async |call, body| {
        body.from.check().map_err(malformed)?;
        let name = body.restore.name.clone();
        let from = serde_json::json!(body.from).to_string();
        restore(call, name, RestoreAction::RunFrom(body.restore, from)).await
    });
    table.add(requests::UndoRestore, async |call, body| {
        restore(call, body.name, RestoreAction::Undo(body.id)).await
    });
    table.add(requests::DiscardUndo, async |call, body| {
        restore(call, body.name, RestoreAction::Discard(body.id)).await
    });
    table.add(requests::CancelRestore, async |call, body| {
        let id = body.id.unwrap_or_default();
        restore(call, body.name, RestoreAction::Cancel(id)).await
    });
}

async fn restore(call: AdminCall, name: String, action: RestoreAction) -> Result<RestoreReport> {
    let cluster = &call.node()?.cluster;
    let placements = cluster.placements();
    placements.restore(&name, action, call.deadline).await
}

async fn serve_group(call: AdminCall) -> Result<Response> {
    let cluster = &call.node()?.cluster;
    Ok(json(&cluster.serve_peer(&call.body, &call.origin()).await?))
}
