//! A bounded history of usage samples.

use std::{collections::VecDeque, time::Duration};

use flower_runtime::env::Mono;

/// Shortest and longest period from which rates are computed.
const MIN_WINDOW: Duration = Duration::from_secs(15);
const MAX_WINDOW: Duration = Duration::from_secs(24 * 3_600);
/// Kept samples are at least this fraction of the window apart.
const RESOLUTION: u32 = 64;

/// Usage at one moment.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sample {
    pub(super) at: Mono,
    pub(super) used_bytes: u64,
    pub(super) stored_bytes: u64,
    pub(super) encoded_bytes: u64,
    pub(super) receipt_bytes: u64,
    pub(super) receipts: u64,
    pub(super) revision: u64,
}

/// The two ends of the measured period.
#[derive(Debug, Clone, Copy)]
pub(super) struct Window {
    pub(super) first: Sample,
    pub(super) last: Sample,
}

impl Window {
    pub(super) fn length(&self) -> Duration {
        self.last.at - self.first.at
    }

    /// The change in a value over the period.
    pub(super) fn change(&self, value: fn(&Sample) -> u64) -> f64 {
        value(&self.last) as f64 - value(&self.first) as f64
    }

    /// The change per second.
    pub(super) fn rate(&self, value: fn(&Sample) -> u64) -> f64 {
        self.change(value) / self.length().as_secs_f64()
    }
}

/// The later half of the node's uptime, up to a day. The earlier half is dropped because cold
/// caches and a growing log distort it.
#[derive(Default)]
pub(super) struct History {
    started: Option<Mono>,
    samples: VecDeque<Sample>,
    latest: Sample,
}

impl History {
    pub(super) fn push(&mut self, sample: Sample) {
        let uptime = sample.at - *self.started.get_or_insert(sample.at);
        let window = (uptime / 2).min(MAX_WINDOW);
        self.samples.retain(|old| sample.at - old.at <= window);
        if self
            .samples
            .back()
            .is_none_or(|last| sample.at - last.at >= window / RESOLUTION)
        {
            self.samples.push_back(sample);
        }
        self.latest = sample;
    }

    /// The shortest window that covers the last `period`.
    pub(super) fn latest(&self, period: Duration) -> Option<Window> {
        let last = self.latest;
        let is_old = |sample: &&Sample| last.at - sample.at >= period.max(MIN_WINDOW);
        let first = *self.samples.iter().rfind(is_old)?;
        Some(Window { first, last })
    }

    pub(super) fn window(&self) -> Option<Window> {
        let window = Window {
            first: *self.samples.front()?,
            last: self.latest,
        };
        (window.length() >= MIN_WINDOW).then_some(window)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_grows_to_a_day_in_bounded_memory() {
        let mut history = History::default();
        for seconds in (0..300_000).step_by(10) {
            let uptime = Duration::from_secs(seconds);
            history.push(Sample {
                at: Mono(uptime),
                ..Sample::default()
            });
            assert!(history.samples.len() <= 128);
            assert_eq!(history.window().is_some(), seconds >= 40, "{seconds}");
        }
        let length = history.window().unwrap().length();
        assert!((MAX_WINDOW / 20 * 19..=MAX_WINDOW).contains(&length));
    }
}
