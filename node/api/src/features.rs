//! Feature levels. A group stays at the lowest level that covers the features it has used, so
//! that it can be rolled back to any release that supports that level.

use std::fmt;

/// A set of features that older releases cannot handle. Each level includes the ones below it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeatureLevel(pub u16);

impl FeatureLevel {
    /// The features of the first release.
    pub const BASE: Self = Self(0);
    /// Timers, cron schedules and queues.
    pub const JOBS: Self = Self(1);
    /// Named partitions and several groups.
    pub const PARTITIONS: Self = Self(2);
    /// Access rules, staged deployments, and the extended index and field types.
    pub const APPLICATIONS: Self = Self(3);
    /// Quotas, restores of single partitions, canaries, the removal of groups, versions of derived
    /// values, the retention of a mutation's receipts, actions, text indexes, migrations and
    /// delete rules.
    pub const TENANTS: Self = Self(4);
    /// Job steps, strict retries, text tokenizer 2, files, expiring rows and mounted endpoints.
    pub const WORKFLOWS: Self = Self(5);
    /// The highest level that this build supports.
    pub const SUPPORTED: Self = Self::WORKFLOWS;
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "feature level {}", self.0)?;
        match *self {
            Self::JOBS => f.write_str(" (timers and queues)"),
            Self::PARTITIONS => f.write_str(" (partitions and groups)"),
            Self::APPLICATIONS => f.write_str(" (access rules, staging and extended schemas)"),
            Self::TENANTS => f.write_str(" (tenant operations, actions, search and migrations)"),
            Self::WORKFLOWS => {
                f.write_str(" (job steps, files, expiry, mounts and text tokenizer 2)")
            }
            _ => Ok(()),
        }
    }
}
