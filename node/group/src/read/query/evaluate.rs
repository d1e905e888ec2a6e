//! Evaluation of a query on a worker.

use std::{
    sync::{Arc, OnceLock, atomic::Ordering},
    time::Duration,
};

use flower_api::{
    Revision,
    access::IDENTITY_NEEDED,
    logs::Kind,
    wire::{Problem, code},
};
use flower_engine::{
    CallError, Deadline, LogScope, ReadSet, ReadSetBuilder, Space, Stamp, data::key::meta,
    fair::Account,
};
use flower_runtime::{env::Mono, net::permit::MemoryPermit};
use flower_store::StateView;

use super::{FinishedEvaluation, Key, Queries, QueryOutcome, finished, index};
use crate::{
    read::cache::{evaluation::read_stamp, registry::ResultSender},
    workers::{Call, Class, FinishedCall, Isolates, JobOptions, Purpose, problems::unreadable},
};

/// How long the evaluation of a watched query may wait for a worker.
const WATCH_WAIT: Duration = Duration::from_secs(30);

type Evaluated = Result<Arc<QueryOutcome>, Box<Problem>>;

/// A query and the state to evaluate it in.
pub(super) struct Evaluation {
    pub key: Key,
    /// The caller that asked first.
    pub account: Account,
    pub deployment: Arc<str>,
    pub view: Arc<StateView>,
}

impl Evaluation {
    /// Exceeding the time limit is an outcome of the query; other worker errors are not.
    fn finish(
        &self,
        result: Result<Evaluated, Box<Problem>>,
    ) -> Result<FinishedEvaluation, Box<Problem>> {
        let outcome = match result {
            Err(problem) if problem.code == code::BUDGET => {
                Arc::new(QueryOutcome::new(&self.key, Err(*problem), None))
            }
            result => result??,
        };
        Ok(finished(outcome, &self.view, &self.deployment))
    }
}

impl Queries {
    /// Evaluates a query for one caller.
    pub(super) async fn evaluate(
        &self,
        query: Evaluation,
        deadline: Mono,
    ) -> Result<FinishedEvaluation, Box<Problem>> {
        let query = Arc::new(query);
        let request = self.request(&query, Class::Query, deadline);
        let run = self.0.workers.run_request(request, self.job(query.clone()));
        query.finish(run.await)
    }

    /// Starts an evaluation that other callers may join. It outlives its first caller, and so
    /// does the memory permit of its arguments.
    pub(super) fn start_shared(
        &self,
        query: Evaluation,
        number: u64,
        permit: MemoryPermit,
        deadline: Mono,
    ) {
        let (workers, query) = (&self.0.workers, Arc::new(query));
        let request = self.request(&query, Class::Query, deadline);
        let (queries, finished) = (self.clone(), query.clone());
        let done = move |result| {
            let evaluated = finished.finish(result);
            queries.keep(&finished.key, &evaluated, false);
            queries
                .registry()
                .finish_evaluation(&finished.key, number, evaluated);
            drop(permit);
        };
        let admitted = workers.admit(&request);
        let submit = |()| workers.submit(request, self.job(query.clone()), done);
        if let Err(problem) = admitted.and_then(submit) {
            self.registry()
                .finish_evaluation(&query.key, number, Err(problem));
        }
    }

