//! Deletes expired rows. A hidden index on the table's time field serves as the list of timers, so
//! every row has one, however it got into the table.
//!
//! Rows are deleted in batches, oldest first. A batch that fails is retried with fewer rows, until
//! the failure is down to a single one. Later batches start after that row, and a retry starts over
//! from the oldest. Only such failures, and a restore that holds the expiry, store a record.
//!
//! A table does not expire while a migration of it is unfinished, because that may change the times.

use std::ops::Bound;

use flower_api::{
    jobs::{Changed, Declaration, Filter, Job, Kind, Page, Selection, Summary},
    manifest::Manifest,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Due, migration};
use crate::{
    Deployment, Direction, Space, View, ViewError,
    data::{
        codec,
        jobs::{EXPIRY_INDEX, HELD_UNTIL_MS, expiry_key},
        range::KeyRange,
        record,
    },
    problem::truncate,
    txn::transaction::{Result, Transaction, damaged},
};

/// The prefix of a table's name as a timer.
const PREFIX: &str = "expiry.";
/// The name of the handler in `builtin.js`.
pub(crate) const HANDLER: &str = "expiry.batch";
const BATCH: u64 = 256;
const ERROR_BYTES: usize = 1_000;
/// How administrators see the expiry of a table. Its retries never end.
const DECLARATION: Declaration = Declaration {
    kind: Kind::Timer,
    attempts: u32::MAX as u64,
    backoff_ms: 1_000,
    lease_ms: None,
    schedule: None,
    time_zone: None,
    runs_in: None,
};

/// The table whose expiry has this name as a timer, if any.
pub fn table_of(timer: &str) -> Option<&str> {
    timer.strip_prefix(PREFIX)
}

/// The tables whose rows expire.
pub fn tables(manifest: &Manifest) -> impl Iterator<Item = &str> {
    let tables = manifest.tables.iter();
    let expiring = tables.filter(|(_, table)| table.expires.is_some());
    expiring.map(|(name, _)| name.as_str())
}

/// Whether a key of [`Space::Index`], without its partition, holds the time at which a row expires.
pub fn is_entry(key: &[u8]) -> bool {
    let mut parts = key.splitn(3, |byte| *byte == 0);
    let index = parts.nth(1).unwrap_or_default();
    index.starts_with(EXPIRY_INDEX.as_bytes())
}

/// An entry of the index.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Entry {
    at: i64,
    id: String,
}

/// The rows that could not be deleted since the last retry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Skipped {
    rows: u64,
    last: Entry,
    /// The error of the last row.
    error: String,
    retry_at: u64,
}

/// The stored record. The default is not stored.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Progress {
    /// The size of the next batch, if a failure has reduced it.
    batch: Option<u64>,
    /// The retries since all expired rows were last deleted.
    retries: u64,
    skipped: Option<Skipped>,
}

impl Progress {
    fn decode(record: Option<&[u8]>) -> std::result::Result<Self, ViewError> {
        let decoded = record.map(serde_json::from_slice).transpose();
        let corrupt = |_| ViewError("the record of a table's expiry is corrupt".into());
        Ok(decoded.map_err(corrupt)?.unwrap_or_default())
    }

    fn read(view: &dyn View, table: &str) -> std::result::Result<Self, ViewError> {
        Self::decode(view.get(Space::Meta, &expiry_key(table))?.as_deref())
    }

    fn load(tx: &mut Transaction, table: &str) -> Result<Self> {
        let record = tx.read(Space::Meta, &expiry_key(table))?;
        Ok(Self::decode(record.as_deref())?)
    }

    /// Returns whether the record changed.
    fn store(&self, tx: &mut Transaction, table: &str) -> Result<bool> {
        if Self::load(tx, table)? == *self {
            return Ok(false);
        }
        let record = (*self != Self::default()).then(|| json!(self).to_string().into());
        tx.put(Space::Meta, expiry_key(table), record)?;
        Ok(true)
    }

    fn is_held(&self) -> bool {
        let skipped = self.skipped.as_ref();
        skipped.is_some_and(|skipped| skipped.retry_at == HELD_UNTIL_MS)
    }

    fn skip(&mut self, entry: Entry, mut error: String, now_ms: u64) {
        truncate(&mut error, ERROR_BYTES);
        let delayed = DECLARATION.retry_at(self.retries + 1, now_ms);
        let earlier = self.skipped.take();
        self.skipped = Some(Skipped {
            rows: earlier.as_ref().map_or(0, |skipped| skipped.rows) + 1,
            last: entry,
            error,
            retry_at: earlier.map_or(delayed.unwrap_or(u64::MAX), |skipped| skipped.retry_at),
        });
    }
}

