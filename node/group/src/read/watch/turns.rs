//! Lets other requests run between the tasks of watches, of which one write can wake thousands.

use std::{pin::pin, task::Poll};

use tokio::sync::{Notify, Semaphore};

/// The times that watches run before the runtime looks for other work.
const TURNS: usize = 16;

pub(super) struct Turns {
    left: Semaphore,
    used_up: Notify,
}

impl Turns {
    pub fn new() -> Self {
        Self {
            left: Semaphore::new(TURNS),
            used_up: Notify::new(),
        }
    }

    /// Runs `work`, which takes a turn each time that it is woken.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            if let Ok(turn) = self.left.acquire().await {
                turn.forget();
            }
            if self.left.available_permits() == 0 {
                self.used_up.notify_one();
            }
            if let Poll::Ready(output) = futures::poll!(&mut work) {
                return output;
            }
            futures::pending!();
        }
    }

    /// Hands out new turns. Never returns.
    pub async fn renew(&self) {
        loop {
            self.used_up.notified().await;
            // The runtime polls its sockets before it resumes a task that has yielded.
            tokio::task::yield_now().await;
            (self.left).add_permits(TURNS.saturating_sub(self.left.available_permits()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    };

    use super::*;

    #[tokio::test]
    async fn a_request_runs_long_before_all_watches_have() {
        let (turns, ran) = (Arc::new(Turns::new()), Arc::new(AtomicUsize::new(0)));
        let watches = Vec::from_iter((0..1_000).map(|_| {
            let (turns, ran) = (turns.clone(), ran.clone());
            tokio::spawn(async move { turns.run(async { ran.fetch_add(1, SeqCst) }).await })
        }));
        tokio::spawn(async move { turns.renew().await });
        let request = tokio::spawn(async move { ran.load(SeqCst) });
        assert!(request.await.unwrap() <= 4 * TURNS);
        for watch in watches {
            watch.await.unwrap();
        }
    }
}
