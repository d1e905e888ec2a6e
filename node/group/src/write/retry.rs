//! When to repeat a call, and what its last error may claim. Pure.

use std::time::Duration;

use flower_api::{
    errors, partitions,
    wire::{Outcome, Problem, code},
};
use flower_runtime::{env::Mono, net::peers::MARGIN};
use flower_store::sabotage::{Fix, is_reverted};

use super::unknown;

/// Looking for a leader costs little, and an election can end at any moment.
const LEADER_PAUSE: Duration = Duration::from_millis(20);
/// Other pauses double from this. The first detour has none.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const MAX_DETOUR_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Why an attempt has failed.
#[derive(Debug)]
pub enum Setback {
    /// It has not reached a leader, or has lost it with this outcome.
    NoLeader(Outcome),
    /// Another node or group may serve the call.
    Detour(Box<Problem>),
    /// The right node has failed the call.
    Refused(Box<Problem>),
}

impl From<Box<Problem>> for Setback {
    fn from(problem: Box<Problem>) -> Self {
        Self::Refused(problem)
    }
}

impl Setback {
    /// The error for the member that has forwarded the call. That member retries it.
    pub fn for_sender(self) -> Box<Problem> {
        match self {
            Self::NoLeader(Outcome::Unknown) => Box::new(unknown()),
            Self::NoLeader(Outcome::NotApplied) => {
                let why = "the request was forwarded to this node, which is no longer the leader";
                Box::new(errors::NOT_LEADER.problem(why).retryable())
            }
            Self::Detour(problem) | Self::Refused(problem) => problem,
        }
    }
}

/// The refusals that a call outlasts. Each level includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Patience {
    /// None, because a client decides that itself.
    None,
    /// Those of an election, a restart or a move.
    Outages,
    /// Those of a quota or of overload.
    Limits,
    /// All that are retryable, such as that of a full disk.
    Full,
}

impl Patience {
    fn outlasts(self, problem: &Problem) -> bool {
        const OUTAGES: [&str; 4] = [
            partitions::code::MOVING,
            code::NO_QUORUM,
            code::NOT_READY,
            code::TIMEOUT,
        ];
        let is_lost = problem.outcome == Outcome::Unknown && problem.status >= 500;
        match problem {
            _ if is_lost || OUTAGES.contains(&&*problem.code) => self >= Self::Outages,
            Problem { status: 429, .. } => problem.retryable && self >= Self::Limits,
            _ => problem.retryable && self == Self::Full,
        }
    }
}

/// The attempts of one query, or of one mutation under one key.
pub struct Retry {
    deadline: Mono,
    patience: Patience,
    pause: Duration,
    writes: bool,
    is_uncertain: bool,
}

impl Retry {
    /// No attempt starts after `deadline`.
    pub fn new(deadline: Mono, patience: Patience, writes: bool) -> Self {
        Self {
            deadline,
            patience,
            pause: Duration::ZERO,
            writes,
            is_uncertain: false,
        }
    }

    /// Moves the deadline forward.
    pub fn end_by(&mut self, deadline: Mono) {
        self.deadline = self.deadline.min(deadline);
    }

    /// Whether an attempt may have committed.
    pub fn is_uncertain(&self) -> bool {
        self.is_uncertain
    }

    /// The pause before the next attempt.
    ///
    /// # Errors
    /// The call's error, if the setback will not pass or the time is up.
    pub fn after(&mut self, setback: Setback, now: Mono) -> Result<Duration, Box<Problem>> {
        let (outcome, pause) = match &setback {
            Setback::NoLeader(outcome) => (*outcome, Some(LEADER_PAUSE)),
            Setback::Detour(problem) => (problem.outcome, Some(self.pause.min(MAX_DETOUR_PAUSE))),
            Setback::Refused(problem) => {
                let pause = self.pause.max(FIRST_PAUSE);
                (
                    problem.outcome,
                    self.patience.outlasts(problem).then_some(pause),
                )
            }
        };
        self.is_uncertain |= self.writes && outcome == Outcome::Unknown;
        let Some(pause) = pause.filter(|pause| now + *pause + MARGIN < self.deadline) else {
            return Err(self.last_error(setback));
        };
        if !matches!(setback, Setback::NoLeader(_)) {
            self.pause = (2 * pause).clamp(FIRST_PAUSE, MAX_PAUSE);
        }
        Ok(pause)
    }

