//! Feeds events to the sequencer and runs its effects. Any thread may do so, under the writer's
//! lock, so nothing here waits or needs the async runtime.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use flower_api::wire::{Problem, code};
use flower_engine::{
    Deadline, EntryKind, LogScope, Overlay, Patch, View, ViewError,
    data::key::meta,
    fair::Account,
    sequencer::{
        Command, CommandStamp, Effect, Event, JobId, Now, Prepared, Refusal, Reply, Sequencer,
        Ticket,
    },
};
use flower_raft::Leadership;
use flower_runtime::{
    env::{Fatal, Mono},
    memory::Reservation,
    net::{permit::MemoryPermit, problem::damaged},
};
use parking_lot::Mutex;
use rand::Rng;
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    Deferred, Writer, WriterParts, memory_wait, observe::Evaluation, prepare, proposer::ToPropose,
    quota::StorageCheck, tracker::Tracker,
};
use crate::workers::{Class, Grant, Isolates, JobOptions, Report, Turn};

/// How long a command may wait for a worker; longer than any call may run.
const WORKER_LIMIT: Duration = Duration::from_secs(60);

/// How long a large write may wait for memory. A job is then retried, without losing an attempt.
const ROOM_LIMIT: Duration = Duration::from_secs(10);

/// A finished evaluation.
struct Ran {
    /// When it began and ended.
    times: (Mono, Mono),
    report: Report,
    outcome: Result<prepare::Outcome, ViewError>,
    memory: Grant,
    /// Whether it began with memory that it had waited for.
    has_waited: bool,
}

/// A caller that waits for its command.
struct Waiting {
    sender: oneshot::Sender<Result<Reply, Refusal>>,
    deadline: Mono,
    scope: LogScope,
    arrived: Mono,
    /// The latest evaluation of its command. Earlier ones were discarded after a conflict.
    evaluation: Option<Evaluation>,
    /// The memory permit of its command.
    _permit: MemoryPermit,
}

/// The sequencer and its callers.
pub(super) struct Driver {
    pub sequencer: Sequencer,
    pub tracker: Weak<Mutex<Tracker>>,
    /// A patch that every evaluation sees while jobs are held, and that is never stored.
    pub held: Option<Arc<Patch>>,
    parts: WriterParts,
    writer: Writer,
    waiting: BTreeMap<Ticket, Waiting>,
    /// The reservations of large patches, until those are proposed or dropped.
    large: Vec<(Weak<Patch>, Reservation)>,
    line: Arc<memory_wait::Line>,
    /// The memory that resumed commands have waited for, until they run.
    resumed: BTreeMap<JobId, Reservation>,
    last_ticket: u64,
    /// The leadership last reported to the sequencer.
    led: Option<Leadership>,
    /// Counts the leaderships reported to the sequencer.
    epoch: u64,
    leadership: watch::Receiver<Option<Leadership>>,
    deferred: mpsc::UnboundedSender<Deferred>,
    proposals: mpsc::UnboundedSender<ToPropose>,
}

impl Driver {
    pub fn new(
        sequencer: Sequencer,
        parts: WriterParts,
        writer: Writer,
        proposals: mpsc::UnboundedSender<ToPropose>,
        deferred: mpsc::UnboundedSender<Deferred>,
    ) -> Self {
        Self {
            sequencer,
            tracker: Weak::new(),
            held: None,
            leadership: parts.consensus.leadership(),
            parts,
            writer,
            waiting: BTreeMap::new(),
            large: Vec::new(),
            line: Arc::default(),
            resumed: BTreeMap::new(),
            last_ticket: 0,
            led: None,
            epoch: 0,
            deferred,
            proposals,
        }
    }

    /// Reports a change of leadership to the sequencer. If the sequencer stepped down by itself
    /// because a batch found no quorum in time, it resumes once none of its batches is pending.
    pub fn follow(&mut self) -> Result<(), Fatal> {
        let now = *self.leadership.borrow();
        match (now, self.led) {
            (Some(lead), led) if led != Some(lead) => self.gain(lead),
            (Some(lead), _)
                if self.sequencer.term().is_none() && self.sequencer.unacknowledged() == 0 =>
            {
                self.gain(lead)
            }
            (None, Some(_)) => {
                self.led = None;
                self.step(Event::LostLeadership)
            }
            _ => Ok(()),
        }
    }

