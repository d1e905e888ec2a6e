//! Reports a mutation, timer or migration once its outcome is final.

use std::sync::Arc;

use flower_api::{logs::Kind, wire::Problem};
use flower_engine::{
    LogScope,
    jobs::migration,
    sequencer::{Command, Reply},
    txn::receipt,
};
use flower_runtime::env::Mono;

use crate::workers::{FinishedCall, Observer, Report};

/// One evaluation of a command.
pub(super) struct Evaluation {
    pub command: Arc<Command>,
    /// Its start and its end.
    pub times: (Mono, Mono),
    pub report: Report,
}

impl Evaluation {
    pub fn observe(
        self,
        observer: &Observer,
        scope: &LogScope,
        (arrived, now): (Mono, Mono),
        outcome: Result<&Reply, &Problem>,
    ) {
        let (kind, function) = match self.command.inner() {
            Command::Mutate(call) => (Kind::Mutation, &*call.name),
            Command::Fire(due) => match migration::name_of(due) {
                Some(name) => (Kind::Migration, name),
                None => (Kind::Timer, &*due.name),
            },
            _ => return,
        };
        let (problem, cached) = match outcome {
            Ok(Reply::Mutated {
                receipt, replayed, ..
            }) => match &receipt.ended {
                receipt::Ended::Fault(fault) => (Some(&**fault), *replayed),
                _ => (None, *replayed),
            },
            Ok(Reply::Jobs(changed)) if changed.count == 0 => return,
            outcome => (outcome.err(), false),
        };
        observer.span(scope, "evaluate", self.times, Some(self.report.rows_read));
        if outcome.is_ok() && !cached {
            observer.span(scope, "commit", (self.times.1, now), None);
        }
        let (partition, duration) = (self.command.partition(), now - arrived);
        let call = FinishedCall {
            kind,
            partition,
            function,
            scope,
            duration,
            problem,
            cached,
        };
        observer.ended(&call, self.report);
    }
}
