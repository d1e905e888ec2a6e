//! A standby cluster, from following its source to its promotion. Pure.
//!
//! Two phases are saved before anything acts on them. `Promoting` lets the followers stop the
//! source, and is entered only if they could take over. `Promoted` fixes each group's revision, so
//! that a restarted pod or operator arrives at the same state.

use flower_api::{
    admin::AdminError,
    backup::standby::{Cut, FollowerStatus, PromotionKind},
    ids::GroupId,
};
use k8s_openapi::jiff::Timestamp;

use super::{
    Facts, Hold, Step, Verdict,
    cluster::{ClusterPlan, ClusterRequest, ClusterState},
    rollout,
};
use crate::{
    conditions::Reason,
    controller::{
        observe::{groups::Group, observed::Observed},
        validate::ValidatedCluster,
    },
    crd::standby::{StandbyGroup, StandbyMode, StandbyPhase, StandbyStatus},
};

pub(super) mod moved;
pub(in crate::controller) mod readiness;
mod source;

/// How often the stores are listed, and the status shows new revisions.
const REFRESH_SECONDS: i64 = 60;
const START_OVER: &str = "delete this FlowerCluster and its claims, and apply it again";

pub(in crate::controller) fn mode(cluster: &ValidatedCluster) -> Option<StandbyMode> {
    cluster.restore.as_ref()?.standby
}

/// The saved result of the promotion.
pub(in crate::controller) fn promoted(observed: &Observed) -> Option<&StandbyStatus> {
    let saved = observed.status.standby.as_ref();
    saved.filter(|one| one.phase == StandbyPhase::Promoted)
}

/// Whether a group must stay empty. That outlasts the field, which a mistake may have removed.
fn is_waiting(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    (mode(cluster).is_some() || observed.status.standby.is_some())
        && promoted(observed).is_none()
        && !observed.status.groups.iter().any(|one| one.bootstrapped)
}

/// Whether the cluster is a standby that has not been promoted.
pub(in crate::controller) fn is_active(groups: &[Group]) -> bool {
    is_waiting(&groups[0].cluster, &groups[0].observed)
        && groups
            .iter()
            .all(|one| one.observed.clusters_on_volumes().is_empty())
}

/// Whether the group's pods may be evicted although none is ready.
pub(super) fn is_drainable(facts: Facts<'_>) -> bool {
    let saved = facts.observed.status.standby.as_ref();
    is_waiting(facts.cluster, facts.observed)
        && facts.observed.clusters_on_volumes().is_empty()
        && mode(facts.cluster) != Some(StandbyMode::ForcePromote)
        && saved.is_none_or(|status| status.phase == StandbyPhase::Following)
}

/// Advice for a promoted cluster whose spec says `Follow` again, as after a sync from Git.
pub(in crate::controller) fn reverted(
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Option<&'static str> {
    (promoted(observed).is_some() && mode(cluster) == Some(StandbyMode::Follow)).then_some("this cluster has been promoted and follows nothing; commit `standby: Promote` in place of `Follow`")
}

fn follower(observed: &Observed) -> Option<&FollowerStatus> {
    observed.report(0)?.backup.as_ref()?.follower.as_ref()
}

/// Whether a restart of the first pod would lose the state that a promotion is about to use.
pub(super) fn is_needed(facts: Facts<'_>) -> bool {
    let is_promoting = promoted(facts.observed).is_some()
        || mode(facts.cluster).is_some_and(|mode| mode != StandbyMode::Follow);
    is_promoting && follower(facts.observed).is_some_and(can_be_forced)
}

fn can_be_forced(follower: &FollowerStatus) -> bool {
    follower.revision.is_some() && (follower.error.is_none() || follower.forceable)
}

