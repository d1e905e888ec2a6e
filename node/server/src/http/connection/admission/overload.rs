//! Detects lasting overload, and sets the limit on calls in progress while it lasts. Pure.
//!
//! A long queue alone is no overload. After a burst it shrinks, with a fixed number of clients it
//! stays level, and during a failover it grows while nothing is served late. Only a backlog that keeps
//! growing while the node works on it counts.

use std::time::Duration;

use flower_runtime::env::Mono;

use super::Kind;

/// A sample lasts at least this long, and without a limit, for at least this many calls.
const SAMPLE_TIME: Duration = Duration::from_millis(100);
const SAMPLE_CALLS: u64 = 256;
/// The backlog must grow in this many samples in a row, and by more than [`MAX_GROWTH`] in all.
const SAMPLES: u64 = 5;
const MAX_GROWTH: u64 = 256;
/// A sample counts if the calls that were not served exceed this part of its arrivals.
const EXCESS_PART: u64 = 16;
/// A backlog is stalled if it grows this many times faster than late calls are served.
const STALL_FACTOR: u64 = 16;
/// The average wait that the limit allows. A call that takes longer is late.
const TARGET_DELAY: Duration = Duration::from_millis(50);
/// Fewer calls would not fill the batches of the log.
const MIN_LIMIT: usize = 64;
/// The limit leaves the rest of the connections to refusals and other requests.
const CONNECTIONS_PART: usize = 4;
/// The limit ends this long after the last sample that needed it.
const QUIET: Duration = Duration::from_secs(1);
/// It also ends after this time, because clients that retry at once look like overload.
const MAX_DURATION: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy)]
pub(super) enum Ending {
    Served(Duration),
    /// A queue had no room for it.
    Refused,
    /// It got another error, or its client left.
    Failed,
}

#[derive(Default)]
struct Sample {
    start: Mono,
    arrived: u64,
    refused: u64,
    failed: u64,
    /// By kind.
    served: [u64; 2],
    late: u64,
    /// When a connection last had to wait for a place.
    port_full: Option<Mono>,
}

impl Sample {
    /// The calls that the node fell behind by, if that is a sign of overload.
    fn excess(&self, now: Mono) -> Option<u64> {
        if self.port_full.is_some_and(|at| now < at + SAMPLE_TIME) {
            return Some(self.arrived);
        }
        let ended = self.served.iter().sum::<u64>() + self.failed;
        let excess = self.arrived.saturating_sub(ended);
        let is_stalled = excess.saturating_sub(self.refused) >= self.late * STALL_FACTOR;
        (excess > self.arrived / EXCESS_PART && !is_stalled).then_some(excess)
    }
}

/// The samples since the node last kept up.
#[derive(Default)]
struct Episode {
    samples: u64,
    growth: u64,
    /// The moving average of [`Overload::needed_calls`].
    calls: f64,
    limited: Option<Limited>,
}

#[derive(Clone, Copy)]
struct Limited {
    since: Mono,
    until: Mono,
}

pub(super) struct Overload {
    max_limit: usize,
    sample: Sample,
    episode: Episode,
    /// The shortest recent time of a call, by kind. It approximates the time without any queue.
    fastest: [Option<Duration>; 2],
}

impl Overload {
    pub fn new(connections: usize) -> Self {
        Self {
            max_limit: connections.div_ceil(CONNECTIONS_PART),
            sample: Sample::default(),
            episode: Episode::default(),
            fastest: [None; 2],
        }
    }

    pub fn note_full_port(&mut self, now: Mono) {
        self.sample.port_full = Some(now);
    }

    pub fn is_limited(&self, now: Mono) -> bool {
        self.episode
            .limited
            .is_some_and(|limited| now < limited.until)
    }

    pub fn note_refusal(&mut self) {
        self.sample.refused += 1;
    }

    /// Counts a call, and returns the limit that applies to it.
    pub fn arrive(&mut self, now: Mono) -> Option<usize> {
        let has_calls = self.episode.limited.is_some() || self.sample.arrived >= SAMPLE_CALLS;
        if has_calls && now >= self.sample.start + SAMPLE_TIME {
            self.end_sample(now);
        }
        self.sample.arrived += 1;
        let limit = (self.episode.calls as usize).max(MIN_LIMIT);
        self.episode.limited.map(|_| limit.min(self.max_limit))
    }

    pub fn end(&mut self, kind: Kind, ending: Ending) {
        match ending {
            Ending::Refused => self.sample.refused += 1,
            Ending::Failed => self.sample.failed += 1,
            Ending::Served(time) => {
                self.sample.served[kind as usize] += 1;
                self.sample.late += u64::from(time > TARGET_DELAY);
                let fastest = self.fastest[kind as usize].get_or_insert(time);
                *fastest = time.min(*fastest);
            }
        }
    }

    /// The calls in progress that give the sample's throughput at the target delay (Little's law).
    fn needed_calls(&self, now: Mono) -> f64 {
        let kinds = self.sample.served.iter().zip(self.fastest);
        let calls = kinds.map(|(served, fastest)| {
            let time = fastest.unwrap_or_default() + TARGET_DELAY;
            *served as f64 * time.div_duration_f64(now - self.sample.start)
        });
        calls.sum()
    }

    fn end_sample(&mut self, now: Mono) {
        self.episode.calls += (self.needed_calls(now) - self.episode.calls) / 4.0;
        let sample = std::mem::take(&mut self.sample);
        self.sample.start = now;
        let episode = &mut self.episode;
        if let Some(limited) = &mut episode.limited {
            if sample.refused > sample.arrived / EXCESS_PART {
                limited.until = (sample.start + QUIET).min(limited.since + MAX_DURATION);
            }
            if now >= limited.until {
                *episode = Episode::default();
            }
        } else if let Some(excess) = sample.excess(now) {
            episode.samples += 1;
            episode.growth += excess;
            if episode.samples >= SAMPLES && episode.growth > MAX_GROWTH {
                episode.limited = Some(Limited {
                    since: now,
                    until: now + QUIET,
                });
            }
        } else {
            *episode = Episode::default();
            // Forgets slowly, in case calls have become slower for good.
            let aged = |time: Duration| (time + time / 16).min(QUIET);
            self.fastest = self.fastest.map(|time| time.map(aged));
        }
    }
}
