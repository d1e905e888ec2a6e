//! Evaluation of a query on a worker.

use std::sync::{Arc, atomic::Ordering};

use flower_api::{
    Revision,
    wire::{Problem, code},
};
use flower_engine::{
    CallError, Deadline, LogScope, ReadSet, ReadSetBuilder, Space, Stamp, key::meta,
};
use flower_store::StateView;

use super::{Key, Outcome, Queries, landed};
use crate::{
    env::Mono,
    net::share::Share,
    partition::read::shared::evaluation::{read_stamp, unreadable},
    workers::{Call, Isolates, Purpose, Request},
};

type Evaluated = Result<Arc<Outcome>, Box<Problem>>;

/// A query and the state to evaluate it in.
pub(super) struct Evaluation {
    pub key: Key,
    pub deployment: Arc<str>,
    pub view: Arc<StateView>,
}

impl Queries {
    /// Evaluates a query for one caller.
    pub(super) async fn evaluate(
        &self,
        key: &Key,
        deployment: &Arc<str>,
        view: &Arc<StateView>,
        deadline: Mono,
    ) -> Evaluated {
        let query = Evaluation {
            key: key.clone(),
            deployment: deployment.clone(),
            view: view.clone(),
        };
        let work = self.job(Arc::new(query))?;
        let run = self
            .0
            .workers
            .run(Purpose::Query, Some(deployment), deadline, work);
        outcome(key, run.await)
    }

    /// Starts an evaluation that other callers may join. It outlives its first caller, and so
    /// does the memory permit of its arguments.
    pub(super) fn start_shared(
        &self,
        query: Evaluation,
        flight: u64,
        share: Share,
        deadline: Mono,
    ) {
        let (workers, query) = (&self.0.workers, Arc::new(query));
        let request = Request {
            wall: workers.call_limit(),
            purpose: Purpose::Query,
            bundle: Some(&query.deployment),
            deadline,
            scope: LogScope::current(),
        };
        let (queries, finished) = (self.clone(), query.clone());
        let done = move |result| {
            let Evaluation {
                key,
                deployment,
                view,
            } = &*finished;
            let landed = outcome(key, result).map(|outcome| landed(outcome, view, deployment));
            queries.keep(key, &landed, false);
            queries.board().land(key, flight, landed);
            drop(share);
        };
        let submit = |()| workers.submit(request, self.job(query.clone())?, done);
        if let Err(problem) = workers.admit(Purpose::Query).and_then(submit) {
            self.board().land(&query.key, flight, Err(problem));
        }
    }

    fn stamp(&self, revision: Revision) -> Stamp {
        let (env, mut last) = (&self.0.env, self.0.stamp.lock());
        match *last {
            Some(stamp) if stamp.revision == revision => Stamp {
                now_ms: env.clock.wall_ms(),
                ..stamp
            },
            _ => *last.insert(read_stamp(env, "query", revision)),
        }
    }

    fn job(
        &self,
        query: Arc<Evaluation>,
    ) -> Result<impl FnOnce(&mut Isolates, &Deadline) -> Evaluated + use<>, Box<Problem>> {
        let place = self
            .0
            .fairness
            .enter(&query.key.split().0, self.0.workers.queue_limit())?;
        self.0.evaluations.fetch_add(1, Ordering::Relaxed);
        let queries = self.clone();
        Ok(move |isolates: &mut Isolates, deadline: &Deadline| {
            drop(place);
            let (partition, name) = query.key.split();
            let env = &queries.0.env;
            let call = Call {
                hash: &query.deployment,
                purpose: Purpose::Query,
                name,
                args: &query.key.args,
                view: partition.view(query.view.clone()),
                stamp: queries.stamp(query.view.revision()),
            };
            let (result, reads) =
                match isolates.evaluate_as(query.key.caller.clone(), call, deadline) {
                    Ok(done) => (Ok(done.result), Some(done.reads)),
                    Err(CallError::Refused(problem) | CallError::Fault(problem)) => {
                        let reads = isolates.take_failed_reads();
                        let reads = reads.or_else(|| (problem.status < 500).then(deployment_only));
                        (Err(problem), reads)
                    }
                    Err(CallError::Storage(error)) => return Err(unreadable(&env.tasks, &error)),
                };
            let reads = reads.map(|reads| partition.reads(reads));
            Ok(Arc::new(Outcome::new(&query.key, result, reads)))
        })
    }
}

/// Exceeding the time limit is an outcome of the query; other worker errors are not.
fn outcome(key: &Key, result: Result<Evaluated, Box<Problem>>) -> Evaluated {
    match result {
        Err(problem) if problem.code == code::BUDGET => {
            Ok(Arc::new(Outcome::new(key, Err(*problem), None)))
        }
        result => result?,
    }
}

/// The read set of a call that was rejected before it ran.
fn deployment_only() -> ReadSet {
    let mut reads = ReadSetBuilder::default();
    reads.record(Space::Meta, meta::ACTIVE);
    reads.finish()
}
