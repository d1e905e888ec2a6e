//! The progress and the dry runs of a partition's migrations.

use flower_api::{
    Revision,
    migrations::{DryRun, DryRunPage, Gaps, NOT_STARTED, Status},
    wire::{Problem, ReadClass},
};
use flower_engine::{CallError, Deadline, Stamp, admin::dry_run, partition::catch_up};
use flower_runtime::env::Mono;
use flower_store::sabotage::{Fix, is_reverted};

use super::Tenant;
use crate::{
    read::cache::evaluation::read_stamp,
    workers::{Isolates, problems::unreadable},
    write::prepare::bad_bundle,
};

impl Tenant<'_> {
    /// The progress of each migration.
    pub async fn migrations(&self, deadline: Mono) -> Result<Vec<Status>, Box<Problem>> {
        let reader = &self.group.reader;
        let group = reader
            .view_of(&self.partition, ReadClass::Fresh, deadline)
            .await?;
        let statuses = catch_up::statuses(&*group, &self.partition);
        let mut statuses = self.group.stored(statuses)?;
        if is_reverted(Fix::SkippedTenantUnfinished) {
            statuses.retain(|status| status.progress.until.as_deref() != Some(NOT_STARTED));
        }
        Ok(statuses)
    }

    /// The migrations that the partition has missed and cannot run.
    pub async fn migration_gaps(&self, deadline: Mono) -> Result<Gaps, Box<Problem>> {
        let reader = &self.group.reader;
        let group = reader
            .view_of(&self.partition, ReadClass::Fresh, deadline)
            .await?;
        let missing = catch_up::missing_migrations(&*group, &self.partition);
        let unordered = catch_up::unordered_migrations(&*group, &self.partition.within(&*group));
        Ok(Gaps {
            missing: self.group.stored(missing)?,
            unordered: self.group.stored(unordered)?,
        })
    }

    /// Runs a bundle's migrations on a page of rows, and writes nothing.
    pub async fn dry_run(&self, call: DryRun, deadline: Mono) -> Result<DryRunPage, Box<Problem>> {
        let (view, revision) = self.view(ReadClass::Fresh, deadline).await?;
        let (env, limits) = (&self.group.env, *self.group.workers.limits());
        let stamp = Stamp {
            revision: Revision(revision.0 + 1),
            ..read_stamp(env, "dry run", revision)
        };
        let work = move |isolates: &mut Isolates, deadline: &Deadline| {
            let manifest = isolates.inspect(&call.source, deadline);
            let manifest =
                manifest.map_err(|why| CallError::Refused(bad_bundle(&why.problems.join("; "))))?;
            let run = dry_run::DryRun {
                view,
                source: &call.source,
                manifest,
                limits: &limits,
                stamp,
            };
            run.page(call.from, deadline, |deployment, work| {
                isolates.with_next(deployment, deadline, work)
            })
        };
        let page = self
            .group
            .workers
            .explain("dry run", deadline, work)
            .await?;
        page.map_err(|error| match error {
            CallError::Storage(error) => unreadable(&env.tasks, &error),
            CallError::Refused(problem) | CallError::Fault(problem) => Box::new(problem),
        })
    }
}
