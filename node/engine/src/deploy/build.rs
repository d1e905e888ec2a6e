//! A build: what a deployment has made over the rows that exist so far, and what is left. A
//! record like any other, so that it survives whoever leads. Formats only; no decisions.

use std::collections::VecDeque;

use bytes::Bytes;
use flower_api::{
    Revision,
    manifest::{FieldType, Index},
    staging::StageState,
};
use serde::{Deserialize, Serialize};

use super::{Deployment, record::damaged, walk::Stretch};
use crate::{
    data::{
        index::StoredIndex,
        key::{Space, meta},
        record::Row,
        types::{self, Errors},
        view::View,
    },
    derived::Generation,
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
}

impl NewIndex {
    pub fn stored(&self) -> StoredIndex<'_> {
        StoredIndex {
            table: &self.table,
            physical: &self.physical,
            declared: &self.declared,
            fields: &self.defaults,
        }
    }
}

/// Characters of what is wrong with a row that are told.
const MISFIT_CHARS: usize = 1_000;

/// A table whose rows may not fit what the deployment declares.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Fitting {
    pub table: String,
    /// What every row must have, by the new declaration.
    pub fields: Vec<(String, FieldType)>,
    /// What the deployment changes about them, for people.
    pub what: String,
}

impl Fitting {
    /// Why the deployment cannot be made over this row; absent when the row fits.
    pub(crate) fn misfit(&self, id: &str, row: &Row) -> Option<String> {
        let mut errors = Errors::default();
        types::check_fields(&self.fields, row, "", &mut errors);
        if errors.0.is_empty() {
            return None;
        }
        let (table, what) = (crate::jobs::schema::label(&self.table), &self.what);
        let errors: String = errors.text().chars().take(MISFIT_CHARS).collect();
        Some(format!(
            "{table} has rows that do not match the new schema: the deployment {what}; \
             row {id}: {errors}. First deploy a version that accepts both old and new rows (an \
             optional field or a wider type), update or delete the old rows, then deploy this \
             version again"
        ))
    }
}

/// What is walked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Step {
    /// The rows of a table, for its new indexes, and for whether they fit.
    Indexes { table: String },
    /// The rows of a table, for the derived values that are stored for each of them.
    Each { table: String },
    /// The cells of an `always` derived value of the application that runs.
    Always { name: String },
}

/// See the module's comment.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Build {
    /// Of the bundle that is to become active.
    pub hash: String,
    /// Revision that began it.
    pub since: Revision,
    /// Who manages the application once it is active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_by: Option<String>,
    /// What the deployment changes, a line each, for people.
    pub changes: Vec<String>,
    /// Rows and cells walked.
    pub done: u64,
    /// How many there are to walk, estimated when it began.
    pub total: u64,
    /// Present if it waits for an explicit activation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<StageState>,
    /// The new cells.
    pub(crate) generation: Generation,
    /// Kept up to date by the mutations of the application that runs.
    pub(crate) indexes: Vec<NewIndex>,
    /// What rows that are there or are written meanwhile must fit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) fitting: Vec<Fitting>,
    /// What is left, in order.
    pub(crate) steps: VecDeque<Step>,
    /// The last key of the first step that is done, hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) after: Option<String>,
    /// Cells are built: mutations note what they write, so that a later page follows.
    #[serde(default)]
    pub(crate) logging: bool,
    /// Tables that must still be empty when it becomes active, and what needs that. Also those of
    /// `fitting`, for nodes that do not know it: where it names them, rows that fit are no matter.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) empty: Vec<(String, String)>,
    /// Why it cannot succeed any more, when a mutation found out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failed: Option<String>,
}

impl Build {
    /// One that walks nothing, of the application that runs: an import says which cells it makes.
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
            indexes: Vec::new(),
            fitting: Vec::new(),
            steps: VecDeque::new(),
            after: None,
            logging: false,
            empty: Vec::new(),
            failed: None,
        }
    }

    /// Whether everything has been walked.
    pub(crate) fn is_walked(&self) -> bool {
        self.steps.is_empty()
    }

    /// The key after which the first step goes on; empty at its beginning.
    pub(crate) fn after(&self) -> Vec<u8> {
        let hex = self.after.as_deref().unwrap_or_default();
        hex::decode(hex).unwrap_or_default()
    }

    /// The first step has walked a stretch. Answers how many of it were wanted.
    pub(crate) fn walked(&mut self, stretch: &Stretch) -> u64 {
        let more = stretch.found.len() as u64;
        if let Some(last) = &stretch.last {
            self.after = Some(hex::encode(last));
            self.done += more;
        }
        if stretch.end {
            self.steps.pop_front();
            self.after = None;
        }
        more
    }

    pub(crate) fn encode(&self) -> Bytes {
        // These types always have a JSON form.
        serde_json::to_vec(self).unwrap_or_default().into()
    }
}

/// A build that failed: shown until another deployment is made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailedBuild {
    /// Of the bundle.
    pub hash: String,
    /// Revision that had begun the build.
    pub since: Revision,
    /// Revision at which it failed.
    pub revision: Revision,
    /// Why, for people.
    pub why: String,
}

/// The build that is under way.
///
/// # Errors
/// When the state cannot be read.
pub fn pending(view: &dyn View) -> Result<Option<Build>, ViewError> {
    read(view, meta::BUILD, "the backfill record")
}

/// The last build, when it failed.
///
/// # Errors
/// When the state cannot be read.
pub fn failed(view: &dyn View) -> Result<Option<FailedBuild>, ViewError> {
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
