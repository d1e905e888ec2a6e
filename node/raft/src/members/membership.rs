//! Membership changes, one member at a time. A pure function plans each change against the
//! configuration that the caller saw, and the change is committed as one entry. Adding a learner
//! does not wait for it to catch up, but promotion does.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use flower_api::{
    MemberId,
    admin::{AddLearner, Bootstrap, Done, OfMember},
    errors,
    features::FeatureLevel,
    report::ConfigVersion,
    wire::Problem,
};
use flower_store::sabotage::{Bug, has_bug};
use openraft::{
    EntryPayload, Precondition,
    async_runtime::watch::WatchReceiver,
    errors::{ChangeMembershipError, ClientWriteError, InitializeError, RaftError},
};
use tokio::sync::{Mutex, MutexGuard};

use crate::{
    elections::Abstention,
    local::LocalRaft,
    members::rejoined::rejoined,
    status::{configuration, version},
    types::{Peer, Types, raw},
};

use super::plan::{GroupView, MemberChange, REACHABLE, plan, stale, unsafe_now};

/// How long a promotion or leadership transfer waits for the member to catch up.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(3);
/// How long a transfer waits for a new leader to appear.
const TRANSFER_LIMIT: Duration = Duration::from_secs(5);
/// Timeout for committing a configuration.
const COMMIT_LIMIT: Duration = Duration::from_secs(8);
/// Interval for polling Raft's progress.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Changes the group's members, its leader and its feature level.
pub struct Members {
    pub(super) local: Arc<LocalRaft>,
    changing: Mutex<()>,
}

