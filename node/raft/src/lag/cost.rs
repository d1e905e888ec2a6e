//! The estimated duration of a replay, and of a rebuild. Pure.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use flower_api::{MemberId, limits::MIB};
use flower_runtime::env::Mono;

/// Assumed bytes per second. A replay writes each byte twice, and changes pages in any order.
const REPLAY_RATE: u64 = 24 * MIB;
/// The further cost of each replayed record, in microseconds. An append takes less, and an update of
/// a page that is not cached takes more.
const REPLAY_RECORD_US: f64 = 25.0;
/// The size of records is averaged over about this much of the latest log.
const RECENT_BYTES: f64 = 32.0 * MIB as f64;
/// The write rate and the speed of replays are averaged over about this long.
const RECENT_MS: f64 = 60_000.0;
/// Replays correct the assumed rates once they have been observed for this long.
const MIN_OBSERVED_MS: f64 = 1_500.0;
/// A member that applies nothing for longer has stalled, which says nothing about its speed.
const STALL: Duration = Duration::from_secs(5);
/// A member that needs nearly all its time for new writes has no finite estimate, so at most this
/// share counts.
const MAX_BUSY_SHARE: f64 = 0.75;
/// The period over which one replay is measured. Only a whole one replaces the estimate.
const PERIOD: Duration = Duration::from_secs(15);

/// What this node has applied since its start.
#[derive(Clone, Copy, Default)]
pub(super) struct Applied {
    pub at: Mono,
    pub bytes: u64,
    pub records: u64,
}

/// When a replaying member was first seen at an index.
#[derive(Clone, Copy)]
struct Reached {
    at: Mono,
    index: u64,
}

/// The cost of replaying this group's log. The assumed rates weigh bytes against records, and the
/// replays that this node has observed scale the result.
#[derive(Default)]
pub(super) struct ReplayCost {
    applied: Applied,
    /// The latest log, whose records stand for those of a backlog.
    bytes: f64,
    records: f64,
    written_bytes_per_ms: f64,
    replaying: BTreeMap<MemberId, Reached>,
    /// The duration of the latest replays, and what the assumed rates give for them.
    observed_ms: f64,
    assumed_ms: f64,
}

impl ReplayCost {
    pub fn record_log(&mut self, applied: Applied) {
        let before = std::mem::replace(&mut self.applied, applied);
        let bytes = (applied.bytes - before.bytes) as f64;
        let kept = RECENT_BYTES / (RECENT_BYTES + bytes);
        self.bytes = self.bytes * kept + bytes;
        self.records = self.records * kept + (applied.records - before.records) as f64;
        let ms = (applied.at - before.at).as_secs_f64() * 1e3;
        self.written_bytes_per_ms =
            (self.written_bytes_per_ms * RECENT_MS + bytes) / (RECENT_MS + ms);
    }

    /// `applied` has the index of each member that has a backlog now. One that also had a backlog
    /// at the previous call has worked all the time. `entry_bytes` is the average size of an entry.
    pub fn record_replays(
        &mut self,
        at: Mono,
        applied: &BTreeMap<MemberId, u64>,
        entry_bytes: u64,
    ) {
        self.replaying
            .retain(|member, _| applied.contains_key(member));
        for (member, index) in applied {
            let now = Reached { at, index: *index };
            let before = *self.replaying.entry(*member).or_insert(now);
            if now.index == before.index {
                continue;
            }
            self.replaying.insert(*member, now);
            if now.index > before.index && at - before.at <= STALL {
                let ms = (at - before.at).as_secs_f64() * 1e3;
                let assumed_ms =
                    ((now.index - before.index) * entry_bytes) as f64 * self.assumed_ms_per_byte();
                let kept = RECENT_MS / (RECENT_MS + ms);
                self.observed_ms = self.observed_ms * kept + ms;
                self.assumed_ms = self.assumed_ms * kept + assumed_ms;
            }
        }
    }

    /// A node that has seen little log assumes few records.
    fn assumed_ms_per_byte(&self) -> f64 {
        let records = self.records / self.bytes.max(MIB as f64);
        1e3 / REPLAY_RATE as f64 + records * REPLAY_RECORD_US / 1e3
    }

    fn ms_per_byte(&self) -> f64 {
        match self.observed_ms >= MIN_OBSERVED_MS && self.assumed_ms > 0.0 {
            true => self.assumed_ms_per_byte() * self.observed_ms / self.assumed_ms,
            false => self.assumed_ms_per_byte(),
        }
    }

    fn replay_ms(&self, bytes: u64) -> u64 {
        (bytes as f64 * self.ms_per_byte()).round() as u64
    }

    /// The time until a new member is current: it gets a snapshot, and then replays what was
    /// written meanwhile, while the writes go on.
    pub fn rebuild_ms(&self, snapshot_ms: u64) -> u64 {
        let busy_share = (self.written_bytes_per_ms * self.ms_per_byte()).min(MAX_BUSY_SHARE);
        (snapshot_ms as f64 / (1.0 - busy_share)).round() as u64
    }
}

#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub at: Mono,
    pub next_index: u64,
    pub backlog_bytes: u64,
}

/// The progress of a member that replays the log.
#[derive(Default)]
pub(super) struct Replay {
    pub done_bytes: u64,
    samples: VecDeque<Sample>,
}

