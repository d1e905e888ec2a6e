//! Consensus settings, and the openraft configuration derived from them.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use flower_api::limits;
use flower_runtime::env::Fatal;
use openraft::{Config, SnapshotPolicy};

use crate::{identity::LocalMember, wire::handshake::PeerSecrets};

/// Settings of consensus.
#[derive(Clone)]
pub struct ConsensusSettings {
    /// Where the peer port listens.
    pub listen: SocketAddr,
    /// The address at which peers reach this node. Without it, copied data is not detected.
    pub advertise: Option<String>,
    /// No operator manages this node, even if one managed the data before.
    pub standalone: bool,
    /// The peer secret.
    pub secrets: Arc<dyn PeerSecrets>,
    /// Heartbeat and election timing.
    pub timing: Timing,
    /// Log size at which a compaction point is set and the log is purged.
    pub snapshot_after_log_bytes: u64,
    /// Limit on outgoing snapshot transfers, in bytes per second.
    pub snapshot_bandwidth_bytes: u64,
    /// Applied bytes between checkpoints; four times as many while the volume has room.
    pub checkpoint_bytes: u64,
    /// Time between checkpoints; up to ten times as long under load while the volume has room.
    pub checkpoint_every: Duration,
    /// Memory for recently written keys, in bytes.
    pub recent_bytes: u64,
}

impl ConsensusSettings {
    /// The defaults.
    pub fn new(listen: SocketAddr, secrets: Arc<dyn PeerSecrets>) -> Self {
        Self {
            listen,
            advertise: None,
            standalone: false,
            secrets,
            timing: Timing::default(),
            snapshot_after_log_bytes: limits::SNAPSHOT_AFTER_LOG_BYTES,
            snapshot_bandwidth_bytes: flower_api::capacity::SNAPSHOT_BANDWIDTH_BYTES,
            checkpoint_bytes: limits::CHECKPOINT_BYTES,
            checkpoint_every: Duration::from_millis(limits::CHECKPOINT_MS),
            recent_bytes: limits::RECENT_BYTES,
        }
    }
}

/// Heartbeat and election timing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The leader's heartbeat interval.
    pub heartbeat: Duration,
    /// Lower bound of the randomized election timeout.
    pub election_min: Duration,
    /// Upper bound of the randomized election timeout.
    pub election_max: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(500),
            election_max: Duration::from_millis(1_000),
        }
    }
}

impl Timing {
    /// The longest time between two messages from a leader to a follower.
    pub(crate) fn longest_silence(&self) -> Duration {
        self.heartbeat + self.heartbeat_pause()
    }

    /// How long an append makes a heartbeat unnecessary. It delays the next one by as much, which
    /// must leave a wide margin to the election timeout.
    fn heartbeat_pause(&self) -> Duration {
        let margin = self.election_min.saturating_sub(self.heartbeat);
        (margin / 4).clamp(self.heartbeat / 4, self.heartbeat * 3 / 4)
    }

    /// The openraft configuration. It differs from the defaults as follows:
    ///
    /// - `enable_leader_restore`: a restarted leader must not depose its successor.
    /// - `enable_tick`: `heartbeats` schedules them.
    /// - `enable_pre_vote`: a node that cannot win must not raise the term.
    /// - `quorum_loss_probe_interval`: a leader without a quorum must release its followers.
    /// - Only `upkeep` purges the log. No policy triggers snapshots or purges, and lag alone never
    ///   causes a snapshot transfer.
    pub(crate) fn config(&self, me: &LocalMember) -> Result<Arc<Config>, Fatal> {
        let ms = |d: Duration| d.as_millis() as u64;
        let config = Config {
            cluster_name: format!("group-{}", me.group),
            heartbeat_interval: ms(self.heartbeat),
            election_timeout_min: ms(self.election_min),
            election_timeout_max: ms(self.election_max),
            heartbeat_min_interval: Some(ms(self.heartbeat_pause())),
            quorum_loss_probe_interval: Some(2 * ms(self.election_max)),
            enable_leader_restore: Some(false),
            enable_tick: false,
            enable_pre_vote: Some(true),
            allow_log_reversion: Some(false),
            snapshot_policy: SnapshotPolicy::Never,
            replication_lag_threshold: u64::MAX / 4,
            max_in_snapshot_log_to_keep: u64::MAX / 4,
            max_payload_entries: 64,
            install_snapshot_timeout: 60_000,
            ..Config::default()
        };
        config
            .validate()
            .map(Arc::new)
            .map_err(|e| Fatal::new(format!("invalid election timing: {e}")))
    }
}
