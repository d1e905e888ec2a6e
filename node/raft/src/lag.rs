//! Reports which members have fallen behind, how they catch up, and what that costs.

mod cost;
pub(crate) mod refusals;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use flower_api::{
    MemberId,
    limits::MIB,
    report::{
        FollowerLag, SnapshotProgress,
        catch_up::{CatchUpReport, FollowerCatchUp, Method, Rebuild},
    },
};
use flower_runtime::env::{Fatal, Mono};
use flower_store::{StateView, compaction};
use parking_lot::Mutex;

use self::cost::{Applied, Replay, ReplayCost, Sample};
use super::{
    local::LocalRaft,
    voters::{ASK_LIMIT, VoterPositions},
};
use crate::{
    status::is_alone,
    upkeep::retained::RetainedLog,
    wire::{PeerRequest, PeerResponse, Purpose},
};
use refusals::Refusals;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// A member with a smaller backlog has not fallen behind.
const MIN_BACKLOG_BYTES: u64 = MIB;
/// Nor has one that responds, and lacks only as many entries as can be in flight.
const IN_FLIGHT_ENTRIES: u64 = 8;
/// A member is absent after this time without a response.
const ABSENT_MS: u64 = 2_000;

/// A member that has fallen behind.
struct Straggler {
    member: MemberId,
    method: Method,
    responds: bool,
    /// The first entry that it is not known to have applied.
    next_index: u64,
    entry_bytes: u64,
    backlog_bytes: u64,
    /// The part of the backlog that is not in its log.
    unsent_bytes: u64,
    transfer: Option<SnapshotProgress>,
}

/// The source of the catch-up section of the node's report.
pub struct CatchUps {
    local: Arc<LocalRaft>,
    voters: Arc<VoterPositions>,
    retained: Arc<RetainedLog>,
    refusals: Arc<Mutex<Refusals>>,
    /// The members that wait for a requested snapshot.
    requested: Mutex<BTreeSet<MemberId>>,
    /// The stragglers of the last sample, and the last entry that each is known to have applied.
    applied: Mutex<BTreeMap<MemberId, Option<u64>>>,
    replays: Mutex<BTreeMap<MemberId, Replay>>,
    replay_cost: Mutex<ReplayCost>,
}

