//! Facts about the group, read from openraft's metrics.

use std::{collections::BTreeMap, time::Duration};

use flower_api::{
    MemberId,
    report::{ConfigVersion, Configuration},
};
use openraft::{Instant, RaftMetrics, ServerState};

use crate::types::{LogId, StoredMembership, Types};

/// Time since a member last responded to the leader.
pub(crate) fn contact(metrics: &RaftMetrics<Types>, id: u64) -> Option<Duration> {
    let acknowledged = metrics.heartbeat.as_ref()?.get(&id)?.as_ref()?;
    Some(acknowledged.elapsed())
}

pub(crate) fn version(id: &Option<LogId>) -> ConfigVersion {
    id.as_ref()
        .map_or_else(ConfigVersion::default, |id| ConfigVersion {
            term: id.committed_leader_id().term,
            index: id.index,
        })
}

/// The current configuration; `None` before the first one.
pub(crate) fn configuration(metrics: &RaftMetrics<Types>) -> Option<Configuration> {
    let stored: &StoredMembership = &metrics.membership_config;
    stored.log_id().as_ref()?;
    let members: BTreeMap<MemberId, String> = stored
        .nodes()
        .map(|(id, peer)| (MemberId(*id), peer.address.clone()))
        .collect();
    Some(Configuration {
        version: version(stored.log_id()),
        committed: metrics.committed_membership_config.log_id() == stored.log_id(),
        voters: stored
            .get_joint_config()
            .iter()
            .map(|set| set.iter().map(|id| MemberId(*id)).collect())
            .collect(),
        members,
    })
}

pub(crate) fn has_lease(metrics: &RaftMetrics<Types>, limit: Duration) -> bool {
    let acknowledged = metrics.last_quorum_acked.as_ref().map(|at| at.elapsed());
    metrics.state == ServerState::Leader && in_touch(is_alone(metrics), acknowledged, limit)
}

/// A sole voter is its own quorum. It gets no responses, so its last acknowledgement time does not
/// advance while it is idle.
pub(crate) fn in_touch(alone: bool, acknowledged: Option<Duration>, limit: Duration) -> bool {
    alone || acknowledged.is_some_and(|age| age < limit)
}

pub(crate) fn is_alone(metrics: &RaftMetrics<Types>) -> bool {
    let mut voters = metrics.membership_config.voter_ids();
    voters.next() == Some(metrics.id) && voters.next().is_none()
}
