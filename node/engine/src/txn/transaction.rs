//! A handler's transaction. It reads from a view and its own writes, collects a patch, maintains
//! indexes, and charges every operation. It does not modify the stored state.

use std::sync::Arc;

use bytes::Bytes;
use flower_api::{manifest::Table, plain};

use super::{
    cursor::Cursor,
    derived::{BackfillWrites, Building, Graph},
    indexes,
    memory::{ORDINARY_WRITE_BYTES, WriteMemory},
    paging::CursorKeys,
    versions::{NOW, Version, Versions},
};
use crate::{
    data::{
        codec,
        key::{Space, meta},
        range::ROW_TAIL,
        reads::ReadSetBuilder,
        record::{self, Row},
        view::{PatchBuilder, View},
    },
    deploy::{Deployment, is_injected},
    error::{CallError, Misfit, ViewError},
    limits::{Cost, Deadline, Limits, Stamp, setting},
    problem,
};

/// Why an operation failed.
#[derive(Debug, Clone)]
pub(crate) enum DbError {
    /// The call fails, even if the handler catches the exception.
    Stop(Box<CallError>),
    /// The handler misused the API. It may catch this.
    Wrong(String),
    /// A write violates a unique index. The handler may catch this.
    Duplicate(String),
    /// A row with `onDelete: "restrict"` prevents a deletion. The handler may catch this.
    Referenced(String),
    /// A write changes, or refers to, a row that does not exist. The handler may catch this.
    Missing(String),
    /// A value exceeds a fixed limit. The handler may catch this.
    TooLarge(String),
    /// The client's paging cursor is invalid for this range.
    BadCursor,
}

impl From<ViewError> for DbError {
    fn from(error: ViewError) -> Self {
        Self::Stop(Box::new(CallError::Storage(error)))
    }
}

impl From<CallError> for DbError {
    fn from(error: CallError) -> Self {
        Self::Stop(Box::new(error))
    }
}

impl From<Misfit> for DbError {
    fn from(misfit: Misfit) -> Self {
        match misfit {
            Misfit::TooLarge(why) => Self::TooLarge(why),
            Misfit::Invalid(why) => Self::Wrong(why),
        }
    }
}

impl From<String> for DbError {
    fn from(wrong: String) -> Self {
        Self::Wrong(wrong)
    }
}

/// Rows read between two checks of the deadline.
const READS_PER_DEADLINE_CHECK: u64 = 256;
/// Bytes skipped between two checks of the deadline.
const BYTES_PER_DEADLINE_CHECK: u64 = 64 << 10;

pub(crate) type Result<T> = std::result::Result<T, DbError>;

/// One evaluation's view of the data.
pub(crate) struct Transaction {
    pub(crate) view: Arc<dyn View>,
    pub(crate) deployment: Arc<Deployment>,
    pub(crate) patch: PatchBuilder,
    pub(crate) cursors: Vec<Cursor>,
    /// Earlier versions of the write set, for open loops.
    pub(crate) versions: Versions,
    pub(crate) cost: Cost,
    pub(crate) limits: Limits,
    pub(crate) deadline: Deadline,
    /// The reads of the view. Reads served from the transaction's own writes are not included.
    pub(crate) reads: ReadSetBuilder,
    pub(crate) graph: Graph,
    pub(crate) writable: bool,
    pub(crate) stamp: Stamp,
    /// The clock for due times and leases.
    pub(crate) wall_ms: u64,
    pub caller: flower_api::access::Caller,
    pub(crate) has_read_caller: bool,
    /// Whether its result goes to a client, unlike that of a timer or a migration.
    pub(crate) has_client: bool,
    pub(crate) cursor_keys: CursorKeys,
    /// The derived values whose failure rejects a mutation because it would take a cell out of their index.
    pub(crate) index_guards: Arc<[String]>,
    /// The last message of a violated constraint or a derived fault. End users may see this one.
    pub(crate) public_message: Option<String>,
    /// Set if this transaction evaluates a backfill batch.
    pub(crate) building: Option<Building>,
    /// Its writes on behalf of a concurrent backfill.
    pub(crate) backfill_writes: BackfillWrites,
    pub(crate) memory: Option<Arc<dyn WriteMemory>>,
    minted: u32,
    patch_bytes: u64,
}

