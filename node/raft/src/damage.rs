//! What a member does once its state file is known to be damaged.
//!
//! It keeps voting and applying the log, so damage costs no quorum. While another member can serve
//! in its place, it takes no calls and gives up leadership. It also asks the other voters to scrub
//! their files, which the operator waits for before it replaces this one.

mod mode;
pub(crate) mod scrub;

use std::{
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
use flower_runtime::env::{Fatal, Mono};
use flower_store::sabotage::{Fix, is_reverted};
use futures::future::join_all;
use parking_lot::Mutex;

use self::mode::{MemberRole, Mode, Peers};
use super::{
    local::LocalRaft,
    members::{membership::Members, plan::REACHABLE},
};
use crate::{
    status::is_alone,
    wire::{Health, PeerRequest, PeerResponse},
};
use scrub::Scrubs;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The check interval of a new leader without a successor. It is short because writes are waiting.
const SUCCESSOR_INTERVAL: Duration = Duration::from_millis(50);

/// The state file's integrity, as this member knows it.
#[derive(Default)]
pub(crate) struct IntegrityState {
    pub(crate) scrubs: Arc<Scrubs>,
    withdrawn: AtomicBool,
    refuses_writes: AtomicBool,
    peers: Mutex<Peers>,
    sample: Mutex<Option<ChecksumSample>>,
}

impl IntegrityState {
    /// The response to a member that found its damage at `since`.
    pub(crate) fn health(&self, is_damaged: bool, since: Mono) -> Health {
        match is_damaged {
            true => Health::Damaged {
                serving: !self.withdrawn.load(Relaxed),
            },
            false => Health::Sound {
                scrubbed: self.scrubs.require(since),
            },
        }
    }

    fn set_mode(&self, mode: Mode) {
        (self.refuses_writes).store(mode < Mode::ReadWrite, Relaxed);
        self.withdrawn.store(mode < Mode::ReadOnly, Relaxed);
    }
}

/// The state that the monitor keeps between checks of a damaged member.
#[derive(Default)]
struct Containment {
    mode: Option<Mode>,
    /// The last term in which the member led, and the time of the first check in that term.
    elected: Option<(u64, Mono)>,
}

/// Detects damage to the state file, and contains it.
pub struct DamageMonitor {
    local: Arc<LocalRaft>,
    members: Arc<Members>,
    integrity: Arc<IntegrityState>,
}

impl DamageMonitor {
    pub(crate) fn new(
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
    pub fn is_withdrawn(&self) -> bool {
        self.integrity.withdrawn.load(Relaxed)
    }

    /// Whether this member runs no writes, because they could spread its damage to a sound one.
    pub fn refuses_writes(&self) -> bool {
        self.integrity.refuses_writes.load(Relaxed)
    }

    /// Starts a scrub of the state file, or restarts the current one.
    pub fn request_scrub(&self) {
        self.integrity.scrubs.require(self.local.env.clock.mono());
    }

    /// The state file's integrity, for the node's report.
    pub fn integrity(&self) -> Integrity {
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

    fn role(&self, elected: &mut Option<(u64, Mono)>) -> MemberRole {
        let (metrics, me) = (self.local.metrics(), self.local.me.member);
        let voters: Vec<_> = metrics.membership_config.voter_ids().collect();
        match (metrics.current_leader.map(MemberId), self.local.elected()) {
            _ if is_alone(&metrics) => MemberRole::OnlyVoter,
            (Some(leader), _) if leader != me => MemberRole::Follower(leader),
            (Some(_), Some(term)) => {
                let now = self.local.env.clock.mono();
                elected.take_if(|(last, _)| *last != term);
                let (_, since) = *elected.get_or_insert((term, now));
                let mut followers = self.local.followers(&metrics);
                followers.retain(|follower| {
                    voters.contains(&follower.member.0)
                        && follower.matched >= metrics.purged.map(|id| id.index).max(Some(0))
                        && (follower.contact_ms)
                            .is_some_and(|ms| u128::from(ms) < REACHABLE.as_millis())
                });
                followers.sort_by_key(|follower| follower.lag_entries);
                MemberRole::Leader {
                    followers: followers.iter().map(|follower| follower.member).collect(),
                    voters: voters.len(),
                    is_new: now - since < REACHABLE,
                }
            }
            _ => MemberRole::Leaderless,
        }
    }

    /// Asks the other voters for their health, and so for a scrub.
    async fn survey_health(&self, found: Mono) -> Peers {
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

    /// Updates the mode, and returns the role that it is based on.
    fn decide(&self, containment: &mut Containment) -> MemberRole {
        let (role, state) = (self.role(&mut containment.elected), &self.integrity);
        let last = containment.mode;
        let mode = match self.local.view().has_checksums() {
            true => role.mode(&state.peers.lock(), last.unwrap_or(Mode::Withdrawn)),
            // Nothing tells its wrong rows from the right ones.
            false => Mode::Withdrawn,
        };
        containment.mode = Some(mode);
        state.set_mode(mode);
        (self.local.env.tasks).set_last_resort(mode != Mode::Withdrawn);
        match mode {
            _ if last == Some(mode) => {}
            Mode::Withdrawn => warn!("taking no calls, because the state file is damaged"),
            Mode::ReadOnly | Mode::ReadWrite => warn!(
                runs_writes = mode == Mode::ReadWrite,
                "serving from a damaged state file, because no other member can"
            ),
        }
        role
    }

    /// Runs until a snapshot has replaced the damaged file.
    async fn contain_damage(&self) -> Result<(), Fatal> {
        let (env, state) = (&self.local.env, &self.integrity);
        let (found, mut changes) = (env.clock.mono(), self.local.group_changes.subscribe());
        env.tasks.set_damaged(true);
        let containment = &mut Containment::default();
        self.decide(containment);
        self.local.checkpoint().await?;
        // A survey can take seconds if a host is down, so only the periodic check runs one.
        let mut is_survey_due = true;
        while self.local.view().damage().is_some() {
            if is_survey_due {
                let peers = self.survey_health(found).await;
                *state.peers.lock() = peers;
            }
            let role = self.decide(containment);
            let successor = role.successor(&state.peers.lock());
            if let Some(member) = successor
                && let Err(problem) = self.members.hand_over_to(member).await
            {
                warn!(%problem, "cannot hand over to a member with a sound state file");
            }
            is_survey_due = tokio::select! {
                biased;
                () = env.tick(CHECK_INTERVAL) => true,
                Ok(()) = changes.changed() => false,
                () = env.sleep(SUCCESSOR_INTERVAL), if role.awaits_followers() => false,
            };
        }
        info!("a snapshot has replaced the damaged state file");
        env.tasks.set_damaged(false);
        env.tasks.set_last_resort(false);
        state.set_mode(Mode::ReadWrite);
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
