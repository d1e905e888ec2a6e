//! Decides the rounds of a standby's reader: what it reads, when it gives up on a part of the archive,
//! and where a promotion stops. Pure.
//!
//! [`decide`] goes through a round from its start, as far as the observations reach, and returns the
//! step that would yield the next one. Its caller carries that out and asks again.

#[cfg(test)]
mod tests;

use std::time::Duration;

use flower_api::{
    ClusterId, GroupId, Revision,
    backup::standby::{Cut, PromotionKind},
};
use flower_runtime::env::Mono;

const POLL: Duration = Duration::from_secs(1);
/// The pause between rounds in a promotion, or while another group is behind.
const FAST_POLL: Duration = Duration::from_millis(200);
/// The longest pause between failed downloads of a snapshot.
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// How often it looks for a new timeline, and for promotions that it has not made.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(20);
/// How long a part of the archive may be unreadable before that is an error, and a forced
/// promotion does without it. Replicated buckets deliver objects out of order.
const GRACE: Duration = Duration::from_secs(15);
const SOURCE_IS_OPEN: &str = "waiting for the source to stop accepting writes and archive the last \
    ones. Its backups must work. Force the \
    promotion only if it is lost";

/// The timeline and log index of each other group.
pub(super) type Positions = Vec<(u32, u64)>;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Failure {
    /// A part of the archive cannot be read now.
    #[error("{0}")]
    Unreadable(String),
    /// Another standby has precedence.
    #[error("{0}")]
    Rival(String),
    #[error("{0}")]
    Other(String),
}

/// The end of a replay.
#[derive(Clone)]
pub(super) enum Replay {
    /// It has everything that the head covers.
    Complete,
    /// The next entry has to wait, with the other groups' positions if all have responded.
    Held(String, Option<Positions>),
}

/// The result of asking the other groups.
#[derive(Clone)]
pub(super) enum Comparison {
    InOrder(Positions),
    /// One has not responded, or is still advancing.
    Unsettled(String),
    /// At this revision, the replica took a step of a move whose cause another group lacks.
    Ahead {
        partition: String,
        revision: Revision,
        positions: Positions,
    },
}

#[derive(Clone)]
pub(super) struct ReplicaState {
    pub source: ClusterId,
    pub timeline: u32,
    pub index: u64,
    /// The promotion after which the source has accepted no write.
    pub closed_for: Option<u64>,
}

/// The circumstances in which a round has begun.
pub(super) struct Start {
    pub at: Mono,
    pub group: GroupId,
    pub promotion: Option<PromotionKind>,
    /// Whether the store or the source is another than in the last round.
    pub is_redirected: bool,
    pub replica: Option<ReplicaState>,
}

/// The present, and the result of each [`Step`] that the round has taken.
#[derive(Default)]
pub(super) struct Observed {
    pub now: Mono,
    pub replica: Option<ReplicaState>,
    pub source: Option<Result<ClusterId, Failure>>,
    pub loaded: Option<Result<(), Failure>>,
    pub goal_forgotten: Option<()>,
    pub replay: Option<Result<Replay, Failure>>,
    pub newer_timeline: Option<Result<Option<u32>, Failure>>,
    pub skipped: Option<Result<bool, Failure>>,
    pub withdrawn: Option<Result<(), Failure>>,
    pub claim: Option<Result<Option<u64>, Failure>>,
    pub comparison: Option<Result<Comparison, Failure>>,
    pub rewound: Option<Result<(), Failure>>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    FindSource,
    /// Replaces the replica with the newest snapshot of this cluster.
    Load(ClusterId),
    /// Makes the next replay read the head again.
    ForgetGoal,
    Replay,
    FindNewerTimeline,
    /// Loads a snapshot that is ahead of the replica, if there is one.
    SkipAhead,
    /// Cancels this standby's promotion in the archive.
    Withdraw,
    /// Finds the id of this standby's promotion. Group 0 writes it, and the others read it.
    Claim,
    /// Asks the other groups for their positions.
    Survey,
    /// Also compares all partitions with them. They must still be at these positions.
    Compare(Option<Positions>),
    /// Loads a snapshot from before this revision.
    Rewind(Revision),
    Finish(Report),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Following,
    Waiting(String),
    /// It can be promoted at this cut, with the reason if that precedes the end of the archive.
    Stopped(Cut, Option<String>),
    Failed(Failure),
}

