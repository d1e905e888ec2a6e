//! Decides which step of an action runs next, and on which thread. Pure: time is an argument.
//!
//! Partitions and users take turns by the time that their steps use. No function of a partition
//! runs on all threads at once, so a burst of slow calls leaves one to the others.

use std::time::Duration;

use flower_engine::fair::{Account, FairQueue};
use flower_runtime::env::Mono;

/// How long a step waits before it starts another thread, which must then load the bundle.
pub(super) const START_AFTER: Duration = Duration::from_millis(10);

/// The threads on which a step can run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Placement {
    /// Any thread.
    Anywhere,
    /// The thread that has the action's state. Once another step has held that for `max_wait`, any
    /// thread may replay the action.
    Preferred {
        /// The index of the thread.
        thread: usize,
        /// How long the step waits for that thread before another may take it.
        max_wait: Duration,
    },
    /// The thread that has the state of an action that cannot be replayed.
    Only(usize),
}

/// The account, function and placement of a step, which decide its turn.
#[derive(Clone, Copy)]
pub struct Ticket {
    /// Whose share of the threads it uses.
    pub account: Account,
    /// A hash of the partition and the function.
    pub function: u64,
    /// Where it can run.
    pub placement: Placement,
}

struct Waiting<T> {
    id: u64,
    ticket: Ticket,
    since: Mono,
    step: T,
}

#[derive(Default)]
struct Thread {
    is_started: bool,
    /// Its step, and when that began.
    running: Option<(Ticket, Mono)>,
}

pub(super) struct Turns<T> {
    queue: FairQueue<Waiting<T>>,
    threads: Vec<Thread>,
    /// The number of threads that take new actions.
    pub allowed: usize,
    last_id: u64,
}

impl<T> Turns<T> {
    pub fn new(threads: usize) -> Self {
        Self {
            queue: FairQueue::default(),
            threads: (0..threads).map(|_| Thread::default()).collect(),
            allowed: threads,
            last_id: 0,
        }
    }

    /// Queues a step and returns its id.
    pub fn push(&mut self, ticket: Ticket, step: T, since: Mono) -> u64 {
        self.last_id += 1;
        let waiting = Waiting {
            id: self.last_id,
            ticket,
            since,
            step,
        };
        self.queue.push(ticket.account, waiting);
        self.last_id
    }

    /// Removes a step, unless it has started.
    pub fn cancel(&mut self, id: u64) -> Option<T> {
        Some(self.queue.remove(|waiting| waiting.id == id).pop()?.step)
    }

    /// Starts the next step that can run now. Returns it with its thread.
    pub fn start(&mut self, now: Mono) -> Option<(usize, T)> {
        self.threads
            .iter()
            .find(|thread| thread.running.is_none())?;
        let place = |waiting: &Waiting<T>| Some((waiting.id, self.thread_for(waiting, now)?));
        let (id, thread) = self.queue.iter().find_map(place)?;
        let (_, waiting) = self.queue.start(|waiting| waiting.id == id)?;
        self.threads[thread] = Thread {
            is_started: true,
            running: Some((waiting.ticket, now)),
        };
        Some((thread, waiting.step))
    }

    /// Ends the step on a thread, and charges its time.
    pub fn finish(&mut self, thread: usize, now: Mono) {
        if let Some((ticket, began)) = self.threads[thread].running.take() {
            self.queue.charge(ticket.account, now - began);
        }
    }

    /// Records that a thread must load the bundle again, like one that has not started.
    pub(crate) fn mark_unloaded(&mut self, thread: usize) {
        self.threads[thread].is_started = false;
    }

    fn thread_for(&self, waiting: &Waiting<T>, now: Mono) -> Option<usize> {
        let running = self.threads.iter().flat_map(|thread| &thread.running);
        let alike = running.filter(|(other, _)| other.function == waiting.ticket.function);
        if alike.count() + 1 >= self.allowed.max(2) {
            return None;
        }
        let free = |may_start: bool| {
            let mut threads = self.threads.iter().take(self.allowed).enumerate();
            let (number, _) = threads.find(|(number, thread)| {
                thread.running.is_none() && (may_start || thread.is_started || *number == 0)
            })?;
            Some(number)
        };
        match waiting.ticket.placement {
            Placement::Anywhere => free(now - waiting.since >= START_AFTER),
            Placement::Preferred { thread, max_wait } => match self.threads[thread].running {
                None => Some(thread),
                Some((_, began)) => free(true).filter(|_| now - began >= max_wait),
            },
            Placement::Only(thread) => self.threads[thread].running.is_none().then_some(thread),
        }
    }
}

#[cfg(test)]
mod tests {
    use flower_api::access::Caller;

    use super::*;

    fn at(ms: u64) -> Mono {
        Mono(Duration::from_millis(ms))
    }

    fn ticket(partition: &str, function: u64, placement: Placement) -> Ticket {
        Ticket {
            account: Account::new(partition, &Caller::Service),
            function,
            placement,
        }
    }

    #[test]
    fn a_second_thread_starts_behind_a_slow_step_but_not_for_the_same_function() {
        let mut turns = Turns::new(2);
        for (function, step) in [(1, "slow"), (1, "also slow"), (2, "light")] {
            turns.push(ticket("a", function, Placement::Anywhere), step, at(0));
        }
        assert_eq!(turns.start(at(0)), Some((0, "slow")));
        assert_eq!(turns.start(at(9)), None);
        assert_eq!(turns.start(at(10)), Some((1, "light")));
        turns.finish(1, at(11));
        assert_eq!(turns.start(at(500)), None);
        turns.push(ticket("b", 3, Placement::Anywhere), "new", at(500));
        assert_eq!(turns.start(at(500)), Some((1, "new")));
    }

    #[test]
    fn only_an_action_that_can_be_replayed_leaves_its_thread() {
        let mut turns = Turns::new(2);
        let preferred = Placement::Preferred {
            thread: 0,
            max_wait: Duration::from_millis(100),
        };
        turns.push(ticket("a", 1, Placement::Anywhere), "slow", at(0));
        turns.push(ticket("b", 2, Placement::Only(0)), "stays", at(0));
        turns.push(ticket("c", 3, preferred), "moves", at(0));
        assert_eq!(turns.start(at(0)), Some((0, "slow")));
        assert_eq!(turns.start(at(99)), None);
        assert_eq!(turns.start(at(100)), Some((1, "moves")));
        turns.finish(1, at(101));
        assert_eq!(turns.start(at(900)), None);
        turns.finish(0, at(901));
        assert_eq!(turns.start(at(901)), Some((0, "stays")));
    }

    #[test]
    fn tenants_take_turns_by_time() {
        let mut turns = Turns::new(1);
        for _ in 0..5 {
            turns.push(ticket("a", 1, Placement::Anywhere), 30, at(0));
            turns.push(ticket("b", 2, Placement::Anywhere), 10, at(0));
        }
        let (mut now, mut order) = (0, Vec::new());
        while let Some((thread, ms)) = turns.start(at(now)) {
            now += ms;
            turns.finish(thread, at(now));
            order.push(ms);
        }
        assert_eq!(order[..7], [30, 10, 10, 10, 30, 10, 10]);
    }
}
