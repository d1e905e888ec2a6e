//! Keeps a leader from outrunning its group.
//!
//! An entry is committed once a majority has logged it, but a new leader must apply its whole log
//! before it takes a write. So the leader asks its followers how far they have applied, and slows
//! its writes while a majority is behind. A slow minority slows nobody; if such a member is
//! elected, it hands over to one that is current.
//!
//! This only delays proposals and transfers leadership, so it cannot affect safety.

mod progress;
mod rule;
mod survey;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use flower_api::MemberId;
use flower_runtime::env::{Fatal, Mono};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::{
    progress::{History, Position, Progress},
    rule::{Pace, Voters},
};
use super::{local::LocalRaft, members::membership::Members};
use crate::{leadership::Leadership, status::is_alone};

/// How often a leader looks at its followers. The tick coincides with the node's others.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same while a majority lags, or the leader cannot write yet.
const SHORT_INTERVAL: Duration = Duration::from_millis(200);
/// How long a new leader applies its backlog before it looks for a successor.
const TAKEOVER_LIMIT: Duration = Duration::from_millis(400);
/// Batches may make up for this much lost time, because timers are coarser than short pauses.
const BURST: Duration = Duration::from_millis(20);

/// The last batch that passed under a limit.
#[derive(Clone, Copy, Default)]
struct Passed {
    at: Mono,
    bytes: u64,
}

/// Holds the leader's batches back while its group is behind.
pub struct Pacer {
    local: Arc<LocalRaft>,
    pace: watch::Sender<Option<Pace>>,
    passed: Mutex<Passed>,
}

impl Pacer {
    pub(crate) fn new(local: &Arc<LocalRaft>) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            pace: watch::Sender::new(None),
            passed: Mutex::default(),
        })
    }

    /// Waits until a batch of this size may be proposed. Returns the wait, if there is a limit.
    pub async fn admit(&self, bytes: u64) -> Option<Duration> {
        (*self.pace.borrow())?;
        let env = &self.local.env;
        let begun = env.clock.mono();
        let previous = *self.passed.lock();
        let mut changes = self.pace.subscribe();
        let due = loop {
            let pace = *changes.borrow_and_update();
            let due = previous.at + pace.map_or(Duration::ZERO, |pace| pace.pause(previous.bytes));
            if due <= env.clock.mono() || env.until(due, changes.changed()).await.is_none() {
                break due;
            }
        };
        let now = env.clock.mono();
        let at = due.max(Mono(now.0.saturating_sub(BURST)));
        *self.passed.lock() = Passed { at, bytes };
        Some(now - begun)
    }

    /// Sets the limit in each term that this node leads, until it stops.
    pub(crate) async fn run(
        self: Arc<Self>,
        members: Arc<Members>,
        leadership: watch::Receiver<Option<Leadership>>,
    ) -> Result<(), Fatal> {
        let local = &self.local;
        let mut changes = local.group_changes.subscribe();
        let led_term = || local.elected().filter(|_| !is_alone(&local.metrics()));
        loop {
            let term = led_term();
            let term_ends =
                async { while changes.changed().await.is_ok() && led_term() == term {} };
            let lead = async {
                self.take_over(&members, &leadership).await;
                self.follow_group().await;
            };
            let is_stopping = tokio::select! {
                biased;
                () = local.env.tasks.stopping() => true,
                () = term_ends => false,
                () = lead, if term.is_some() => false,
            };
            self.pace.send_replace(None);
            if is_stopping {
                return Ok(());
            }
        }
    }

    /// Waits until this leader has applied its backlog, or has found a voter that has none.
    async fn take_over(&self, members: &Members, leadership: &watch::Receiver<Option<Leadership>>) {
        let local = &self.local;
        local.env.sleep(TAKEOVER_LIMIT).await;
        while leadership.borrow().is_none() {
            let own = local.view().applied();
            // The previous leader has failed, or had a reason to hand over.
            let is_candidate = |id| own.is_none_or(|own| own.leader != id);
            let answers = survey::ask(local, is_candidate).await;
            let last = local.metrics().last_log_index;
            let current = answers.iter().find(|(_, applied)| Some(**applied) >= last);
            if let Some((id, _)) = current.filter(|_| leadership.borrow().is_none()) {
                let to = MemberId(*id);
                info!(%to, "this leader is behind in applying its log; handing over");
                if let Err(problem) = members.hand_over_to(to).await {
                    warn!(%to, %problem, "cannot hand over");
                }
                return;
            }
            local.env.tick(SHORT_INTERVAL).await;
        }
    }

    /// Never returns. Followers that have applied everything are not asked, so an idle group
    /// exchanges nothing.
    async fn follow_group(&self) {
        let local = &self.local;
        let mut history = History::default();
        let mut followers = BTreeMap::<u64, Progress>::new();
        loop {
            let now = local.env.clock.mono();
            let index = local.view().applied().map_or(0, |at| at.index);
            history.record(Position {
                at: now,
                index,
                bytes: local.state.applied_bytes(),
            });
            let known = followers.iter().map(|(id, known)| (*id, known.applied()));
            let current: BTreeMap<_, _> = known.filter(|(_, applied)| *applied >= index).collect();
            let answers = survey::ask(local, |id| !current.contains_key(&id)).await;
            for (id, applied) in answers.into_iter().chain(current) {
                let progress = followers.entry(id).or_insert_with(|| Progress::new(now));
                progress.record(now, applied, &history);
            }
            followers.retain(|_, progress| now - progress.heard_at() < survey::ABSENT);
            let sets = self.voters(&followers, &history);
            let is_limited = self.update(now, &sets);
            let is_close = is_limited || rule::majority_lag(&sets) >= rule::CURRENT;
            let interval = if is_close { SHORT_INTERVAL } else { INTERVAL };
            local.env.tick(interval).await;
        }
    }

    fn voters(&self, followers: &BTreeMap<u64, Progress>, history: &History) -> Vec<Voters> {
        let members = self.local.metrics().membership_config;
        let backlog = |id: &u64| followers.get(id)?.backlog(history);
        let sets = members.get_joint_config().iter().map(|set| Voters {
            size: set.len(),
            backlogs: set.iter().filter_map(backlog).collect(),
        });
        sets.collect()
    }

    /// Returns whether there is a limit now.
    fn update(&self, now: Mono, sets: &[Voters]) -> bool {
        let previous = *self.pace.borrow();
        let pace = rule::decide(previous, now, sets);
        match (previous, pace) {
            (None, None) => return false,
            (None, Some(_)) => info!("a majority is behind in applying; slowing writes"),
            (Some(_), None) => info!("writes are no longer slowed"),
            (Some(_), Some(_)) => {}
        }
        self.pace.send_replace(pace);
        pace.is_some()
    }
}
