//! The write path: `route` finds the leader, `driver` runs the sequencer, `prepare` evaluates a
//! command on a worker, and `proposer` appends batches to the log.
//!
//! The sequencer sits behind a lock, not in a task. A worker that finishes a mutation steps it
//! and picks up the next mutation itself, so a queue of calls needs only one wake-up.

pub(crate) mod backfill;
mod driver;
mod memory_wait;
mod observe;
pub mod prepare;
mod proposer;
mod quota;
pub mod relay;
pub mod retry;
pub mod route;
pub mod scheduler;
mod startup;
pub mod tracker;

use std::sync::Arc;

use bytes::Bytes;
use flower_api::{access::Caller, backup::hold::JobHold, errors, wire::Problem};
use flower_engine::{
    PatchBuilder,
    partition::{restore::rollbacks::is_table_import, restored::hold_jobs},
    sequencer::{Command, Event, Refusal, Reply, Sequencer, SequencerSettings},
};
use flower_raft::Consensus;
use flower_runtime::{
    env::{Env, Fatal, Fut, Mono, Tasks},
    net::permit::MemoryPermit,
};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::quota::Gate;
use crate::{metrics::Metrics, workers::Workers};
use driver::Driver;
use startup::StartupGate;

/// The writer's dependencies.
#[derive(Clone)]
pub struct WriterParts {
    /// The node's environment.
    pub env: Env,
    /// Replication.
    pub consensus: Consensus,
    /// The JavaScript workers.
    pub workers: Workers,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// How long receipts are kept, in milliseconds.
    pub retention_ms: u64,
}

/// Submits commands to the sequencer. Cheap to clone.
#[derive(Clone)]
pub struct Writer(Arc<Shared>);

struct Shared {
    tasks: Tasks,
    gate: Gate,
    startup: StartupGate,
    /// `None` once the node has stopped or failed.
    driver: Mutex<Option<Driver>>,
}

/// An effect that needs the async runtime.
enum Deferred {
    WakeAt(Mono),
    Spawn(&'static str, Fut<'static, ()>),
}

impl Writer {
    /// Starts the sequencer, which runs until the node stops.
    pub fn start(mut parts: WriterParts, settings: SequencerSettings) -> Self {
        parts.env.tasks = parts.env.tasks.for_consensus();
        let tasks = parts.env.tasks.clone();
        let writer = Self(Arc::new(Shared {
            tasks: tasks.clone(),
            gate: Gate {
                tasks: tasks.clone(),
                consensus: parts.consensus.clone(),
                meters: parts.workers.meters().clone(),
            },
            startup: StartupGate::new(&parts.env),
            driver: Mutex::default(),
        }));
        let (proposals, to_propose) = mpsc::unbounded_channel();
        let (defer, deferred) = mpsc::unbounded_channel();
        let sequencer = Sequencer::new(settings).with_linger(BATCH_WAIT_MS);
        let driver = Driver::new(sequencer, parts.clone(), writer.clone(), proposals, defer);
        *writer.0.driver.lock() = Some(driver);
        tasks.spawn(
            "proposer",
            proposer::proposer(parts.clone(), to_propose, writer.clone()),
        );
        tasks.spawn("sequencer", Owner(writer.clone()).run(parts, deferred));
        writer
    }

