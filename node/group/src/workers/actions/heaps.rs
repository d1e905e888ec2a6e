//! The heaps that a thread keeps between the steps of actions.

use std::sync::{Arc, Weak};

use flower_engine::{
    Deadline, Deployment, Isolate,
    js::action::{ActionStep, Run},
};

use crate::workers::Isolates;

const MAX_SHARED: usize = 32;

/// A step, and the size of the action's heap after it.
pub(crate) type MeasuredStep = (ActionStep, u64);

#[derive(Default)]
pub(in crate::workers) struct Heaps {
    /// One isolate for each bundle, least recently used first.
    shared: Vec<Isolate>,
    /// Isolates that each serve one action, for as long as its key lives. Whatever other actions
    /// do, they are never reset or replaced.
    own: Vec<(Weak<()>, Isolate)>,
}

impl Heaps {
    pub fn count(&self) -> usize {
        self.shared.len() + self.own.len()
    }

    /// Drops the shared isolates whose bundle's hash matches, unless an action waits in them.
    pub fn unload_unused(&mut self, matches: impl Fn(&str) -> bool) {
        self.shared.retain_mut(|isolate| {
            isolate.free_waiting(0);
            isolate.holds_action()
                || isolate.waiting_bytes() > 0
                || !matches(&isolate.deployment().hash)
        });
    }

    pub fn bytes(&self) -> u64 {
        let own = self.own.iter().map(|(_, isolate)| size(isolate));
        self.shared_bytes() + own.sum::<u64>()
    }

    /// The part of that for which no action has a reservation.
    pub fn shared_bytes(&self) -> u64 {
        self.shared.iter().map(size).sum()
    }

    /// Frees the heaps of actions that have ended, and then shared ones that exceed `budget`. The
    /// last bundle stays loaded, in the memory that the plan has for the thread's own heap.
    pub(super) fn trim(&mut self, budget: u64) {
        self.own.retain(|(key, _)| key.strong_count() > 0);
        self.unload(budget, 1);
        let last = self.shared.last().map_or(0, Isolate::memory_bytes);
        let excess = (self.bytes() - last).saturating_sub(budget);
        for isolate in &mut self.shared {
            isolate.free_waiting(excess);
        }
    }

    /// Drops shared isolates until the heaps fit in `budget`, or only `least` remain.
    fn unload(&mut self, budget: u64, least: usize) {
        while self.shared.len() > least && (self.shared.len() > MAX_SHARED || self.bytes() > budget)
        {
            self.shared.remove(0);
        }
    }
}

impl Isolates {
    /// Runs the next step of an action in its bundle's heap. Other actions are set aside if the
    /// thread's other heaps then fit in `budget` bytes.
    pub fn act(
        &mut self,
        run: &mut Run,
        deployment: &Arc<Deployment>,
        budget: u64,
        deadline: &Deadline,
    ) -> MeasuredStep {
        let shared = &mut self.actions.shared;
        let at = (shared.iter()).position(|isolate| isolate.deployment().hash == deployment.hash);
        let kept = (at.map(|at| shared.remove(at))).filter(|isolate| isolate.can_take_turn(run));
        self.actions.unload(budget, 0);
        let mut isolate = match kept.map_or_else(
            || self.load_with(deployment.clone(), Isolate::for_actions),
            Ok,
        ) {
            Ok(isolate) => isolate,
            Err(error) => return not_loaded(error),
        };
        let capacity = budget.saturating_sub(self.actions.bytes());
        let step = isolate.take_turn(run, capacity, deadline);
        let heap_bytes = isolate.heap_bytes();
        if isolate.holds_action() || !isolate.must_recycle() {
            self.actions.shared.push(isolate);
        }
        (step, heap_bytes)
    }

    /// Runs the next step of an action in a heap of its own, into which the first such step replays
    /// it. `None` if that heap was lost with its thread.
    pub fn act_alone(
        &mut self,
        run: &mut Run,
        deployment: &Arc<Deployment>,
        key: Weak<()>,
        deadline: &Deadline,
    ) -> Option<MeasuredStep> {
        let at = (self.actions.own.iter()).position(|(other, _)| other.ptr_eq(&key));
        let mut isolate = match at {
            Some(at) => self.actions.own.swap_remove(at).1,
            None if !run.is_replayable() => return None,
            None => match self.load_with(deployment.clone(), Isolate::for_actions) {
                Ok(isolate) => isolate,
                Err(error) => return Some(not_loaded(error)),
            },
        };
        let step = isolate.act(run, at.is_some(), deadline);
        let heap_bytes = isolate.heap_bytes();
        if step.outcome.is_none() {
            self.actions.own.push((key, isolate));
        }
        Some((step, heap_bytes))
    }
}

fn size(isolate: &Isolate) -> u64 {
    isolate.memory_bytes() + isolate.waiting_bytes()
}

fn not_loaded(error: flower_engine::CallError) -> MeasuredStep {
    let step = ActionStep {
        outcome: Some(Err(error.into())),
        ..ActionStep::default()
    };
    (step, 0)
}
