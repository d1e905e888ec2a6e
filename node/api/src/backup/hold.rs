//! Why a restored or forked group runs no timers, jobs or expiry.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Archive;

/// A hold on a group's timers, cron schedules, scheduled actions, queues and expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "reason",
    rename_all = "kebab-case",
    rename_all_fields = "camelCase"
)]
pub enum JobHold {
    /// The group was forked from a copied volume.
    Fork,
    /// It was restored to a time, a revision or a kept snapshot.
    EarlierState,
    /// Its source has written to its archive since the restore.
    SourceRuns,
    /// Its source had written shortly before the restore.
    SourceActive {
        /// When it last did, by the store's clock.
        last_activity_ms: u64,
    },
    /// The node has `FLOWER_HOLD_JOBS`. This is never stored.
    Setting,
}

impl JobHold {
    /// The hold of a group that is restored to the latest state of `source`.
    pub fn of_restore(source: &Archive) -> Option<Self> {
        let last_activity_ms = source.last_activity_ms.filter(|_| source.active)?;
        Some(Self::SourceActive { last_activity_ms })
    }

    /// What a later look at the source's archive makes of the hold. One write proves that the source
    /// has outlived the restore, and no later outage of it then releases the jobs.
    pub fn after(self, source: &Archive) -> Option<Self> {
        let Self::SourceActive { last_activity_ms } = self else {
            return Some(self);
        };
        match source.last_activity_ms {
            Some(ms) if ms > last_activity_ms => Some(Self::SourceRuns),
            // An archive that is gone or unmounted says nothing about its cluster.
            Some(ms) if ms == last_activity_ms && !source.active => None,
            _ => Some(self),
        }
    }

    /// The hold in a form that only a request ends.
    pub fn lasting(self) -> Self {
        match self {
            Self::SourceActive { .. } => Self::SourceRuns,
            other => other,
        }
    }
}

impl fmt::Display for JobHold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const RELEASE: &str = "to start them, run `flower jobs release`";
        let (why, remedy) = match self {
            Self::Fork => ("this cluster is a fork", RELEASE),
            Self::EarlierState => ("this cluster was restored to an earlier state", RELEASE),
            Self::SourceRuns => ("its source kept running after the restore", RELEASE),
            Self::SourceActive { .. } => (
                "the source of the restore may still be running",
                "they start if its archive stays idle, or with `flower jobs release`",
            ),
            Self::Setting => ("FLOWER_HOLD_JOBS is set", "to start them, remove it"),
        };
        write!(
            f,
            "timers, jobs and expiry are held, because {why}; {remedy}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterId;

    fn source(last_activity_ms: Option<u64>, active: bool) -> Archive {
        Archive {
            cluster: ClusterId("shop".into()),
            groups: 1,
            writer: None,
            restored_from: None,
            window: None,
            last_activity_ms,
            active,
            superseded_by: None,
            moved: None,
        }
    }

    #[test]
    fn jobs_start_only_if_the_source_has_not_written_since_the_restore() {
        let (stopped, active) = (source(Some(5), false), source(Some(5), true));
        assert_eq!(JobHold::of_restore(&stopped), None);
        let hold = JobHold::of_restore(&active).unwrap();
        assert_eq!(hold.after(&active), Some(hold));
        assert_eq!(hold.after(&source(None, false)), Some(hold));
        assert_eq!(hold.after(&stopped), None);
        let outlived = hold.after(&source(Some(6), false)).unwrap();
        assert_eq!(outlived.after(&stopped), Some(JobHold::SourceRuns));
    }
}
