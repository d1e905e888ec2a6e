//! The groups of one cluster within a reconciliation. Each is observed and planned separately; this
//! module supplies the facts that span them.

use std::collections::BTreeSet;

use flower_api::{
    partitions::Partitioning,
    report::{Lifecycle, Report},
};
use futures::{StreamExt, TryStreamExt, stream};

use super::{
    build::mounts,
    observe::{
        self,
        observed::{AuthView, Observed, Topology},
        raft_view::RaftView,
    },
    origin::Survey,
    plan::{self, Facts, Hold, expansion::Failures, hibernation},
    references::Unresolved,
    validate::ValidatedCluster,
};
use crate::{conditions::Reason, context::Ctx, crd::FlowerClusterStatus, error::Error};

/// Groups that are observed at the same time.
const CONCURRENCY: usize = 8;

/// One group's spec and live state.
pub(super) struct Group {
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
pub(super) struct Checks {
    /// The same for all groups.
    pub unresolved: Vec<Unresolved>,
    /// Why the certificate in `spec.tls.secretName` was refused; the same for all groups.
    pub tls_problem: Option<String>,
    pub failed_expansions: Failures,
    /// The archives in the store, while group 0 is empty.
    pub survey: Option<Survey>,
    /// The cordoned Kubernetes nodes.
    pub cordoned: BTreeSet<String>,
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

    pub fn facts(&self) -> Facts<'_> {
        Facts {
            cluster: &self.cluster,
            observed: &self.observed,
            template_hash: &self.template_hash,
        }
    }

    /// Whether the group's members cannot be assessed or changed.
    pub fn is_frozen(&self) -> bool {
        plan::standstill(self.facts(), self.view.as_ref()).is_some()
            || hibernation::is_active(&self.cluster, &self.observed)
            || !matches!(self.observed.auth, AuthView::Present(_))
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
pub(super) async fn observe(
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
pub(super) async fn observe_removed(ctx: &Ctx, first: &Group) -> Result<Vec<Group>, Error> {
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
pub(super) fn link(groups: &mut [Group]) {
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
        unsupported: support(groups, |report| report.partitioning.is_some()) == Some(false),
        better_leader: None,
    }
}

/// Whether all responding members have a feature; `None` if none responds.
fn support(groups: &[Group], has: impl Fn(&Report) -> bool) -> Option<bool> {
    groups
        .iter()
        .flat_map(|group| group.observed.reports())
        .filter(|(_, report)| report.identity.lifecycle == Lifecycle::Member)
        .map(|(_, report)| has(report))
        .min()
}

/// Whether each live pod and pod template sets a variable.
pub(super) fn setting<'a>(groups: &'a [Group], variable: &'a str) -> impl Iterator<Item = bool> {
    groups
        .iter()
        .flat_map(|group| group.observed.pod_specs())
        .map(move |pod| mounts::sets(pod, variable))
}

/// Why the variable for `field` cannot be added yet. Older nodes refuse to start with it.
pub(super) fn postponed(groups: &[Group], variable: &str, field: &str) -> Option<Hold> {
    let supported = support(groups, |report| report.backup.is_some());
    postponed_unless(groups, variable, field, supported)
}

/// Like [`postponed`], for encryption. Empty nodes count too, as they may need the keys to restore.
pub(super) fn postponed_encryption(groups: &[Group]) -> Option<Hold> {
    let reports = groups.iter().flat_map(|group| group.observed.reports());
    let backups = reports.filter_map(|(_, report)| report.backup.as_ref());
    let supported = backups.map(|backup| backup.can_encrypt).min();
    let variable = mounts::KEYS_VARIABLE;
    postponed_unless(groups, variable, "backup.encryption", supported)
}

/// Like [`postponed`], for the other fields of `spec.backup` that came with encryption.
pub(super) fn postponed_addition(groups: &[Group], variable: &str, field: &str) -> Option<Hold> {
    let is_new = |report: &Report| report.backup.as_ref().is_some_and(|one| one.can_encrypt);
    postponed_unless(groups, variable, field, support(groups, is_new))
}

fn postponed_unless(
    groups: &[Group],
    variable: &str,
    field: &str,
    supported: Option<bool>,
) -> Option<Hold> {
    if setting(groups, variable).max() != Some(false) {
        return None;
    }
    match supported {
        Some(true) => None,
        Some(false) => Some(Hold::new(
            Reason::UpgradeRequired,
            format!("the running version does not support spec.{field}; upgrade spec.image"),
        )),
        None => Some(Hold::new(
            Reason::WaitingForPods,
            format!("spec.{field} is applied once a member responds"),
        )),
    }
}
