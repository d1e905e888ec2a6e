//! Whether a leader slows its writes, and to what rate. Pure.

use std::{cmp::Reverse, time::Duration};

use flower_api::limits::KIB;
use flower_runtime::env::Mono;

/// The leader slows down once a majority of the voters lags by this much.
pub(super) const BEHIND: Duration = Duration::from_secs(2);
/// A member with less lag keeps up.
pub(super) const CURRENT: Duration = Duration::from_millis(500);
/// Once no majority has lagged for this long, only the members that keep up set the rate, which
/// then rises. Until then, a slightly slower member can regain what it has lost.
const GRACE: Duration = Duration::from_secs(4);
/// The limit is lifted after this long. If that were sudden, members that keep up only because of
/// the limit would fall far behind again.
const RELEASE: Duration = Duration::from_secs(10);
/// A member that lags by this much more than the rest of the majority is a slow minority.
const SPREAD: Duration = Duration::from_secs(3);
/// The backlog that the rate aims at, in seconds of a member's work. It keeps the member busy, so
/// that its measured speed is all that it can do.
const GOAL_SECONDS: f64 = 1.0;
/// A difference from that goal is made up over this many seconds.
const CORRECTION_SECONDS: f64 = 2.0;
/// The rate stays within this share of the member's speed.
const MAX_CORRECTION: f64 = 0.5;
/// Whatever the rate, a batch passes after this time, or after its size at `FLOOR_RATE`.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
const FLOOR_RATE: u64 = 128 * KIB;

/// What a follower has yet to apply.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Backlog {
    /// The time since the leader applied the oldest of those entries.
    pub lag: Duration,
    pub bytes: f64,
    /// The follower's recent speed.
    pub bytes_per_second: f64,
}

impl Backlog {
    /// The write rate that brings this backlog to the goal. An idle member sets none.
    fn allowed_rate(&self) -> Option<u64> {
        if self.bytes_per_second == 0.0 {
            return (self.bytes > 0.0).then_some(0);
        }
        let correction = (GOAL_SECONDS - self.bytes / self.bytes_per_second) / CORRECTION_SECONDS;
        let factor = 1.0 + correction.clamp(-MAX_CORRECTION, MAX_CORRECTION);
        Some((self.bytes_per_second * factor) as u64)
    }
}

/// One set of voters. A joint configuration has two, and either can slow the leader.
pub(super) struct Voters {
    /// Their number, including the leader and those that do not count.
    pub size: usize,
    /// The followers that count.
    pub backlogs: Vec<Backlog>,
}

impl Voters {
    /// The majority that lags most, in descending order; empty if too few followers count.
    fn slowest_majority(&self) -> Vec<Backlog> {
        let mut sorted = self.backlogs.clone();
        sorted.sort_by_key(|backlog| Reverse(backlog.lag));
        sorted.get(..=self.size / 2).unwrap_or_default().to_vec()
    }

    fn lag(&self) -> Option<Duration> {
        self.slowest_majority().last().map(|backlog| backlog.lag)
    }

    /// Following only the fastest of the majority would let a slightly slower one drift away.
    fn allowed_rate(&self) -> Option<u64> {
        let limit = self.lag()? + SPREAD;
        let majority = self.slowest_majority().into_iter();
        let close = majority.filter(|backlog| backlog.lag <= limit);
        close.filter_map(|backlog| backlog.allowed_rate()).min()
    }

    /// The highest rate that a member of that majority allows.
    fn rising_rate(&self) -> Option<u64> {
        let majority = self.slowest_majority();
        majority.iter().filter_map(Backlog::allowed_rate).max()
    }
}

/// A limit on the leader's writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Pace {
    pub bytes_per_second: u64,
    /// When a majority was last seen to lag.
    lagged_at: Mono,
}

impl Pace {
    /// The pause that follows a batch of this size.
    pub fn pause(&self, bytes: u64) -> Duration {
        let at = |rate: u64| Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
        at(self.bytes_per_second).min(at(FLOOR_RATE).max(LONGEST_PAUSE))
    }
}

/// The lag that a majority of the voters has reached.
pub(super) fn majority_lag(sets: &[Voters]) -> Duration {
    let lags = sets.iter().filter_map(Voters::lag);
    lags.max().unwrap_or_default()
}

