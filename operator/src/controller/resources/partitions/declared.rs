//! The parts of FlowerClusters and FlowerPartitions that the controller keeps in memory. Pure.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::{ids::ClusterId, partitions::Quota};
use k8s_openapi::jiff::Timestamp;

use crate::{
    amount::Amount,
    conditions::{self, Type},
    controller::validate,
    crd::{
        FlowerCluster,
        autoscaling::GroupScaling,
        partition::{FlowerPartition, FlowerPartitionSpec, FlowerPartitionStatus},
        rebalancing::Rebalancing,
    },
    names::ClusterName,
};

/// Holds a deleted FlowerPartition until its data is deleted. Set only for `deletionPolicy: Delete`.
pub(in crate::controller) const FINALIZER: &str = "flowerdb.dev/partition-data";

/// The namespace and name of a FlowerCluster, which need not exist.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(in crate::controller) struct Key {
    pub namespace: String,
    pub name: String,
}

/// A FlowerCluster and the FlowerPartitions that name it.
#[derive(Debug, Clone, Default)]
pub(in crate::controller) struct Declared {
    /// Absent if it does not exist or is being deleted.
    pub cluster: Option<Cluster>,
    /// By object name.
    pub tenants: BTreeMap<String, Arc<Tenant>>,
}

/// A FlowerCluster.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::controller) struct Cluster {
    pub name: ClusterName,
    pub uid: String,
    pub id: Option<ClusterId>,
    pub auth_secret: String,
    /// The number of groups that it should end up with.
    pub groups: u32,
    /// The groups below this number accept partitions.
    pub registered: u32,
    /// Group 0 has formed, and some pod is ready.
    pub running: bool,
    pub hibernated: bool,
    pub paused: bool,
    /// The API server has lost changes, as after an etcd restore.
    pub stale: bool,
    pub ready: bool,
    /// Capacity of the smallest volume.
    pub volume_bytes: Option<u64>,
    pub rebalancing: Option<Rebalancing>,
    pub autoscaling: Option<GroupScaling>,
    /// `status.scaling.groups`.
    pub chosen_groups: Option<u32>,
    /// `status.scaling.blocked`.
    pub blocked: Option<String>,
}

impl Cluster {
    /// `None` if the object is being deleted or has an invalid name.
    pub fn of(object: FlowerCluster) -> Option<Self> {
        let (groups, autoscaling) = (object.wanted_groups(), object.group_scaling().cloned());
        let (metadata, spec) = (object.metadata, object.spec);
        if metadata.deletion_timestamp.is_some() {
            return None;
        }
        let name = ClusterName::new(&metadata.name?).ok()?;
        let status = object.status.unwrap_or_default();
        let registered = status.groups.iter().filter(|group| group.registered);
        let formed = status.groups.first().is_some_and(|group| group.formed);
        Some(Self {
            uid: metadata.uid?,
            auth_secret: spec.auth.secret_name.unwrap_or_else(|| name.auth_secret()),
            groups,
            registered: registered.count().max(1) as u32,
            running: formed && status.ready_replicas > 0,
            hibernated: spec.hibernated,
            paused: spec.paused,
            stale: conditions::is_true(&status.conditions, Type::StaleSpec),
            ready: conditions::is_true(&status.conditions, Type::Ready),
            volume_bytes: status.storage.and_then(|size| Amount(size).bytes()),
            rebalancing: spec.rebalancing.filter(|_| groups > 1),
            autoscaling,
            chosen_groups: status.scaling.groups,
            blocked: status.scaling.blocked,
            id: status.cluster_id,
            name,
        })
    }

    /// Whether it has more registered groups than it should.
    pub fn is_shrinking(&self) -> bool {
        self.registered > self.groups
    }

    /// Whether the operator may change its partitions.
    pub fn accepts_changes(&self) -> bool {
        !(self.hibernated || self.paused || self.stale)
    }
}

/// A FlowerPartition, without its labels, annotations and managed fields.
#[derive(Debug, Clone)]
pub(in crate::controller) struct Tenant {
    pub name: String,
    pub uid: String,
    pub version: String,
    pub generation: i64,
    pub created: Option<Timestamp>,
    pub deleting: bool,
    pub finalizers: Vec<String>,
    pub spec: FlowerPartitionSpec,
    pub status: FlowerPartitionStatus,
}

impl Tenant {
    pub fn of(object: FlowerPartition) -> Self {
        let metadata = object.metadata;
        let mut status = object.status.unwrap_or_default();
        status.conditions.shrink_to_fit();
        Self {
            name: metadata.name.unwrap_or_default(),
            uid: metadata.uid.unwrap_or_default(),
            version: metadata.resource_version.unwrap_or_default(),
            generation: metadata.generation.unwrap_or_default(),
            created: metadata.creation_timestamp.map(|time| time.0),
            deleting: metadata.deletion_timestamp.is_some(),
            finalizers: metadata.finalizers.unwrap_or_default(),
            spec: object.spec,
            status,
        }
    }

    /// The name of its partition.
    pub fn partition(&self) -> &str {
        self.spec.partition_name.as_deref().unwrap_or(&self.name)
    }

    pub fn has_finalizer(&self) -> bool {
        self.finalizers.iter().any(|one| one == FINALIZER)
    }

    /// Whether its status describes the current spec.
    pub fn is_observed(&self) -> bool {
        self.status.observed_generation == Some(self.generation)
    }

    /// Whether it differs from an earlier version in more than its status.
    pub fn needs_attention_since(&self, before: &Self) -> bool {
        (&self.uid, self.generation, self.deleting, &self.finalizers)
            != (
                &before.uid,
                before.generation,
                before.deleting,
                &before.finalizers,
            )
    }

    pub fn quota(&self) -> Result<Quota, String> {
        validate::partition::quota(&self.spec)
    }
}