/// The record that holds a table's expiry until an administrator retries it. It has the form of
/// skipped rows, so that release 0.3.0 obeys it too.
pub(crate) fn hold_record(expired_rows: u64) -> Vec<u8> {
    let progress = Progress {
        skipped: Some(Skipped {
            rows: expired_rows.max(1),
            last: Entry {
                at: HELD_UNTIL_MS as i64,
                id: "held".into(),
            },
            error: "a restore holds the expiry of this table until it is retried".into(),
            retry_at: HELD_UNTIL_MS,
        }),
        ..Progress::default()
    };
    json!(progress).to_string().into_bytes()
}

/// The hidden index of a table.
struct Index {
    prefix: Vec<u8>,
}

impl Index {
    fn of(deployment: &Deployment, table: &str) -> Self {
        let prefix = record::index_prefix(table, deployment.stored_index(table, EXPIRY_INDEX));
        Self { prefix }
    }

    fn key(&self, at: f64, id: &str) -> Vec<u8> {
        let mut key = self.prefix.clone();
        codec::push_number(&mut key, at);
        key.extend_from_slice(id.as_bytes());
        key
    }

    /// The entries after the skipped ones whose time is before `end`. Rows without a time sort first.
    fn range(&self, progress: &Progress, end: f64) -> KeyRange {
        let start = match &progress.skipped {
            Some(Skipped { last, .. }) => self.key(last.at as f64, &last.id),
            None => self.key(f64::NEG_INFINITY, ""),
        };
        KeyRange {
            from: Bound::Excluded(start),
            to: Bound::Excluded(self.key(end, "")),
        }
    }

    fn entry(&self, key: &[u8]) -> Option<Entry> {
        let (at, _) = codec::pop(&key[self.prefix.len()..])?;
        Some(Entry {
            at: at.as_i64()?,
            id: record::id_of_index_key(key)?.to_owned(),
        })
    }
}

/// The next batch of a table, if any of its rows has a time and nothing holds them.
///
/// # Errors
/// If the state cannot be read.
pub fn next(
    view: &dyn View,
    deployment: &Deployment,
    table: &str,
) -> std::result::Result<Option<Due>, ViewError> {
    if migration::holds(view, deployment, table)? {
        return Ok(None);
    }
    let progress = Progress::read(view, table)?;
    if progress.is_held() {
        return Ok(None);
    }
    let index = Index::of(deployment, table);
    let range = index.range(&progress, f64::INFINITY);
    let [from, to] = [&range.from, &range.to].map(|bound| bound.as_ref().map(Vec::as_slice));
    let mut first = None;
    view.scan(Space::Index, from, to, Direction::Forward, &mut |key, _| {
        first = Some(index.entry(key));
        false
    })?;
    let corrupt = || ViewError(format!("an index entry of {table} is corrupt"));
    let first = first.map(|entry| entry.ok_or_else(corrupt)).transpose()?;
    let first = first.map(|entry| (entry.at.max(0) as u64, entry.id));
    let retry = progress.skipped.map(|one| (one.retry_at, String::new()));
    Ok(first.into_iter().chain(retry).min().map(|(at, id)| Due {
        at,
        id,
        name: format!("{PREFIX}{table}"),
    }))
}

/// A batch that is about to run.
pub(crate) struct Batch<'a> {
    table: &'a str,
    progress: Progress,
    entries: Vec<Entry>,
}

impl<'a> Batch<'a> {
    /// `None` if the table's rows no longer expire, or a migration or a restore holds them.
    pub fn open(tx: &mut Transaction, table: &'a str) -> Result<Option<Self>> {
        if !tables(&tx.deployment.manifest).any(|name| name == table)
            || migration::is_unfinished(tx, table)?
        {
            return Ok(None);
        }
        let mut batch = Self {
            table,
            progress: Progress::load(tx, table)?,
            entries: Vec::new(),
        };
        if batch.progress.is_held() {
            return Ok(None);
        }
        batch.fill(tx)?;
        // A retry waits for the rows that have had no turn yet.
        let skipped = batch.progress.skipped.as_ref();
        if batch.entries.is_empty() && skipped.is_some_and(|one| one.retry_at <= tx.wall_ms) {
            batch.progress.skipped = None;
            batch.progress.retries += 1;
            batch.fill(tx)?;
        }
        Ok(Some(batch))
    }

    fn size(&self) -> u64 {
        self.progress.batch.unwrap_or(BATCH).clamp(1, BATCH)
    }

