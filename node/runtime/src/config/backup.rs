//! The `FLOWER_BACKUP_*` settings.

use std::time::Duration;

use flower_api::{backup::Store, schedule::Schedule};

use super::value::Reader;

const MAX_RETENTION_MS: u64 = 100 * 365 * 86_400_000;

/// Where and when a group is backed up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupSettings {
    /// The archive.
    pub store: Store,
    /// When snapshots are taken.
    pub schedule: Schedule,
    /// When restore drills run.
    pub drill_schedule: Option<Schedule>,
    /// How far back a restore can go, in milliseconds.
    pub retention_ms: u64,
    /// How often the log is archived.
    pub interval: Duration,
}

impl BackupSettings {
    /// How often an idle group rewrites its head, to extend the window.
    pub fn heartbeat(&self) -> Duration {
        Duration::from_secs(60).clamp(5 * self.interval, 30 * self.interval)
    }

    /// How often the leader checks that the archive is still there.
    pub fn probe_interval(&self) -> Duration {
        Duration::from_secs(20).min(10 * self.interval)
    }
}

pub(super) fn store(read: &mut Reader<'_>) -> Store {
    Store {
        url: read.text("backup-url").unwrap_or_default(),
        endpoint: read.text("backup-endpoint"),
        region: read.text("backup-region"),
        credentials_dir: read.text("backup-credentials-dir"),
        workload_identity: read.switch("backup-workload-identity"),
        keys_file: read.text("backup-keys-file"),
    }
}

pub(super) fn read(read: &mut Reader<'_>) -> Option<BackupSettings> {
    let store = store(read);
    let snapshots = schedule(read, "backup-schedule", "FLOWER_BACKUP_SCHEDULE");
    let drills = schedule(
        read,
        "backup-drill-schedule",
        "FLOWER_BACKUP_DRILL_SCHEDULE",
    );
    let retention_ms = read.number("backup-retention-ms", 1_000..=MAX_RETENTION_MS);
    let interval = Duration::from_millis(read.number("backup-interval-ms", 100..=3_600_000));
    if store == Store::default() {
        return None;
    }
    if let Err(why) = store.check() {
        read.wrong(format!("{why} [settings: FLOWER_BACKUP_*]"));
    }
    Some(BackupSettings {
        store,
        schedule: snapshots?,
        drill_schedule: drills,
        retention_ms,
        interval,
    })
}

fn schedule(read: &mut Reader<'_>, flag: &str, variable: &str) -> Option<Schedule> {
    let parsed = read.text(flag)?.parse();
    parsed
        .map_err(|why| read.wrong(format!("{variable}: {why}")))
        .ok()
}
