//! Compares this node's wall clock with those of the other voters.
//!
//! Commit timestamps never decrease, so one commit with a fast clock would freeze them. A node that
//! a majority contradicts therefore uses the majority's time, and hands over if it leads.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use flower_api::MemberId;
use flower_runtime::env::{Clock, Env, Fatal, Fut, Mono};
use flower_store::sabotage::{Bug, has_bug};
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{local::LocalRaft, members::membership::Members};
use crate::wire::{PeerRequest, PeerResponse};

/// Clocks agree if they are at most this far apart.
pub const MAX_SKEW_MS: u64 = 5_000;
const COMPARE_EVERY: Duration = Duration::from_secs(15);
/// The least time between comparisons.
const PAUSE: Duration = Duration::from_millis(200);
/// For this long after startup, unresponsive peers are retried immediately.
const STARTING: Duration = Duration::from_secs(10);
/// Stands for no offset, in a group where no majority could contradict this node.
const UNCHECKED: i64 = i64::MIN;

/// The node's own clock, unless that is far from the time of the last comparison.
pub(crate) struct AgreedClock {
    own: Arc<dyn Clock>,
    /// The agreed time minus the monotonic clock, in milliseconds.
    offset_ms: AtomicI64,
    /// The same for the node's own clock at that comparison.
    own_offset_ms: AtomicI64,
    /// Whether the last comparison found the node's own clock wrong. Locked during a comparison, so
    /// that older readings cannot replace newer ones.
    overruled: tokio::sync::Mutex<bool>,
    /// Whether a majority agreed on another time at the last comparison.
    is_outvoted: AtomicBool,
    jumped: Notify,
    skew_ms: Mutex<Option<u64>>,
}

impl AgreedClock {
    pub fn new(env: &Env) -> Arc<Self> {
        Arc::new(Self {
            own: env.clock.clone(),
            offset_ms: AtomicI64::new(UNCHECKED),
            own_offset_ms: AtomicI64::new(UNCHECKED),
            overruled: tokio::sync::Mutex::default(),
            is_outvoted: AtomicBool::new(false),
            jumped: Notify::new(),
            skew_ms: Mutex::default(),
        })
    }

    /// Reads the node's own clock, and starts a comparison if it has jumped since the last one.
    pub fn own_ms(&self) -> u64 {
        let (own_ms, compared) = (self.own.wall_ms(), self.own_offset_ms.load(Relaxed));
        if compared != UNCHECKED && self.offset_of(own_ms).abs_diff(compared) > MAX_SKEW_MS {
            self.jumped.notify_one();
        }
        own_ms
    }

    /// Whether this node hands over if it leads.
    pub(crate) fn is_outvoted(&self) -> bool {
        self.is_outvoted.load(Relaxed)
    }

    fn offset_of(&self, wall_ms: u64) -> i64 {
        wall_ms as i64 - self.own.mono().ms() as i64
    }
}

impl Clock for AgreedClock {
    fn wall_ms(&self) -> u64 {
        let offset_ms = self.offset_ms.load(Relaxed);
        if offset_ms == UNCHECKED || has_bug(Bug::ClockNotCompared) {
            return self.own.wall_ms();
        }
        let own_ms = self.own_ms();
        let agreed_ms = self.own.mono().ms().saturating_add_signed(offset_ms);
        if own_ms.abs_diff(agreed_ms) <= MAX_SKEW_MS {
            return own_ms;
        }
        agreed_ms
    }

    fn mono(&self) -> Mono {
        self.own.mono()
    }

    fn sleep_until(&self, at: Mono) -> Fut<'static, ()> {
        self.own.sleep_until(at)
    }

    fn stepped(&self, from_ms: u64) -> Fut<'static, ()> {
        self.own.stepped(from_ms)
    }
}

/// Keeps the agreed clock up to date.
pub struct ClockMonitor {
    local: Arc<LocalRaft>,
    members: Arc<Members>,
    clock: Arc<AgreedClock>,
}

