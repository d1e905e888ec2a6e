//! Decides the next step for each FlowerPartition of a cluster. Pure.

use std::collections::{BTreeSet, HashMap};

use flower_api::{
    ids::GroupId,
    partitions::{Quota, check_name},
};

use super::{
    declared::{Cluster, Declared, Tenant},
    listing::{ListedPartition, Listing},
};
use crate::{
    conditions::{
        self, Reason, Type,
        kstatus::Progress::{self, Done, Reconciling, Stalled},
    },
    crd::partition::DeletionPolicy,
};

/// A change to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::controller) enum Action {
    Create(Option<GroupId>, Quota),
    SetQuota(Quota),
    SetFileQuota(Option<u64>),
    Move { from: GroupId, to: GroupId },
    Delete,
}

/// The next step for one FlowerPartition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::controller) enum PartitionStep {
    /// Leaves the object as it is.
    Skip,
    /// Adds or removes the finalizer.
    Finalizer(bool),
    Act(Action),
    /// Brings the status up to date.
    Report(Progress),
}

/// The state of a cluster in one reconciliation.
pub(in crate::controller) struct Planner<'a> {
    cluster: Option<&'a Cluster>,
    /// The partitions, or why they are unknown.
    listing: Result<&'a Listing, &'a Progress>,
    /// The cluster or a group has only just stopped responding, as during an election.
    brief_outage: bool,
    /// The FlowerPartition that manages each partition.
    owners: HashMap<&'a str, &'a Tenant>,
    /// The groups that are moving a partition out. Each moves one at a time.
    sources: BTreeSet<GroupId>,
    /// The groups into which a move starts now. The list does not show the space that it takes.
    destinations: BTreeSet<GroupId>,
}

impl<'a> Planner<'a> {
    pub fn new(
        declared: &'a Declared,
        listing: Result<&'a Listing, &'a Progress>,
        brief_outage: bool,
    ) -> Self {
        let mut owners = HashMap::new();
        for tenant in declared.tenants.values().filter(|one| !one.deleting) {
            let owner = owners.entry(tenant.partition()).or_insert(&**tenant);
            if seniority(tenant) < seniority(owner) {
                *owner = &**tenant;
            }
        }
        let found = listing.iter().flat_map(|one| one.partitions.values());
        let sources = found.filter(|one| one.moving).map(|one| one.group);
        Self {
            cluster: declared.cluster.as_ref(),
            listing,
            brief_outage,
            owners,
            sources: sources.collect(),
            destinations: BTreeSet::new(),
        }
    }

