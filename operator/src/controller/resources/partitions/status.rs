//! Computes the status of a FlowerPartition. Pure.

use flower_api::ids::ClusterId;
use k8s_openapi::jiff::Timestamp;

use super::{declared::Tenant, listing::ListedPartition};
use crate::{
    conditions::{Reason, kstatus::Progress},
    controller::status::{footprint, protection::Protection},
    crd::partition::{FlowerPartitionStatus, TenantState},
};

/// A change of the stored bytes is reported if it exceeds both this and a tenth, or involves zero.
const SIZE_NOISE: u64 = 1_024;

/// A status that differs from the stored one.
pub(super) struct Update {
    pub status: FlowerPartitionStatus,
    /// The change in bytes, if nothing but the size has changed.
    pub only_size: Option<u64>,
}

pub(super) fn update(
    tenant: &Tenant,
    cluster: Option<&ClusterId>,
    found: Option<&ListedPartition>,
    progress: &Progress,
    protection: &Protection,
    now: Timestamp,
) -> Option<Update> {
    let old = &tenant.status;
    let mut status = old.clone();
    status.observed_generation = Some(tenant.generation);
    status.state = state(tenant, found, progress);
    // A deleted object never adopts a partition.
    if let Some(found) = found.filter(|_| !tenant.deleting) {
        status.cluster_id = cluster.cloned();
        status.group = Some(found.group);
    }
    let done = "the partition matches the spec";
    progress.write_with_ready(done, &mut status.conditions, tenant.generation, now);
    let protected = tenant.spec.deletion_protection;
    protection.write(protected, &mut status.conditions, tenant.generation, now);
    let otherwise_same = status == *old;
    let bytes = found.and_then(|found| found.usage?.stored_bytes);
    let bytes = bytes.filter(|bytes| {
        old.stored_bytes.is_none_or(|old| {
            old.abs_diff(*bytes) > SIZE_NOISE.max(old / 10) || (old == 0) != (*bytes == 0)
        })
    });
    if let Some(bytes) = bytes {
        status.stored_bytes = Some(bytes);
        status.size = Some(footprint::short(i64::try_from(bytes).unwrap_or(i64::MAX)));
    } else if otherwise_same {
        return None;
    }
    let change = bytes.map(|bytes| bytes.abs_diff(old.stored_bytes.unwrap_or(0)));
    Some(Update {
        status,
        only_size: change.filter(|_| otherwise_same),
    })
}

fn state(tenant: &Tenant, found: Option<&ListedPartition>, progress: &Progress) -> TenantState {
    let duplicate = matches!(progress, Progress::Stalled(Reason::DuplicatePartition, _));
    match found {
        _ if tenant.deleting => TenantState::Deleting,
        Some(found) if found.moving => TenantState::Moving,
        Some(_) => TenantState::Active,
        None if tenant.status.cluster_id.is_some() && !duplicate => TenantState::Unavailable,
        None => TenantState::Pending,
    }
}
