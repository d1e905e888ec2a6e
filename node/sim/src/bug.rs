//! All injected bugs, with their names and descriptions.

use flower_store::sabotage::{self, CoreBug, FeatureBug};

use crate::{
    features::{Event, Features},
    plan::Plan,
};

/// A bug that a run can inject into the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// In replication, storage, transactions or watches.
    Core(CoreBug),
    /// In indexes, end users, timestamps or backups.
    Feature(FeatureBug),
}

const FEATURE_BUGS: [(FeatureBug, &str, &str); 9] = [
    (
        FeatureBug::UniqueNotValidated,
        "unique-not-validated",
        "Conflict detection ignores uniqueness checks",
    ),
    (
        FeatureBug::TotalsNotValidated,
        "totals-not-validated",
        "Conflict detection ignores totals",
    ),
    (
        FeatureBug::ReceiptsShared,
        "receipts-shared",
        "Users share their idempotency keys",
    ),
    (
        FeatureBug::ExpiryIgnored,
        "expiry-ignored",
        "An expired token is accepted",
    ),
    (
        FeatureBug::TimestampFollowsClock,
        "timestamp-follows-clock",
        "`tx.now` goes back with the clock",
    ),
    (
        FeatureBug::ClockNotCompared,
        "clock-not-compared",
        "A leader trusts its clock against a majority",
    ),
    (
        FeatureBug::UploadErrorIgnored,
        "upload-error-ignored",
        "A failed upload of a log segment counts as done",
    ),
    (
        FeatureBug::RestoreOvershoots,
        "restore-overshoots",
        "A restore to a time replays 200 ms too much",
    ),
    (
        FeatureBug::WrongClockTrusted,
        "wrong-clock-trusted",
        "A restore to a time trusts the timestamps of a fast clock",
    ),
];

impl Bug {
    /// All of them.
    pub fn all() -> impl Iterator<Item = Self> {
        let features = FEATURE_BUGS.map(|(bug, ..)| Self::Feature(bug));
        // openraft has no way to resume a term, so that bug cannot be injected.
        let core = CoreBug::ALL
            .into_iter()
            .filter(|bug| *bug != CoreBug::LeaderRestore);
        core.map(Self::Core).chain(features)
    }

    /// The bug with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::all().find(|bug| bug.name() == name)
    }

    /// Its name on a command line.
    pub fn name(self) -> &'static str {
        self.texts().0
    }

    /// Its description in `docs/testing.md`.
    pub fn description(self) -> &'static str {
        self.texts().1
    }

    fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::Core(bug) => (bug.name(), description(bug)),
            Self::Feature(bug) => {
                let found = FEATURE_BUGS.into_iter().find(|(known, ..)| *known == bug);
                let (_, name, description) = found.expect("every bug is listed");
                (name, description)
            }
        }
    }

    /// Whether a seed's plan has the backups or clock jumps that could expose the bug.
    pub fn may_show_in(self, seed: u64, seconds: u64) -> bool {
        let features = Features::of(&Plan::from_seed(seed, seconds));
        let mut events = features.events.iter();
        let jumps = !features.outvoted && events.any(|(_, event)| matches!(event, Event::Clock(_)));
        let backs_up = features.backup.is_some();
        match self {
            Self::Feature(FeatureBug::ClockNotCompared) => features.outvoted,
            Self::Feature(FeatureBug::TimestampFollowsClock) => jumps,
            Self::Feature(FeatureBug::WrongClockTrusted) => jumps && backs_up,
            Self::Feature(FeatureBug::UploadErrorIgnored | FeatureBug::RestoreOvershoots) => {
                backs_up
            }
            _ => true,
        }
    }

    /// Injects it into this thread's simulation.
    pub(crate) fn inject(self) {
        match self {
            Self::Core(bug) => sabotage::set(Some(bug)),
            Self::Feature(bug) => sabotage::inject(Some(bug)),
        }
    }
}

fn description(bug: CoreBug) -> &'static str {
    match bug {
        CoreBug::LeaderRestore => "A restarted leader resumes its old term",
        CoreBug::NoFlush => "Log flushes are not durable",
        CoreBug::VoteAfterLog => "A vote is sent before it is durable",
        CoreBug::FenceBeforeCommit => "A fresh read skips the quorum check",
        CoreBug::PurgePastCheckpoint => "The log is purged beyond the checkpoint",
        CoreBug::CheckpointAheadOfLog => "A checkpoint does not wait for the log flush",
        CoreBug::ReceiptOutsidePatch => "A receipt is not written atomically with its mutation",
        CoreBug::MemberIdReused => "An empty volume reuses the previous member id",
        CoreBug::WrongMemberAccepted => "A peer request addressed to another member is accepted",
        CoreBug::StaleAdminCall => "An admin request for an old configuration is accepted",
        CoreBug::CertificateForgetsRange => "Conflict detection ignores range reads",
        CoreBug::ReaderRecordNotWritten => "A cell's reverse dependencies are not written",
        CoreBug::WatchSkips => "Watches miss some writes",
        CoreBug::WipedNodeVotes => "A wiped node votes as the member it replaced",
    }
}