impl Transaction {
    pub fn new(
        view: Arc<dyn View>,
        deployment: Arc<Deployment>,
        limits: Limits,
        stamp: Stamp,
        deadline: Deadline,
        writable: bool,
    ) -> Self {
        let mut reads = ReadSetBuilder::default();
        reads.record_static(Space::Meta, meta::ACTIVE);
        Self {
            view,
            deployment,
            patch: PatchBuilder::new(),
            cursors: Vec::new(),
            versions: Versions::default(),
            cost: Cost::default(),
            limits,
            deadline,
            reads,
            graph: Graph::default(),
            writable,
            stamp,
            wall_ms: stamp.now_ms,
            caller: Default::default(),
            has_read_caller: false,
            has_client: false,
            cursor_keys: CursorKeys::default(),
            index_guards: Arc::default(),
            public_message: None,
            building: None,
            backfill_writes: BackfillWrites::default(),
            memory: None,
            minted: 0,
            patch_bytes: 0,
        }
    }

    /// Forgets all reads and writes of a call.
    pub(crate) fn restart(&mut self) {
        let (view, deployment) = (Arc::clone(&self.view), Arc::clone(&self.deployment));
        let (stamp, deadline) = (self.stamp, self.deadline.clone());
        *self = Self {
            wall_ms: self.wall_ms,
            caller: std::mem::take(&mut self.caller),
            memory: self.memory.take(),
            has_client: self.has_client,
            cursor_keys: self.cursor_keys.clone(),
            index_guards: Arc::clone(&self.index_guards),
            ..Self::new(
                view,
                deployment,
                self.limits,
                stamp,
                deadline,
                self.writable,
            )
        };
    }

    /// Returns the cost and the writes.
    pub fn finish(self) -> (Cost, PatchBuilder) {
        let mut patch = self.patch;
        patch.add(self.backfill_writes.into_patch());
        (self.cost, patch)
    }

    /// The display name of the cell being evaluated.
    pub(crate) fn evaluating(&self) -> Option<String> {
        let cell = self.graph.innermost()?;
        let declared = self.deployment.manifest.derived.get(cell.name())?;
        Some(cell.shown(declared))
    }

    /// The size of its own writes, excluding those for a backfill.
    pub(crate) fn patch_bytes(&self) -> u64 {
        self.patch_bytes
    }

    /// Charges reading one row or index entry, and periodically checks the deadline.
    pub(crate) fn charge_read(
        cost: &mut Cost,
        limits: &Limits,
        deadline: &Deadline,
        bytes: usize,
    ) -> Result<()> {
        cost.rows_read += 1;
        cost.bytes_read += bytes as u64;
        let over = if cost.rows_read > limits.rows_read {
            problem::budget(limits, "rows read", limits.rows_read, setting::ROWS_READ)
        } else if cost.bytes_read > limits.bytes_read {
            problem::budget(limits, "bytes read", limits.bytes_read, setting::BYTES_READ)
        } else if cost.rows_read.is_multiple_of(READS_PER_DEADLINE_CHECK) && deadline.passed() {
            problem::budget(limits, "time in ms", limits.wall_ms, setting::WALL_MS)
        } else {
            return Ok(());
        };
        Err(over.into())
    }

    /// Charges the bytes of a skipped cell between rows, and periodically checks the deadline.
    pub(crate) fn charge_step(
        cost: &mut Cost,
        limits: &Limits,
        deadline: &Deadline,
        bytes: usize,
    ) -> Result<()> {
        let before = cost.bytes_read / BYTES_PER_DEADLINE_CHECK;
        cost.bytes_read += bytes as u64;
        let over = if cost.bytes_read > limits.bytes_read {
            problem::budget(limits, "bytes read", limits.bytes_read, setting::BYTES_READ)
        } else if cost.bytes_read / BYTES_PER_DEADLINE_CHECK > before && deadline.passed() {
            problem::budget(limits, "time in ms", limits.wall_ms, setting::WALL_MS)
        } else {
            return Ok(());
        };
        Err(over.into())
    }

