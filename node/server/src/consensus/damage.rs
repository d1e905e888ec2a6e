//! What a member does once its state file is known to be damaged.
//!
//! It keeps voting and applying the log, so damage costs no quorum. While another member can serve
//! in its place, it takes no calls and gives up leadership. It also asks the other voters to scrub
//! their files, which the operator waits for before it replaces this one.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use flower_api::{
    MemberId,
    integrity::{ChecksumSample, Damage, Integrity},
};
use flower_store::sabotage::{Fix, is_reverted};
use futures::future::join_all;
use parking_lot::Mutex;

use super::{
    local::LocalRaft,
    members::{membership::Members, plan::REACHABLE},
    storage::scrub::Scrubs,
    transport::wire::{Health, PeerRequest, PeerResponse},
};
use crate::env::{Fatal, Mono};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The state file's integrity, as this member knows it.
#[derive(Default)]
pub(crate) struct IntegrityState {
    pub(super) scrubs: Arc<Scrubs>,
    withdrawn: AtomicBool,
    /// The voters' last responses; `None` for one that is running but cannot tell.
    peers: Mutex<BTreeMap<MemberId, Option<Health>>>,
    sample: Mutex<Option<ChecksumSample>>,
}

impl IntegrityState {
    /// The response to a member that found its damage at `since`.
    pub(super) fn health(&self, is_damaged: bool, since: Mono) -> Health {
        match is_damaged {
            true => Health::Damaged {
                serving: !self.withdrawn.load(Relaxed),
            },
            false => Health::Sound {
                scrubbed: self.scrubs.require(since),
            },
        }
    }
}

/// A damaged member's role in the group.
enum MemberRole {
    /// It leads. These voters respond and need no snapshot, the most advanced one first.
    Leader(Vec<MemberId>),
    Follower(MemberId),
    /// No leader is known. Whether there are other voters.
    Leaderless(bool),
}

/// The voter to which a damaged leader should hand over.
fn successor(voters: &[MemberId], peers: &BTreeMap<MemberId, Option<Health>>) -> Option<MemberId> {
    let is_damaged = |id: &&MemberId| matches!(peers.get(id), Some(Some(Health::Damaged { .. })));
    voters.iter().find(|id| !is_damaged(id)).copied()
}

/// Whether another member can serve in place of a damaged one. Without a leader that is unknown, so
/// the last decision stands.
fn others_can_serve(
    role: &MemberRole,
    peers: &BTreeMap<MemberId, Option<Health>>,
    last: Option<bool>,
) -> bool {
    match role {
        MemberRole::Leader(voters) => successor(voters, peers).is_some(),
        MemberRole::Follower(leader) => {
            peers.get(leader) != Some(&Some(Health::Damaged { serving: true }))
        }
        MemberRole::Leaderless(has_peers) => last.unwrap_or(*has_peers),
    }
}

/// Detects damage to the state file, and contains it.
pub(crate) struct DamageMonitor {
    local: Arc<LocalRaft>,
    members: Arc<Members>,
    integrity: Arc<IntegrityState>,
}

