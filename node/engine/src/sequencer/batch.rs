//! Batches of validated commands, and the sequencer's own errors.

use std::sync::Arc;

use flower_api::{Revision, errors, wire::Problem};

use super::{BatchId, JobId, Reply};
use crate::data::{
    entry::{Entry, EntryKind},
    key::{Space, meta},
    view::{Layers, Patch, PatchBuilder},
};

/// A clock that is further behind an entry's timestamp is recorded in the entry.
const MAX_CLOCK_LAG_MS: u64 = 1_000;

/// The response that a caller gets once the batch is applied.
#[derive(Debug)]
pub(super) enum PendingResponse {
    Reply(Reply),
    /// The result of a command without writes. A quorum must confirm the leader of this term.
    Unconfirmed(u64, Result<Reply, Box<Problem>>),
    /// The same, in a batch that is proposed later. Its commit confirms the leader.
    Ordered(Result<Reply, Box<Problem>>),
}

/// Validated commands that become one log entry.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) kind: EntryKind,
    pub(super) patches: Vec<Arc<Patch>>,
    /// The same writes, merged into a few patches that are quick to search.
    pub(super) layers: Layers,
    pub(super) opened_ms: u64,
    pub(super) bytes: u64,
    pub(super) revision: Revision,
    pub(super) stamp_ms: u64,
    /// The leader's clock when the timestamp was assigned.
    pub(super) wall_ms: u64,
    pub(super) verdicts: Vec<(JobId, PendingResponse)>,
}

/// A batch that is being replicated.
#[derive(Debug)]
pub(super) struct Proposed {
    pub(super) id: BatchId,
    pub(super) term: u64,
    pub(super) flushed: bool,
    pub(super) batch: Batch,
}

impl Batch {
    /// The log entry: the patches, followed by one that advances the revision and timestamp.
    pub(super) fn entry(&self) -> Entry {
        let mut mark = PatchBuilder::new();
        let revision = self.revision.0.to_be_bytes().to_vec();
        mark.put(Space::Meta, meta::REVISION, revision);
        mark.put(
            Space::Meta,
            meta::STAMP,
            self.stamp_ms.to_be_bytes().to_vec(),
        );
        if self.stamp_ms.saturating_sub(self.wall_ms) > MAX_CLOCK_LAG_MS {
            mark.delete(Space::Meta, meta::CLOCK_BEHIND);
        }
        let mut patches = self.patches.clone();
        patches.push(Arc::new(mark.seal()));
        Entry {
            kind: self.kind,
            revision: self.revision,
            stamp_ms: self.stamp_ms,
            patches,
        }
    }
}

impl PendingResponse {
    /// This verdict for a batch that has not been proposed yet.
    pub(super) fn in_open_batch(self) -> Self {
        match self {
            Self::Unconfirmed(_, result) => Self::Ordered(result),
            other => other,
        }
    }

    /// The verdict for the i-th caller. All but the first joined the command, and get a replay.
    pub(super) fn clone_for(&self, i: usize) -> Self {
        match self {
            Self::Unconfirmed(term, result) => Self::Unconfirmed(*term, result.clone()),
            Self::Ordered(result) => Self::Ordered(result.clone()),
            Self::Reply(reply) => {
                let mut reply = reply.clone();
                if let Reply::Mutated { replayed, .. } = &mut reply {
                    *replayed |= i > 0;
                }
                Self::Reply(reply)
            }
        }
    }
}

/// The error for a call whose deadline has passed.
pub(super) fn timed_out(begun: bool) -> Problem {
    let detail = if begun {
        "the call timed out while in progress; retry with the same key to learn its outcome"
    } else {
        "the call timed out before it started and was not applied"
    };
    let problem = errors::TIMEOUT.problem(detail);
    if begun {
        problem.unknown()
    } else {
        problem.retryable()
    }
}

/// splitmix64: one well-mixed seed for each revision of a term.
pub(super) fn mix(seed: u64, revision: u64) -> u64 {
    let mut z = seed.wrapping_add(revision.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// The error for a call that finds the queue full.
pub(super) fn overloaded(waiting: usize) -> Problem {
    errors::OVERLOADED
        .problem(format!(
            "{waiting} mutations are already queued; retry shortly"
        ))
        .retryable()
        .setting("FLOWER_LIMIT_QUEUE")
}

/// The error for a call that is still queued shortly before its deadline.
pub(super) fn queued_too_long() -> Problem {
    let detail = "the mutation waited too long behind others and was not applied; retry shortly";
    errors::OVERLOADED.problem(detail).retryable()
}