/// The rule for an empty group. A follower loses its state in a restart, so its pod goes last, and
/// only once the others have shown that the new template works.
pub(super) fn rule(facts: Facts<'_>) -> Option<Verdict> {
    let observed = facts.observed;
    if !is_waiting(facts.cluster, observed) {
        return None;
    }
    let others_respond = (1..facts.cluster.replicas).all(|ordinal| {
        observed.report(ordinal).is_some()
            && observed
                .pods
                .get(&ordinal)
                .is_some_and(|pod| !pod.terminating)
    });
    let has_state = follower(observed).is_some_and(|one| one.revision.is_some());
    let keeps_first = has_state && !others_respond;
    // A promotion counts on every pod that works.
    let is_kept = |ordinal| {
        (ordinal == 0 && keeps_first) || (is_needed(facts) && observed.report(ordinal).is_some())
    };
    let pods = observed.pods.iter().rev();
    let mut pods = pods.filter(|(ordinal, _)| !is_kept(**ordinal));
    let restart = pods.find_map(|(ordinal, pod)| {
        Some(Verdict::Do(Step::RestartPod {
            ordinal: *ordinal,
            uid: pod.uid.clone(),
            evict: false,
            why: rollout::stale(facts, *ordinal)?,
        }))
    });
    // The plan of the cluster supplies the actual hold.
    Some(restart.unwrap_or(Verdict::Block(Hold::new(Reason::Following, ""))))
}

/// Returns the hold that replaces that of [`rule`].
pub(super) fn advance(state: &ClusterState, plan: &mut ClusterPlan) -> Hold {
    let (groups, first) = (&state.groups, &state.groups[0]);
    plan.holds.extend(superseded(groups));
    let mode = mode(&first.cluster);
    if !is_active(groups) {
        let message = format!(
            "spec.restore.standby is Follow, but this cluster has data of its own and follows nothing; if it is the live database, commit `standby: Promote`. Only if its data is obsolete, {START_OVER}"
        );
        let hold = Hold::new(Reason::StandbyFailed, message);
        if mode == Some(StandbyMode::Follow) && promoted(&first.observed).is_none() {
            plan.holds.push(hold.clone());
        }
        return hold;
    }
    let Some(mode) = mode else {
        let message = format!(
            "spec.restore.standby was removed before the promotion; set it again, or {START_OVER}"
        );
        return Hold::new(Reason::StandbyFailed, message);
    };
    let starting = Hold::new(Reason::WaitingForPods, "the standby is starting");
    if state.is_frozen() || plan.status.cluster_id.is_none() {
        return starting;
    }
    let is_edited = plan.status.observed_generation != Some(first.cluster.generation);
    let status = plan.status.standby.get_or_insert_default();
    let kind = match (mode, status.phase) {
        (StandbyMode::Follow, _) | (_, StandbyPhase::Following) => None,
        (StandbyMode::Promote, _) => Some(PromotionKind::Planned),
        (StandbyMode::ForcePromote, _) => Some(PromotionKind::Forced),
    };
    if kind.is_none() {
        status.phase = StandbyPhase::Following;
        let needs_listing = is_edited || mode != StandbyMode::Follow || is_due(status, state.now);
        if let Some(stores) = &state.responses.stores {
            source::record(state, stores, status);
        } else if needs_listing && first.observed.report(0).is_some() {
            plan.ask(ClusterRequest::ListStores);
            return starting;
        }
    }
    match &state.responses.followers {
        Some(responses) => decide(state, mode, responses, plan),
        None => {
            plan.ask(ClusterRequest::Follow(kind));
            starting
        }
    }
}

