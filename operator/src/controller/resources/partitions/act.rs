//! Carries out the planned actions on the nodes.

use flower_api::{
    admin::AdminError,
    ids::GroupId,
    partitions::{Quota, code},
    wire,
};

use super::{
    client::{Client, lack_of_space},
    declared::{Cluster, Tenant},
    listing::Listing,
    objects::Objects,
    plan::{self, Action},
    rebalance::Rebalance,
    space::Space,
};
use crate::{
    conditions::{Reason, kstatus::Progress},
    error::Error,
};

/// Changes the partitions of one cluster.
#[derive(Clone, Copy)]
pub(super) struct Actor<'a> {
    pub objects: &'a Objects,
    pub cluster: &'a Cluster,
    pub client: &'a Client,
    pub listing: &'a Listing,
}

impl<'a> Actor<'a> {
    /// `None` unless the cluster exists and has responded.
    pub fn new(
        objects: &'a Objects,
        cluster: Option<&'a Cluster>,
        client: Option<&'a Client>,
        listing: Option<&'a Listing>,
    ) -> Option<Self> {
        Some(Self {
            objects,
            cluster: cluster?,
            client: client?,
            listing: listing?,
        })
    }

    /// Returns what to report if the next reconciliation finds that the action had no effect.
    pub async fn act(self, tenant: &Tenant, action: Action) -> Option<Progress> {
        let name = tenant.partition();
        let result = match action {
            Action::Create(group, quota) => self.create(tenant, group, quota).await,
            Action::SetQuota(quota) => self.set_quota(name, quota).await,
            Action::SetFileQuota(bytes) => self.set_file_quota(name, bytes).await,
            Action::Move { from, to } => return self.relocate(tenant, from, to).await,
            Action::Delete => self.delete(tenant).await,
        };
        let error = result.err().filter(|error| !error.is_conflict())?;
        tracing::warn!(partition = name, %error, "a partition could not be changed");
        self.objects.ctx.metrics.error(error.category());
        let message = format!("{error}; retrying");
        Some(Progress::Reconciling(Reason::RequestRefused, message))
    }

    /// Measures the volumes of all registered groups.
    pub async fn space(self) -> Result<Space, Error> {
        let groups = Vec::from_iter((0..self.cluster.registered).map(GroupId));
        self.space_of(&groups).await
    }

    async fn space_of(self, groups: &[GroupId]) -> Result<Space, Error> {
        let (objects, client) = (self.objects, self.client);
        client
            .space(objects, self.cluster, self.listing, groups)
            .await
    }

    /// Publishes the reason first, so that no move lacks one.
    pub async fn shift(self, reason: Reason, step: &Rebalance) -> Result<(), AdminError> {
        let (name, to) = (&step.partition, step.to);
        self.inform(reason, &step.note).await;
        let result = self.client.relocate(name, to).await;
        if let Err(error) = &result
            && error.code() != Some(code::MOVING)
        {
            let note = format!("moving partition '{name}' to group {to} failed: {error}");
            self.warn(Reason::MoveFailed, &note).await;
        }
        result.map(drop)
    }

    async fn create(
        self,
        tenant: &Tenant,
        group: Option<GroupId>,
        quota: Quota,
    ) -> Result<(), Error> {
        let name = tenant.partition();
        let placed = self.client.create(name, group).await;
        let placed = placed.map_err(failed("creating the partition"))?;
        if placed.placement.changed && tenant.status.cluster_id.is_some() {
            let note = format!(
                "partition '{name}' no longer existed and was created empty, because FlowerPartition {} declares it",
                tenant.name
            );
            self.warn(Reason::PartitionRecreated, &note).await;
        } else if let Some(warning) = &placed.warning {
            self.warn(Reason::PartitionRecreated, warning).await;
        }
        if !quota.without_files().is_unlimited() {
            self.set_quota(name, quota).await?;
        }
        if quota.file_bytes.is_some() {
            self.set_file_quota(name, quota.file_bytes).await?;
        }
        Ok(())
    }

