//! Admin routes for sizes, checkpoints, compaction, scrubs, resizing and the snapshot bandwidth limit.

use std::sync::Arc;

use flower_api::{
    MemberId,
    admin::Done,
    capacity::{Compact, SNAPSHOT_BANDWIDTH, Tune},
    errors,
    limits::MIB,
    requests,
};

use super::call::{AdminCall, Result};
use crate::{
    http::{admin::AdminPort, admin::Table, wire::problem::internal},
    service::Service,
};

pub(super) fn routes(table: &mut Table) {
    table.add(requests::Checkpoint, async |call, ()| {
        let node = call.node()?;
        let result = node.group.consensus.checkpoint().await;
        result.map_err(|fatal| internal(fatal.to_string()))?;
        Ok(node.group.done())
    });
    table.add(requests::GetParts, async |call, ()| {
        Ok(call.node()?.group.consensus.view().parts())
    });
    table.add(requests::Compact, compact);
    table.add(requests::Scrub, async |call, body| {
        let node = addressed(&call.port, body.member)?;
        node.group.consensus.damage().request_scrub();
        Ok(node.group.done())
    });
    table.add(requests::Tune, tune);
    table.add(requests::LowerMemory, async |call, body| {
        let node = addressed(&call.port, body.member)?;
        node.capacity.lower_memory(body.limit_bytes).await?;
        Ok(node.group.done())
    });
}

async fn compact(call: AdminCall, body: Compact) -> Result<Done> {
    let node = addressed(&call.port, body.member)?;
    let needed = node.capacity.report().compaction_needs_bytes;
    let free = node.group.consensus.disk().free_bytes;
    if free < needed {
        let why = format!(
            "compaction needs {} MiB for a second copy of the state, but the volume has {} \
             MiB free; enlarge the volume or replace the member",
            needed.div_ceil(MIB),
            free / MIB
        );
        return Err(errors::UNSAFE
            .titled("Compaction refused")
            .problem(why)
            .into());
    }
    // Compaction copies the last checkpoint, which should include recent deletions.
    let consensus = &node.group.consensus;
    consensus
        .checkpoint()
        .await
        .map_err(|error| internal(error.to_string()))?;
    consensus
        .me()
        .schedule_compaction()
        .await
        .map_err(|error| internal(error.to_string()))?;
    Ok(node.group.done())
}

async fn tune(call: AdminCall, body: Tune) -> Result<Done> {
    let node = addressed(&call.port, body.member)?;
    if !SNAPSHOT_BANDWIDTH.contains(&body.snapshot_bandwidth_bytes) {
        let (low, high) = SNAPSHOT_BANDWIDTH.into_inner();
        let why = format!("snapshotBandwidthBytes must be from {low} to {high}");
        return Err(errors::INVALID_ARGS.problem(why).into());
    }
    node.group
        .consensus
        .set_snapshot_bandwidth(body.snapshot_bandwidth_bytes);
    Ok(node.group.done())
}

/// The service, if this node is the member that the request names.
pub(super) fn addressed(port: &Arc<AdminPort>, member: MemberId) -> Result<Arc<Service>> {
    let node = port.context.node()?;
    let me = node.group.consensus.me().member;
    if member != me {
        let why = format!("the request is for member {member}; this is {me}");
        return Err(errors::WRONG_MEMBER.problem(why).into());
    }
    Ok(node)
}