impl DamageMonitor {
    pub(super) fn new(
        local: &Arc<LocalRaft>,
        members: &Arc<Members>,
        integrity: Arc<IntegrityState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            members: members.clone(),
            integrity,
        })
    }

    /// Whether this member takes no calls, because its state file is damaged and another can.
    pub(crate) fn is_withdrawn(&self) -> bool {
        self.integrity.withdrawn.load(Relaxed)
    }

    /// Starts a scrub of the state file, or restarts the current one.
    pub(crate) fn request_scrub(&self) {
        self.integrity.scrubs.require(self.local.env.clock.mono());
    }

    /// The state file's integrity, for the node's report.
    pub(crate) fn integrity(&self) -> Integrity {
        let (view, state) = (self.local.view(), &self.integrity);
        let scrubbed = Some(Health::Sound { scrubbed: true });
        let damage = view.damage().map(|why| Damage {
            why: why.to_owned(),
            serving: !self.is_withdrawn(),
            verified_members: (state.peers.lock().iter())
                .filter_map(|(member, health)| (*health == scrubbed).then_some(*member))
                .collect(),
        });
        Integrity {
            checksums: view.has_checksums(),
            damage,
            sample: state.sample.lock().clone(),
            ..state.scrubs.report()
        }
    }

    fn role(&self) -> MemberRole {
        let (metrics, me) = (self.local.metrics(), self.local.me.member);
        let voters: Vec<_> = metrics.membership_config.voter_ids().collect();
        match metrics.current_leader.map(MemberId) {
            Some(leader) if leader != me => MemberRole::Follower(leader),
            Some(_) if self.local.elected().is_some() => {
                let mut followers = self.local.followers(&metrics);
                followers.retain(|one| {
                    voters.contains(&one.member.0)
                        && one.matched >= metrics.purged.map(|id| id.index).max(Some(0))
                        && (one.contact_ms).is_some_and(|ms| u128::from(ms) < REACHABLE.as_millis())
                });
                followers.sort_by_key(|one| one.lag_entries);
                MemberRole::Leader(followers.iter().map(|one| one.member).collect())
            }
            _ => MemberRole::Leaderless(voters.iter().any(|id| *id != me.0)),
        }
    }

    /// Asks the other voters for their health, and so for a scrub.
    async fn survey_health(&self, found: Mono) -> BTreeMap<MemberId, Option<Health>> {
        let metrics = self.local.metrics();
        let membership = &metrics.membership_config;
        let question = &PeerRequest::Health {
            damaged_for: self.local.env.clock.mono() - found,
        };
        let ask = |id: u64| async move {
            let (member, address) = (MemberId(id), &membership.get_node(&id)?.address);
            match self
                .local
                .links
                .survey(member, address, question)
                .await
                .ok()?
            {
                PeerResponse::Health(health) => Some((member, Some(health))),
                _ => Some((member, None)),
            }
        };
        let others = membership.voter_ids().filter(|id| *id != metrics.id);
        join_all(others.map(ask))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Decides whether to serve, and returns the member that should lead instead of this one.
    fn decide(&self, is_first: bool) -> Option<MemberId> {
        let (role, state) = (self.role(), &self.integrity);
        let peers = state.peers.lock();
        let last = (!is_first).then(|| self.is_withdrawn());
        let withdraws = others_can_serve(&role, &peers, last);
        state.withdrawn.store(withdraws, Relaxed);
        match withdraws {
            _ if last == Some(withdraws) => {}
            true => warn!("taking no calls, because the state file is damaged"),
            false => warn!("serving from a damaged state file, because no other member can"),
        }
        match role {
            MemberRole::Leader(voters) => successor(&voters, &peers),
            _ => None,
        }
    }

    /// Runs until a snapshot has replaced the damaged file.
    async fn contain_damage(&self) -> Result<(), Fatal> {
        let (env, state) = (&self.local.env, &self.integrity);
        let (found, mut changes) = (env.clock.mono(), self.local.group_changes.subscribe());
        env.tasks.set_damaged(true);
        self.decide(true);
        self.local.checkpoint().await?;
        while self.local.view().damage().is_some() {
            let peers = self.survey_health(found).await;
            *state.peers.lock() = peers;
            if let Some(member) = self.decide(false)
                && let Err(problem) = self.members.hand_over_to(member).await
            {
                warn!(%problem, "cannot hand over to a member with a sound state file");
            }
            tokio::select! {
                biased;
                Ok(()) = changes.changed() => {
                    self.decide(false);
                }
                () = env.tick(CHECK_INTERVAL) => {}
            }
        }
        info!("a snapshot has replaced the damaged state file");
        env.tasks.set_damaged(false);
        state.withdrawn.store(false, Relaxed);
        state.peers.lock().clear();
        self.request_scrub();
        Ok(())
    }

    /// Watches for damage, and samples the state checksum, until the node stops.
    pub(crate) async fn run(self: Arc<Self>) -> Result<(), Fatal> {
        let (env, state) = (&self.local.env, &self.integrity);
        let rounds = async {
            loop {
                let damage = self.local.view().damage().map(str::to_owned);
                if let Some(why) = damage.filter(|_| !is_reverted(Fix::DamagedMemberWithdraws)) {
                    error!(
                        why,
                        "the state file is damaged; see the FlowerStorageDamaged runbook"
                    );
                    self.contain_damage().await?;
                }
                if let Some(sample) = self.local.state.take_sample().await {
                    *state.sample.lock() = Some(sample);
                }
                tokio::select! {
                    biased;
                    () = state.scrubs.failed.notified() => {}
                    () = env.tick(CHECK_INTERVAL) => {}
                }
            }
        };
        tokio::select! {
            biased;
            () = env.tasks.stopping() => Ok(()),
            result = rounds => result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_member_serves_only_if_no_other_can() {
        let (a, b) = (MemberId(1), MemberId(2));
        let damaged = |serving| Some(Health::Damaged { serving });
        let sound = Some(Health::Sound { scrubbed: false });
        for (role, of_a, last, expected) in [
            (MemberRole::Leader(vec![]), sound, None, false),
            (MemberRole::Leader(vec![a]), sound, None, true),
            // An older release cannot tell.
            (MemberRole::Leader(vec![a]), None, None, true),
            (
                MemberRole::Leader(vec![a]),
                damaged(false),
                Some(true),
                false,
            ),
            (MemberRole::Leader(vec![a, b]), damaged(false), None, true),
            (MemberRole::Follower(a), sound, Some(false), true),
            (MemberRole::Follower(a), damaged(false), None, true),
            (MemberRole::Follower(a), damaged(true), Some(true), false),
            (MemberRole::Leaderless(true), sound, None, true),
            (MemberRole::Leaderless(true), sound, Some(false), false),
            (MemberRole::Leaderless(false), None, None, false),
        ] {
            let peers = BTreeMap::from([(a, of_a)]);
            assert_eq!(others_can_serve(&role, &peers, last), expected, "{of_a:?}");
        }
    }
}
