//! Takes a restored or imported partition from the bundle in its data to the cluster's.
//!
//! The partition switches directly if it can. If its rows fit the cluster's schema only after a
//! migration, it first runs that on a bundle from the [`MigrationHistory`]. It does not switch at all
//! if the application has dropped a migration that its rows need. The decision is made again whenever
//! a bundle becomes active, a migration ends or fails, or the cluster's bundle is rolled out.

mod backlog;

use std::sync::Arc;

use flower_api::{
    Revision,
    migrations::{Gaps, Migration, NOT_STARTED, Progress, Status},
};

use super::{canary, catalog, catalog::List, rollout::record_failure};
use crate::{
    DeployError, Deployment, Patch, PatchBuilder, PlannedDeployment, Space, View, ViewError,
    data::{key::meta, partition::Partition},
    deploy::{
        self, Backfill, MigrationHistory, layout,
        migrations::{self, declares, is_rename},
    },
    jobs::migration,
};
use backlog::Backlog;

/// The next step of a partition that does not run the cluster's bundle.
enum Decision {
    Deploy(PlannedDeployment),
    /// Let its migrations finish on the active bundle.
    Wait,
    Refuse(String),
}

/// A partition on its way from `active` to `target`.
pub(super) struct CatchUp<'a> {
    pub group: &'a dyn View,
    pub view: &'a dyn View,
    pub active: &'a Deployment,
    pub target: &'a Deployment,
    pub revision: Revision,
}

impl CatchUp<'_> {
    /// The writes of the next step.
    pub fn advance(&self) -> Result<PatchBuilder, ViewError> {
        let mut patch = PatchBuilder::new();
        patch.delete(Space::Meta, meta::BUILD_FAILED);
        let mut hashes = self.active.hash.clone();
        match self.decide()? {
            Decision::Deploy(planned) => {
                patch.add(PatchBuilder::from(&planned.patch));
                if planned.hash != self.target.hash {
                    hashes += &planned.hash;
                } else if !planned.building {
                    patch.delete(Space::Meta, meta::CATCHING_UP);
                    return Ok(patch);
                }
            }
            decision => {
                // This cancels any backfill that came with the data.
                if let Decision::Deploy(planned) = self.plan(self.active)? {
                    patch.add(PatchBuilder::from(&planned.patch));
                }
                if let Decision::Refuse(why) = decision {
                    record_failure(&mut patch, &self.target.hash, self.revision, why);
                }
            }
        }
        patch.put(Space::Meta, meta::CATCHING_UP, hashes);
        Ok(patch)
    }

    fn decide(&self) -> Result<Decision, ViewError> {
        let history = MigrationHistory::of_group(self.group)?;
        let backlog = Backlog::of(self.view, self.active, &history)?;
        let missing = backlog.missing(&self.target.manifest);
        // A rename loses nothing, so it may run although the application has dropped it.
        if missing.iter().any(|one| !is_rename(&one.name)) {
            let names = Vec::from_iter(missing.iter().map(|one| &one.name));
            return Ok(Decision::Refuse(Gaps::explain_missing(&names)));
        }
        let is_dropped = |one: &&Status| !declares(&self.target.manifest, &one.migration.name);
        let dropped = backlog.running.iter().filter(is_dropped);
        let dropped = dropped.map(|one| &one.migration).chain(missing);
        let dropped = Vec::from_iter(dropped.map(|one| &*one.name));
        let direct = match dropped.is_empty() {
            true => self.plan(self.target)?,
            false => Decision::Refuse(Gaps::explain_missing(&dropped)),
        };
        if matches!(&direct, Decision::Deploy(planned) if !self.validates_rows(planned)?) {
            return Ok(direct);
        }
        let failure = backlog.failure();
        if !backlog.running.is_empty() && failure.is_none() {
            return Ok(Decision::Wait);
        }
        if let Some(bundle) = self.intermediate(&backlog)? {
            return Ok(match self.plan(&bundle)? {
                Decision::Refuse(why) => Decision::Refuse(format!(
                    "it must run its migrations on the earlier application {:.12}, but {why}",
                    bundle.hash
                )),
                decision => decision,
            });
        }
        let mut unstarted = backlog.declared_by(&self.target.manifest);
        Ok(match (direct, failure, unstarted.next()) {
            (Decision::Refuse(why), Some(failure), _) => {
                Decision::Refuse(format!("{failure}; {why}"))
            }
            (Decision::Refuse(why), None, Some(first)) => Decision::Refuse(format!(
                "migration '{}' has not run on its data, and no application with an earlier schema \
                 is kept for it; {why}",
                first.name
            )),
            (decision, ..) => decision,
        })
    }

    fn plan(&self, bundle: &Deployment) -> Result<Decision, ViewError> {
        let manifest = bundle.manifest.clone();
        match deploy::plan_deployment(self.view, &bundle.source, manifest, None, self.revision) {
            Ok(planned) => Ok(Decision::Deploy(planned)),
            Err(DeployError::Refused(why)) => Ok(Decision::Refuse(why.join("; "))),
            Err(DeployError::Storage(error)) => Err(error),
        }
    }

    /// Whether a deployment has a backfill that may yet find a row that does not fit.
    fn validates_rows(&self, planned: &PlannedDeployment) -> Result<bool, ViewError> {
        let backfill = match planned.patch.get(Space::Meta, meta::BUILD) {
            Some(json) => json.and_then(|json| serde_json::from_slice::<Backfill>(json).ok()),
            None => deploy::pending(self.view)?,
        };
        Ok(backfill.is_some_and(|backfill| {
            !backfill.fitting.is_empty()
                || backfill.indexes.iter().any(|index| index.declared.unique)
        }))
    }

    /// The kept bundle for the first pending migration that has one, unless it is active.
    fn intermediate(&self, backlog: &Backlog) -> Result<Option<Deployment>, ViewError> {
        for (migration, past) in backlog.pending(&self.target.manifest) {
            if let Some(bundle) = past.bundle(self.group)?
                && declares(&bundle.manifest, &migration.name)
            {
                return Ok((bundle.hash != self.active.hash).then_some(bundle));
            }
        }
        Ok(None)
    }
}

