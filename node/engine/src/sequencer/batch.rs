//! Batches of validated commands, the batching policy and the sequencer's own errors.

use std::sync::Arc;

use flower_api::{
    Revision,
    wire::{Problem, code},
};

use super::{BatchId, JobId, Reply};
use crate::data::{
    entry::{Entry, EntryKind},
    key::{Space, meta},
    view::{Layers, Patch, PatchBuilder},
};

/// Mutations in a batch beyond which the fixed cost of a log entry matters little.
const LARGE_BATCH: usize = 32;
/// With fewer concurrent callers than this, waiting for them saves too little.
const MIN_EXPECTED: usize = 8;
/// A batch waits for at most this fraction of the time for which the CPU counts as saturated.
pub(super) const STARVED_PART: u64 = 8;
/// The longest time that a batch stays open without an extension, as a multiple of the linger time.
pub(super) const MAX_LINGERS: u64 = 10;

/// The response that a caller gets once the batch is applied.
#[derive(Debug)]
pub(super) enum Verdict {
    Reply(Reply),
    /// The result of a command without writes. A quorum must confirm the leader of this term.
    Judged(u64, Result<Reply, Box<Problem>>),
    /// The same, in a batch that is proposed later. Its commit confirms the leader.
    Ordered(Result<Reply, Box<Problem>>),
}

/// The work that is in progress around an open batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pressure {
    pub(super) queued: usize,
    pub(super) evaluating: bool,
    /// Whether an earlier batch is proposed but not applied.
    pub(super) replicating: bool,
    /// The number of callers worth waiting for on a saturated CPU.
    pub(super) expected: usize,
    pub(super) starved_until_ms: u64,
    /// Whether the node also evaluates queries, whose cached results each entry may invalidate.
    pub(super) querying: bool,
    /// The extra time for which a batch may wait for callers in a closed loop.
    pub(super) extension_ms: u64,
}

impl Pressure {
    /// The number of callers that a batch waits for on a saturated CPU.
    fn wanted(&self) -> Option<usize> {
        let missing = self.expected / if self.extends() { 16 } else { 8 };
        (self.expected >= MIN_EXPECTED).then(|| self.expected - missing)
    }

    /// Whether callers return one by one, between reads. Without queries, the CPU would idle while
    /// a batch waits for them, and many callers arrive in large bursts anyway.
    fn trickles(&self) -> bool {
        self.querying && self.expected <= 4 * LARGE_BATCH
    }

    /// Whether a batch waits longer, and for more of the callers.
    fn extends(&self) -> bool {
        self.extension_ms > 0 && self.trickles()
    }
}

