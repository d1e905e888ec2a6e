//! Hooks for the simulator, which do nothing in a build without debug assertions:
//!
//! - Injected bugs, which prove that the simulator detects violations. Each omits or
//!   inverts one step that a guarantee depends on.
//! - Reverted fixes, which prove that a regression test detects its bug.
//! - Counters of the states that a campaign must reach.
//! - A record of the votes that members may have sent, which only the members can observe.
//! - Substitutes for services that a node reaches without its `Env`, such as the backup store.

use std::{
    any::Any,
    cell::{Cell, RefCell},
    cmp::Ordering,
    collections::BTreeMap,
};

/// A bug that can be injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// A log flush is not durable.
    NoFlush,
    /// A vote is sent before it is durable.
    VoteAfterLog,
    /// A read index is returned without contacting a quorum.
    FenceBeforeCommit,
    /// The log is purged past the checkpoint.
    PurgePastCheckpoint,
    /// A checkpoint does not wait for its log.
    CheckpointAheadOfLog,
    /// A receipt is not written with its effects.
    ReceiptOutsidePatch,
    /// An empty volume reuses its predecessor's member id.
    MemberIdReused,
    /// A peer's request for another member is accepted.
    WrongMemberAccepted,
    /// An admin call planned against an old configuration is accepted.
    StaleAdminCall,
    /// A mutation's range reads are not validated.
    CertificateForgetsRange,
    /// A derived value's reader records are not written.
    ReaderRecordNotWritten,
    /// Some writes are not reported to watches.
    WatchSkips,
    /// A member without data votes in place of its predecessor.
    WipedNodeVotes,
    /// The range reads of a user's mutation, and so its uniqueness checks, are not validated.
    UniqueNotValidated,
    /// A mutation's reads of totals are not validated.
    TotalsNotValidated,
    /// All users share one scope for their receipts.
    ReceiptsShared,
    /// An expired token is accepted.
    ExpiryIgnored,
    /// `tx.now` is the wall clock, even if that has gone back.
    TimestampFollowsClock,
    /// A node trusts its own clock against a majority.
    ClockNotCompared,
    /// A failed upload of a log segment counts as done.
    UploadErrorIgnored,
    /// A restore to a time replays too much of the log.
    RestoreOvershoots,
    /// A restore to a time trusts the timestamps of a wrong clock.
    WrongClockTrusted,
    /// The sweep deletes files that a time in the recovery window refers to.
    SweepIgnoresWindow,
    /// The sweep deletes files that a kept snapshot refers to.
    SweepIgnoresPins,
    /// A cluster uses a folder of the file store that another one owns.
    FolderOwnerIgnored,
    /// A kept snapshot that vanishes from the store is forgotten.
    MissingPinForgotten,
}

/// A fix that its regression test can revert.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fix {
    /// A forwarded call's outcome stays unknown when the next leader rejects its retry.
    OutcomeStaysUnknown,
    /// The archive records a clock that goes back between two uploads.
    SetbackRecorded,
    /// A watch update starts at the last revision that its client received.
    UpdateStartsAtLastSent,
    /// Every page of a new group's state file is verified when it is read.
    PagesVerified,
    /// A member whose state file is damaged leaves calls and leadership to the others.
    DamagedMemberWithdraws,
    /// A job's retry gets the results of its finished steps.
    StepsKept,
    /// A restored job repeats the mutations that the restore has rolled back.
    RestoreRollsBackJobReceipts,
    /// A restored tenant's jobs wait until it runs the cluster's bundle.
    RestoredJobsWait,
    /// A tenant that has not started a migration counts as unfinished.
    SkippedTenantUnfinished,
    /// Every group knows the order in which migrations were deployed.
    MigrationsReplayInOrder,
    /// A bundle becomes active only when every node has its variables.
    VariablesOnAllNodes,
    /// A moved partition's new group checks the lease of each mutation from an earlier attempt.
    MovedAttemptsConfirmLease,
    /// A standby's group applies a step of a move only after the other group's step before it.
    StandbyKeepsMoveOrder,
    /// The next leader learns from the log of a clock that went back.
    SetbackLogged,
    /// An ambiguous period ends only at a time that was read from the corrected clock.
    PeriodEndDated,
    /// A member without contact with a quorum releases its clients.
    IsolatedMemberReleases,
    /// A leader whose state file stalls hands over.
    StateFileWatched,
    /// A follower tells its leader that it cannot connect to it.
    UnreachableLeaderTold,
    /// A call that waits for the disk is not blamed for it.
    DiskWaitsExcused,
    /// Old log is read on a dedicated thread.
    LogReadOffRaftThread,
}

