//! Moves leaders off cordoned Kubernetes nodes, and spreads them over the others, one transfer at a
//! time. Pure.
//!
//! For spreading, a leader moves only to a node with at least two leaders fewer than its own. Every transfer
//! therefore lowers the sum of the squared counts, so transfers cannot cycle.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::ids::GroupId;

use super::{Facts, replacement, scale, space};
use crate::{controller::observe::raft_view::RaftView, labels, names::Ordinal};

/// How long a pod must have been ready, so that one that keeps crashing is not chosen.
const STABLE_SECONDS: i64 = 30;

/// The transfer that evens out the leaders most.
pub(crate) fn next(
    groups: &[(Facts<'_>, &RaftView)],
    cordoned: &BTreeSet<String>,
) -> Option<(GroupId, Ordinal)> {
    let mut leaders = BTreeMap::<&str, i64>::new();
    for &(facts, view) in groups {
        *leaders
            .entry(host(facts, view.leader_ordinal)?)
            .or_default() += 1;
    }
    let count = |host| leaders.get(host).copied().unwrap_or(0);
    let mut transfers = Vec::new();
    for &(facts, view) in groups {
        if facts.requested(view.leader_ordinal, labels::KEEP_LEADER) {
            continue;
        }
        let here = count(host(facts, view.leader_ordinal)?);
        for ordinal in candidates(facts, view, cordoned) {
            transfers.push((
                here - count(host(facts, ordinal)?),
                facts.cluster.group,
                ordinal,
            ));
        }
    }
    let (gain, group, ordinal) = transfers.into_iter().max()?;
    (gain >= 2).then_some((group, ordinal))
}

/// The transfers that take leaders off cordoned nodes, each to the node with the fewest leaders.
pub(crate) fn evacuations(
    groups: &[(Facts<'_>, &RaftView)],
    cordoned: &BTreeSet<String>,
) -> Vec<(GroupId, Ordinal)> {
    let mut hosts: Vec<_> = groups
        .iter()
        .map(|&(facts, view)| host(facts, view.leader_ordinal))
        .collect();
    let mut transfers = Vec::new();
    for (index, &(facts, view)) in groups.iter().enumerate() {
        if !is_cordoned(facts, view.leader_ordinal, cordoned) {
            continue;
        }
        let leaders = |to: &Ordinal| hosts.iter().filter(|one| **one == host(facts, *to)).count();
        if let Some(to) = candidates(facts, view, cordoned).min_by_key(leaders) {
            hosts[index] = host(facts, to);
            transfers.push((facts.cluster.group, to));
        }
    }
    transfers
}

pub(crate) fn is_cordoned(facts: Facts<'_>, ordinal: Ordinal, cordoned: &BTreeSet<String>) -> bool {
    host(facts, ordinal).is_some_and(|host| cordoned.contains(host))
}

fn candidates(
    facts: Facts<'_>,
    view: &RaftView,
    cordoned: &BTreeSet<String>,
) -> impl Iterator<Item = Ordinal> {
    let ordinals = facts.ordinals();
    ordinals.filter(move |to| can_lead(facts, view, *to) && !is_cordoned(facts, *to, cordoned))
}

fn host(facts: Facts<'_>, ordinal: Ordinal) -> Option<&str> {
    facts.observed.pods.get(&ordinal)?.host.as_deref()
}

fn can_lead(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> bool {
    replacement::is_sound(facts, view, ordinal)
        && space::can_send(facts, ordinal)
        && !scale::has_wrong_clock(facts, ordinal)
        && (facts.readiness_seconds(ordinal)).is_none_or(|age| age >= STABLE_SECONDS)
}
