//! Runs actions and HTTP endpoints. An action alternates between steps of JavaScript, on a worker
//! that runs nothing else, and waiting for its requests, which takes no worker and no heap.

mod budget;
mod calls;
mod crypto;
pub(crate) mod fetch;
mod memory;
mod requests;
mod restores;
mod scheduled;
mod steps;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use axum::{body::Body, response::Response};
use flower_api::{
    access::Caller,
    actions::TIMED_OUT,
    limits::MIB,
    logs::Kind,
    sizing,
    wire::{Problem, code},
};
use flower_engine::{
    Deadline, Deployment, LogScope, deploy,
    fair::Account,
    js::action::{Failed, Run, Start},
    partition::Partition,
};
use futures::FutureExt;
use parking_lot::Mutex;
use prometheus::IntCounter;
use rand::{Rng, rngs::StdRng};

use crate::{
    env::{Fut, Mono},
    group::variables,
    metrics::Metrics,
    partition::write::prepare::no_application,
    service::Components,
    workers::{Class, Ended, Isolates, Report, Request},
};
use budget::Budget;
use requests::{Context, Pending};
use scheduled::Attempt;

/// The header of a job's mutation that has the revision of the job's lease.
pub(crate) const LEASED_AT: &str = "flower-leased-at";

/// Bundles that stay in memory.
const BUNDLES: usize = 2;
const DRAIN_POLL: Duration = Duration::from_millis(50);

/// The client API, as actions use it.
pub(crate) trait Gateway: Send + Sync {
    /// Serves a request for a query, a mutation or a receipt, made by [`Caller::Action`].
    fn call(&self, request: http::Request<Body>) -> Fut<'static, Response>;

    /// The claims of the user whose valid token is in an `Authorization` header, if it grants
    /// `partition`.
    fn user(
        &self,
        header: String,
        partition: Option<Partition>,
    ) -> Fut<'static, Result<Option<Arc<str>>, Box<Problem>>>;
}

/// A request to run an action or an endpoint.
pub(crate) struct Invocation {
    pub partition: Partition,
    pub name: String,
    pub endpoint: bool,
    pub caller: Caller,
    /// Separates the idempotency keys of different callers.
    pub subject: String,
    /// JSON of the arguments, or of the request.
    pub input: String,
    /// Present if it was scheduled.
    pub job: Option<Attempt>,
    pub scope: LogScope,
}

/// The actions of a node.
pub(crate) struct Actions {
    node: Arc<Components>,
    gateway: Box<dyn Gateway>,
    budget: Budget,
    pool: memory::Pool,
    fetcher: fetch::Fetcher,
    bundles: Mutex<VecDeque<Arc<Deployment>>>,
    random: Mutex<StdRng>,
    retry_mismatches: IntCounter,
}

impl Actions {
    pub fn start(
        node: &Arc<Components>,
        gateway: Box<dyn Gateway>,
        metrics: &Metrics,
    ) -> Arc<Self> {
        let group = &node.group;
        let actions = Arc::new(Self {
            node: node.clone(),
            gateway,
            budget: Budget::new(
                group.options.app.actions,
                metrics.functions.actions_running.clone(),
            ),
            pool: memory::Pool::default(),
            fetcher: fetch::Fetcher::new(&group.options.app, group.external.clone()),
            bundles: Mutex::default(),
            random: Mutex::new(group.env.seeds.child("actions").rng()),
            retry_mismatches: metrics.functions.retry_mismatches.clone(),
        });
        if !group.options.write.hold_jobs {
            group
                .env
                .tasks
                .spawn("scheduled actions", actions.clone().run_scheduled());
        }
        actions
    }

    /// The memory for the heaps of waiting actions, and that for their requests and responses.
    fn memory(&self) -> (u64, usize) {
        let limit = self
            .node
            .capacity
            .plan()
            .map_or(512 * MIB, |plan| plan.limit_bytes);
        let half = sizing::actions_bytes(limit) / 2;
        (half, half as usize)
    }

    /// Lets no further action start, and waits up to `limit` for the running ones.
    pub async fn drain(&self, limit: Duration) {
        self.budget.close();
        let env = &self.node.group.env;
        let deadline = env.clock.mono() + limit;
        while !self.budget.is_idle() && env.clock.mono() < deadline {
            env.sleep(DRAIN_POLL).await;
        }
    }

    /// Runs an action for a client. It continues if the client goes away.
    pub async fn call(self: &Arc<Self>, invocation: Invocation) -> Result<String, Box<Problem>> {
        let slot = self.budget.slot(&invocation.partition, false)?;
        let (send, result) = tokio::sync::oneshot::channel();
        let (actions, name) = (self.clone(), invocation.name.clone());
        self.node.group.env.tasks.spawn_brief("action", async move {
            let _ = send.send(actions.run(invocation, std::future::pending()).await);
            drop(slot);
        });
        result.await.map_err(|_| stopping())?.map_err(
            |Failed {
                 mut problem,
                 thrown,
             }| {
                if let Some(thrown) = thrown.filter(|_| self.node.group.settings.error_details) {
                    problem.detail = format!("{name} failed: {}", thrown.trim_end());
                }
                problem
            },
        )
    }

