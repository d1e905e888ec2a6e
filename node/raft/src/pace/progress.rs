//! Derives each follower's backlog from the positions that it and the leader have applied. Pure.

use std::{collections::VecDeque, time::Duration};

use flower_runtime::env::Mono;

use super::rule::{BEHIND, Backlog};

/// The leader's positions that are kept: those of at least three minutes.
const MAX_POSITIONS: usize = 1_024;
/// A follower's speed is measured over this time, which spans several of its commits.
const SPEED_PERIOD: Duration = Duration::from_secs(5);
/// A member that applies nothing for this long is stuck, or receives a snapshot. Fewer writes would
/// not help it.
const STUCK: Duration = Duration::from_secs(10);
/// A returning member that has not gained on the leader for this long is merely slow.
const RETURN_LIMIT: Duration = Duration::from_secs(5);

/// How far the leader had applied its log at some time.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Position {
    pub at: Mono,
    pub index: u64,
    /// Counts from the node's start.
    pub bytes: u64,
}

/// The leader's recent positions.
#[derive(Default)]
pub(super) struct History(VecDeque<Position>);

impl History {
    pub fn record(&mut self, position: Position) {
        if self.0.back().is_none_or(|last| last.index < position.index) {
            self.0.push_back(position);
        }
        if self.0.len() > MAX_POSITIONS {
            self.0.pop_front();
        }
    }

    pub fn newest(&self) -> Position {
        self.0.back().copied().unwrap_or_default()
    }

    fn oldest(&self) -> Position {
        self.0.front().copied().unwrap_or_default()
    }

    /// The least time for which the leader has been past `index`.
    fn lag(&self, index: u64, now: Mono) -> Duration {
        let next = self.0.partition_point(|position| position.index <= index);
        (self.0.get(next)).map_or(Duration::ZERO, |position| now - position.at)
    }

    /// The bytes applied through `index`. Entries before the history have its average size.
    fn bytes_at(&self, index: u64) -> f64 {
        let next = self.0.partition_point(|position| position.index <= index);
        let (from, to) = match next {
            _ if next == self.0.len() => return self.newest().bytes as f64,
            0 => (self.oldest(), self.newest()),
            _ => (self.0[next - 1], self.0[next]),
        };
        let entry_bytes = (to.bytes - from.bytes) as f64 / (to.index - from.index).max(1) as f64;
        from.bytes as f64 + (index as f64 - from.index as f64) * entry_bytes
    }
}

#[derive(Clone, Copy)]
struct Sample {
    at: Mono,
    applied: u64,
}

/// The closest that a returning member has come to the leader.
#[derive(Clone, Copy)]
struct Closest {
    at: Mono,
    missing_entries: u64,
}

/// A follower's progress since it began to respond.
pub(super) struct Progress {
    newest: Sample,
    earlier: VecDeque<Sample>,
    /// When it last applied something, or had nothing to apply.
    advanced_at: Mono,
    /// Set until it has caught up, or has stopped gaining.
    returning: Option<Closest>,
}

impl Progress {
    pub fn new(now: Mono) -> Self {
        Self {
            newest: Sample {
                at: now,
                applied: 0,
            },
            earlier: VecDeque::new(),
            advanced_at: now,
            returning: Some(Closest {
                at: now,
                missing_entries: u64::MAX,
            }),
        }
    }

    pub fn applied(&self) -> u64 {
        self.newest.applied
    }

    pub fn heard_at(&self) -> Mono {
        self.newest.at
    }

    pub fn record(&mut self, now: Mono, applied: u64, leader: &History) {
        let missing_entries = leader.newest().index.saturating_sub(applied);
        if applied > self.newest.applied || missing_entries == 0 {
            self.advanced_at = now;
            let is_back = applied >= leader.oldest().index && leader.lag(applied, now) < BEHIND;
            self.returning = self.returning.filter(|_| !is_back).and_then(|closest| {
                match missing_entries < closest.missing_entries {
                    true => Some(Closest {
                        at: now,
                        missing_entries,
                    }),
                    false => (now - closest.at < RETURN_LIMIT).then_some(closest),
                }
            });
        }
        self.newest = Sample { at: now, applied };
        self.earlier.push_back(self.newest);
        while (self.earlier.get(1)).is_some_and(|second| now - second.at >= SPEED_PERIOD) {
            self.earlier.pop_front();
        }
    }

    /// `None` while the member is returning or stuck, and so does not count.
    pub fn backlog(&self, leader: &History) -> Option<Backlog> {
        let (first, last) = (self.earlier.front()?, self.newest);
        if self.returning.is_some() || last.at - self.advanced_at >= STUCK {
            return None;
        }
        let done = leader.bytes_at(last.applied);
        let seconds = (last.at - first.at).as_secs_f64().max(1e-3);
        Some(Backlog {
            lag: leader.lag(last.applied, last.at),
            bytes: leader.newest().bytes as f64 - done,
            bytes_per_second: (done - leader.bytes_at(first.applied)).max(0.0) / seconds,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The leader applies 100 entries of 10 bytes in each second, from index 10,000 on.
    fn backlog_after(seconds: u64, applied: fn(u64) -> u64) -> Option<[u64; 3]> {
        let (mut leader, mut follower) = (History::default(), Progress::new(Mono::default()));
        for second in 0..=seconds {
            let at = Mono(Duration::from_secs(second));
            leader.record(Position {
                at,
                index: 10_000 + 100 * second,
                bytes: 1_000 * second,
            });
            follower.record(at, applied(second), &leader);
        }
        let backlog = follower.backlog(&leader)?;
        let speed = backlog.bytes_per_second as u64;
        Some([backlog.lag.as_secs(), backlog.bytes as u64, speed])
    }

    #[test]
    fn a_follower_counts_unless_it_is_returning_or_stuck() {
        type Applied = fn(u64) -> u64;
        let current: Applied = |second| 9_999 + 100 * second;
        let slow: Applied = |second| 10_000 + 50 * second;
        let stuck: Applied = |second| 10_000 + 100 * second.min(2);
        let gaining: Applied = |second| 5_000 + 200 * second;
        let losing: Applied = |second| 5_000 + 50 * second;
        let by_snapshot: Applied = |second| if second < 30 { 1 } else { 120 * second + 7_000 };
        for (what, applied, seconds, expected) in [
            ("current", current, 10, Some([0, 10, 1_000])),
            ("slow", slow, 10, Some([4, 5_000, 500])),
            ("paused", stuck, 11, Some([8, 9_000, 0])),
            ("stuck", stuck, 12, None),
            ("returning", gaining, 40, None),
            ("back", gaining, 49, Some([0, 1_000, 2_000])),
            ("just returned", losing, 4, None),
            ("not gaining", losing, 10, Some([10, 55_000, 500])),
            ("after a snapshot", by_snapshot, 60, None),
        ] {
            assert_eq!(backlog_after(seconds, applied), expected, "{what}");
        }
    }
}