    pub(crate) fn read(&mut self, space: Space, key: &[u8]) -> Result<Option<Bytes>> {
        self.read_at(NOW, space, key)
    }

    fn read_at(&mut self, version: Version, space: Space, key: &[u8]) -> Result<Option<Bytes>> {
        let found = match self.versions.get(version, space, key, &self.patch) {
            Some(written) => written.cloned(),
            None => {
                let cell =
                    space == Space::Cells || space == Space::Data && !key.ends_with(ROW_TAIL);
                if !(cell && is_injected!(self.deployment, StaleCertificate)) {
                    self.reads.record(space, key);
                }
                self.view.get(space, key)?
            }
        };
        let bytes = key.len() + found.as_ref().map_or(0, Bytes::len);
        Self::charge_read(&mut self.cost, &self.limits, &self.deadline, bytes)?;
        Ok(found)
    }

    /// The stored body of a row at a version of the write set.
    pub(crate) fn row_body(
        &mut self,
        version: Version,
        table: &str,
        id: &str,
    ) -> Result<Option<String>> {
        if !codec::is_id(id) {
            return Ok(None);
        }
        let found = self.read_at(version, Space::Data, &record::row_key(table, id))?;
        self.graph.read_row(table, id, found.is_some());
        let Some(value) = found else {
            return Ok(None);
        };
        let body = record::body(&value).ok_or_else(|| damaged(table, id))?;
        Ok(Some(body.to_owned()))
    }

    /// A row with its id, as JSON.
    pub fn get(&mut self, table: &str, id: &str) -> Result<Option<String>> {
        declared(&self.deployment, table)?;
        let body = self.row_body(NOW, table, id)?;
        body.map(|body| self.for_handler(table, id, body))
            .transpose()
    }

    /// A stored body as a handler sees it, with its id and defaults.
    pub(super) fn for_handler(&self, table: &str, id: &str, body: String) -> Result<String> {
        let declared = declared(&self.deployment, table)?;
        let body = self.deployment.without_dormant(table, body);
        let body = body.and_then(|body| record::with_defaults(declared, body));
        Ok(record::with_id(
            id,
            &body.ok_or_else(|| damaged(table, id))?,
        ))
    }

    pub(super) fn row(&mut self, table: &str, id: &str) -> Result<Option<Row>> {
        let Some(body) = self.row_body(NOW, table, id)? else {
            return Ok(None);
        };
        let mut row = plain::object(&body).map_err(|_| damaged(table, id))?;
        record::rename(&declared(&self.deployment, table)?.renamed, &mut row);
        Ok(Some(row))
    }

    fn existing(&mut self, table: &str, id: &str) -> Result<Row> {
        self.row(table, id)?.ok_or_else(|| {
            DbError::Missing(self.disclose(format!("{table} has no row '{id:.64}'")))
        })
    }

    /// Inserts a row and returns its id.
    pub fn insert(&mut self, table: &str, json: &str) -> Result<String> {
        self.insert_from(0, table, json)
    }

    /// Like [`Self::insert`], with the counter in the id starting at `first`.
    pub(crate) fn insert_from(&mut self, first: u32, table: &str, json: &str) -> Result<String> {
        declared(&*self.writable(table)?, table)?;
        let row = self.parsed(table, json)?;
        self.insert_row(first, table, row)
    }

    /// Like [`Self::insert_from`], for a parsed row.
    pub(crate) fn insert_row(&mut self, first: u32, table: &str, row: Row) -> Result<String> {
        let deployment = self.writable(table)?;
        if row.contains_key("id") {
            let why = format!("{table}.insert: ids are generated; leave 'id' out");
            return Err(DbError::Wrong(why));
        }
        let id = codec::mint_id(self.stamp.revision, first + self.minted).ok_or_else(|| {
            DbError::Wrong(format!("{table}.insert: too many inserts in one call"))
        })?;
        self.minted += 1;
        self.write(&deployment, table, &id, None, Some(row))?;
        Ok(id)
    }

