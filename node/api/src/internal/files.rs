//! The status of the file store, and the verification of its contents.

use serde::{Deserialize, Serialize};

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