    /// Submits a command. Leader only. The command keeps its memory permit `permit` until it
    /// completes or expires, even if the caller goes away.
    ///
    /// # Errors
    /// See [`Refusal`].
    pub async fn submit(
        &self,
        command: Command,
        permit: MemoryPermit,
        deadline: Mono,
    ) -> Result<Reply, Refusal> {
        if self.0.gate.consensus.damage().refuses_writes() {
            return Err(Refusal::NotLeading);
        }
        if self.0.startup.is_closed() && !prepare::is_upkeep(&command) {
            let passed = Box::pin(self.0.startup.pass(deadline)).await;
            passed.map_err(Refusal::Problem)?;
        }
        // Every mutation arrives here, so its rate is limited for the group as a whole.
        // The leases of scheduled actions must not lapse when a tenant has used up its calls.
        if let Command::Mutate(call) = &command
            && !(call.caller == Caller::Action && call.name.starts_with("__"))
        {
            let admitted = self.0.gate.call(&call.scope.partition, &call.caller);
            admitted.map_err(Refusal::Problem)?;
        }
        if matches!(&command, Command::Mutate(call) if is_table_import(&call.name, call.key.as_str()))
        {
            Box::pin(self.0.gate.consensus.retention().wait_for_archiver()).await;
        }
        let (response, receiver) = oneshot::channel();
        if !self.drive(|driver| driver.submit(command, permit, deadline, response)) {
            return Err(Refusal::NotLeading);
        }
        receiver.await.unwrap_or(Err(Refusal::Unknown))
    }

    /// The quotas on calls and watches, which mutations share with reads.
    pub(crate) fn gate(&self) -> &Gate {
        &self.0.gate
    }

    /// Holds background work back while the node starts.
    pub fn startup(&self) -> &StartupGate {
        &self.0.startup
    }

    /// Makes every claim of a queue message fail from now on.
    pub(crate) fn hold_queues(&self) {
        let mut patch = PatchBuilder::new();
        hold_jobs(&mut patch, JobHold::Setting);
        if let Some(driver) = self.0.driver.lock().as_mut() {
            driver.held = Some(Arc::new(patch.seal()));
        }
    }

    /// Whether a mutation with this receipt key is in progress on this node.
    pub async fn in_flight(&self, record_key: Bytes) -> bool {
        let driver = self.0.driver.lock();
        driver
            .as_ref()
            .is_some_and(|d| d.sequencer.in_flight(&record_key))
    }

    /// Commands waiting in the sequencer's queue.
    pub fn queued(&self) -> usize {
        self.0
            .driver
            .lock()
            .as_ref()
            .map_or(0, |d| d.sequencer.queued())
    }

    fn event(&self, event: Event) {
        self.drive(|driver| driver.step(event).and_then(|()| driver.follow()));
    }

    /// Runs `act` under the current leadership; false if the sequencer had already stopped.
    fn drive(&self, act: impl FnOnce(&mut Driver) -> Result<(), Fatal>) -> bool {
        let mut slot = self.0.driver.lock();
        let Some(driver) = slot.as_mut() else {
            return false;
        };
        if let Err(fatal) = driver.follow().and_then(|()| act(driver)) {
            *slot = None;
            self.0.tasks.fail(fatal);
        }
        true
    }
}

/// The task behind the sequencer's timer. Dropping it stops the sequencer.
struct Owner(Writer);

impl Owner {
    async fn run(
        self,
        parts: WriterParts,
        mut deferred: mpsc::UnboundedReceiver<Deferred>,
    ) -> Result<(), Fatal> {
        let (env, mut leadership) = (&parts.env, parts.consensus.leadership());
        leadership.mark_changed();
        let never = || Box::pin(std::future::pending()) as Fut<'static, ()>;
        let mut timer = never();
        loop {
            tokio::select! {
                biased;
                () = env.tasks.stopping() => return Ok(()),
                Ok(()) = leadership.changed() => drop(self.0.drive(Driver::follow)),
                Some(effect) = deferred.recv() => match effect {
                    Deferred::WakeAt(at) => timer = env.clock.sleep_until(at),
                    Deferred::Spawn(name, task) => env.tasks.spawn_brief(name, task),
                },
                () = &mut timer => {
                    timer = never();
                    self.0.event(Event::Deadline);
                }
            }
        }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        let _driver = self.0.0.driver.lock().take();
    }
}

/// The error for a command whose outcome is unknown.
pub fn unknown() -> Problem {
    errors::TIMEOUT.titled("Outcome unknown").problem("the leader changed during the call, or did not respond in time; retry with the same key \
         to get its outcome")
    .unknown()
}

/// The longest time that a batch of mutations stays open.
const BATCH_WAIT_MS: u64 = 10;