    /// Runs an action until it ends or `abort` resolves, and reports it.
    async fn run(
        self: &Arc<Self>,
        mut call: Invocation,
        abort: impl Future<Output = Box<Problem>>,
    ) -> Result<String, Failed> {
        let (group, mut report) = (&self.node.group, Report::default());
        let (begun, input) = (group.now(), std::mem::take(&mut call.input));
        let call = Arc::new(call);
        let result = tokio::select! {
            biased;
            result = self.execute(&call, input, &mut report) => result,
            problem = abort => Err(problem.into()),
            () = group.env.tasks.stopping() => Err(stopping().into()),
        };
        let problem = match &result {
            Err(failed) => Some((*failed.problem).clone()),
            Ok(response) => call
                .endpoint
                .then(|| fetch::server_error(response))
                .flatten(),
        };
        report.thrown = result
            .as_ref()
            .err()
            .and_then(|failed| failed.thrown.clone());
        if let Some(problem) = problem.as_ref().filter(|problem| problem.status >= 500) {
            let _span = call.scope.clone().run(LogScope::enter);
            let why = report.thrown.as_ref().unwrap_or(&problem.detail);
            tracing::warn!(target: "app", function = call.name, "{}", why.trim_end());
        }
        if report.declared {
            group
                .workers
                .meters()
                .ran(call.partition.name(), problem.as_ref());
        }
        let ended = Ended {
            kind: if call.endpoint {
                Kind::Endpoint
            } else {
                Kind::Action
            },
            partition: call.partition.name(),
            function: &call.name,
            scope: &call.scope,
            duration: group.now() - begun,
            problem: problem.as_ref(),
            cached: false,
        };
        group.workers.observer().ended(&ended, report);
        result
    }

    fn deployment(&self, partition: &Partition) -> Result<Arc<Deployment>, Box<Problem>> {
        let group = &self.node.group;
        let view = partition.view(group.consensus.view());
        let (hash, ..) = group
            .stored(deploy::active(&*view))?
            .ok_or_else(no_application)?;
        let mut bundles = self.bundles.lock();
        if let Some(known) = bundles.iter().find(|known| known.hash == hash) {
            return Ok(known.clone());
        }
        let loaded = group
            .stored(deploy::load(&*view, &hash))?
            .ok_or_else(no_application)?;
        bundles.truncate(BUNDLES - 1);
        bundles.push_front(loaded.clone());
        Ok(loaded)
    }

    async fn execute(
        self: &Arc<Self>,
        call: &Arc<Invocation>,
        input: String,
        report: &mut Report,
    ) -> Result<String, Failed> {
        let (group, deployment) = (&self.node.group, self.deployment(&call.partition)?);
        let manifest = &deployment.manifest;
        let declared = manifest
            .actions
            .get(&call.name)
            .cloned()
            .unwrap_or_default();
        let variables = group.variables(&variables::declarations(manifest)).await;
        let start = Start {
            name: &call.name,
            partition: call.partition.name(),
            caller: &call.caller,
            input: &input,
            endpoint: call.endpoint,
            variables: variables.for_action(),
            job: call.job.as_ref().map(|job| (&*job.id, job.attempt)),
            now_ms: group.agreed_time.clock.wall_ms(),
            entropy: self.random.lock().random(),
        };
        let mut run = Run::new(manifest, &group.settings.limits, start)?;
        if let Some(job) = &call.job {
            run.resume_job(job.idempotency_key(call).as_deref(), &job.steps);
        }
        report.declared = true;
        let (steps_bytes, clock) = (
            call.job.as_ref().map(Attempt::steps_bytes),
            &group.env.clock,
        );
        let memory = (self.pool).account(self.memory().1, call.job.is_some(), clock.clone());
        let bytes = input.len() + variables.bytes() + steps_bytes.unwrap_or(0);
        drop((input, variables));
        let deadline = group.now() + Duration::from_millis(declared.timeout_ms);
        let _input = memory.reserve(bytes).await?;
        let context = Context::new(self, call, &declared, run.redactor(), memory, deadline)?;
        let context = Arc::new(context);
        let mut pending = Pending::new(context.clone());
        let steps = async {
            let result = self
                .drive(&context, run, &deployment, &mut pending, report)
                .await;
            pending.finish(result.is_ok()).await.and(result)
        };
        let ended = context.in_time(steps).await;
        report.console.extend(pending.take_warnings());
        match ended {
            Some(Ok(response)) if call.endpoint => {
                self.fetcher.check_response(&call.name, response)
            }
            Some(result) => result.map_err(variables::classify),
            None => Err(timed_out(&call.name, declared.timeout_ms, pending.awaited()).into()),
        }
        .map_err(|mut failed: Failed| {
            // A declared fault is the action's own answer.
            if pending.has_started() && !failed.problem.code.starts_with("fault:") {
                failed.problem = started(failed.problem);
            }
            failed
        })
    }