impl Replay {
    /// `entry_bytes` is the average size of an entry.
    pub fn record(&mut self, sample: Sample, entry_bytes: u64) {
        if let Some(previous) = self.samples.back() {
            self.done_bytes += sample.next_index.saturating_sub(previous.next_index) * entry_bytes;
        }
        self.samples.push_back(sample);
        while (self.samples.get(1)).is_some_and(|second| sample.at - second.at >= PERIOD) {
            self.samples.pop_front();
        }
    }

    /// The time until the backlog is gone, if it is shrinking.
    pub fn time_left(&self) -> Option<Duration> {
        let (first, last) = self.samples.front().zip(self.samples.back())?;
        let gain = first.backlog_bytes.saturating_sub(last.backlog_bytes);
        (gain > 0).then(|| (last.at - first.at).mul_f64(last.backlog_bytes as f64 / gain as f64))
    }

    /// The duration of the rest; `None` if the member does not gain on the leader.
    pub fn estimate_ms(&self, backlog_bytes: u64, cost: &ReplayCost) -> Option<u64> {
        let ends = self.samples.front().zip(self.samples.back());
        // One that takes no entry at all has stalled, which says nothing about its speed.
        let is_measured = ends.is_some_and(|(first, last)| {
            last.at - first.at >= PERIOD
                && self
                    .samples
                    .get(self.samples.len() / 2)
                    .is_some_and(|middle| {
                        first.next_index < middle.next_index && middle.next_index < last.next_index
                    })
        });
        match is_measured {
            true => self.time_left().map(|left| left.as_millis() as u64),
            false => Some(cost.replay_ms(backlog_bytes)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replay(seconds: u64, entries_per_second: u64, backlog: impl Fn(u64) -> u64) -> Replay {
        let mut replay = Replay::default();
        for second in 0..=seconds {
            let sample = Sample {
                at: Mono(Duration::from_secs(second)),
                next_index: second * entries_per_second,
                backlog_bytes: backlog(second),
            };
            replay.record(sample, 10);
        }
        replay
    }

    #[test]
    fn a_measured_rate_replaces_the_assumed_one() {
        let cost = ReplayCost::default();
        let early = replay(2, 1, |second| 100 - second);
        assert_eq!(early.done_bytes, 20);
        assert_eq!(early.time_left(), Some(Duration::from_secs(98)));
        assert_eq!(early.estimate_ms(REPLAY_RATE, &cost), Some(1_000));
        let gaining = replay(40, 1, |second| 100 - second);
        assert_eq!(gaining.estimate_ms(60, &cost), Some(60_000));
        let losing = replay(40, 1, |second| 100 + second);
        assert_eq!(losing.estimate_ms(140, &cost), None);
        let stalled = replay(40, 0, |second| 100 + second);
        assert_eq!(stalled.estimate_ms(REPLAY_RATE, &cost), Some(1_000));
    }

    /// Writes this much in each of 600 seconds.
    fn write(cost: &mut ReplayCost, bytes: u64, records: u64) {
        for _ in 0..600 {
            cost.record_log(Applied {
                at: cost.applied.at + Duration::from_secs(1),
                bytes: cost.applied.bytes + bytes,
                records: cost.applied.records + records,
            });
        }
    }

    #[test]
    fn the_size_of_the_latest_records_decides_the_cost_of_a_replay() {
        let mut cost = ReplayCost::default();
        write(&mut cost, MIB, MIB / 100);
        assert!(cost.replay_ms(REPLAY_RATE) > 4_000);
        write(&mut cost, MIB, MIB / 100_000);
        assert!(cost.replay_ms(REPLAY_RATE) < 1_020);
    }

    #[test]
    fn observed_replays_correct_later_estimates() {
        // The index at each second, with entries of 1 MiB; 0 if the member has no backlog.
        for (what, indexes, expected_ms) in [
            ("none", &[][..], 1_000),
            ("too short", &[1, 7], 1_000),
            ("slow", &[1, 7, 13, 19, 0, 0], 4_000),
            ("fast", &[1, 49, 97], 500),
            ("in bursts", &[1, 1, 13, 13, 25], 4_000),
            ("with a stall", &[1, 7, 7, 7, 7, 7, 7, 7, 8, 14], 4_000),
            ("twice", &[1, 7, 0, 500, 506], 4_000),
        ] {
            let mut cost = ReplayCost::default();
            for (second, index) in (0..).zip(indexes) {
                let applied = BTreeMap::from_iter((*index > 0).then_some((MemberId(1), *index)));
                cost.record_replays(Mono(Duration::from_secs(second)), &applied, MIB);
            }
            assert_eq!(cost.replay_ms(REPLAY_RATE), expected_ms, "{what}");
        }
    }

    #[test]
    fn writes_lengthen_a_rebuild() {
        for (bytes, expected_ms) in [
            (0, 1_000),
            (REPLAY_RATE / 2, 2_000),
            (2 * REPLAY_RATE, 4_000),
        ] {
            let mut cost = ReplayCost::default();
            write(&mut cost, bytes, 0);
            assert_eq!(cost.rebuild_ms(1_000), expected_ms);
        }
    }
}
