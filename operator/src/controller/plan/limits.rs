//! The limits that rollouts and the maintenance policy put on the rules of a group. Pure.
//!
//! They never delay a repair, which is the restart of a pod that contributes nothing as it is.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Facts, Hold, Step, Verdict, damage, expansion, rollout,
    storage::{self, Remedy},
};
use crate::{
    conditions::Reason,
    controller::observe::{containers, raft_view::RaftView},
    names::Ordinal,
};

/// A pod that is unready for a shorter time may only be waiting for an election.
const UNREADY_SECONDS: i64 = 60;
/// Below this many reserves, a larger volume cannot wait: at 1.5, no member can send a snapshot.
const URGENT_RESERVES: u64 = 3;

/// The default restricts nothing.
#[derive(Debug, Clone, Default)]
pub(in crate::controller) struct Limits {
    /// The wanted bundle has not passed its canaries.
    pub defers_deployment: bool,
    /// The maintenance window is closed, or an approval is missing.
    pub defers_restarts: bool,
    /// The StatefulSet keeps its template until then.
    pub defers_template: bool,
    /// Only the image of the template may change, because of the pods' release or the next one.
    pub pins_template: bool,
    /// Why a new pod might not start.
    pub start_obstacle: Option<String>,
    /// Why no Kubernetes node would take the successor of a pod.
    pub unschedulable: BTreeMap<Ordinal, String>,
    /// Pods that would not come back with the wanted resources, each with its explanation.
    pub oversized: BTreeMap<Ordinal, String>,
    /// Pods on cordoned nodes.
    pub cordoned: BTreeSet<Ordinal>,
    /// Pods that run what the template does not have: an image under test, or a template that
    /// another pod could not be scheduled with.
    pub canaries: BTreeSet<Ordinal>,
    /// Pods that keep their image until another one has passed its checks.
    pub protected: BTreeSet<Ordinal>,
    /// Pods that run an image that was rolled back.
    pub rejected: BTreeSet<Ordinal>,
}

impl Limits {
    /// Lifts the policy from a group with a nearly full volume that can grow only by replacement.
    /// Its other restarts are released too, because a replacement waits for them.
    pub(super) fn lift_if_filling(&mut self, facts: Facts<'_>) {
        let is_urgent = facts.observed.claims.iter().any(|(at, claim)| {
            let is_low = facts.disk(*at).is_some_and(|disk| {
                disk.capacity_bytes > 0 && disk.free_bytes < URGENT_RESERVES * disk.reserve_bytes
            });
            is_low
                && claim.requested < Some(facts.cluster.capacity.volume_bytes)
                && matches!(storage::remedy(facts, claim), Some(Remedy::Replacement(_)))
        });
        if is_urgent && std::mem::take(&mut self.defers_restarts) {
            let mut images = facts.observed.pods.values().map(|pod| pod.image.as_ref());
            if images.all(|image| image == Some(&facts.cluster.image)) {
                self.protected.clear();
            }
        }
    }

    /// Whether the pod stays although its template differs.
    pub(super) fn keeps(&self, facts: Facts<'_>, ordinal: Ordinal) -> bool {
        // It would come back with the same template.
        let is_futile = self.defers_template
            && !is_filling(facts, ordinal)
            && !self.rejected.contains(&ordinal);
        (is_futile || self.canaries.contains(&ordinal) || self.oversized.contains_key(&ordinal))
            && !rollout::claim_goes(facts, ordinal)
    }

    /// Why a faulty member is not given up yet, if its successor might not start.
    pub(super) fn successor_obstacle(&self, ordinal: Ordinal) -> Option<String> {
        let why = self
            .start_obstacle
            .as_ref()
            .or(self.unschedulable.get(&ordinal))?;
        Some(format!("it is kept until its replacement can start: {why}"))
    }

    pub(super) fn allows_restart(&self, facts: Facts<'_>, view: &RaftView, at: Ordinal) -> bool {
        let is_deferred = self.defers_restarts || self.protected.contains(&at);
        !self.keeps(facts, at) && (!is_deferred || self.is_repair(facts, view, at))
    }

    /// Whether a working member may be compacted or get another volume.
    pub(super) fn allows_replacement(&self) -> bool {
        !self.defers_restarts && self.protected.is_empty() && self.canaries.is_empty()
    }

    /// Leaves only those verdicts of a replacement that ask the user for something. A successor
    /// that cannot be scheduled holds with the reason `blocked`.
    pub(super) fn on_replacement(&self, verdict: Verdict, blocked: Reason) -> Verdict {
        let is_due = match &verdict {
            Verdict::Do(_) => true,
            Verdict::Wait(hold) => {
                matches!(hold.reason, Reason::MemberUnhealthy | Reason::CompactionDue)
                    || (self.defers_template && hold.reason == Reason::ChangingVolumes)
            }
            Verdict::Pass | Verdict::Block(_) => false,
        };
        if is_due && !self.allows_replacement() {
            return Verdict::Pass;
        }
        if let Verdict::Do(Step::DeleteClaim { ordinal, why, .. }) = &verdict
            && let Some(obstacle) = self.unschedulable.get(ordinal)
        {
            let message =
                format!("the volume of pod {ordinal} must be replaced ({why}), but {obstacle}");
            return Verdict::Wait(Hold::new(blocked, message));
        }
        verdict
    }

    pub(super) fn is_repair(&self, facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> bool {
        let observed = facts.observed;
        let member = view.member_at(ordinal, observed.member(ordinal));
        let votes =
            member.is_some_and(|id| view.alive.contains(&id) && view.voters().contains(&id));
        let is_unready = observed.pods.get(&ordinal).is_some_and(|pod| !pod.ready)
            && (facts.readiness_seconds(ordinal)).is_none_or(|age| age >= UNREADY_SECONDS);
        let is_failing = observed
            .pod_objects
            .get(&ordinal)
            .is_some_and(|pod| containers::keep_failing(pod, observed.now));
        !votes
            || is_unready
            || is_failing
            || is_filling(facts, ordinal)
            || damage::of(facts, ordinal).is_some()
            || rollout::claim_goes(facts, ordinal)
            || self.rejected.contains(&ordinal)
    }
}

/// Whether a nearly full volume grows only when its pod restarts.
fn is_filling(facts: Facts<'_>, ordinal: Ordinal) -> bool {
    expansion::needs_restart(facts, ordinal).is_some()
        && (facts.disk(ordinal)).is_some_and(|disk| disk.free_bytes < 2 * disk.reserve_bytes)
}
