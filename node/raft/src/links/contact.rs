//! Tracks how recently this node knew the group's commit index, which bounds the staleness of
//! reads. A leader learns it from quorum responses, and a follower from the leader's messages. A
//! leader without a quorum sends no such information, so old state is never mistaken for recent
//! state.
//!
//! A message can be delayed for long in the buffers of a network or a paused process. Its age is
//! therefore measured from the follower's previous response, on the follower's own clock, and never
//! from its arrival.

use std::{collections::BTreeMap, sync::OnceLock, time::Duration};

use flower_api::MemberId;
use flower_runtime::env::{Env, Mono};
use openraft::{Instant, RaftMetrics, ServerState, async_runtime::watch::WatchReceiver};
use parking_lot::Mutex;
use rand::Rng as _;
use tokio::sync::watch;

use crate::{
    status::is_alone,
    storage::state::Raft,
    types::Types,
    wire::{Freshness, Mark},
};

/// A contact with a leader that had a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Contact {
    /// A time at or before the quorum's acknowledgement, on this node's clock.
    pub at: Mono,
    /// The commit index. It covers every write acknowledged before `at`.
    pub committed: u64,
}

/// The age of a leader's last quorum acknowledgement, and its current commit index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct QuorumStatus {
    age: Duration,
    committed: u64,
}

/// Tracks this node's contact with a quorum.
pub(crate) struct Contacts {
    env: Env,
    raft: OnceLock<Raft>,
    received: watch::Sender<Option<Contact>>,
    life: u64,
    /// Each member's last mark and its arrival time.
    marks: Mutex<BTreeMap<MemberId, (Mark, Mono)>>,
}

impl Contacts {
    pub(crate) fn new(env: &Env) -> Self {
        Self {
            env: env.clone(),
            raft: OnceLock::new(),
            received: watch::Sender::new(None),
            life: env.seeds.child("contacts").rng().next_u64(),
            marks: Mutex::default(),
        }
    }

    /// Called once Raft has started.
    pub(crate) fn begin(&self, raft: &Raft) {
        let _ = self.raft.set(raft.clone());
    }

    /// `None` unless this node leads and a quorum has committed an entry of its term.
    fn quorum_status(&self) -> Option<QuorumStatus> {
        let progress = self.raft.get()?.metrics();
        quorum_status(&progress.borrow_watched())
    }

    /// The freshness information for `member`; `None` until that member has responded.
    pub(crate) fn freshness(&self, member: MemberId) -> Option<Freshness> {
        let quorum = self.quorum_status()?;
        let (mark, received) = *self.marks.lock().get(&member)?;
        Some(freshness(quorum, mark, self.env.clock.mono() - received))
    }

    /// Records the mark in a member's response.
    pub(crate) fn record_response(&self, member: MemberId, mark: Mark) {
        let received = self.env.clock.mono();
        self.marks.lock().insert(member, (mark, received));
    }

    /// The mark for a response sent now.
    pub(crate) fn mark(&self) -> Mark {
        let (life, at) = (self.life, self.env.clock.mono().0);
        Mark { life, at }
    }

    /// Records the freshness information of an accepted append.
    pub(crate) fn record_append(&self, word: &Freshness) {
        if word.mark.life != self.life {
            return;
        }
        let contact = Contact {
            at: Mono(word.mark.at.saturating_sub(word.before)),
            committed: word.committed,
        };
        self.received.send_if_modified(|last| {
            let newer = last.is_none_or(|last| last.at < contact.at);
            if newer {
                *last = Some(contact);
            }
            newer
        });
    }

    /// The most recent contact.
    pub(crate) fn last(&self) -> Option<Contact> {
        let now = self.env.clock.mono();
        let own = self.quorum_status().map(|own| Contact {
            at: Mono(now.0.saturating_sub(own.age)),
            committed: own.committed,
        });
        let received = *self.received.borrow();
        match (own, received) {
            (Some(own), Some(received)) if received.at > own.at => Some(received),
            (own, received) => own.or(received),
        }
    }

    /// Subscribes to contacts reported by the leader.
    pub(crate) fn changes(&self) -> watch::Receiver<Option<Contact>> {
        self.received.subscribe()
    }
}

fn quorum_status(metrics: &RaftMetrics<Types>) -> Option<QuorumStatus> {
    if metrics.state != ServerState::Leader {
        return None;
    }
    let acked = metrics.last_quorum_acked.as_ref().map(|at| at.elapsed());
    let committed = metrics.cluster_committed.as_ref();
    let committed = committed.map(|id| (id.committed_leader_id().term, id.index));
    own_contact(metrics.current_term, committed, acked, is_alone(metrics))
}

/// The quorum responded `standing.age` ago, and the mark arrived `since` ago.
fn freshness(quorum: QuorumStatus, mark: Mark, since: Duration) -> Freshness {
    Freshness {
        mark,
        before: quorum.age.saturating_sub(since),
        committed: quorum.committed,
    }
}

/// A leader does not know what its predecessors committed until an entry of its own term commits.
fn own_contact(
    term: u64,
    committed: Option<(u64, u64)>,
    acked: Option<Duration>,
    alone: bool,
) -> Option<QuorumStatus> {
    let (_, committed) = committed.filter(|(of, _)| *of == term)?;
    let age = if alone { Duration::ZERO } else { acked? };
    Some(QuorumStatus { age, committed })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn freshness_needs_a_quorum_and_a_commit_in_the_leaders_term() {
        let age = Duration::from_millis(30);
        let good = |age| Some(QuorumStatus { age, committed: 9 });
        for (committed, acked, alone, expected) in [
            (Some((3, 9)), Some(age), false, good(age)),
            (Some((3, 9)), None, true, good(Duration::ZERO)),
            (Some((3, 9)), None, false, None),
            (Some((2, 9)), Some(age), false, None),
            (None, Some(age), true, None),
        ] {
            assert_eq!(own_contact(3, committed, acked, alone), expected);
        }
    }

    #[test]
    fn freshness_is_dated_from_the_followers_previous_response() {
        let ms = Duration::from_millis;
        let (life, committed) = (1, 9);
        let mark = Mark {
            life,
            at: ms(5_000),
        };
        for (what, age, since, before) in [
            ("the quorum answered after the mark came", 20, 50, 0),
            ("and before", 80, 50, 30),
        ] {
            let age = ms(age);
            let word = freshness(QuorumStatus { age, committed }, mark, ms(since));
            let expected = Freshness {
                mark,
                before: ms(before),
                committed,
            };
            assert_eq!(word, expected, "{what}");
        }
    }
}
