//! Limits openraft's warnings, which repeat for every heartbeat to a member that is down.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tracing::{Event, Level, Subscriber, callsite::Identifier};
use tracing_subscriber::{Layer, layer::Context};

/// Lets each warning statement through once per period.
pub(super) struct Throttle {
    period: Duration,
    last: Mutex<HashMap<Identifier, Instant>>,
}

impl Throttle {
    pub fn new(period: Duration) -> Self {
        Self {
            period,
            last: Mutex::default(),
        }
    }
}

impl<S: Subscriber> Layer<S> for Throttle {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let about = event.metadata();
        if *about.level() != Level::WARN || !about.target().starts_with("openraft") {
            return true;
        }
        let mut last = self.last.lock();
        let due = last
            .get(&about.callsite())
            .is_none_or(|at| at.elapsed() >= self.period);
        if due {
            last.insert(about.callsite(), Instant::now());
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn only_openraft_warnings_are_throttled() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = tracing_subscriber::fmt()
            .with_writer(file.reopen().unwrap())
            .finish();
        tracing::subscriber::with_default(log.with(Throttle::new(Duration::MAX)), || {
            for _ in 0..3 {
                tracing::warn!(target: "openraft::core", "heartbeat");
                tracing::warn!(target: "app", "handler");
            }
        });
        let text = std::fs::read_to_string(file.path()).unwrap();
        assert_eq!(
            ["heartbeat", "handler"].map(|word| text.matches(word).count()),
            [1, 3]
        );
    }
}