    fn gain(&mut self, lead: Leadership) -> Result<(), Fatal> {
        let view = self.parts.consensus.view();
        let read = || -> Result<_, ViewError> {
            Ok((
                prepare::revision(&*view)?,
                prepare::number(&*view, meta::STAMP)?,
            ))
        };
        let (revision, stamp_ms) = match read() {
            Ok(numbers) => numbers,
            Err(error) => return self.parts.env.tasks.tolerate(&error),
        };
        let role = format!("leadership {}", lead.term());
        let seed = self.parts.env.seeds.child(&role).rng().next_u64();
        if let Some(tracker) = self.tracker.upgrade() {
            tracker.lock().incomplete = Some("the leader changed; retry the move");
        }
        self.led = Some(lead);
        self.epoch += 1;
        self.step(Event::LeaderGained {
            term: lead.term(),
            revision,
            stamp_ms,
            seed,
        })
    }

    pub fn submit(
        &mut self,
        command: Command,
        permit: MemoryPermit,
        deadline: Mono,
        sender: oneshot::Sender<Result<Reply, Refusal>>,
    ) -> Result<(), Fatal> {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        let waiting = Waiting {
            sender,
            deadline,
            scope: LogScope::current(),
            arrived: self.parts.env.clock.mono(),
            evaluation: None,
            _permit: permit,
        };
        self.waiting.insert(ticket, waiting);
        self.step(Event::Arrived {
            ticket,
            work: command,
            deadline_ms: deadline.ms(),
        })
    }

    fn now(&self) -> Now {
        let clock = &self.parts.env.clock;
        Now {
            mono_ms: clock.mono().ms(),
            wall_ms: clock.wall_ms(),
        }
    }

    /// Starts further mutations while this one waits for the disk.
    fn defer(&mut self, job: JobId) -> Result<(), Fatal> {
        let effects = self.sequencer.defer(job, self.now());
        self.run_effects(effects)
    }

    /// Takes a large write out of the sequencer until the node has `bytes` for it.
    fn set_aside(&mut self, job: JobId, bytes: u64) -> Result<(), Fatal> {
        let (env, line, writer) = (
            self.parts.env.clone(),
            self.line.clone(),
            self.writer.clone(),
        );
        let now = env.clock.mono();
        let left = self.caller(job).map(|caller| caller.deadline - now);
        // The rest of its time is for running again.
        let deadline = now + (left.unwrap_or_default() * 4 / 5).min(ROOM_LIMIT);
        let wait = async move {
            let memory = line.wait(&env, bytes, deadline).await;
            writer.drive(|driver| driver.resume(job, memory));
        };
        let _ = (self.deferred).send(Deferred::Spawn("large write", Box::pin(wait)));
        let effects = self.sequencer.set_aside(job, self.now());
        self.run_effects(effects)
    }

    fn resume(
        &mut self,
        job: JobId,
        memory: Result<Reservation, Box<Problem>>,
    ) -> Result<(), Fatal> {
        let refusal = memory.map(|memory| self.resumed.insert(job, memory)).err();
        let effects = self.sequencer.resume(job, refusal, self.now());
        self.run_effects(effects)
    }

    fn caller(&self, job: JobId) -> Option<&Waiting> {
        self.waiting.get(&self.sequencer.first_caller(job)?)
    }

    fn run_effects(&mut self, effects: Vec<Effect>) -> Result<(), Fatal> {
        (effects.into_iter()).try_for_each(|effect| self.run_effect(effect))?;
        self.large.retain(|(patch, _)| patch.strong_count() > 0);
        if !self.resumed.is_empty() {
            (self.resumed).retain(|job, _| self.sequencer.first_caller(*job).is_some());
        }
        Ok(())
    }

    pub fn step(&mut self, event: Event) -> Result<(), Fatal> {
        let now = self.now();
        let before = self.sequencer.conflicts();
        self.sequencer.set_extra_workers(self.parts.workers.extra());
        let effects = self.sequencer.step(event, now);
        self.run_effects(effects)?;
        self.parts
            .metrics
            .conflicts(self.sequencer.conflicts() - before);
        Ok(())
    }

    fn run_effect(&mut self, effect: Effect) -> Result<(), Fatal> {
        match effect {
            Effect::Prepare {
                job,
                work: command,
                drawn: assigned,
                overlay,
            } => self.prepare(job, command, assigned, overlay),
            Effect::Propose { term, batch, entry } => {
                let Some(lead) = self.led.filter(|lead| lead.term() == term) else {
                    return Err(Fatal::new(
                        "leadership changed before the batch was proposed",
                    ));
                };
                if entry.kind == EntryKind::Mutations {
                    // The last patch holds the batch's own metadata.
                    let mutations = entry.patches.len().saturating_sub(1);
                    self.parts.metrics.batch(mutations, entry.size());
                }
                if let Some(tracker) = self.tracker.upgrade() {
                    tracker.lock().note(&entry);
                }
                let is_in_entry = |(patch, _): &mut (Weak<Patch>, Reservation)| {
                    (entry.patches.iter()).any(|other| Arc::as_ptr(other) == patch.as_ptr())
                };
                let large = self.large.extract_if(.., is_in_entry);
                let to_propose = ToPropose {
                    memory: large.map(|(_, memory)| memory).collect(),
                    lead,
                    epoch: self.epoch,
                    batch,
                    entry,
                };
                // The proposer ends only when the node does.
                let _ = self.proposals.send(to_propose);
            }
            Effect::Reply { ticket, reply } => self.respond(ticket, Ok(reply)),
            Effect::Refuse { ticket, refusal } => self.respond(ticket, Err(refusal)),
            Effect::Confirm {
                ticket,
                term,
                judged: result,
            } => self.confirm(ticket, term, result),
            Effect::WakeAt { mono_ms } => {
                let at = Mono(Duration::from_millis(mono_ms));
                let _ = self.deferred.send(Deferred::WakeAt(at));
            }
            Effect::DropSpeculation => self.parts.workers.forget_speculation(),
        }
        Ok(())
    }

