//! What the peer connections tell the health check.

use std::collections::BTreeMap;

use flower_api::MemberId;
use flower_runtime::env::Mono;
use parking_lot::Mutex;

use crate::wire::Trouble;

/// The state that the health check shares with the peer connections.
#[derive(Default)]
pub(crate) struct Signals {
    /// This member's answer to [`PeerRequest::Trouble`]; `None` before its first check.
    pub trouble: Mutex<Option<Trouble>>,
    /// The leader to which this member cannot connect, and the time of the first failure.
    pub unreachable_leader: Mutex<Option<(MemberId, Mono)>>,
    /// When each follower last said that of this member.
    pub complaints: Mutex<BTreeMap<MemberId, Mono>>,
}

impl Signals {
    /// Since when this member has been unable to connect to `leader`, if it is.
    pub fn unreachable_since(&self, leader: MemberId) -> Option<Mono> {
        let (member, since) = (*self.unreachable_leader.lock())?;
        (member == leader).then_some(since)
    }

    pub fn record_complaint(&self, member: MemberId, now: Mono) {
        self.complaints.lock().insert(member, now);
    }
}
