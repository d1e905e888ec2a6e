//! Runs scheduled actions. Each is a message in its action's queue, and the leader is that queue's
//! worker: it claims the message, renews the lease while the action runs, and then acknowledges or
//! releases it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use flower_api::{
    access::Caller,
    actions::{DIFFERENT_ARGUMENTS, INVALID_STEP, LEASE_MS, MUTATIONS_STEP},
    errors,
    wire::Problem,
};
use flower_cluster::calls::OwnCalls;
use flower_engine::{LogScope, ViewError, js::action::Failed, partition::Partition};
use flower_group::write::scheduler::agenda::{Agenda, Run};
use flower_runtime::env::Fatal;
use flower_store::sabotage::{Fix, is_reverted};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};
use tokio::sync::oneshot;

use super::driver::STATE_LOST;
use crate::{
    actions::{Actions, Attempt, Invocation},
    handlers::calls::{PERSISTENCE, result_of},
    journal::Journal,
};

const MAX_CLAIMS: usize = 32;
const RENEW_EVERY: Duration = Duration::from_millis(LEASE_MS / 4);
/// The pause after a claim that got nothing, and while no slot is free.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest sleep while an action is scheduled, which bounds lateness after a clock step.
const MAX_SLEEP_MS: u64 = 60_000;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Message {
    id: String,
    body: Box<RawValue>,
    attempt: u64,
    lease: Value,
    created_at: Option<u64>,
    #[serde(default)]
    steps: BTreeMap<String, String>,
}

impl Actions {
    pub(crate) async fn run_scheduled(self: Arc<Self>) -> Result<(), Fatal> {
        let group = &self.node.group;
        let mut leadership = group.consensus.leadership();
        loop {
            let leads = leadership.borrow_and_update().is_some();
            tokio::select! {
                biased;
                () = group.env.tasks.stopping() => return Ok(()),
                Ok(()) = leadership.changed() => {}
                Err(error) = self.lead(), if leads => group.env.pause_after(error).await?,
            }
        }
    }

    async fn lead(self: &Arc<Self>) -> Result<(), ViewError> {
        let (env, consensus) = (&self.node.group.agreed_time, &self.node.group.consensus);
        let (mut applied, mut deployments) = (consensus.applied(), consensus.deployments());
        let (mut agenda, mut claims) = (Agenda::of_actions(), FuturesUnordered::new());
        let mut jobs = FuturesUnordered::new();
        loop {
            let index = applied
                .borrow_and_update()
                .position
                .map_or(0, |at| at.index);
            let deploying = index < *deployments.borrow_and_update();
            let (now, view) = (env.clock.wall_ms(), consensus.view());
            agenda.follow(&*view, index, consensus.recent(), now)?;
            let free_slots = (self.slots.scheduled_capacity()).min(MAX_CLAIMS - claims.len());
            for run in agenda.take_due(&*view, now, free_slots)? {
                claims.push(self.claim(run));
            }
            drop(view);
            let next = agenda.next();
            let sleep = match next.unwrap_or(0).saturating_sub(now) {
                0 if free_slots == 0 => PAUSE,
                ms => Duration::from_millis(ms.clamp(1, MAX_SLEEP_MS)),
            };
            tokio::select! {
                biased;
                Some((run, job)) = claims.next() => {
                    agenda.finish(&run);
                    if let Some(ended) = job {
                        agenda.job_started(&run);
                        jobs.push(FutureExt::map(ended, move |_| run));
                    }
                }
                Some(run) = jobs.next() => agenda.job_ended(&run),
                Ok(()) = deployments.changed() => {}
                Ok(()) = applied.changed(), if deploying || agenda.has_timers => {}
                () = env.sleep(sleep), if next.is_some() => {}
                () = env.clock.stepped(now), if next.is_some() => {}
                else => return Ok(()),
            }
        }
    }

    /// Calls a method of an action's queue.
    pub(crate) async fn on_queue(
        &self,
        (partition, name): (&Partition, &str),
        method: &str,
        value: &Value,
        options: Value,
    ) -> Result<String, Box<Problem>> {
        let args = json!({ "name": name, "method": method, "value": value, "options": options });
        let (key, args) = (self.new_key(), args.to_string());
        let calls = OwnCalls::new(&self.node.dispatcher, partition);
        let mutated = calls.mutate(("__actions.job", &key), &args, None, PERSISTENCE);
        result_of(mutated.await?.returned)
    }

