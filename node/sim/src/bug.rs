//! The bugs that a campaign can inject, with their names and descriptions.

use flower_store::sabotage::Bug;

use crate::{
    features::{Event, Features},
    plan::Plan,
};

/// Each bug, its name on a command line, and its description in `docs/testing.md`.
#[rustfmt::skip]
const BUGS: [(Bug, &str, &str); 22] = [
    (Bug::NoFlush, "no-flush", "Log flushes are not durable"),
    (Bug::VoteAfterLog, "vote-after-log", "A vote is sent before it is durable"),
    (Bug::FenceBeforeCommit, "fence-before-commit", "A fresh read skips the quorum check"),
    (Bug::PurgePastCheckpoint, "purge-past-checkpoint", "The log is purged beyond the checkpoint"),
    (Bug::CheckpointAheadOfLog, "checkpoint-ahead-of-log", "A checkpoint does not wait for the log flush"),
    (Bug::ReceiptOutsidePatch, "receipt-outside-patch", "A receipt is not written atomically with its mutation"),
    (Bug::MemberIdReused, "member-id-reused", "An empty volume reuses the previous member id"),
    (Bug::WrongMemberAccepted, "wrong-member-accepted", "A peer request addressed to another member is accepted"),
    (Bug::StaleAdminCall, "stale-admin-call", "An admin request for an old configuration is accepted"),
    (Bug::CertificateForgetsRange, "certificate-forgets-range", "Conflict detection ignores range reads"),
    (Bug::ReaderRecordNotWritten, "reader-record-not-written", "A cell's reverse dependencies are not written"),
    (Bug::WatchSkips, "watch-skips", "Watches miss some writes"),
    (Bug::WipedNodeVotes, "wiped-node-votes", "A wiped node votes as the member it replaced"),
    (Bug::UniqueNotValidated, "unique-not-validated", "Conflict detection ignores uniqueness checks"),
    (Bug::TotalsNotValidated, "totals-not-validated", "Conflict detection ignores totals"),
    (Bug::ReceiptsShared, "receipts-shared", "Users share their idempotency keys"),
    (Bug::ExpiryIgnored, "expiry-ignored", "An expired token is accepted"),
    (Bug::TimestampFollowsClock, "timestamp-follows-clock", "`tx.now` goes back with the clock"),
    (Bug::ClockNotCompared, "clock-not-compared", "A leader trusts its clock against a majority"),
    (Bug::UploadErrorIgnored, "upload-error-ignored", "A failed upload of a log segment counts as done"),
    (Bug::RestoreOvershoots, "restore-overshoots", "A restore to a time replays 200 ms too much"),
    (Bug::WrongClockTrusted, "wrong-clock-trusted", "A restore to a time trusts the timestamps of a fast clock"),
];

/// All of them.
pub fn all() -> impl Iterator<Item = Bug> {
    BUGS.into_iter().map(|(bug, ..)| bug)
}

/// The bug with this name.
pub fn named(name: &str) -> Option<Bug> {
    all().find(|bug| texts(*bug).0 == name)
}

/// Its name on a command line.
pub fn name(bug: Bug) -> &'static str {
    texts(bug).0
}

/// Its description in `docs/testing.md`.
pub fn description(bug: Bug) -> &'static str {
    texts(bug).1
}

fn texts(bug: Bug) -> (&'static str, &'static str) {
    let found = BUGS.into_iter().find(|(known, ..)| *known == bug);
    let (_, name, description) = found.expect("only the file store's bugs are not listed");
    (name, description)
}

/// Whether a seed's plan has the backups or clock jumps that could expose the bug.
pub fn may_show_in(bug: Bug, seed: u64, seconds: u64) -> bool {
    let features = Features::of(&Plan::from_seed(seed, seconds));
    let mut events = features.events.iter();
    let jumps = !features.outvoted && events.any(|(_, event)| matches!(event, Event::Clock(_)));
    let backs_up = features.backup.is_some();
    match bug {
        Bug::ClockNotCompared => features.outvoted,
        Bug::TimestampFollowsClock => jumps,
        Bug::WrongClockTrusted => jumps && backs_up,
        Bug::UploadErrorIgnored | Bug::RestoreOvershoots => backs_up,
        _ => true,
    }
}
