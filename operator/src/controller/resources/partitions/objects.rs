//! The controller's requests to the API server, for one cluster. Every write fails with a conflict
//! if the FlowerPartition has changed since it was cached.

use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{
    Api, Resource,
    api::{ListParams, Patch, PatchParams, PostParams},
    core::NamespaceResourceScope,
};
use serde_json::json;
use tokio::sync::Semaphore;

use super::declared::{Cluster, FINALIZER, Key, Tenant};
use crate::{
    context::Ctx,
    controller::status,
    crd::{
        FlowerCluster, FlowerClusterSpec,
        autoscaling::ScalingStatus,
        partition::{FlowerPartition, FlowerPartitionStatus},
    },
    error::Error,
    labels::MANAGER,
};

/// Access to the objects of one cluster.
pub(in crate::controller) struct Objects {
    pub ctx: Arc<Ctx>,
    pub key: Key,
    /// Limits the concurrent writes of all clusters.
    pub writes: Arc<Semaphore>,
}

impl Objects {
    pub fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.ctx.client.clone(), &self.key.namespace)
    }

    pub async fn write_status(
        &self,
        tenant: &Tenant,
        status: FlowerPartitionStatus,
    ) -> Result<(), Error> {
        let object = FlowerPartition {
            metadata: ObjectMeta {
                resource_version: Some(tenant.version.clone()),
                ..self.metadata(&tenant.name, &tenant.uid)
            },
            spec: tenant.spec.clone(),
            status: Some(status),
        };
        let params = PostParams {
            field_manager: Some(format!("{MANAGER}-status")),
            ..PostParams::default()
        };
        let _permit = self.writes.acquire().await;
        let api = self.api::<FlowerPartition>();
        let written = api.replace_status(&tenant.name, &params, &object).await;
        written
            .map(drop)
            .map_err(Error::kube("writing the status of", describe(tenant)))
    }

    pub async fn set_finalizer(&self, tenant: &Tenant, present: bool) -> Result<(), Error> {
        let mut finalizers = tenant.finalizers.clone();
        finalizers.retain(|one| one != FINALIZER);
        finalizers.extend(present.then(|| FINALIZER.to_owned()));
        let metadata = json!({ "resourceVersion": tenant.version, "finalizers": finalizers });
        let patch = Patch::Merge(json!({ "metadata": metadata }));
        let _permit = self.writes.acquire().await;
        let (api, params) = (self.api::<FlowerPartition>(), PatchParams::apply(MANAGER));
        let patched = api.patch(&tenant.name, &params, &patch).await;
        patched
            .map(drop)
            .map_err(Error::kube("updating the finalizers of", describe(tenant)))
    }

    /// Reads the FlowerCluster from the API server instead of the cache.
    pub async fn live_cluster(&self) -> Result<Option<Cluster>, Error> {
        Ok(self.live_object().await?.and_then(Cluster::of))
    }

    /// Like [`Self::live_cluster`], with all fields.
    pub async fn live_object(&self) -> Result<Option<FlowerCluster>, Error> {
        let name = &self.key.name;
        let object = self.api::<FlowerCluster>().get_opt(name).await;
        object.map_err(Error::kube("reading", format!("FlowerCluster {name}")))
    }

    /// Changes `status.scaling` of the FlowerCluster. Returns false if `cached` turns out to be outdated.
    pub async fn update_scaling(
        &self,
        cached: &Cluster,
        change: impl FnOnce(&mut ScalingStatus),
    ) -> Result<bool, Error> {
        let name = &self.key.name;
        let object = self.api::<FlowerCluster>().get(name).await;
        let mut object = object.map_err(Error::kube("reading", format!("FlowerCluster {name}")))?;
        if Cluster::of(object.clone()).as_ref() != Some(cached) {
            return Ok(false);
        }
        change(&mut object.status.get_or_insert_default().scaling);
        status::write(&self.ctx, &object).await.map(|_| true)
    }

    /// Reads the FlowerPartitions that declare a partition from the API server instead of the cache.
    pub async fn live_tenants(&self, partition: &str) -> Result<Vec<Tenant>, Error> {
        let mut tenants = Vec::new();
        for field in ["metadata.name", "spec.partitionName"] {
            let params = ListParams::default().fields(&format!("{field}={partition}"));
            let list = self.api::<FlowerPartition>().list(&params).await;
            let list = list.map_err(Error::kube("listing", "FlowerPartitions"))?;
            tenants.extend(list.into_iter().map(Tenant::of));
        }
        tenants
            .retain(|one| one.spec.cluster_name == self.key.name && one.partition() == partition);
        Ok(tenants)
    }

    /// The subject of events about a cluster's partitions.
    pub fn subject(&self, cluster: &Cluster) -> FlowerCluster {
        FlowerCluster {
            metadata: self.metadata(&self.key.name, &cluster.uid),
            spec: FlowerClusterSpec::default(),
            status: None,
        }
    }

    fn metadata(&self, name: &str, uid: &str) -> ObjectMeta {
        ObjectMeta {
            namespace: Some(self.key.namespace.clone()),
            name: Some(name.to_owned()),
            uid: Some(uid.to_owned()),
            ..ObjectMeta::default()
        }
    }
}

fn describe(tenant: &Tenant) -> String {
    format!("FlowerPartition {}", tenant.name)
}
