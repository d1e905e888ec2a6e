//! Goes back to the last template that ran, if the scheduler cannot place a pod of the new one. No
//! check beforehand knows all of its rules, or what an autoscaler will add. Pure.

use super::{Facts, Hold, template};
use crate::{
    conditions::Reason,
    controller::observe::{
        fallback::{Fallback, Rejected},
        observed::PodView,
    },
    names::Ordinal,
};

/// The time that a pod may stay unschedulable, in which an autoscaler can add a node.
const PATIENCE_SECONDS: i64 = 300;
/// A larger template is not kept, because all annotations of an object share 256 KiB.
const MAX_BYTES: usize = 128 << 10;

/// What the StatefulSet is to keep, for the wanted template of `facts`. That ends once every pod has
/// been placed with the new template, since the old one may be unable to run their data later.
pub(super) fn next(facts: Facts<'_>) -> Option<Fallback> {
    let (observed, wanted) = (facts.observed, facts.template_hash);
    let mut kept = Fallback::of(observed);
    let is_current =
        |it: &Rejected| it.hash == wanted && it.restarted_at.as_deref() == observed.restarted_at();
    if let Some(kept) = &mut kept {
        if kept.rejected.as_ref().is_some_and(is_current) {
            return Some(kept.clone());
        }
        kept.rejected = None;
    }
    let live = template::live_hash(observed)?;
    let has_live = |pod: &&PodView| pod.template_hash.as_deref() == Some(live);
    let mut pods = observed.pods.values().filter(has_live);
    if live == wanted {
        let placed = pods.filter(|pod| pod.started || pod.host.is_some());
        let mut kept = kept.filter(|_| placed.count() < facts.cluster.replicas as usize)?;
        kept.rejected = facts.ordinals().find_map(|at| rejection(facts, at));
        return Some(kept);
    }
    if pods.any(|pod| pod.started) {
        let template = observed
            .statefulset
            .as_ref()?
            .spec
            .as_ref()?
            .template
            .clone();
        let rejected = None;
        let is_small = serde_json::to_vec(&template).is_ok_and(|json| json.len() <= MAX_BYTES);
        kept = is_small.then_some(Fallback { template, rejected });
    }
    kept.filter(|kept| kept.hash().is_some_and(|hash| hash != wanted))
}

/// A pod without a volume is left out: it may wait for that, and no member is down for it.
fn rejection(facts: Facts<'_>, ordinal: Ordinal) -> Option<Rejected> {
    let observed = facts.observed;
    observed.claims.get(&ordinal)?.volume.as_ref()?;
    let conditions = observed.pod_objects.get(&ordinal)?.status.as_ref()?;
    let mut conditions = conditions.conditions.iter().flatten();
    let scheduled = conditions.find(|it| it.type_ == "PodScheduled" && it.status == "False")?;
    let is_overdue = scheduled.reason.as_deref() == Some("Unschedulable")
        && facts.seconds_since(scheduled.last_transition_time.as_ref()?.0) >= PATIENCE_SECONDS
        && observed.pods[&ordinal].template_hash.as_deref() == Some(facts.template_hash);
    is_overdue.then(|| Rejected {
        hash: facts.template_hash.to_owned(),
        restarted_at: observed.restarted_at().map(str::to_owned),
        pod: facts.pod(ordinal),
        why: (scheduled.message.iter().flat_map(|it| it.chars()).take(500)).collect(),
    })
}

/// The hold of a group that has gone back.
pub(super) fn hold(facts: Facts<'_>, rejected: &Rejected) -> Hold {
    let (Rejected { pod, why, .. }, name) = (rejected, &facts.cluster.name);
    let why = why.trim_end_matches('.');
    Hold::new(
        Reason::PodUnschedulable,
        format!(
            "pod {pod} could not be scheduled for five minutes, so it has the previous template again: {why}. Correct the spec, or add a node and run `kubectl flower restart {name}`"
        ),
    )
}
