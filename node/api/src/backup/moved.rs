//! The mark that a cluster leaves in an archive before it backs up elsewhere, or not at all.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Takes [`MarkMoved`], on a leader that still backs up to the archive.
pub const PATH: &str = "/v1/admin/backup/moved";

/// Sets or clears the mark.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MarkMoved {
    /// `None` clears the mark.
    #[serde(deserialize_with = "Option::deserialize")]
    pub moved: Option<Moved>,
}

/// Says that an archive may lack its cluster's later writes, and can no longer stop that cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moved {
    /// The new backup URL, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// Continues a sentence whose subject is the cluster.
impl fmt::Display for Moved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.to {
            Some(url) => {
                let url = url.replace(char::is_control, " ");
                write!(f, "has moved its backups to {url:.300}")
            }
            None => f.write_str("has stopped backing up to this archive"),
        }
    }
}
