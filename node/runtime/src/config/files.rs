//! The `FLOWER_FILES_*` settings.

use std::time::Duration;

use flower_api::{backup::Store, files::store_error};

use super::value::Reader;

const MAX_GRACE_MS: u64 = 100 * 365 * 86_400_000;

/// Where the bytes of files are kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileSettings {
    /// The bucket or folder.
    pub store: Store,
    /// How long an object outlasts the last state that refers to it.
    pub grace: Duration,
    /// Whether backups hold the objects too.
    pub is_backed_up: bool,
}

pub(super) fn read(read: &mut Reader<'_>) -> Option<FileSettings> {
    let store = Store {
        url: read.text("files-url").unwrap_or_default(),
        endpoint: read.text("files-endpoint"),
        region: read.text("files-region"),
        credentials_dir: read.text("files-credentials-dir"),
        workload_identity: read.switch("files-workload-identity"),
        keys_file: None,
    };
    let grace = Duration::from_millis(read.number("files-grace-ms", 1_000..=MAX_GRACE_MS));
    let is_backed_up = read.switch("files-backup");
    if store == Store::default() {
        return None;
    }
    if let Err(why) = store.check() {
        read.wrong(format!("{} [settings: FLOWER_FILES_*]", store_error(why)));
    }
    Some(FileSettings {
        store,
        grace,
        is_backed_up,
    })
}
