//! Finds the partitions in which a deployment would leave rows unmigrated.

use std::collections::BTreeMap;

use flower_api::{manifest::Manifest, migrations::Migration, partitions::WARNING};
use serde::{Deserialize, Serialize};

use crate::{
    View, ViewError,
    deploy::{
        self,
        migrations::{declares, is_rename, read},
        walk,
    },
    jobs::Declarations,
};

/// The partitions that a warning names.
const LISTED: usize = 10;

/// The number of some partitions, and the first of their names.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct PartitionSample {
    count: usize,
    names: Vec<String>,
}

impl PartitionSample {
    fn add(&mut self, other: Self) {
        self.count += other.count;
        self.names.extend(other.names);
        self.names.truncate(LISTED);
    }

    fn describe(&self) -> String {
        let names = self.names.join("', '");
        match self.count - self.names.len() {
            0 if self.count == 1 => format!("partition '{names}'"),
            0 => format!("partitions '{names}'"),
            more => format!("partitions '{names}' and {more} more"),
        }
    }
}

/// The migrations that a deployment removes or adds, and the partitions that this affects.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct MigrationSurvey {
    removed: Vec<Migration>,
    /// Those that the active bundle of `_` lacks.
    added: Vec<String>,
    /// By removed migration, where it has not finished.
    unfinished: BTreeMap<String, PartitionSample>,
    /// By added migration, where it has run before, and other code since.
    interrupted: BTreeMap<String, PartitionSample>,
}

impl MigrationSurvey {
    /// The questions about deploying `new` to `_`; `None` if there are none.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn of_deployment(root: &dyn View, new: &Manifest) -> Result<Option<Self>, ViewError> {
        let Some(old) = deploy::current(root)? else {
            return Ok(None);
        };
        let mut survey = Self {
            removed: old.manifest.migrations.clone(),
            ..Self::default()
        };
        survey
            .removed
            .retain(|one| !is_rename(&one.name) && !declares(new, &one.name));
        for Migration { name, .. } in &new.migrations {
            if !is_rename(name) && !declares(&old.manifest, name) {
                survey.added.push(name.clone());
            }
        }
        Ok((!survey.removed.is_empty() || !survey.added.is_empty()).then_some(survey))
    }

    /// Adds the partition in `view`.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn examine(&mut self, view: &dyn View, cache: &mut Declarations) -> Result<(), ViewError> {
        let active = cache.get(view)?;
        let is_declared = |name: &str| active.is_some_and(|app| declares(&app.manifest, name));
        let note = |found: &mut BTreeMap<String, PartitionSample>, name: &str| {
            let names = vec![view.partition().to_string()];
            let sample = found.entry(name.to_owned()).or_default();
            sample.add(PartitionSample { count: 1, names });
        };
        for Migration { name, table } in &self.removed {
            let is_unfinished = match read(view, name)? {
                Some(progress) => progress.until.is_some(),
                None => !is_declared(name) && !walk::rows(view, table, &[], 1)?.found.is_empty(),
            };
            if is_unfinished {
                note(&mut self.unfinished, name);
            }
        }
        for name in &self.added {
            if !is_declared(name) && read(view, name)?.is_some() {
                note(&mut self.interrupted, name);
            }
        }
        Ok(())
    }

    /// Adds the findings of another group.
    pub fn merge(&mut self, other: Self) {
        for (name, sample) in other.unfinished {
            self.unfinished.entry(name).or_default().add(sample);
        }
        for (name, sample) in other.interrupted {
            self.interrupted.entry(name).or_default().add(sample);
        }
    }

    /// The warnings for the deployment, given the groups that did not take part.
    pub fn warnings(&self, silent: &[String]) -> Vec<String> {
        let mut lines = Vec::new();
        for (name, partitions) in &self.unfinished {
            lines.push(format!(
                "{WARNING}migration {name} has not finished in {}; the remaining rows stay as they \
                 are, unless you declare it again",
                partitions.describe()
            ));
        }
        for Migration { name, .. } in self.removed.iter().filter(|_| !silent.is_empty()) {
            lines.push(format!(
                "{WARNING}migration {name} may not have finished in the partitions of group {}, \
                 which did not report on it; declare it again to make sure",
                silent.join(", ")
            ));
        }
        for (name, partitions) in &self.interrupted {
            lines.push(format!(
                "{WARNING}migration {name} has run before in {}; rows written there since need a \
                 migration with a new name",
                partitions.describe()
            ));
        }
        lines
    }
}
