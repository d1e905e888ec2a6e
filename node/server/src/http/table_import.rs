//! `POST /m/__tables.append`: a batch of `flower import --table` that is sent before the previous
//! one has committed.
//!
//! A batch's idempotency key derives from the revision of the one before it, which the client does
//! not know yet. It sends `FIRST.PIPELINE.NUMBER` instead: the key of batch 0, a random name, and the
//! batch's number. The leader reads and fingerprints the batch at once, waits until the previous one
//! has succeeded, derives the key, and runs `__tables.write`. Rows and receipts are therefore the
//! same as if the client had waited, and after any error it can continue that way.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use axum::{
    body::Body,
    extract::{Request, State},
    response::Response,
};
use flower_api::{
    Revision,
    access::Caller,
    wire::{Problem, code},
};
use flower_engine::{
    receipt::{Ended, Fingerprint, IdempotencyKey, Scope},
    sequencer::{Mutation, Reply},
};
use http::StatusCode;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::sync::watch;

use super::{
    Frontend, args,
    calls::{Call, HandlerResult, json, passed_on, serve},
    names,
    problem::{malformed, set},
};
use crate::{
    metrics::CallKind,
    net::{permit::MemoryPermit, scoped::scoped},
    partition::write::route::Routed,
};

pub(super) const APPEND: &str = "__tables.append";
const WRITE: &str = "__tables.write";
/// A node forgets the least recently used pipeline beyond this many.
const MAX_PIPELINES: usize = 64;
/// How long a batch waits for batch 0 to arrive. That never happens if it went to an earlier leader.
const START_WAIT: Duration = Duration::from_secs(1);

/// The link that follows a batch in an import's chain of keys. Stored receipts depend on it.
pub fn next_import_link(key: &str, revision: Revision) -> String {
    hex::encode(&Sha256::digest(format!("{key}\n{}", revision.0))[..16])
}

/// The idempotency key of one attempt at a link of the chain.
pub fn import_key(link: &str, attempt: usize) -> String {
    format!("import-{link}-{attempt}")
}

enum Turn {
    NotStarted,
    /// The batch with this number may run, under this key.
    Next(u64, IdempotencyKey),
    Failed,
}

#[derive(Clone)]
struct Pipeline {
    scope: Scope,
    name: String,
    turn: watch::Sender<Turn>,
}

/// The pipelines that this node has seen, most recently used first.
#[derive(Default)]
pub(super) struct Pipelines(Mutex<VecDeque<Pipeline>>);

impl Pipelines {
    fn get(&self, scope: &Scope, name: &str) -> Pipeline {
        let mut all = self.0.lock();
        let found = (all.iter()).position(|known| known.name == name && known.scope == *scope);
        let pipeline = found.and_then(|at| all.remove(at));
        let pipeline = pipeline.unwrap_or_else(|| Pipeline {
            scope: scope.clone(),
            name: name.to_owned(),
            turn: watch::Sender::new(Turn::NotStarted),
        });
        all.truncate(MAX_PIPELINES - 1);
        all.push_front(pipeline.clone());
        pipeline
    }
}

impl Pipeline {
    /// The key of a batch, once all earlier ones have succeeded.
    async fn key_of(&self, number: u64, call: &Call) -> Option<IdempotencyKey> {
        let env = &call.frontend.0.env;
        let mut turns = self.turn.subscribe();
        let started = turns.wait_for(|turn| !matches!(turn, Turn::NotStarted));
        env.within(START_WAIT, async { drop(started.await) })
            .await?;
        let is_reached = |turn: &Turn| !matches!(turn, Turn::Next(next, _) if *next < number);
        let key = async {
            match &*turns.wait_for(is_reached).await.ok()? {
                Turn::Next(next, key) if *next == number => Some(key.clone()),
                _ => None,
            }
        };
        env.until(call.deadline, key).await?
    }