    /// Claims the action's first due message, and starts it. The channel closes when it ends.
    async fn claim(self: &Arc<Self>, run: Run) -> (Run, Option<oneshot::Receiver<()>>) {
        let (env, partition, name) = (&self.node.group.env, run.0.clone(), run.1.name.clone());
        let rollbacks = self.rollbacks(&partition);
        let claimed = async {
            if self.pool.is_short(&partition) {
                return None;
            }
            let slot = self.slots.slot(&partition, true).ok()?;
            let messages = self
                .on_queue((&partition, &name), "claim", &Value::Null, Value::Null)
                .await;
            let messages = messages.inspect_err(
                |problem| debug!(%partition, name, %problem, "cannot claim an action"),
            );
            Some((
                slot,
                serde_json::from_str::<Vec<Message>>(&messages.ok()?)
                    .ok()?
                    .pop()?,
            ))
        };
        match claimed.await {
            Some((slot, message)) => {
                let (running, ended) = oneshot::channel();
                let (actions, tasks) = (self.clone(), env.tasks.clone());
                let is_restored = rollbacks.may_affect(&message.id);
                let leased_at = message.lease["token"].as_u64();
                env.tasks.spawn_brief("scheduled action", async move {
                    tokio::select! {
                        biased;
                        () = tasks.stopping() => {}
                        () = actions.interrupted_by_restore(&partition, leased_at, is_restored) => {}
                        () = actions.work((&partition, &name), message) => {}
                    }
                    drop((slot, running));
                });
                (run, Some(ended))
            }
            None => {
                env.sleep(PAUSE).await;
                (run, None)
            }
        }
    }

    async fn work(
        self: &Arc<Self>,
        queue @ (partition, name): (&Partition, &str),
        mut message: Message,
    ) {
        let group = &self.node.group;
        let mutations = Arc::new(Journal::resume(message.steps.remove(MUTATIONS_STEP)));
        let tracer = group.workers.observer().tracer();
        let span = tracer.and_then(|tracer| tracer.request(&http::HeaderMap::new(), true));
        let id = Arc::<str>::from(format!("{}.{}", message.id, message.attempt));
        let (logged, tenant) = (id.clone(), partition.clone());
        let scope = LogScope::of_request(
            id,
            span.as_ref().map(|span| span.context),
            move || tracing::error_span!(target: log_target!(), "job", request_id = &*logged, partition = %tenant),
        );
        let invocation = Invocation {
            partition: partition.clone(),
            name: name.to_owned(),
            endpoint: false,
            caller: Caller::Admin,
            is_confined: false,
            user: None,
            subject: String::new(),
            input: message.body.get().to_owned(),
            job: Some(Attempt {
                id: message.id,
                attempt: message.attempt,
                lease: message.lease.clone(),
                created_at: message.created_at,
                steps: match is_reverted(Fix::StepsKept) {
                    true => BTreeMap::new(),
                    false => message.steps,
                },
                mutations: mutations.clone(),
            }),
            scope,
        };
        let failed = self
            .run(
                invocation,
                &Arc::default(),
                self.renew(queue, &message.lease),
            )
            .await
            .err();
        if let Some((tracer, mut span)) = tracer.zip(span) {
            span.name = format!("action {name}");
            span.attributes
                .push(("flower.partition", partition.name().into()));
            span.error = failed.as_ref().map(|failed| failed.problem.code.clone());
            tracer.finish(span, group.now());
        }
        // If this fails, the lease expires and the action runs again.
        if let Err(problem) = self.end(queue, &message.lease, failed, &mutations).await {
            debug!(%partition, name, %problem, "cannot record the outcome of an action");
        }
    }

    /// Deletes a job, or stores why its attempt has failed and which mutations it has run.
    async fn end(
        &self,
        queue: (&Partition, &str),
        lease: &Value,
        failed: Option<Failed>,
        mutations: &Journal,
    ) -> Result<String, Box<Problem>> {
        let Some(failed) = failed else {
            return self.on_queue(queue, "ack", lease, Value::Null).await;
        };
        if let Some(json) = mutations.changes() {
            let step = json!({ "name": MUTATIONS_STEP, "result": json });
            if let Err(problem) = self.on_queue(queue, "step", lease, step).await {
                debug!(%problem, "cannot store the mutations of a job");
            }
        }
        let method = match &*failed.problem.code {
            // Another attempt would repeat its requests, and could fail in the same way.
            DIFFERENT_ARGUMENTS | INVALID_STEP | STATE_LOST => "fail",
            _ => "release",
        };
        let error = json!({ "error": failed.thrown.unwrap_or(failed.problem.detail) });
        self.on_queue(queue, method, lease, error).await
    }

    /// Renews a lease, and returns once it is lost. Another attempt may then start.
    async fn renew(&self, queue: (&Partition, &str), lease: &Value) -> Box<Problem> {
        let env = &self.node.group.env;
        loop {
            env.sleep(RENEW_EVERY).await;
            let extend = self.on_queue(queue, "extend", lease, Value::Null);
            match env
                .within(Duration::from_millis(LEASE_MS) - RENEW_EVERY, extend)
                .await
            {
                Some(Ok(_)) => {}
                Some(Err(problem)) => return problem,
                None => {
                    let detail =
                        "the action was stopped because its lease could not be renewed in time";
                    return Box::new(errors::STALE_LEASE.problem(detail));
                }
            }
        }
    }
}