fn decide(
    state: &ClusterState,
    mode: StandbyMode,
    responses: &[Result<FollowerStatus, AdminError>],
    plan: &mut ClusterPlan,
) -> Hold {
    let status = plan.status.standby.get_or_insert_default();
    let followers = Vec::from_iter(
        responses
            .iter()
            .map(|one| one.as_ref().ok().cloned().unwrap_or_default()),
    );
    // The cut of a planned promotion shows that the source has stopped, with every write archived.
    let has_stopped = mode == StandbyMode::Promote && Cut::revisions(&followers).is_some();
    let mismatch = source::outdated(state, status, &followers)
        .or_else(|| moved::hold(state, mode).filter(|_| !has_stopped))
        .or_else(|| mismatch(&followers));
    let refusal = readiness::refusal(&state.groups, mode, status);
    let is_able = mismatch.is_none() && refusal.is_none() && followers.iter().all(can_be_forced);
    let silence =
        source::silent(&followers, status.phase).filter(|_| mode != StandbyMode::ForcePromote);
    // The error of a follower that can be forced must not hide the refusal.
    let refusal = refusal.filter(|_| followers.iter().all(can_be_forced));
    let holds = [mismatch, refusal, obstacle(responses), silence];
    let obstacle = holds.into_iter().flatten().next();
    // A follower waits for a missing part of the archive before it reports an error.
    let is_current = obstacle.is_none() && followers.iter().all(|one| one.waiting.is_none());
    let next = match (status.phase, mode) {
        (StandbyPhase::Following, StandbyMode::Promote) if is_current => StandbyPhase::Promoting,
        (StandbyPhase::Following, StandbyMode::ForcePromote) if is_able => StandbyPhase::Promoting,
        (StandbyPhase::Promoting, _) if is_able && Cut::revisions(&followers).is_some() => {
            StandbyPhase::Promoted
        }
        (phase, _) => phase,
    };
    let is_changed = std::mem::replace(&mut status.phase, next) != next;
    record(status, &followers, state.now, is_changed);
    if is_changed {
        if next == StandbyPhase::Promoted {
            status.warnings = warnings(&followers);
            if mode == StandbyMode::ForcePromote {
                status.warnings.extend(source::staleness(&followers));
            }
            // The condition `Archiving` takes over.
            status.backup_store_error = None;
            plan.status.restored_groups = followers.len() as i32;
        }
        plan.events.extend(plan.status.standby.as_ref().map(event));
        plan.is_partial = true;
    }
    obstacle.unwrap_or_else(|| progress(mode, &followers))
}

/// The hold of a standby that nothing obstructs.
fn progress(mode: StandbyMode, followers: &[FollowerStatus]) -> Hold {
    match mode {
        StandbyMode::Follow => {
            let source = followers[0]
                .source
                .clone()
                .map(|id| id.0)
                .unwrap_or_default();
            Hold::new(
                Reason::Following,
                format!("following cluster {source} as a standby"),
            )
        }
        _ => {
            let waiting = (0..)
                .zip(followers)
                .find_map(|(group, one)| Some(format!("group {group}: {}", one.waiting.as_ref()?)));
            Hold::new(
                Reason::Promoting,
                waiting.unwrap_or("applying the last writes".to_owned()),
            )
        }
    }
}

/// Why these followers cannot form the source's cluster.
fn mismatch(followers: &[FollowerStatus]) -> Option<Hold> {
    let first = followers.first().filter(|one| one.revision.is_some())?;
    let (theirs, ours) = (first.source_groups, followers.len());
    let mut sources = followers.iter().filter_map(|one| one.source.as_ref());
    let message = if theirs as usize > ours || (first.caught_up && (theirs as usize) < ours) {
        format!(
            "the source has {theirs} groups, but the standby has {ours}; set spec.groups to {theirs}"
        )
    } else if sources.any(|source| Some(source) != first.source.as_ref()) {
        "the groups follow different clusters; set spec.restore.clusterId".to_owned()
    } else {
        return None;
    };
    Some(Hold::new(Reason::StandbyFailed, message))
}

