//! Runs an action from its start to its reply.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use flower_api::{logs::Kind, wire::Problem};
use flower_engine::{
    Deployment, LogScope, deploy,
    js::action::{Failed, Run, Start},
    partition::Partition,
};
use flower_group::{
    group::variables,
    metrics::Metrics,
    workers::{FinishedCall, Report, problems::no_application},
};
use flower_runtime::{env::Fut, net::turns::Turns};
use parking_lot::Mutex;
use rand::RngExt;

use crate::{
    actions::{Actions, Attempt, Invocation, Node, Users},
    context::Context,
    driver::{Driver, pending::Pending},
    endpoint::{self, Link, Reply, Transport},
    fetch,
    handlers::calls,
    memory, passwords,
    problems::{started, stopping, timed_out},
    slots::ActionSlots,
};

impl Actions {
    /// Starts the node's actions.
    pub fn start(node: Node, users: Box<dyn Users>, metrics: &Metrics) -> Arc<Self> {
        let group = node.group.clone();
        let actions = Arc::new(Self {
            node,
            users,
            slots: ActionSlots::new(
                group.settings.actions.concurrency,
                group.env.memory(),
                metrics.functions.actions_running.clone(),
            ),
            pool: memory::Pool::new(group.env.memory()),
            passwords: passwords::Passwords::default(),
            fetcher: fetch::Fetcher::new(&group.settings.actions, group.external.clone()),
            bundles: Mutex::default(),
            random: Mutex::new(group.env.seeds.child("actions").rng()),
            call_turns: Turns::new(group.env.clock.clone(), calls::CONCURRENT_CALLS),
            retry_mismatches: metrics.functions.retry_mismatches.clone(),
        });
        if !group.settings.hold_jobs {
            group
                .env
                .tasks
                .spawn("scheduled actions", actions.clone().run_scheduled());
        }
        actions
    }

    /// Starts an action for a client, and returns its reply. It continues if the client goes away.
    pub fn call(
        self: &Arc<Self>,
        invocation: Invocation,
        transport: Transport,
    ) -> Result<Fut<'static, Result<Reply, Box<Problem>>>, Box<Problem>> {
        let slot = self.slots.slot(&invocation.partition, false)?;
        let (send, reply) = tokio::sync::oneshot::channel();
        let link = Arc::new(Link::new(transport, send));
        let waiting = link.disconnected.clone().drop_guard();
        let (actions, name) = (self.clone(), invocation.name.clone());
        self.node.group.env.tasks.spawn_brief("action", async move {
            let result = match actions.node.group.admit_action().await {
                Ok(()) => actions.run(invocation, &link, std::future::pending()).await,
                Err(problem) => Err(problem.into()),
            };
            link.reply(result.map(|json| Reply { json, body: None }));
            drop(slot);
        });
        let shows_details = self.node.group.settings.error_details;
        Ok(Box::pin(async move {
            let reply = reply.await;
            waiting.disarm();
            reply.map_err(|_| stopping())?.map_err(|mut failed| {
                if let Some(thrown) = failed.thrown.filter(|_| shows_details) {
                    failed.problem.detail = format!("{name} failed: {}", thrown.trim_end());
                }
                failed.problem
            })
        }))
    }

    /// Runs an action until it ends or `abort` resolves, and reports it.
    pub(crate) async fn run(
        self: &Arc<Self>,
        mut call: Invocation,
        link: &Arc<Link>,
        abort: impl Future<Output = Box<Problem>>,
    ) -> Result<String, Failed> {
        let (group, mut report) = (&self.node.group, Report::default());
        let (begun, input) = (group.now(), std::mem::take(&mut call.input));
        report.caller = call.caller.clone();
        let call = Arc::new(call);
        let result = tokio::select! {
            biased;
            result = self.execute(&call, link, input, &mut report) => result,
            problem = abort => Err(problem.into()),
            () = group.env.tasks.stopping() => Err(stopping().into()),
        };
        let result = result.map_err(|failed| match call.endpoint {
            true => link.explain(failed),
            false => failed,
        });
        let problem = match &result {
            Err(failed) => Some((*failed.problem).clone()),
            Ok(response) => call
                .endpoint
                .then(|| endpoint::server_error(response))
                .flatten(),
        };
        report.thrown = result
            .as_ref()
            .err()
            .and_then(|failed| failed.thrown.clone());
        if let Some(problem) = problem
            .as_ref()
            .filter(|problem| problem.status >= 500 || report.thrown.is_some())
        {
            let _span = call.scope.clone().run(LogScope::enter);
            let why = report.thrown.as_ref().unwrap_or(&problem.detail);
            tracing::warn!(target: "app", function = call.name, "{}", why.trim_end());
        }
        let meters = group.workers.meters();
        meters.action_ended(call.partition.name(), call.job.is_some(), problem.as_ref());
        let ended = FinishedCall {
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

    pub(crate) fn deployment(
        &self,
        partition: &Partition,
    ) -> Result<Arc<Deployment>, Box<Problem>> {
        let group = &self.node.group;
        let view = partition.view(group.consensus.view());
        let (hash, ..) = group
            .stored(deploy::active(&*view))?
            .ok_or_else(no_application)?;
        let mut bundles = self.bundles.lock();
        let mut loaded = bundles.iter().filter_map(Weak::upgrade);
        if let Some(known) = loaded.find(|known| known.hash == hash) {
            return Ok(known);
        }
        let mut loaded = group
            .stored(deploy::load(&*view, &hash))?
            .ok_or_else(no_application)?;
        group.workers.bundles().share_source(&mut loaded);
        bundles.retain(|known| known.strong_count() > 0);
        bundles.push(Arc::downgrade(&loaded));
        Ok(loaded)
    }

    async fn execute(
        self: &Arc<Self>,
        call: &Arc<Invocation>,
        link: &Arc<Link>,
        input: String,
        report: &mut Report,
    ) -> Result<String, Failed> {
        let (group, deployment) = (&self.node.group, self.deployment(&call.partition)?);
        let manifest = &deployment.manifest;
        let declared = call.declaration(&deployment)?;
        if call.caller.is_end_user() {
            let view = call.partition.view(group.consensus.view());
            let outdated = group.stored(deploy::outdated_rules(&*view))?;
            outdated.map_or(Ok(()), |problem| Err(Box::new(problem)))?;
        }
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
        if let Some(url) = &group.settings.actions.public_url {
            run.set_public_url(&url.origin().ascii_serialization());
        }
        report.declared = true;
        let (steps_bytes, clock) = (
            call.job.as_ref().map(Attempt::steps_bytes),
            &group.env.clock,
        );
        let limit = self.plan().data_bytes as usize;
        let memory = (self.pool).account(limit, &call.partition, call.job.is_some(), clock.clone());
        let bytes = input.len() + variables.bytes() + steps_bytes.unwrap_or(0);
        drop((input, variables));
        let deadline = group.now() + Duration::from_millis(declared.timeout_ms);
        let _input = memory.reserve(bytes).await?;
        let context = Context::new(
            self,
            (call, link),
            &declared,
            run.redactor(),
            memory,
            deadline,
        )?;
        let context = Arc::new(context);
        let mut pending = Pending::new(context.clone());
        let steps = async {
            let driver = Driver::new(&context, deployment.clone());
            let result = driver.drive(run, &mut pending, report).await;
            pending.finish().await.and(result)
        };
        let ended = context.in_time(steps).await;
        report.console.extend(pending.take_warnings());
        match ended {
            Some(Ok(response)) if call.endpoint => {
                endpoint::check_response(&self.fetcher, &call.name, response)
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
}
