//! Takes members out of the Services without removing them: one that is cut off from a group that
//! serves, and one that is about to be removed. Pure.
//!
//! A withdrawal lapses unless it is renewed, so it cannot outlast its reason or the operator.

use flower_api::{
    ids::MemberId,
    report::health::{Withdraw, WithdrawalReason},
};

use super::{Facts, scale};
use crate::{controller::observe::raft_view::RaftView, names::Ordinal};

/// Short, because the member must return soon if the others fail too.
const ISOLATED_SECONDS: u64 = 15;
/// Longer than any interval between reconciliations, or the removal could wait for ever.
const REMOVAL_SECONDS: u64 = 45;
/// The time in which a member leaves the Services, and its clients then reconnect.
const RELEASE_SECONDS: u64 = 10;

/// The withdrawals to begin, renew or end. There are none unless a ready leader stays in the Services.
pub fn due(facts: Facts<'_>, view: &RaftView) -> Vec<(Ordinal, Withdraw)> {
    if !leader_serves(facts, view) {
        return Vec::new();
    }
    let is_shrinking = scale::next_removal(facts, view).is_ok();
    let of_member = |(member, ordinal): (&MemberId, &Ordinal)| {
        let report = facts.observed.report(*ordinal)?;
        let health =
            (report.health.as_ref()).filter(|_| report.identity.member == Some(*member))?;
        let (reason, seconds) = match &health.fault {
            _ if *member == view.leader => return None,
            _ if is_shrinking && *ordinal >= facts.cluster.replicas => {
                (WithdrawalReason::Removal, REMOVAL_SECONDS)
            }
            Some(fault) if fault.kind.is_isolation() => {
                (WithdrawalReason::Isolated, ISOLATED_SECONDS)
            }
            // The scale-down was cancelled.
            _ if health.withdrawn_seconds.is_some() && *ordinal < facts.cluster.replicas => {
                (WithdrawalReason::Removal, 0)
            }
            _ => return None,
        };
        let request = Withdraw {
            member: *member,
            reason,
            seconds,
        };
        Some((*ordinal, request))
    };
    view.ordinals.iter().filter_map(of_member).collect()
}

fn leader_serves(facts: Facts<'_>, view: &RaftView) -> bool {
    let (observed, ordinal) = (facts.observed, view.leader_ordinal);
    (observed.report(ordinal)).is_some_and(|report| report.ready && report.fault().is_none())
        && observed.pods.get(&ordinal).is_some_and(|pod| pod.serves())
}

/// Whether a member is being withdrawn, and may still have clients.
pub(super) fn is_releasing(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> bool {
    let health = facts
        .observed
        .report(ordinal)
        .and_then(|report| report.health.as_ref());
    health.is_some_and(|health| health.withdrawn_seconds < Some(RELEASE_SECONDS))
        && due(facts, view).iter().any(|(at, _)| *at == ordinal)
}
