//! Decides whether this member can serve, and gets it out of the way if it cannot.
//!
//! Heartbeats need neither the disk nor the request threads, and show only that the leader's own
//! connections work. So each member measures its progress (`gauges`), compares it with the other
//! voters' (`peers`), and draws one verdict from that (`judge`). The verdict decides readiness,
//! handovers, the release of clients and the status. It cannot affect safety.
//!
//! Both Raft's thread and the request threads run the check, so that each notices the other's stall.

mod gauges;
mod judge;
mod peers;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use flower_api::{
    MemberId,
    limits::READY_LAG_MS,
    report::{
        Lifecycle,
        health::{FaultKind, Health, WithdrawalReason},
    },
};
use flower_runtime::env::{Fatal, Mono, ThreadId};
use flower_store::{Access, Activity, FileName};
use parking_lot::Mutex;

use crate::wire::Trouble;
pub use gauges::Lag;
pub(crate) use judge::Verdict;

use self::{
    gauges::{FileGauge, Pause, Streak},
    judge::{Signs, is_as_slow, is_healthier, judge},
    peers::Answer,
};
use super::{
    clock::AgreedClock, damage::DamageMonitor, local::LocalRaft, members::membership::Members,
    report::Reporter,
};
use crate::{report::ConsensusReport, settings::Timing, status::is_alone};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a member counts the stall for which it handed over, so that leadership does not return.
const MEMORY: Duration = Duration::from_secs(120);
/// How long another member's answer counts.
const ANSWER_LIFETIME: Duration = Duration::from_secs(5);
/// The pause after a failed handover.
const HANDOVER_PAUSE: Duration = Duration::from_secs(4);

/// Checks this member's health.
pub struct HealthMonitor {
    local: Arc<LocalRaft>,
    members: Arc<Members>,
    reporter: Arc<Reporter>,
    damage: Arc<DamageMonitor>,
    clock: Arc<AgreedClock>,
    timing: Timing,
    state: Mutex<State>,
    verdict: ArcSwap<Verdict>,
    has_lost_workers: AtomicBool,
}

#[derive(Default)]
struct State {
    /// The second in which the gauges were last sampled.
    sampled: u64,
    files: Vec<FileGauge>,
    flush: Pause,
    apply: Pause,
    threads: Pause,
    silent: Streak,
    unheard: Streak,
    unreachable: Streak,
    lag: Lag,
    last_contact: Option<Mono>,
    /// The first commit index that a leader with a quorum confirmed since the start.
    first_commit: Option<u64>,
    /// The longest stall for which it has recently handed over, and when that was.
    peak: (u64, Mono),
    answers: BTreeMap<MemberId, (Answer, Mono)>,
    withdrawal: Option<Withdrawal>,
}

#[derive(Clone, Copy)]
struct Withdrawal {
    reason: WithdrawalReason,
    since: Mono,
    until: Mono,
}

