//! Validates the `FLOWER_BACKUP_*` settings.

use std::time::Duration;

use flower_api::backup::Store;

use super::value::Reader;
use crate::backup::{BackupSettings, Schedule};

const MAX_RETENTION_MS: u64 = 100 * 365 * 86_400_000;

pub(super) fn read(read: &mut Reader<'_>) -> Option<BackupSettings> {
    let store = Store {
        url: read.text("backup-url").unwrap_or_default(),
        endpoint: read.text("backup-endpoint"),
        region: read.text("backup-region"),
        credentials_dir: read.text("backup-credentials-dir"),
        workload_identity: read.one_of("backup-workload-identity", &["false", "true"]) == "true",
    };
    let snapshots = schedule(read, "backup-schedule", "FLOWER_BACKUP_SCHEDULE");
    let drills = schedule(
        read,
        "backup-drill-schedule",
        "FLOWER_BACKUP_DRILL_SCHEDULE",
    );
    let retention_ms = read.number("backup-retention-ms", 1_000..=MAX_RETENTION_MS);
    let interval = Duration::from_millis(read.number("backup-interval-ms", 100..=3_600_000));
    if store == Store::default() && drills.is_none() {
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
