//! Asks threads to drop isolates. Only its own thread can drop one, so a request is a flag that the
//! thread reads before its next call, and a job that wakes it if it sleeps.

use std::{sync::atomic::Ordering, time::Duration};

use flower_runtime::env::{ThreadId, ThreadLocal};

use super::{Isolates, Workers, isolates::WorkerState};

/// The first worker that is reserved for neither mutations nor queries.
const FIRST_SHARED_WORKER: usize = 2;

/// The isolates that a thread should drop. Each variant includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Unload {
    /// Those of bundles that no partition runs, unless an action waits in them.
    Replaced,
    /// Those in which no action waits.
    Unused,
    All,
}

impl WorkerState {
    /// Drops the isolates that were requested. Runs on the worker's thread.
    pub(super) fn apply_unload(&self, local: &mut ThreadLocal) {
        let request = self.unload.lock().take();
        match (request, local.get_mut::<Isolates>()) {
            (None, _) => {}
            (Some(Unload::Replaced), Some(isolates)) => isolates.unload_replaced(),
            (Some(Unload::Unused), Some(isolates)) => isolates.unload(|_| true),
            (Some(_), _) => {
                local.clear();
                for figure in [&self.heaps, &self.heap_bytes, &self.action_bytes] {
                    figure.store(0, Ordering::Relaxed);
                }
            }
        }
    }
}

impl Workers {
    /// Drops the isolates that evaluate mutations, because they may have seen uncommitted writes.
    pub fn forget_speculation(&self) {
        let started = self.0.pool.lock().started;
        for worker in (0..started).filter(|worker| *worker != 1) {
            self.request_unload(worker, Unload::All);
        }
    }

    /// Unloads the bundles that no partition runs.
    pub(crate) fn unload_replaced(&self) {
        for worker in self.loaded_workers() {
            self.request_unload(worker, Unload::Replaced);
        }
    }

    /// Unloads the unreserved workers that have run nothing for `idle`, and returns whether there are any.
    /// The others keep their heaps, so that a call to a quiet node need not load its bundle.
    pub(crate) fn unload_idle(&self, idle: Duration) -> bool {
        self.unload_idle_from(FIRST_SHARED_WORKER, idle)
    }

    pub(super) fn unload_idle_from(&self, first: usize, idle: Duration) -> bool {
        let mut found = false;
        for worker in self.loaded_workers().filter(|worker| *worker >= first) {
            let since = self.0.pool.lock().idle_since(worker);
            if since.is_some_and(|since| since + idle <= self.0.env.clock.mono()) {
                self.request_unload(worker, Unload::Unused);
                found = true;
            }
        }
        found
    }

    fn loaded_workers(&self) -> impl Iterator<Item = usize> {
        let states = &self.0.states;
        (0..states.len()).filter(move |worker| states[*worker].heaps.load(Ordering::Relaxed) > 0)
    }

    pub(super) fn request_unload(&self, worker: usize, unload: Unload) {
        let state = self.0.states[worker].clone();
        let mut request = state.unload.lock();
        *request = Some(unload).max(*request);
        drop(request);
        let apply = move |local: &mut ThreadLocal| state.apply_unload(local);
        let thread = ThreadId::Worker(worker as u32);
        // A thread that has exited has no isolates.
        let _ = self.0.env.lanes.submit(thread, Box::new(apply));
    }
}
