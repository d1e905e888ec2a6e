//! The votes that this member has saved, and the time that they suggest for the next one.

use std::time::Duration;

use flower_runtime::env::Mono;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::types::WireVote;

/// A flush counts as at most this long, so that one that has hung does not delay a recovery.
const MAX_FLUSH: Duration = Duration::from_secs(10);
/// Each of a request's or a member's waits allows for this many flushes.
const FLUSHES: u32 = 3;
/// The time for a vote on fast disks, in the first term.
const VOTE_LIMIT: Duration = Duration::from_secs(5);
/// Times double with each failed term, this often at most.
const MAX_DOUBLINGS: u64 = 3;

/// The last sign of an election.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Activity {
    pub at: Mono,
    pub is_saving: bool,
    term: u64,
    /// The terms that this member has voted in since it last had a leader.
    pub terms: u64,
}

/// What this member knows of elections.
#[derive(Default)]
pub(crate) struct Elections {
    pub activity: watch::Sender<Activity>,
    /// The number of reasons for this member not to start an election.
    pub abstentions: Mutex<u32>,
}

impl Elections {
    /// Precedes the flush of a vote.
    pub fn begin_saving(&self, vote: WireVote) {
        self.activity.send_modify(|it| {
            let is_new = std::mem::replace(&mut it.term, vote.term) != vote.term;
            it.terms = if vote.committed {
                0
            } else {
                it.terms + u64::from(is_new)
            };
            it.is_saving = true;
        });
    }

    /// Follows that flush.
    pub fn end_saving(&self, now: Mono) {
        (self.activity).send_modify(|it| (it.at, it.is_saving) = (now, false));
    }

    /// Records that the leader hands over, so that its successor is not interrupted.
    pub fn note_transfer(&self, now: Mono) {
        self.activity.send_modify(|it| it.at = now);
    }

    /// How long a vote may take. Another member's disk may be much slower than this one's.
    pub fn vote_limit(&self, flush: Duration) -> Duration {
        let failed = self.activity.borrow().terms.saturating_sub(1);
        doubled(VOTE_LIMIT, failed) + allowance(flush)
    }
}

/// The time that a request gets for the flushes of a member whose disk is like this one's.
pub(crate) fn allowance(flush: Duration) -> Duration {
    flush.min(MAX_FLUSH) * FLUSHES
}

pub(crate) fn doubled(time: Duration, times: u64) -> Duration {
    time * (1 << times.min(MAX_DOUBLINGS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_gets_longer_with_each_failed_term_until_there_is_a_leader() {
        let elections = Elections::default();
        let limits =
            [(7, false), (8, false), (8, false), (9, false), (9, true)].map(|(term, committed)| {
                let candidate = 1;
                elections.begin_saving(WireVote {
                    term,
                    candidate,
                    committed,
                });
                elections.vote_limit(Duration::ZERO).as_secs()
            });
        assert_eq!(limits, [5, 10, 10, 20, 5]);
    }
}
