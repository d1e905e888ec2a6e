//! The stored state of a backfill: its progress and remaining steps. It is a replicated record, so
//! it survives leader changes.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

use bytes::Bytes;
use flower_api::{
    Revision,
    manifest::{FieldType, Index},
    staging::StageState,
};
use serde::{Deserialize, Serialize};

use super::{Deployment, record::damaged, walk::ScanChunk};
use crate::{
    data::{
        cell::Generation,
        index::StoredIndex,
        key::{Space, meta},
        record::{self, Row},
        types::{self, Errors},
        view::View,
    },
    error::ViewError,
};

/// An index that the deployment adds to a table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct NewIndex {
    pub table: String,
    /// Its stored name.
    pub physical: String,
    #[serde(flatten)]
    pub declared: Index,
    /// The fields that it uses and that have defaults.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub defaults: Vec<(String, FieldType)>,
    /// The former names of the table's fields.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub renamed: BTreeMap<String, String>,
}

impl NewIndex {
    pub fn stored(&self) -> StoredIndex<'_> {
        StoredIndex {
            table: &self.table,
            physical: &self.physical,
            declared: &self.declared,
            fields: &self.defaults,
            renamed: &self.renamed,
        }
    }
}

/// The maximum length of the reported reason that a row is invalid.
const MISFIT_CHARS: usize = 1_000;

/// A table whose rows must be validated against the new schema.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TableCheck {
    pub table: String,
    /// The fields of the new declaration.
    pub fields: Vec<(String, FieldType)>,
    /// A human-readable description of the change.
    pub what: String,
    /// The former names of the table's fields.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub renamed: BTreeMap<String, String>,
}

impl TableCheck {
    /// Why this row prevents the deployment; `None` if it is valid.
    pub(crate) fn row_error(&self, id: &str, row: &Row) -> Option<String> {
        let mut errors = Errors::default();
        let mut row = Cow::Borrowed(row);
        if !self.renamed.is_empty() {
            record::rename(&self.renamed, row.to_mut());
        }
        if crate::data::jobs::has_steps(&self.table, &row) {
            row.to_mut().remove(crate::data::jobs::STEPS);
        }
        types::check_fields(&self.fields, &row, "", &mut errors);
        if errors.0.is_empty() {
            return None;
        }
        let (table, what) = (crate::data::jobs::label(&self.table), &self.what);
        let errors: String = errors.text().chars().take(MISFIT_CHARS).collect();
        Some(format!(
            "{table} has rows that do not match the new schema: the deployment {what}; \
             row {id}: {errors}. First deploy a version that accepts both old and new rows (an \
             optional field or a wider type), update or delete the old rows, then deploy this \
             version again"
        ))
    }
}

/// One scan of a backfill.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum BackfillStep {
    /// Scan a table's rows to validate them and add them to its new indexes.
    Indexes { table: String },
    /// Scan a table's rows to evaluate the derived values stored for each row.
    Each { table: String },
    /// Scan the active deployment's cells of an `always` derived value.
    Always { name: String },
}

/// A backfill in progress.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Backfill {
    /// The hash of the new bundle.
    pub hash: String,
    /// The revision at which it began.
    pub since: Revision,
    /// The application's manager after activation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_by: Option<String>,
    /// Human-readable descriptions of the changes, one per line.
    pub changes: Vec<String>,
    /// The number of rows and cells scanned.
    pub done: u64,
    /// The initial estimate of the number to scan.
    pub total: u64,
    /// Present if it waits for an explicit activation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<StageState>,
    /// The generation of the new cells.
    pub(crate) generation: Generation,
    /// The derived values whose cells both deployments share.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) kept: BTreeSet<String>,
    /// The new indexes. Concurrent mutations maintain them too.
    pub(crate) indexes: Vec<NewIndex>,
    /// The schemas that existing and concurrently written rows must match.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) fitting: Vec<TableCheck>,
    /// The remaining steps, in order.
    pub(crate) steps: VecDeque<BackfillStep>,
    /// The last key that the current step has processed, in hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) after: Option<String>,
    /// Whether cells are being built, so that mutations must log their writes for a later batch.
    #[serde(default)]
    pub(crate) logging: bool,
    /// Tables that must still be empty at activation, with the reason. For older nodes that ignore
    /// `fitting`, this also lists its tables; newer nodes allow valid rows in those.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) empty: Vec<(String, String)>,
    /// The reason, if a mutation has made the backfill fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failed: Option<String>,
}

impl Backfill {
    /// A backfill of the active deployment without steps. Imports use it and supply the roots.
    pub(crate) fn of_running(deployment: &Deployment) -> Self {
        Self {
            hash: deployment.hash.clone(),
            since: deployment.revision,
            managed_by: None,
            changes: Vec::new(),
            done: 0,
            total: 0,
            stage: None,
            generation: deployment.generation,
            kept: BTreeSet::new(),
            indexes: Vec::new(),
            fitting: Vec::new(),
            steps: VecDeque::new(),
            after: None,
            logging: false,
            empty: Vec::new(),
            failed: None,
        }
    }

    /// Whether all steps are complete.
    pub(crate) fn is_walked(&self) -> bool {
        self.steps.is_empty()
    }

    /// The key after which the current step resumes; empty at its start.
    pub(crate) fn after(&self) -> Vec<u8> {
        let hex = self.after.as_deref().unwrap_or_default();
        hex::decode(hex).unwrap_or_default()
    }

    /// Advances the current step past a scanned chunk, and returns the number of matching records.
    pub(crate) fn walked(&mut self, chunk: &ScanChunk) -> u64 {
        let more = chunk.found.len() as u64;
        if let Some(last) = &chunk.last {
            self.after = Some(hex::encode(last));
            self.done += more;
        }
        if chunk.end {
            self.steps.pop_front();
            self.after = None;
        }
        more
    }

    pub(crate) fn encode(&self) -> Bytes {
        // Serializing these types cannot fail.
        serde_json::to_vec(self).unwrap_or_default().into()
    }
}

/// A failed backfill. It is reported until the next deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailedBackfill {
    /// The bundle's hash.
    pub hash: String,
    /// The revision at which it began.
    pub since: Revision,
    /// Revision at which it failed.
    pub revision: Revision,
    /// A human-readable reason.
    pub why: String,
}

/// The backfill in progress, if any.
///
/// # Errors
/// When the state cannot be read.
pub fn pending(view: &dyn View) -> Result<Option<Backfill>, ViewError> {
    read(view, meta::BUILD, "the backfill record")
}

/// The last backfill, if it failed.
///
/// # Errors
/// When the state cannot be read.
pub fn failed(view: &dyn View) -> Result<Option<FailedBackfill>, ViewError> {
    read(view, meta::BUILD_FAILED, "the record of a failed backfill")
}

fn read<T: for<'a> Deserialize<'a>>(
    view: &dyn View,
    key: &[u8],
    what: &str,
) -> Result<Option<T>, ViewError> {
    let Some(value) = view.get(Space::Meta, key)? else {
        return Ok(None);
    };
    let found = serde_json::from_slice(&value).map_err(|e| damaged(what, e))?;
    Ok(Some(found))
}
