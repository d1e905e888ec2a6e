//! The calls that actions and the file store make. Nobody else retries them, so they have patience.

use std::{sync::Arc, time::Duration};

use flower_api::{access::Caller, wire::ReadClass};
use flower_engine::{LogScope, partition::Partition};
use flower_group::{
    metrics::{CallKind, CallOutcome},
    write::retry::Patience,
};
use flower_runtime::{
    env::Mono,
    net::{otlp::Span, problem::too_large},
};
use http::Method;

use super::{
    Call, Dispatcher, Guard, Lookup, Mutated, Mutation, Queried, Query, Returned, Routed,
    call::path, observe, parse_arguments,
};
use crate::protocol::Result;

/// How long calls are repeated, and after which refusals.
pub type Persistence = (Patience, Duration);

/// Makes calls in one partition on behalf of the application.
#[derive(Clone)]
pub struct OwnCalls {
    /// Runs them.
    pub dispatcher: Arc<Dispatcher>,
    /// Where they run.
    pub partition: Partition,
    /// The request or job that they belong to.
    pub scope: LogScope,
    /// The caller that their functions see.
    pub caller: Caller,
    /// The issue time of the token or link of the user whom they serve.
    pub issued_ms: Option<u64>,
    /// Asked before each attempt.
    pub guard: Option<Arc<dyn Guard>>,
}

/// A call that is being timed and traced.
struct Observed<'a> {
    call: Call<'a>,
    kind: CallKind,
    name: &'a str,
    begun: Mono,
    span: Option<Box<Span>>,
}

impl OwnCalls {
    /// The calls of the node itself, to which no access rule applies.
    pub fn new(dispatcher: &Arc<Dispatcher>, partition: &Partition) -> Self {
        Self {
            dispatcher: dispatcher.clone(),
            partition: partition.clone(),
            scope: LogScope::default(),
            caller: Caller::Action,
            issued_ms: None,
            guard: None,
        }
    }

    /// Runs a query that sees every earlier write.
    pub async fn query(&self, name: &str, args: &str, persistence: Persistence) -> Result<Queried> {
        let mut query = Query::new(name, self.arguments(args)?, ReadClass::Fresh)?;
        let observed = self.begin(CallKind::Query, name, persistence);
        let routed = self.dispatcher.query(&observed.call, &mut query).await;
        self.end(observed, routed, |_| (200, CallOutcome::Ok))
    }

    /// Runs a mutation. `leased_at` is the revision of the lease of the job that calls it.
    pub async fn mutate(
        &self,
        (name, key): (&str, &str),
        args: &str,
        leased_at: Option<u64>,
        persistence: Persistence,
    ) -> Result<Mutated> {
        let mut mutation = Mutation::new(name, self.arguments(args)?, key.parse()?)?;
        mutation.leased_at = leased_at;
        let observed = self.begin(CallKind::Mutation, name, persistence);
        let routed = self.dispatcher.mutate(&observed.call, &mut mutation).await;
        self.end(observed, routed, |mutated| {
            let (status, outcome) = match &mutated.returned {
                Returned::Fault(fault) => (fault.status, CallOutcome::Fault),
                _ => (200, CallOutcome::Ok),
            };
            match mutated.is_replayed {
                true => (status, CallOutcome::Replayed),
                false => (status, outcome),
            }
        })
    }

    /// Looks up a mutation's receipt as the application, not as the action's caller.
    pub async fn receipt(&self, key: &str, persistence: Persistence) -> Result<Lookup> {
        let call = Call {
            caller: Caller::Action,
            ..self.call(persistence)
        };
        self.dispatcher.receipt(&call, &key.parse()?).await.result
    }

    fn arguments<'a>(&self, args: &'a str) -> Result<&'a str> {
        let limit = self.dispatcher.group.settings.limits.args_bytes;
        match args.len() as u64 > limit {
            true => Err(too_large("the arguments", limit, "FLOWER_LIMIT_ARGS")),
            false => parse_arguments(args.as_bytes()),
        }
    }

    fn call(&self, (patience, time): Persistence) -> Call<'_> {
        let id = self.scope.request_id().unwrap_or("node").into();
        Call {
            caller: self.caller.clone(),
            issued_ms: self.issued_ms,
            patience,
            guard: self.guard.as_deref(),
            ..Call::of_action(&self.partition, id, self.dispatcher.group.now() + time)
        }
    }

    fn begin<'a>(
        &'a self,
        kind: CallKind,
        name: &'a str,
        persistence: Persistence,
    ) -> Observed<'a> {
        let (group, mut call) = (&self.dispatcher.group, self.call(persistence));
        let tracer = group.workers.observer().tracer();
        let span = tracer.and_then(|tracer| tracer.within(&self.scope, ""));
        let span = span.map(|mut span| {
            let title = format!("{} {name}", kind.label());
            observe::describe(
                &mut span,
                title,
                self.partition.name(),
                &call.id,
                &Method::POST,
            );
            (call.trace, call.trace_state) = (Some(span.context), span.state.clone());
            Box::new(span)
        });
        Observed {
            call,
            kind,
            name,
            begun: group.now(),
            span,
        }
    }

    /// `summary` gives the HTTP status and the outcome of a reply.
    fn end<T>(
        &self,
        Observed {
            call,
            kind,
            name,
            begun,
            span,
        }: Observed<'_>,
        Routed {
            result,
            group: other,
        }: Routed<T>,
        summary: impl FnOnce(&T) -> (u16, CallOutcome),
    ) -> Result<T> {
        let group = &self.dispatcher.group;
        let (ended, outcome) = match result.as_ref().map(summary) {
            Ok((status, outcome)) => (Ok(status), outcome),
            Err(problem) => (Err(&**problem), CallOutcome::of_problem(problem)),
        };
        if let (Err(problem), None) = (ended, other) {
            let path = path(&self.partition, &kind.label()[..1], name);
            observe::note_failure(&group.metrics, problem, &call.id, &path, false);
        }
        let now = group.now();
        (group.metrics.client_calls).record(kind, outcome, (now - begun).as_secs_f64());
        if let Some((mut span, tracer)) = span.zip(group.workers.observer().tracer()) {
            observe::set_outcome(&mut span, ended);
            tracer.finish(*span, now);
        }
        result
    }
}
