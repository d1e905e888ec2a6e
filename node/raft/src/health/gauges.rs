//! Turns a sample in each second into the lengths of stalls. Counting samples instead of time keeps
//! a process that was paused from blaming its disk or its peers.

use std::{collections::VecDeque, time::Duration};

use flower_runtime::env::Mono;
use flower_store::{Access, Activity, FileName};

use super::judge::FileSigns;

/// A file has recovered after this many samples without a stalled operation.
const RECOVERY_SAMPLES: u64 = 3;

/// Counts the consecutive samples for which a condition holds.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Streak(pub u64);

impl Streak {
    pub fn record(&mut self, holds: bool) {
        self.0 = if holds { self.0 + 1 } else { 0 };
    }
}

/// Counts the consecutive samples in which unfinished work has stayed at one position.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Pause {
    position: Option<u128>,
    pub samples: Streak,
}

impl Pause {
    /// `position` is `None` while there is nothing to do.
    pub fn record(&mut self, position: Option<u128>) {
        let last = std::mem::replace(&mut self.position, position);
        self.samples.record(position.is_some() && position == last);
    }
}

/// The reads or the writes of one file.
pub(super) struct FileGauge {
    pub signs: FileSigns,
    quick: Streak,
    /// The age of its oldest unfinished operation, in whole seconds.
    pub oldest: Streak,
}

impl FileGauge {
    /// Those of the files that a member needs in order to serve.
    pub fn all() -> Vec<Self> {
        let gauge = |file, access| Self {
            signs: FileSigns {
                file,
                access,
                stalled: 0,
                busy: 0,
            },
            quick: Streak::default(),
            oldest: Streak::default(),
        };
        let both = |file| [gauge(file, Access::Read), gauge(file, Access::Write)];
        let files = [FileName::Log, FileName::Journal, FileName::State];
        files.into_iter().flat_map(both).collect()
    }

    pub fn record(&mut self, activity: Activity) {
        let signs = &mut self.signs;
        // Calls make their reads one after another, whereas writes are batched.
        let crawls = activity == Activity::Slow && signs.access == Access::Read && signs.busy > 0;
        let is_stalled = activity == Activity::Stalled || crawls;
        self.quick.record(!is_stalled);
        signs.stalled += u64::from(is_stalled);
        if self.quick.0 >= RECOVERY_SAMPLES {
            signs.stalled = 0;
        }
        signs.busy = match activity {
            Activity::Idle => 0,
            Activity::Busy | Activity::Slow | Activity::Stalled => signs.busy + 1,
        };
    }
}

/// Tracks the age of commits that this node knows of but has not applied.
#[derive(Debug, Default)]
pub struct Lag {
    commits: VecDeque<(Mono, u64)>,
}

impl Lag {
    /// Records the commit and applied indexes. Returns the age of the oldest unapplied commit.
    pub fn note(&mut self, now: Mono, committed: u64, applied: u64) -> Duration {
        if self
            .commits
            .back()
            .is_none_or(|(_, last)| committed > *last)
        {
            self.commits.push_back((now, committed));
        }
        while self.commits.front().is_some_and(|(_, c)| *c <= applied) {
            self.commits.pop_front();
        }
        // Keep the oldest samples, which determine the lag.
        self.commits.truncate(1_024);
        self.commits
            .front()
            .map_or(Duration::ZERO, |(at, _)| now - *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_operations_add_up_until_the_file_recovers() {
        use Activity::{Busy, Idle, Stalled};
        let mut gauge = FileGauge::all().remove(0);
        let samples = [Busy, Stalled, Stalled, Busy, Stalled, Idle, Busy, Busy];
        let seen = samples.map(|activity| {
            gauge.record(activity);
            gauge.signs.stalled
        });
        assert_eq!((seen, gauge.signs.busy), ([0, 1, 2, 2, 3, 3, 3, 0], 2));
    }

    #[test]
    fn reads_that_are_each_a_little_slow_count_only_without_a_break() {
        use Activity::{Idle, Slow};
        let stalled = |gauge: usize, samples: [Activity; 4]| {
            let mut gauge = FileGauge::all().remove(gauge);
            samples.into_iter().for_each(|it| gauge.record(it));
            (gauge.signs.access, gauge.signs.stalled)
        };
        assert_eq!(stalled(0, [Slow; 4]), (Access::Read, 3));
        assert_eq!(stalled(0, [Slow, Idle, Slow, Idle]), (Access::Read, 0));
        assert_eq!(stalled(1, [Slow; 4]), (Access::Write, 0));
    }

    #[test]
    fn lag_is_the_age_of_the_oldest_commit_that_is_not_applied() {
        let at = |s| Mono(Duration::from_secs(s));
        let mut lag = Lag::default();
        assert_eq!(lag.note(at(1), 10, 10), Duration::ZERO);
        assert_eq!(lag.note(at(2), 20, 10), Duration::ZERO);
        assert_eq!(lag.note(at(4), 30, 15), Duration::from_secs(2));
        assert_eq!(
            lag.note(at(5), 30, 20),
            Duration::from_secs(1),
            "the second commit is unapplied since 4 s"
        );
        assert_eq!(lag.note(at(9), 30, 30), Duration::ZERO);
    }
}