    /// Runs a batch in its turn, and passes the turn on.
    async fn write(
        &self,
        number: u64,
        call: &Call,
        args: String,
        permit: &MemoryPermit,
    ) -> HandlerResult {
        let fingerprint = fingerprint(WRITE, &args)?;
        let key = self.key_of(number, call).await.ok_or_else(broken)?;
        let mutation = Mutation {
            scope: self.scope.clone(),
            key: key.clone(),
            minted: false,
            name: WRITE.to_owned(),
            args: Arc::from(args),
            fingerprint,
            caller: Caller::Admin,
        };
        if let Some(full) = call.node()?.group.storage_full() {
            return Err(Box::new(full));
        }
        let Routed::Here(reply) = route(call, mutation, permit).await? else {
            return Err(broken());
        };
        let Reply::Mutated { receipt, .. } = *reply else {
            return Err(broken());
        };
        let ids = match receipt.ended {
            Ended::Result(ids) => ids,
            Ended::Fault(problem) => return Err(problem),
            Ended::ResultNotKept => return Err(broken()),
        };
        let next = import_key(&next_import_link(key.as_str(), receipt.revision), 0);
        self.turn
            .send_replace(Turn::Next(number + 1, next.parse()?));
        let mut response = json(StatusCode::OK, ids);
        set(response.headers_mut(), names::REQUEST_ID, &call.id);
        set(response.headers_mut(), names::REVISION, receipt.revision);
        Ok(response)
    }
}

pub(super) async fn append(State(frontend): State<Frontend>, request: Request) -> Response {
    serve(frontend, Some(CallKind::Mutation), request, run).await
}

async fn run(call: Call, body: Body) -> HandlerResult {
    if call.identity.caller() != Caller::Admin {
        let detail = format!("'{APPEND}' is internal; use `flower import --table`");
        return Err(Problem::new(403, code::FORBIDDEN, "Forbidden", detail).into());
    }
    let key = call.header(&names::IDEMPOTENCY_KEY)?.unwrap_or_default();
    let key: IdempotencyKey = key.parse()?;
    let (first, name, number) = parse(key.as_str())
        .ok_or_else(|| malformed("the Idempotency-Key must be FIRST.PIPELINE.NUMBER"))?;
    let (args, permit) = args::read(&call, body).await?;
    let scope = Scope {
        partition: call.partition.name().to_owned(),
        subject: call.identity.subject().to_owned(),
    };
    if !call.node()?.group.router.leads() {
        // Unless this reaches the same route on the leader, it fails as an unknown function.
        let mutation = Mutation {
            scope,
            key,
            minted: false,
            name: APPEND.to_owned(),
            args: Arc::from(args),
            fingerprint: fingerprint(APPEND, "{}")?,
            caller: Caller::Admin,
        };
        return match route(&call, mutation, &permit).await? {
            Routed::There(response) => Ok(passed_on(response)),
            Routed::Here(_) => Err(broken()),
        };
    }
    let pipeline = call.frontend.0.imports.get(&scope, name);
    if number == 0 {
        pipeline.turn.send_replace(Turn::Next(0, first));
    }
    let written = pipeline.write(number, &call, args, &permit).await;
    if written.is_err() {
        pipeline.turn.send_replace(Turn::Failed);
    }
    written
}

/// The key of batch 0, the pipeline's full name, and the batch's number.
fn parse(key: &str) -> Option<(IdempotencyKey, &str, u64)> {
    let (name, number) = key.rsplit_once('.')?;
    let (first, _) = name.rsplit_once('.')?;
    Some((first.parse().ok()?, name, number.parse().ok()?))
}

fn fingerprint(name: &str, args: &str) -> Result<Fingerprint, Box<Problem>> {
    Fingerprint::of(name, args)
        .map_err(|why| malformed(format!("the arguments are not valid JSON: {why}")))
}

async fn route(
    call: &Call,
    mutation: Mutation,
    permit: &MemoryPermit,
) -> Result<Routed, Box<Problem>> {
    let node = call.node()?;
    let origin = call.origin();
    let routed = std::pin::pin!(node.group.router.mutate(mutation, permit, &origin));
    scoped(call.log_scope(), routed).await
}

/// The outcome is unknown, because another copy of the request may have run.
fn broken() -> Box<Problem> {
    let detail = format!("an earlier batch failed, or the leader changed; continue with '{WRITE}'");
    Box::new(Problem::new(409, code::TIMEOUT, "Batch out of turn", detail).unknown())
}
