//! The archive's record of the leader's clock, which decides whether a time can be restored.
//!
//! Commit timestamps never decrease, so after the clock has gone back they no longer tell when an
//! entry was written. The leader records such periods, and a restore refuses any time that they
//! make ambiguous. The store's modification times are a second, independent clock.

use flower_store::sabotage::{Bug, has_bug};
use serde::{Deserialize, Serialize};

use super::{catalog::format_time, format::Point};

/// Smaller differences between clocks are ignored.
pub(crate) const TOLERANCE_MS: u64 = 1_000;
/// The same for the store's clock.
pub(crate) const STORE_TOLERANCE_MS: u64 = 300_000;
/// Most periods, and most readings, in a record.
const MAX_ITEMS: usize = 32;

/// At this time, the entry at this index was the latest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Reading {
    index: u64,
    at_ms: u64,
}

impl Reading {
    fn of(point: &Point) -> Self {
        Self {
            index: point.index,
            at_ms: point.time_ms(),
        }
    }
}

/// The clock read `from_ms` after `high_ms` had been recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Setback {
    from_ms: u64,
    high_ms: u64,
}

impl Setback {
    /// `None` if the clock is not behind.
    pub fn of(from_ms: u64, high_ms: u64) -> Option<Self> {
        (high_ms > from_ms.saturating_add(TOLERANCE_MS)).then_some(Self { from_ms, high_ms })
    }

    /// A setback of unknown size: the clock was behind `stamp_ms`.
    pub fn behind(stamp_ms: u64) -> Self {
        Self {
            from_ms: stamp_ms,
            high_ms: stamp_ms,
        }
    }

    /// One that spans all.
    pub fn span(all: impl IntoIterator<Item = Option<Self>>) -> Option<Self> {
        all.into_iter().flatten().reduce(|first, other| Self {
            from_ms: first.from_ms.min(other.from_ms),
            high_ms: first.high_ms.max(other.high_ms),
        })
    }
}

/// A period in which the clock was behind a time that had already been recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Period {
    /// The time that the clock went back to.
    from_ms: u64,
    /// The time that it went back from.
    high_ms: u64,
    /// The first reading after which timestamps can be trusted again.
    end: Option<Reading>,
}

impl Period {
    fn contains(&self, at_ms: u64) -> bool {
        self.from_ms <= at_ms && self.end.is_none_or(|end| at_ms < end.at_ms)
    }

    fn describe(&self) -> String {
        let from = format_time(self.from_ms);
        match self.end {
            Some(end) => format!(
                "times from {from} to {} are ambiguous because a leader's clock went back; if it \
                 had been fast, so are the times since it jumped",
                format_time(end.at_ms)
            ),
            None => format!(
                "times from {from} on are ambiguous because a leader's clock went back from {}; \
                 if it had been fast, so are the times since it jumped. See `flower clock`",
                format_time(self.high_ms)
            ),
        }
    }
}

/// The contents of `clock.json`. Older releases would drop it if it were part of the head.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClockRecord {
    /// Oldest first. Only the last can be open.
    periods: Vec<Period>,
    /// The last readings before leader changes and forward jumps. They keep the times before a
    /// wrong clock restorable.
    readings: Vec<Reading>,
}

/// The entry or point that a replay stopped at because it claims to be after the target.
pub(crate) struct Bound {
    /// The first index that was not replayed.
    pub index: u64,
    pub at_ms: u64,
    /// When it was archived, by the store's clock.
    pub stored_ms: u64,
}

impl ClockRecord {
    /// A record that trusts no time so far.
    pub fn unknown() -> Self {
        let period = Period {
            from_ms: 0,
            high_ms: 0,
            end: None,
        };
        Self {
            periods: vec![period],
            readings: Vec::new(),
        }
    }

    /// Notes the head's next point. Normally, points are at most `gap_ms` apart.
    pub fn observe(&mut self, previous: Option<&Point>, next: &Point, gap_ms: u64) {
        let now_ms = next.time_ms();
        let high_ms = next.at_ms.max(previous.map_or(0, |point| point.at_ms));
        if let Some(setback) = Setback::of(now_ms, high_ms) {
            self.open(setback);
        } else if let Some(previous) = previous.filter(|point| {
            point.term != next.term || point.time_ms().saturating_add(gap_ms) < now_ms
        }) {
            self.readings.push(Reading::of(previous));
        }
        if self.readings.len() > MAX_ITEMS {
            self.readings.remove(0);
        }
    }