/// The most serious reason that a follower is not at the end of its archive.
fn obstacle(responses: &[Result<FollowerStatus, AdminError>]) -> Option<Hold> {
    let holds = (0..).zip(responses).filter_map(|(group, response)| {
        let (reason, message) = match response {
            Err(AdminError::Refused(problem)) if !problem.retryable => {
                (Reason::StandbyFailed, problem.detail.clone())
            }
            Err(_) => (
                Reason::WaitingForPods,
                "waiting for the first pod".to_owned(),
            ),
            Ok(FollowerStatus {
                error: Some(why), ..
            }) => (Reason::StandbyFailed, why.clone()),
            Ok(one) if one.revision.is_none() => {
                // In steps of 5, because every status change triggers a reconciliation.
                let steps = (one.done_bytes * 20)
                    .checked_div(one.total_bytes)
                    .unwrap_or(0);
                (
                    Reason::Restoring,
                    format!("the source's snapshot is {}% loaded", steps.min(19) * 5),
                )
            }
            Ok(one) if !one.caught_up => {
                let why = one
                    .waiting
                    .as_deref()
                    .unwrap_or("applying the source's log");
                (Reason::Restoring, why.to_owned())
            }
            Ok(_) => return None,
        };
        Some(Hold::new(reason, format!("group {group}: {message}")))
    });
    holds.min_by_key(|hold| hold.reason.is_expected())
}

/// Revisions change constantly, so on their own they are recorded only now and then.
fn record(
    status: &mut StandbyStatus,
    followers: &[FollowerStatus],
    now: Timestamp,
    is_forced: bool,
) {
    let groups = (0..)
        .map(GroupId)
        .zip(followers)
        .filter_map(|(group, one)| {
            let time = one
                .time_ms
                .and_then(|ms| Timestamp::from_millisecond(ms as i64).ok());
            Some(StandbyGroup {
                group,
                revision: one.revision?.0,
                verified_revision: one.verified_revision.map(|revision| revision.0),
                time: time.map(|time| format!("{time:.3}")),
                lag_seconds: one.lag_ms.map(|ms| ms / 1_000),
            })
        });
    let groups =
        Vec::from_iter(groups.filter(|one| followers[one.group.0 as usize].caught_up || is_forced));
    let source = followers
        .iter()
        .find_map(|follower| follower.source.clone());
    let is_new =
        groups.len() != status.groups.len() || (source.is_some() && source != status.source);
    if is_forced || is_new || is_due(status, now) {
        status.source = source;
        (status.groups, status.observed_at) = (groups, Some(now.to_string()));
    }
}

fn is_due(status: &StandbyStatus, now: Timestamp) -> bool {
    let observed_at = status
        .observed_at
        .as_ref()
        .and_then(|at| at.parse::<Timestamp>().ok());
    observed_at.is_none_or(|at| now.as_second() - at.as_second() >= REFRESH_SECONDS)
}

fn warnings(followers: &[FollowerStatus]) -> Vec<String> {
    let mut all = Vec::new();
    for (group, follower) in followers.iter().enumerate() {
        for warning in &follower.warnings {
            if !all.contains(warning) {
                all.push(warning.clone());
            }
        }
        all.extend(
            follower
                .waiting
                .as_ref()
                .map(|why| format!("group {group} stopped before the end of its archive: {why}")),
        );
    }
    all
}

fn event(status: &StandbyStatus) -> (Reason, String) {
    let source = status.source.clone().map(|id| id.0).unwrap_or_default();
    if status.phase == StandbyPhase::Promoting {
        return (
            Reason::Promoting,
            format!("telling cluster {source} to stop accepting writes"),
        );
    }
    let revisions = status
        .groups
        .iter()
        .map(|one| format!("group {} at revision {}", one.group, one.revision));
    let note = format!(
        "promoted in place of cluster {source}: {}",
        Vec::from_iter(revisions).join(", ")
    );
    (Reason::Promoted, note)
}

/// The hold of a source whose standby has been promoted.
fn superseded(groups: &[Group]) -> Option<Hold> {
    let standby = groups.iter().find_map(|group| {
        let leader = group.observed.report(group.view.as_ref()?.leader_ordinal)?;
        leader.backup.as_ref()?.superseded_by.as_ref()
    })?;
    let message = format!(
        "the standby cluster {standby} was promoted in place of this one, which refuses all calls; switch the clients, then hibernate or delete this cluster"
    );
    Some(Hold::new(Reason::Superseded, message))
}
