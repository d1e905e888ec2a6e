//! Feature levels. A group writes only what the releases that support its level can read, so it can
//! be rolled back to any of them.

use std::{fmt, time::Duration};

/// A set of formats that older releases cannot handle. Each level includes the ones below it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeatureLevel(pub u16);

impl FeatureLevel {
    /// The level of data that has never been raised.
    pub const BASE: Self = Self(0);
    /// The newest level of release 0.6.0. Every group takes it as soon as it can.
    pub const BASELINE: Self = Self(5);
    /// The highest level that this build supports.
    pub const SUPPORTED: Self = Self(6);

    /// Decodes the replicated record of a group's level; `None` if it is corrupt.
    pub fn decode(record: Option<&[u8]>) -> Option<Self> {
        let number = record.map_or(Some([0; 8]), |bytes| bytes.try_into().ok())?;
        u64::from_be_bytes(number).try_into().ok().map(Self)
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "feature level {}", self.0)
    }
}

/// When a cluster reaches [`FeatureLevel::SUPPORTED`]. Only the simulator changes it.
#[derive(Debug, Clone, Copy)]
pub struct LevelPolicy {
    /// The level of a new cluster.
    pub first: FeatureLevel,
    /// How long an upgraded cluster can be rolled back after its last member was upgraded.
    pub rollback_period: Duration,
}

impl Default for LevelPolicy {
    fn default() -> Self {
        Self {
            first: FeatureLevel::SUPPORTED,
            rollback_period: Duration::from_hours(24),
        }
    }
}
