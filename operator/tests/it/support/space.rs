//! The volumes of the fake group, and the catch-ups that they allow.

use flower_api::{
    limits::MIB,
    report::{
        Disk, Footprint,
        catch_up::{CatchUpReport, FollowerCatchUp, Method, SnapshotRefusal},
    },
};
use serde_json::Value;

use super::{
    admin::{Group, Node},
    test_env::TestEnv,
};

const RESERVE_BYTES: u64 = 64 * MIB;
const ENTRY_BYTES: u64 = MIB;
const SNAPSHOT_MS_PER_MIB: u64 = 10;
const REPLAY_MS_PER_MIB: u64 = 30;

impl Node {
    pub(super) fn footprint(&self, data_bytes: Option<u64>) -> Footprint {
        let mut footprint = self.footprint.clone();
        if let Some(bytes) = data_bytes.filter(|_| self.log > 0) {
            footprint.stored_bytes = bytes;
            footprint.state_file_bytes = bytes;
        }
        footprint
    }

    pub(super) fn disk(&self, data_bytes: Option<u64>) -> Disk {
        let used_bytes = self.footprint(data_bytes).state_file_bytes + self.retained_log_bytes;
        Disk {
            capacity_bytes: data_bytes.map_or(1 << 30, |_| self.volume_bytes),
            free_bytes: data_bytes.map_or(self.free_bytes, |_| {
                self.volume_bytes.saturating_sub(used_bytes)
            }),
            reserve_bytes: RESERVE_BYTES,
        }
    }

    /// Each attempt takes ten seconds.
    pub(super) fn accepts_snapshot(&mut self, data_bytes: Option<u64>) -> bool {
        let fits = data_bytes
            .is_none_or(|bytes| self.disk(data_bytes).free_bytes >= bytes + RESERVE_BYTES);
        self.refused_seconds =
            (!fits).then(|| self.refused_seconds.map_or(0, |seconds| seconds + 10));
        fits
    }
}

impl Group {
    pub(super) fn catch_up(&self, node: &Node, leads: bool) -> Option<CatchUpReport> {
        let data_bytes = self.data_bytes?;
        let behind = self
            .nodes
            .values()
            .filter(|other| leads && other.log < self.committed);
        let followers = behind.map(|other| {
            let backlog =
                (other.log >= self.purged).then(|| (self.committed - other.log) * ENTRY_BYTES);
            FollowerCatchUp {
                member: other.member,
                method: backlog.map_or(Method::Snapshot, |_| Method::Replay),
                done_bytes: 0,
                remaining_bytes: backlog.unwrap_or(data_bytes),
                seconds_left: None,
                replay_ms: backlog
                    .filter(|_| !other.stalled)
                    .map(|bytes| bytes / MIB * self.replay_ms_per_mib.unwrap_or(REPLAY_MS_PER_MIB)),
                snapshot_ms: data_bytes / MIB * SNAPSHOT_MS_PER_MIB,
            }
        });
        Some(CatchUpReport {
            retained_log_bytes: node.retained_log_bytes,
            snapshot_bytes: data_bytes,
            snapshot_file_bytes: data_bytes,
            refusal: node.refused_seconds.map(|seconds| SnapshotRefusal {
                needed_bytes: data_bytes + RESERVE_BYTES,
                seconds,
            }),
            followers: followers.collect(),
            rebuild: None,
        })
    }

    /// Writes entries of 1 MiB, and purges the log if the leader cannot retain what a member lacks.
    pub fn write_and_purge(&mut self, entries: u64) {
        self.write(entries);
        let Some(leader) = self
            .leader
            .as_ref()
            .and_then(|address| self.nodes.get(address))
        else {
            return;
        };
        let spare_bytes = leader
            .disk(self.data_bytes)
            .free_bytes
            .saturating_sub(2 * RESERVE_BYTES);
        let retained_bytes = (2 * self.data_bytes.unwrap_or(0))
            .max(256 * MIB)
            .min(spare_bytes / 2);
        self.purged = self
            .purged
            .max(self.committed.saturating_sub(retained_bytes / ENTRY_BYTES));
    }
}

impl TestEnv {
    /// A ready cluster with this much data on volumes of 1 GiB.
    pub async fn holding(data_mib: u64, mut spec: Value) -> Self {
        spec["storage"]["size"] = "1Gi".into();
        let mut env = Self::sizable(spec).await;
        env.nodes.0.lock().data_bytes = Some(data_mib * MIB);
        env.run(1).await;
        env
    }

    /// Makes a member miss more than the log retains.
    pub fn leave_behind(&mut self, ordinal: u32) {
        self.node(ordinal, |node| node.up = false);
        self.nodes.0.lock().write_and_purge(5_000);
        self.node(ordinal, |node| node.up = true);
        self.turn();
    }

    /// The notes of the events with this reason.
    pub fn notes(&self, reason: &str) -> Vec<String> {
        let state = self.api.0.lock();
        let events = state
            .objects
            .values()
            .filter(|object| object["reason"] == reason);
        events
            .filter_map(|event| Some(event["note"].as_str()?.to_owned()))
            .collect()
    }
}
