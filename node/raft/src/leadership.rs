//! Watches openraft's metrics for usable leadership, completed log replay and fatal errors. The
//! decisions are pure functions.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use flower_api::MemberId;
use flower_runtime::env::{Env, Fatal};
use openraft::{RaftMetrics, ServerState, async_runtime::watch::WatchReceiver};
use tokio::sync::watch;

use super::{
    local::LocalRaft,
    storage::state::AppliedAt,
    types::{LogId, Types, Vote},
};
use crate::{identity::LocalMember, storage::state::Raft};

/// Proof that this node leads in one term. Proposing requires it, so a batch prepared in one term
/// is never appended in another. Only this module creates it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Leadership {
    term: u64,
    member: MemberId,
}

impl Leadership {
    /// The term of the leadership.
    pub fn term(&self) -> u64 {
        self.term
    }
    /// This node's member id.
    pub fn member(&self) -> MemberId {
        self.member
    }
}

/// Counters since startup.
#[derive(Default)]
pub(crate) struct Counters {
    leader_changes: AtomicU64,
}

impl Counters {
    /// The number of leader changes observed.
    pub(crate) fn leader_changes(&self) -> u64 {
        self.leader_changes.load(Ordering::Relaxed)
    }
}

pub(crate) struct Watched {
    pub(crate) leadership: watch::Receiver<Option<Leadership>>,
    pub(crate) recovered: watch::Receiver<bool>,
    pub(crate) counters: Arc<Counters>,
}

/// Starts the task that watches openraft's metrics.
pub(crate) fn watch(local: &LocalRaft) -> Watched {
    let LocalRaft {
        env,
        raft,
        state,
        me,
        ..
    } = local;
    let (send_leadership, leadership) = watch::channel(None);
    let (send_recovered, recovered) = watch::channel(false);
    let counters = Arc::new(Counters::default());
    let follower = Follower {
        env: env.clone(),
        me: me.clone(),
        replay_until: state.replay_until(),
        leadership: send_leadership,
        recovered: send_recovered,
        counters: counters.clone(),
        last_leader: None,
        last_group: None,
        group_changes: local.group_changes.clone(),
    };
    env.tasks
        .spawn("leadership", follower.run(raft.clone(), state.applied()));
    Watched {
        leadership,
        recovered,
        counters,
    }
}

struct Follower {
    env: Env,
    me: Arc<LocalMember>,
    replay_until: Option<u64>,
    leadership: watch::Sender<Option<Leadership>>,
    recovered: watch::Sender<bool>,
    counters: Arc<Counters>,
    last_leader: Option<u64>,
    last_group: Option<GroupState>,
    group_changes: watch::Sender<()>,
}

/// The state whose changes [`LocalRaft::group_changes`] signals.
#[derive(Clone, Copy, PartialEq)]
struct GroupState {
    vote: Vote,
    role: ServerState,
    leader: Option<u64>,
    membership: Option<LogId>,
    committed_membership: Option<LogId>,
}

/// The part of Raft's metrics that matters here. They change several times per entry, and copying
/// all of them allocates.
struct Progress {
    failure: Option<String>,
    is_member: bool,
    group: GroupState,
    current_term: u64,
    committed: Option<u64>,
    last_log_index: Option<u64>,
}

impl Progress {
    fn of(metrics: &RaftMetrics<Types>) -> Self {
        Self {
            failure: metrics
                .running_state
                .as_ref()
                .err()
                .map(ToString::to_string),
            is_member: metrics.membership_config.get_node(&metrics.id).is_some(),
            group: GroupState {
                vote: metrics.vote,
                role: metrics.state,
                leader: metrics.current_leader,
                membership: *metrics.membership_config.log_id(),
                committed_membership: *metrics.committed_membership_config.log_id(),
            },
            current_term: metrics.current_term,
            committed: metrics.cluster_committed.as_ref().map(|id| id.index),
            last_log_index: metrics.last_log_index,
        }
    }
}

