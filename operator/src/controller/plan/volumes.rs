//! Deletion of volume claims. Pure.
//!
//! A claim is deleted only when a leader with a quorum reports no member at its ordinal, so no data
//! is lost with it.

use flower_api::report::{ConfigVersion, Lifecycle};

use super::{Facts, Hold, Step, Verdict, copies, damage, membership, recovery};
use crate::{conditions::Reason, controller::observe::raft_view::RaftView, names::Ordinal};

/// Gives a pod an empty volume if the member on its current one can never rejoin: it is unreadable,
/// removed, abandoned by a recovery, or on a deleted Kubernetes node. A member id is never reused
/// with other data, and never added again.
pub fn wipe(facts: Facts<'_>, view: &RaftView) -> Verdict {
    let mut waits = None;
    for ordinal in 0..facts.cluster.replicas {
        let observed = facts.observed;
        let Some(why) = useless(facts, view, ordinal) else {
            continue;
        };
        let pod = observed.pods.get(&ordinal);
        match observed.claims.get(&ordinal) {
            Some(claim) if !claim.terminating => {
                return Verdict::Do(Step::DeleteClaim {
                    ordinal,
                    uid: claim.uid.clone(),
                    why,
                });
            }
            // The claim is deleted once no pod uses it.
            _ => match pod.filter(|pod| !pod.terminating) {
                Some(pod) => {
                    return Verdict::Do(Step::RestartPod {
                        ordinal,
                        uid: pod.uid.clone(),
                        evict: false,
                        why: "its volume is being replaced",
                    });
                }
                // A pod that is stuck terminating must not block the replacement of another volume.
                None => {
                    waits.get_or_insert_with(|| {
                        Hold::new(
                            Reason::Replacing,
                            format!("the volume of pod {} is being replaced", facts.pod(ordinal)),
                        )
                    });
                }
            },
        }
    }
    waits.map_or(Verdict::Pass, Verdict::Wait)
}

fn useless(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> Option<&'static str> {
    if view.member_at(ordinal, None).is_some() {
        // Still in the configuration: `membership::replace` removes it first.
        return None;
    }
    // A damaged leader cannot send a snapshot, so this volume may hold the only other copy.
    if damage::of(facts, view.leader_ordinal).is_some() {
        return None;
    }
    if let Some(why) = recovery::given_up(facts, ordinal) {
        return Some(why);
    }
    let Some(report) = facts.observed.report(ordinal) else {
        return membership::gone_with_its_node(facts, ordinal);
    };
    let identity = &report.identity;
    if identity.copy.is_some() {
        return (view.quorum() && copies::is_replaceable(facts, report))
            .then_some("it is a copy of data that the group already has");
    }
    match identity.lifecycle {
        // Its member was already removed, or never joined. Without a quorum the volume is kept,
        // because the group might need data salvaged from it.
        Lifecycle::Broken if view.quorum() => {
            Some("its data is unreadable and other members have a copy")
        }
        Lifecycle::Broken => None,
        Lifecycle::Member | Lifecycle::Removed => {
            let ours =
                identity.cluster.is_some() && identity.cluster == facts.observed.status.cluster_id;
            // The leader's configuration must not be older than the node's, which may have just
            // been added.
            let older = report.configuration.as_ref().is_none_or(|known| {
                known.version <= view.configuration.version || is_lost(known.version, view)
            });
            let out = identity
                .member
                .is_some_and(|id| !view.configuration.members.contains_key(&id));
            (ours && older && out).then_some("its member was removed from the group")
        }
        Lifecycle::Uninitialized | Lifecycle::Joining => None,
    }
}

/// Whether a configuration can never take effect, because an earlier leader wrote it and another
/// entry has committed at its index.
fn is_lost(known: ConfigVersion, view: &RaftView) -> bool {
    known.term < view.term && known.index <= view.committed
}

/// Deletes a claim whose pod is no longer wanted and whose member has left.
pub fn leftovers(facts: Facts<'_>, view: &RaftView) -> Verdict {
    let observed = facts.observed;
    let wanted = super::scale::replicas(facts, Some(view));
    if let Some(ordinal) = observed.pods.keys().find(|ordinal| **ordinal >= wanted) {
        return Verdict::Wait(Hold::new(
            Reason::Scaling,
            format!("pod {} is being removed", facts.pod(*ordinal)),
        ));
    }
    let leftover = observed.claims.iter().find(|(ordinal, claim)| {
        **ordinal >= wanted
            && !claim.terminating
            && !observed.pods.contains_key(ordinal)
            && view.member_at(**ordinal, None).is_none()
    });
    let Some((ordinal, claim)) = leftover else {
        return Verdict::Pass;
    };
    if let Some(hold) = super::scale::lasting_claims(facts) {
        return Verdict::Wait(hold);
    }
    // Until the StatefulSet is scaled down, it would recreate the pods and their claims.
    if observed
        .statefulset_replicas()
        .is_none_or(|now| now > wanted)
    {
        return Verdict::Wait(Hold::new(
            Reason::Scaling,
            format!(
                "claim {} will be deleted after the StatefulSet has scaled down",
                facts.claim(*ordinal)
            ),
        ));
    }
    Verdict::Do(Step::DeleteClaim {
        ordinal: *ordinal,
        uid: claim.uid.clone(),
        why: "its member was removed by a scale-down",
    })
}
