//! The archives that a FlowerRestore reads besides those in the backup store. Pure.

use flower_api::{ids::ClusterId, partitions::ArchiveSearch};
use k8s_openapi::jiff::Timestamp;

use crate::{
    conditions::{self, Type},
    controller::validate::backup::{previous_stores, restore_location},
    crd::{
        FlowerCluster,
        restore::{FlowerRestore, RestoreStage},
    },
};

/// The stores that the pods mount, with the source that the restore names. The error says why the
/// restore must wait.
pub(super) fn search(
    cluster: &FlowerCluster,
    restore: &FlowerRestore,
    time: Timestamp,
) -> Result<ArchiveSearch, String> {
    let source = restore.spec.source_cluster_id.clone().map(ClusterId);
    let previous = cluster.spec.backup.as_ref().map(previous_stores);
    let previous = previous.transpose().map_err(|refusal| refusal.message)?;
    let mut locations = previous.unwrap_or_default();
    let is_early = source.is_some() || !has_archived_by(cluster, time);
    let phase = restore.status.as_ref().map(|status| status.phase);
    let is_pending = phase.unwrap_or_default() == RestoreStage::Pending;
    // A failed restore is not retried, so it must not start on a pod that lacks a new store.
    if is_early && is_pending && !locations.is_empty() && is_changing(cluster) {
        return Err("its pods may not have spec.backup.previousStores yet".to_owned());
    }
    // A time that the cluster has archived itself needs no other store.
    if let Some(spec) = cluster.spec.restore.as_ref().filter(|_| is_early) {
        locations.push(restore_location(spec).map_err(|refusal| refusal.message)?);
    }
    let stores = locations.into_iter().map(|one| one.store).collect();
    Ok(ArchiveSearch { source, stores })
}

fn is_changing(cluster: &FlowerCluster) -> bool {
    cluster.status.as_ref().is_none_or(|status| {
        status.observed_generation != cluster.metadata.generation
            || conditions::is_true(&status.conditions, Type::Reconciling)
    })
}

/// Whether a window of any group starts at or before `time`.
fn has_archived_by(cluster: &FlowerCluster, time: Timestamp) -> bool {
    let groups = cluster.status.iter().flat_map(|status| &status.groups);
    let archives = groups.filter_map(|group| group.backup.as_ref());
    let mut starts = archives.flat_map(|archive| {
        let earlier = archive.earlier_windows.iter().map(|window| &window.from);
        earlier.chain(&archive.recoverable_from)
    });
    starts.any(|start| start.parse::<Timestamp>().is_ok_and(|start| start <= time))
}
