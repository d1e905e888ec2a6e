//! The results of a scheduled action's steps. They are part of its job's row, so they are moved,
//! exported, restored and deleted with it.

use std::collections::BTreeMap;

use flower_api::{
    actions::{MAX_STEPS_BYTES, MUTATIONS_STEP},
    errors,
    features::FeatureLevel,
    jobs::Job,
};
use serde::Deserialize;
use serde_json::json;

use super::Store;
use crate::{
    CallError, View, ViewError,
    data::{jobs::STEPS, view::feature_level},
    txn::transaction::{Result, damaged},
};

/// The JSON text of each step's result, by the step's name.
type Steps = BTreeMap<String, String>;

/// Whether the group may store steps.
///
/// # Errors
/// If the state cannot be read.
pub fn supports_steps(view: &dyn View) -> std::result::Result<bool, ViewError> {
    Ok(feature_level(view)? >= FeatureLevel::BASELINE)
}

impl Store<'_> {
    pub(super) fn steps(&mut self, job: &Job) -> Result<Steps> {
        #[derive(Deserialize)]
        struct Row {
            #[serde(default)]
            steps: Steps,
        }
        let row = self.tx.get(&self.table, &job.id)?;
        let row = row.and_then(|row| serde_json::from_str::<Row>(&row).ok());
        Ok(row.ok_or_else(|| damaged(&self.table, &job.id))?.steps)
    }

    pub(super) fn save_step(&mut self, job: &Job, name: &str, result: &str) -> Result<()> {
        if !supports_steps(&*self.tx.view)? {
            let detail = format!("{} is not enabled in this group", FeatureLevel::BASELINE);
            let problem = errors::STEP_NEEDS_UPGRADE.problem(detail);
            return Err(CallError::Refused(problem).into());
        }
        let mut steps = self.steps(job)?;
        steps.insert(name.to_owned(), result.to_owned());
        let bytes: usize = steps
            .iter()
            .filter(|(name, _)| *name != MUTATIONS_STEP)
            .map(|(name, json)| name.len() + json.len())
            .sum();
        if bytes > MAX_STEPS_BYTES {
            let detail = format!(
                "the steps of the job would have {bytes} bytes; the limit is {MAX_STEPS_BYTES}"
            );
            let problem = errors::INVALID_STEP.problem(detail);
            return Err(CallError::Refused(problem).into());
        }
        let changes = json!({ STEPS: steps }).to_string();
        self.write(&changes, |tx, table, row| {
            tx.patch(table, &job.id, row, &[])
        })
    }
}
