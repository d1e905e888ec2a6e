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
        action::{Run, Step},
        engine::Suspended,
    },
};

/// An action after this many events.
struct Position {
    /// Dangles once the action has been dropped.
    action: Weak<()>,
    delivered: usize,
}

impl Position {
    fn of(run: &Run) -> Self {
        Self {
            action: Arc::downgrade(&run.identity),
            delivered: run.delivered,
        }
    }

    fn is_of(&self, run: &Run) -> bool {
        self.action.as_ptr() == Arc::as_ptr(&run.identity) && self.delivered == run.delivered
    }

    fn is_live(&self) -> bool {
        self.action.strong_count() > 0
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
    /// wait meanwhile take at most `room` bytes.
    pub fn take_turn(&mut self, run: &mut Run, room: u64, deadline: &Deadline) -> Step {
        let previous = self.waiting.current.take();
        let resumes = match previous {
            Some(previous) if previous.is_of(run) => true,
            previous => self.switch_action(previous, run, room),
        };
        let step = self.act(run, resumes, deadline);
        self.waiting.current = step.outcome.is_none().then(|| Position::of(run));
        step
    }

    /// The memory of the actions that wait outside the heap.
    pub fn waiting_bytes(&self) -> u64 {
        self.waiting.bytes()
    }

    /// Returns whether the heap now holds the state of `run`.
    fn switch_action(&mut self, previous: Option<Position>, run: &Run, room: u64) -> bool {
        let next = self.waiting.suspended.remove(&Arc::as_ptr(&run.identity));
        self.waiting.suspended.retain(|_, (at, _)| at.is_live());
        // Those that fit stay. Evicting the oldest would replay every action when they take turns.
        if let Some(previous) = previous.filter(Position::is_live)
            && let Some(state) = self.engine.suspend()
            && self.waiting.bytes() + state.bytes() <= room
        {
            let action = previous.action.as_ptr();
            self.waiting.suspended.insert(action, (previous, state));
        }
        // SAFETY: this isolate's engine suspended the state.
        next.is_some_and(|(at, state)| at.is_of(run) && unsafe { self.engine.resume(state) })
    }
}