impl Follower {
    async fn run(
        mut self,
        raft: Raft,
        mut applied: watch::Receiver<AppliedAt>,
    ) -> Result<(), Fatal> {
        let mut progress = raft.metrics();
        loop {
            let metrics = Progress::of(&progress.borrow_watched());
            let at = *applied.borrow_and_update();
            if let Some(error) = &metrics.failure
                && !self.env.tasks.is_stopping()
            {
                return Err(Fatal::new(format!("consensus has stopped: {error}")));
            }
            if metrics.is_member {
                self.me
                    .admit()
                    .await
                    .map_err(|error| Fatal::new(format!("cannot save the membership: {error}")))?;
            }
            self.publish(&metrics, at);
            tokio::select! {
                changed = progress.changed() => if changed.is_err() {
                    self.env.tasks.stopping().await;
                    return Ok(());
                },
                _ = applied.changed() => {}
                () = self.env.tasks.stopping() => {
                    self.leadership.send_replace(None);
                    return Ok(());
                }
            }
        }
    }

    fn publish(&mut self, metrics: &Progress, at: AppliedAt) {
        let group = metrics.group;
        if self.last_group.replace(group) != Some(group) {
            self.group_changes.send_replace(());
        }
        if group.leader.is_some() && group.leader != self.last_leader {
            self.last_leader = group.leader;
            self.counters.leader_changes.fetch_add(1, Ordering::Relaxed);
            self.env.probe.leader_changed();
        }
        let now = usable(self.me.member, group.role, metrics.current_term, at);
        self.leadership.send_if_modified(|before| {
            let changed = *before != now;
            if changed {
                info!(
                    leads = now.is_some(),
                    term = metrics.current_term,
                    "leadership"
                );
            }
            *before = now;
            changed
        });
        let done = is_recovered(
            self.replay_until,
            metrics.committed,
            metrics.last_log_index,
            at,
        );
        self.recovered
            .send_if_modified(|before| done && !std::mem::replace(before, true));
    }
}

/// A leader may act once its first entry is applied, because all earlier entries then are too.
fn usable(me: MemberId, state: ServerState, term: u64, at: AppliedAt) -> Option<Leadership> {
    let own = at
        .position
        .is_some_and(|p| p.term == term && p.leader == me.0);
    (state == ServerState::Leader && own).then_some(Leadership { term, member: me })
}

/// True once the log as of startup (less any suffix truncated by a new leader) is known to be
/// committed and is applied.
fn is_recovered(
    replay_until: Option<u64>,
    committed: Option<u64>,
    last: Option<u64>,
    at: AppliedAt,
) -> bool {
    let target = replay_until.min(last);
    committed.is_some() && committed >= target && at.position.map(|p| p.index) >= target
}

#[cfg(test)]
mod tests {
    use flower_store::LogPosition;

    use super::*;

    fn at(term: u64, leader: u64, index: u64) -> AppliedAt {
        AppliedAt {
            position: Some(LogPosition {
                term,
                leader,
                index,
            }),
            ..AppliedAt::default()
        }
    }

    #[test]
    fn a_leader_may_act_only_once_its_own_entry_is_applied() {
        let me = MemberId(1);
        let lead = Some(Leadership {
            term: 3,
            member: me,
        });
        for (state, at, expected) in [
            (ServerState::Leader, at(3, 1, 9), lead),
            (ServerState::Leader, at(2, 1, 9), None),
            (ServerState::Leader, at(3, 2, 9), None),
            (ServerState::Leader, AppliedAt::default(), None),
            (ServerState::Follower, at(3, 1, 9), None),
            (ServerState::Candidate, at(3, 1, 9), None),
        ] {
            assert_eq!(usable(me, state, 3, at), expected, "{state:?} {at:?}");
        }
    }

    #[test]
    fn replay_completes_only_once_the_stored_log_is_committed() {
        let none = AppliedAt::default();
        for (replay, committed, last, at, expected) in [
            (None, None, None, none, false),
            (None, Some(0), Some(0), none, true),
            (Some(9), None, Some(9), at(1, 1, 9), false),
            (Some(9), Some(8), Some(9), at(1, 1, 8), false),
            (Some(9), Some(9), Some(9), at(1, 1, 8), false),
            (Some(9), Some(9), Some(9), at(1, 1, 9), true),
            (Some(9), Some(20), Some(30), at(1, 1, 9), true),
            // A new leader has truncated the log to 6, which is committed.
            (Some(9), Some(6), Some(6), at(2, 2, 6), true),
        ] {
            let got = is_recovered(replay, committed, last, at);
            assert_eq!(got, expected, "{replay:?} {committed:?} {last:?} {at:?}");
        }
    }
}
