//! The records that a restore or a fork leaves in a group, until what they ask for is done.

use flower_api::backup::{Store, hold::JobHold};
use serde::{Deserialize, Serialize};

use super::command::Execution;
use crate::{PatchBuilder, Space, View, ViewError, data::key::meta, jobs::decode_hold};

/// What a restored or forked group has yet to settle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pending {
    /// Its jobs are held.
    JobHold,
    /// Its first archive must be encrypted, like that of its source.
    Encryption,
    /// Its files must be copied to its own folder.
    Files,
}

impl Pending {
    /// The key of its record in [`Space::Meta`].
    pub fn key(self) -> &'static [u8] {
        match self {
            Self::JobHold => meta::JOBS_HELD,
            Self::Encryption => meta::RESTORED_ENCRYPTED,
            Self::Files => meta::RESTORING_FILES,
        }
    }

    /// Whether the group has this record.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn is_in(self, group: &dyn View) -> Result<bool, ViewError> {
        Ok(group.get(Space::Meta, self.key())?.is_some())
    }
}

/// The group's hold on its jobs.
///
/// # Errors
/// If the state cannot be read.
pub fn job_hold(group: &dyn View) -> Result<Option<JobHold>, ViewError> {
    let record = group.get(Space::Meta, meta::JOBS_HELD)?;
    Ok(record.as_deref().map(decode_hold))
}

/// Adds the record of a hold to a patch.
pub fn hold_jobs(patch: &mut PatchBuilder, hold: JobHold) {
    let json = serde_json::json!(hold).to_string();
    patch.put(Space::Meta, meta::JOBS_HELD, json.into_bytes());
}

/// The store that the group was restored from, as the restoring node was given it.
///
/// # Errors
/// If the state cannot be read.
pub fn source_store(group: &dyn View) -> Result<Option<Store>, ViewError> {
    let record = group.get(Space::Meta, meta::RESTORE_STORE)?;
    Ok(record.and_then(|json| serde_json::from_slice(&json).ok()))
}

impl Execution<'_> {
    pub(crate) fn settle(&mut self, pending: Pending) -> Result<(), ViewError> {
        if pending.is_in(self.view)? {
            self.patch.delete(Space::Meta, pending.key());
        }
        Ok(())
    }

    /// Does not bring back a hold that a request has just ended.
    pub(crate) fn keep_jobs_held(&mut self) -> Result<(), ViewError> {
        if let Some(hold @ JobHold::SourceActive { .. }) = job_hold(self.view)? {
            hold_jobs(&mut self.patch, hold.lasting());
        }
        Ok(())
    }
}