    /// The tenant's partition, unless it is unknown or another FlowerPartition manages it.
    pub fn found(&self, tenant: &Tenant) -> Option<&'a ListedPartition> {
        let found = self.listing.ok()?.partitions.get(tenant.partition());
        found.filter(|_| self.rival(tenant).is_none())
    }

    pub fn step(&self, tenant: &Tenant) -> PartitionStep {
        let step = if tenant.deleting {
            self.deletion(tenant)
        } else {
            self.convergence(tenant)
        };
        match (step, self.cluster) {
            (PartitionStep::Act(_), Some(cluster)) if !cluster.accepts_changes() => {
                PartitionStep::Report(suspended(cluster))
            }
            (step, _) => step,
        }
    }

    /// Admits an action, unless it is a move that must wait for another.
    pub fn admit(&mut self, action: Action) -> PartitionStep {
        let Action::Move { from, to } = action else {
            return PartitionStep::Act(action);
        };
        let other = if self.sources.contains(&from) {
            format!("out of group {from}")
        } else if self.destinations.insert(to) {
            self.sources.insert(from);
            return PartitionStep::Act(action);
        } else {
            "into that group".to_owned()
        };
        let message = format!("the move to group {to} waits for another move {other}");
        PartitionStep::Report(Reconciling(Reason::Moving, message))
    }

    /// The other FlowerPartition that manages this one's partition.
    fn rival(&self, tenant: &Tenant) -> Option<&'a Tenant> {
        let owner = self.owners.get(tenant.partition()).copied();
        owner.filter(|owner| owner.uid != tenant.uid)
    }

    fn deletion(&self, tenant: &Tenant) -> PartitionStep {
        if !tenant.has_finalizer() {
            return PartitionStep::Skip;
        }
        if !deletes_data(tenant, self.cluster) || self.rival(tenant).is_some() {
            return PartitionStep::Finalizer(false);
        }
        match self.listing {
            Ok(_) => PartitionStep::Act(Action::Delete),
            Err(why) => PartitionStep::Report(why.clone()),
        }
    }

    fn convergence(&self, tenant: &Tenant) -> PartitionStep {
        let deletes = tenant.spec.deletion_policy == DeletionPolicy::Delete;
        if tenant.has_finalizer() && !deletes {
            return PartitionStep::Finalizer(false);
        }
        let quota = match self.validate(tenant) {
            Ok(quota) => quota,
            Err(refusal) => return PartitionStep::Report(refusal),
        };
        let listing = match self.listing {
            Ok(listing) => listing,
            Err(why) => return self.outage(tenant, why.clone()),
        };
        if deletes && !tenant.has_finalizer() {
            return PartitionStep::Finalizer(true);
        }
        if let Some(found) = self.found(tenant) {
            return self.adjust(tenant, found, quota, listing);
        }
        if let Some(group) = listing.unavailable.first() {
            let message = format!("group {group} does not respond, and may hold the partition");
            return self.outage(tenant, Reconciling(Reason::GroupUnavailable, message));
        }
        let group = tenant.spec.group;
        // The first tenants of a new cluster would otherwise all go to group 0.
        let is_first = listing.partitions.len() <= 1;
        let last = self
            .cluster
            .map(|one| GroupId(one.groups.saturating_sub(1)));
        let needed = group.or(last.filter(|_| is_first));
        match needed.and_then(|group| self.unusable(group, listing)) {
            Some(why) => PartitionStep::Report(why),
            None => PartitionStep::Act(Action::Create(group, quota)),
        }
    }

    fn validate(&self, tenant: &Tenant) -> Result<Quota, Progress> {
        let partition = tenant.partition();
        check_name(partition).map_err(|why| Stalled(Reason::NameInvalid, why))?;
        if let Some(owner) = self.rival(tenant) {
            let message = format!(
                "FlowerPartition {} already manages partition '{partition}'; delete one of the two, which keeps the data",
                owner.name
            );
            return Err(Stalled(Reason::DuplicatePartition, message));
        }
        if let Some((cluster, group)) = self.cluster.zip(tenant.spec.group)
            && group.0 >= cluster.groups
        {
            let message = format!(
                "FlowerCluster {} has no group {group}; lower spec.group, or give the cluster more groups",
                cluster.name
            );
            return Err(Stalled(Reason::UnknownGroup, message));
        }
        let quota = tenant.quota();
        quota.map_err(|why| Stalled(Reason::QuantityInvalid, why))
    }

    /// A brief outage must not rewrite the status of every partition twice.
    fn outage(&self, tenant: &Tenant, why: Progress) -> PartitionStep {
        let ready = conditions::is_true(&tenant.status.conditions, Type::Ready);
        if self.brief_outage && ready && tenant.is_observed() {
            PartitionStep::Skip
        } else {
            PartitionStep::Report(why)
        }
    }

    fn adjust(
        &self,
        tenant: &Tenant,
        found: &ListedPartition,
        quota: Quota,
        listing: &Listing,
    ) -> PartitionStep {
        let from = found.group;
        if found.quota.without_files() != quota.without_files() {
            return PartitionStep::Act(Action::SetQuota(quota));
        }
        if found.quota.file_bytes != quota.file_bytes {
            return PartitionStep::Act(Action::SetFileQuota(quota.file_bytes));
        }
        match tenant.spec.group {
            Some(_) if found.moving => PartitionStep::Report(Reconciling(
                Reason::Moving,
                format!("the partition is being moved out of group {from}, or restored"),
            )),
            Some(to) if to != from => match self.unusable(to, listing) {
                Some(why) => PartitionStep::Report(why),
                None => PartitionStep::Act(Action::Move { from, to }),
            },
            _ if listing.has_application() && !found.deployed => {
                PartitionStep::Report(Reconciling(
                    Reason::Deploying,
                    "the partition does not run the cluster's application yet".to_owned(),
                ))
            }
            _ => PartitionStep::Report(Done),
        }
    }

    /// Why a group cannot receive a partition now.
    fn unusable(&self, group: GroupId, listing: &Listing) -> Option<Progress> {
        if self.cluster.is_some_and(|one| group.0 >= one.registered) {
            let message = format!("group {group} is still being added to the cluster");
            return Some(Reconciling(Reason::WaitingForGroups, message));
        }
        listing.unavailable.contains(&group).then(|| {
            let message = format!("group {group} does not respond");
            Reconciling(Reason::GroupUnavailable, message)
        })
    }
}

/// Of several FlowerPartitions for one partition, the lowest manages it: the one that already does,
/// or else the oldest.
fn seniority(tenant: &Tenant) -> impl Ord {
    let manages = tenant.has_finalizer() || tenant.status.cluster_id.is_some();
    (!manages, tenant.created, &tenant.name)
}

/// Whether a FlowerPartition asks for the deletion of its partition in this cluster. The data of a
/// deleted cluster follows that cluster's own policy, and a replacement's data is not this object's.
pub(in crate::controller) fn deletes_data(tenant: &Tenant, cluster: Option<&Cluster>) -> bool {
    let seen_in = &tenant.status.cluster_id;
    tenant.deleting
        && tenant.has_finalizer()
        && tenant.spec.deletion_policy == DeletionPolicy::Delete
        && cluster.is_some_and(|cluster| seen_in.is_none() || *seen_in == cluster.id)
}

/// The cluster if its nodes can be asked, or else the reason to wait.
pub(in crate::controller) fn reachable<'a>(
    name: &str,
    cluster: Option<&'a Cluster>,
) -> Result<&'a Cluster, Progress> {
    match cluster {
        None => Err(Reconciling(
            Reason::ClusterMissing,
            format!("FlowerCluster {name} does not exist in this namespace; create it"),
        )),
        Some(cluster) if cluster.hibernated => Err(suspended(cluster)),
        Some(cluster) if !cluster.running => Err(unavailable(name, "it has no ready member")),
        Some(cluster) => Ok(cluster),
    }
}

pub(in crate::controller) fn unavailable(name: &str, why: &str) -> Progress {
    let message = format!("FlowerCluster {name} is unavailable: {why}");
    Reconciling(Reason::ClusterUnavailable, message)
}

/// Why a cluster accepts no changes.
pub(in crate::controller) fn suspended(cluster: &Cluster) -> Progress {
    let (reason, why) = if cluster.hibernated {
        (
            Reason::Hibernated,
            "is hibernated; set its spec.hibernated to false",
        )
    } else if cluster.paused {
        (Reason::Paused, "is paused; set its spec.paused to false")
    } else {
        (
            Reason::NewerSpecSeen,
            "has an outdated spec; see its condition StaleSpec",
        )
    };
    Reconciling(reason, format!("FlowerCluster {} {why}", cluster.name))
}
