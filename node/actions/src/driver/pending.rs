//! The unfinished requests and timers of one action.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use flower_api::{actions::DIFFERENT_ARGUMENTS, logs::Line, wire::code};
use flower_engine::js::{action::Failed, attachments::Attachments};
use flower_runtime::env::{Fut, Mono};
use futures::{
    StreamExt,
    future::{AbortHandle, Abortable},
    stream::FuturesUnordered,
};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::{
    context::Context,
    handlers::{
        HostRequest, calls,
        streams::{Operation, Write},
    },
    wire::HostResponse,
};

/// Requests of one action, apart from timers and the reads and writes of streams.
const MAX_REQUESTS: usize = 1_000;
/// Timers that one action has set at a time.
const MAX_TIMERS: usize = 1_000;
const FEW_CHUNKS: usize = 8;

/// The id of a finished request, with its outcome or with a failure that the action cannot catch.
type Completion = (u64, Result<HostResponse, Failed>);

/// A request that the action waits for.
struct PendingRequest {
    abort: AbortHandle,
    /// Describes it in errors.
    what: Option<String>,
    kind: RequestKind,
}

/// Decides what becomes of a request that is unfinished when its action ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestKind {
    /// It finishes, because cancelling it would leave its outcome open.
    Write,
    /// It is cancelled.
    Other,
}

/// The unfinished requests of an action. Dropping this cancels them.
pub(crate) struct Pending {
    context: Arc<Context>,
    running: FuturesUnordered<Abortable<Fut<'static, Completion>>>,
    awaited: BTreeMap<u64, PendingRequest>,
    /// The lasting idempotency keys of its mutations, with hashes of their arguments.
    keys: BTreeMap<String, [u8; 32]>,
    /// By time and then by id, which is the order in which they must fire.
    timers: BTreeSet<(Mono, u64)>,
    /// The number of requests that [`MAX_REQUESTS`] limits.
    count: usize,
    has_started: bool,
    /// The number of its reads and writes of streams.
    chunks: usize,
}

impl Pending {
    pub fn new(context: Arc<Context>) -> Self {
        Self {
            context,
            running: FuturesUnordered::new(),
            awaited: BTreeMap::new(),
            keys: BTreeMap::new(),
            timers: BTreeSet::new(),
            count: 0,
            has_started: false,
            chunks: 0,
        }
    }

    /// Starts new requests and cancels others.
    pub fn update(
        &mut self,
        requests: Vec<Value>,
        mut attachments: Attachments,
        cancelled: &[u64],
    ) -> Result<(), Failed> {
        let is_counted = |request: &&Value| {
            !matches!(request["op"].as_str(), Some("sleep" | "stream" | "write"))
        };
        self.has_started |= !requests.is_empty();
        self.count += requests.iter().filter(is_counted).count();
        if self.count > MAX_REQUESTS {
            return Err(self.broken(format!(
                "it made more than {MAX_REQUESTS} calls, fetches and crypto operations; split the work into scheduled actions"
            )));
        }
        let now = self.context.actions.node.group.now();
        for request in requests {
            let id = request["id"].as_u64().unwrap_or_default();
            if request["op"] == "sleep" {
                let delay = Duration::from_millis(request["ms"].as_u64().unwrap_or_default());
                self.timers.insert((now + delay, id));
            } else if request["op"] == "write" {
                let write: Write =
                    serde_json::from_value(request).map_err(|why| self.broken(why.to_string()))?;
                write.apply(&self.context, &mut attachments);
                self.chunks += 1;
            } else {
                self.start(id, request)?;
            }
        }
        if !cancelled.is_empty() {
            let ids = BTreeSet::from_iter(cancelled);
            self.timers.retain(|(_, id)| !ids.contains(id));
        }
        let cancelled = cancelled.iter().filter_map(|id| self.awaited.remove(id));
        cancelled.for_each(|request| request.abort.abort());
        match self.timers.len() > MAX_TIMERS {
            true => Err(self.broken(format!(
                "it has set more than {MAX_TIMERS} timers at a time; clear those that it no longer needs"
            ))),
            false => Ok(()),
        }
    }

