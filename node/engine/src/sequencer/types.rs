//! The sequencer's inputs and outputs: events, effects, commands and replies. All are plain data
//! and own their contents, so an effect means the same whenever it is performed.

use std::sync::Arc;

use bytes::Bytes;
use flower_api::{
    PartitionId, Revision,
    export::{Imported, Step},
    features::FeatureLevel,
    jobs::Changed,
    manifest::Manifest,
    wire::Problem,
};

use crate::{
    data::{
        entry::{Entry, EntryKind},
        partition::Partition,
        reads::ReadSet,
        view::Patch,
    },
    deploy::{BackfillAbort, BatchEnd},
    jobs::{self, Due},
    limits::CommandStamp,
    partition::{self, Floor},
    txn::receipt::{Fingerprint, IdempotencyKey, Receipt, Scope},
};

/// Identifies a waiting caller. Assigned by the node and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Identifies a command, which may have several callers. Assigned by the sequencer and never
/// reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JobId(pub u64);

/// Identifies a proposed log entry. Assigned by the sequencer and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchId(pub u64);

/// The current time, supplied by the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds on the monotonic clock.
    pub mono_ms: u64,
    /// Milliseconds since 1970.
    pub wall_ms: u64,
}

/// A call of a mutation.
#[derive(Debug, Clone, PartialEq)]
pub struct Mutation {
    /// The namespace of the idempotency key.
    pub scope: Scope,
    /// Its idempotency key.
    pub key: IdempotencyKey,
    /// Whether the node generated the key. If so, a declared fault leaves no receipt.
    pub minted: bool,
    /// The mutation's name.
    pub name: String,
    /// The arguments, as JSON.
    pub args: Arc<str>,
    /// The fingerprint of the request, which detects reuse of the key.
    pub fingerprint: Fingerprint,
    /// The authenticated caller.
    pub caller: flower_api::access::Caller,
}

/// A change to the group's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mark {
    /// The group has reached its size: mutations are accepted from now on. All members have durably
    /// enabled this feature level.
    Formed(FeatureLevel),
    /// A FlowerCluster claims ownership of the group.
    Owner {
        /// Its uid.
        uid: String,
        /// Its generation.
        generation: i64,
        /// Whether to take the group over from an owner with another uid.
        adopt: bool,
    },
    /// A ConfigMap no longer manages the application, so manual deployments are allowed.
    AppReleased,
    /// Every member has durably enabled this feature level.
    FeatureLevel(FeatureLevel),
}

/// A step of an import.
#[derive(Debug, Clone, PartialEq)]
pub struct Import {
    /// Checksum of the export.
    pub import: String,
    /// The step.
    pub step: Step,
    /// The lines of the export for this step.
    pub lines: Arc<str>,
    /// The inspected manifest of the export's bundle. Set only for the first step.
    pub manifest: Option<Arc<Manifest>>,
    /// The revision of the deployment of `_` that the export's bundle may replace.
    pub replaces: Option<Revision>,
}

/// A command for the sequencer.
#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    /// Run a mutation.
    Mutate(Mutation),
    /// Run the handler of a due timer.
    Fire(Due),
    /// Change timers or queue messages.
    Jobs(jobs::Command),
    /// Deploy an inspected bundle.
    Deploy {
        /// The bundle, a single ES module.
        source: Arc<str>,
        /// The bundle's manifest.
        manifest: Arc<Manifest>,
        /// The ConfigMap that owns the application.
        managed_by: Option<String>,
        /// A precondition: fail if there is a deployment later than this revision.
        seen: Option<Revision>,
    },
    /// Backfill an inspected bundle without activating it.
    Stage(Arc<str>, Arc<Manifest>),
    /// Run the next batch of the current backfill.
    Build {
        /// The most rows to process.
        rows: u64,
        /// Fail this backfill instead, if it is still the current one.
        hopeless: Option<BackfillAbort>,
    },
    /// Run a command in a named partition. Mutations name their partition themselves.
    In(Partition, Box<Command>),
    /// Change the group's partitions.
    Partitions(Arc<partition::Command>),
    /// Change the group's metadata.
    Mark(Mark),
    /// Run a step of an import.
    Import(Import),
    /// Delete expired receipts. The sequencer issues this command itself.
    Trim {
        /// The expiry cutoff, in ms since 1970.
        cutoff_ms: u64,
        /// The most receipts to delete.
        limit: usize,
    },
}

