//! Reads and writes the jobs of one declaration within a transaction.

use flower_api::jobs::{Declaration, Job, Kind};
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

use super::{counts::Counts, cron, schema::BY_KEY};
use crate::{
    Space,
    data::{
        codec::IDS_PER_REVISION,
        jobs::{count_key, cron_key, table_name},
    },
    problem::truncate,
    txn::{
        cursor::RangeRequest,
        transaction::{Result, Transaction, damaged},
    },
};

/// Longer error messages are truncated.
const ERROR_BYTES: usize = 1_000;

pub(crate) struct Store<'a> {
    pub(super) tx: &'a mut Transaction,
    pub(super) name: &'a str,
    pub(super) declaration: Declaration,
    pub(super) table: String,
    pub(super) now: u64,
}

impl<'a> Store<'a> {
    pub fn open(tx: &'a mut Transaction, name: &'a str) -> Result<Self> {
        let declaration = tx.deployment.manifest.jobs.get(name).cloned();
        let declaration = declaration
            .ok_or_else(|| format!("the application has no timer or queue '{name:.64}'"))?;
        Ok(Self {
            table: table_name(declaration.kind, name),
            now: tx.wall_ms,
            tx,
            name,
            declaration,
        })
    }

    pub(super) fn is_cron(&self) -> bool {
        self.declaration.kind == Kind::Cron
    }

    /// Whether this is the queue of a scheduled action.
    pub(super) fn is_action(&self) -> bool {
        self.tx.deployment.manifest.actions.contains_key(self.name)
    }

    pub(super) fn get(&mut self, id: &str) -> Result<Option<Job>> {
        if self.is_cron() {
            return Ok(cron::decode(
                self.tx.read(Space::Meta, &cron_key(self.name))?,
            )?);
        }
        let row = self.tx.get(&self.table, id)?;
        let job = row.map(|row| serde_json::from_str(&row)).transpose();
        job.map_err(|_| damaged(&self.table, id))
    }

    /// The jobs with a key, oldest first. Only a message that was replaced while it was leased
    /// shares its key, with its replacement.
    pub(super) fn find(&mut self, key: &str) -> Result<Vec<Job>> {
        let limit = if self.declaration.kind == Kind::Queue {
            2
        } else {
            1
        };
        self.range(BY_KEY, &json!({ "key": key }), limit)
    }

    /// The first `limit` jobs of a range, or fewer if they exceed one chunk of a cursor.
    pub(super) fn range(&mut self, index: &str, range: &Value, limit: u64) -> Result<Vec<Job>> {
        let cursor = self.tx.open(&RangeRequest {
            table: &self.table,
            index,
            range: &range.to_string(),
            descending: false,
            limit: Some(limit),
        })?;
        let rows = self.tx.next(cursor, limit)?;
        self.tx.close(cursor)?;
        serde_json::from_str(&rows).map_err(|_| damaged(&self.table, "?"))
    }

    pub(super) fn insert(&mut self, job: &Job) -> Result<String> {
        // An action's idempotency key is derived from its id, which therefore has a random part.
        // A field for the key would be lost whenever a node of release 0.2.0 rewrote the row.
        let random = xxh3_64(&self.tx.stamp.seed.to_le_bytes()) as u32 % (IDS_PER_REVISION / 2);
        let first = if self.is_action() { random } else { 0 };
        let id = self.write(&encode(job)?, |tx, table, row| {
            tx.insert_from(first, table, row)
        })?;
        self.count(None, Some(job))?;
        Ok(id)
    }

    pub(super) fn update(&mut self, old: &Job, mut new: Job) -> Result<()> {
        if let Some(error) = &mut new.error {
            truncate(error, ERROR_BYTES);
        }
        if self.is_cron() {
            return self
                .tx
                .put(Space::Meta, cron_key(self.name), Some(encode(&new)?.into()));
        }
        // A patch, so that the job keeps its steps.
        self.write(&encode(&new)?, |tx, table, row| {
            tx.patch(table, &old.id, row, &[])
        })?;
        self.count(Some(old), Some(&new))
    }

    pub(super) fn delete(&mut self, job: &Job) -> Result<()> {
        self.tx.delete(&self.table, &job.id)?;
        self.count(Some(job), None)
    }

    /// Lifts the row size limit: payloads have their own, and a message that outgrew the limit
    /// when it was claimed would block its queue.
    pub(super) fn write<T>(
        &mut self,
        row: &str,
        write: impl FnOnce(&mut Transaction, &str, &str) -> Result<T>,
    ) -> Result<T> {
        let limit = std::mem::replace(&mut self.tx.limits.record_bytes, u64::MAX);
        let written = write(self.tx, &self.table, row);
        self.tx.limits.record_bytes = limit;
        written
    }

    fn count(&mut self, old: Option<&Job>, new: Option<&Job>) -> Result<()> {
        let change = Counts::change(old, new);
        if change == Counts::default() {
            return Ok(());
        }
        let key = count_key(&self.table, self.tx.stamp.revision);
        let shard = change.plus(self.tx.read(Space::Meta, &key)?)?;
        self.tx.put(Space::Meta, key, Some(shard.encode()))
    }
}

fn encode(job: &Job) -> Result<String> {
    Ok(serde_json::to_string(job).map_err(|why| why.to_string())?)
}