    /// Queues the evaluation of a watched query. Calls may join it once it runs.
    pub(super) fn start_watched(&self, query: Evaluation, sender: ResultSender) {
        let query = Arc::new(query);
        let deadline = self.0.env.clock.mono() + WATCH_WAIT;
        let request = JobOptions {
            // It belongs to no single request.
            scope: LogScope::default(),
            ..self.request(&query, Class::Watch, deadline)
        };
        // The start time and the shared evaluation's number, unless the result turns out to be
        // cached.
        let started = Arc::new(OnceLock::new());
        let (queries, queued, start) = (self.clone(), query.clone(), started.clone());
        let mut job = self.job(query.clone());
        let work = move |isolates: &mut Isolates, deadline: &Deadline| {
            if start.get().is_none() {
                let (key, at) = (&queued.key, index(&queued.view));
                let mut registry = queries.registry();
                if let Some(outcome) = queries.known(&mut registry, key, &queued.deployment, at) {
                    return Some(Ok(outcome));
                }
                let now = queries.0.env.clock.mono();
                start.get_or_init(|| (now, registry.start_evaluation(key, at)));
            }
            let begun = queries.0.env.clock.mono();
            let evaluated = job(isolates, deadline);
            (queries.rests()).charge(&queued.key, isolates.run_time(begun));
            evaluated
        };
        let (queries, finished) = (self.clone(), query.clone());
        let done = move |result| {
            let (key, evaluated) = (&finished.key, finished.finish(result));
            if let Some((begun, number)) = started.get() {
                let time = queries.0.env.clock.mono() - *begun;
                queries.0.pace.lock().took(time);
                if let Ok(evaluated) = &evaluated {
                    let problem = evaluated.answered.outcome.result.as_ref().err();
                    queries
                        .0
                        .workers
                        .meters()
                        .ran(key.split().0.name(), problem);
                }
                queries.keep(key, &evaluated, true);
                if let Some(number) = number {
                    queries
                        .registry()
                        .finish_evaluation(key, *number, evaluated.clone());
                }
            }
            queries.registry().dequeue(key, index(&finished.view));
            let _ = sender.send(Some(evaluated));
        };
        // This fails only during shutdown. Dropping `sender` then ends the watches' wait.
        if self.0.workers.submit(request, work, done).is_err() {
            self.registry().dequeue(&query.key, index(&query.view));
        }
    }

    fn request<'a>(&self, query: &'a Evaluation, class: Class, deadline: Mono) -> JobOptions<'a> {
        JobOptions {
            wall: self.0.workers.call_limit().plus_disk_waits(deadline),
            class,
            account: query.account,
            bundle: Some(&query.deployment),
            deadline,
            scope: LogScope::current(),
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
    ) -> impl FnMut(&mut Isolates, &Deadline) -> Option<Evaluated> + use<> {
        let queries = self.clone();
        move |isolates: &mut Isolates, deadline: &Deadline| {
            let (partition, name) = query.key.split();
            let env = &queries.0.env;
            let started = env.clock.mono();
            let stamp = queries.stamp(query.view.revision());
            let call = Call {
                hash: &query.deployment,
                purpose: Purpose::Query,
                name,
                args: &query.key.args,
                view: partition.view(query.view.clone()),
                stamp,
            };
            let caller = query.key.caller.clone();
            let evaluated =
                isolates.deferrable(|isolates| isolates.evaluate_as(caller, call, deadline))?;
            queries.0.evaluations.fetch_add(1, Ordering::Relaxed);
            let (result, reads) = match evaluated {
                Ok(done) => (Ok(done.result), Some(done.reads)),
                Err(CallError::Refused(problem) | CallError::Fault(problem)) => {
                    let reads = isolates.take_failed_reads();
                    let reads = reads.or_else(|| (problem.status < 500).then(deployment_only));
                    (Err(problem), reads)
                }
                Err(CallError::Storage(error)) => return Some(Err(unreadable(&env.tasks, &error))),
            };
            let (workers, ended) = (&queries.0.workers, env.clock.mono());
            workers.meters().charge(partition.name(), ended - started);
            let problem = result.as_ref().err();
            let needs_identity = problem.is_some_and(|problem| problem.code == IDENTITY_NEEDED);
            if needs_identity || (problem.is_none() && query.key.caller.claims().is_some()) {
                (queries.0.personal).record(name, isolates.has_read_caller());
            }
            // An evaluation that needed the caller's identity is repeated with it.
            if !needs_identity {
                let (report, scope) = (isolates.take_report(), &LogScope::current());
                let observer = workers.observer();
                observer.span(scope, "evaluate", (started, ended), Some(report.rows_read));
                let call = FinishedCall {
                    kind: Kind::Query,
                    partition: partition.name(),
                    function: name,
                    scope,
                    duration: ended - started,
                    problem,
                    cached: false,
                };
                observer.evaluated(&call, report);
            }
            let until_ms = reads.as_ref().and_then(|reads| reads.changes_at_ms);
            let reads = reads.map(|reads| partition.reads(reads));
            let outcome = QueryOutcome::new(&query.key, result, reads);
            Some(Ok(outcome.valid(stamp.now_ms, until_ms)))
        }
    }
}

/// The read set of a call that was rejected before it ran.
fn deployment_only() -> ReadSet {
    let mut reads = ReadSetBuilder::default();
    reads.record(Space::Meta, meta::ACTIVE);
    reads.finish()
}
