//! Alternates between the steps of an action and its requests, and decides where its state is kept.
//!
//! An action starts in the heap that all actions of its bundle share, and the node keeps its
//! responses so that it can be replayed. Once those take much memory, it is replayed a last time into
//! a heap of its own, and they are freed.

pub(crate) mod own_heaps;
pub(crate) mod pending;

use std::{sync::Arc, time::Duration};

use flower_api::errors;
use flower_engine::{
    Deadline, Deployment,
    js::{
        action::{ActionStep, Failed, Run},
        attachments::{attach_to_outcome, take_attachments},
    },
};
use flower_group::workers::{Assignment, Isolates, Placement, Report};
use flower_runtime::env::Mono;
use futures::FutureExt;

use super::slots::overloaded;
use crate::{
    context::{Context, MIN_THREAD_WAIT, on_thread},
    problems::broken,
};
use own_heaps::OwnHeap;
use pending::Pending;

/// Error code: an action that cannot be replayed has lost its heap.
pub(crate) const STATE_LOST: &str = errors::ACTION_STATE_LOST.code;

/// An action gets no heap of its own until its responses fill this part of the memory for them.
const LARGE_PART: u64 = 32;
/// The most replays of an action that streams. One that does not fit would be replayed for each
/// chunk, at a cost that grows with their square.
const STREAM_REPLAYS: u64 = 5;
/// How often an action asks again for a heap of its own.
const HEAP_POLL: Duration = Duration::from_millis(50);

/// One running action.
pub(crate) struct Driver<'a> {
    context: &'a Context,
    deployment: Arc<Deployment>,
    /// The thread of its last step.
    thread: Option<usize>,
    /// The time of all its steps.
    time: Duration,
    /// The size of its heap after the first step, and after the last.
    first_heap_bytes: u64,
    heap_bytes: u64,
    /// The size of the events that it has handled, and of those for its next step.
    handled_bytes: u64,
    new_bytes: u64,
    own_heap: Option<OwnHeap>,
    /// When a client's call stops waiting for such a heap.
    waits_until: Option<Mono>,
}

impl<'a> Driver<'a> {
    pub fn new(context: &'a Context, deployment: Arc<Deployment>) -> Self {
        Self {
            context,
            deployment,
            thread: None,
            time: Duration::ZERO,
            first_heap_bytes: 0,
            heap_bytes: 0,
            handled_bytes: 0,
            new_bytes: 0,
            own_heap: None,
            waits_until: None,
        }
    }

    /// Runs the action until it ends.
    pub async fn drive(
        mut self,
        mut run: Run,
        pending: &mut Pending,
        report: &mut Report,
    ) -> Result<String, Failed> {
        let (context, mut max_replays) = (self.context, STREAM_REPLAYS);
        loop {
            let step;
            (run, step) = self.step(run).await?;
            report.console.extend(pending.take_warnings());
            report.console.extend(step.console);
            if step.outcome.is_none() {
                self.free_responses(&mut run)?;
            }
            pending.update(step.requests, take_attachments(&mut run), &step.cancelled)?;
            if let Some(outcome) = step.outcome {
                return outcome;
            }
            if !pending.is_streaming() {
                max_replays = run.replays() + STREAM_REPLAYS;
            } else if run.replays() > max_replays {
                return Err(Box::new(overloaded(format!(
                    "{} was stopped, because the node has no memory for the state of so many \
                     streams; raise its memory limit",
                    context.call.name
                )))
                .into());
            }
            let mut settled = Some(pending.next().await.ok_or_else(|| {
                let why = "it waits for a promise that nothing can settle";
                broken(&context.call.name, why.into())
            })?);
            while let Some((id, response)) = settled {
                let response = response?;
                let now_ms = context.actions.node.group.agreed_time.clock.wall_ms();
                let mut bytes = run.settle(id, response.result, now_ms);
                if let Some(attachment) = response.attachment {
                    bytes += attachment.len();
                    attach_to_outcome(&mut run, attachment);
                }
                context.memory.retain(bytes)?;
                self.new_bytes += bytes as u64;
                settled = pending.next().now_or_never().flatten();
            }
            if self.own_heap.is_none() {
                let needs_gas = pending.is_streaming() && run.is_low_on_gas();
                self.own_heap = self.reserve_heap(needs_gas).await;
            }
        }
    }

