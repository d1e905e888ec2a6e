//! The state of one running action.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use flower_api::{access::forbidden, actions::Action, errors, logs::Line, wire::Problem};
use flower_cluster::calls::{Guard, OwnCalls};
use flower_engine::{
    Deadline, LogScope,
    js::action::{Failed, Redactor},
    partition::{
        Partition,
        catalog::{State, Tenancy},
    },
};
use flower_group::{
    users::User,
    workers::{Assignment, Isolates, Placement, StepRequest, Ticket},
};
use flower_runtime::env::Mono;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{
    actions::{Actions, Invocation},
    endpoint::Link,
    memory::Account,
    problems::{broken, interrupted},
    streams::Streams,
};

/// Fetches that one action has in flight, and likewise its calls. Further ones wait their turn.
const CONCURRENCY: usize = 16;

/// What the requests of one action share.
pub(crate) struct Context {
    pub actions: Arc<Actions>,
    pub call: Arc<Invocation>,
    pub redactor: Redactor,
    pub memory: Arc<Account>,
    pub link: Arc<Link>,
    pub streams: Streams,
    /// Lines for the log of calls.
    pub warnings: Mutex<Vec<Line>>,
    /// The user tokens that it has been given.
    pub tokens: Mutex<Vec<Arc<User>>>,
    /// The epoch of its partition when it started.
    epoch: Option<u64>,
    manages_partitions: bool,
    deadline: Mono,
    pub(crate) fetches: Semaphore,
    pub(crate) calls: Semaphore,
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
            actions.node.group.settings.actions.body_bytes,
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
            memory: Arc::new(memory),
            link: link.clone(),
            streams,
            warnings: Mutex::default(),
            tokens: Mutex::new(Vec::from_iter(call.user.clone())),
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

    /// The issue time of the oldest user token that it has been given.
    pub fn issued_ms(&self) -> Option<u64> {
        let tokens = self.tokens.lock();
        tokens.iter().filter_map(|user| user.issued_ms).min()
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

    /// Makes calls as the service, for as long as the action's partition exists.
    pub fn calls_in(self: &Arc<Self>, partition: &Partition) -> OwnCalls {
        OwnCalls {
            scope: self.call.scope.clone(),
            guard: Some(self.clone()),
            ..OwnCalls::new(&self.actions.node.dispatcher, partition)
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
}

impl Guard for Context {
    fn check(&self) -> Result<(), Box<Problem>> {
        self.check_partition()
    }
}

/// How long a step waits for another one on its thread, besides the time that a replay would take.
pub(crate) const MIN_THREAD_WAIT: Duration = Duration::from_millis(100);

/// Runs `work` on an action thread, in turn with other partitions and users. Also returns its time.
pub(crate) async fn on_thread<T: Send + 'static>(
    context: &Context,
    placement: Placement,
    work: impl FnOnce(&mut Isolates, Assignment, &Deadline) -> T + Send + 'static,
) -> Result<(T, Duration), Box<Problem>> {
    let Context { actions, call, .. } = context;
    let (group, plan) = (&actions.node.group, actions.plan());
    let mut function = DefaultHasher::new();
    (&call.partition, &call.name).hash(&mut function);
    // While memory is short, waiting actions are replayed, and fewer threads can fill a heap.
    let balance = group.env.memory().balance();
    let free_bytes = balance.available_for(group.action_workers.heap_bytes());
    let threads = (free_bytes / group.settings.limits.heap_bytes).clamp(1, plan.threads as u64);
    let ceiling = plan.total_bytes.saturating_sub(actions.pool.used() as u64);
    let request = StepRequest {
        ticket: Ticket {
            account: match call.endpoint {
                true => {
                    flower_engine::fair::Account::of_endpoint(call.partition.name(), &call.name)
                }
                false => flower_engine::fair::Account::new(call.partition.name(), &call.caller),
            },
            function: function.finish(),
            placement,
        },
        threads: threads as usize,
        heaps_bytes: free_bytes.max(balance.limits.allowance).min(ceiling),
        deadline: context.deadline(),
        scope: call.scope.clone(),
    };
    let clock = group.env.clock.clone();
    let timed = move |isolates: &mut Isolates, on: Assignment, deadline: &Deadline| {
        let begun = clock.mono();
        (work(isolates, on, deadline), clock.mono() - begun)
    };
    let limit_ms = group.settings.limits.for_build().wall_ms;
    let ran = group.action_workers.run(request, timed).await;
    let (result, time) = ran.map_err(|problem| interrupted(&call.name, limit_ms, problem))?;
    group.workers.meters().charge(call.partition.name(), time);
    Ok((result, time))
}
