//! Spec and status fields for encrypted backups, and for the stores of earlier backups.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    backup::Store,
    pod::{OBJECT_NAME_MESSAGE, OBJECT_NAME_RULE},
};

/// The keys of an encrypted archive.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Encryption {
    /// A Secret whose entry `keys` has one 256-bit key per line, in base64 or hex. The first key
    /// encrypts, and all decrypt. The operator never creates or changes it, so keep a copy elsewhere.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME_RULE).message(OBJECT_NAME_MESSAGE))]
    pub secret_name: String,
}

/// A store with earlier backups of the cluster, or of one that it was restored from.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PreviousStore {
    /// Where they are. It is only read.
    pub store: Store,
    /// Their keys, if those are not in the Secret of `spec.backup.encryption`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
}

/// The encryption keys of an archive, by their ids.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyStatus {
    /// The keys that the leaders have read from the Secret, in its order. The first one encrypts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    /// The keys that restores need, and `plaintext` while a part of the archive is not encrypted.
    /// Absent until that is known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needed_keys: Vec<String>,
    /// The needed keys that are not in the Secret.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_keys: Vec<String>,
    /// Whether uploads have stopped for lack of a key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub blocked: bool,
}