    async fn step(&mut self, mut run: Run) -> Result<(Run, ActionStep), Failed> {
        let placement = match self.thread {
            None => Placement::Anywhere,
            Some(thread) if !run.is_replayable() => Placement::Only(thread),
            Some(thread) => Placement::Preferred {
                thread,
                max_wait: MIN_THREAD_WAIT + self.time,
            },
        };
        let bundle = self.deployment.clone();
        let key = self.own_heap.as_ref().map(OwnHeap::key);
        let work = move |isolates: &mut Isolates, on: Assignment, deadline: &Deadline| {
            let step = match key {
                Some(key) => isolates.act_alone(&mut run, &bundle, key, deadline),
                None => Some(isolates.act(&mut run, &bundle, on.heaps_bytes, deadline)),
            };
            (run, step, on.thread)
        };
        let ((run, step, thread), time) = on_thread(self.context, placement, work).await?;
        let (step, heap_bytes) = step.ok_or_else(|| self.lost("its thread had to be replaced"))?;
        if self.thread.replace(thread).is_none() {
            self.first_heap_bytes = heap_bytes;
        }
        self.heap_bytes = heap_bytes;
        self.time += time;
        self.handled_bytes += std::mem::take(&mut self.new_bytes);
        Ok((run, step))
    }

    /// A heap of its own, if the action needs its gas renewed, drops most of what it receives, or if
    /// its responses would soon not fit. In that case it waits for one: a job as long as it takes, and
    /// a client's call for half of its remaining time, since it may be about to end.
    async fn reserve_heap(&mut self, needs_gas: bool) -> Option<OwnHeap> {
        let Context {
            actions,
            call,
            memory,
            ..
        } = self.context;
        let plan = actions.plan();
        let received = self.handled_bytes + self.new_bytes;
        if received < plan.data_bytes / LARGE_PART && !needs_gas {
            return None;
        }
        let growth = self.heap_bytes.saturating_sub(self.first_heap_bytes);
        let drops_responses = self.handled_bytes >= self.heap_bytes.max(2 * growth);
        loop {
            let is_memory_low = !memory.has_capacity(self.expected_bytes() as usize);
            if !needs_gas && !drops_responses && !is_memory_low {
                return None;
            }
            let group = &actions.node.group;
            let ceiling = plan.own_heaps_bytes;
            let heap = OwnHeap::reserve(group, &call.partition, self.heap_bytes, ceiling);
            if heap.is_some() || !is_memory_low {
                return heap;
            }
            if call.job.is_some() {
                memory.wait(group.env.sleep(HEAP_POLL)).await;
                continue;
            }
            let now = group.now();
            let halfway = now + (self.context.deadline() - now) / 2;
            if now >= *self.waits_until.get_or_insert(halfway) {
                return None;
            }
            group.env.sleep(HEAP_POLL).await;
        }
    }

    /// A generous estimate of what its partition receives until its next step.
    fn expected_bytes(&self) -> u64 {
        let received = self.handled_bytes + self.new_bytes;
        // Beside a call that pages, others may do the same. Jobs wait for each other instead.
        let pages = self.context.call.job.is_none() && self.handled_bytes >= 3 * self.new_bytes;
        let alike = match pages {
            true => self.context.memory.partition_bytes() as u64 / received.max(1),
            false => 1,
        };
        2 * self.new_bytes * alike.max(1) + received / 8
    }

    /// Frees the responses that an action with a heap of its own has handled.
    fn free_responses(&mut self, run: &mut Run) -> Result<(), Failed> {
        let Some(heap) = &mut self.own_heap else {
            return Ok(());
        };
        let actions = &self.context.actions;
        let ceiling = actions.plan().own_heaps_bytes;
        if heap.grow(&actions.node.group, self.heap_bytes, ceiling) {
            run.forget_events();
            self.context.memory.release();
        } else if run.is_replayable() {
            self.own_heap = None;
        } else {
            return Err(self.lost(&format!(
                "its heap grew to {} bytes while other actions held the rest of the memory; let it \
                 keep less, set its concurrency, or raise the node's memory limit",
                self.heap_bytes
            )));
        }
        Ok(())
    }

    fn lost(&self, why: &str) -> Failed {
        let why = format!("it was stopped, and had received too much to be replayed: {why}");
        self.context.failure(STATE_LOST, &why)
    }
}