/// Starts or continues a partition's catch-up after a patch over its view, by adding to the `extra`
/// writes of the group. It is called for each of the patch's metadata keys.
pub(super) fn follow_write(
    group: &dyn View,
    partition: &Partition,
    patch: &Patch,
    key: &[u8],
    extra: &mut PatchBuilder,
) -> Result<(), ViewError> {
    let Some(Some(value)) = patch.get(Space::Meta, key) else {
        return Ok(());
    };
    let view = partition.within(group);
    if key == meta::IMPORTED {
        let target = catalog::config(group)?.and_then(|config| config.bundle);
        if let Some(((hash, ..), target)) = deploy::active(&view)?.zip(target)
            && hash != target
            && canary::of(group, partition)?.is_none()
        {
            extra.put(
                Space::Meta,
                partition.prefixed(Space::Meta, meta::CATCHING_UP),
                hash,
            );
        }
        return Ok(());
    }
    let is_event = key == meta::ACTIVE
        || key.starts_with(meta::MIGRATION) && {
            let progress = migrations::decode(value)?;
            progress.until.is_none() || progress.error.is_some()
        };
    let is_marked = || match patch.get(Space::Meta, meta::CATCHING_UP) {
        Some(written) => Ok(written.is_some()),
        None => view
            .get(Space::Meta, meta::CATCHING_UP)
            .map(|mark| mark.is_some()),
    };
    if is_event && is_marked()? {
        List::Outdated.set(extra, partition, true);
    }
    Ok(())
}

/// Whether a partition is catching up and has migrations left, so that its rows say nothing about the
/// schemas that it will accept.
///
/// # Errors
/// If the state cannot be read.
pub fn has_backlog(group: &dyn View, partition: &Partition) -> Result<bool, ViewError> {
    let view = partition.within(group);
    if !deploy::is_catching_up(&view)? {
        return Ok(false);
    }
    let history = MigrationHistory::of_group(group)?;
    Ok(match deploy::current(&view)? {
        Some(active) => !Backlog::of(&view, &active, &history)?.is_empty(),
        None => false,
    })
}