/// The end of a round.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Report {
    pub outcome: Outcome,
    pub warnings: Vec<String>,
    pub has_caught_up: bool,
    /// The time until the next round.
    pub pause: Duration,
}

/// What one round leaves for the next.
#[derive(Clone, Default)]
pub(super) struct Memory {
    attempt: Attempt,
    /// The log index at which rounds have been failing, and since when.
    stalled: Option<(u64, Mono)>,
    backoff: Duration,
    timelines_at: Mono,
    snapshots_at: Mono,
    promotions_at: Mono,
}

/// This group's part in one promotion.
#[derive(Clone, Default)]
struct Attempt {
    /// `None` while it only follows.
    kind: Option<PromotionKind>,
    began: Mono,
    /// The id of the promotion, once it is in the archive.
    id: Option<u64>,
    /// Why a forced promotion has gone on without that.
    unrecorded: Option<String>,
    /// Whether a forced promotion has read all that it will.
    is_final: bool,
    /// Why that is not the whole archive.
    incomplete: Option<String>,
    /// Whether it has gone back to an earlier snapshot, and so must not skip ahead.
    is_rewound: bool,
    /// The positions at which the replica has been ahead of another group, and since when.
    ahead: Option<(Positions, Mono)>,
}

impl Memory {
    pub fn is_stalled(&self) -> bool {
        self.stalled.is_some()
    }

    /// Whether a forced promotion has gone on without telling the source.
    pub fn is_unrecorded(&self) -> bool {
        self.attempt.unrecorded.is_some()
    }

    /// Whether a forced promotion has done without the end of the archive.
    pub fn is_incomplete(&self) -> bool {
        self.attempt.incomplete.is_some()
    }
}

/// The next step of a round that began with `memory`, and the memory if the round ends here.
pub(super) fn decide(memory: &Memory, start: &Start, seen: &Observed) -> (Step, Memory) {
    let mut round = Round {
        memory: memory.clone(),
        start,
        seen,
        has_caught_up: false,
    };
    let step = match round.outcome() {
        Ok(outcome) => Step::Finish(round.finish(outcome)),
        Err(Stop::Failed(failure)) => Step::Finish(round.finish(Outcome::Failed(failure))),
        Err(Stop::Needs(step)) => step,
    };
    (step, round.memory)
}

enum Stop {
    Needs(Step),
    Failed(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// The result of `step`, once it has been taken.
fn after<T: Clone>(step: Step, result: &Option<T>) -> Result<T, Stop> {
    result.clone().ok_or(Stop::Needs(step))
}

/// Sets a failure aside, so that the round can go on.
fn caught<T>(result: Result<T, Stop>) -> Result<Result<T, Failure>, Stop> {
    match result {
        Err(Stop::Failed(failure)) => Ok(Err(failure)),
        other => other.map(Ok),
    }
}

fn index_of(replica: Option<&ReplicaState>) -> u64 {
    replica.map_or(0, |replica| replica.index)
}

/// Deadlines are compared with the round's start, so that every pass takes the same path.
struct Round<'a> {
    memory: Memory,
    start: &'a Start,
    seen: &'a Observed,
    has_caught_up: bool,
}

impl Round<'_> {
    fn outcome(&mut self) -> Result<Outcome, Stop> {
        let start = self.start;
        if start.is_redirected || start.replica.is_none() {
            self.choose_source()?;
        }
        // The start and the end of a promotion both need a fresh look at the archive.
        if self.memory.attempt.kind != start.promotion {
            after(Step::ForgetGoal, &self.seen.goal_forgotten)?;
            let attempt = Attempt {
                kind: start.promotion,
                began: self.seen.now,
                ..Attempt::default()
            };
            self.memory = Memory {
                attempt,
                stalled: self.memory.stalled,
                ..Memory::default()
            };
        }
        match start.promotion {
            None => self.follow(),
            Some(PromotionKind::Planned) => self.promote(),
            Some(PromotionKind::Forced) => self.force(),
        }
    }

