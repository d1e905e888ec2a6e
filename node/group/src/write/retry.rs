//! When to repeat a call, and what its last error may claim. Pure.

use std::time::Duration;

use flower_api::wire::{Outcome, Problem};
use flower_runtime::env::Mono;

use super::route::mark_uncertain;

const FIRST_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The attempts of one query, or of one mutation under one key.
pub struct Retry {
    deadline: Mono,
    pause: Duration,
    writes: bool,
    /// Whether an attempt may have committed.
    is_uncertain: bool,
}

impl Retry {
    /// Attempts end at `deadline`.
    pub fn until(deadline: Mono, writes: bool) -> Self {
        Self {
            deadline,
            pause: FIRST_PAUSE,
            writes,
            is_uncertain: false,
        }
    }

    /// The pause before the next attempt, after one that has failed with `problem`.
    ///
    /// # Errors
    /// The call's error, if the problem will not pass or the time is up.
    pub fn after(
        &mut self,
        problem: Box<Problem>,
        may_pass: bool,
        now: Mono,
    ) -> Result<Duration, Box<Problem>> {
        self.is_uncertain |= self.writes && problem.outcome == Outcome::Unknown;
        let pause = self.pause;
        if !may_pass || now + pause >= self.deadline {
            return Err(self.end(problem));
        }
        self.pause = MAX_PAUSE.min(2 * pause);
        Ok(pause)
    }

    /// The call's error. An unknown outcome stays unknown, except after a declared fault, whose
    /// receipt makes it the outcome of all attempts.
    pub fn end(&self, problem: Box<Problem>) -> Box<Problem> {
        let is_uncertain = self.is_uncertain && !problem.code.starts_with("fault:");
        mark_uncertain(problem, is_uncertain)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::unknown;

    #[test]
    fn no_later_error_says_that_a_write_in_doubt_was_not_applied() {
        let at = |ms| Mono(Duration::from_millis(ms));
        for (writes, code, may_pass, outcome) in [
            (true, "no-quorum", true, Outcome::Unknown),
            (true, "forbidden", false, Outcome::Unknown),
            (true, "fault:gone", false, Outcome::NotApplied),
            (false, "no-quorum", true, Outcome::NotApplied),
        ] {
            let mut retry = Retry::until(at(100), writes);
            let pause = retry.after(Box::new(unknown()), true, at(0));
            assert_eq!(pause, Ok(FIRST_PAUSE));
            let last = Box::new(Problem::new(503, code, "title", "nothing was applied"));
            let error = retry.after(last, may_pass, at(60)).unwrap_err();
            assert_eq!(error.outcome, outcome, "{code}");
            assert_eq!(
                error.detail.contains("nothing"),
                outcome == Outcome::NotApplied
            );
        }
    }
}
