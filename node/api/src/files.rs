//! Files: their declarations, error codes and admin requests. A file is a row of a table, and its
//! bytes are an object in the file store.

use serde::{Deserialize, Serialize};

use crate::{access::Allow, limits::GIB};

/// The largest file. S3 copies no larger object in one request.
pub const MAX_FILE_BYTES: u64 = 5 * GIB;
/// The field of a file's row that holds the key of its object, and the index on that field.
pub const OBJECT: &str = "__object";

/// Paths on the admin port.
pub mod path {
    /// Takes [`Maintain`](super::Maintain).
    pub const MAINTAIN: &str = "/v1/admin/files";
    /// Takes [`SetFileQuota`](super::SetFileQuota).
    pub const QUOTA: &str = "/v1/admin/partitions/file-quota";
}

/// Error codes.
pub mod code {
    /// The node has no file store.
    pub const DISABLED: &str = "files-disabled";
    /// A request to the file store has failed.
    pub const STORE_UNAVAILABLE: &str = "file-store-unavailable";
    /// There is no such file, or no such kind of file.
    pub const UNKNOWN_FILE: &str = "unknown-file";
    /// The store lacks the object of a row.
    pub const MISSING: &str = "file-missing";
    /// The declaration does not allow the media type.
    pub const UNSUPPORTED_TYPE: &str = "unsupported-type";
    /// The body of an upload ended early, or stalled.
    pub const INCOMPLETE: &str = "upload-incomplete";
    /// The partition has no room for the file.
    pub const QUOTA: &str = "file-quota-exceeded";
    /// The requested range lies outside the file.
    pub const BAD_RANGE: &str = "range-not-satisfiable";
}

/// A kind of file. Its rows are in the table of the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct FileKind {
    /// The size limit of one file.
    pub max_bytes: u64,
    /// The allowed media types, such as `image/png` or `image/*`; all if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub types: Vec<String>,
    /// The end users who may upload; none if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upload: Option<Allow>,
    /// The end users who may download; none if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read: Option<Allow>,
}

impl FileKind {
    /// Whether it allows a media type, which is in lowercase and has no parameters.
    pub fn allows(&self, media_type: &str) -> bool {
        let matches = |allowed: &String| match allowed.strip_suffix('*') {
            Some(prefix) => media_type.starts_with(prefix),
            None => media_type == allowed,
        };
        self.types.is_empty() || self.types.iter().any(matches)
    }
}

/// Sets or removes the limit on the bytes of a named partition's files. Idempotent; the response is
/// a [`QuotaSet`](crate::partitions::QuotaSet).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SetFileQuota {
    /// The partition.
    pub name: String,
    /// The limit; none if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_bytes: Option<u64>,
}

/// Starts a check or a sweep of the file store. Repeat the request to poll its [`Outcome`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Maintain {
    /// Identifies the request.
    pub id: String,
    /// The task to run.
    pub task: Task,
    /// The only partition to work on; all if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<String>,
}

/// Work on the file store. Both kinds first copy the objects that rows share with another cluster
/// or partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Task {
    /// Looks up the object of every row.
    Check,
    /// Marks the objects without a row, and deletes those that no restore can need.
    Sweep,
}

/// The progress or the result of a [`Task`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct Outcome {
    /// Whether it has ended.
    pub done: bool,
    /// Rows that it has seen.
    pub files: u64,
    /// Further files that it has seen in kept snapshots and in the data for an undo.
    pub restorable: u64,
    /// Bytes that it has compared with their hashes.
    pub verified_bytes: u64,
    /// Files that it has copied from another cluster or partition.
    pub copied: u64,
    /// Files that it has fetched from a backup.
    pub recovered: u64,
    /// Files whose object is absent, or has the wrong size or hash.
    pub missing: u64,
    /// The first of those, as `PARTITION/TABLE/ID` for a live row.
    pub missing_files: Vec<String>,
    /// Objects without a row that remain in the store.
    pub unused: u64,
    /// Objects that it has deleted.
    pub deleted: u64,
    /// The first of the partitions that it has left alone, each with the reason.
    pub skipped: Vec<String>,
    /// The first of its failures.
    pub errors: Vec<String>,
    /// The folders of other clusters that this cluster's backups may still refer to.
    pub needed_folders: Vec<String>,
    /// Gaps in the check, and dependencies on other clusters' folders.
    pub warnings: Vec<String>,
}

/// Rewords an error about the settings of a backup store, which the file store shares.
pub fn store_error(about_backups: &str) -> String {
    about_backups
        .replace("backup store", "file store")
        .replace("backup ", "file store's ")
}

/// Like [`MAINTAIN`](crate::files::path::MAINTAIN), but a check also compares each file with its hash.
pub const VERIFY_PATH: &str = "/v1/admin/files/verify";

/// The error code for an upload to a folder that another cluster owns.
pub const FOLDER_TAKEN: &str = "file-folder-taken";

/// The result of a node's last attempt to read who owns its cluster's folder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FileStoreStatus {
    /// Whether another cluster owns it.
    pub folder_taken: bool,
    /// Why the folder cannot be used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