/// The limit from `now` on, given the one so far.
pub(super) fn decide(previous: Option<Pace>, now: Mono, sets: &[Voters]) -> Option<Pace> {
    let lag = majority_lag(sets);
    let lagged_at = match previous {
        None if lag < BEHIND => return None,
        Some(pace) if lag < CURRENT => pace.lagged_at,
        _ => now,
    };
    let rate = match now - lagged_at < GRACE {
        true => Voters::allowed_rate,
        false => Voters::rising_rate,
    };
    let bytes_per_second = sets.iter().filter_map(rate).min()?;
    (now - lagged_at < RELEASE).then_some(Pace {
        bytes_per_second,
        lagged_at,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Mono = Mono(Duration::from_secs(100));

    /// Each follower has a lag in milliseconds, for which it needs as long, and a speed.
    fn voters(size: usize, followers: &[(u64, u64)]) -> Voters {
        let backlog = |(lag_ms, speed): &(u64, u64)| Backlog {
            lag: Duration::from_millis(*lag_ms),
            bytes: (lag_ms * speed.max(&1)) as f64 / 1e3,
            bytes_per_second: *speed as f64,
        };
        let backlogs = followers.iter().map(backlog).collect();
        Voters { size, backlogs }
    }

    fn rate(previous: Option<Pace>, sets: &[Voters]) -> Option<u64> {
        decide(previous, NOW, sets).map(|pace| pace.bytes_per_second)
    }

    #[test]
    fn only_a_majority_that_is_two_seconds_behind_slows_the_leader() {
        let (slow, current) = ((2_000, 800), (0, 800));
        for (what, size, followers, expected) in [
            ("healthy", 3, &[current, current][..], None),
            ("not yet", 3, &[(1_900, 800), slow], None),
            ("both followers", 3, &[slow, slow], Some(400)),
            ("a slow minority", 3, &[current, (60_000, 8)], None),
            ("the other does not count", 3, &[slow], None),
            ("the slower of two", 3, &[slow, (4_000, 600)], Some(300)),
            ("one is far slower", 3, &[slow, (9_000, 8)], Some(400)),
            ("both have paused", 3, &[(2_000, 0), (2_000, 0)], Some(0)),
            ("a sole voter", 1, &[], None),
            ("one of two", 2, &[slow], None),
            ("two of four", 4, &[slow, slow, current], None),
            ("two of five", 5, &[slow, slow, current, current], None),
            ("three of five", 5, &[slow, slow, slow, (0, 8)], Some(400)),
        ] {
            assert_eq!(rate(None, &[voters(size, followers)]), expected, "{what}");
        }
        let joint = [voters(4, &[slow, slow, current]), voters(3, &[slow, slow])];
        assert_eq!(rate(None, &joint), Some(400));
    }

    #[test]
    fn a_limit_follows_the_backlog_until_the_majority_keeps_up() {
        for (what, lagged_ms_ago, followers, expected) in [
            ("far behind", 200, &[(30_000, 800); 2][..], Some(400)),
            ("above the goal", 200, &[(1_500, 800); 2], Some(600)),
            ("at the goal", 60_000, &[(1_000, 800); 2], Some(800)),
            ("current", 9_800, &[(0, 800); 2], Some(1_200)),
            ("current for long", 10_000, &[(0, 800); 2], None),
            ("one is ahead", 3_800, &[(0, 800), (2_000, 8)], Some(4)),
            (
                "it stays ahead",
                4_000,
                &[(0, 800), (2_000, 8)],
                Some(1_200),
            ),
            ("one has left", 200, &[(2_000, 800)], None),
            ("idle", 200, &[(0, 0); 2], None),
        ] {
            let previous = Pace {
                bytes_per_second: 1,
                lagged_at: Mono(NOW.0 - Duration::from_millis(lagged_ms_ago)),
            };
            let sets = [voters(3, followers)];
            assert_eq!(rate(Some(previous), &sets), expected, "{what}");
        }
    }

    #[test]
    fn no_rate_stops_the_writes() {
        for (bytes_per_second, bytes, expected_ms) in [
            (1_000, 500, 500),
            (256 * KIB, 1_024 * KIB, 4_000),
            (0, 500, 2_000),
            (0, 1_024 * KIB, 8_000),
            (0, 0, 0),
        ] {
            let pace = Pace {
                bytes_per_second,
                lagged_at: NOW,
            };
            assert_eq!(pace.pause(bytes).as_millis(), expected_ms);
        }
    }
}