impl Command {
    /// This command, applied to `partition`.
    #[must_use]
    pub fn within(self, partition: &Partition) -> Self {
        match partition.is_root() {
            true => self,
            false => Self::In(partition.clone(), Box::new(self)),
        }
    }

    /// The command without [`Self::In`].
    pub fn inner(&self) -> &Self {
        match self {
            Self::In(_, inner) => inner,
            _ => self,
        }
    }

    /// The name of the partition that it runs in.
    pub fn partition(&self) -> &str {
        match self {
            Self::Mutate(call) => &call.scope.partition,
            Self::In(partition, _) => partition.name(),
            _ => PartitionId::ROOT,
        }
    }

    /// The kind of log entry that carries it.
    pub fn kind(&self) -> EntryKind {
        match self {
            Self::Mutate(_) | Self::Fire(_) | Self::Jobs(_) => EntryKind::Mutations,
            Self::Deploy { .. } | Self::Stage(..) | Self::Build { .. } | Self::Partitions(_) => {
                EntryKind::Deploy
            }
            Self::In(_, inner) => inner.kind(),
            Self::Mark(_) => EntryKind::Mark,
            Self::Import(_) => EntryKind::Import,
            Self::Trim { .. } => EntryKind::Trim,
        }
    }

    /// The feature level that the group must reach before this command commits.
    pub fn feature_level(&self) -> FeatureLevel {
        match self {
            Self::Deploy { manifest, .. } | Self::Stage(_, manifest) => manifest.feature_level(),
            Self::Import(Import { manifest, .. }) => manifest
                .as_ref()
                .map_or(FeatureLevel::BASELINE, |one| one.feature_level()),
            Self::In(_, inner) => inner.feature_level(),
            Self::Partitions(command) => command.feature_level(),
            _ => FeatureLevel::BASE,
        }
    }

    /// Whether its timestamp is the wall clock, even if that is below the previous one.
    pub(super) fn resets_clock(&self) -> bool {
        matches!(self, Self::Partitions(command) if **command == crate::partition::Command::ResetClock)
    }

    /// The counters that the sequencer must reach first. Imported and moved rows have ids made
    /// from another group's revisions, which must not be assigned again.
    pub(super) fn floor(&self) -> Floor {
        match self.inner() {
            Self::Import(Import {
                step: Step::Begin(header),
                ..
            }) => Floor {
                revision: header.revision,
                ..Floor::default()
            },
            Self::Partitions(command) => command.floor(),
            _ => Floor::default(),
        }
    }

    /// The receipt's record key and the request's fingerprint, for mutations.
    pub(super) fn key(&self) -> Option<(Bytes, Fingerprint)> {
        match self {
            Self::Mutate(m) => Some((m.scope.record_key(&m.key), m.fingerprint)),
            _ => None,
        }
    }
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    /// The result of a mutation.
    Mutated {
        /// The outcome.
        receipt: Receipt,
        /// The full JSON result, if the receipt does not store it. All waiting callers share it.
        unkept: Option<Bytes>,
        /// Whether the receipt existed before this call.
        replayed: bool,
        /// The hash of the deployment that ran it; `None` for a replay.
        deployment: Option<String>,
    },
    /// The result of a deployment.
    Deployed {
        /// Hash of the bundle.
        hash: String,
        /// False if the bundle was already active.
        changed: bool,
        /// Human-readable descriptions of the changes.
        changes: Vec<String>,
        /// Whether activation waits for a backfill.
        building: bool,
    },
    /// The result of a backfill batch; `None` if no backfill is in progress.
    Built(Option<BatchEnd>),
    /// A timer fired, or jobs were changed.
    Jobs(Changed),
    /// The group's metadata was changed.
    Marked,
    /// A step of an import is done.
    Imported(Imported),
    /// Expired receipts were deleted.
    Trimmed {
        /// The number of receipts deleted.
        trimmed: u64,
        /// The expiry time of the oldest remaining receipt, in ms since 1970.
        next_due_ms: Option<u64>,
    },
}

/// The result of evaluating a command.
#[derive(Debug, Clone, PartialEq)]
pub enum Prepared {
    /// Commit a patch, then reply.
    Commit {
        /// The writes, including the receipt.
        patch: Arc<Patch>,
        /// The reply.
        reply: Reply,
    },
    /// There is nothing to write. Reply once all earlier commands are applied.
    Answer(Reply),
    /// The command was rejected and had no effect.
    Refuse(Box<Problem>),
}