    /// Alternates between the steps of an action and its requests.
    async fn drive(
        &self,
        context: &Context,
        mut run: Run,
        deployment: &Arc<Deployment>,
        pending: &mut Pending,
        report: &mut Report,
    ) -> Result<String, Failed> {
        let call = &context.call;
        loop {
            let (bundle, heaps) = (deployment.clone(), self.memory().0);
            let work = move |isolates: &mut Isolates, deadline: &Deadline| {
                let step = isolates.act(&mut run, &bundle, heaps, deadline);
                (run, step)
            };
            let step;
            (run, step) = self.on_worker(call, context.deadline(), work).await?;
            report.console.extend(pending.take_warnings());
            report.console.extend(step.console);
            pending.update(step.requests, &step.cancelled)?;
            if let Some(outcome) = step.outcome {
                return outcome;
            }
            let mut settled = Some(pending.next().await.ok_or_else(|| {
                broken(
                    &call.name,
                    "it waits for a promise that nothing can settle".into(),
                )
            })?);
            while let Some((id, outcome)) = settled {
                let now_ms = self.node.group.agreed_time.clock.wall_ms();
                context.memory.retain(run.settle(id, outcome?, now_ms))?;
                settled = pending.next().now_or_never().flatten();
            }
        }
    }

    /// Runs `work` on the action worker, in turn with other partitions and users.
    async fn on_worker<T: Send + 'static>(
        &self,
        call: &Invocation,
        deadline: Mono,
        work: impl FnOnce(&mut Isolates, &Deadline) -> T + Send + 'static,
    ) -> Result<T, Box<Problem>> {
        let (group, clock) = (&self.node.group, self.node.group.env.clock.clone());
        let request = Request {
            wall: group.action_workers.long_call_limit(),
            class: Class::Query,
            account: Account::new(call.partition.name(), &call.caller),
            bundle: None,
            deadline,
            scope: call.scope.clone(),
        };
        let timed = move |isolates: &mut Isolates, deadline: &Deadline| {
            let begun = clock.mono();
            (work(isolates, deadline), clock.mono() - begun)
        };
        let limit_ms = group.settings.limits.for_build().wall_ms;
        let ran = group.action_workers.run_request(request, timed).await;
        let (result, time) = ran.map_err(|problem| interrupted(&call.name, limit_ms, problem))?;
        group.workers.meters().charge(call.partition.name(), time);
        Ok(result)
    }
}

/// Marks the error of an action that may have had effects, so that no client repeats it unasked.
fn started(mut problem: Box<Problem>) -> Box<Problem> {
    (problem.retryable, problem.outcome) = (false, flower_api::wire::Outcome::Unknown);
    problem
}

/// Rewords the errors of a worker, which assume a transaction and say that nothing was written.
fn interrupted(name: &str, limit_ms: u64, mut problem: Box<Problem>) -> Box<Problem> {
    let what = match &*problem.code {
        code::BUDGET => {
            problem.setting = Some("FLOWER_LIMIT_BUILD_WALL_MS".into());
            format!("exceeded the time limit of {limit_ms} ms for computing without waiting")
        }
        code::TIMEOUT => "timed out while it waited for the worker that runs actions".to_owned(),
        _ => return problem,
    };
    problem.detail =
        format!("{name} {what}; its earlier mutations and fetches, if any, have taken effect");
    problem
}

fn stopping() -> Box<Problem> {
    let detail = "the node stopped while the action was running; it may have had some effects";
    started(Box::new(Problem::new(
        500,
        code::INTERNAL,
        "Action interrupted",
        detail,
    )))
}

fn timed_out(name: &str, limit_ms: u64, awaited: Option<String>) -> Box<Problem> {
    let awaited = awaited
        .map(|what| format!(" while it waited for {what}"))
        .unwrap_or_default();
    let detail = format!(
        "{name} exceeded its timeoutMs of {limit_ms}{awaited}; it may have had some effects"
    );
    started(Box::new(Problem::new(
        504,
        TIMED_OUT,
        "Action timed out",
        detail,
    )))
}

/// The failure of an action for a reason that only the logs may show.
fn broken(name: &str, why: String) -> Failed {
    let detail =
        format!("{name} failed; find this request id with `flower logs --failed` to see the error");
    let problem = Box::new(Problem::new(500, code::INTERNAL, "Internal error", detail));
    Failed {
        problem,
        thrown: Some(why),
    }
}
