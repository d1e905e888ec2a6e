//! Reads the state for a report or a scrape without stalling a request thread. A slow disk must not
//! make the node look unreachable either, so a late read gives way to the previous result.

use std::{pin::pin, sync::Arc, time::Duration};

use flower_runtime::env::{Env, Fatal, ThreadId};
use parking_lot::Mutex;

/// How long a status request waits for the disk.
pub(super) const READ_LIMIT: Duration = Duration::from_millis(500);

/// The latest result of one kind of read.
pub(super) struct LastRead<T> {
    /// Held by the job, so that reads do not pile up behind a slow one.
    turn: Arc<tokio::sync::Mutex<()>>,
    last: Arc<Mutex<Option<T>>>,
}

impl<T> Default for LastRead<T> {
    fn default() -> Self {
        Self {
            turn: Arc::default(),
            last: Arc::default(),
        }
    }
}

impl<T: Clone + Send + 'static> LastRead<T> {
    /// The result of `read`, or the previous one if it is late. Only the first has no time limit.
    pub async fn refresh(
        &self,
        env: &Env,
        read: impl FnOnce() -> Result<T, Fatal> + Send + 'static,
    ) -> Result<T, Fatal> {
        let mut fresh = pin!(async {
            let turn = self.turn.clone().lock_owned().await;
            let last = self.last.clone();
            let job = move || {
                let _turn = turn;
                read().inspect(|value| *last.lock() = Some(value.clone()))
            };
            let done = env.run_on(ThreadId::Files, job).await;
            done.map_err(|gone| Fatal::new(gone.to_string()))?
        });
        if let Some(result) = env.within(READ_LIMIT, &mut fresh).await {
            return result;
        }
        let last = self.last.lock().clone();
        match last {
            Some(value) => Ok(value),
            None => fresh.await,
        }
    }
}
