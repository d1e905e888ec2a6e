//! A group's report on its partitions and its place in the cluster.

use flower_api::{
    GroupId, PartitionId,
    partitions::{PartitionInfo, PartitionState, Partitioning, TenantInfo, Usage},
};
use flower_engine::{
    Space, View, ViewError,
    data::key::meta,
    deploy,
    partition::{
        Partition,
        catalog::{self, Config, List, State, Tenancy},
        flag::Flag,
        quota, removal, restore,
    },
};
use flower_group::group::builds;
use flower_store::StateView;

use crate::{
    coordinator::Coordinator,
    protocol::{
        Result,
        messages::{GroupStatus, Page},
    },
};

const LIST_PAGE: usize = 500;

impl Coordinator {
    /// The group's part of the node's report.
    pub fn partitioning(&self, view: &dyn View) -> Result<Partitioning> {
        let count = |list: List| self.group.stored(list.count(view));
        let partitions = self.group.stored(catalog::count(view))?;
        Ok(Partitioning {
            groups: self.groups.addresses()?.to_vec(),
            partitions,
            deploying: partitions.min(count(List::Outdated)? + count(List::Backfilling)?),
            failed: count(List::Failed)?,
            canaries: self.group.stored(Flag::Canaries.count(view))?,
            closed: self.group.stored(removal::is_closed(view))?,
        })
    }

    pub(crate) fn config(&self) -> Result<Option<Config>> {
        self.group
            .stored(catalog::config(&*self.group.consensus.view()))
    }

    /// The id of this group's history, in hex; empty if it has none yet.
    pub(crate) fn history(&self, view: &dyn View) -> Result<String> {
        let id = self.group.stored(view.get(Space::Meta, meta::HISTORY))?;
        Ok(hex::encode(id.unwrap_or_default()))
    }
}

pub(crate) fn of_group(cluster: &Coordinator, view: &dyn View) -> Result<GroupStatus> {
    let mut failure = None;
    for partition in cluster.group.stored(List::Failed.first(view, 1))? {
        failure = cluster
            .group
            .stored(deploy::failed(&partition.within(view)))?
            .map(|failed| (partition, failed.why));
    }
    let config = cluster
        .group
        .stored(catalog::config(view))?
        .unwrap_or_default();
    let stranded = cluster.groups.is_stranded();
    Ok(GroupStatus {
        version: if stranded { 0 } else { config.version },
        source_groups: if stranded { config.groups.len() } else { 0 },
        counts: cluster.partitioning(view)?,
        failure,
        history: Some(cluster.history(view)?),
        rejoining: cluster.groups.is_rejoining(),
        standalone: cluster.group.stored(deploy::active(view))?.is_some(),
    })
}

pub(crate) fn list_page(cluster: &Coordinator, view: &StateView, after: &str) -> Result<Page> {
    let tenancies = cluster
        .group
        .stored(List::Tenancies.page::<Tenancy>(view, after, LIST_PAGE))?;
    let next = tenancies
        .get(LIST_PAGE - 1)
        .map(|(last, _)| last.to_string());
    let root = (after.is_empty() && cluster.serves(&Partition::ROOT)?)
        .then_some((Partition::ROOT, State::Active(None)));
    let mut page = Vec::new();
    for (partition, state) in root
        .into_iter()
        .chain(tenancies.into_iter().map(|(p, tenancy)| (p, tenancy.state)))
    {
        page.extend(
            cluster
                .group
                .stored(describe(view, cluster.group.id(), partition, &state))?,
        );
    }
    Ok((page, next))
}

/// A partition's row. Its usage has only the stored bytes.
fn describe(
    view: &StateView,
    group: GroupId,
    partition: Partition,
    state: &State,
) -> std::result::Result<Option<TenantInfo>, ViewError> {
    let state = match state {
        State::Active(_) => PartitionState::Active,
        State::Outgoing(_) => PartitionState::Outgoing,
        State::Frozen(_) | State::Committed(..) | State::Swapping => PartitionState::Frozen,
        State::Incoming(_) => PartitionState::Incoming,
        _ if List::Unpurged.get::<()>(view, &partition)?.is_some() => PartitionState::Removing,
        State::Elsewhere | State::Deleted => return Ok(None),
    };
    let quota = quota::of(view, partition.name())?;
    let usage = Usage {
        stored_bytes: view.bytes_of(&partition, &[])?,
        file_bytes: flower_engine::admin::files::stored_bytes(&partition.within(view))?,
        undo_bytes: match partition.is_root() {
            true => 0,
            false => restore::Record::of(view, &partition)?.spare_bytes(),
        },
        ..Usage::default()
    };
    let view = partition.within(view);
    let (backfill, failed_build) = builds(&view)?;
    let partition = PartitionInfo {
        name: PartitionId(partition.into()),
        group,
        state,
        deployment: deploy::active(&view)?.map(|(hash, ..)| hash),
        build: backfill,
        failed_build,
    };
    Ok(Some(TenantInfo {
        partition,
        quota: Some(quota).filter(|quota| !quota.is_unlimited()),
        usage: Some(usage),
    }))
}
