//! Why the operator waits.

use super::Reason;

/// A reason for waiting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    /// For conditions and events.
    pub reason: Reason,
    /// Human-readable message.
    pub message: String,
}

impl Hold {
    /// Creates a hold.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
        }
    }
    /// Whether the desired state has yet to be reached, as opposed to reached with an anomaly.
    pub fn is_progress(&self) -> bool {
        !matches!(
            self.reason,
            Reason::Paused
                | Reason::NewerSpecSeen
                | Reason::CompactionBlocked
                | Reason::Hibernated
                | Reason::Following
                | Reason::WaitingForMaintenance
        )
    }
}