    /// Opens a period, which absorbs those that it overlaps.
    pub fn open(&mut self, Setback { from_ms, high_ms }: Setback) {
        let mut period = Period {
            from_ms,
            high_ms,
            end: None,
        };
        while let Some(last) = self
            .periods
            .pop_if(|last| last.end.is_none_or(|end| end.at_ms >= period.from_ms))
        {
            period.from_ms = period.from_ms.min(last.from_ms);
            period.high_ms = period.high_ms.max(last.high_ms);
        }
        self.periods.push(period);
        if self.periods.len() > MAX_ITEMS {
            self.periods[0].from_ms = self.periods.remove(0).from_ms;
        }
    }

    /// Whether the last period is open although no commit timestamp is ahead of `point`.
    pub fn may_settle(&self, point: &Point) -> bool {
        point.wall_ms.is_none() && self.periods.last().is_some_and(|last| last.end.is_none())
    }

    /// Ends the open period if the clock has caught up, or if the store's clock shows that it is
    /// right and the earlier one was fast. `store_ms` is when `point` was archived.
    pub fn settle(&mut self, point: &Point, store_ms: u64) {
        let now_ms = point.time_ms();
        if self.may_settle(point)
            && let Some(last) = self.periods.last_mut()
            && (now_ms >= last.high_ms
                || store_ms.abs_diff(now_ms) < store_ms.abs_diff(last.high_ms))
        {
            last.end = Some(Reading::of(point));
        }
    }

    /// Forgets the periods that ended before the entry at `index`.
    pub fn expire(&mut self, index: u64) {
        self.periods
            .retain(|period| period.end.is_none_or(|end| end.index >= index));
    }

    /// This record, with the periods of an `earlier` one that it has forgotten. Those had ended by
    /// the `oldest` snapshot.
    pub fn with_expired(&self, earlier: &Self, oldest: &Point) -> Self {
        let is_known = |old: &&Period| {
            self.periods.iter().any(|own| {
                let ends = own.end.zip(old.end);
                own.from_ms <= old.from_ms && ends.is_none_or(|(own, old)| own.index >= old.index)
            })
        };
        let forgotten = earlier.periods.iter().filter(|old| !is_known(old));
        let ended = forgotten.map(|old| Period {
            end: old.end.or(Some(Reading::of(oldest))),
            ..old.clone()
        });
        let mut periods = Vec::from_iter(ended.chain(self.periods.iter().cloned()));
        while periods.len() > MAX_ITEMS {
            let first = periods.remove(0);
            periods[0].from_ms = periods[0].from_ms.min(first.from_ms);
        }
        Self {
            periods,
            readings: self.readings.clone(),
        }
    }

    pub fn has_periods(&self) -> bool {
        !self.periods.is_empty()
    }

    pub fn warnings(&self) -> Vec<String> {
        let lasting = |period: &&Period| period.contains(period.from_ms);
        let periods = self.periods.iter().filter(lasting);
        periods.map(Period::describe).collect()
    }

    /// Why a time cannot be restored.
    pub fn refusal(&self, target_ms: u64) -> Option<String> {
        let mut periods = self.periods.iter();
        periods
            .find(|period| period.contains(target_ms))
            .map(Period::describe)
    }

    /// The last index that is known to precede the target, whatever its timestamp.
    pub fn last_before(&self, target_ms: u64) -> u64 {
        let mut ends = self.periods.iter().filter_map(|period| period.end);
        ends.rfind(|end| end.at_ms <= target_ms)
            .map_or(0, |end| end.index)
    }

    /// Whether `bound` really came after the target.
    pub fn confirms(&self, bound: &Bound, target_ms: u64) -> bool {
        let plausible = |index: u64, at_ms: u64| {
            let doubts = |period: &Period| {
                period.from_ms <= at_ms && period.end.is_none_or(|end| index <= end.index)
            };
            at_ms <= bound.stored_ms.saturating_add(STORE_TOLERANCE_MS)
                && !self.periods.iter().any(doubts)
        };
        plausible(bound.index, bound.at_ms)
            || has_bug(Bug::WrongClockTrusted)
            || self.readings.iter().any(|reading| {
                reading.index < bound.index
                    && reading.at_ms >= target_ms
                    && plausible(reading.index, reading.at_ms)
            })
    }
}
