//! The pause after a failed watch.
//!
//! kube pauses all of a controller's watches when any one fails, and by default doubles the pause
//! up to a minute. An API server restart fails each watch several times, and requests time out
//! while paused, so the default would leave the operator blind to changes for many minutes.

use std::time::Duration;

use kube::runtime::utils::Backoff;

const FIRST: Duration = Duration::from_millis(100);
/// The pause is shared, so an API server that is down gets one retry per controller in this time.
/// An event from any working watch resets the pause to [`FIRST`].
const LONGEST: Duration = Duration::from_secs(1);

/// A pause that doubles from [`FIRST`] to [`LONGEST`], and never gives up.
#[derive(Default)]
pub(super) struct WatchRetry {
    last: Duration,
}

impl Iterator for WatchRetry {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        self.last = (self.last * 2).clamp(FIRST, LONGEST);
        Some(self.last)
    }
}

impl Backoff for WatchRetry {
    fn reset(&mut self) {
        self.last = Duration::ZERO;
    }
}
