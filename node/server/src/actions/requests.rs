//! Carries out the requests of one action.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use flower_api::{
    access::forbidden,
    actions::{Action, DIFFERENT_ARGUMENTS},
    logs::Line,
    partitions::{Create, Quota, SetQuota},
    wire::{Problem, code},
};
use flower_engine::{
    Deadline, LogScope,
    js::action::{Failed, Redactor},
    partition::catalog::{State, Tenancy},
};
use futures::{
    StreamExt,
    future::{AbortHandle, Abortable},
    stream::FuturesUnordered,
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use super::{
    Actions, Invocation, broken, calls, crypto, driver::on_thread, fetch, memory::Account, steps,
};
use crate::{
    env::{Fut, Mono},
    workers::{Isolates, Placement},
};

/// Requests of one action, including timers.
const MAX_REQUESTS: usize = 1_000;
/// Fetches that one action has in flight, and likewise its calls. Further ones wait their turn.
const CONCURRENCY: usize = 16;
/// The time limit for creating a partition.
const CREATE_LIMIT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Request {
    Sleep { ms: u64 },
    Query(calls::Call),
    Mutation(calls::Call),
    Fetch(fetch::Request),
    Crypto(crypto::Operation),
    Password(super::passwords::Operation),
    CreatePartition { name: String, quota: Quota },
    Authenticate { header: String, any_partition: bool },
    EnableSteps,
    SaveStep { name: String, result: String },
    RejectStep { why: String },
}

/// A value for the action, or the object from which it builds an exception.
pub(super) type Outcome = Result<Value, Value>;

/// The id of a finished request, with its outcome or with a failure that the action cannot catch.
type Completion = (u64, Result<Outcome, Failed>);

/// The exception for a problem.
pub(super) fn exception(problem: &Problem) -> Value {
    json!({ "message": problem.detail, "code": problem.code, "status": problem.status, "data": problem.data })
}

/// What the requests of one action share.
pub(super) struct Context {
    pub actions: Arc<Actions>,
    pub call: Arc<Invocation>,
    pub redactor: Redactor,
    pub strict_retries: bool,
    pub memory: Account,
    /// Lines for the log of calls.
    warnings: Mutex<Vec<Line>>,
    /// The epoch of its partition when it started.
    epoch: Option<u64>,
    manages_partitions: bool,
    deadline: Mono,
    fetches: Semaphore,
    calls: Semaphore,
}

fn tenancy(actions: &Actions, call: &Invocation) -> Result<Option<Tenancy>, Box<Problem>> {
    let group = &actions.node.group;
    match call.partition.is_root() {
        true => Ok(None),
        false => group.stored(call.partition.tenancy(&*group.consensus.view())),
    }
}

impl Context {
    pub fn new(
        actions: &Arc<Actions>,
        call: &Arc<Invocation>,
        declared: &Action,
        redactor: &Redactor,
        memory: Account,
        deadline: Mono,
    ) -> Result<Self, Box<Problem>> {
        Ok(Self {
            epoch: tenancy(actions, call)?.map(|tenancy| tenancy.epoch),
            actions: actions.clone(),
            call: call.clone(),
            redactor: redactor.clone(),
            strict_retries: declared.strict_retries,
            memory,
            warnings: Mutex::default(),
            manages_partitions: declared.manages_partitions,
            deadline,
            fetches: Semaphore::new(CONCURRENCY),
            calls: Semaphore::new(CONCURRENCY),
        })
    }

    /// The end of its time limit, which excludes waiting for memory.
    pub fn deadline(&self) -> Mono {
        self.deadline + self.memory.waited()
    }

    /// Awaits `future`; `None` once the time limit has passed.
    pub async fn in_time<F: Future>(&self, future: F) -> Option<F::Output> {
        let (group, mut future) = (&self.actions.node.group, std::pin::pin!(future));
        loop {
            let ended = group.env.until(self.deadline(), &mut future).await;
            if ended.is_some() || self.deadline() <= group.now() {
                return ended;
            }
        }
    }

    /// Fails if the action's partition has been deleted, because its name may be another tenant's now.
    pub fn check_partition(&self) -> Result<(), Box<Problem>> {
        let is_gone = tenancy(&self.actions, &self.call)?.is_some_and(|now| match now.state {
            State::Deleted => true,
            State::Active(None) => Some(now.epoch) != self.epoch,
            _ => false,
        });
        let detail = || {
            format!(
                "partition '{}' was deleted while the action ran",
                self.call.partition
            )
        };
        match is_gone {
            true => Err(Box::new(Problem::new(
                404,
                code::UNKNOWN_PARTITION,
                "Unknown partition",
                detail(),
            ))),
            false => Ok(()),
        }
    }

    /// Fails unless the action may reach beyond its own partition.
    pub fn check_grant(&self) -> Result<(), Box<Problem>> {
        let why = || {
            format!(
                "{} must declare managesPartitions: true to create or call other partitions",
                self.call.name
            )
        };
        self.manages_partitions
            .then_some(())
            .ok_or_else(|| Box::new(forbidden(why())))
    }

    /// Logs a warning as if the action had printed it.
    pub fn warn(&self, what: &str) {
        let text = format!("{}: {}", self.call.name, self.redactor.apply(what));
        let _span = self.call.scope.clone().run(LogScope::enter);
        tracing::warn!(target: "app", "{text}");
        let level = "warn".to_owned();
        self.warnings.lock().push(Line { level, text });
    }

    /// A failure of the action with this code. Only the logs show `why`.
    pub fn failure(&self, code: &str, why: &str) -> Failed {
        let mut failed = broken(&self.call.name, self.redactor.apply(why).into_owned());
        failed.problem.code = code.into();
        failed
    }

    async fn perform(self: Arc<Self>, request: Request) -> Result<Outcome, Failed> {
        let (actions, call) = (&self.actions, &self.call);
        let result = match request {
            Request::Sleep { ms } => {
                actions
                    .node
                    .group
                    .env
                    .sleep(Duration::from_millis(ms))
                    .await;
                Ok(Value::Null)
            }
            Request::Query(query) => {
                let _turn = self.calls.acquire().await;
                // A result arrives whole, so a job waits for room before it asks.
                self.memory.reserve(0).await?;
                calls::query(&self, query).await.map(Value::from)
            }
            Request::Mutation(mutation) => {
                let _turn = self.calls.acquire().await;
                calls::mutation(&self, mutation).await?.map(Value::from)
            }
            Request::Fetch(request) => {
                let _turn = self.fetches.acquire().await;
                return Ok(fetch::fetch(&self, request).await);
            }
            Request::Crypto(operation) => {
                let work = move |_: &mut Isolates, _, _: &Deadline| operation.run();
                return Ok(match on_thread(&self, Placement::Anywhere, work).await {
                    Ok((outcome, _)) => outcome,
                    Err(problem) => Err(exception(&problem)),
                });
            }
            Request::Password(operation) => {
                let _turn = self.calls.acquire().await;
                super::passwords::perform(&self, operation).await
            }
            Request::CreatePartition { name, quota } => {
                self.create(name, quota).await.map(Value::from)
            }
            Request::Authenticate {
                header,
                any_partition,
            } => {
                let partition = (!any_partition).then(|| call.partition.clone());
                actions
                    .gateway
                    .user(header, partition)
                    .await
                    .map(|claims| json!(claims))
            }
            Request::EnableSteps => Ok(steps::enable(&self).await?.into()),
            Request::SaveStep { name, result } => {
                let _turn = self.calls.acquire().await;
                Ok(steps::save(&self, &name, result).await?.into())
            }
            Request::RejectStep { why } => return Err(steps::rejection(&self, &why)),
        };
        Ok(result.map_err(|problem| exception(&problem)))
    }

    /// Returns whether the partition is new. One that exists keeps its quota.
    async fn create(&self, name: String, quota: Quota) -> Result<bool, Box<Problem>> {
        self.check_grant()?;
        let node = &self.actions.node;
        let (placements, deadline) = (node.cluster.placements(), node.group.now() + CREATE_LIMIT);
        let create = Create {
            name: name.clone(),
            group: None,
            for_import: false,
        };
        let created = placements.create(create, deadline).await?.changed;
        if created && !quota.is_unlimited() {
            placements
                .set_quota(SetQuota::new(&name, quota), deadline)
                .await?;
        }
        Ok(created)
    }
}

/// A request that the action waits for.
struct Awaited {
    abort: AbortHandle,
    /// Describes it in errors, unless it is a timer.
    what: Option<String>,
    kind: RequestKind,
}

/// Decides what becomes of a request that is unfinished when its action ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestKind {
    /// It finishes, because cancelling it would leave its outcome open.
    Write,
    /// It is cancelled with a warning, because it may be a forgotten `await`.
    Fetch,
    /// It is cancelled.
    Other,
}

