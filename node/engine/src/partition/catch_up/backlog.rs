//! The cluster's migrations that a partition has yet to run.

use flower_api::{
    manifest::Manifest,
    migrations::{Migration, Status},
};

use crate::{
    Deployment, View, ViewError,
    data::jobs::is_hidden,
    deploy::{
        MigrationHistory,
        migrations::{self, PastDeployment, Rename, declares, is_rename},
        walk,
    },
    jobs::migration,
};

pub(super) struct Backlog<'a> {
    history: &'a MigrationHistory,
    /// The unfinished migrations of the active bundle.
    pub running: Vec<Status>,
    /// Those that it has never started and that have rows to migrate, oldest first.
    unstarted: Vec<&'a Migration>,
}

impl<'a> Backlog<'a> {
    pub fn of(
        view: &dyn View,
        active: &Deployment,
        history: &'a MigrationHistory,
    ) -> Result<Self, ViewError> {
        let manifest = &active.manifest;
        let mut running = migration::statuses(view, active)?;
        running.retain(|one| one.progress.until.is_some());
        let mut unstarted = Vec::<&Migration>::new();
        for (migration, _) in history.migrations() {
            let Migration { name, table } = migration;
            if declares(manifest, name)
                || migrations::read(view, name)?.is_some()
                || Rename::of(name).is_some_and(|rename| !rename.applies_to(manifest))
            {
                continue;
            }
            // An earlier migration may fill a table that is empty now.
            let earlier = running.iter().map(|one| &one.migration);
            let mut earlier = earlier.chain(unstarted.iter().copied());
            if earlier.any(|one| history.precedes(&one.name, name))
                || has_rows(view, manifest, table)?
            {
                unstarted.push(migration);
            }
        }
        Ok(Self {
            history,
            running,
            unstarted,
        })
    }

    pub fn is_empty(&self) -> bool {
        self.running.is_empty() && self.unstarted.is_empty()
    }

    /// The unstarted migrations whose result `target` expects, but which it does not declare.
    pub fn missing(&self, target: &Manifest) -> Vec<&'a Migration> {
        let is_missing = |one: &&Migration| {
            let rename = Rename::of(&one.name);
            !declares(target, &one.name) && rename.is_none_or(|rename| rename.is_assumed_by(target))
        };
        self.unstarted.iter().copied().filter(is_missing).collect()
    }

    /// The unstarted migrations that `target` declares.
    pub fn declared_by(&self, target: &Manifest) -> impl Iterator<Item = &'a Migration> {
        let unstarted = self.unstarted.iter().copied();
        unstarted.filter(|one| declares(target, &one.name))
    }

    /// The migrations that are running or may start on the way to `target`, oldest first.
    pub fn pending(&self, target: &Manifest) -> Vec<(&'a Migration, &'a PastDeployment)> {
        let is_pending = |Migration { name, .. }: &Migration| {
            let may_start = declares(target, name) || is_rename(name);
            self.running.iter().any(|one| one.migration.name == *name)
                || may_start && self.unstarted.iter().any(|one| one.name == *name)
        };
        let all = self.history.migrations();
        all.filter(|(one, _)| is_pending(one)).collect()
    }

    /// Describes the running migration that has failed, if any.
    pub fn failure(&self) -> Option<String> {
        self.running.iter().find_map(|one| {
            let error = one.progress.error.as_ref()?.lines().next()?;
            Some(format!(
                "migration '{}' has failed: {error}",
                one.migration.name
            ))
        })
    }
}

/// Whether a table has rows or, if its name is unknown, any table has.
fn has_rows(view: &dyn View, manifest: &Manifest, table: &str) -> Result<bool, ViewError> {
    let is_meant = |name: &&String| *name == table || table.is_empty() && !is_hidden(name);
    for name in manifest.tables.keys().filter(is_meant) {
        if !walk::rows(view, name, &[], 1)?.found.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
