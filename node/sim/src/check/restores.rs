//! Checks restores against the source's history: what an archive claims must restore, and to
//! exactly the writes up to its target. Only a wrong clock excuses a refusal.

use std::collections::BTreeSet;

use flower_api::{
    Revision,
    backup::{Target, Window},
};
use flower_load::target::AttemptResult;
use object_store::memory::InMemory;

use super::{
    indexes,
    rows::{Logged, Rows},
};
use crate::{audit::Audit, clocks::Clocks, users::Call};

/// The archive at one moment.
pub(crate) struct ArchiveCopy {
    pub objects: InMemory,
    /// The true time.
    pub at_ms: u64,
    /// The highest revision that a leader had reported as restorable.
    pub promised: Option<Revision>,
    /// A time after the clocks were right again, which must be restorable.
    pub unambiguous_ms: Option<u64>,
    /// False if a delayed upload has replaced `clock.json`, which restores to a time depend on.
    pub has_clock_record: bool,
}

/// The result of a restore.
pub(crate) struct Restored {
    pub revision: Revision,
    pub rows: Rows,
    pub warnings: Vec<String>,
}

/// A user's committed write, with true times.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Write {
    pub revision: Revision,
    pub sent_ms: u64,
    pub acknowledged_ms: Option<u64>,
}

impl Write {
    /// The calls that `actions` shows to be committed.
    pub fn all(calls: &[Call], actions: &[Logged]) -> Vec<Self> {
        let committed = |call: &Call| {
            let serial = call.action.as_ref()?.serial;
            let mut attempts = call.attempts.iter();
            let success =
                attempts.find(|attempt| matches!(attempt.ended, AttemptResult::Result { .. }));
            Some(Self {
                revision: actions
                    .iter()
                    .find(|row| row.action.serial == serial)?
                    .revision,
                sent_ms: call.attempts.first()?.sent_ms,
                acknowledged_ms: success.map(|attempt| attempt.ended_ms),
            })
        };
        calls.iter().filter_map(committed).collect()
    }
}

/// The recorded history of the cluster that wrote the archive.
pub(crate) struct Source<'a> {
    /// Its final rows, which the other checkers have matched with the clients' histories.
    pub rows: &'a Rows,
    pub writes: &'a [Write],
    /// Some of the revisions at which log entries ended.
    pub revisions: &'a BTreeSet<Revision>,
    pub clocks: &'a Clocks,
    /// The true time at which the clients started.
    pub began_ms: u64,
    pub audit: &'a Audit,
}

impl Source<'_> {
    /// Checks that the archive claims what a leader has reported.
    pub fn check_window(&self, copy: &ArchiveCopy, window: Option<Window>) -> Result<(), String> {
        match copy.promised {
            Some(promised) if window.is_none_or(|window| window.latest_revision < promised) => {
                Err(format!(
                    "a leader reported revision {promised} as restorable, but the window is {window:?}"
                ))
            }
            _ => Ok(()),
        }
    }

    /// Checks one restore. The error continues "a restore to the target…".
    pub fn check(
        &self,
        copy: &ArchiveCopy,
        window: &Window,
        target: Target,
        result: &Result<Restored, String>,
    ) -> Result<(), String> {
        let restored = match (result, target) {
            (Ok(restored), _) => restored,
            (Err(why), Target::TimeMs(at)) if self.may_refuse(copy, window, at, why) => {
                return Ok(());
            }
            (Err(why), _) => return Err(format!("failed in {window:?}: {why}")),
        };
        let revision = restored.revision;
        match target {
            Target::Latest if revision == window.latest_revision => {}
            Target::Revision(at) if revision == at => {}
            Target::TimeMs(at) => {
                self.check_time(at, revision, self.clocks.restore_error_ms(copy.at_ms))?
            }
            _ => return Err(format!("reached revision {revision} in {window:?}")),
        }
        // The store loses no object, so the archive can have a gap but no damage.
        if let Some(why) = restored.warnings.iter().find(|why| is_damage(why)) {
            return Err(format!("warned: {why}"));
        }
        self.check_rows(restored)
            .map_err(|why| format!("reached revision {revision}, but {why}"))
    }

    fn may_refuse(&self, copy: &ArchiveCopy, window: &Window, at_ms: u64, why: &str) -> bool {
        let claimed = (window.earliest_ms..=window.latest_ms).contains(&at_ms);
        let outside = why.contains("outside the recoverable window");
        let doubted = why.contains("ambiguous") || why.contains("the store's clock");
        copy.unambiguous_ms != Some(at_ms)
            && ((outside && !claimed)
                || ((outside || doubted) && self.clocks.may_be_ambiguous(copy.at_ms)))
    }

    fn check_time(&self, at_ms: u64, revision: Revision, error_ms: u64) -> Result<(), String> {
        for write in self.writes {
            let before = write
                .acknowledged_ms
                .is_some_and(|ms| ms + error_ms < at_ms);
            if before && write.revision > revision {
                return Err(format!("stopped at revision {revision}, before {write:?}"));
            }
            if write.sent_ms > at_ms + error_ms && write.revision <= revision {
                return Err(format!("went on to revision {revision}, past {write:?}"));
            }
        }
        Ok(())
    }

    /// Most tables only grow, so the source's final rows determine them at every revision.
    fn check_rows(&self, restored: &Restored) -> Result<(), String> {
        for (id, row) in &self.rows.0 {
            if row.0 <= restored.revision && restored.rows.0.get(id) != Some(row) {
                return Err(format!("lacks {id:?}, {row:?}"));
            }
        }
        for (id, row) in &restored.rows.0 {
            let mutable = ["registers", "accounts", "names", "payments"].contains(&&*id.0);
            if row.0 > restored.revision || (!mutable && self.rows.0.get(id) != Some(row)) {
                return Err(format!("has {id:?}, {row:?}"));
            }
        }
        indexes::check_rows(&restored.rows)
    }
}

/// Whether a message reports a missing or corrupt object.
pub(crate) fn is_damage(message: &str) -> bool {
    ["is missing", "is corrupt"]
        .iter()
        .any(|words| message.contains(words))
}
