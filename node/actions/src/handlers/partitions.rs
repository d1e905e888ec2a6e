//! `ctx.createPartition`, `ctx.setQuota`, `ctx.deletePartition` and `ctx.listPartitions`.

use std::{collections::BTreeSet, time::Duration};

use flower_api::{
    PartitionId,
    partitions::{Create, PartitionState, Quota},
    wire::{Problem, code},
};
use flower_cluster::{QuotaChange, groups::unavailable};
use flower_engine::js::action::Failed;

use super::steps;
use crate::context::Context;

/// The time limit for creating, changing or deleting a partition.
const LIMIT: Duration = Duration::from_secs(30);

type Result<T, E = Box<Problem>> = std::result::Result<T, E>;

/// Returns whether the partition is new. One that exists keeps its quota.
pub(crate) async fn create(context: &Context, name: String, quota: Quota) -> Result<bool> {
    context.check_grant()?;
    let node = &context.actions.node;
    let call = Create {
        name,
        group: None,
        for_import: false,
    };
    let deadline = node.group.now() + LIMIT;
    let report = node
        .cluster
        .placements()
        .create(call, quota, deadline)
        .await?;
    if let Some(warning) = &report.warning {
        context.warn(warning);
    }
    Ok(report.placement.changed)
}

/// Returns whether the partition had another quota.
pub(crate) async fn set_quota(context: &Context, name: &str, change: QuotaChange) -> Result<bool> {
    context.check_grant()?;
    context.check_partition()?;
    let node = &context.actions.node;
    let deadline = node.group.now() + LIMIT;
    let placements = node.cluster.placements();
    placements.change_quota(name, change, deadline).await
}

/// Returns whether it has deleted a partition. The outer error ends the action.
pub(crate) async fn delete(context: &Context, name: &str) -> Result<Result<bool>, Failed> {
    if let Err(problem) = context.check_grant().and(context.check_partition()) {
        return Ok(Err(problem));
    }
    let node = &context.actions.node;
    let placements = node.cluster.placements();
    let deadline = node.group.now() + LIMIT;
    let target = match placements.target(name, deadline).await {
        Ok(target) => Some(target),
        Err(problem) if problem.code == code::UNKNOWN_PARTITION => None,
        Err(problem) => return Ok(Err(problem)),
    };
    let generation = target.as_ref().map(|target| target.generation);
    let is_first_target = is_first_target(context, name, generation).await?;
    Ok(match target.filter(|_| is_first_target) {
        Some(target) => placements
            .delete_target(&target, deadline)
            .await
            .map(|()| true),
        None => Ok(false),
    })
}

/// A job stores which partition had the name at its first attempt, so that a retry spares a later one.
async fn is_first_target(
    context: &Context,
    name: &str,
    generation: Option<u64>,
) -> Result<bool, Failed> {
    let Some(job) = &context.call.job else {
        return Ok(true);
    };
    let step = format!("__deletePartition {name}");
    let found = serde_json::json!(generation).to_string();
    if let Some(first) = job.steps.get(&step) {
        return Ok(*first == found);
    }
    steps::enable(context).await?;
    steps::save(context, &step, found).await.map(|()| true)
}

pub(crate) async fn list(context: &Context) -> Result<BTreeSet<String>> {
    context.check_grant()?;
    let list = context.actions.node.cluster.placements().list().await?;
    if let Some(group) = list.unavailable.first() {
        return Err(unavailable(*group, "its partitions cannot be listed"));
    }
    let rows = list.partitions.into_iter().map(|row| row.partition);
    let names = rows
        .filter(|row| row.state != PartitionState::Removing)
        .map(|row| row.name.0);
    Ok(names.filter(|name| name != PartitionId::ROOT).collect())
}
