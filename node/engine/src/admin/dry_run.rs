//! Evaluates the migrations that a bundle would run, one row at a time, and discards their writes.

use std::sync::Arc;

use bytes::Bytes;
use flower_api::{
    manifest::Manifest,
    migrations::{DryRunPage, Migration, Position, Progress, Sample},
    plain,
};
use serde_json::Value;

use crate::{
    CallError, Deadline, DeployError, Deployment, Isolate, Limits, Overlay, PatchBuilder, Space,
    Stamp, View, ViewError,
    data::{key::meta, record},
    deploy::{self, migrations, walk},
    problem,
};

/// A page ends after this many rows, or once it has used the gas or the reads of one call.
const ROWS: usize = 1_000;
/// Changed rows, and failed rows, that a page shows.
const SAMPLES: u64 = 3;

/// What a page does with the loaded bundle.
pub type Work<'a> = dyn FnMut(&mut Isolate) -> Result<(), CallError> + 'a;

/// A dry run of a bundle over one state.
pub struct DryRun<'a> {
    /// The state.
    pub view: Arc<dyn View>,
    /// The bundle.
    pub source: &'a str,
    /// Its manifest.
    pub manifest: Manifest,
    /// The limits for one row.
    pub limits: &'a Limits,
    /// The stamp of the deployment. Its revision must be later than the state's.
    pub stamp: Stamp,
}

impl DryRun<'_> {
    /// Evaluates the rows from a position on. `with_isolate` runs its second argument with the
    /// bundle loaded, and may keep it loaded for other pages and partitions.
    ///
    /// # Errors
    /// If the bundle cannot be deployed, or the state cannot be read.
    pub fn page(
        &self,
        from: Option<Position>,
        deadline: &Deadline,
        with_isolate: impl FnOnce(&Arc<Deployment>, &mut Work) -> Result<(), CallError>,
    ) -> Result<DryRunPage, CallError> {
        let pending = self.pending()?;
        let at = from.as_ref().map_or(Some(0), |from| {
            pending.iter().position(|(one, _)| one.name == from.name)
        });
        let Some((at, (migration, left))) = at.and_then(|at| Some((at, pending.get(at)?))) else {
            return Ok(DryRunPage::default());
        };
        let mut after = from
            .map(|from| from.after)
            .unwrap_or_default()
            .max(left.after.clone());
        let (view, deployment) = self.deployed()?;
        let first = record::row_key(&migration.table, &after);
        let mut rows = walk::rows(&*view, &migration.table, &first, ROWS)?;
        if let Some(until) = &left.until {
            let end = record::row_key(&migration.table, until);
            rows.end |= rows.found.last().is_some_and(|(key, _)| key[..] >= end[..]);
            rows.found.retain(|(key, _)| key[..] < end[..]);
        }
        let name = migration.name.clone();
        let mut page = DryRunPage {
            name: Some(name.clone()),
            ..DryRunPage::default()
        };
        let (mut gas, mut reads) = (0, 0);
        with_isolate(&deployment, &mut |isolate| {
            for row in &rows.found {
                let written =
                    isolate.try_migration((&name, &after), view.clone(), self.stamp, deadline);
                after = record::id_of_row_key(&row.0).unwrap_or_default().to_owned();
                note(&mut page, row, written)?;
                (gas, reads) = (gas + isolate.gas(), reads + isolate.rows_read());
                let is_spent = gas > self.limits.gas / 4 || reads > self.limits.rows_read;
                if is_spent || isolate.must_recycle() {
                    break;
                }
            }
            Ok(())
        })?;
        page.next = match rows.end && page.rows == rows.found.len() as u64 {
            true => (pending.get(at + 1)).map(|(next, _)| Position {
                name: next.name.clone(),
                after: String::new(),
            }),
            false => Some(Position { name, after }),
        };
        Ok(page)
    }

    /// The migrations that would run, each with the bounds of the rows that it has left.
    fn pending(&self) -> Result<Vec<(&Migration, Progress)>, ViewError> {
        let active = deploy::current(&*self.view)?;
        let known = active
            .as_ref()
            .map_or(&[][..], |active| &active.manifest.migrations);
        let mut pending = Vec::new();
        for migration in &self.manifest.migrations {
            let (view, name) = (&*self.view, &migration.name);
            let is_new = known.iter().all(|one| one.name != *name);
            let progress = match is_new {
                true => migrations::resumed(view, name)?,
                false => migrations::read(view, name)?,
            };
            let left = match progress {
                Some(progress) => progress.until.is_some().then_some(progress),
                None => is_new.then(Progress::default),
            };
            pending.extend(left.map(|left| (migration, left)));
        }
        Ok(pending)
    }

    /// The state with the bundle stored. Its new indexes are empty.
    fn deployed(&self) -> Result<(Arc<dyn View>, Arc<Deployment>), CallError> {
        let (manifest, revision) = (self.manifest.clone(), self.stamp.revision);
        let planned =
            match deploy::plan_deployment(&*self.view, self.source, manifest, None, revision) {
                Ok(planned) => planned,
                Err(DeployError::Storage(error)) => return Err(error.into()),
                Err(refused) => {
                    return Err(CallError::Refused(problem::invalid_args(
                        refused.to_string(),
                    )));
                }
            };
        let mut patch = PatchBuilder::from(&planned.patch);
        patch.delete(Space::Meta, meta::BUILD);
        let view = Arc::new(Overlay::new(
            self.view.clone(),
            vec![Arc::new(patch.seal())],
        ));
        let missing = || ViewError(format!("the bundle {} is missing", planned.hash));
        let mut deployment = deploy::load(&*view, &planned.hash)?.ok_or_else(missing)?;
        // Its isolate must not serve calls: a rollback gives the same bundle other declarations.
        Arc::make_mut(&mut deployment).hash += " (dry run)";
        Ok((view, deployment))
    }
}

fn note(
    page: &mut DryRunPage,
    (key, stored): &(Bytes, Bytes),
    written: Result<PatchBuilder, CallError>,
) -> Result<(), ViewError> {
    let parse = |value: &Bytes| -> Option<Value> { plain::value(record::body(value)?).ok() };
    page.rows += 1;
    let (count, after, error) = match written {
        Ok(patch) if patch.is_empty() => return Ok(()),
        Ok(patch) => {
            let after = patch.get(Space::Data, key).unwrap_or(Some(stored));
            (&mut page.changed, after.and_then(parse), None)
        }
        Err(CallError::Storage(error)) => return Err(error),
        Err(CallError::Refused(problem) | CallError::Fault(problem)) => {
            (&mut page.failed, None, Some(problem.detail))
        }
    };
    *count += 1;
    if *count <= SAMPLES {
        let id = record::id_of_row_key(key).unwrap_or_default().to_owned();
        page.samples.push(Sample {
            id,
            before: parse(stored),
            after,
            error,
        });
    }
    Ok(())
}