impl HealthMonitor {
    pub(crate) fn new(
        members: &Arc<Members>,
        reporter: &Arc<Reporter>,
        damage: &Arc<DamageMonitor>,
        clock: &Arc<AgreedClock>,
        timing: Timing,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: reporter.local.clone(),
            members: members.clone(),
            reporter: reporter.clone(),
            damage: damage.clone(),
            clock: clock.clone(),
            timing,
            state: Mutex::new(State {
                files: FileGauge::all(),
                ..State::default()
            }),
            verdict: ArcSwap::default(),
            has_lost_workers: AtomicBool::new(false),
        })
    }

    /// The last verdict.
    pub fn verdict(&self) -> Arc<Verdict> {
        self.verdict.load_full()
    }

    /// The part of the node's report.
    pub fn report(&self) -> Health {
        let (verdict, now) = (self.verdict(), self.local.env.clock.mono());
        let withdrawal = self.state.lock().withdrawal;
        Health {
            fault: verdict.fault.clone(),
            releases_clients: verdict.releases_clients,
            withdrawn_seconds: withdrawal.map(|withdrawal| (now - withdrawal.since).as_secs()),
            has_wrong_clock: self.clock.is_outvoted(),
        }
    }

    /// The time until which a call with this deadline may wait for its group.
    pub fn limit_wait(&self, deadline: Mono) -> Mono {
        let limit = self.verdict.load().wait_limit;
        limit.map_or(deadline, |limit| {
            deadline.min(self.local.env.clock.mono() + limit)
        })
    }

    /// Whether a quorum has confirmed the leader too recently for the election of another.
    pub fn is_in_contact(&self) -> bool {
        let election = self.timing.election_max + self.timing.election_min;
        let contact = self.local.links.contacts().last();
        contact.is_some_and(|contact| self.local.env.clock.mono() - contact.at < election)
    }

    /// Whether this member may tell a watch that nothing has changed.
    pub fn is_current(&self) -> bool {
        self.verdict.load().lag <= Duration::from_millis(READY_LAG_MS) && self.is_in_contact()
    }

    /// See [`crate::consensus::Consensus::hangs`].
    pub(crate) fn hangs(&self) -> bool {
        let kind = self.verdict().fault.as_ref().map(|fault| fault.kind);
        kind == Some(FaultKind::DiskStalled) && self.leads()
    }

    /// Records that too many workers are stuck. Their threads cannot be killed, so the node exits.
    pub fn note_lost_workers(&self) {
        self.has_lost_workers.store(true, Relaxed);
    }

    /// Begins or renews a withdrawal, which lapses after `time`.
    pub fn withdraw(&self, reason: WithdrawalReason, time: Duration) {
        let (mut state, now) = (self.state.lock(), self.local.env.clock.mono());
        let current = (state.withdrawal).filter(|it| it.reason == reason && now < it.until);
        state.withdrawal = Some(Withdrawal {
            reason,
            since: current.map_or(now, |current| current.since),
            until: now + time,
        });
    }

    fn leads(&self) -> bool {
        self.local.elected().is_some() && !is_alone(&self.local.metrics())
    }

    /// Measures, and returns the new verdict. It does no I/O.
    pub fn check(&self) -> Arc<Verdict> {
        let state = &mut *self.state.lock();
        let (now, last) = (self.local.env.clock.mono(), self.verdict());
        let verdict = Arc::new(judge(&self.measure(state, now, &last)));
        if now - state.peak.1 > MEMORY {
            state.peak.0 = 0;
        }
        if verdict.hands_over && !last.hands_over {
            state.peak = (verdict.stall.max(state.peak.0), now);
        }
        *self.local.links.health.trouble.lock() = Some(verdict.trouble.at_least(state.peak.0));
        let [before, after] = [&last, &verdict].map(|it| it.fault.as_ref().map(|it| &it.detail));
        match &verdict.fault {
            _ if before == after => {}
            Some(fault) => warn!(%fault, "this member is unhealthy"),
            None => info!("this member is healthy again"),
        }
        if verdict.not_ready.is_none() {
            state.withdrawal = None;
        }
        self.verdict.store(verdict.clone());
        verdict
    }

    fn measure(&self, state: &mut State, now: Mono, last: &Verdict) -> Signs {
        let (report, contact) = (self.reporter.summary(), self.local.links.contacts().last());
        let (at, confirmed) = (report.positions, contact.map(|contact| contact.committed));
        state.first_commit = state.first_commit.or(confirmed);
        state.last_contact = state.last_contact.max(contact.map(|contact| contact.at));
        // A follower's own commit index stops at the end of its log, however far ahead the group is.
        let committed = at.committed.max(confirmed.unwrap_or(0));
        // Longer elections than the default's get as much more time.
        let allowance = self.timing.election_max.saturating_sub(CHECK_INTERVAL);
        let silence = (state.last_contact).map_or(0, |at| (now - (at + allowance)).as_secs());
        if std::mem::replace(&mut state.sampled, now.0.as_secs()) != state.sampled {
            state.silent.record(silence > 0);
            self.sample(state, &report);
        }
        (state.answers).retain(|_, (_, at)| now - *at < ANSWER_LIFETIME);
        state.withdrawal.take_if(|it| now >= it.until);
        let leader = report.leader.filter(|_| self.is_in_contact());
        let unreachable_since = leader.and_then(|id| self.local.links.health.unreachable_since(id));
        let voting = (state.answers.values()).filter(|(it, _)| !it.trouble.is_mute);
        let voting = voting.count();
        let best = |by_disk| self.alternatives(state, by_disk).into_values();
        let (best_peer, best_faster_peer) = (
            best(false).reduce(Trouble::least),
            best(true).reduce(Trouble::least),
        );
        Signs {
            lifecycle: report.lifecycle,
            has_replayed: report.recovered,
            is_damaged: self.damage.is_withdrawn(),
            knows_leader: report.leader.is_some(),
            leads: self.leads(),
            backlog: (state.first_commit).map(|first| first.saturating_sub(at.applied)),
            was_caught_up: last.is_caught_up,
            silence: silence.min(state.silent.0 + 1),
            unheard: state.unheard.0,
            lag: state.lag.note(now, committed, at.applied),
            apply_pause: state.apply.samples.0,
            files: state.files.iter().map(|gauge| gauge.signs).collect(),
            threads_pause: state.threads.samples.0,
            has_lost_workers: self.has_lost_workers.load(Relaxed),
            leader_unreachable: unreachable_since.map(|since| (now - since).as_secs()),
            unreachable: state.unreachable.0,
            withdrawal: (state.withdrawal).map(|it| (it.reason, (now - it.since).as_secs())),
            best_peer,
            best_faster_peer,
            others_can_elect: voting > 0
                && voting > self.local.metrics().membership_config.voter_ids().count() / 2,
        }
    }

    /// The voters that have answered. `by_disk` leaves out those whose disks are as slow as this one's.
    fn alternatives(&self, state: &State, by_disk: bool) -> BTreeMap<MemberId, Trouble> {
        let oldest = state.files.iter().map(|gauge| gauge.oldest.0).max();
        let own = (self.local.log.flush_time()).max(Duration::from_secs(oldest.unwrap_or(0)));
        let answers = state.answers.iter().map(|(id, (answer, _))| (*id, answer));
        let faster = answers.filter(|(_, it)| !(by_disk && is_as_slow(it.flush_time, own)));
        faster.map(|(id, it)| (id, it.trouble)).collect()
    }

    fn sample(&self, state: &mut State, report: &ConsensusReport) {
        let (env, at) = (&self.local.env, report.positions);
        state.flush.record(self.local.log.awaited().map(u128::from));
        let waiting = (at.applied < at.committed.min(at.last_log)).then_some(at.applied);
        state.apply.record(waiting.map(u128::from));
        // Busy threads keep finishing tasks, and idle ones run a timer every second.
        let progress = env.tasks.request_progress();
        state.threads.record(progress.map(|busy| busy.as_nanos()));
        let is_waiting = state.last_contact.is_none() && report.lifecycle == Lifecycle::Member;
        (state.unheard).record(is_waiting && !is_alone(&self.local.metrics()));
        (state.unreachable).record(peers::is_unreachable(&self.local));
        for gauge in &mut state.files {
            let (file, access) = (gauge.signs.file, gauge.signs.access);
            let sample = env.disk.pending_io().map(|io| io.sample(file, access));
            // A flush can also consist of many operations.
            let is_flush = (file, access) == (FileName::Log, Access::Write);
            gauge.oldest.record(sample == Some(Activity::Stalled));
            let activity = match is_flush && state.flush.samples.0 > 0 {
                true => Activity::Stalled,
                false => sample.unwrap_or(Activity::Idle),
            };
            let writer = match file {
                FileName::State => ThreadId::State,
                _ => ThreadId::Log,
            };
            // A writer that could run lacks a CPU, and does not wait for the disk.
            let is_starved = activity != Activity::Idle
                && access == Access::Write
                && env.lanes.is_runnable(writer);
            gauge.record(if is_starved { Activity::Idle } else { activity });
        }
    }

    /// Runs on Raft's thread until the node stops.
    pub(crate) async fn run(self: Arc<Self>) -> Result<(), Fatal> {
        let env = &self.local.env;
        let checks = async {
            loop {
                self.check();
                env.tick(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = env.tasks.stopping() => Ok(()),
            never = checks => never,
            () = peers::probe_leader(&self.local) => Ok(()),
            () = self.compare() => Ok(()),
            fatal = self.act() => Err(fatal),
        }
    }

    /// Asks the other voters while this member has a stall. Never returns.
    async fn compare(&self) {
        loop {
            self.local.env.tick(CHECK_INTERVAL).await;
            if self.verdict().asks_peers {
                let answers = peers::ask_voters(&self.local).await;
                let now = self.local.env.clock.mono();
                let dated = answers.into_iter().map(|(id, it)| (id, (it, now)));
                self.state.lock().answers.extend(dated);
            }
        }
    }

    /// Hands over when the verdict says so. Returns when the process must exit.
    async fn act(&self) -> Fatal {
        loop {
            self.local.env.tick(CHECK_INTERVAL).await;
            let verdict = self.verdict();
            if let Some(why) = verdict.exit {
                // If it fails, the exit causes an election.
                let _ = self.members.resign(|_| true).await;
                return Fatal::new(why);
            }
            let Some(fault) = verdict.fault.as_ref().filter(|_| verdict.hands_over) else {
                continue;
            };
            let by_disk = fault.kind == FaultKind::DiskStalled;
            let mut healthier = self.alternatives(&self.state.lock(), by_disk);
            healthier.retain(|_, trouble| is_healthier(trouble.leading, verdict.stall));
            warn!(%fault, "giving up leadership");
            let handover = self.members.resign(|id| healthier.contains_key(&id));
            if handover.await.is_err() {
                warn!("this member has not heard from a successor yet");
                self.local.env.sleep(HANDOVER_PAUSE).await;
            }
        }
    }
}