impl Prepared {
    /// The size of a result that is kept in memory for its callers but not stored.
    pub(super) fn unstored_bytes(&self) -> u64 {
        match self {
            Self::Commit {
                reply: Reply::Mutated { unkept, .. },
                ..
            } => unkept.as_ref().map_or(0, Bytes::len) as u64,
            _ => 0,
        }
    }
}

/// Why a caller gets no reply.
#[derive(Debug, Clone, PartialEq)]
pub enum Refusal {
    /// The command had no effect, and this node is not the leader. Retry on the leader.
    NotLeading,
    /// The command may have taken effect. Retry with the same key.
    Unknown,
    /// The command was rejected.
    Problem(Box<Problem>),
}

/// Why a batch failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchFailure {
    /// It is not in the log and never will be.
    NotDone,
    /// It may be in the log.
    Unknown,
}

/// An input to the sequencer.
#[derive(Debug, Clone)]
pub enum Event {
    /// A caller submitted a command.
    Arrived {
        /// The caller.
        ticket: Ticket,
        /// The command.
        work: Command,
        /// The caller's deadline, on the monotonic clock.
        deadline_ms: u64,
    },
    /// An evaluation finished.
    Prepared {
        /// The command's id.
        job: JobId,
        /// The result.
        outcome: Prepared,
        /// The read set. If it is unknown, any write since the evaluation began is a conflict.
        reads: Option<Arc<ReadSet>>,
    },
    /// The local log holds this batch durably.
    Flushed {
        /// The batch.
        batch: BatchId,
    },
    /// The batch is committed and applied here.
    Applied {
        /// The batch.
        batch: BatchId,
    },
    /// The batch failed, because the term in which it was proposed has ended.
    Failed {
        /// The batch.
        batch: BatchId,
        /// Whether it may still be in the log.
        why: BatchFailure,
    },
    /// This node became the leader, and has applied all entries before its own first one.
    LeaderGained {
        /// The term.
        term: u64,
        /// Last revision in the applied state.
        revision: Revision,
        /// Last timestamp in the applied state, in ms since 1970.
        stamp_ms: u64,
        /// The seed from which this term's mutations derive theirs.
        seed: u64,
    },
    /// This node is no longer the leader.
    LostLeadership,
    /// A timer set by [`Effect::WakeAt`] fired.
    Deadline,
}

/// An action that the node must perform for the sequencer.
#[derive(Debug, Clone)]
pub enum Effect {
    /// Evaluate a command on the latest view plus `overlay`, and report [`Event::Prepared`].
    /// Several evaluations may run at once, but never two of the same command.
    Prepare {
        /// The command's id.
        job: JobId,
        /// The command.
        work: Arc<Command>,
        /// Its revision, time and seed.
        drawn: CommandStamp,
        /// Patches that are not applied yet, oldest first.
        overlay: Vec<Arc<Patch>>,
    },
    /// Propose an entry in this term, after all earlier ones. Report [`Event::Flushed`] and
    /// [`Event::Applied`], or [`Event::Failed`].
    Propose {
        /// The term.
        term: u64,
        /// The batch.
        batch: BatchId,
        /// Its entry.
        entry: Entry,
    },
    /// Send a reply to a caller.
    Reply {
        /// The caller.
        ticket: Ticket,
        /// The reply.
        reply: Reply,
    },
    /// Send an error to a caller.
    Refuse {
        /// The caller.
        ticket: Ticket,
        /// The reason.
        refusal: Refusal,
    },
    /// Send the result of a command without writes, after confirming that this node is still the
    /// leader of `term`. Otherwise send [`Refusal::NotLeading`], because another leader may have
    /// changed the state that the command read.
    Confirm {
        /// The caller.
        ticket: Ticket,
        /// The term.
        term: u64,
        /// The result.
        judged: Result<Reply, Box<Problem>>,
    },
    /// Deliver [`Event::Deadline`] at this time on the monotonic clock.
    WakeAt {
        /// The time.
        mono_ms: u64,
    },
    /// Drop everything cached from unapplied patches: the next leader may assign their revisions to
    /// other values.
    DropSpeculation,
}
