//! Event hooks for metrics. They do not affect the node's behaviour.

use std::time::Duration;

/// Receives events. Must not block.
pub trait Probe: Send + Sync {
    /// A log flush completed.
    fn log_flushed(&self, took: Duration);
    /// A checkpoint completed.
    fn checkpointed(&self, took: Duration);
    /// The leader changed.
    fn leader_changed(&self);
    /// A snapshot was delivered.
    fn image_sent(&self, bytes: u64, took: Duration);
    /// A snapshot was received and installed.
    fn image_received(&self, bytes: u64, took: Duration);
}

/// Ignores all events.
pub struct NoProbe;

impl Probe for NoProbe {
    fn log_flushed(&self, _: Duration) {}
    fn checkpointed(&self, _: Duration) {}
    fn leader_changed(&self) {}
    fn image_sent(&self, _: u64, _: Duration) {}
    fn image_received(&self, _: u64, _: Duration) {}
}