    fn start(&mut self, id: u64, request: Value) -> Result<(), Failed> {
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
        let request: HostRequest = serde_json::from_value(request)
            .map_err(|why| self.broken(format!("it passed an invalid option: {why}")))?;
        let what = match &request {
            HostRequest::Mutation(call) => {
                self.check_key(call)?;
                Some(format!("mutation {}", call.name))
            }
            HostRequest::CreatePartition { .. } => Some("createPartition".to_owned()),
            HostRequest::SetQuota { .. } => Some("setQuota".to_owned()),
            HostRequest::DeletePartition { .. } => Some("deletePartition".to_owned()),
            HostRequest::ListPartitions => Some("listPartitions".to_owned()),
            HostRequest::Query(call) => Some(format!("query {}", call.name)),
            HostRequest::Fetch(_) => Some("a fetch".to_owned()),
            HostRequest::File(_) => Some("a file".to_owned()),
            HostRequest::Crypto(_) => Some("a crypto operation".to_owned()),
            HostRequest::Password(_) => Some("a password hash".to_owned()),
            HostRequest::Authenticate { .. } => Some("authenticate".to_owned()),
            HostRequest::SaveStep { name, .. } => Some(format!("the commit of step '{name}'")),
            HostRequest::EnableSteps | HostRequest::RejectStep { .. } => Some("a step".to_owned()),
            HostRequest::Stream(_) | HostRequest::Decompress { .. } => Some("a body".to_owned()),
            HostRequest::Respond(_) => Some("the end of its response".to_owned()),
            HostRequest::Disconnect => None,
        };
        self.chunks += usize::from(matches!(
            request,
            HostRequest::Stream(Operation::Read { .. })
        ));
        let kind = match request {
            HostRequest::Mutation(_)
            | HostRequest::CreatePartition { .. }
            | HostRequest::SetQuota { .. }
            | HostRequest::DeletePartition { .. }
            | HostRequest::SaveStep { .. } => RequestKind::Write,
            HostRequest::File(ref file) if file.is_independent_write() => RequestKind::Write,
            _ => RequestKind::Other,
        };
        let (context, (abort, registration)) = (self.context.clone(), AbortHandle::new_pair());
        let task = async move {
            let _held = memory;
            (id, context.perform(request).await)
        };
        self.running
            .push(Abortable::new(Box::pin(task), registration));
        self.awaited
            .insert(id, PendingRequest { abort, what, kind });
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

    /// The next request to finish; `None` if nothing is pending.
    pub async fn next(&mut self) -> Option<Completion> {
        let (completion, _) = self.next_described().await?;
        Some(completion)
    }

    async fn next_described(&mut self) -> Option<(Completion, String)> {
        let clock = &self.context.actions.node.group.env.clock;
        loop {
            let due = self.timers.first().map(|(at, _)| *at);
            let completion = tokio::select! {
                biased;
                Some(completion) = self.running.next() => completion,
                () = async { clock.sleep_until(due.unwrap_or_default()).await }, if due.is_some() => {
                    Ok((self.timers.pop_first()?.1, Ok(HostResponse::from(Ok(Value::Null)))))
                }
                else => return None,
            };
            if let Ok(completion) = completion {
                let request = self.awaited.remove(&completion.0);
                let what = request.and_then(|request| request.what);
                return Some((completion, what.unwrap_or_default()));
            }
        }
    }

    /// Waits for the writes that an action has left behind, as after `Promise.race`, and cancels its
    /// other requests. Only a mutation with different arguments changes the action's outcome.
    pub async fn finish(&mut self) -> Result<(), Failed> {
        self.timers.clear();
        self.awaited.retain(|_, request| {
            if request.kind != RequestKind::Write {
                request.abort.abort();
            }
            request.kind == RequestKind::Write
        });
        let mut result = Ok(());
        while let Some(((_, outcome), what)) = self.next_described().await {
            let why = match outcome.map(|response| response.result) {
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
        self.has_started
    }

    /// Whether the action has read or written more than a few chunks.
    pub fn is_streaming(&self) -> bool {
        self.chunks > FEW_CHUNKS
    }

    fn broken(&self, why: String) -> Failed {
        self.context.failure(code::INTERNAL, &why)
    }
}