/// The unfinished requests of an action. Dropping this cancels them.
pub(super) struct Pending {
    context: Arc<Context>,
    running: FuturesUnordered<Abortable<Fut<'static, Completion>>>,
    awaited: BTreeMap<u64, Awaited>,
    /// The lasting idempotency keys of its mutations, with hashes of their arguments.
    keys: BTreeMap<String, [u8; 32]>,
    count: usize,
}

impl Pending {
    pub fn new(context: Arc<Context>) -> Self {
        Self {
            context,
            running: FuturesUnordered::new(),
            awaited: BTreeMap::new(),
            keys: BTreeMap::new(),
            count: 0,
        }
    }

    /// Starts new requests and cancels others.
    pub fn update(&mut self, requests: Vec<Value>, cancelled: &[u64]) -> Result<(), Failed> {
        self.count += requests.len();
        if self.count > MAX_REQUESTS {
            return Err(self.broken(format!(
                "it made more than {MAX_REQUESTS} calls, fetches, timers and crypto operations; split the work into scheduled actions"
            )));
        }
        for request in requests {
            self.start(request)?;
        }
        let cancelled = cancelled.iter().filter_map(|id| self.awaited.remove(id));
        cancelled.for_each(|request| request.abort.abort());
        Ok(())
    }

    fn start(&mut self, request: Value) -> Result<(), Failed> {
        let id = request["id"].as_u64().unwrap_or_default();
        let bytes = [
            &request["args"],
            &request["data"],
            &request["result"],
            &request["body"]["text"],
            &request["body"]["base64"],
        ];
        let bytes = bytes
            .iter()
            .filter_map(|text| text.as_str())
            .map(str::len)
            .sum();
        let memory = self.context.memory.reserve_now(bytes)?;
        let request: Request = serde_json::from_value(request)
            .map_err(|why| self.broken(format!("it passed an invalid option: {why}")))?;
        let what = match &request {
            Request::Mutation(call) => {
                self.check_key(call)?;
                Some(format!("mutation {}", call.name))
            }
            Request::CreatePartition { .. } => Some("createPartition".to_owned()),
            Request::Query(call) => Some(format!("query {}", call.name)),
            Request::Fetch(_) => Some("a fetch".to_owned()),
            Request::Crypto(_) => Some("a crypto operation".to_owned()),
            Request::Password(_) => Some("a password hash".to_owned()),
            Request::Authenticate { .. } => Some("authenticate".to_owned()),
            Request::SaveStep { name, .. } => Some(format!("the commit of step '{name}'")),
            Request::EnableSteps | Request::RejectStep { .. } => Some("a step".to_owned()),
            Request::Sleep { .. } => None,
        };
        let kind = match request {
            Request::Mutation(_) | Request::CreatePartition { .. } | Request::SaveStep { .. } => {
                RequestKind::Write
            }
            Request::Fetch(_) => RequestKind::Fetch,
            _ => RequestKind::Other,
        };
        let (context, (abort, registration)) = (self.context.clone(), AbortHandle::new_pair());
        let task = async move {
            let _held = memory;
            (id, context.perform(request).await)
        };
        self.running
            .push(Abortable::new(Box::pin(task), registration));
        self.awaited.insert(id, Awaited { abort, what, kind });
        Ok(())
    }

