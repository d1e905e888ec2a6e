//! Restores of one partition inside its running cluster.

use serde::{Deserialize, Serialize};

use crate::{
    backup::Store,
    ids::{ClusterId, PartitionId},
};

/// Longest id of a restore, in bytes.
pub const MAX_RESTORE_ID_BYTES: usize = 300;
/// Most timers, cron schedules and actions that a restore can leave out.
pub const MAX_OMITTED_TIMERS: usize = 64;
/// Most stores in an [`ArchiveSearch`].
const MAX_SEARCHED_STORES: usize = 8;
/// Longest cluster id in an [`ArchiveSearch`], in bytes.
const MAX_SOURCE_BYTES: usize = 253;

/// Rolls a named partition back to a time. Repeat the request until its [`PartitionRestore`] has
/// ended: the partition's data is replaced by a request, never in the background.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RestorePartition {
    /// The partition.
    pub name: String,
    /// Identifies the restore. A partition runs each id once.
    pub id: String,
    /// The time, in Unix milliseconds.
    pub time_ms: u64,
    /// Timers and actions whose pending and failed jobs are left out, and cron schedules whose missed
    /// run is.
    #[serde(default)]
    pub without_timers: Vec<String>,
}

/// A [`RestorePartition`] that says where else to look.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestorePartitionFrom {
    /// The restore.
    pub restore: RestorePartition,
    /// Its archives.
    pub from: ArchiveSearch,
}

/// The archives that the restore of a partition reads. The default is the cluster's own, and those
/// of the clusters that it descends from, in its backup store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ArchiveSearch {
    /// A cluster that this one descends from. Its whole history is read, also after the point that
    /// was restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<ClusterId>,
    /// Stores that are read after the backup store. Those without a key file use its keys.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stores: Vec<Store>,
}

impl ArchiveSearch {
    /// Checks the sizes of the fields, and the settings of the stores.
    ///
    /// # Errors
    /// A message that says what to correct.
    pub fn check(&self) -> Result<(), String> {
        let source_bytes = self.source.as_ref().map_or(1, |id| id.0.len());
        if !(1..=MAX_SOURCE_BYTES).contains(&source_bytes) {
            return Err(format!(
                "the id of the source must be 1 to {MAX_SOURCE_BYTES} bytes long"
            ));
        }
        if self.stores.len() > MAX_SEARCHED_STORES {
            return Err(format!(
                "a restore can read at most {MAX_SEARCHED_STORES} other stores"
            ));
        }
        for store in &self.stores {
            store.check()?;
        }
        Ok(())
    }
}

/// Names a restore, to undo or cancel it, or to discard the data that it replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OfRestore {
    /// The partition.
    pub name: String,
    /// The restore; by default the partition's last. Required for a cancellation.
    #[serde(default)]
    pub id: Option<String>,
}

/// The stage of a [`PartitionRestore`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestorePhase {
    /// The archive is being read. The partition serves its current data.
    #[default]
    Preparing,
    /// The partition is paused while its data is exchanged.
    Swapping,
    /// The partition serves the restored data.
    Completed,
    /// The partition is paused while it gets the replaced data back.
    Undoing,
    /// The partition serves the replaced data again.
    Undone,
    /// Nothing was changed. After ten seconds, the same request starts another attempt.
    Failed,
    /// It has not run, and never will.
    Cancelled,
}

/// The state of a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PartitionRestore {
    /// The partition.
    pub name: PartitionId,
    /// The restore.
    pub id: String,
    /// Its stage.
    pub phase: RestorePhase,
    /// Whether this request began the exchange of data, or discarded some.
    pub changed: bool,
    /// Whether the replaced data is kept.
    pub undoable: bool,
    /// Bytes read from the archive so far, while preparing.
    pub done_bytes: u64,
    /// Their estimated total; 0 until known.
    pub total_bytes: u64,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Consequences that need attention.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response to a request about a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreReport {
    /// The state of the restore.
    #[serde(flatten)]
    pub restore: PartitionRestore,
    /// Whether the partition serves, but is still on its way to the cluster's application. If it does
    /// not get there, the warnings say why once this is false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub switching: bool,
}

impl RestorePartition {
    /// Checks the sizes of the fields.
    ///
    /// # Errors
    /// A message that names the field and its limit.
    pub fn check(&self) -> Result<(), String> {
        check_restore_id(&self.id)?;
        if self.without_timers.len() > MAX_OMITTED_TIMERS {
            return Err(format!(
                "a restore can leave out at most {MAX_OMITTED_TIMERS} timers, cron schedules and actions"
            ));
        }
        Ok(())
    }
}

/// Checks the id of a restore.
///
/// # Errors
/// A message that states the limits.
pub fn check_restore_id(id: &str) -> Result<(), String> {
    let printable = id.bytes().all(|byte| byte.is_ascii_graphic());
    if !printable || !(1..=MAX_RESTORE_ID_BYTES).contains(&id.len()) {
        return Err(format!(
            "the id of a restore must be 1 to {MAX_RESTORE_ID_BYTES} printable ASCII characters without spaces"
        ));
    }
    Ok(())
}