    /// Changes fields of a row; those in `removed` become absent.
    pub fn patch(&mut self, table: &str, id: &str, json: &str, removed: &[String]) -> Result<()> {
        let deployment = self.writable(table)?;
        declared(&deployment, table)?;
        let changes = self.changes(table, id, json)?;
        let old = self.existing(table, id)?;
        let mut new = old.clone();
        for field in removed {
            new.remove(field);
        }
        new.extend(changes);
        self.write(&deployment, table, id, Some(old), Some(new))
    }

    /// Replaces a row's fields.
    pub fn replace(&mut self, table: &str, id: &str, json: &str) -> Result<()> {
        let deployment = self.writable(table)?;
        declared(&deployment, table)?;
        let new = self.changes(table, id, json)?;
        let old = self.existing(table, id)?;
        self.write(&deployment, table, id, Some(old), Some(new))
    }

    /// Deletes a row, applies the `onDelete` rules that refer to it, and returns whether it existed.
    pub fn delete(&mut self, table: &str, id: &str) -> Result<bool> {
        let deployment = self.writable(table)?;
        declared(&deployment, table)?;
        let Some(old) = self.row(table, id)? else {
            return Ok(false);
        };
        let dependents = self.dependents(&deployment, table, id)?;
        self.write(&deployment, table, id, Some(old), None)?;
        self.update_dependents(&deployment, dependents)?;
        Ok(true)
    }

    fn writable(&self, table: &str) -> Result<Arc<Deployment>> {
        if self.graph.evaluating() {
            let why = format!("{table}: a derived value cannot write");
            Err(DbError::Wrong(why))
        } else if self.writable {
            Ok(Arc::clone(&self.deployment))
        } else {
            let why = format!("{table}: a query cannot write; declare a mutation");
            Err(DbError::Wrong(why))
        }
    }

    /// Parses a row's JSON. Grossly oversized input is rejected first, because the parsed form can
    /// be a hundred times larger.
    fn parsed(&self, table: &str, json: &str) -> Result<Row> {
        let (bytes, most) = (json.len() as u64, self.limits.record_bytes);
        if bytes / 2 > most {
            let what = format!("a row of {table}");
            return Err(problem::too_large(&what, bytes, most, setting::RECORD).into());
        }
        Ok(record::parse(table, json)?)
    }

    fn changes(&self, table: &str, id: &str, json: &str) -> Result<Row> {
        let mut row = self.parsed(table, json)?;
        match row.shift_remove("id") {
            Some(other) if other != id => Err(DbError::Wrong(format!(
                "{table}: the id of a row cannot change (row '{id}')"
            ))),
            _ => Ok(row),
        }
    }

    pub(super) fn write(
        &mut self,
        deployment: &Deployment,
        table: &str,
        id: &str,
        old: Option<Row>,
        new: Option<Row>,
    ) -> Result<()> {
        let declared = declared(deployment, table)?;
        self.cost.rows_written += 1;
        if self.cost.rows_written > self.limits.rows_written {
            let limit = self.limits.rows_written;
            let over = problem::budget(&self.limits, "rows written", limit, setting::ROWS_WRITTEN);
            return Err(over.into());
        }
        let mut new = new;
        let mut stored = None;
        if let Some(row) = &mut new {
            let body = stored_body(deployment, (table, declared), old.as_ref(), row)?;
            let (bytes, most) = (body.len() as u64, self.limits.record_bytes);
            if bytes > most {
                let what = format!("a row of {table}");
                let over = problem::too_large(&what, bytes, most, setting::RECORD);
                return Err(over.into());
            }
            stored = Some(record::value(self.stamp.revision, &body));
        }
        // Errors that a handler can catch must come before the first write.
        if let Some(new) = &new {
            self.check_targets((table, declared), old.as_ref(), new)?;
        }
        let changes = indexes::changes(
            deployment,
            (table, declared),
            id,
            old.as_ref(),
            new.as_ref(),
        )?;
        let totals = self.check_indexes(&changes)?;
        if !self.deployment.manifest.derived.is_empty() {
            if !record::same(old.as_ref(), new.as_ref()) {
                self.row_changed(table, id, &changes);
                self.within_bytes(self.graph.changed_bytes)?;
            }
            if old.is_some() != new.is_some() {
                self.row_roots(table, id, new.is_some())?;
            }
        }
        self.update_backfill(table, id, old.as_ref(), new.as_ref())?;
        self.write_indexes(&changes, totals)?;
        if deployment.manifest.files.contains_key(table) {
            self.count_file(old.as_ref(), new.as_ref())?;
        }
        self.put(Space::Data, record::row_key(table, id), stored)
    }

