//! Lets actions share an isolate. One that waits keeps what it has changed in the heap, and is
//! replayed only if there was no room for that.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use super::Isolate;
use crate::{
    Deadline,
    js::{
        action::{ActionStep, Run},
        engine::Suspended,
    },
};

/// An action that has allocated fewer bytes is not worth a garbage collection.
const COLLECT_FROM: u64 = 384 << 10;

/// An action after one of its steps. It dangles once the action has been dropped or has gone on.
struct Position(Weak<()>);

impl Position {
    fn of(run: &Run) -> Self {
        Self(Arc::downgrade(&run.identity))
    }

    fn is_of(&self, run: &Run) -> bool {
        self.0.as_ptr() == Arc::as_ptr(&run.identity)
    }

    fn is_live(&self) -> bool {
        self.0.strong_count() > 0
    }
}

/// The unfinished actions whose state an isolate holds.
#[derive(Default)]
pub(super) struct Actions {
    /// The one in the heap.
    current: Option<Position>,
    suspended: HashMap<*const (), (Position, Suspended)>,
}

impl Actions {
    fn bytes(&self) -> u64 {
        self.suspended
            .values()
            .map(|(_, state)| state.bytes())
            .sum()
    }
}

impl Isolate {
    /// Delivers an action's new events, after whichever action ran last. The states of those that
    /// wait meanwhile take at most `capacity` bytes.
    pub fn take_turn(&mut self, run: &mut Run, capacity: u64, deadline: &Deadline) -> ActionStep {
        let previous = self.waiting.current.take();
        let resumes = match previous {
            Some(previous) if previous.is_of(run) => true,
            previous => self.switch_action(previous, run, capacity),
        };
        let step = self.act(run, resumes, deadline);
        self.waiting.current = step.outcome.is_none().then(|| Position::of(run));
        if step.outcome.is_some() {
            self.engine.reset();
        }
        step
    }

    /// Whether the heap holds an action that can go on there, even if [`Self::must_recycle`] is true.
    pub fn holds_action(&self) -> bool {
        !self.spent && self.waiting.current.as_ref().is_some_and(Position::is_live)
    }

    /// Whether [`Self::take_turn`] can run this action. Without a snapshot, only the last one can.
    pub fn can_take_turn(&self, run: &Run) -> bool {
        let is_current = (self.waiting.current.as_ref()).is_some_and(|at| at.is_of(run));
        is_current || self.engine.snapshot_bytes().is_some()
    }

    /// The memory of the actions that wait outside the heap.
    pub fn waiting_bytes(&self) -> u64 {
        self.waiting.bytes()
    }

    /// Frees the states of actions that are gone, and of others until `bytes` have been freed. Those
    /// will be replayed.
    pub fn free_waiting(&mut self, mut bytes: u64) {
        for frees_live in [false, true] {
            self.waiting.suspended.retain(|_, (at, state)| {
                let frees = !at.is_live() || frees_live && bytes > 0;
                if frees {
                    bytes = bytes.saturating_sub(state.bytes());
                }
                !frees
            });
        }
    }

    /// Sets the heap's action aside. If it might not fit in `capacity`, its garbage is collected first,
    /// which costs less than a replay.
    fn suspend(&mut self, capacity: u64) -> Option<Suspended> {
        let allocated = self.heap_bytes().saturating_sub(self.engine.loaded_bytes());
        if allocated >= COLLECT_FROM && self.waiting.bytes() + 2 * allocated > capacity / 8 * 7 {
            self.engine.collect_garbage();
        }
        self.engine.suspend()
    }

    /// Returns whether the heap now holds the state of `run`.
    fn switch_action(&mut self, previous: Option<Position>, run: &Run, capacity: u64) -> bool {
        let next = self.waiting.suspended.remove(&Arc::as_ptr(&run.identity));
        self.waiting.suspended.retain(|_, (at, _)| at.is_live());
        // Those that fit stay. Evicting the oldest would replay every action when they take turns.
        if let Some(previous) = previous.filter(Position::is_live)
            && let Some(state) = self.suspend(capacity)
            && self.waiting.bytes() + state.bytes() <= capacity
        {
            let action = previous.0.as_ptr();
            self.waiting.suspended.insert(action, (previous, state));
        }
        // SAFETY: this isolate's engine suspended the state.
        next.is_some_and(|(at, state)| at.is_of(run) && unsafe { self.engine.resume(state) })
    }
}