const ENABLED: bool = cfg!(debug_assertions);

/// A vote: its term, its candidate, and whether that candidate is the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SentVote {
    term: u64,
    candidate: u64,
    leads: bool,
}

thread_local! {
    static SENT: RefCell<BTreeMap<u64, SentVote>> = const { RefCell::new(BTreeMap::new()) };
    static FORGOTTEN: RefCell<Option<String>> = const { RefCell::new(None) };
    static BROKEN: Cell<Option<Bug>> = const { Cell::new(None) };
    static REVERTED: Cell<Option<Fix>> = const { Cell::new(None) };
    static SUBSTITUTE: RefCell<Option<Box<dyn Any>>> = const { RefCell::new(None) };
    static REACHED: RefCell<BTreeMap<&'static str, u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// Whether this thread's simulation has this bug injected.
#[inline]
pub fn has_bug(what: Bug) -> bool {
    if !ENABLED {
        return false;
    }
    // The release build checks that its binaries lack this string.
    std::hint::black_box("flower-simulator-hooks");
    BROKEN.get() == Some(what)
}

/// Sets or clears the injected bug of this thread's simulation.
pub fn inject(what: Option<Bug>) {
    BROKEN.set(what);
    SENT.take();
    FORGOTTEN.take();
}

/// Whether this thread's simulation runs without this fix.
#[inline]
pub fn is_reverted(fix: Fix) -> bool {
    ENABLED && REVERTED.get() == Some(fix)
}

/// Sets or clears the reverted fix of this thread's simulation.
pub fn revert(fix: Option<Fix>) {
    REVERTED.set(fix);
}

/// The substitute that this thread's simulation has set, if it has type `T`.
pub fn substitute<T: Clone + 'static>() -> Option<T> {
    if !ENABLED {
        return None;
    }
    SUBSTITUTE.with_borrow(|service| service.as_ref()?.downcast_ref().cloned())
}

/// Replaces the substitute of this thread's simulation.
pub fn set_substitute<T: 'static>(service: T) {
    SUBSTITUTE.set(Some(Box::new(service)));
}

/// Records that this thread's simulation reached a state.
#[inline]
pub fn reach(state: &'static str) {
    if !ENABLED {
        return;
    }
    REACHED.with_borrow_mut(|all| *all.entry(state).or_default() += 1);
}

/// Records that a member may send this vote from now on.
pub fn vote_sent(member: u64, (term, candidate, leads): (u64, u64, bool)) {
    if !ENABLED {
        return;
    }
    let reported = SentVote {
        term,
        candidate,
        leads,
    };
    SENT.with_borrow_mut(|all| all.insert(member, reported));
}

/// Checks that the vote which a starting member loaded covers every vote that it may have sent.
pub fn vote_found(member: u64, found: Option<(u64, u64, bool)>) {
    let Some(reported) = SENT.with_borrow(|all| all.get(&member).copied()) else {
        return;
    };
    let (term, candidate, leads) = found.unwrap_or_default();
    let known = match (term, leads).cmp(&(reported.term, reported.leads)) {
        Ordering::Less => false,
        Ordering::Equal => candidate == reported.candidate,
        Ordering::Greater => true,
    };
    if !known {
        let why = format!("member {member:016x} told {reported:?}, and found {found:?} afterwards");
        FORGOTTEN.with_borrow_mut(|first| first.get_or_insert(why).truncate(400));
    }
}

/// The first vote on this thread that was sent and then lost.
pub fn vote_forgotten() -> Option<String> {
    FORGOTTEN.with_borrow(Clone::clone)
}

/// Returns and resets the number of times that each state was reached on this thread.
pub fn take_reached() -> BTreeMap<&'static str, u64> {
    REACHED.take()
}