    /// Keeps the replica if the store is another copy of its archive, or cannot be listed.
    fn choose_source(&mut self) -> Result<(), Stop> {
        let found = after(Step::FindSource, &self.seen.source)?;
        if let Some(replica) = &self.start.replica
            && found.iter().all(|source| *source == replica.source)
        {
            return Ok(());
        }
        self.memory.attempt = Attempt::default();
        Ok(after(Step::Load(found?), &self.seen.loaded)??)
    }

    /// Whether rounds have failed for long at the index where this one began.
    fn is_overdue(&self) -> bool {
        let index = index_of(self.start.replica.as_ref());
        let stalled = self.memory.stalled;
        stalled.is_some_and(|(at, since)| at == index && self.start.at - since >= GRACE)
    }

    /// Replays the log. Starts again from a snapshot after a gap, and in a new timeline.
    fn advance(&mut self) -> Result<Replay, Stop> {
        let replay = caught(self.replay())?;
        if matches!(replay, Err(Failure::Unreadable(_)))
            && !self.memory.attempt.is_rewound
            && self.is_overdue()
            && self.start.at >= self.memory.snapshots_at
        {
            self.memory.snapshots_at = self.seen.now + GRACE;
            if after(Step::SkipAhead, &self.seen.skipped)?? {
                let why = "continuing from a newer snapshot";
                return Ok(Replay::Held(why.into(), None));
            }
        }
        self.has_caught_up = matches!(replay, Ok(Replay::Complete));
        Ok(replay?)
    }

    fn replay(&mut self) -> Result<Replay, Stop> {
        let replay = after(Step::Replay, &self.seen.replay)??;
        if matches!(replay, Replay::Complete)
            && !self.memory.attempt.is_rewound
            && self.start.at >= self.memory.timelines_at
        {
            if let Some(newest) = after(Step::FindNewerTimeline, &self.seen.newer_timeline)?? {
                let why = format!(
                    "the source was recovered, and its timeline {newest} has no complete snapshot yet"
                );
                return Err(Failure::Unreadable(why).into());
            }
            self.memory.timelines_at = self.seen.now + CHECK_INTERVAL;
        }
        Ok(replay)
    }

    /// Group 0 also lets the source accept writes again after a cancelled promotion.
    fn follow(&mut self) -> Result<Outcome, Stop> {
        let replay = caught(self.advance())?;
        if self.start.group == GroupId(0)
            && self.seen.replica.is_some()
            && self.start.at >= self.memory.promotions_at
        {
            after(Step::Withdraw, &self.seen.withdrawn)??;
            self.memory.promotions_at = self.seen.now + CHECK_INTERVAL;
        }
        Ok(match replay? {
            Replay::Complete => Outcome::Following,
            Replay::Held(why, _) => Outcome::Waiting(why),
        })
    }

    /// Stops at the entry after which the source has accepted no write.
    fn promote(&mut self) -> Result<Outcome, Stop> {
        let claim = after(Step::Claim, &self.seen.claim)?;
        if let Ok(id) = claim {
            self.memory.attempt.id = id;
        }
        let id = self.memory.attempt.id;
        let replica = self.seen.replica.as_ref();
        let is_closed = id.is_some() && replica.is_some_and(|replica| replica.closed_for == id);
        let mut replay = Replay::Complete;
        if !is_closed || self.seen.replay.is_some() {
            replay = self.advance()?;
        }
        claim?;
        match replay {
            _ if is_closed => self.stop(Step::Survey, id, None),
            Replay::Held(why, _) => Ok(Outcome::Waiting(why)),
            Replay::Complete => Ok(Outcome::Waiting(SOURCE_IS_OPEN.into())),
        }
    }

    /// Stops at the end of the archive as it is now, or before a move that is incomplete there.
    fn force(&mut self) -> Result<Outcome, Stop> {
        let recorded = caught(self.record())?;
        let mut held = None;
        if !self.memory.attempt.is_final {
            match caught(self.advance())? {
                Ok(Replay::Complete) => {}
                Ok(Replay::Held(why, None)) => return Ok(Outcome::Waiting(why)),
                Ok(Replay::Held(why, Some(positions))) => held = Some((why, positions)),
                Err(Failure::Unreadable(why))
                    if self.is_overdue() && self.seen.replica.is_some() =>
                {
                    let why = format!("group {} may lack archived writes: {why}", self.start.group);
                    self.memory.attempt.incomplete = Some(why);
                }
                Err(failure) => return Err(failure.into()),
            }
            self.memory.attempt.is_final = held.is_none();
        }
        recorded?;
        let (why, positions) = held.unzip();
        self.stop(Step::Compare(positions), None, why)
    }