/// Validated commands that become one log entry.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) kind: EntryKind,
    pub(super) patches: Vec<Arc<Patch>>,
    /// The same writes, merged into a few patches that are quick to search.
    pub(super) layers: Layers,
    pub(super) opened_ms: u64,
    /// When the last patch was added.
    pub(super) extended_ms: u64,
    pub(super) bytes: u64,
    pub(super) revision: Revision,
    pub(super) stamp_ms: u64,
    pub(super) verdicts: Vec<(JobId, Verdict)>,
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
    /// The time until which the batch waits for more mutations; `None` if it is ready.
    pub(super) fn open_until(&self, pressure: Pressure, linger_ms: u64) -> Option<u64> {
        let longest = self.opened_ms + MAX_LINGERS * linger_ms;
        let until = self
            .pipelined_until(pressure, linger_ms, longest)
            .max(self.starved_until(pressure, linger_ms));
        until.filter(|_| self.kind == EntryKind::Mutations)
    }

    /// The time until which queued mutations wait, so that a single wake-up of the worker evaluates
    /// them all. They wait only while this batch would stay open even with them.
    pub(super) fn defers_until(&self, pressure: Pressure, linger_ms: u64) -> Option<u64> {
        let incomplete = self.verdicts.len() + pressure.queued < pressure.wanted()?;
        if self.kind != EntryKind::Mutations || !incomplete || !pressure.trickles() {
            return None;
        }
        self.starved_until(pressure, linger_ms)?
            .checked_sub(linger_ms)
    }

    /// On a saturated CPU, pipelining gains nothing, and each entry costs every replica several
    /// wake-ups and its cached query results. So the batch waits for nearly all callers.
    fn starved_until(&self, pressure: Pressure, linger_ms: u64) -> Option<u64> {
        let wanted = pressure.wanted()?;
        let small = self.patches.len() < 2 * LARGE_BATCH;
        // With only writes, a backlog means that evaluation is the bottleneck. It must go on while
        // this batch replicates.
        if !small && pressure.queued >= LARGE_BATCH && !pressure.querying {
            return None;
        }
        let starved_ms = pressure.starved_until_ms.checked_sub(self.opened_ms)?;
        let (extension_ms, lull_part) = match pressure.extends() {
            true => (pressure.extension_ms, 2),
            false => (0, 3),
        };
        let limit_ms = MAX_LINGERS * linger_ms + extension_ms;
        let longest = self.opened_ms + limit_ms.min(starved_ms / STARVED_PART);
        if self.verdicts.len() < wanted {
            return Some(longest);
        }
        // The estimate misses callers that were reading, so a small batch also waits for a lull.
        let lull_ms = (self.extended_ms - self.opened_ms) / lull_part;
        small.then(|| longest.min(self.extended_ms + lull_ms))
    }

    fn pipelined_until(&self, pressure: Pressure, linger_ms: u64, longest: u64) -> Option<u64> {
        let size = self.patches.len();
        let idle = pressure.queued == 0 && !pressure.evaluating;
        // With half of the calls in each, one batch replicates while the next is evaluated.
        let large = size >= pressure.queued.max(LARGE_BATCH);
        if !pressure.replicating && (idle || large) {
            return None;
        }
        // A slow commit means a saturated CPU or disk. Small entries add to it.
        Some(if pressure.replicating && !large {
            longest
        } else if pressure.queued > size {
            // Larger batches drain a backlog faster, but a slow mutation must not hold up the rest.
            longest.min(self.extended_ms + linger_ms)
        } else {
            self.opened_ms + linger_ms
        })
    }

    /// The entry: the patches, then one that moves revision and stamp.
    pub(super) fn entry(&self) -> Entry {
        let mut mark = PatchBuilder::new();
        let revision = self.revision.0.to_be_bytes().to_vec();
        mark.put(Space::Meta, meta::REVISION, revision);
        mark.put(
            Space::Meta,
            meta::STAMP,
            self.stamp_ms.to_be_bytes().to_vec(),
        );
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

impl Verdict {
    /// This verdict for a batch that has not been proposed yet.
    pub(super) fn in_open_batch(self) -> Self {
        match self {
            Self::Judged(_, judged) => Self::Ordered(judged),
            other => other,
        }
    }

    /// The verdict for the i-th caller. All but the first joined the command, and get a replay.
    pub(super) fn clone_for(&self, i: usize) -> Self {
        match self {
            Self::Judged(term, judged) => Self::Judged(*term, judged.clone()),
            Self::Ordered(judged) => Self::Ordered(judged.clone()),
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

/// The refusal of a caller whose time is up.
pub(super) fn timed_out(begun: bool) -> Problem {
    let detail = if begun {
        "the call timed out while in progress; retry with the same key to learn its outcome"
    } else {
        "the call timed out before it started and was not applied"
    };
    let problem = Problem::new(504, code::TIMEOUT, "Timeout", detail);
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

/// The refusal of a call while so many wait already.
pub(super) fn overloaded(waiting: usize) -> Problem {
    Problem::new(
        429,
        code::OVERLOADED,
        "Overloaded",
        format!("{waiting} mutations are already queued; retry shortly"),
    )
    .retryable()
    .setting("FLOWER_LIMIT_QUEUE")
}