    /// Discards this call's write of a key.
    pub(crate) fn unput(&mut self, space: Space, key: &[u8]) {
        self.versions.keep(space, key, &self.patch);
        if let Some(written) = self.patch.get(space, key) {
            self.patch_bytes -= size(key, written);
            self.patch.forget(space, key);
        }
    }

    pub(crate) fn put(&mut self, space: Space, key: Vec<u8>, value: Option<Bytes>) -> Result<()> {
        self.versions.keep(space, &key, &self.patch);
        let before = self.patch.get(space, &key).map_or(0, |old| size(&key, old));
        self.patch_bytes += size(&key, value.as_ref());
        self.patch_bytes -= before;
        match value {
            Some(value) => self.patch.put(space, key, value),
            None => self.patch.delete(space, key),
        }
        self.within_bytes(self.patch_bytes)?;
        if self.versions.bytes() > self.limits.patch_bytes {
            self.versions.trim();
        }
        self.within_bytes(self.versions.bytes())
    }

    /// Enforces the write limit on all memory that the call retains, not just its patch.
    fn within_bytes(&self, bytes: u64) -> Result<()> {
        let limit = self.limits.patch_bytes;
        if bytes > limit {
            let over =
                problem::budget(&self.limits, "bytes written", limit, setting::BYTES_WRITTEN);
            return Err(over.into());
        }
        let memory = (self.memory.as_ref()).filter(|_| bytes > ORDINARY_WRITE_BYTES);
        match memory.is_none_or(|memory| memory.allows(bytes)) {
            true => Ok(()),
            false => Err(problem::no_write_memory().into()),
        }
    }
}

/// Validates a row and converts it to its stored form, in which it keeps the dormant fields of `old`.
fn stored_body(
    deployment: &Deployment,
    (name, table): (&str, &Table),
    old: Option<&Row>,
    row: &mut Row,
) -> Result<String> {
    let dormant = deployment.dormant(name);
    let kept = Vec::from_iter(dormant.filter_map(|field| old?.get_key_value(field)));
    if kept.is_empty() {
        return Ok(record::canonical(name, table, row)?);
    }
    row.retain(|field, value| !kept.contains(&(field, value)));
    record::canonical(name, table, row)?;
    row.extend(
        kept.into_iter()
            .map(|(field, value)| (field.clone(), value.clone())),
    );
    Ok(serde_json::to_string(row).map_err(|why| why.to_string())?)
}

/// The size of a write in a patch.
fn size(key: &[u8], value: Option<&Bytes>) -> u64 {
    (key.len() + value.map_or(0, Bytes::len) + 2) as u64
}

/// The declaration of a table.
pub(crate) fn declared<'a>(deployment: &'a Deployment, table: &str) -> Result<&'a Table> {
    let found = deployment.manifest.tables.get(table);
    found.ok_or_else(|| DbError::Wrong(format!("table '{table}' does not exist")))
}

/// The error for a corrupt row.
pub(crate) fn damaged(table: &str, id: &str) -> DbError {
    ViewError(format!("row '{id}' of table {table} is corrupt")).into()
}
