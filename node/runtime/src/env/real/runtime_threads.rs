//! Runs a function on each thread of a tokio runtime, which has no way to address one.

use std::{sync::Arc, time::Duration};

use parking_lot::{Condvar, Mutex};
use tokio::runtime::Handle;

/// Spawns a task for each thread. Each blocks its thread until all have started, or for `max_wait`,
/// so that no thread takes two. A thread that stays busy for that long may be left out.
pub(super) fn run_on_each(runtime: &Handle, max_wait: Duration, job: fn()) {
    let threads = runtime.metrics().num_workers();
    let barrier = Arc::new((Mutex::new(threads), Condvar::new()));
    let handle = runtime.clone();
    // A task that one of the runtime's threads spawns can be reserved for that thread.
    runtime.spawn_blocking(move || {
        let deadline = std::time::Instant::now() + max_wait;
        for _ in 0..threads {
            let barrier = barrier.clone();
            handle.spawn(async move {
                let (missing, arrived) = &*barrier;
                let mut missing = missing.lock();
                *missing -= 1;
                arrived.notify_all();
                arrived.wait_while_until(&mut missing, |missing| *missing > 0, deadline);
                drop(missing);
                job();
            });
        }
    });
}

#[cfg(test)]
mod tests {
    use std::{collections::HashSet, thread};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn every_thread_runs_the_job() {
        static SEEN: Mutex<Vec<thread::ThreadId>> = Mutex::new(Vec::new());
        run_on_each(&Handle::current(), Duration::from_secs(60), || {
            SEEN.lock().push(thread::current().id());
        });
        while SEEN.lock().len() < 4 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(SEEN.lock().iter().collect::<HashSet<_>>().len(), 4);
    }
}