impl CatchUps {
    pub(crate) fn new(
        local: &Arc<LocalRaft>,
        voters: &Arc<VoterPositions>,
        retained: &Arc<RetainedLog>,
        refusals: &Arc<Mutex<Refusals>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            voters: voters.clone(),
            retained: retained.clone(),
            refusals: refusals.clone(),
            requested: Mutex::default(),
            applied: Mutex::default(),
            replays: Mutex::default(),
            replay_cost: Mutex::default(),
        })
    }

    pub(crate) fn note_request(&self, member: MemberId) {
        self.requested.lock().insert(member);
    }

    /// Measures the progress of replays until the node stops.
    pub(crate) async fn run(self: Arc<Self>) -> Result<(), Fatal> {
        let env = &self.local.env;
        loop {
            let next = async {
                env.tick(SAMPLE_INTERVAL).await;
                if self.local.elected().is_some() {
                    self.voters.refresh().await;
                    self.ask_stragglers().await;
                }
            };
            tokio::select! {
                biased;
                () = env.tasks.stopping() => return Ok(()),
                () = next => self.sample(),
            }
        }
    }

    /// A member receives entries faster than it applies them, and only it knows how far it is.
    async fn ask_stragglers(&self) {
        let members = self.local.metrics().membership_config;
        let stragglers = Vec::from_iter(self.applied.lock().keys().copied());
        for member in stragglers {
            let Some(peer) = members.get_node(&member.0) else {
                continue;
            };
            let links = &self.local.links;
            let response = links.call(
                member,
                &peer.address,
                Purpose::ReadIndex,
                PeerRequest::Applied,
                ASK_LIMIT,
            );
            let applied = match response.await {
                Ok(PeerResponse::Applied(index)) => index,
                _ => None,
            };
            self.applied.lock().insert(member, applied);
        }
    }

    fn sample(&self) {
        let now = self.local.env.clock.mono();
        self.replay_cost.lock().record_log(Applied {
            at: now,
            bytes: self.local.state.applied_bytes(),
            records: self.local.state.applied_writes(),
        });
        let mut stragglers = self.stragglers();
        let mut applied = self.applied.lock();
        let members = stragglers.iter().map(|straggler| straggler.member);
        *applied = members
            .map(|member| (member, applied.get(&member).copied().flatten()))
            .collect();
        drop(applied);
        self.requested.lock().retain(|member| {
            (stragglers.iter())
                .any(|other| other.member == *member && other.method != Method::Replay)
        });
        stragglers.retain(|straggler| straggler.responds && straggler.method == Method::Replay);
        self.measure_replays(now, &stragglers);
        let mut replays = self.replays.lock();
        replays.retain(|member, _| stragglers.iter().any(|other| other.member == *member));
        for straggler in stragglers {
            let sample = Sample {
                at: now,
                next_index: straggler.next_index,
                backlog_bytes: straggler.backlog_bytes,
            };
            let replay = replays.entry(straggler.member).or_default();
            replay.record(sample, straggler.entry_bytes);
        }
    }

    /// A node also measures its own replays, because it may lead when the next member returns.
    fn measure_replays(&self, now: Mono, replaying: &[Straggler]) {
        let known = self.applied.lock().clone();
        let position =
            |straggler: &Straggler| Some((straggler.member, (*known.get(&straggler.member)?)?));
        let mut applied: BTreeMap<_, _> = replaying.iter().filter_map(position).collect();
        let entry_bytes = self.entry_bytes();
        let committed = self
            .local
            .metrics()
            .local_committed
            .map_or(0, |id| id.index);
        let own = self.local.view().applied().map_or(0, |at| at.index);
        let missing = committed.saturating_sub(own);
        if missing > IN_FLIGHT_ENTRIES && missing * entry_bytes >= MIN_BACKLOG_BYTES {
            applied.insert(self.local.me.member, own);
        }
        (self.replay_cost.lock()).record_replays(now, &applied, entry_bytes);
    }

    /// The average size of an entry in the log.
    fn entry_bytes(&self) -> u64 {
        let log = self.local.log.reader();
        let bounds = log.bounds();
        let end = bounds.last.map_or(0, |at| at.index + 1);
        let entries = end - bounds.purged.map_or(0, |at| at.index + 1);
        log.log_bytes() / entries.max(1)
    }

    /// Empty unless this node leads.
    fn stragglers(&self) -> Vec<Straggler> {
        let metrics = self.local.metrics();
        let last = self.local.log.reader().bounds().last;
        let end = last.map_or(0, |at| at.index + 1);
        let entry_bytes = self.entry_bytes();
        let first_kept = self.local.first_kept();
        let describe = |follower: FollowerLag| {
            let member = follower.member;
            let is_voter = metrics
                .membership_config
                .voter_ids()
                .any(|id| id == member.0);
            let next_index = match follower.matched {
                Some(matched) => matched + 1,
                None if is_voter => self.voters.next_index(member)?,
                None => 0,
            };
            let method = if next_index >= first_kept && follower.image.is_none() {
                Method::Replay
            } else if self.requested.lock().contains(&member) {
                Method::RequestedSnapshot
            } else if next_index == 0 && !is_voter {
                Method::InitialSnapshot
            } else {
                Method::Snapshot
            };
            let responds = follower.contact_ms.is_some_and(|ms| ms < ABSENT_MS);
            let unsent_bytes = end.saturating_sub(next_index).saturating_mul(entry_bytes);
            let applied = self.applied.lock().get(&member).copied().flatten();
            let next_index = applied.map_or(next_index, |index| next_index.min(index + 1));
            let missing = end.saturating_sub(next_index);
            let backlog_bytes = missing.saturating_mul(entry_bytes);
            let is_current =
                backlog_bytes < MIN_BACKLOG_BYTES || responds && missing <= IN_FLIGHT_ENTRIES;
            (method != Method::Replay || !is_current).then_some(Straggler {
                member,
                method,
                responds,
                next_index,
                entry_bytes,
                backlog_bytes,
                unsent_bytes,
                transfer: follower.image,
            })
        };
        let followers = self.local.followers(&metrics).into_iter();
        followers.filter_map(describe).collect()
    }

    pub fn report(&self, view: &StateView) -> CatchUpReport {
        let env = &self.local.env;
        let refusal = self.refusals.lock().report(env.clock.mono());
        let stragglers = self.stragglers();
        CatchUpReport {
            retained_log_bytes: self.retained.bytes(),
            snapshot_bytes: view.encoded_bytes(),
            snapshot_file_bytes: compaction::needs_bytes_for(view),
            refusal,
            rebuild: self.rebuild(view),
            followers: stragglers
                .iter()
                .map(|straggler| self.progress(straggler, view))
                .collect(),
        }
    }

    fn snapshot_ms(&self, view: &StateView) -> u64 {
        let outgoing = &self.local.outgoing;
        outgoing
            .speed
            .lock()
            .estimate_ms(outgoing.transfer_of(view))
    }

    /// Only a leader rebuilds members, and a sole voter has none to lose.
    fn rebuild(&self, view: &StateView) -> Option<Rebuild> {
        self.local
            .elected()
            .filter(|_| !is_alone(&self.local.metrics()))?;
        let snapshot_ms = self.snapshot_ms(view);
        let ms = self.replay_cost.lock().rebuild_ms(snapshot_ms);
        let measured = self.local.outgoing.speed.lock().is_measured();
        Some(Rebuild { ms, measured })
    }

    fn progress(&self, straggler: &Straggler, view: &StateView) -> FollowerCatchUp {
        let snapshot_bytes = view.encoded_bytes();
        let outgoing = &self.local.outgoing;
        let sent_bytes = straggler.transfer.map_or(0, |transfer| transfer.sent_bytes);
        let transfer = straggler.transfer.filter(|_| sent_bytes > 0);
        let total_bytes = transfer.map_or(snapshot_bytes, |transfer| transfer.total_bytes);
        let by_snapshot = FollowerCatchUp {
            member: straggler.member,
            method: straggler.method,
            done_bytes: sent_bytes,
            remaining_bytes: total_bytes.saturating_sub(sent_bytes),
            seconds_left: transfer.and_then(|_| outgoing.seconds_left(self.local.env.clock.mono())),
            replay_ms: None,
            snapshot_ms: self.snapshot_ms(view),
        };
        if straggler.method != Method::Replay {
            return by_snapshot;
        }
        let replays = self.replays.lock();
        let unstarted = Replay::default();
        let replay = replays.get(&straggler.member).unwrap_or(&unstarted);
        // The member applies what it has received in any case, so a snapshot saves only the rest.
        let unsent_share = straggler.unsent_bytes as f64 / straggler.backlog_bytes as f64;
        let replay_ms = match replay.estimate_ms(straggler.backlog_bytes, &self.replay_cost.lock())
        {
            None if straggler.unsent_bytes < MIN_BACKLOG_BYTES => Some(0),
            estimate => estimate.map(|ms| (ms as f64 * unsent_share) as u64),
        };
        FollowerCatchUp {
            done_bytes: replay.done_bytes,
            remaining_bytes: straggler.backlog_bytes,
            seconds_left: replay.time_left().map(|left| left.as_secs() + 1),
            replay_ms,
            ..by_snapshot
        }
    }
}
