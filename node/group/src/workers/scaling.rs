//! Changes the number of workers. Those beyond the initial ones are *extra*.

use std::{sync::atomic::Ordering, time::Duration};

use flower_runtime::env::ThreadId;

use super::{Workers, unloading::Unload};

impl Workers {
    /// The number of workers that take calls.
    pub(crate) fn count(&self) -> usize {
        self.0.count.load(Ordering::Relaxed)
    }

    /// The number of extra workers.
    pub fn extra(&self) -> usize {
        self.count() - self.0.initial
    }

    /// Sets the number of extra workers. Each starts with its first call, and a removed one
    /// finishes the call that it runs; its thread ends when this is next called.
    pub(crate) fn set_extra(&self, extra: usize) {
        let count = (self.0.initial + extra).min(self.0.states.len());
        let mut pool = self.0.pool.lock();
        self.0.count.store(count, Ordering::Relaxed);
        // Under the lock, so that none is woken meanwhile.
        for worker in pool.resize(count, self.0.env.clock.mono()) {
            self.request_unload(worker, Unload::All);
            self.0.env.lanes.retire(ThreadId::Worker(worker as u32));
        }
        self.reschedule(pool, None, self.0.env.clock.mono());
    }

    /// The number of extra workers, counted from the last, that have run nothing for `idle`.
    pub(crate) fn idle_extra(&self, idle: Duration) -> usize {
        let pool = self.0.pool.lock();
        let now = self.0.env.clock.mono();
        let is_idle = |worker: &usize| pool.idle_since(*worker).is_some_and(|at| at + idle <= now);
        let extra = self.0.initial..self.count();
        extra.rev().take_while(is_idle).count()
    }

    /// The busy share of the workers since the last call, for the kind of job that has least left.
    pub(crate) fn take_utilization(&self) -> f64 {
        self.0.pool.lock().take_utilization(self.0.env.clock.mono())
    }
}