    /// An unknown outcome stays unknown.
    fn last_error(&self, setback: Setback) -> Box<Problem> {
        let is_uncertain = self.is_uncertain && !is_reverted(Fix::OutcomeStaysUnknown);
        let mut problem = match setback {
            Setback::NoLeader(_) if is_uncertain => return Box::new(unknown()),
            Setback::NoLeader(_) => return Box::new(no_quorum()),
            Setback::Detour(problem) | Setback::Refused(problem) => problem,
        };
        let is_definite = [code::KEY_REUSED, code::KEY_EXPIRED].contains(&&*problem.code);
        if !is_uncertain || is_definite || problem.outcome == Outcome::Unknown {
            return problem;
        }
        for claim in ["nothing was applied", "nothing was written"] {
            problem.detail =
                (problem.detail).replace(claim, "an earlier attempt may have been applied");
        }
        Box::new(problem.unknown())
    }
}

pub(super) fn no_quorum() -> Problem {
    errors::NO_QUORUM
        .problem(
            "the group has no leader; nothing was applied. Check that a majority of members are \
             running and can reach each other",
        )
        .retryable()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Mono {
        Mono(Duration::from_millis(ms))
    }

    fn refusal(status: u16, code: &str) -> Setback {
        let problem = Problem::new(status, code, "title", "nothing was applied");
        Setback::Refused(Box::new(problem.retryable()))
    }

    #[test]
    fn no_later_error_says_that_a_write_in_doubt_was_not_applied() {
        for (writes, last, outcome) in [
            (
                true,
                Setback::NoLeader(Outcome::NotApplied),
                Outcome::Unknown,
            ),
            (true, refusal(503, code::NOT_READY), Outcome::Unknown),
            (true, refusal(429, code::OVERLOADED), Outcome::Unknown),
            // A fault that is no reply has no receipt.
            (true, refusal(409, "fault:gone"), Outcome::Unknown),
            (true, refusal(422, code::KEY_REUSED), Outcome::NotApplied),
            (
                false,
                Setback::NoLeader(Outcome::NotApplied),
                Outcome::NotApplied,
            ),
        ] {
            let mut retry = Retry::new(at(1_000), Patience::None, writes);
            let pause = retry.after(Setback::NoLeader(Outcome::Unknown), at(0));
            assert_eq!(pause, Ok(LEADER_PAUSE));
            let error = retry.after(last, at(990)).unwrap_err();
            assert_eq!(error.outcome, outcome, "{error}");
            assert_eq!(
                error.detail.contains("nothing"),
                outcome == Outcome::NotApplied
            );
        }
    }

    #[test]
    fn each_level_of_patience_outlasts_one_more_kind_of_refusal() {
        let refusals = [
            (503, code::NOT_READY),
            (429, code::OVERLOADED),
            (507, code::STORAGE_FULL),
        ];
        let levels = [
            Patience::None,
            Patience::Outages,
            Patience::Limits,
            Patience::Full,
        ];
        for (count, patience) in levels.into_iter().enumerate() {
            let repeats = refusals.map(|(status, code)| {
                let mut retry = Retry::new(at(1_000), patience, true);
                retry.after(refusal(status, code), at(0)).is_ok()
            });
            assert_eq!(repeats, [0, 1, 2].map(|at| at < count), "{patience:?}");
        }
    }

    #[test]
    fn the_first_detour_is_immediate_and_later_ones_back_off() {
        let mut retry = Retry::new(at(10_000), Patience::None, false);
        let pauses = [(); 8].map(|()| {
            let pause = retry.after(Setback::Detour(Box::new(no_quorum())), at(0));
            pause.unwrap().as_millis()
        });
        assert_eq!(pauses, [0, 10, 20, 40, 80, 160, 250, 250]);
    }
}
