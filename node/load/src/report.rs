//! The summary of a run, as text and JSON.

use std::fmt::{self, Display, Formatter};

use serde::Serialize;

use crate::{
    history::{Op, Outcome},
    real::LatencySummary,
};

/// The summary of a run.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary {
    /// The seed, which reproduces the clients' requests.
    pub seed: u64,
    /// Duration of the load.
    pub seconds: f64,
    /// Calls, not counting retries.
    pub calls: usize,
    /// Writes that were acknowledged.
    pub acknowledged: usize,
    /// Writes with unknown outcome.
    pub unknown: usize,
    /// Calls whose attempts were all rejected or got no response.
    pub unanswered: usize,
    /// Responses replayed from receipts.
    pub replays: u64,
    /// Attempts of all writes.
    pub tries: u64,
    /// Updates that watchers received.
    pub told: u64,
    /// Calls that changed a watch.
    pub changed: u64,
    /// Latencies by kind of call.
    pub kinds: Vec<LatencySummary>,
    /// The violation, if any.
    pub wrong: Option<String>,
}

impl Summary {
    /// Counts the calls of a history.
    pub fn of(ops: &[Op]) -> Self {
        let count =
            |fits: &dyn Fn(&Outcome) -> bool| ops.iter().filter(|op| fits(&op.outcome)).count();
        Self {
            seed: 0,
            seconds: 0.0,
            calls: ops.len(),
            acknowledged: count(&|o| matches!(o, Outcome::Written { .. })),
            unknown: count(&|o| matches!(o, Outcome::Unknown)),
            unanswered: count(&|o| matches!(o, Outcome::None | Outcome::NotApplied)),
            replays: ops.iter().map(|op| u64::from(op.replays)).sum(),
            tries: ops.iter().map(|op| u64::from(op.tries)).sum(),
            told: 0,
            changed: 0,
            kinds: Vec::new(),
            wrong: None,
        }
    }
}

impl Display for Summary {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:<20}{:>10}{:>12}{:>8}{:>10}{:>10}{:>10}{:>10}",
            "", "completed", "per second", "failed", "p50 ms", "p99 ms", "p99.9 ms", "max ms"
        )?;
        for one in &self.kinds {
            writeln!(
                f,
                "{:<20}{:>10}{:>12.1}{:>8}{:>10.1}{:>10.1}{:>10.1}{:>10.1}",
                one.kind,
                one.answered,
                one.per_second,
                one.failed,
                one.p50_ms,
                one.p99_ms,
                one.p999_ms,
                one.max_ms
            )?;
        }
        writeln!(
            f,
            "\n\
             {} calls in {:.0} s: {} writes acknowledged ({} attempts, {} replayed from \
             receipts), {} with unknown outcome, {} calls without a response; {} watch updates; \
             seed {}",
            self.calls,
            self.seconds,
            self.acknowledged,
            self.tries,
            self.replays,
            self.unknown,
            self.unanswered,
            self.told,
            self.seed
        )?;
        match self.wrong {
            None => f.write_str("all consistency checks passed"),
            // The details are printed last, like any other failure.
            Some(_) => f.write_str("consistency violation"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Call;

    #[test]
    fn a_summary_counts_and_formats_calls() {
        let (version, revision) = (0, 1);
        let op = |outcome| Op::made(Call::Transfer { serial: 1 }, outcome, 1, 2);
        let mut summary = Summary::of(&[
            op(Outcome::Written { version, revision }),
            op(Outcome::Unknown),
            op(Outcome::NotApplied),
        ]);
        assert_eq!((summary.calls, summary.acknowledged), (3, 1));
        assert_eq!((summary.unknown, summary.unanswered), (1, 1));
        assert!(summary.to_string().contains("checks passed"));
        summary.wrong = Some("acknowledged and lost: serials 1".into());
        let text = summary.to_string();
        assert!(text.contains("consistency violation") && !text.contains("checks passed"));
    }
}
