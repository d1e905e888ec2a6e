//! The progress of background work that a client polls by repeating its request.

use std::{sync::Arc, time::Duration};

use flower_api::backup::{Job, Phase};
use flower_runtime::env::Mono;
use parking_lot::Mutex;

/// How long a failure is reported before the same request starts another attempt.
const FAILURE_TTL: Duration = Duration::from_secs(10);

/// A shared handle on one job's progress.
#[derive(Clone, Default)]
pub struct Tracker(Arc<Mutex<Tracked>>);

#[derive(Default)]
struct Tracked {
    job: Job,
    /// When a client first saw the failure. Even one that polls slowly sees it once.
    reported: Option<Mono>,
}

impl Tracker {
    /// The progress now.
    pub fn get(&self) -> Job {
        self.0.lock().job.clone()
    }

    /// Whether the job has yet to end.
    pub fn is_running(&self) -> bool {
        self.0.lock().job.phase == Phase::Running
    }

    /// Changes the progress.
    pub fn update(&self, change: impl FnOnce(&mut Job)) {
        change(&mut self.0.lock().job);
    }

    /// Records the job's end.
    pub fn finish(&self, result: &anyhow::Result<()>) {
        self.update(|job| match result {
            Ok(()) => (job.phase, job.done_bytes) = (Phase::Completed, job.total_bytes),
            Err(error) => (job.phase, job.error) = (Phase::Failed, Some(format!("{error:#}"))),
        });
    }

    /// The response to a repeated request; `None` if it should start another attempt.
    pub fn poll(&self, now: Mono) -> Option<Job> {
        let Tracked { job, reported } = &mut *self.0.lock();
        let expired =
            job.phase == Phase::Failed && now - *reported.get_or_insert(now) >= FAILURE_TTL;
        (!expired).then(|| job.clone())
    }
}
