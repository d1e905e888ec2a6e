//! Spec fields for the file store.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup::Store;

/// Where the bytes of the application's files are kept.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Files {
    /// The store. Several clusters may share it.
    pub store: Store,
    /// How long the bytes of a deleted file outlast the last state that has it, from 1h to 87600h.
    #[serde(default = "Files::default_grace")]
    #[schemars(length(max = 16), regex(pattern = "^([0-9]+[hms])+$"))]
    pub grace: String,
    /// Whether backups hold the bytes of files; true when absent. Turn it off only for a store that
    /// is replicated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<bool>,
}

impl Files {
    fn default_grace() -> String {
        "24h".to_owned()
    }
}
