//! Schedules scrubs of the state file: after each start, once a day, and on request.

use std::{sync::Arc, time::Duration};

use flower_api::integrity::Integrity;
use flower_runtime::env::{Env, Fatal, Mono};
use flower_store::ScrubProgress;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::storage::state::StateStore;

/// The time from the start of one scrub to that of the next.
const INTERVAL: Duration = Duration::from_secs(24 * 3_600);
/// The pause after a step, as a multiple of its duration and at least.
const BACKGROUND_PAUSE: (u32, Duration) = (19, Duration::from_millis(20));
const REQUESTED_PAUSE: (u32, Duration) = (3, Duration::from_millis(1));

/// The scrubs of this node.
#[derive(Default)]
pub(crate) struct Scrubs {
    status: Mutex<Status>,
    requested: Notify,
    /// Notified when a scrub finds damage.
    pub(crate) failed: Notify,
}

#[derive(Default)]
struct Status {
    /// When the last scrub that passed began, and the wall clock at its end.
    passed: Option<(Mono, u64)>,
    /// A scrub that begins at or after this time has been requested, and has yet to pass.
    wanted: Option<Mono>,
    percent: Option<u8>,
}

impl Scrubs {
    /// Whether a scrub that began at or after `since` has passed. Otherwise one is started.
    pub(crate) fn require(&self, since: Mono) -> bool {
        let mut status = self.status.lock();
        let has_passed = status.passed.is_some_and(|(began, _)| began >= since);
        if !has_passed {
            status.wanted = status.wanted.max(Some(since));
            self.requested.notify_one();
        }
        has_passed
    }

    /// The part of the node's report that concerns scrubs.
    pub(crate) fn report(&self) -> Integrity {
        let status = self.status.lock();
        Integrity {
            scrub_passed_ms: status.passed.map(|(_, at_ms)| at_ms),
            scrub_percent: status.percent,
            scrub_pending: status.wanted.is_some(),
            ..Integrity::default()
        }
    }

    /// Runs until the node stops.
    pub(crate) async fn run(self: Arc<Self>, env: Env, state: StateStore) -> Result<(), Fatal> {
        let scrub_all = async {
            loop {
                let began = env.clock.mono();
                let result = self.scrub(&env, &state).await;
                self.status.lock().percent = None;
                if let Err(error) = result {
                    return Fatal::new(format!("a scrub failed: {error}"));
                }
                while !self.is_wanted(&state) && env.clock.mono() < began + INTERVAL {
                    let _ = env.until(began + INTERVAL, self.requested.notified()).await;
                }
            }
        };
        tokio::select! {
            biased;
            () = env.tasks.stopping() => Ok(()),
            fatal = scrub_all => Err(fatal),
        }
    }

    fn is_wanted(&self, state: &StateStore) -> bool {
        self.status.lock().wanted.is_some() && state.view().damage().is_none()
    }

    /// Runs one scrub, unless the file is known to be damaged.
    async fn scrub(&self, env: &Env, state: &StateStore) -> std::io::Result<()> {
        let (mut began, mut restart) = (env.clock.mono(), true);
        while state.view().damage().is_none() {
            let wanted = self.status.lock().wanted;
            if wanted > Some(began) {
                (began, restart) = (env.clock.mono(), true);
            }
            let (progress, took) = state.scrub(std::mem::take(&mut restart)).await?;
            match progress {
                ScrubProgress::Running(percent) => self.status.lock().percent = Some(percent),
                ScrubProgress::Damaged => self.failed.notify_one(),
                ScrubProgress::Passed => {
                    let mut status = self.status.lock();
                    status.passed = Some((began, env.clock.wall_ms()));
                    status.wanted.take_if(|since| *since <= began);
                    break;
                }
            }
            let (factor, least) = wanted.map_or(BACKGROUND_PAUSE, |_| REQUESTED_PAUSE);
            env.sleep(least.max(took * factor)).await;
        }
        Ok(())
    }
}
