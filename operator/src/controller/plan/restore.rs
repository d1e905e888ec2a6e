//! Whether a new group starts from a backup or empty. Pure.

use flower_api::{
    backup::Phase,
    ids::{ClusterId, MemberId},
};

use super::{Facts, Hold, Plan, Step, Verdict, rollout, standby};
use crate::{
    conditions::Reason,
    controller::{
        observe::{groups::Group, observed::Observed},
        validate::ValidatedCluster,
    },
    crd::FlowerClusterStatus,
    labels,
};

/// Whether a group has never had data, and its first pod responds.
pub(crate) fn is_empty(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    observed.report(0).is_some()
        && observed.clusters_on_volumes().is_empty()
        && !observed
            .group(cluster.group)
            .is_some_and(|group| group.bootstrapped)
}

/// The next `status.restoredGroups`, from group 0. It follows the spec until that group has data.
pub(crate) fn restored_groups(cluster: &ValidatedCluster, observed: &Observed) -> i32 {
    match &cluster.restore {
        _ if !is_empty(cluster, observed) || standby::promoted(observed).is_some() => {
            observed.status.restored_groups
        }
        Some(_) => cluster.groups as i32,
        None => 0,
    }
}

/// The step that creates a group's first member.
pub(super) fn or_bootstrap(facts: Facts<'_>, cluster: ClusterId, member: MemberId) -> Verdict {
    let (spec, observed) = (facts.cluster, facts.observed);
    let block = |reason, message| Verdict::Block(Hold::new(reason, message));
    let restored = observed.status.restored_groups;
    // Saved first, so that no crash can leave some groups restored and others empty.
    if spec.is_first_group() && restored != restored_groups(spec, observed) {
        return block(Reason::Restoring, "recording the groups to restore");
    }
    if spec.group.0 >= restored.unsigned_abs() {
        return Verdict::Do(Step::Bootstrap { cluster, member });
    }
    if spec.restore.is_none() {
        return block(
            Reason::RestoreFailed,
            "spec.restore or spec.backup was removed before all groups were restored; delete this FlowerCluster and its claims, and restore again",
        );
    }
    if observed.pods.get(&0).is_some_and(|pod| pod.terminating) {
        return block(
            Reason::WaitingForPods,
            "waiting for the first pod to restart",
        );
    }
    // A corrected Secret name or image must reach the pod first.
    let stale = rollout::stale(facts, 0).filter(|_| !is_promoting(facts));
    if let Some((why, pod)) = stale.zip(observed.pods.get(&0)) {
        return Verdict::Do(Step::RestartPod {
            ordinal: 0,
            uid: pod.uid.clone(),
            evict: false,
            why,
        });
    }
    Verdict::Do(Step::Restore { cluster, member })
}

/// Whether the first pod holds the state of a promoted standby, or is installing it.
fn is_promoting(facts: Facts<'_>) -> bool {
    let backup = facts.observed.report(0).and_then(|one| one.backup.as_ref());
    let job = backup.and_then(|one| one.restore.as_ref());
    standby::is_needed(facts)
        || (standby::promoted(facts.observed).is_some()
            && job.is_some_and(|job| job.error.is_none()))
}

/// The restore of a group that has lost all its volumes, once the user has requested it.
pub(crate) fn rejoin_step(facts: Facts<'_>, plan: &Plan) -> Option<Step> {
    let lost = plan.hold.as_ref()?.reason == Reason::MembersLost;
    let possible = facts.cluster.backup.is_some() && facts.cluster.groups > 1;
    (lost && possible && facts.requested(0, labels::RESTORE)).then_some(Step::Restore {
        cluster: facts.observed.status.cluster_id.clone()?,
        member: facts.observed.member(0)?,
    })
}

/// Starts the warning about a `spec.restore` that came too late.
pub(in crate::controller) const NO_EFFECT: &str = "spec.restore has no effect";
const START_OVER: &str =
    "to restore, delete this FlowerCluster and its claims, and create it again";

/// Whether some group has data, or a restore is loading it.
fn has_begun(status: &FlowerClusterStatus, groups: &[Group]) -> bool {
    let mut jobs = groups
        .iter()
        .filter_map(|group| group.observed.report(0)?.backup.as_ref()?.restore.as_ref());
    has_data(status, groups) || jobs.any(|job| job.phase != Phase::Failed)
}

fn has_data(status: &FlowerClusterStatus, groups: &[Group]) -> bool {
    let has_volumes = |group: &Group| !group.observed.clusters_on_volumes().is_empty();
    status.groups.iter().any(|group| group.bootstrapped) || groups.iter().any(has_volumes)
}

/// Records what `spec.restore` asks for, until a restore begins.
pub(in crate::controller) fn record_request(status: &mut FlowerClusterStatus, groups: &[Group]) {
    let request = groups[0].cluster.restore.as_ref();
    if let Some(request) = request.and_then(|restore| restore.request())
        && (status.restored_groups > 0 || !has_data(status, groups))
        && (status.restore_request.is_none() || !has_begun(status, groups))
    {
        status.restore_request = Some(request);
    }
}

/// The hold of a cluster whose data does not come from the restore that its spec asks for.
pub(super) fn ignored(status: &FlowerClusterStatus, groups: &[Group]) -> Option<Hold> {
    let request = groups[0].cluster.restore.as_ref()?.request()?;
    let (why, way_back) = match &status.restore_request {
        _ if status.restored_groups == 0 && has_data(status, groups) => (
            "the volumes already held data".to_owned(),
            "remove spec.restore",
        ),
        Some(recorded) if *recorded != request && has_begun(status, groups) => (
            format!("it changed after the restore of {recorded} began"),
            "change it back, or remove it once the cluster has been restored",
        ),
        _ => return None,
    };
    let message = format!("{NO_EFFECT}, because {why}; {START_OVER}. To keep the data, {way_back}");
    Some(Hold::new(Reason::RestoreIgnored, message))
}

/// The hold of a restored cluster that still reads files from its source.
pub(super) fn copying_files(groups: &[Group]) -> Option<Hold> {
    let Group { observed, view, .. } = &groups[0];
    let leader = observed.report(view.as_ref()?.leader_ordinal)?;
    let message = "copying the uploaded files to this cluster's file store; if that stalls, the leader's log says why";
    (leader.backup.as_ref()?.restoring_files).then(|| Hold::new(Reason::Restoring, message))
}