impl Members {
    pub(crate) fn new(local: &Arc<LocalRaft>) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            changing: Mutex::default(),
        })
    }

    /// Keeps out all other changes of the membership.
    pub(crate) async fn lock(&self) -> MutexGuard<'_, ()> {
        self.changing.lock().await
    }

    /// Makes this member the first of a new group, at `level` or above. Fails if the node already belongs to a cluster,
    /// and can be retried after an interruption.
    ///
    /// # Errors
    /// `already-initialized`, `wrong-member`; or when the identity cannot be written.
    pub async fn bootstrap(&self, call: &Bootstrap, level: FeatureLevel) -> Result<Done, Problem> {
        let me = &self.local.me;
        if call.member != me.member || call.group != me.group {
            return Err(errors::WRONG_MEMBER.problem(format!(
                "the request is for member {} of group {}; this is member {} of group {}",
                call.member, call.group, me.member, me.group
            )));
        }
        let _alone = self.lock().await;
        if let Some(cluster) = me.cluster() {
            return Err(initialized(&format!(
                "member {} belongs to cluster {cluster}",
                me.member
            )));
        }
        self.local
            .links
            .raise_feature_level(level)
            .await
            .map_err(internal)?;
        let peer = Peer {
            address: call.address.clone(),
        };
        let first = std::collections::BTreeMap::from([(me.member.0, peer)]);
        match self.local.raft.initialize(first).await {
            Ok(()) => {}
            // An earlier call was interrupted before the cluster was written.
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) if self.is_alone() => {}
            Err(error) => return Err(initialized(&error.to_string())),
        }
        match me.adopt(&call.cluster, rejoined(&self.local)).await {
            Ok(true) => Ok(self.local.done()),
            Ok(false) => Err(initialized(
                "the node joined another cluster in the meantime",
            )),
            Err(error) => {
                let why = format!("cannot save the cluster id: {error}");
                Err(internal(self.local.fail(why).to_string()))
            }
        }
    }

    fn is_alone(&self) -> bool {
        let members = self.local.metrics().membership_config;
        members.voter_ids().eq([self.local.me.member.0])
    }

    /// Adds a learner; returns when that is committed, not when the learner has caught up.
    ///
    /// # Errors
    /// `not-leader`, `stale-configuration`, `unsafe`, `no-quorum`.
    pub(crate) async fn add_learner(&self, call: &AddLearner) -> Result<Done, Problem> {
        let step = MemberChange::Add(call.member, call.address.clone());
        self.change(call.fence.configuration, step).await
    }

    /// Makes a learner that has caught up a voter.
    ///
    /// # Errors
    /// As [`Self::add_learner`], and `not-caught-up`.
    pub(crate) async fn promote(&self, call: &OfMember) -> Result<Done, Problem> {
        let metrics = self.local.leading()?;
        let is_learner = metrics
            .membership_config
            .get_node(&raw(call.member))
            .is_some()
            && !metrics
                .membership_config
                .voter_ids()
                .any(|id| id == raw(call.member));
        if is_learner {
            self.caught_up(call.member).await?;
        }
        self.change(call.fence.configuration, MemberChange::Promote(call.member))
            .await
    }

    /// Removes a member, voter or learner. The leader is never removed: transfer first.
    ///
    /// # Errors
    /// As [`Self::add_learner`].
    pub(crate) async fn remove(&self, call: &OfMember) -> Result<Done, Problem> {
        self.change(call.fence.configuration, MemberChange::Remove(call.member))
            .await
    }

    /// Transfers leadership to a voter that has caught up, and returns once it leads.
    ///
    /// # Errors
    /// `not-leader`, `stale-configuration`, `not-caught-up`, `unsafe`.
    pub(crate) async fn transfer(&self, call: &OfMember) -> Result<Done, Problem> {
        let _alone = self.lock().await;
        let metrics = self.local.leading()?;
        let current = version(metrics.membership_config.log_id());
        if call
            .fence
            .configuration
            .is_some_and(|precondition| precondition != current)
            && !has_bug(Bug::StaleAdminCall)
        {
            return Err(stale(current, call.fence.configuration));
        }
        if call.member == self.local.me.member {
            return Ok(self.local.done());
        }
        if !metrics
            .membership_config
            .voter_ids()
            .any(|id| id == raw(call.member))
        {
            return Err(unsafe_now(format!("member {} is not a voter", call.member)));
        }
        self.caught_up(call.member).await?;
        self.hand_to(call.member).await
    }

    /// Transfers leadership to the most up-to-date voter before shutdown. Returns `None` if this
    /// node does not lead or is the only voter.
    ///
    /// # Errors
    /// `not-caught-up` or `unsafe` if no voter took over.
    pub(crate) async fn hand_over(&self) -> Result<Option<MemberId>, Problem> {
        let _alone = self.lock().await;
        let Some(best) = self.successor(|_| true) else {
            return Ok(None);
        };
        self.caught_up(best).await?;
        self.hand_to(best).await.map(|_| Some(best))
    }

    /// Gives up the leadership of a faulty member, for a voter that `is_fit`. It does not wait for a
    /// change of membership, whose request may be stuck.
    ///
    /// The fault may keep that voter from catching up. The transfer then only ends the heartbeats,
    /// and this member stays out of the election, which its longer log would win.
    pub(crate) async fn resign(&self, is_fit: impl Fn(MemberId) -> bool) -> Result<(), Problem> {
        let Some(best) = self.successor(is_fit) else {
            return Ok(());
        };
        let _ = self.caught_up(best).await;
        if self.local.leading().is_err() {
            return Ok(());
        }
        let abstention = Abstention::begin(&self.local);
        let handed = self.hand_to(best).await;
        drop(abstention);
        match self.local.leader() {
            Some(leader) if leader.member != self.local.me.member => Ok(()),
            _ => handed.map(drop),
        }
    }

    /// The most up-to-date voter that `is_fit`, if this node leads.
    fn successor(&self, is_fit: impl Fn(MemberId) -> bool) -> Option<MemberId> {
        let metrics = self.local.leading().ok()?;
        let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
        let mut followers = self.local.followers(&metrics);
        followers.retain(|f| voters.contains(&f.member.0) && f.contact_ms.is_some());
        followers.retain(|f| is_fit(f.member));
        let best = followers.iter().max_by_key(|f| {
            let recent = f
                .contact_ms
                .is_some_and(|ms| u128::from(ms) < REACHABLE.as_millis());
            (recent, f.matched)
        });
        best.map(|f| f.member)
    }

    /// Transfers leadership to a voter, once it has caught up.
    pub(crate) async fn hand_over_to(&self, member: MemberId) -> Result<Done, Problem> {
        let _alone = self.lock().await;
        self.caught_up(member).await?;
        self.hand_to(member).await
    }

    async fn hand_to(&self, member: MemberId) -> Result<Done, Problem> {
        (self.local.log.elections()).note_transfer(self.local.env.clock.mono());
        if self
            .local
            .raft
            .trigger()
            .transfer_leader(raw(member))
            .await
            .is_err()
        {
            return Err(internal("the node is stopping"));
        }
        let mut progress = self.local.raft.metrics();
        let shown = async {
            loop {
                let leader = progress.borrow_watched().current_leader;
                let still_me = leader == Some(self.local.me.member.0);
                if (leader.is_some() && !still_me) || progress.changed().await.is_err() {
                    return leader;
                }
            }
        };
        match self.local.env.within(TRANSFER_LIMIT, shown).await.flatten() {
            Some(leader) if leader == raw(member) => Ok(self.local.done()),
            Some(other) => Err(unsafe_now(format!(
                "member {} became the leader instead of {member}",
                MemberId(other)
            ))),
            None => Err(unsafe_now(format!(
                "member {member} did not take over within {TRANSFER_LIMIT:?}"
            ))
            .retryable()),
        }
    }

    /// Waits until `member` has replicated everything committed before this call.
    async fn caught_up(&self, member: MemberId) -> Result<(), Problem> {
        let begun = self.local.metrics();
        let committed = begun.cluster_committed.map(|id| id.index);
        let deadline = self.local.env.clock.mono() + CATCH_UP_LIMIT;
        loop {
            let metrics = self.local.leading()?;
            let followers = self.local.followers(&metrics);
            let matched = followers
                .iter()
                .find(|f| f.member == member)
                .and_then(|f| f.matched);
            if matched >= committed {
                return Ok(());
            }
            if self.local.env.clock.mono() >= deadline {
                let has = matched.map_or_else(|| "nothing".into(), |m| format!("entry {m}"));
                return Err(errors::NOT_CAUGHT_UP
                    .problem(format!(
                        "member {member} has {has} of {}; wait until its lag is small",
                        committed.unwrap_or(0)
                    ))
                    .retryable());
            }
            self.local.env.sleep(CHECK_INTERVAL).await;
        }
    }

    async fn change(
        &self,
        precondition: Option<ConfigVersion>,
        step: MemberChange,
    ) -> Result<Done, Problem> {
        let _alone = self.lock().await;
        let metrics = self.local.leading()?;
        let stored = &metrics.membership_config;
        let followers = self.local.followers(&metrics);
        let seen = GroupView {
            me: self.local.me.member,
            membership: stored.membership(),
            version: version(stored.log_id()),
            committed: configuration(&metrics).is_some_and(|c| c.committed),
            followers: &followers,
        };
        let Some(next) = plan(&seen, precondition, &step)? else {
            return Ok(self.local.done());
        };
        info!(
            ?step,
            index = seen.version.index,
            "changing the configuration"
        );
        let only_if = Precondition::LastMembershipLogId {
            last_membership_log_id: *stored.log_id(),
        };
        let written = self
            .local
            .raft
            .append_membership(next, EntryPayload::Blank, [only_if]);
        match self.local.env.within(COMMIT_LIMIT, written).await {
            Some(Ok(_)) => Ok(self.local.done()),
            Some(Err(RaftError::APIError(error))) => Err(self.refused(error, precondition)),
            Some(Err(RaftError::Fatal(error))) => Err(internal(error.to_string()).unknown()),
            None => Err(errors::NO_QUORUM
                .titled("The change is not committed yet")
                .problem(format!(
                    "no majority has confirmed it within {COMMIT_LIMIT:?}"
                ))
                .unknown()),
        }
    }

    fn refused(
        &self,
        error: ClientWriteError<Types>,
        precondition: Option<ConfigVersion>,
    ) -> Problem {
        let current = version(self.local.metrics().membership_config.log_id());
        match error {
            ClientWriteError::PreconditionFailed(_) => stale(current, precondition),
            ClientWriteError::ForwardToLeader(_) => match self.local.leading() {
                Err(problem) => problem,
                Ok(_) => unsafe_now("the leader is waiting for a quorum; try again").retryable(),
            },
            ClientWriteError::ChangeMembershipError(
                error @ (ChangeMembershipError::InProgress(_)
                | ChangeMembershipError::UncommittedLeaderLog(_)),
            ) => unsafe_now(error.to_string()).retryable(),
            error @ ClientWriteError::LogEntryDiscarded(_) => {
                unsafe_now(error.to_string()).unknown()
            }
            error => unsafe_now(error.to_string()),
        }
    }
}

fn initialized(detail: &str) -> Problem {
    errors::ALREADY_INITIALIZED.problem(detail)
}

fn internal(detail: impl Into<String>) -> Problem {
    errors::INTERNAL.problem(detail)
}
