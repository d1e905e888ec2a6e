//! Expansion of claims, for `storage.size` and `storage.autoGrow`. It needs no leader. Pure.

use flower_api::limits::MIB;

use super::{
    Facts, Step, Verdict, growth,
    storage::{self, Change},
    tasks::Task,
};
use crate::{
    controller::observe::{
        expansions::{Failure, Failures},
        observed::ClaimView,
        raft_view::RaftView,
    },
    names::Ordinal,
};

/// Time that the kubelet gets to grow a mounted file system.
const ONLINE_RESIZE_SECONDS: i64 = 180;

/// Whether the claim's class is known not to allow expansion. A rejected patch proves nothing,
/// because a quota or a webhook may be the cause.
pub(crate) fn unsupported(facts: Facts<'_>, claim: &ClaimView) -> bool {
    facts.observed.storage_classes.as_ref().is_some_and(|all| {
        !all.iter().any(|class| {
            class.metadata.name == claim.class && class.allow_volume_expansion == Some(true)
        })
    })
}

pub(in crate::controller) fn tasks(facts: Facts<'_>, failures: &Failures) -> Vec<Task> {
    let bytes = facts.cluster.capacity.volume_bytes;
    let claims = || {
        facts
            .observed
            .claims
            .range(..facts.cluster.replicas)
            .filter(|(_, claim)| {
                !claim.terminating && claim.capacity.is_some() && !unsupported(facts, claim)
            })
    };
    let mut tasks = Vec::new();
    for (&ordinal, claim) in claims() {
        if claim.requested.is_some() && claim.requested.max(claim.capacity_bytes()) < Some(bytes) {
            let required = storage::changes(facts, claim).contains(&Change::Larger);
            tasks.push(Task::Expand {
                ordinal,
                bytes,
                required,
            });
        } else if let Some(bytes) = lower_request(facts, ordinal, claim, failures.get(&ordinal)) {
            tasks.push(Task::Expand {
                ordinal,
                bytes,
                required: false,
            });
        }
    }
    if tasks.is_empty() {
        // The smallest first, so that members grow evenly. One that is stuck delays no other.
        let next = claims()
            .filter(|(_, claim)| !claim.is_expanding())
            .filter_map(|(&ordinal, claim)| {
                Some((growth::next_size(facts, ordinal, claim)?, ordinal))
            })
            .min();
        tasks.extend(next.map(|(bytes, ordinal)| Task::Expand {
            ordinal,
            bytes,
            required: false,
        }));
    }
    tasks
}

/// The request that replaces an unfinished one that is too large: after the spec was corrected, or
/// when it is infeasible and automatic growth would not repeat it.
fn lower_request(
    facts: Facts<'_>,
    ordinal: Ordinal,
    claim: &ClaimView,
    failure: Option<&Failure>,
) -> Option<u64> {
    let bytes = lowest_request(facts, claim)?;
    let max = growth::max_size(facts, ordinal, claim);
    let infeasible = failure.is_some_and(|one| one.infeasible) && claim.requested > max;
    let corrected = storage::changes(facts, claim).contains(&Change::Lower);
    // Under the old template, the result could look like a volume that has to shrink.
    ((corrected || infeasible) && storage::template_is_current(facts)).then_some(bytes)
}

/// The smallest request that satisfies the spec, if an unfinished expansion asks for more.
pub(super) fn lowest_request(facts: Facts<'_>, claim: &ClaimView) -> Option<u64> {
    let size = facts.cluster.capacity.volume_bytes;
    let capacity = claim
        .capacity_bytes()
        .filter(|capacity| *capacity <= size)?;
    // Kubernetes lowers a request only to more than the capacity.
    let bytes = if size > capacity {
        size
    } else {
        capacity + MIB
    };
    (claim.requested > Some(bytes)).then_some(bytes)
}

/// Some drivers grow a file system only when it is mounted. A pod is restarted once for that.
pub(super) fn needs_restart(facts: Facts<'_>, ordinal: Ordinal) -> Option<&'static str> {
    let claim = facts
        .observed
        .claims
        .get(&ordinal)
        .filter(|claim| !claim.terminating)?;
    let since = claim.resize_pending_since?;
    let created = facts
        .observed
        .pod_objects
        .get(&ordinal)?
        .metadata
        .creation_timestamp
        .as_ref()?
        .0;
    (created <= since && facts.seconds_since(since) > ONLINE_RESIZE_SECONDS)
        .then_some("its file system must be remounted to grow")
}

/// Remounts outside the rollout, which full volumes can stall: when there is no leader, or a
/// follower is too full to accept any entry and so contributes nothing to commits.
pub(super) fn remount(facts: Facts<'_>, view: Option<&RaftView>) -> Verdict {
    let pods = &facts.observed.pods;
    if pods.len() < facts.cluster.replicas as usize || pods.values().any(|pod| pod.terminating) {
        return Verdict::Pass;
    }
    let step = pods.iter().find_map(|(&ordinal, pod)| {
        let why = needs_restart(facts, ordinal)?;
        let disk = facts.disk(ordinal);
        let stalled = match view {
            Some(view) => {
                ordinal != view.leader_ordinal
                    && disk.is_some_and(|disk| disk.free_bytes < disk.reserve_bytes / 8)
            }
            // An election in progress is no reason to restart a healthy pod.
            None => !pod.ready || disk.is_some_and(|disk| disk.free_bytes < disk.reserve_bytes),
        };
        stalled.then(|| Step::RestartPod {
            ordinal,
            uid: pod.uid.clone(),
            evict: false,
            why,
        })
    });
    step.map_or(Verdict::Pass, Verdict::Do)
}