    fn respond(&mut self, ticket: Ticket, response: Result<Reply, Refusal>) {
        if let Some(mut waiting) = self.waiting.remove(&ticket) {
            match &response {
                Ok(reply) => self.observe(&mut waiting, Ok(reply)),
                Err(Refusal::Problem(problem)) => self.observe(&mut waiting, Err(problem)),
                Err(Refusal::Unknown) => self.observe(&mut waiting, Err(&super::unknown())),
                Err(Refusal::NotLeading) => {}
            }
            // The caller may have gone away.
            let _ = waiting.sender.send(response);
        }
    }

    /// Replies with the validated outcome once a quorum confirms this node's leadership. The
    /// sequencer does not wait for that.
    fn confirm(&mut self, ticket: Ticket, term: u64, result: Result<Reply, Box<Problem>>) {
        let Some(mut waiting) = self.waiting.remove(&ticket) else {
            return;
        };
        self.observe(&mut waiting, result.as_ref().map_err(|problem| &**problem));
        let consensus = self.parts.consensus.clone();
        let confirmation = async move {
            let response = match consensus.still_leads(term, waiting.deadline).await {
                true => result.map_err(Refusal::Problem),
                false => Err(Refusal::NotLeading),
            };
            let _ = waiting.sender.send(response);
        };
        let _ = self
            .deferred
            .send(Deferred::Spawn("confirmation", Box::pin(confirmation)));
    }

    fn observe(&self, waiting: &mut Waiting, outcome: Result<&Reply, &Problem>) {
        if let Some(evaluation) = waiting.evaluation.take() {
            let times = (waiting.arrived, self.parts.env.clock.mono());
            evaluation.observe(
                self.parts.workers.observer(),
                &waiting.scope,
                times,
                outcome,
            );
        }
    }

    /// Hands an evaluation to the sequencer.
    fn prepared(
        &mut self,
        job: JobId,
        evaluation: Evaluation,
        (outcome, reads): prepare::Outcome,
    ) -> Result<(), Fatal> {
        self.charge(&evaluation.command, evaluation.times.1 - evaluation.times.0);
        self.count(&evaluation.command, &outcome);
        let caller = self.sequencer.first_caller(job);
        if let Some(waiting) = caller.and_then(|ticket| self.waiting.get_mut(&ticket)) {
            waiting.evaluation = Some(evaluation);
        }
        self.step(Event::Prepared {
            job,
            outcome,
            reads,
        })
    }

    fn charge(&mut self, command: &Command, time: Duration) {
        self.sequencer.charge(command, time);
        // These are the group's own work.
        if !matches!(
            command,
            Command::Partitions(_) | Command::Mark(_) | Command::Trim { .. }
        ) {
            self.parts
                .workers
                .meters()
                .charge(command.partition(), time);
        }
    }

    /// Counts an evaluation toward its partition's error rate. A mutation was counted on admission.
    fn count(&self, command: &Command, outcome: &Prepared) {
        let meters = self.parts.workers.meters();
        let problem = match outcome {
            Prepared::Refuse(problem) => Some(&**problem),
            _ => None,
        };
        match (command.inner(), problem) {
            (Command::Fire(_), _) => meters.ran(command.partition(), problem),
            (Command::Mutate(_), Some(problem)) => meters.failed(command.partition(), problem),
            _ => {}
        }
    }

