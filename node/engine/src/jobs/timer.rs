//! Finds due timers and cron runs, and records the outcome of running them.

use std::ops::Bound;

use flower_api::jobs::{Changed, Job, Kind, RunsIn};

use super::{Store, cron, schema::BY_DUE};
use crate::{
    Deployment, Direction, Space, View, ViewError,
    data::{
        codec,
        jobs::{MEMBER_COPY, cron_key, table_name},
        record,
    },
    txn::transaction::Result,
};

/// Identifies one attempt to run a job. It no longer matches once the job has been run,
/// replaced or postponed, so submitting it twice is harmless.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Due {
    /// The due time; 0 for a cron schedule whose next run has yet to be computed.
    pub at: u64,
    /// The job's id.
    pub id: String,
    /// The declared name.
    pub name: String,
}

/// Visits the pending jobs of a declaration in due order, until `visit` returns false.
///
/// # Errors
/// If the state cannot be read.
pub fn upcoming(
    view: &dyn View,
    deployment: &Deployment,
    name: &str,
    mut visit: impl FnMut(Due) -> bool,
) -> std::result::Result<(), ViewError> {
    let Some(declaration) = deployment.manifest.jobs.get(name) else {
        return Ok(());
    };
    let due = |at, id: &str| Due {
        at,
        id: id.to_owned(),
        name: name.to_owned(),
    };
    if declaration.kind == Kind::Cron {
        let is_named = view.is_named_partition();
        if (declaration.runs_in).is_some_and(|runs_in| is_named != (runs_in == RunsIn::Named)) {
            return Ok(());
        }
        let run = cron::decode(view.get(Space::Meta, &cron_key(name))?)?;
        if let Some(at) = run.map_or(Some(0), |run| run.due_at) {
            visit(due(at, ""));
        }
        return Ok(());
    }
    let table = table_name(declaration.kind, name);
    let prefix = record::index_prefix(&table, deployment.stored_index(&table, BY_DUE));
    let [from, to] = [0.0, f64::INFINITY].map(|time| {
        let mut key = prefix.clone();
        codec::push_number(&mut key, time);
        key
    });
    let parse = |key: &[u8]| {
        let (at, _) = codec::pop(&key[prefix.len()..])?;
        Some(due(at.as_u64()?, record::id_of_index_key(key)?))
    };
    let (from, to) = (Bound::Included(&from[..]), Bound::Excluded(&to[..]));
    let mut result = Ok(());
    view.scan(Space::Index, from, to, Direction::Forward, &mut |key, _| {
        parse(key).map(&mut visit).unwrap_or_else(|| {
            result = Err(ViewError(format!("an index entry of {table} is corrupt")));
            false
        })
    })?;
    result
}

impl Store<'_> {
    /// Removes a due timer or advances a cron schedule, and returns the handler's arguments.
    /// Returns `None` if there is nothing to run.
    pub fn take(&mut self, due: &Due) -> Result<Option<String>> {
        let Some(job) = self.get(&due.id)? else {
            if self.is_cron() {
                let first = match self.name {
                    MEMBER_COPY => cron::run_at(Some(self.now), self.now),
                    _ => self.next_run(),
                };
                self.update(&Job::default(), first)?;
            }
            return Ok(None);
        };
        // The clock has been reset since the next run was computed.
        if self.is_cron() && due.at == 0 && job.created_at > self.now {
            return self.update(&job, self.next_run()).map(|()| None);
        }
        if job.due_at != Some(due.at) || due.at > self.now {
            return Ok(None);
        }
        match self.is_cron() {
            true => self.update(&job, self.next_run())?,
            false => self.delete(&job)?,
        }
        Ok(Some(job.payload.unwrap_or_default().to_string()))
    }

    /// Schedules a retry, or parks the timer. A cron run gives way to the next occurrence.
    pub(super) fn fail(&mut self, due: &Due, error: &str) -> Result<Changed> {
        let Some(job) = self.get(&due.id)?.filter(|job| job.due_at == Some(due.at)) else {
            return Ok(Changed::default());
        };
        let mut retry = job.clone();
        retry.attempts += 1;
        retry.due_at = self.declaration.retry_at(retry.attempts, self.now);
        if self.is_cron() {
            let next = self.next_run();
            if retry.due_at.is_none() || retry.due_at >= next.due_at {
                retry = next;
            }
        }
        retry.error = Some(error.to_owned());
        self.update(&job, retry)?;
        Ok(Changed {
            count: 1,
            next: None,
        })
    }

    /// Counts from now, so that missed occurrences collapse into one run.
    fn next_run(&self) -> Job {
        cron::run_at(cron::next(&self.declaration, self.now).ok(), self.now)
    }
}
