//! The queries and mutations that actions call. They take the path of a client's request, so they
//! reach any group and its leader.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use flower_api::wire::{Outcome, Problem, code, header};
use flower_engine::{LogScope, partition::Partition};
use http::Method;
use rand::Rng;
use serde::Deserialize;
use serde_json::{json, value::RawValue};
use sha2::{Digest, Sha256};

use super::{Actions, Invocation, requests::Context};
use crate::net::{otlp, problem::malformed};

/// How long a call is repeated after errors that may pass, such as an election.
const PATIENCE: Duration = Duration::from_secs(15);
const MAX_PAUSE: Duration = Duration::from_secs(1);

type Result<T> = std::result::Result<T, Box<Problem>>;

#[derive(Deserialize)]
pub(super) struct Call {
    pub name: String,
    /// JSON.
    args: String,
    partition: Option<String>,
    pub key: Option<String>,
}

impl Call {
    /// The idempotency key that every attempt of a job, or every call with this `key`, shares.
    pub fn lasting_key(&self, action: &Invocation) -> Option<String> {
        let job = action.job.as_ref().map(|(id, _)| id);
        job.or(self.key.as_ref())?;
        let from = (action.partition.name(), &action.name, &action.subject, job);
        let identity = json!([
            from,
            self.partition.as_deref().unwrap_or(from.0),
            self.name,
            self.key
        ]);
        Some(hex::encode(&Sha256::digest(identity.to_string())[..16]))
    }

    fn partition(&self, context: &Context) -> Result<Partition> {
        match &self.partition {
            Some(name) if name != context.call.partition.name() => {
                context.check_grant()?;
                Partition::new(name).map_err(malformed)
            }
            _ => Ok(context.call.partition.clone()),
        }
    }
}

pub(super) async fn query(context: &Context, call: Call) -> Result<String> {
    let path = format!("/v1/p/{}/q/{}", call.partition(context)?, call.name);
    let headers = [(header::READ, "fresh")];
    (context.actions)
        .send(&context.call.scope, &path, &headers, Some(call.args.into()))
        .await
}

pub(super) async fn mutation(context: &Context, call: Call) -> Result<String> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Receipt {
        result: Option<Box<RawValue>>,
        result_kept: bool,
        problem: Option<Box<Problem>>,
    }
    let (actions, scope, partition) = (
        &context.actions,
        &context.call.scope,
        call.partition(context)?,
    );
    let key = call
        .lasting_key(&context.call)
        .unwrap_or_else(|| actions.new_key());
    match actions
        .mutate(scope, &partition, (&call.name, &key), call.args)
        .await
    {
        // An earlier attempt made this call with other arguments, such as the time.
        Err(problem) if problem.code == code::KEY_REUSED => {
            let path = format!("/v1/p/{partition}/receipts/{key}");
            let receipt = actions.send(scope, &path, &[], None).await?;
            match serde_json::from_str(&receipt).map_err(|_| problem)? {
                Receipt {
                    problem: Some(fault),
                    ..
                } => Err(fault),
                Receipt {
                    result_kept: false, ..
                } => Err(result_not_kept()),
                Receipt { result, .. } => {
                    Ok(result.map_or("null".into(), |json| json.get().to_owned()))
                }
            }
        }
        result => result,
    }
}

fn result_not_kept() -> Box<Problem> {
    let detail = "the mutation ran in an earlier attempt, and its result was too large to keep; return less from it";
    Box::new(Problem::new(
        413,
        code::TOO_LARGE,
        "Result not kept",
        detail,
    ))
}

impl Actions {
    pub(super) fn new_key(&self) -> String {
        let now_ms = self.node.group.agreed_time.clock.wall_ms();
        let key = uuid::Builder::from_unix_timestamp_millis(now_ms, &self.random.lock().random());
        key.into_uuid().to_string()
    }

    pub(super) async fn mutate(
        &self,
        scope: &LogScope,
        partition: &Partition,
        (name, key): (&str, &str),
        args: String,
    ) -> Result<String> {
        let path = format!("/v1/p/{partition}/m/{name}");
        self.send(
            scope,
            &path,
            &[(header::IDEMPOTENCY_KEY, key)],
            Some(args.into()),
        )
        .await
    }

    /// Repeats a request until it has a definite outcome, or the patience runs out.
    async fn send(
        &self,
        scope: &LogScope,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<Bytes>,
    ) -> Result<String> {
        let group = &self.node.group;
        let (deadline, mut pause) = (group.now() + PATIENCE, Duration::from_millis(20));
        loop {
            let method = if body.is_some() {
                Method::POST
            } else {
                Method::GET
            };
            let mut request = http::Request::builder().method(method).uri(path);
            let id = scope.request_id().map(|id| (header::REQUEST_ID, id));
            for (name, value) in headers.iter().copied().chain(id) {
                request = request.header(name, value);
            }
            if let Some(trace) = scope.trace() {
                request = request.header(otlp::TRACEPARENT, otlp::traceparent(trace));
            }
            let request = request.body(Body::from(body.clone().unwrap_or_default()));
            match self
                .attempt(request.map_err(|why| malformed(why.to_string()))?)
                .await
            {
                Err(problem) if may_pass(&problem) && group.now() + pause < deadline => {}
                result => return result,
            }
            group.env.sleep(pause).await;
            pause = MAX_PAUSE.min(2 * pause);
        }
    }

    async fn attempt(&self, request: http::Request<Body>) -> Result<String> {
        let (head, body) = self.gateway.call(request).await.into_parts();
        let lost = || Box::new(crate::partition::write::unknown());
        let body = axum::body::to_bytes(body, usize::MAX)
            .await
            .map_err(|_| lost())?;
        match head.status.is_success() {
            true if head.headers.contains_key(header::RESULT) => Err(result_not_kept()),
            true => String::from_utf8(body.into()).map_err(|_| lost()),
            false => Err(serde_json::from_slice(&body).unwrap_or_else(|_| lost())),
        }
    }
}

fn may_pass(problem: &Problem) -> bool {
    problem.retryable || problem.outcome == Outcome::Unknown && problem.status >= 500
}