    /// A retry recognizes a mutation by its name and key, so two calls must differ in those.
    fn check_key(&mut self, mutation: &calls::Call) -> Result<(), Failed> {
        let Some(key) = mutation.lasting_key(&self.context.call) else {
            return Ok(());
        };
        let (name, args) = (
            &mutation.name,
            <[u8; 32]>::from(Sha256::digest(&mutation.args)),
        );
        match (self.keys.insert(key, args), &mutation.key) {
            (Some(_), None) => Err(self.broken(format!(
                "it called {name} twice. In a scheduled action, give each call a key that is the same \
                 in every attempt: ctx.mutation({name}, args, {{ key: item.id }})"
            ))),
            (Some(earlier), Some(_)) if earlier != args => Err(self.broken(format!(
                "it called {name} twice with the same key and different arguments; give each call its own key"
            ))),
            _ => Ok(()),
        }
    }

    /// The next request to finish; `None` if there is none.
    pub async fn next(&mut self) -> Option<Completion> {
        let (completion, _) = self.next_described().await?;
        Some(completion)
    }

    async fn next_described(&mut self) -> Option<(Completion, String)> {
        loop {
            if let Ok(completion) = self.running.next().await? {
                let what = self
                    .awaited
                    .remove(&completion.0)
                    .and_then(|request| request.what);
                return Some((completion, what.unwrap_or_default()));
            }
        }
    }

    /// Waits for the writes that an action has left behind, as after `Promise.race`, and cancels its
    /// other requests. Only a violation of `strictRetries` changes the action's outcome.
    pub async fn finish(&mut self, has_returned: bool) -> Result<(), Failed> {
        if has_returned
            && self
                .awaited
                .values()
                .any(|request| request.kind == RequestKind::Fetch)
        {
            self.context
                .warn("it returned before a fetch finished, so the fetch was cancelled");
        }
        self.awaited.retain(|_, request| {
            if request.kind != RequestKind::Write {
                request.abort.abort();
            }
            request.kind == RequestKind::Write
        });
        let mut result = Ok(());
        while let Some(((_, outcome), what)) = self.next_described().await {
            let why = match outcome {
                Ok(Ok(_)) => continue,
                Ok(Err(exception)) => exception["message"].as_str().unwrap_or_default().to_owned(),
                Err(failed) if failed.problem.code == DIFFERENT_ARGUMENTS => {
                    result = Err(failed);
                    continue;
                }
                Err(failed) => failed.thrown.unwrap_or(failed.problem.detail),
            };
            self.context.warn(&format!(
                "{what} failed after the action had ended: {why:.1000}"
            ));
        }
        result
    }

    /// Takes the warnings since the last time.
    pub fn take_warnings(&self) -> Vec<Line> {
        std::mem::take(&mut self.context.warnings.lock())
    }

    /// Describes the oldest unfinished request.
    pub fn awaited(&self) -> Option<String> {
        self.awaited
            .values()
            .find_map(|request| request.what.clone())
    }

    /// Whether the action may have had effects.
    pub fn has_started(&self) -> bool {
        self.count > 0
    }

    fn broken(&self, why: String) -> Failed {
        self.context.failure(code::INTERNAL, &why)
    }
}
