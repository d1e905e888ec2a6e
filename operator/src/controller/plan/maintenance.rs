//! `spec.maintenance`: when working members may restart, and the report of those that wait. Pure.

use std::collections::BTreeMap;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::ResourceExt;
use serde_json::json;

use super::{
    cluster::{ClusterPlan, ClusterState},
    work::{PendingChange, WorkKind},
};
use crate::{
    conditions::Reason,
    controller::{
        build::{self, statefulset},
        observe::groups::Group,
        validate::{ValidatedCluster, maintenance::Window},
    },
    crd::{
        FlowerCluster,
        maintenance::{Maintenance, MaintenanceStatus},
    },
    labels,
};

/// The pods that the status names for each reason.
const LISTED: usize = 8;

/// The policy's verdict on the pending change; `None` without a policy.
pub(super) struct Permission(Option<Terms>);

struct Terms {
    id: String,
    since: Time,
    is_approved: bool,
    needs_approval: bool,
    /// The start and end of the current or next window.
    window: Option<(Timestamp, Timestamp)>,
    awaits_window: bool,
}

impl Permission {
    pub fn is_granted(&self) -> bool {
        let terms = self.0.as_ref();
        terms.is_none_or(|terms| !terms.needs_approval && !terms.awaits_window)
    }
}

pub(super) fn permission(state: &ClusterState, wanted: &ValidatedCluster) -> Permission {
    let policy = state.object.spec.maintenance.as_ref();
    Permission(policy.map(|policy| terms(state, policy, wanted)))
}

fn terms(state: &ClusterState, policy: &Maintenance, wanted: &ValidatedCluster) -> Terms {
    let requests = state.groups.iter().map(|one| one.observed.restarted_at());
    let change = json!([
        statefulset::value_hash(wanted),
        wanted.capacity.volume_bytes,
        wanted.storage_class,
        Vec::from_iter(requests.flatten()),
    ]);
    // The time keeps an old approval from covering the same change, or a compaction, again.
    let id = |since: &Time| build::hash(&json!([change, since.0.as_second()]))[..10].to_owned();
    let status = state.object.status.as_ref();
    let saved = status.and_then(|status| status.maintenance.as_ref());
    let saved = saved.filter(|saved| saved.id == id(&saved.since));
    let since = saved.map_or(Time(state.now), |saved| saved.since.clone());
    let approval = state.object.annotations().get(labels::APPROVE_RESTART);
    let is_approved = saved.is_some_and(|saved| Some(&saved.id) == approval);
    decide(policy, id(&since), since, is_approved, state.now)
}

/// Whether the restarts in the saved status must still wait; `None` until it reflects the spec.
pub(in crate::controller) fn defers(object: &FlowerCluster, now: Timestamp) -> Option<bool> {
    let Some(policy) = &object.spec.maintenance else {
        return Some(false);
    };
    let status = object.status.as_ref();
    let status = status.filter(|one| one.observed_generation == object.metadata.generation)?;
    let waiting = (status.maintenance.clone()).filter(|saved| !saved.restarts.is_empty());
    let terms = waiting.map(|saved| {
        let is_approved = object.annotations().get(labels::APPROVE_RESTART) == Some(&saved.id);
        decide(policy, saved.id, saved.since, is_approved, now)
    });
    Some(!Permission(terms).is_granted())
}

fn decide(
    policy: &Maintenance,
    id: String,
    since: Time,
    is_approved: bool,
    now: Timestamp,
) -> Terms {
    let window = policy.window.as_ref().and_then(|one| Window::of(one).ok());
    let window = window.and_then(|window| window.current_or_next(now));
    let is_open = window.is_some_and(|(start, _)| start <= now);
    // An approval that the policy does not require replaces the window.
    let is_waived = is_approved && !policy.require_approval;
    Terms {
        id,
        since,
        is_approved,
        needs_approval: policy.require_approval && !is_approved,
        window,
        awaits_window: policy.window.is_some() && !is_open && !is_waived,
    }
}

/// Updates `status.maintenance`, and adds the hold if restarts are waiting. `governed` is the work
/// of the groups that the policy applies to.
pub(super) fn report(
    state: &ClusterState,
    permission: &Permission,
    governed: &[PendingChange],
    plan: &mut ClusterPlan,
) {
    let mut pods = BTreeMap::<_, Vec<&str>>::new();
    for work in governed {
        if let WorkKind::Restart(why) | WorkKind::Replacement(why) = work.kind {
            pods.entry(why).or_default().push(&work.pod);
        }
    }
    let restarts: Vec<_> = pods.iter().map(|(why, pods)| line(pods, why)).collect();
    // The next member's turn shows only once the last one is back, and one approval covers both.
    let is_under_way = plan.status.maintenance.is_some() && !state.groups.iter().all(is_steady);
    let terms = permission.0.as_ref();
    let Some(terms) = terms.filter(|_| is_under_way || !restarts.is_empty()) else {
        plan.status.maintenance = None;
        return;
    };
    if !restarts.is_empty() && !permission.is_granted() && !state.is_frozen() {
        let message = message(&state.object.name_any(), terms, &restarts);
        plan.wait(Reason::WaitingForMaintenance, message);
    }
    plan.status.maintenance = Some(MaintenanceStatus {
        id: terms.id.clone(),
        since: terms.since.clone(),
        restarts,
        approved: terms.is_approved,
        window_start: terms.window.map(|(start, _)| Time(start)),
        window_end: terms.window.map(|(_, end)| Time(end)),
    });
}

fn is_steady(group: &Group) -> bool {
    let serves = |ordinal| {
        let member = group.observed.member(ordinal).zip(group.view.as_ref());
        (group.observed.pods.get(&ordinal)).is_some_and(|pod| pod.serves())
            && member.is_some_and(|(id, view)| view.voters().contains(&id) && view.caught_up(id))
    };
    (0..group.cluster.replicas).all(serves)
}

fn line(pods: &[&str], why: &str) -> String {
    match pods.split_at_checked(LISTED) {
        Some((first, rest @ [_, ..])) => {
            format!("{} and {} more: {why}", first.join(", "), rest.len())
        }
        _ => format!("{}: {why}", pods.join(", ")),
    }
}

fn message(name: &str, terms: &Terms, restarts: &[String]) -> String {
    let window = match terms.window {
        Some((start, end)) => format!("the maintenance window from {start} to {end}"),
        None => "a maintenance window".to_owned(),
    };
    let command = format!("`kubectl flower approve {name} {}`", terms.id);
    let (awaited, advice) = match (terms.needs_approval, terms.awaits_window) {
        (true, true) => (format!("approval, and then for {window}"), "approve them"),
        (true, false) => ("approval".to_owned(), "approve them"),
        _ if terms.is_approved => {
            return format!("restarts wait for {window} ({})", restarts.join("; "));
        }
        _ => (window, "start them now"),
    };
    format!(
        "restarts wait for {awaited} ({}); {advice} with {command}",
        restarts.join("; ")
    )
}