    async fn set_file_quota(self, name: &str, bytes: Option<u64>) -> Result<(), Error> {
        let set = self.client.set_file_quota(name, bytes).await;
        set.map(drop).map_err(failed("setting the file quota"))
    }

    async fn set_quota(self, name: &str, quota: Quota) -> Result<(), Error> {
        let set = self.client.set_quota(name, quota).await;
        set.map(drop).map_err(failed("setting the quota"))
    }

    async fn relocate(self, tenant: &Tenant, from: GroupId, to: GroupId) -> Option<Progress> {
        let name = tenant.partition();
        let space = match self.space_of(&[from, to]).await {
            Ok(space) => space,
            Err(error) => {
                let message = format!("{error}; retrying");
                return Some(Progress::Reconciling(Reason::RequestRefused, message));
            }
        };
        let size = space.size_of(self.listing.partitions.get(name)?);
        if let Some(why) = space.shortage(to, size) {
            let why = format!("partition '{name}' does not fit in group {to}: {why}");
            return Some(self.stall(&why).await);
        }
        let note = format!(
            "moving partition '{name}' from group {from} to group {to}, which FlowerPartition {} names",
            tenant.name
        );
        self.inform(Reason::Moving, &note).await;
        let error = self.client.relocate(name, to).await.err()?;
        if let Some(why) = lack_of_space(&error) {
            return Some(self.stall(why).await);
        }
        let message = match error {
            error if error.code() == Some(code::MOVING) => format!(
                "the move to group {to} was undone, and the log of group {from}'s leader says why; retrying"
            ),
            error => format!("moving the partition to group {to}: {error}; retrying"),
        };
        Some(Progress::Reconciling(Reason::MoveFailed, message))
    }

    /// Reports a move that does not fit. Later attempts copy nothing until there is room.
    async fn stall(self, why: &str) -> Progress {
        let message = format!("{why}. Raise spec.storage.size, or name another group");
        self.warn(Reason::InsufficientSpace, &message).await;
        Progress::Stalled(Reason::InsufficientSpace, message)
    }

    /// Deletes the data if the live objects still ask for it, since the cache may lag behind them.
    async fn delete(self, cached: &Tenant) -> Result<(), Error> {
        let name = cached.partition();
        let cluster = self.objects.live_cluster().await?;
        let cluster = cluster.filter(|live| live.accepts_changes() && live.id == self.cluster.id);
        let tenants = self.objects.live_tenants(name).await?;
        let still_declared = tenants.iter().any(|one| !one.deleting);
        let live = tenants.iter().find(|one| one.uid == cached.uid);
        let Some(tenant) =
            live.filter(|one| !still_declared && plan::deletes_data(one, cluster.as_ref()))
        else {
            return Ok(());
        };
        match self.client.delete(name).await {
            Ok(_) => {
                let note = format!(
                    "deleted partition '{name}' with FlowerPartition {}, whose deletionPolicy is Delete",
                    tenant.name
                );
                self.inform(Reason::PartitionDeleted, &note).await;
            }
            Err(error) if error.code() == Some(wire::code::UNKNOWN_PARTITION) => {}
            Err(error) => return Err(failed("deleting the partition")(error)),
        }
        self.objects.set_finalizer(tenant, false).await
    }

    async fn inform(self, reason: Reason, note: &str) {
        tracing::info!("{note}");
        let subject = self.objects.subject(self.cluster);
        self.objects.ctx.events.normal(&subject, reason, note).await;
    }

    async fn warn(self, reason: Reason, note: &str) {
        tracing::warn!("{note}");
        let (subject, events) = (self.objects.subject(self.cluster), &self.objects.ctx.events);
        events.warning(&subject, reason, note).await;
    }
}

fn failed(action: &str) -> impl FnOnce(AdminError) -> Error {
    move |source| Error::Admin {
        action: action.to_owned(),
        source,
    }
}
