//! Carries out the requests of one action.

use std::sync::Arc;

use flower_api::{
    access::forbidden, actions::Action, errors, logs::Line, partitions::Quota, wire::Problem,
};
use flower_cluster::cluster::QuotaChange;
use flower_engine::{
    Deadline, LogScope,
    js::action::{Failed, Redactor},
    partition::catalog::{State, Tenancy},
};
use flower_group::workers::{Isolates, Placement};
use flower_runtime::env::Mono;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::{
    Actions, Invocation, broken, calls, crypto,
    driver::on_thread,
    endpoint::{self, Link},
    fetch,
    memory::Account,
    partitions, steps,
    streams::{self, Streams},
    wire::{WireBody, WireResponse},
};

/// Fetches that one action has in flight, and likewise its calls. Further ones wait their turn.
const CONCURRENCY: usize = 16;

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(super) enum HostRequest {
    Query(calls::Call),
    Mutation(calls::Call),
    Fetch(fetch::FetchRequest),
    File(super::files::FileRequest),
    Crypto(crypto::Operation),
    Password(super::passwords::Operation),
    CreatePartition {
        name: String,
        quota: Quota,
    },
    SetQuota {
        name: String,
        quota: QuotaChange,
    },
    DeletePartition {
        name: String,
    },
    ListPartitions,
    Authenticate {
        header: String,
        any_partition: bool,
    },
    EnableSteps,
    SaveStep {
        name: String,
        result: String,
    },
    RejectStep {
        why: String,
    },
    Stream(streams::Operation),
    Decompress {
        format: String,
        body: WireBody,
    },
    Respond(WireResponse),
    /// Resolves if the client of an endpoint leaves.
    Disconnect,
}

/// A value for the action, or the object from which it builds an exception.
pub(super) type HostResult = Result<Value, Value>;

/// The outcome of a request, with the bytes that it has read from a stream.
pub(super) struct HostResponse {
    pub result: HostResult,
    pub attachment: Option<Box<[u8]>>,
}

impl From<HostResult> for HostResponse {
    fn from(result: HostResult) -> Self {
        Self {
            result,
            attachment: None,
        }
    }
}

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
    pub memory: Arc<Account>,
    pub link: Arc<Link>,
    pub streams: Streams,
    /// Lines for the log of calls.
    pub warnings: Mutex<Vec<Line>>,
    /// The issue time of the oldest user token that it has been given.
    pub issued_ms: Mutex<Option<u64>>,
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
        (call, link): (&Arc<Invocation>, &Arc<Link>),
        declared: &Action,
        redactor: &Redactor,
        memory: Account,
        deadline: Mono,
    ) -> Result<Self, Box<Problem>> {
        let (streams, body_bytes) = (
            Streams::default(),
            actions.node.group.options.app.body_bytes,
        );
        if let Some(upload) = link.take_upload(declared.max_body_bytes.unwrap_or(body_bytes as u64))
        {
            streams.add(upload);
        }
        Ok(Self {
            epoch: tenancy(actions, call)?.map(|tenancy| tenancy.epoch),
            actions: actions.clone(),
            call: call.clone(),
            redactor: redactor.clone(),
            strict_retries: declared.strict_retries,
            memory: Arc::new(memory),
            link: link.clone(),
            streams,
            warnings: Mutex::default(),
            issued_ms: Mutex::new(call.issued_ms),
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
            true => Err(Box::new(errors::UNKNOWN_PARTITION.problem(detail()))),
            false => Ok(()),
        }
    }

    /// Fails unless the action may reach beyond its own partition.
    pub fn check_grant(&self) -> Result<(), Box<Problem>> {
        let why = || {
            format!(
                "{} must declare managesPartitions: true to create or call other partitions, or to set quotas",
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

    /// The claims of the user whose token is in an `Authorization` header, or null.
    async fn authenticate(
        &self,
        header: String,
        any_partition: bool,
    ) -> Result<Value, Box<Problem>> {
        let partition = (!any_partition).then(|| self.call.partition.clone());
        let Some(user) = self.actions.gateway.user(header, partition).await? else {
            return Ok(Value::Null);
        };
        let mut oldest = self.issued_ms.lock();
        *oldest = oldest.iter().copied().chain(user.issued_ms).min();
        Ok(json!(user.claims))
    }

    pub async fn perform(self: Arc<Self>, request: HostRequest) -> Result<HostResponse, Failed> {
        let actions = &self.actions;
        let result = match request {
            HostRequest::Query(query) => {
                let _turn = self.calls.acquire().await;
                // A result arrives whole, so a job waits for room before it asks.
                self.memory.reserve(0).await?;
                calls::query(&self, query).await.map(Value::from)
            }
            HostRequest::Mutation(mutation) => {
                let _turn = self.calls.acquire().await;
                calls::mutation(&self, mutation).await?.map(Value::from)
            }
            HostRequest::Fetch(request) => {
                let _turn = self.fetches.acquire().await;
                return Ok(fetch::fetch(&self, request).await.into());
            }
            HostRequest::File(request) => super::files::perform(&self, request).await,
            HostRequest::Crypto(operation) => {
                let seed = rand::RngExt::random(&mut *actions.random.lock());
                let work =
                    move |_: &mut Isolates, _, deadline: &Deadline| operation.run(seed, deadline);
                return Ok(match on_thread(&self, Placement::Anywhere, work).await {
                    Ok((outcome, _)) => outcome.into(),
                    Err(problem) => HostResult::Err(exception(&problem)).into(),
                });
            }
            HostRequest::Password(operation) => {
                let _turn = self.calls.acquire().await;
                super::passwords::perform(&self, operation).await
            }
            HostRequest::CreatePartition { name, quota } => partitions::create(&self, name, quota)
                .await
                .map(Value::from),
            HostRequest::SetQuota { name, quota } => partitions::set_quota(&self, &name, quota)
                .await
                .map(Value::from),
            HostRequest::DeletePartition { name } => {
                partitions::delete(&self, &name).await?.map(Value::from)
            }
            HostRequest::ListPartitions => partitions::list(&self).await.map(Value::from_iter),
            HostRequest::Authenticate {
                header,
                any_partition,
            } => self.authenticate(header, any_partition).await,
            HostRequest::EnableSteps => Ok(steps::enable(&self).await?.into()),
            HostRequest::SaveStep { name, result } => {
                let _turn = self.calls.acquire().await;
                Ok(steps::save(&self, &name, result).await?.into())
            }
            HostRequest::RejectStep { why } => return Err(steps::rejection(&self, &why)),
            HostRequest::Stream(operation) => return Ok(operation.run(&self).await),
            HostRequest::Decompress { format, body } => {
                return Ok(streams::decompress(&self, &format, body).into());
            }
            HostRequest::Respond(response) => {
                return endpoint::respond(&self, response)
                    .await
                    .map(HostResponse::from);
            }
            HostRequest::Disconnect => {
                self.link.disconnected.cancelled().await;
                Ok(Value::Null)
            }
        };
        Ok(result.map_err(|problem| exception(&problem)).into())
    }
}