    /// A forced promotion tries for a while to tell the source.
    fn record(&mut self) -> Result<(), Stop> {
        let attempt = &mut self.memory.attempt;
        if self.start.group != GroupId(0) || attempt.id.is_some() || attempt.unrecorded.is_some() {
            return Ok(());
        }
        match after(Step::Claim, &self.seen.claim)? {
            Err(Failure::Unreadable(why)) if self.start.at - attempt.began >= GRACE => {
                attempt.unrecorded = Some(format!(
                    "the source may still accept writes, so make sure that it does not return: {why}"
                ));
            }
            claim => attempt.id = claim?,
        }
        Ok(())
    }

    /// Offers a cut if `question` finds the groups in order.
    fn stop(
        &mut self,
        question: Step,
        promotion: Option<u64>,
        held: Option<String>,
    ) -> Result<Outcome, Stop> {
        match after(question, &self.seen.comparison)?? {
            Comparison::Unsettled(why) => Ok(Outcome::Waiting(why)),
            Comparison::Ahead {
                partition,
                revision,
                positions,
            } => self.rewind(&partition, revision, positions),
            Comparison::InOrder(mut positions) => {
                let empty = || Failure::Other("no snapshot is loaded".into());
                let own = self.seen.replica.as_ref().ok_or_else(empty)?;
                positions.insert(self.start.group.0 as usize, (own.timeline, own.index));
                Ok(Outcome::Stopped(
                    Cut {
                        promotion,
                        positions,
                    },
                    held,
                ))
            }
        }
    }

    /// Only a snapshot can have brought the replica ahead of the other groups. It goes back to an
    /// earlier one once they have stood still for a while.
    fn rewind(
        &mut self,
        partition: &str,
        revision: Revision,
        positions: Positions,
    ) -> Result<Outcome, Stop> {
        let why = format!(
            "partition '{partition}' has changed groups, but the other group's archive ends before that"
        );
        let attempt = &mut self.memory.attempt;
        attempt.ahead.take_if(|(known, _)| *known != positions);
        let since = attempt.ahead.get_or_insert((positions, self.seen.now)).1;
        if self.start.at - since >= GRACE {
            self.has_caught_up = false;
            after(Step::Rewind(revision), &self.seen.rewound)?.map_err(|cause| {
                Failure::Other(format!(
                    "{why}, and no earlier snapshot can be loaded: {cause}"
                ))
            })?;
            attempt.is_rewound = true;
            attempt.is_final = false;
            attempt.incomplete = None;
        }
        Ok(Outcome::Waiting(why))
    }

    fn finish(&mut self, outcome: Outcome) -> Report {
        let memory = &mut self.memory;
        let now = self.seen.now;
        let index = index_of(self.seen.replica.as_ref());
        let stalled = memory.stalled.filter(|(at, _)| *at == index);
        let since = stalled.map_or(now, |(_, since)| since);
        memory.stalled = matches!(outcome, Outcome::Failed(_)).then_some((index, since));
        memory.backoff = match self.seen.replica {
            Some(_) => POLL,
            None => MAX_BACKOFF.min(2 * memory.backoff.max(POLL)),
        };
        let warnings = [&memory.attempt.unrecorded, &memory.attempt.incomplete];
        Report {
            pause: match outcome {
                Outcome::Following | Outcome::Failed(_) => memory.backoff,
                Outcome::Waiting(_) | Outcome::Stopped(..) => FAST_POLL,
            },
            outcome: match outcome {
                Outcome::Failed(Failure::Unreadable(why)) if now - since < GRACE => {
                    Outcome::Waiting(why)
                }
                other => other,
            },
            warnings: warnings.into_iter().flatten().cloned().collect(),
            has_caught_up: self.has_caught_up,
        }
    }
}