impl ClockMonitor {
    pub(crate) fn new(
        local: &Arc<LocalRaft>,
        members: &Arc<Members>,
        clock: Arc<AgreedClock>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            members: members.clone(),
            clock,
        })
    }

    /// The clock for commit timestamps, timers and backups.
    pub fn agreed_clock(&self) -> Arc<dyn Clock> {
        self.clock.clone()
    }

    /// Brings the agreed clock and the skew up to date.
    pub async fn refresh(&self) {
        self.compare().await;
    }

    /// The distance within which a majority's clocks, or all that responded, were from this node's
    /// at the last comparison.
    pub fn skew_ms(&self) -> Option<u64> {
        *self.clock.skew_ms.lock()
    }

    /// Compares the clocks now, and returns the verdict.
    async fn compare(&self) -> Comparison {
        let mut was_overruled = self.clock.overruled.lock().await;
        let (clock, metrics) = (&self.clock, self.local.metrics());
        let membership = &metrics.membership_config;
        let voters: Vec<u64> = membership.voter_ids().collect();
        let others = voters.iter().filter(|id| **id != metrics.id);
        let ask = |id: &u64| {
            let (member, peer) = (MemberId(*id), membership.get_node(id).cloned());
            async move {
                let address = peer?.address;
                match self
                    .local
                    .links
                    .survey(member, &address, &PeerRequest::Clock)
                    .await
                {
                    Ok(PeerResponse::Clock(wall_ms)) => Some(clock.offset_of(wall_ms)),
                    _ => None,
                }
            }
        };
        let peers: Vec<i64> = join_all(others.map(ask))
            .await
            .into_iter()
            .flatten()
            .collect();
        let own = clock.offset_of(clock.own.wall_ms());
        let (previous, majority) = (clock.offset_ms.load(Relaxed), voters.len() / 2 + 1);
        let verdict = assess(own, &peers, previous, majority);
        let mut distances: Vec<u64> = peers.iter().map(|peer| peer.abs_diff(own)).collect();
        distances.push(0);
        distances.sort_unstable();
        *clock.skew_ms.lock() = distances.get(majority - 1).or(distances.last()).copied();
        let offset = match verdict {
            _ if voters.len() < 3 => UNCHECKED,
            Comparison::Outvoted(offset) | Comparison::Doubted(offset) => offset,
            Comparison::Agreed | Comparison::Undecided => own,
        };
        clock.offset_ms.store(offset, Relaxed);
        clock.own_offset_ms.store(own, Relaxed);
        let is_outvoted = matches!(verdict, Comparison::Outvoted(_));
        clock.is_outvoted.store(is_outvoted, Relaxed);
        let overruled = offset != UNCHECKED && offset != own;
        if overruled && !*was_overruled {
            let ahead_ms = own - offset;
            error!(
                ahead_ms,
                "this node's clock disagrees with its peers; correct it"
            );
        }
        *was_overruled = overruled;
        verdict
    }

    /// Compares the clocks periodically, when this node's jumps, and when the group changes.
    pub(crate) async fn run(self: Arc<Self>) -> Result<(), Fatal> {
        let (env, clock) = (&self.local.env, &self.clock);
        let mut changes = self.local.group_changes.subscribe();
        let rounds = async {
            loop {
                let verdict = self.compare().await;
                let must_hand_over = clock.is_outvoted() && self.local.elected().is_some();
                if must_hand_over && let Err(problem) = self.members.hand_over().await {
                    warn!(%problem, "cannot hand over to a member with a better clock");
                }
                env.sleep(PAUSE).await;
                let starting = env.clock.mono() - self.local.opened < STARTING;
                if must_hand_over || (verdict == Comparison::Undecided && starting) {
                    continue;
                }
                tokio::select! {
                    biased;
                    () = clock.jumped.notified() => {}
                    Ok(()) = changes.changed() => {}
                    () = env.tick(COMPARE_EVERY) => {}
                }
            }
        };
        tokio::select! {
            biased;
            () = env.tasks.stopping() => Ok(()),
            () = rounds => Ok(()),
        }
    }
}

/// The outcome of a comparison. Clocks are given as offsets from the monotonic clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Comparison {
    /// A majority agrees with this node.
    Agreed,
    /// A majority agrees on this other time.
    Outvoted(i64),
    /// There is no majority, but all peers that responded agree with this earlier time.
    Doubted(i64),
    Undecided,
}

fn assess(own: i64, peers: &[i64], previous: i64, majority: usize) -> Comparison {
    let near = |offset: i64| {
        let agrees = |peer: &&i64| peer.abs_diff(offset) <= MAX_SKEW_MS;
        peers.iter().filter(agrees).count()
    };
    if near(own) + 1 >= majority {
        Comparison::Agreed
    } else if let Some(offset) = peers.iter().find(|peer| near(**peer) >= majority) {
        Comparison::Outvoted(*offset)
    } else if !peers.is_empty()
        && near(previous) == peers.len()
        && own.abs_diff(previous) > MAX_SKEW_MS
    {
        Comparison::Doubted(previous)
    } else {
        Comparison::Undecided
    }
}

#[cfg(test)]
mod tests {
    use super::{Comparison::*, *};

    #[test]
    fn only_peers_that_agree_overrule_a_clock() {
        const FAST: i64 = 7_200_000;
        for (own, peers, previous, majority, expected) in [
            (FAST, &[][..], UNCHECKED, 1, Agreed),
            (0, &[4_000, FAST], 0, 2, Agreed),
            (FAST, &[10, 20], 0, 2, Outvoted(10)),
            (-FAST, &[10, 20], UNCHECKED, 2, Outvoted(10)),
            (FAST, &[0, -FAST], 0, 2, Undecided),
            // One peer is down.
            (FAST, &[10], 0, 2, Doubted(0)),
            (FAST, &[10], UNCHECKED, 2, Undecided),
            (0, &[FAST], 0, 2, Undecided),
            (FAST, &[], 0, 2, Undecided),
            (FAST, &[FAST, 0, 1, 2], 0, 3, Outvoted(0)),
        ] {
            let verdict = assess(own, peers, previous, majority);
            assert_eq!(verdict, expected, "{own} against {peers:?}");
        }
    }
}
