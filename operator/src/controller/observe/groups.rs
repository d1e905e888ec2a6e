//! The groups of one cluster within a reconciliation. Each is observed and planned separately; this
//! module supplies the facts that span them.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::partitions::Partitioning;
use futures::{StreamExt, TryStreamExt, stream};

use super::{
    archives::Survey,
    expansions::Failures,
    hosts::Hosts,
    observed::{Observed, Topology},
    raft_view::RaftView,
    references::{Unresolved, live::LiveTemplate},
};
use crate::{
    context::Ctx,
    controller::{build::mounts, observe, validate::ValidatedCluster},
    crd::FlowerClusterStatus,
    error::Error,
    names::Ordinal,
};

/// Groups that are observed at the same time.
const CONCURRENCY: usize = 8;

/// One group's spec and live state.
pub(in crate::controller) struct Group {
    pub cluster: ValidatedCluster,
    pub observed: Observed,
    pub view: Option<RaftView>,
    /// Empty until the group has been planned.
    pub template_hash: String,
    /// Read only for a spec that was accepted.
    pub checks: Option<Checks>,
}

/// Facts beyond [`Observed`] that are read only for an accepted spec.
#[derive(Debug, Clone, Default)]
pub(in crate::controller) struct Checks {
    /// The same for all groups.
    pub unresolved: Vec<Unresolved>,
    /// Why the certificate in `spec.tls.secretName` was refused; the same for all groups.
    pub tls_problem: Option<String>,
    pub failed_expansions: Failures,
    pub live_template: LiveTemplate,
    /// The archives in the store, while group 0 is empty.
    pub survey: Option<Survey>,
    /// The cordoned Kubernetes nodes.
    pub cordoned: BTreeSet<String>,
    /// The Kubernetes nodes of the pods that are to get more resources.
    pub hosts: Hosts,
    /// Why no node would take a pod's successor, for the pods whose volumes may be replaced.
    pub unschedulable: BTreeMap<Ordinal, String>,
}

impl Group {
    pub fn new(cluster: ValidatedCluster, observed: Observed) -> Self {
        Self {
            view: RaftView::of(&cluster.name, cluster.group, &observed).ok(),
            cluster,
            observed,
            template_hash: String::new(),
            checks: None,
        }
    }

    /// The leader's report on the group's partitions.
    pub fn partitioning(&self) -> Option<&Partitioning> {
        self.observed
            .report(self.view.as_ref()?.leader_ordinal)?
            .partitioning
            .as_ref()
    }
}

/// Observes all groups. The result is indexed by group number and never empty.
pub(in crate::controller) async fn observe(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    status: &FlowerClusterStatus,
) -> Result<Vec<Group>, Error> {
    let one = |cluster: ValidatedCluster| async move {
        let observed = observe::observe(ctx, &cluster, status.clone()).await?;
        Ok::<_, Error>(Group::new(cluster, observed))
    };
    let each: Vec<_> = cluster.each_group().map(one).collect();
    let mut groups: Vec<Group> = stream::iter(each)
        .buffered(CONCURRENCY)
        .try_collect()
        .await?;
    link(&mut groups);
    Ok(groups)
}

/// Observes the groups that have left the cluster and may still have objects.
pub(in crate::controller) async fn observe_removed(
    ctx: &Ctx,
    first: &Group,
) -> Result<Vec<Group>, Error> {
    let (status, mut groups) = (&first.observed.status, Vec::new());
    for &group in &status.scaling.removed_groups {
        let cluster = ValidatedCluster {
            group,
            groups: group.0 + 1,
            app: None,
            ..first.cluster.clone()
        };
        let observed = observe::observe(ctx, &cluster, status.clone()).await?;
        groups.push(Group::new(cluster, observed));
    }
    Ok(groups)
}

/// Gives every group the facts that span them.
pub(in crate::controller) fn link(groups: &mut [Group]) {
    let topology = topology(groups);
    for group in groups {
        group.observed.topology = topology.clone();
    }
}

fn topology(groups: &[Group]) -> Topology {
    let Group {
        cluster,
        observed,
        view,
        ..
    } = &groups[0];
    let leader = view
        .as_ref()
        .filter(|_| observed.status.cluster_id.is_some())
        .and_then(|view| observed.report(view.leader_ordinal));
    let is_formed = |group: &&Group| group.view.as_ref().is_some_and(|view| view.formed);
    let formed = groups.iter().take_while(is_formed).count() as u32;
    // Copied or restored data already has partitions in every group, so none may be left out.
    let least = if cluster.fork_requested {
        cluster.groups
    } else {
        observed.status.restored_groups.unsigned_abs()
    };
    Topology {
        registered: leader.map(|report| report.partitioning.clone().unwrap_or_default().groups),
        formed: if formed < least { 0 } else { formed },
    }
}

/// Whether each live pod and pod template sets a variable.
pub(in crate::controller) fn setting<'a>(
    groups: &'a [Group],
    variable: &'a str,
) -> impl Iterator<Item = bool> {
    groups
        .iter()
        .flat_map(|group| group.observed.pod_specs())
        .map(move |pod| mounts::sets(pod, variable))
}
