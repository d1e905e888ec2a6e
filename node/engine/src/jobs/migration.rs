//! Runs migrations as a series of timers. Each batch commits with its progress record, so a new
//! leader continues where the last one stopped. A batch that fails is retried with fewer rows,
//! until the failure is down to a single one.

mod inserted;
mod survey;

use flower_api::{
    jobs::Changed,
    migrations::{Migration, Progress, Status},
};
use serde::Deserialize;
use serde_json::json;

use super::Due;
use crate::{
    Deployment, Space, View, ViewError,
    deploy::migrations::{BATCH, MigrationHistory, decode, encode, key, read},
    txn::transaction::{Result, Transaction},
};

pub use survey::MigrationSurvey;

/// The prefix of a batch's name, both as a timer and as a handler.
pub(crate) const PREFIX: &str = "migration.";
const MAX_BACKOFF_MS: u64 = 300_000;
const ERROR_BYTES: usize = 1_000;

/// The migration that a due job is a batch of, if any.
pub fn name_of(due: &Due) -> Option<&str> {
    due.name.strip_prefix(PREFIX)
}

/// The migrations of a deployment, in order.
///
/// # Errors
/// If the state cannot be read.
pub fn statuses(
    view: &dyn View,
    deployment: &Deployment,
) -> std::result::Result<Vec<Status>, ViewError> {
    let status = |migration: &Migration| {
        let progress = read(view, &migration.name)?.unwrap_or_default();
        Ok(Status {
            migration: migration.clone(),
            progress,
        })
    };
    deployment.manifest.migrations.iter().map(status).collect()
}

/// The next batch of the first unfinished migration that waits for none of an earlier deployment.
///
/// # Errors
/// If the state cannot be read.
pub fn next(
    view: &dyn View,
    deployment: &Deployment,
) -> std::result::Result<Option<Due>, ViewError> {
    let mut unfinished = statuses(view, deployment)?;
    unfinished.retain(|status| status.progress.until.is_some());
    let history = match unfinished.len() {
        0 | 1 => MigrationHistory::default(),
        _ => MigrationHistory::stored(view)?,
    };
    let names = || unfinished.iter().map(|status| &status.migration.name);
    let first = names().position(|name| !names().any(|other| history.precedes(other, name)));
    Ok(first.map(|at| unfinished.swap_remove(at)).map(
        |Status {
             migration,
             progress,
         }| Due {
            at: progress.due_at,
            id: progress.after,
            name: format!("{PREFIX}{}", migration.name),
        },
    ))
}

/// A batch that is about to run.
pub(crate) struct Batch {
    name: String,
    progress: Progress,
}

/// The result of a batch's handler.
#[derive(Deserialize)]
pub(crate) struct Visited {
    pub rows: u64,
    /// The id of the last row.
    pub last: Option<String>,
}

/// The arguments of a batch's handler.
pub(crate) fn arguments(after: &str, until: Option<&str>, size: u64) -> String {
    let mut id = json!({ "gt": after });
    if let Some(until) = until {
        id["lt"] = until.into();
    }
    json!({ "range": { "id": id }, "size": size }).to_string()
}

impl Batch {
    /// `None` if the batch has already run, or the deployment no longer has the migration.
    pub fn open(tx: &mut Transaction, due: &Due) -> Result<Option<Self>> {
        let mut declared = tx.deployment.manifest.migrations.iter();
        let Some(name) = name_of(due).filter(|name| declared.any(|one| one.name == *name)) else {
            return Ok(None);
        };
        let progress = progress_of(tx, name)?;
        let is_due =
            |at: &Progress| at.until.is_some() && (at.due_at, &at.after) == (due.at, &due.id);
        Ok(progress.filter(is_due).map(|progress| Self {
            name: name.to_owned(),
            progress,
        }))
    }

    fn size(&self) -> u64 {
        self.progress.batch.clamp(1, BATCH)
    }

    pub fn arguments(&self) -> String {
        arguments(
            &self.progress.after,
            self.progress.until.as_deref(),
            self.size(),
        )
    }

    pub fn finish(self, tx: &mut Transaction, visited: Visited) -> Result<Changed> {
        let size = self.size();
        inserted::share(tx, &self.name)?;
        let mut progress = Progress {
            until: self.progress.until.filter(|_| visited.rows >= size),
            after: visited.last.unwrap_or(self.progress.after),
            rows: self.progress.rows + visited.rows,
            total: self.progress.total,
            batch: 2 * size,
            ..Progress::default()
        };
        if progress.until.is_none() {
            inserted::take_next(tx, &self.name, &mut progress)?;
        }
        write(tx, &self.name, &progress)
    }
}

/// Whether a migration of this table has rows left.
///
/// # Errors
/// If the state cannot be read.
pub(super) fn holds(
    view: &dyn View,
    deployment: &Deployment,
    table: &str,
) -> std::result::Result<bool, ViewError> {
    let mut statuses = statuses(view, deployment)?.into_iter();
    Ok(statuses.any(|one| one.migration.table == table && one.progress.until.is_some()))
}

/// Like [`holds`], as a read of the transaction.
pub(super) fn is_unfinished(tx: &mut Transaction, table: &str) -> Result<bool> {
    let deployment = tx.deployment.clone();
    let migrations = deployment.manifest.migrations.iter();
    for migration in migrations.filter(|one| one.table == table) {
        if progress_of(tx, &migration.name)?.is_some_and(|progress| progress.until.is_some()) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn progress_of(tx: &mut Transaction, name: &str) -> Result<Option<Progress>> {
    let record = tx.read(Space::Meta, &key(name))?;
    Ok(record.as_deref().map(decode).transpose()?)
}

fn write(tx: &mut Transaction, name: &str, progress: &Progress) -> Result<Changed> {
    tx.put(Space::Meta, key(name), Some(encode(progress)))?;
    Ok(Changed {
        count: 1,
        next: None,
    })
}

/// Shrinks the next batch or, if it was a single row, records the error and delays the retry.
pub(super) fn fail(tx: &mut Transaction, due: &Due, error: &str) -> Result<Changed> {
    let Some(batch) = Batch::open(tx, due)? else {
        return Ok(Changed::default());
    };
    let (size, mut progress) = (batch.size(), batch.progress);
    progress.batch = size.div_ceil(8);
    if size == 1 {
        progress.due_at = tx.wall_ms + MAX_BACKOFF_MS.min(1_000 << progress.attempts.min(16));
        progress.attempts += 1;
        progress.error = Some(error[..error.floor_char_boundary(ERROR_BYTES)].to_owned());
    }
    write(tx, &batch.name, &progress)
}