/// The cluster's past migrations that a partition's data needs, although it runs the cluster's bundle,
/// which does not declare them.
///
/// # Errors
/// If the state cannot be read.
pub fn missing_migrations(
    group: &dyn View,
    partition: &Partition,
) -> Result<Vec<String>, ViewError> {
    let view = partition.within(group);
    let history = MigrationHistory::of_group(group)?;
    let Some(active) = deploy::current(&view)?.filter(|one| history.ends_with(&one.hash)) else {
        return Ok(Vec::new());
    };
    let missing = Backlog::of(&view, &active, &history)?.missing(&active.manifest);
    Ok(missing.into_iter().map(|one| one.name.clone()).collect())
}

/// The migrations that the data in `view` has yet to run, if there are several whose original order is
/// not known.
///
/// # Errors
/// If the state cannot be read.
pub fn unordered_migrations(group: &dyn View, view: &dyn View) -> Result<Vec<String>, ViewError> {
    let bundles = deploy::current(view)?.zip(cluster_bundle(group)?);
    let Some((active, target)) = bundles.filter(|(active, target)| active.hash != target.hash)
    else {
        return Ok(Vec::new());
    };
    let history = MigrationHistory::of_group(group)?;
    let backlog = Backlog::of(view, &active, &history)?;
    let mut names = Vec::new();
    for (Migration { name, .. }, past) in history.migrations().filter(|_| !backlog.is_empty()) {
        // Even one whose table is empty counts, because another may fill that.
        let is_finished = match migrations::read(view, name)? {
            Some(progress) => progress.until.is_none(),
            None => declares(&active.manifest, name),
        };
        if past.inferred && !is_finished && !is_rename(name) && declares(&target.manifest, name) {
            names.push(name.clone());
        }
    }
    Ok(if names.len() > 1 { names } else { Vec::new() })
}

pub(crate) fn cluster_bundle(group: &dyn View) -> Result<Option<Arc<Deployment>>, ViewError> {
    let hash = catalog::config(group)?.and_then(|config| config.bundle);
    hash.map(|hash| layout::load_shared(group, &hash).map(Arc::new))
        .transpose()
}

/// The migrations of a partition's bundle, and then those that it has yet to start because it does
/// not run the cluster's. The latter have an error if it will not switch by itself.
///
/// # Errors
/// If the state cannot be read.
pub fn statuses(group: &dyn View, partition: &Partition) -> Result<Vec<Status>, ViewError> {
    let view = partition.within(group);
    let Some(active) = deploy::current(&view)? else {
        return Ok(Vec::new());
    };
    let mut statuses = migration::statuses(&view, &active)?;
    let config = catalog::config(group)?.unwrap_or_default();
    if partition.is_root() || config.bundle.as_ref() == Some(&active.hash) {
        return Ok(statuses);
    }
    let Some(target) = cluster_bundle(group)? else {
        return Ok(statuses);
    };
    let mut expected = Vec::from_iter(&target.manifest.migrations);
    let history = MigrationHistory::of_group(group)?;
    if deploy::is_catching_up(&view)? {
        expected.extend(Backlog::of(&view, &active, &history)?.missing(&target.manifest));
    }
    let obstacle = match deploy::failed(&view)? {
        Some(failed) => Some(format!(
            "it has rejected the cluster's application: {}",
            failed.why
        )),
        None => canary::of(group, partition)?
            .filter(|hash| *hash == active.hash)
            .map(|_| "it runs a canary's application, which lacks this migration".to_owned()),
    };
    for migration in expected
        .into_iter()
        .filter(|one| !declares(&active.manifest, &one.name))
    {
        let mut progress =
            migrations::resumed(&view, &migration.name)?.unwrap_or_else(|| Progress {
                until: Some(NOT_STARTED.to_owned()),
                ..Progress::default()
            });
        if migrations::Rename::of(&migration.name)
            .is_some_and(|one| !one.applies_to(&active.manifest))
        {
            progress.until = None;
        }
        progress.error = obstacle.clone().filter(|_| progress.until.is_some());
        statuses.push(Status {
            migration: migration.clone(),
            progress,
        });
    }
    Ok(statuses)
}