    /// Queues a command for a worker. The view must be taken now: a later one could contain
    /// writes newer than the overlay. Overlaying a patch that it already contains is harmless.
    fn prepare(
        &mut self,
        job: JobId,
        command: Arc<Command>,
        assigned: CommandStamp,
        mut overlay: Vec<Arc<Patch>>,
    ) {
        let mut reserved = self.resumed.remove(&job);
        let has_waited = reserved.is_some();
        overlay.extend(self.held.clone());
        let newest = self.parts.consensus.view();
        let (workers, writer) = (&self.parts.workers, self.writer.clone());
        let storage = StorageCheck::of(&command, &newest, &overlay, workers.meters());
        let clock = self.parts.env.clock.clone();
        let queued = clock.mono();
        let request = self.job_options(job, &command, queued);
        let turn = match self.sequencer.is_first(job) {
            true => Turn::First,
            false => Turn::Later,
        };
        let (metrics, retention_ms) = (self.parts.metrics.clone(), self.parts.retention_ms);
        let charged = command.clone();
        let view: Arc<dyn View> = match overlay.is_empty() {
            true => newest,
            false => Arc::new(Overlay::new(newest, overlay)),
        };
        let deferring = writer.clone();
        let run = move |isolates: &mut Isolates, deadline: &Deadline| {
            let started = clock.mono();
            let evaluate = |isolates: &mut Isolates| {
                let state = view.clone();
                let outcome =
                    prepare::prepare(isolates, state, &command, assigned, retention_ms, deadline)?;
                match storage.clone() {
                    Some(storage) => storage.enforce(&*view, &command, outcome),
                    None => Ok(outcome),
                }
            };
            let (outcome, memory) = match command.inner() {
                Command::Mutate(_) => {
                    isolates.reserving(turn, reserved.take(), |it| it.deferrable(evaluate))
                }
                Command::Fire(_) => {
                    isolates.reserving(turn, reserved.take(), |it| Some(evaluate(it)))
                }
                _ => (Some(evaluate(isolates)), Grant::Nothing),
            };
            let Some(outcome) = outcome else {
                deferring.drive(|driver| driver.defer(job));
                return None;
            };
            if let Some(cost) = isolates.take_cost() {
                metrics.propagation(&cost);
            }
            Some(Ran {
                times: (started, clock.mono()),
                report: isolates.take_report(),
                outcome,
                memory,
                has_waited,
            })
        };
        // Fails only during shutdown, which fails every waiting call.
        let _ = workers.submit(request, run, move |ran| {
            writer.drive(|driver| driver.evaluated(job, charged, queued, ran));
        });
    }

    fn job_options(&self, job: JobId, command: &Command, queued: Mono) -> JobOptions<'static> {
        let caller = self.caller(job);
        let workers = &self.parts.workers;
        JobOptions {
            wall: match command.inner() {
                Command::Mutate(_) | Command::Fire(_) => workers
                    .call_limit()
                    .plus_disk_waits(caller.map_or(queued + WORKER_LIMIT, |c| c.deadline)),
                _ => workers.backfill_limit(),
            },
            class: Class::Mutation,
            // The sequencer has already chosen whose turn it is.
            account: Account::default(),
            bundle: None,
            deadline: queued + WORKER_LIMIT,
            scope: caller.map(|c| c.scope.clone()).unwrap_or_default(),
        }
    }

    /// Takes a worker's result, or the reason why it has none.
    fn evaluated(
        &mut self,
        job: JobId,
        command: Arc<Command>,
        queued: Mono,
        ran: Result<Ran, Box<Problem>>,
    ) -> Result<(), Fatal> {
        let Ran {
            times,
            report,
            outcome,
            memory,
            has_waited,
        } = ran.unwrap_or_else(|problem| Ran {
            times: (queued, self.parts.env.clock.mono()),
            report: Report {
                declared: problem.code == code::BUDGET,
                ..Report::default()
            },
            // An empty read set: a call that timed out is not retried after a conflict.
            outcome: Ok((Prepared::Refuse(problem), Some(Arc::default()))),
            memory: Grant::Nothing,
            has_waited: false,
        });
        match (memory, &outcome) {
            (Grant::Denied, _) => {
                self.charge(&command, times.1 - times.0);
                self.parts.metrics.memory.count_postponed_write();
                let effects = self.sequencer.postpone(job, self.now());
                return self.run_effects(effects);
            }
            (Grant::Reserved(memory), Ok((Prepared::Commit { patch, .. }, _))) => {
                let has_memory = has_waited || memory.account().balance().has_memory_for_writes();
                if !has_memory && self.sequencer.is_first(job) {
                    self.charge(&command, times.1 - times.0);
                    self.parts.metrics.memory.count_postponed_write();
                    return self.set_aside(job, memory.bytes());
                }
                self.large.push((Arc::downgrade(patch), memory));
            }
            _ => {}
        }
        let outcome = outcome.or_else(|error| {
            let tasks = &self.parts.env.tasks;
            tasks.tolerate(&error)?;
            let refusal = Prepared::Refuse(damaged(tasks, &error));
            Ok::<_, Fatal>((refusal, Some(Arc::default())))
        })?;
        let evaluation = Evaluation {
            command,
            times,
            report,
        };
        self.prepared(job, evaluation, outcome)
    }
}