    fn fill(&mut self, tx: &mut Transaction) -> Result<()> {
        let index = Index::of(&tx.deployment, self.table);
        let range = index.range(&self.progress, tx.wall_ms as f64 + 1.0);
        let mut entries = Vec::new();
        let mut visit = |key: &[u8], _: &[u8]| {
            entries.push(index.entry(key));
            true
        };
        tx.scan(
            Space::Index,
            &range,
            Direction::Forward,
            self.size(),
            &mut visit,
        )?;
        let entries = entries.into_iter().collect::<Option<_>>();
        self.entries = entries.ok_or_else(|| damaged(self.table, "?"))?;
        Ok(())
    }

    pub fn arguments(&self) -> String {
        let ids = Vec::from_iter(self.entries.iter().map(|entry| &entry.id));
        json!({ "table": self.table, "ids": ids }).to_string()
    }

    /// `errors` has, for each row, the reason why it was kept, if it was.
    pub fn finish(mut self, tx: &mut Transaction, errors: Vec<Option<String>>) -> Result<Changed> {
        let size = self.size();
        let count = self.entries.len() as u64;
        for (entry, error) in self.entries.into_iter().zip(errors) {
            if let Some(error) = error {
                self.progress.skip(entry, error, tx.wall_ms);
            }
        }
        self.progress.batch = Some(2 * size).filter(|doubled| *doubled < BATCH && count == size);
        if count < size && self.progress.skipped.is_none() {
            self.progress.retries = 0;
        }
        let is_stored = self.progress.store(tx, self.table)?;
        Ok(changed(count.max(is_stored.into())))
    }
}

fn changed(count: u64) -> Changed {
    Changed { count, next: None }
}

/// Shrinks the next batch or, if it was a single row, skips that until the next retry.
pub(super) fn fail(tx: &mut Transaction, table: &str, due: &Due, error: &str) -> Result<Changed> {
    let Some(mut batch) = Batch::open(tx, table)? else {
        return Ok(changed(0));
    };
    match batch.entries.as_slice() {
        [] => return batch.finish(tx, Vec::new()),
        // Another row has become the oldest since.
        [only] if !due.id.is_empty() && due.id != only.id => return Ok(changed(0)),
        [only] => batch.progress.skip(only.clone(), error.into(), tx.wall_ms),
        several => batch.progress.batch = Some((several.len() as u64).div_ceil(8)),
    }
    Ok(changed(batch.progress.store(tx, table)?.into()))
}

/// The state of a table's expiry, as that of a timer. Its failed jobs are the skipped rows.
pub(super) fn summary(
    view: &dyn View,
    deployment: &Deployment,
    table: &str,
    now_ms: u64,
) -> std::result::Result<Summary, ViewError> {
    let next_due_at = next(view, deployment, table)?.map(|due| due.at);
    Ok(Summary {
        name: format!("{PREFIX}{table}"),
        declaration: DECLARATION,
        pending: next_due_at.is_some().into(),
        failed: (Progress::read(view, table)?.skipped).map_or(0, |skipped| skipped.rows),
        next_due_at,
        overdue_ms: next_due_at.map_or(0, |at| now_ms.saturating_sub(at)),
    })
}

/// The last skipped row, as a job.
pub(super) fn list(tx: &mut Transaction, table: &str, selection: &Selection) -> Result<Page> {
    if !tables(&tx.deployment.manifest).any(|name| name == table) {
        return Err(format!("the application has no table '{table:.64}' whose rows expire").into());
    }
    let progress = Progress::load(tx, table)?;
    let job = progress.skipped.map(|skipped| Job {
        id: skipped.last.id,
        created_at: skipped.last.at.max(0) as u64,
        due_at: Some(skipped.retry_at),
        attempts: progress.retries + 1,
        error: Some(skipped.error),
        ..Job::default()
    });
    let selected = job.filter(|job| match &selection.filter {
        Filter::All | Filter::Failed => true,
        Filter::Id(id) => *id == job.id,
        Filter::Key(_) => false,
    });
    Ok(Page {
        jobs: Vec::from_iter(selected),
        next: None,
    })
}

/// Makes all skipped rows due now.
pub(super) fn retry(tx: &mut Transaction, table: &str, selection: &Selection) -> Result<Changed> {
    if list(tx, table, selection)?.jobs.is_empty() {
        return Ok(changed(0));
    }
    let skipped = Progress::load(tx, table)?.skipped;
    Progress::default().store(tx, table)?;
    Ok(changed(skipped.map_or(0, |skipped| skipped.rows)))
}
